//! Functions for Dockerfiles that need no build: errors with an excerpt, `--check`, and the registries of the base images.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_dockerfile::{
    BaseImage, BaseReference, BuildRequest, BuildStep, Dockerfile, Fault, Graph, Platform, RunConfig, StepWork, Warning,
    excerpt,
};

use super::context::DockerfileSource;
use crate::app::{App, Failure};
use crate::commands::image::pull;
use crate::config::{ClientConfig, auth};

/// Returns the failure for an error in the Dockerfile.
pub(super) fn failure(file: &DockerfileSource, fault: &Fault) -> Failure {
    let lines: Vec<(u32, u32)> = fault.lines.into_iter().collect();
    Failure::new(format!("{}ERROR: failed to solve: {}", excerpt(&file.text, &file.name, &lines), fault.message))
}

/// Returns the registries of the images that a build uses. Without a graph, these are all for which there may be credentials.
pub(super) fn registries(config: &ClientConfig, graph: Option<&Graph>) -> BTreeSet<String> {
    let Some(graph) = graph else { return auth::known_registries(config) };
    let registry =
        |step: &BuildStep| if let StepWork::Image(base) = &step.work { Some(auth::registry_of(&base.reference)) } else { None };
    graph.steps.iter().filter_map(registry).collect()
}

/// Base images that the daemon has.
pub(super) type Known = BTreeMap<BaseReference, BaseImage>;

/// Returns the number of images with instructions for later builds (`ONBUILD`).
pub(super) fn triggers(known: &Known) -> usize {
    known.values().filter(|image| !image.config.on_build.is_empty()).count()
}

/// Converts the description of an image by the daemon.
fn base_image(found: &Value) -> BaseImage {
    let text = |key: &str| found[key].as_str().unwrap_or_default().to_owned();
    BaseImage {
        id: text("Id"),
        platform: Platform { architecture: text("Architecture"), os: text("Os"), variant: text("Variant") },
        // Without these defaults, the check finds fewer mistakes.
        config: serde_json::from_value::<RunConfig>(found["Config"].clone()).unwrap_or_default(),
    }
}

/// Returns the base images that the daemon has.
pub(super) async fn known(app: &App, dockerfile: &Dockerfile, request: &BuildRequest) -> Result<Known, Fault> {
    let mut known = Known::new();
    let mut asked = BTreeSet::new();
    // The check also works without a daemon.
    let Ok(client) = app.client().await else { return Ok(known) };
    loop {
        let needed = dockerfile.checked_bases(request, &known)?.into_iter().map(|needed| needed.base);
        let new: Vec<BaseReference> = needed.filter(|base| asked.insert(base.clone())).collect();
        if new.is_empty() {
            return Ok(known);
        }
        for base in new {
            let path = format!("/images/{}/json", pull::path(&base.reference));
            if let Ok(found) = client.call("GET", &path, None).await {
                known.insert(base, base_image(&found));
            }
        }
    }
}

/// Formats the result of a check as Docker's client does.
pub(super) fn report(file: &DockerfileSource, found: &[Warning]) -> String {
    let mut out = match found.len() {
        0 => "Check complete, no warnings found.\n".to_owned(),
        1 => "Check complete, 1 warning has been found!\n".to_owned(),
        count => format!("Check complete, {count} warnings have been found!\n"),
    };
    for warning in found {
        out += &format!("\n{}", warning.text(&file.text, &file.name));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Daemon, Prepared};

    fn file(text: &str) -> DockerfileSource {
        DockerfileSource { name: "Dockerfile".to_owned(), text: text.as_bytes().to_vec() }
    }

    fn parsed(file: &DockerfileSource) -> Dockerfile {
        skep_dockerfile::parse(&file.text).expect("parses")
    }

    #[tokio::test]
    async fn checks_use_the_images_of_the_daemon() {
        const ANSWERS: &[Prepared] =
            &[("GET /images/a%3A1/json", 200, r#"{"Id": "x", "Config": {"Env": ["HOME=/"], "Cmd": null}}"#)];
        let daemon = Daemon::start(ANSWERS);
        let app = daemon.app("skep", ClientConfig::default());
        let file = file("FROM a:1\nWORKDIR /$HOME\nWORKDIR /$OTHER\nFROM b\nWORKDIR /$OTHER\n");
        let (dockerfile, request) = (parsed(&file), BuildRequest::default());
        let known = known(&app, &dockerfile, &request).await.expect("valid");
        assert_eq!(known.len(), 1, "{:?}", daemon.requests());
        let found = dockerfile.check(&request, &known).expect("checks");
        let report = report(&file, &found);
        assert!(
            report.starts_with("Check complete, 1 warning has been found!\n\nWARNING: UndefinedVar - https://"),
            "{report}"
        );
        assert!(report.contains("\nUsage of undefined variable '$OTHER'\nDockerfile:3\n---"), "{report}");
        assert!(report.contains("\n   3 | >>> WORKDIR /$OTHER\n"), "{report}");
    }

    #[test]
    fn registries_are_those_of_the_base_images() {
        let dockerfile = parsed(&file("FROM a AS x\nFROM r.example/b\nCOPY --from=x / /\nCOPY --from=localhost:5000/c / /\n"));
        let graph = dockerfile.sketch(&BuildRequest::default(), &Known::new()).expect("valid");
        let found = registries(&ClientConfig::default(), Some(&graph));
        assert!(found.iter().eq([auth::DOCKER_HUB, "localhost:5000", "r.example"]), "{found:?}");
        assert!(registries(&ClientConfig::default(), None).is_empty());
    }
}
