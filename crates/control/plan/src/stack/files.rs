//! The secrets and configs of a stack. Their content cannot change, so each new content gets an object of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_options::FILE_LABELS;
use skep_state::Store;
use skep_types::FileId;
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::history::STACK_LABEL;
use skep_types::object::Meta;
use skep_types::spec::ServiceSpec;
use skep_types::stack::{DIGEST_LABEL, KEY_LABEL, Stack};
use skep_types::stack_plan::{FileAction, FixedSetting, StackFile, StackPlan, StackService};

/// The name and ID of the object that has the content, by the kind and name in the goal.
type Chosen<'a> = BTreeMap<(FileKind, &'a str), (String, FileId)>;

/// Returns the secrets and configs that a spec needs.
pub fn named_by(spec: &ServiceSpec) -> impl Iterator<Item = (FileKind, &str)> {
    let in_labels = FILE_LABELS.into_iter().filter_map(|(label, kind)| Some((kind, spec.labels.get(label)?.trim())));
    spec.task.container.files.iter().map(|file| (file.kind, file.name.as_str())).chain(in_labels)
}

/// Adds the secrets and configs to a plan, and gives the services their names and IDs.
pub(super) fn plan(
    store: &Store,
    stack: &str,
    history: &dyn Fn() -> Result<Stack, String>,
    files: &[StackFile],
    services: &mut [StackService],
    plan: &mut StackPlan,
) -> Result<(), String> {
    let mut contents: BTreeMap<(FileKind, &str), Vec<&Arc<StoredFile>>> = BTreeMap::new();
    let all = [FileKind::Secret, FileKind::Config].into_iter().flat_map(|kind| store.files(kind));
    for file in all.filter(|file| file.spec.labels.get(STACK_LABEL).is_some_and(|name| name == stack)) {
        if let Some(key) = file.spec.labels.get(KEY_LABEL) {
            contents.entry((file.spec.kind, key)).or_default().push(file);
        }
    }
    let mut chosen = Chosen::new();
    let mut earlier = Vec::new();
    for (position, file) in (0..).zip(files) {
        let key = file.spec.labels.get(KEY_LABEL).map_or("", String::as_str);
        let own = contents.remove(&(file.spec.kind, key)).unwrap_or_default();
        // Stored IDs are random, so the highest ones are free.
        let (name, id) = choose(store, file, &own, FileId(u128::MAX - position), plan);
        earlier.extend(own.into_iter().filter(|other| other.id != id && other.spec.labels.contains_key(DIGEST_LABEL)));
        chosen.insert((file.spec.kind, &file.spec.name), (name, id));
    }
    services.iter_mut().try_for_each(|service| resolve(store, &chosen, &mut service.spec))?;
    if !earlier.is_empty() {
        let history = history()?;
        let deployed = store.services().flat_map(|service| [Some(&service.spec), service.previous_spec.as_deref()]).flatten();
        let coming = store.deploys().flat_map(|deploy| deploy.specs()).chain(services.iter().map(|service| &service.spec));
        let needed: BTreeSet<_> = deployed.chain(coming).chain(history.specs()).flat_map(named_by).collect();
        earlier.retain(|file| !needed.contains(&(file.spec.kind, file.spec.name.as_str())));
        plan.unused = earlier.into_iter().map(StoredFile::shown).collect();
    }
    Ok(())
}

/// Returns the name and ID of the object that has or gets the content of a file. `own` are those with its key.
fn choose(store: &Store, file: &StackFile, own: &[&Arc<StoredFile>], new_id: FileId, plan: &mut StackPlan) -> (String, FileId) {
    let desired = &file.spec;
    let namesake = store.file_by_name(desired.kind, &desired.name);
    let mut candidates = namesake.into_iter().chain(own.iter().copied());
    // A driver provides the content of its secrets.
    let Some(same) = candidates.find(|other| desired.driver.is_some() || other.spec.data == desired.data) else {
        let name = if namesake.is_some() { &file.version_name } else { &desired.name };
        let action = if namesake.is_some() || !own.is_empty() { FileAction::NewVersion } else { FileAction::Create };
        let spec = FileSpec { name: name.clone(), ..desired.clone() };
        plan.files.push((action, StoredFile { id: new_id, meta: Meta::default(), spec }));
        return (name.clone(), new_id);
    };
    let settings =
        [("template_driver", same.spec.template != desired.template), ("driver", same.spec.driver != desired.driver)];
    for (setting, _) in settings.into_iter().filter(|(_, differs)| *differs) {
        plan.fixed.push(FixedSetting { kind: Some(desired.kind), name: desired.name.clone(), setting, affects_tasks: true });
    }
    if same.spec.labels != desired.labels {
        let mut changed = StoredFile::clone(same);
        changed.spec.labels.clone_from(&desired.labels);
        plan.files.push((FileAction::Relabel, changed));
    }
    (same.spec.name.clone(), same.id)
}

fn resolve(store: &Store, chosen: &Chosen<'_>, spec: &mut ServiceSpec) -> Result<(), String> {
    for (label, kind) in FILE_LABELS {
        if let Some(value) = spec.labels.get_mut(label)
            && let Some((name, _)) = chosen.get(&(kind, value.trim()))
        {
            *value = name.clone();
        }
    }
    for file in &mut spec.task.container.files {
        let external = || store.file_by_name(file.kind, &file.name).map(|found| (found.spec.name.clone(), found.id));
        let found = chosen.get(&(file.kind, file.name.as_str())).cloned().or_else(external);
        let missing = || format!("service {}: {} not found: {}", spec.name, file.kind.as_str(), file.name);
        (file.name, file.id) = found.ok_or_else(missing)?;
    }
    Ok(())
}
