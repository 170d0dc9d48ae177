//! Secrets and configs under the rules of Docker Compose, which mounts their files as they are.

use std::path::Path;

use super::{FileInfo, Loader};
use crate::interpolate::Variables;
use crate::node::{Value, YamlNode, mapping};
use crate::stack::file_labels;

/// The content of a secret or config, as far as it matters for its users.
enum Content {
    Missing,
    /// A swarm stores neither empty files nor directories, so this path is mounted.
    Mounted(YamlNode),
    Stored(Option<FileInfo>),
}

impl Loader<'_> {
    pub(super) fn secrets(&self, root: &mut YamlNode, variables: &Variables) {
        let project = self.files.info(&self.options.project_directory());
        for kind in ["secrets", "configs"] {
            let objects = root.get(kind).into_iter().flat_map(YamlNode::entries);
            let objects: Vec<_> = objects.map(|(key, entry)| (key.clone(), self.content(&entry.node, variables))).collect();
            for (key, content) in objects {
                let mut is_used = false;
                for (_, service) in root.services_mut() {
                    match &content {
                        Content::Mounted(source) => mount(service, kind, &key, source),
                        Content::Stored(Some(owner)) => keep_owner(service, kind, &key, *owner, project),
                        Content::Stored(None) | Content::Missing => {}
                    }
                    is_used |= uses(service, kind, &key);
                }
                if !is_used && !matches!(content, Content::Stored(_)) {
                    root.get_mut(kind).and_then(|section| section.take(&key));
                }
            }
        }
    }

    fn content(&self, object: &YamlNode, variables: &Variables) -> Content {
        if object.is_true("external") {
            return Content::Stored(None);
        }
        if let Some(file) = object.get("file") {
            let path = Path::new(file.str().unwrap_or_default());
            return match self.files.info(path) {
                Some(owner) if owner.is_directory_or_empty => Content::Mounted(YamlNode { was_relative: true, ..file.clone() }),
                None if self.files.read(path, 0) == Ok(None) => Content::Missing,
                owner => Content::Stored(owner),
            };
        }
        let variable = object.get("environment").and_then(YamlNode::str).map(|name| variables.get(name).map(String::as_str));
        match variable.or_else(|| object.get("content").map(YamlNode::str)) {
            Some(None) => Content::Missing,
            Some(Some("")) => Content::Mounted(YamlNode::text(&object.at, "/dev/null")),
            _ => Content::Stored(None),
        }
    }
}

fn names(reference: &YamlNode, key: &str) -> bool {
    reference.get("source").unwrap_or(reference).str() == Some(key)
}

fn uses(service: &YamlNode, kind: &str, key: &str) -> bool {
    let mut references = [Some(service), service.get("build")].into_iter().flatten().flat_map(|node| node.list(kind));
    let labels = [Some(service), service.get("deploy")].into_iter().filter_map(|node| node?.get("labels"));
    let mut named = labels.flat_map(|labels| file_labels().into_iter().filter_map(|(label, _)| labels.get(label)?.str()));
    references.any(|reference| names(reference, key)) || named.any(|name| name.trim().ends_with(key))
}

fn mount(service: &mut YamlNode, kind: &str, key: &str, source: &YamlNode) {
    let Some(Value::List(references)) = service.get_mut(kind).map(|list| &mut list.value) else { return };
    for reference in references.extract_if(.., |reference| names(reference, key)).collect::<Vec<_>>() {
        let at = &reference.at;
        let target = crate::merge::file_target(kind, &reference).unwrap_or_default();
        let fields = [
            ("type", YamlNode::text(at, "bind")),
            ("source", source.clone()),
            ("target", YamlNode::text(at, target)),
            ("read_only", YamlNode::new(at, Value::Bool(true))),
        ];
        service.push("volumes", mapping(at, fields.map(|(key, value)| (key.to_owned(), value))));
    }
}

/// Keeps the owner and mode of a file that was given to the user of a container. Other files belong to the user who has checked out the project
/// on this computer, which means nothing on a server.
fn keep_owner(service: &mut YamlNode, kind: &str, key: &str, owner: FileInfo, project: Option<FileInfo>) {
    let is_chosen =
        project.is_some_and(|project| ![0, project.uid].contains(&owner.uid) || ![0, project.gid].contains(&owner.gid));
    let user = service.get("user").and_then(|user| user.str()?.split(':').next()?.parse().ok());
    if !is_chosen && user != Some(owner.uid) {
        return;
    }
    for reference in service.list_mut(kind).filter(|reference| names(reference, key)) {
        if ["uid", "gid", "mode"].iter().all(|field| reference.get(field).is_none()) {
            reference.child("uid", Value::Str(owner.uid.to_string()));
            reference.child("gid", Value::Str(owner.gid.to_string()));
            reference.child("mode", Value::Int(owner.mode.into()));
        }
    }
}
