//! The arguments of `up`, which name the stack or some of its services.

use std::collections::BTreeSet;

use skep_compose::{Project, Stack};

use super::address;
use super::files::{self, ProjectFiles};
use crate::app::{App, Failure};
use crate::grammar::Matches;

/// Loads the files. Also returns the keys of the services to deploy, or none for all of them.
pub(super) async fn load<'a>(app: &App, matches: &'a Matches) -> Result<(ProjectFiles, &'a [String]), Failure> {
    let option = matches.text("project-name");
    if let [word] = matches.args()
        && option.is_none_or(|name| name == word)
    {
        let files = files::load(matches, Some(word), &[])?;
        if option.is_some()
            || !files.project.has_service(word)
            || !address::services(app.client().await?, word).await?.is_empty()
        {
            return Ok((files, &[]));
        }
    }
    Ok((files::load(matches, None, matches.args())?, matches.args()))
}

/// Returns the names of the services with these keys, and of those that they depend on.
pub(super) fn with_dependencies(project: &Project, stack: &Stack, keys: &[String]) -> Result<BTreeSet<String>, Failure> {
    if let Some(key) = keys.iter().find(|key| stack.services.iter().all(|service| service.key != **key)) {
        let known: Vec<&str> = stack.services.iter().map(|service| service.key.as_str()).collect();
        let remedy = if project.has_service(key) {
            "activate its profile with --profile".to_owned()
        } else {
            format!("the file has {}", known.join(", "))
        };
        return Err(Failure::new(format!("no such service: {key}: {remedy}")));
    }
    let mut services: Vec<_> = stack.services.iter().collect();
    services.sort_by_key(|service| std::cmp::Reverse(service.stage));
    let mut names = BTreeSet::new();
    for service in services {
        if keys.is_empty() || keys.contains(&service.key) || names.contains(&service.name) {
            names.insert(service.name.clone());
            names.extend(service.dependencies.iter().map(|one| one.service.clone()));
        }
    }
    Ok(names)
}
