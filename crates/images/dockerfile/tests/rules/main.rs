//! Rules of Dockerfiles, as measured with Docker. One module for each topic.

mod answers;
mod cache;
mod classic;
mod config;
mod copy;
mod onbuild;
mod run;
mod stages;
mod variables;
mod warnings;

use std::collections::BTreeMap;

use skep_dockerfile::{
    BaseImage, BaseReference, BuildRequest, BuildStep, CopyStep, Fault, Graph, Platform, RunConfig, RunStep, StepWork, parse,
};

/// Returns the platform `linux/ARCHITECTURE`.
fn linux(architecture: &str) -> Platform {
    Platform { os: "linux".to_owned(), architecture: architecture.to_owned(), variant: String::new() }
}

/// Options of a client without any flags.
fn request() -> BuildRequest {
    BuildRequest { build_platform: linux("amd64"), ..BuildRequest::default() }
}

/// Options with build arguments.
fn with_args(args: &[(&str, &str)]) -> BuildRequest {
    let args = args.iter().map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned()))).collect();
    BuildRequest { args, ..request() }
}

/// The configuration of all base images in these tests, unless a test says otherwise.
fn image() -> RunConfig {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    RunConfig { env: words("PATH=/bin BASE=1"), cmd: words("sh"), ..RunConfig::default() }
}

/// Plans a build whose base images all have the configuration `image`.
fn plan_on(text: &str, request: &BuildRequest, image: &RunConfig) -> Result<Graph, Fault> {
    let file = parse(text.as_bytes())?;
    let mut known = BTreeMap::new();
    loop {
        let missing = file.bases(request, &known)?;
        if missing.is_empty() {
            return file.plan(request, &known);
        }
        for needed in missing {
            let BaseReference { reference, platform } = needed.base.clone();
            known.insert(needed.base, BaseImage { id: format!("id of {reference}"), platform, config: image.clone() });
        }
    }
}

fn plan(text: &str) -> Graph {
    plan_on(text, &request(), &image()).unwrap_or_else(|fault| panic!("{text}: {fault}"))
}

fn plan_with(text: &str, request: &BuildRequest) -> Graph {
    plan_on(text, request, &image()).unwrap_or_else(|fault| panic!("{text}: {fault}"))
}

/// Returns the error of a build.
fn error(text: &str) -> String {
    error_with(text, &request())
}

fn error_with(text: &str, request: &BuildRequest) -> String {
    plan_on(text, request, &image()).expect_err(text).message
}

/// Returns the names of all steps.
fn names(graph: &Graph) -> Vec<&str> {
    graph.steps.iter().map(|step| step.name.as_str()).collect()
}

fn as_run(step: &BuildStep) -> Option<&RunStep> {
    if let StepWork::Run(run) = &step.work { Some(run) } else { None }
}

fn as_copy(step: &BuildStep) -> Option<&CopyStep> {
    if let StepWork::Copy(copy) = &step.work { Some(copy) } else { None }
}

/// Returns the last `RUN` step.
fn last_run(graph: &Graph) -> &RunStep {
    graph.steps.iter().rev().find_map(as_run).expect("a RUN step")
}

/// Returns the last `COPY` or `ADD` step.
fn last_copy(graph: &Graph) -> &CopyStep {
    graph.steps.iter().rev().find_map(as_copy).expect("a COPY step")
}

/// Returns the texts of the history.
fn history(graph: &Graph) -> Vec<&str> {
    graph.history.iter().map(|entry| entry.created_by.as_str()).collect()
}
