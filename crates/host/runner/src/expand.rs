//! Replaces the placeholders in the spec of a task and in its secrets and configs.

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_types::control::Assignment;
use skep_types::file::{Bytes, FileKind, StoredFile};
use skep_types::object::NodeDescription;
use skep_types::spec::{ContainerSpec, GenericResource};
use skep_types::template::{self, PayloadFunction, TemplateContext};

/// Returns the values of the placeholders in a task's spec.
fn context(assignment: &Assignment, host: &NodeDescription) -> TemplateContext {
    let task = &assignment.task;
    let node = task.node.map(|n| n.to_string()).unwrap_or_default();
    TemplateContext {
        service_id: task.service.to_string(),
        service_name: task.service_name.to_string(),
        service_labels: assignment.service_labels.clone(),
        node_hostname: host.hostname.clone(),
        architecture: host.architecture.clone(),
        os: host.os.clone(),
        task_id: task.id.to_string(),
        task_name: task.container_name(),
        task_slot: if task.pinned { node.clone() } else { task.slot.to_string() },
        node_id: node,
    }
}

/// Returns the content of a task's secrets and configs in the given order, with expanded templates. `env` is the environment of the
/// task's container.
pub(crate) fn contents(
    assignment: &Assignment,
    env: &[String],
    files: &[Arc<StoredFile>],
    host: &NodeDescription,
) -> Result<Vec<Bytes>, String> {
    let refs = &assignment.spec.container.files;
    let of = |kind: FileKind, target: &str| {
        let at = refs.iter().position(|r| r.kind == kind && r.target == target);
        let text = at.and_then(|at| files.get(at)).and_then(|f| std::str::from_utf8(&f.spec.data.0).ok());
        text.map(str::to_owned).ok_or_else(|| format!("the task has no {} {target:?} that is text", kind.as_str()))
    };
    let find = |asked: PayloadFunction<'_>| match asked {
        PayloadFunction::Secret(target) => of(FileKind::Secret, target),
        PayloadFunction::Config(target) => of(FileKind::Config, target),
        PayloadFunction::Env(name) => {
            let value = env.iter().find_map(|e| e.split_once('=').filter(|(n, _)| *n == name));
            Ok(value.map(|(_, v)| v.to_owned()).unwrap_or_default())
        }
    };
    let one = |f: &Arc<StoredFile>| {
        if !f.spec.template {
            return Ok(f.spec.data.clone());
        }
        let text = std::str::from_utf8(&f.spec.data.0).map_err(|e| e.to_string());
        let filled = text.and_then(|text| template::expand_payload(text, &context(assignment, host), find));
        let failed = |e| format!("expanding {} {} failed: {e}", f.spec.kind.as_str(), f.spec.name);
        filled.map(|t| t.into_bytes().into()).map_err(failed)
    };
    files.iter().map(one).collect()
}

/// Returns the spec of a task's container with expanded placeholders and with its generic resources as environment variables.
pub(crate) fn container(assignment: &Assignment, host: &NodeDescription) -> Result<ContainerSpec, String> {
    let mut c = assignment.spec.container.clone();
    if template::is_used(&c) {
        template::fill(&mut c, &context(assignment, host))?;
    }
    let mut generic: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for r in &assignment.task.generic {
        let value = match r {
            GenericResource::Discrete { count, .. } => count.to_string(),
            GenericResource::Named { id, .. } => id.clone(),
        };
        generic.entry(r.kind()).or_default().push(value);
    }
    c.env.extend(generic.into_iter().map(|(k, v)| format!("DOCKER_RESOURCE_{}={}", k.to_uppercase(), v.join(","))));
    Ok(c)
}

#[cfg(test)]
mod tests {
    use skep_types::FileId;
    use skep_types::file::{FileRef, FileSpec};
    use skep_types::object::Meta;

    use super::*;
    use crate::fixtures::assignment;

    fn host() -> NodeDescription {
        NodeDescription { hostname: "alpha".to_owned(), os: "linux".to_owned(), ..NodeDescription::default() }
    }

    /// Gives a task a config and returns its stored form.
    fn config(assignment: &mut Assignment, target: &str, text: &[u8], template: bool) -> Arc<StoredFile> {
        let (id, kind, name) = (FileId(3), FileKind::Config, target.to_owned());
        let file = FileRef { kind, id, name: name.clone(), target: name.clone(), uid: 0, gid: 0, mode: 0o444 };
        assignment.spec.container.files.push(file);
        let data = text.to_vec().into();
        let spec = FileSpec { kind, name, labels: Default::default(), data, template, driver: None };
        Arc::new(StoredFile { id, meta: Meta::default(), spec })
    }

    #[test]
    fn placeholders_stand_for_the_task_and_its_node() {
        let mut given = assignment(1);
        given.spec.container.env = vec!["NAME={{.Service.Name}}.{{.Task.Slot}} on {{.Node.Hostname}}".to_owned()];
        assert_eq!(container(&given, &host()).expect("valid").env, ["NAME=web.2 on alpha"]);
        given.spec.container.hostname = "{{.Nonsense}}".to_owned();
        assert!(container(&given, &host()).is_err());
    }

    #[test]
    fn generic_resources_become_environment_variables() {
        let mut given = assignment(1);
        let gpu = |id: &str| GenericResource::Named { kind: "gpu".to_owned(), id: id.to_owned() };
        given.task.generic = vec![gpu("a"), GenericResource::Discrete { kind: "SSD".to_owned(), count: 3 }, gpu("b")];
        let env = container(&given, &host()).expect("valid").env;
        assert_eq!(env, ["DOCKER_RESOURCE_SSD=3", "DOCKER_RESOURCE_GPU=a,b"]);
    }

    #[test]
    fn templates_can_contain_other_files_and_variables() {
        let mut given = assignment(1);
        let plain = config(&mut given, "motd", b"{{hello}}", false);
        let template = config(&mut given, "full", br#"{{config "motd"}} {{env "USER"}} {{.Node.Hostname}}"#, true);
        let env = ["USER=root".to_owned()];
        let contents = contents(&given, &env, &[plain, template], &host()).expect("valid");
        assert_eq!(contents.iter().map(|c| &c.0[..]).collect::<Vec<_>>(), [&b"{{hello}}"[..], b"{{hello}} root alpha"]);
    }

    #[test]
    fn invalid_templates_are_named() {
        let mut given = assignment(1);
        let template = config(&mut given, "full", br#"{{config "other"}}"#, true);
        let error = contents(&given, &[], &[template], &host()).expect_err("there is no such config");
        assert_eq!(error, r#"expanding config full failed: the task has no config "other" that is text"#);
    }
}
