//! Templates in the container settings of a service: each task expands placeholders such as `{{.Task.Slot}}` in
//! environment variables, host name, mounts and labels. The fields that Docker documents and the function `index` of
//! Go's templates are supported. Everything else is rejected when the service is created.

use crate::spec::{ContainerSpec, Labels, Mount};

/// Values of the placeholders for a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TemplateContext {
    /// `.Service.ID`
    pub service_id: String,
    /// `.Service.Name`
    pub service_name: String,
    /// `.Service.Labels`
    pub service_labels: Labels,
    /// `.Node.ID`
    pub node_id: String,
    /// `.Node.Hostname`
    pub node_hostname: String,
    /// `.Node.Platform.Architecture`
    pub architecture: String,
    /// `.Node.Platform.OS`
    pub os: String,
    /// `.Task.ID`
    pub task_id: String,
    /// `.Task.Name`
    pub task_name: String,
    /// `.Task.Slot`: the slot number, or the node id for tasks of global services.
    pub task_slot: String,
}

impl TemplateContext {
    /// Returns the value of a placeholder.
    fn value(&self, expression: &str) -> Result<&str, String> {
        let known = match expression {
            ".Service.ID" => &self.service_id,
            ".Service.Name" => &self.service_name,
            ".Node.ID" => &self.node_id,
            ".Node.Hostname" => &self.node_hostname,
            ".Node.Platform.Architecture" => &self.architecture,
            ".Node.Platform.OS" => &self.os,
            ".Task.ID" => &self.task_id,
            ".Task.Name" => &self.task_name,
            ".Task.Slot" => &self.task_slot,
            _ => return self.label(expression).ok_or_else(|| format!("template: unknown placeholder {{{{{expression}}}}}")),
        };
        Ok(known)
    }

    /// Returns the value of `.Service.Labels.name` or `index .Service.Labels "name"`. A missing label has an empty
    /// value.
    fn label(&self, expression: &str) -> Option<&str> {
        let plain = expression.strip_prefix(".Service.Labels.").filter(|n| !n.is_empty() && !n.contains(['.', ' ']));
        let indexed = || {
            let name = expression.strip_prefix("index")?.trim_start().strip_prefix(".Service.Labels")?.trim();
            name.strip_prefix('"')?.strip_suffix('"').filter(|n| !n.contains('"'))
        };
        let name = plain.or_else(indexed)?;
        Some(self.service_labels.get(name).map_or("", String::as_str))
    }
}

