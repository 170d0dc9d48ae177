//! Asks once before a `.env` file or a private key becomes part of an image. A web server could serve it, and all nodes can get it.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};
use skep_compose::{ServiceBuild, Stack, StackService};

use super::sources::ARGUMENTS;
use super::start::DeployedServices;
use super::{build, mounts};
use crate::app::App;
use crate::commands::build::private::is_private;
use crate::commands::stack::plan::IMAGE;

/// Label of a service with the private files that its image may have: a JSON list of paths in the project.
pub(super) const ACCEPTED: &str = "com.skep.up.private";

/// Returns the questions, each with the name of its service, and notes the files in the services. Needs the labels of [`super::sources`].
pub(super) fn questions(
    app: &App,
    stack: &mut Stack,
    builds: &[ServiceBuild],
    deployed: &DeployedServices,
    directory: &Path,
    is_building: bool,
) -> Vec<(String, String)> {
    let mut questions = Vec::new();
    for service in &mut stack.services {
        let Some(build) = builds.iter().find(|build| build.service == service.key) else { continue };
        let paths = if is_building { build::private_files(app, build, &is_private) } else { Vec::new() };
        let found = paths.iter().map(|path| mounts::relative(path, directory)).collect();
        let old = deployed.spec(&service.name);
        if let Some(text) = note(service, old, found) {
            questions.push((service.name.clone(), text));
        }
    }
    questions
}

/// Adds the files that a build gets to those that the `old` spec has accepted. Returns a question if some are new.
fn note(service: &mut StackService, old: Option<&Value>, found: BTreeSet<String>) -> Option<String> {
    // Earlier files stay in the list, because a pipeline may lack those of a laptop.
    let noted = old.and_then(|spec| spec["Labels"][ACCEPTED].as_str());
    let mut accepted: BTreeSet<String> = noted.and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default();
    let new: Vec<String> = found.difference(&accepted).cloned().collect();
    accepted.extend(found);
    // A service without the other label stays up to date, and gets both with its next image.
    if !accepted.is_empty() && !service.body["Labels"][ARGUMENTS].is_null() {
        service.body["Labels"][ACCEPTED] = json!(accepted).to_string().into();
    }
    // The previous release has noted nothing, and the pipelines of its builds must keep working.
    let has_no_record =
        old.is_some_and(|spec| spec["Labels"][ARGUMENTS].is_null() && spec["Labels"][IMAGE] == service.image.as_str());
    if new.is_empty() || has_no_record {
        return None;
    }
    Some(format!(
        "{}: {} may become part of its image. To keep passwords and keys out, use .dockerignore and a secret",
        service.name,
        new.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::up::tests::stack;

    /// Returns the spec after a deploy whose build gets these files, and its question.
    fn deploy(old: Option<&Value>, files: &[&str]) -> (Value, Option<String>) {
        let mut service = stack("services: {web: {image: i}}").services.remove(0);
        service.body["Labels"][ARGUMENTS] = "0".into();
        let question = note(&mut service, old, files.iter().map(|file| (*file).to_owned()).collect());
        (service.body, question)
    }

    #[test]
    fn each_private_file_is_one_question() {
        let (first, question) = deploy(None, &[".env"]);
        assert!(question.unwrap().starts_with("app_web: .env may become part"));
        assert_eq!(deploy(Some(&first), &[".env"]), (first.clone(), None));
        assert_eq!(deploy(Some(&first), &[]), (first.clone(), None));
        assert!(deploy(Some(&first), &[".env", "tls.key"]).1.unwrap().starts_with("app_web: tls.key may"));
        assert!(deploy(Some(&deploy(None, &[]).0), &[".env"]).1.is_some());
    }

    #[test]
    fn build_of_the_previous_release_keeps_its_files() {
        let (spec, question) = deploy(Some(&json!({"Labels": {IMAGE: "i"}})), &[".env"]);
        assert_eq!((question, deploy(Some(&spec), &[".env"]).1), (None, None));
        assert!(deploy(Some(&json!({"Labels": {IMAGE: "other"}})), &[".env"]).1.is_some());
    }
}
