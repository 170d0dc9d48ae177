//! The rules of Docker Compose for reading a file, where they differ from those of `docker stack`. They rewrite a document to a form that
//! has the same meaning for both.

use crate::builds::is_address;
use crate::canon::HOOKS;
use crate::node::{Merge, Value, YamlNode};
use crate::report::ProblemReport;
use crate::volumes::Paths;
use crate::{merge, words};

/// Rewrites a checked document that still has short forms.
pub(super) fn short_forms(document: &mut YamlNode, report: &mut ProblemReport) {
    document.take("version");
    for (name, service) in document.services_mut() {
        let path = format!("services.{name}");
        commands(service, &path, report);
        for key in HOOKS {
            service.list_mut(key).for_each(|hook| commands(hook, &format!("{path}.{key}"), report));
        }
    }
}

fn commands(node: &mut YamlNode, path: &str, report: &mut ProblemReport) {
    for key in ["command", "entrypoint"] {
        let Some(line) = node.get_mut(key).filter(|line| line.merge != Merge::Reset) else { continue };
        match line.str().map(words::split_as_compose) {
            None => {}
            Some(Err(cause)) => report.error(&line.at, format!("{path}.{key}: invalid command line: {cause}")),
            Some(Ok((words, operator))) => {
                if let Some(operator) = operator {
                    let text = format!("the command ends at {operator}, as in Compose: quote the sign, or use sh -c '…'");
                    report.note(&line.at, &format!("{path}.{key}"), text);
                }
                line.value = Value::List(words.into_iter().map(|word| YamlNode::text(&line.at, word)).collect());
            }
        }
    }
}

/// Rewrites a document in long form, before it is merged with others.
pub(super) fn long_forms(document: &mut YamlNode, paths: Paths<'_>) {
    for (_, service) in document.services_mut() {
        merge::drop_repetitions(service);
        if let Some(context) = service.get_mut("build").and_then(|build| build.get_mut("context"))
            && let Some(text) = context.str().filter(|text| !is_address(text))
        {
            context.value = Value::Str(paths.absolute_text(text));
        }
        // The short form is a condition of its own, which replaces an earlier one.
        for (_, other) in service.get_mut("depends_on").and_then(YamlNode::map_mut).into_iter().flatten() {
            other.node.child("condition", Value::Str("service_started".to_owned()));
        }
    }
}

/// Rewrites the values of the merged files that only Compose accepts.
pub(super) fn values(root: &mut YamlNode, report: &mut ProblemReport) {
    for (name, service) in root.services_mut() {
        if let Some(Value::List(servers)) = service.get_mut("dns").map(|dns| &mut dns.value) {
            servers.retain(|server| server.str() != Some(""));
        }
        match service.get("platform").and_then(|platform| Some((platform.str()?, &platform.at))) {
            Some(("" | "linux", _)) => drop(service.take("platform")),
            Some((architecture, at)) if !architecture.contains('/') => {
                service.set("platform", YamlNode::text(at, format!("linux/{architecture}")));
            }
            _ => {}
        }
        if let Some(condition) =
            service.get_mut("deploy").and_then(|deploy| deploy.get_mut("restart_policy")?.get_mut("condition"))
        {
            match condition.str() {
                Some("always" | "unless-stopped") => condition.value = Value::Str("any".to_owned()),
                Some("no") => condition.value = Value::Str("none".to_owned()),
                _ => {}
            }
        }
        if let Some(check) = service.get_mut("healthcheck").filter(|check| check.is_true("disable")) {
            check.take("test");
        }
        empty_entrypoint(name, service, report);
    }
}

/// An empty entrypoint removes that of the image. A service can only replace it.
fn empty_entrypoint(name: &str, service: &mut YamlNode, report: &mut ProblemReport) {
    let is_empty = |list: &&YamlNode| list.items().iter().all(|word| word.str() == Some(""));
    let Some(at) = service.get("entrypoint").filter(is_empty).map(|list| list.at.clone()) else { return };
    match service.take("command").filter(|command| !command.items().is_empty()) {
        Some(command) => service.set("entrypoint", command),
        None => report.note(&at, &format!("services.{name}.entrypoint"), "the image keeps its entrypoint: add a command"),
    }
}
