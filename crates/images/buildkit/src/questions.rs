//! Answers queries about a Dockerfile without a build (`docker build --call`).

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::{Value, json};
use skep_build::{BuildClient, BuildFailure, Builder, Order, Reporter};
use skep_dockerfile::{Fault, Findings, SourceFile, parse};
use tonic::Status;

/// Version of all answers.
const VERSION: &str = "1.0.0";

/// A question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BuildQuestion {
    /// Problems of the Dockerfile.
    Lint,
    /// Settings of a target.
    Outline,
    /// All targets.
    Targets,
    /// All questions.
    Describe,
}

/// All questions, with BuildKit's names and descriptions.
const ALL: [(BuildQuestion, &str, &str); 4] = [
    (BuildQuestion::Lint, "frontend.lint", "Lint a Dockerfile"),
    (BuildQuestion::Outline, "frontend.outline", "List all parameters current build target supports"),
    (BuildQuestion::Targets, "frontend.targets", "List all targets current build supports"),
    (BuildQuestion::Describe, "frontend.subrequests.describe", "List available subrequest types"),
];

impl BuildQuestion {
    /// Finds a question by its name in the build options.
    pub(crate) fn named(name: &str) -> Result<Self, Status> {
        let found = ALL.iter().find(|(_, known, _)| *known == name).map(|(question, ..)| *question);
        // buildx compares this text.
        found.ok_or_else(|| Status::unimplemented(format!("unsupported request {name}")))
    }
}

/// The parts of an answer, by BuildKit's names.
pub(crate) type AnswerParts = BTreeMap<String, Vec<u8>>;

/// Returns an answer. Clients print the JSON as it is.
fn answer(value: &impl Serialize, text: &str, more: Option<(&str, &str)>) -> AnswerParts {
    let json = serde_json::to_vec_pretty(value).unwrap_or_default();
    let parts = [("result.json", json), ("result.txt", text.into()), ("version", VERSION.into())];
    let more = more.map(|(name, value)| (name, value.into()));
    parts.into_iter().chain(more).map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns the list of all questions.
fn describe() -> AnswerParts {
    let part = |name: &str| json!({"name": name, "description": ""});
    let entry = |(question, name, description): &(BuildQuestion, &str, &str)| {
        let options = match question {
            BuildQuestion::Lint | BuildQuestion::Outline => json!([{"name": "target", "description": "Target build stage"}]),
            BuildQuestion::Targets | BuildQuestion::Describe => json!([]),
        };
        let parts = ["result.json", "result.txt"].map(part);
        json!({
            "name": name, "version": VERSION, "type": "rpc", "description": description,
            "opts": options, "inputs": null, "metadata": parts, "refs": null,
        })
    };
    let short = |name: &'static str| name.trim_start_matches("frontend.");
    let text: String = ALL.iter().map(|(_, name, description)| format!("{} {description}\n", short(name))).collect();
    answer(&ALL.iter().map(entry).collect::<Value>(), &text, None)
}

/// Answers a question about the Dockerfile of an order.
pub(crate) async fn ask(
    builder: &Builder,
    question: BuildQuestion,
    order: Order,
    client: Arc<dyn BuildClient>,
    reporter: &Reporter,
) -> Result<AnswerParts, BuildFailure> {
    if question == BuildQuestion::Describe {
        return Ok(describe());
    }
    let name = order.dockerfile.clone();
    let (text, request) = builder.examine(order, Arc::clone(&client), reporter).await?;
    let data = STANDARD.encode(&text);
    let dockerfile = parse(&text);
    match question {
        BuildQuestion::Lint => {
            let check = async {
                let dockerfile = dockerfile?;
                let known = builder.describe(&dockerfile, &request, true, &client, reporter).await?;
                dockerfile.check(&request, &known)
            };
            let checked: Result<_, Fault> = check.await;
            let findings = Findings::new(checked, SourceFile { name, language: "Dockerfile", data });
            let code = if findings.is_clean() { "0" } else { "1" };
            let shown = findings.warnings.iter().map(|warning| warning.text(&text, &findings.sources[0].name));
            Ok(answer(&findings, &shown.collect::<Vec<_>>().join("\n"), Some(("result.statuscode", code))))
        }
        BuildQuestion::Outline => {
            let dockerfile = dockerfile?;
            let known = builder.describe(&dockerfile, &request, false, &client, reporter).await?;
            let mut outline = dockerfile.outline(&request, &known)?;
            outline.sources.push(data);
            Ok(answer(&outline, &outline.to_string(), None))
        }
        BuildQuestion::Targets | BuildQuestion::Describe => {
            let mut targets = dockerfile?.targets();
            targets.sources.push(data);
            Ok(answer(&targets, &targets.to_string(), None))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_questions_are_rejected_as_buildx_expects() {
        assert_eq!(BuildQuestion::named("frontend.targets").unwrap(), BuildQuestion::Targets);
        assert_eq!(BuildQuestion::named("frontend.x").unwrap_err().message(), "unsupported request frontend.x");
    }

    #[test]
    fn the_list_of_questions_has_all_of_them() {
        let answer = describe();
        let list: Value = serde_json::from_slice(&answer["result.json"]).unwrap();
        let names: Vec<&str> = list.as_array().unwrap().iter().map(|entry| entry["name"].as_str().unwrap()).collect();
        assert!(names.iter().all(|name| BuildQuestion::named(name).is_ok()) && names.len() == ALL.len());
    }
}
