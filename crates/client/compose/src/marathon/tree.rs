//! Finds the applications, pods and jobs of a file, and derives names and dependencies from their IDs.

use std::collections::BTreeSet;

use super::input::Field;

/// Max definitions in a file: as many services as one deploy can have.
const MAX_UNITS: usize = 1000;
/// Max bytes of an ID. Each member of a group has a copy.
const MAX_ID: usize = 1000;
/// Max dependencies in a file, counting those of a group for each member. Each is compared with all definitions.
const MAX_DEPENDENCIES: usize = 10_000;
/// Max length of a service's name, including its stack.
pub(super) const MAX_NAME: usize = 63;

/// The parts of an absolute ID.
type Id = Vec<String>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    App,
    Pod,
    Job,
}

/// An application, pod or job.
pub(super) struct Unit<'a> {
    pub(super) kind: Kind,
    pub(super) field: Field<'a>,
    /// Key of its service.
    pub(super) name: String,
    id: Id,
    /// Its own list of dependencies and those of its groups, each with the ID of its owner.
    dependencies: Vec<(Id, Field<'a>)>,
}

/// The definitions of a file.
#[derive(Default)]
pub(super) struct Tree<'a> {
    /// The first part of all IDs, if they have the same.
    pub(super) stack: Option<String>,
    pub(super) units: Vec<Unit<'a>>,
}

/// Returns a name that is valid for stacks, services, volumes and secrets.
pub(super) fn valid_name(text: &str) -> String {
    let words: Vec<&str> = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    words.join("-").to_ascii_lowercase()
}

fn resolve(base: &[String], path: &str) -> Id {
    let mut id = if path.starts_with('/') { Vec::new() } else { base.to_vec() };
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(id.pop()),
            name => id.push(name.to_owned()),
        }
    }
    id
}

impl<'a> Tree<'a> {
    pub(super) fn read(root: &Field<'a>) -> Self {
        let mut tree = Self::default();
        tree.collect(root, &[], &[]);
        if tree.units.is_empty() {
            root.error("the file has no application, pod or job");
        }
        let lists = tree.units.iter().flat_map(|unit| &unit.dependencies);
        if lists.filter_map(|(_, list)| list.value.as_array()).map(Vec::len).sum::<usize>() > MAX_DEPENDENCIES {
            root.error(&format!("the definitions have more than {MAX_DEPENDENCIES} dependencies: convert each group alone"));
            tree.units.clear();
        }
        let first = tree.units.first().and_then(|unit| unit.id.first());
        if tree.units.iter().all(|unit| unit.kind != Kind::Job && unit.id.first() == first) {
            tree.stack = first.map(|name| valid_name(name));
        }
        let prefix = tree.stack.as_ref().map_or(0, |stack| stack.len() + 1);
        for unit in &mut tree.units {
            unit.name = valid_name(&unit.id[usize::from(prefix > 0 && unit.id.len() > 1)..].join("-"));
            if unit.name.is_empty() || !unit.id.concat().is_ascii() || prefix + unit.name.len() > MAX_NAME {
                unit.field
                    .error(&format!("the name of its service must have 1 to {MAX_NAME} characters of ASCII: change its ID"));
            }
        }
        tree
    }

    fn collect(&mut self, field: &Field<'a>, group: &[String], inherited: &[(Id, Field<'a>)]) {
        if field.value.is_array() {
            return field.items().iter().for_each(|item| self.collect(item, group, inherited));
        }
        let has = |key: &str| !field.get(key).value.is_null();
        // Responses of Marathon's API have an application below `app`.
        let members: Vec<&str> = ["app", "apps", "groups", "pods"].into_iter().filter(|key| has(key)).collect();
        let written = field.get("id").text();
        let id = resolve(group, written.as_deref().unwrap_or_default());
        if id.iter().map(|part| part.len() + 1).sum::<usize>() > MAX_ID {
            return field.error(&format!("its ID has more than {MAX_ID} characters: shorten it"));
        }
        let dependencies = [inherited, &[(id.clone(), field.get("dependencies"))]].concat();
        if !members.is_empty() {
            return members.iter().for_each(|key| self.collect(&field.get(key), &id, &dependencies));
        }
        let (kind, id) = match written {
            Some(_) if has("containers") => (Kind::Pod, id),
            Some(_) => (Kind::App, id),
            None if has("name") => (Kind::Job, Vec::from_iter(field.get("name").text())),
            None => return field.error("expected a definition of Marathon with an id, or a job of Chronos with a name"),
        };
        if self.units.len() == MAX_UNITS {
            return field.error(&format!("a stack can have {MAX_UNITS} services: convert each group alone"));
        }
        self.units.push(Unit { kind, field: field.clone(), name: String::new(), id, dependencies });
    }

    /// Returns the services that must run before a unit. A group stands for all its members.
    pub(super) fn dependencies(&self, unit: &Unit<'_>) -> BTreeSet<&str> {
        let mut all = BTreeSet::new();
        for (owner, list) in &unit.dependencies {
            for item in list.items() {
                let Some(path) = item.text() else { continue };
                // Depending on its release, Marathon starts a relative path at the owner or at its group.
                let ids = [resolve(owner, &path), resolve(owner, &format!("../{path}"))];
                let bases = if path.starts_with('/') { 1 } else { 2 };
                match ids.iter().take(bases).map(|id| self.members(id)).find(|names| !names.is_empty()) {
                    Some(names) => all.extend(names),
                    None => item.lose(&format!("{path} is not in this file: deploy it first, or convert both together")),
                }
            }
        }
        all.remove(unit.name.as_str());
        all
    }

    fn members(&self, id: &[String]) -> Vec<&str> {
        self.units
            .iter()
            .filter(|unit| unit.kind != Kind::Job && unit.id.starts_with(id))
            .map(|unit| unit.name.as_str())
            .collect()
    }
}