/// Function call in the content of a secret or config.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PayloadFunction<'a> {
    /// `secret "target"`: content of another secret of the task.
    Secret(&'a str),
    /// `config "target"`: content of another config of the task.
    Config(&'a str),
    /// `env "VARIABLE"`: environment variable of the container.
    Env(&'a str),
}

impl<'a> PayloadFunction<'a> {
    /// Parses a function call. `None` if the expression is not one.
    fn of(expression: &'a str) -> Option<Self> {
        let (function, rest) = expression.split_once(char::is_whitespace)?;
        let name = rest.trim().strip_prefix('"')?.strip_suffix('"').filter(|n| !n.contains('"'))?;
        match function {
            "secret" => Some(Self::Secret(name)),
            "config" => Some(Self::Config(name)),
            "env" => Some(Self::Env(name)),
            _ => None,
        }
    }
}

/// Expands the content of a secret or config. `find` returns the results of function calls.
///
/// # Errors
/// Fails on an unknown or unclosed placeholder, and if `find` fails.
pub fn expand_payload(
    text: &str,
    context: &TemplateContext,
    find: impl Fn(PayloadFunction<'_>) -> Result<String, String>,
) -> Result<String, String> {
    walk(text, |expression| match PayloadFunction::of(expression) {
        Some(asked) => find(asked),
        None => context.value(expression).map(str::to_owned),
    })
}

/// Checks the placeholders in the content of a secret or config.
///
/// # Errors
/// Returns the first invalid placeholder.
pub fn check_payload(text: &str) -> Result<(), String> {
    expand_payload(text, &TemplateContext::default(), |_| Ok(String::new())).map(drop)
}

/// Expands the placeholders in a text.
///
/// # Errors
/// Fails on an unknown or unclosed placeholder.
pub fn expand(text: &str, context: &TemplateContext) -> Result<String, String> {
    walk(text, |expression| context.value(expression).map(str::to_owned))
}

/// Replaces each `{{expression}}` by the result of `value`.
fn walk(text: &str, value: impl Fn(&str) -> Result<String, String>) -> Result<String, String> {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once("{{") {
        // The text may be a password or a whole secret.
        let (inside, left) = after.split_once("}}").ok_or("template: unclosed action: {{ has no }} after it")?;
        out.push_str(before);
        out.push_str(&value(inside.trim())?);
        rest = left;
    }
    out.push_str(rest);
    Ok(out)
}

/// Returns the texts of a mount that may contain placeholders.
fn of_mount(m: &Mount) -> impl Iterator<Item = &String> {
    [&m.source, &m.target].into_iter().chain(m.volume_labels.values()).chain(m.volume_options.values())
}

/// Returns all texts of a container that may contain placeholders.
fn texts(c: &ContainerSpec) -> impl Iterator<Item = &String> {
    let mounts = c.mounts.iter().flat_map(of_mount);
    c.env.iter().chain([&c.hostname]).chain(mounts).chain(c.labels.values())
}

/// Returns true if the container has placeholders.
#[must_use]
pub fn is_used(c: &ContainerSpec) -> bool {
    texts(c).any(|t| t.contains("{{"))
}

/// Checks the placeholders of a container.
///
/// # Errors
/// Returns the first invalid placeholder and the setting that contains it.
pub fn check(c: &ContainerSpec) -> Result<(), String> {
    fill(&mut c.clone(), &TemplateContext::default())
}

/// Expands the placeholders of a container.
///
/// # Errors
/// Fails on an unknown or unclosed placeholder. Some settings may already have been expanded.
pub fn fill(c: &mut ContainerSpec, context: &TemplateContext) -> Result<(), String> {
    let put = |what: &str, text: &mut String| -> Result<(), String> {
        if text.contains("{{") {
            *text = expand(text, context).map_err(|e| format!("expanding {what} failed: {e}"))?;
        }
        Ok(())
    };
    c.env.iter_mut().try_for_each(|e| put("env", e))?;
    put("hostname", &mut c.hostname)?;
    c.labels.values_mut().try_for_each(|l| put("labels", l))?;
    for Mount { source, target, volume_labels, volume_options, .. } in &mut c.mounts {
        put("mounts", source)?;
        put("mounts", target)?;
        volume_labels.values_mut().chain(volume_options.values_mut()).try_for_each(|l| put("mounts", l))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn payload_functions_read_files_and_environment() {
        let context = TemplateContext { task_slot: "3".into(), ..TemplateContext::default() };
        let find = |asked: PayloadFunction<'_>| match asked {
            PayloadFunction::Secret("pw") => Ok("hunter2".to_owned()),
            PayloadFunction::Env("HOME") => Ok("/root".to_owned()),
            other => Err(format!("no {other:?}")),
        };
        let text = "p={{ secret \"pw\" }} h={{env \"HOME\"}} {{.Task.Slot}}";
        assert_eq!(expand_payload(text, &context, find).unwrap(), "p=hunter2 h=/root 3");
        assert!(expand_payload("{{config \"x\"}}", &context, find).is_err());
        assert!(check_payload("{{config \"x\"}}").is_ok() && check_payload("{{range .}}").is_err());
    }

    #[test]
    fn placeholders_are_expanded_and_unknown_ones_rejected() {
        let context = TemplateContext {
            task_slot: "3".into(),
            node_hostname: "worker1".into(),
            service_labels: [("a.b".to_owned(), "c".to_owned())].into(),
            ..TemplateContext::default()
        };
        assert_eq!(expand("{{.Node.Hostname}}-{{ .Task.Slot }}!", &context).unwrap(), "worker1-3!");
        assert_eq!(expand("{{index .Service.Labels \"a.b\"}}{{.Service.Labels.none}}", &context).unwrap(), "c");
        assert_eq!(expand("no }} placeholder", &context).unwrap(), "no }} placeholder");
        for bad in ["{{.Task.Nope}}", "{{.Task.ID", "{{}}", "{{printf \"x\"}}"] {
            assert!(expand(bad, &context).is_err(), "{bad}");
        }
        let mut c = ContainerSpec { env: vec!["N={{.Task.Slot}}".into()], ..ContainerSpec::default() };
        assert!(is_used(&c));
        check(&c).unwrap();
        fill(&mut c, &context).unwrap();
        assert_eq!(c.env, ["N=3"]);
        assert!(!expand("canary{{canary", &context).unwrap_err().contains("canary"));
        c.hostname = "{{.X}}".into();
        assert!(check(&c).unwrap_err().starts_with("expanding hostname failed: "));
    }
}
