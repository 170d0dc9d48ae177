//! `--call`: queries about a Dockerfile that need no build. They also work without a daemon.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use skep_dockerfile::{BuildRequest, Dockerfile, Fault, Findings, SourceFile};

use super::context::DockerfileSource;
use super::lint;
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::print;

/// A question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallQuestion {
    /// Problems of the Dockerfile.
    Check,
    /// Arguments, secrets and SSH agents of a target.
    Outline,
    /// The stages that can be built.
    Targets,
}

/// The value of `--call`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CallOption {
    pub(super) question: CallQuestion,
    /// Prints JSON.
    pub(super) json: bool,
    /// Warnings do not change the exit code.
    pub(super) ignores_status: bool,
}

impl CallOption {
    /// Reads `--call` and `--check`. Returns `None` for a build.
    pub(super) fn read(matches: &Matches) -> Result<Option<Self>, Failure> {
        let text = matches.text_or_empty("call");
        let invalid = |why: &str| Failure::invalid_flag("--call", text, why);
        let (mut name, mut json, mut ignores_status) = ("", false, false);
        for part in text.split(',').filter(|part| !part.is_empty()) {
            match part.split_once('=') {
                Some(("format", "json")) => json = true,
                Some(("format", "text")) => json = false,
                Some(("ignorestatus", value)) => ignores_status = matches!(value, "true" | "1"),
                None if part == "ignorestatus" => ignores_status = true,
                None if name.is_empty() => name = part,
                _ => return Err(invalid(&format!("unexpected {part:?}"))),
            }
        }
        let question = match name {
            "check" | "lint" => CallQuestion::Check,
            "" | "build" if matches.on("check") => CallQuestion::Check,
            "" | "build" => return Ok(None),
            "outline" => CallQuestion::Outline,
            "targets" => CallQuestion::Targets,
            _ => return Err(invalid("use build, check, outline or targets")),
        };
        Ok(Some(Self { question, json, ignores_status }))
    }

    /// Prints the answer. `--check` fails if there are warnings.
    pub(super) async fn answer(
        self,
        app: &App,
        file: &DockerfileSource,
        dockerfile: &Dockerfile,
        request: &BuildRequest,
    ) -> Result<u8, Failure> {
        let wrong = |fault: Fault| lint::failure(file, &fault);
        let data = || STANDARD.encode(&file.text);
        match self.question {
            CallQuestion::Check => {
                let known = lint::known(app, dockerfile, request).await.map_err(wrong)?;
                let found = dockerfile.check(request, &known).map_err(wrong)?;
                let code = u8::from(!found.is_empty() && !self.ignores_status);
                let text = lint::report(file, &found);
                let source = SourceFile { name: file.name.clone(), language: "Dockerfile", data: data() };
                self.print(&Findings::new(Ok(found), source), &text)?;
                Ok(code)
            }
            CallQuestion::Outline => {
                let known = lint::known(app, dockerfile, request).await.map_err(wrong)?;
                let mut outline = dockerfile.outline(request, &known).map_err(wrong)?;
                outline.sources.push(data());
                self.print(&outline, &outline.to_string()).map(|()| 0)
            }
            CallQuestion::Targets => {
                let mut targets = dockerfile.targets();
                targets.sources.push(data());
                self.print(&targets, &targets.to_string()).map(|()| 0)
            }
        }
    }

    fn print(self, value: &impl Serialize, text: &str) -> Result<(), Failure> {
        if !self.json {
            return print(text);
        }
        let json = serde_json::to_string_pretty(value).map_err(|e| Failure::new(format!("write the answer as JSON: {e}")))?;
        print(&format!("{json}\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read as matches;

    fn call(line: &str) -> Result<Option<CallOption>, String> {
        CallOption::read(&matches(&format!("build {line} ."))).map_err(|e| e.message)
    }

    #[test]
    fn calls_have_a_format_and_a_status() {
        let text = |question| CallOption { question, json: false, ignores_status: false };
        assert_eq!(call(""), Ok(None));
        assert_eq!(call("--call build"), Ok(None));
        assert_eq!(call("--check"), Ok(Some(text(CallQuestion::Check))));
        assert_eq!(call("--call=lint"), Ok(Some(text(CallQuestion::Check))));
        assert_eq!(call("--call=targets,format=json"), Ok(Some(CallOption { json: true, ..text(CallQuestion::Targets) })));
        assert_eq!(
            call("--call=check,ignorestatus"),
            Ok(Some(CallOption { ignores_status: true, ..text(CallQuestion::Check) }))
        );
        for (line, why) in
            [("--call=x", "use build, check"), ("--call=outline,format=xml", "format=xml"), ("--call=a,b", "\"b\"")]
        {
            let error = call(line).expect_err(line);
            assert!(error.contains(why), "{error}");
        }
    }
}
