//! Finds the values that running services would lose because a variable is not set, as in a checkout without the `.env` of production.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_compose::{Stack, StackService, WarningKind};

use super::text;

/// Returns the variables, commands and labels of a spec. A variable that takes its value from an unset one is `None`.
pub(super) fn settings(spec: &Value) -> BTreeMap<String, Option<String>> {
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    let words = |field: &str| container[field].as_array().into_iter().flatten().map(text).collect::<Vec<_>>();
    let mut all = BTreeMap::new();
    for entry in words("Env") {
        let (name, value) = entry.split_once('=').map_or((entry, None), |(name, value)| (name, Some(value.to_owned())));
        all.insert(name.to_owned(), value);
    }
    for (field, name) in [("Command", "its entrypoint"), ("Args", "its command")] {
        all.insert(name.to_owned(), Some(words(field).join(" ")));
    }
    for (name, value) in spec["Labels"].as_object().into_iter().flatten() {
        all.insert(format!("the label {name}"), Some(text(value).to_owned()));
    }
    all
}

/// True if a text is another one without some of its parts.
fn is_shortened(old: &str, new: &str) -> bool {
    let mut rest = old.chars();
    new.len() < old.len() && new.chars().all(|letter| rest.any(|other| other == letter))
}

/// Returns the question for a service that has the spec `old`. It has no values, which may be secret.
pub(super) fn question(stack: &Stack, service: &StackService, old: &Value) -> Option<String> {
    let (old, own) = (settings(old), format!("services.{}.", service.key));
    let mut lost = Vec::new();
    let mut variables = BTreeSet::new();
    for (name, new) in settings(&service.body) {
        let Some(Some(old)) = old.get(&name) else { continue };
        if !is_shortened(old, new.as_deref().unwrap_or_default()) {
            continue;
        }
        // In a file of variables, the path of a warning is the name of the variable.
        let warnings = stack.warnings.iter().filter(|one| one.path.starts_with(&own) || one.path == name);
        let unset: Vec<String> = match new {
            Some(_) => warnings.filter(|one| one.kind == WarningKind::Unset).map(|one| one.key.clone()).collect(),
            None => vec![name.clone()],
        };
        if !unset.is_empty() {
            variables.extend(unset);
            lost.push(name);
        }
    }
    (!lost.is_empty()).then(|| {
        format!(
            "{}: {} would lose a value, because a variable is not set: set {}, for example in .env or with --env-file",
            service.name,
            lost.join(", "),
            Vec::from_iter(variables).join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::up::tests::stack;

    #[test]
    fn only_a_value_that_an_unset_variable_takes_away_is_a_question() {
        let old =
            stack("services: {web: {image: i, command: 'db -a c4nary', environment: {URL: 'db://a:c4nary@db', PW: c4nary}}}");
        for (file, expected) in [
            ("services: {web: {image: i, environment: {URL: 'db://a:${V}@db'}, command: db -a c4nary}}", Some("URL")),
            ("services: {web: {image: i, environment: [PW], command: db -a c4nary}}", Some("PW")),
            ("services: {web: {image: i, command: 'db -a ${V}'}}", Some("its command")),
            ("services: {web: {image: i, environment: {PW: '', URL: '${V:-}'}}}", None),
            ("services: {web: {image: i, environment: {PW: other, NEW: '${V}'}, command: db -a c4nary}}", None),
        ] {
            let new = stack(file);
            let asked = question(&new, &new.services[0], &old.services[0].body);
            let lost = asked.as_deref().and_then(|text| text.strip_prefix("app_web: ")?.split(" would").next());
            assert_eq!(lost, expected, "{file}");
            assert!(asked.is_none_or(|text| !text.contains("c4nary")));
        }
    }
}
