//! Errors in BuildKit's format: clients show the exit code and the lines of the Dockerfile that the details name.

use std::sync::{Arc, OnceLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde_json::{Value, json};
use skep_build::BuildFailure;
use tonic::{Code, Status};

use crate::message::{Any, RpcStatus, SourceInfo};

/// Max size of a Dockerfile that is sent with an error. The details travel in a header, of which clients accept 16 MiB.
const MAX_SOURCE: usize = 1 << 20;

/// The Dockerfile of a build, once it has been read.
pub(crate) type DockerfileText = Arc<OnceLock<SourceInfo>>;

/// Converts the failure of a build.
pub(crate) fn status(failure: &BuildFailure, dockerfile: &DockerfileText) -> Status {
    let mut details = Vec::new();
    if let Some(file) = dockerfile.get()
        && !failure.lines.is_empty()
        && file.data.len() <= MAX_SOURCE
    {
        let source = json!({"info": source(file), "ranges": ranges(&failure.lines)});
        details.push(detail("github.com/moby/buildkit/errdefs.Source+json", &source));
    }
    if let Some(code) = failure.code {
        details.push(detail("github.com/moby/buildkit/gatewayapi.ExitMessage+json", &json!({"Code": code})));
    }
    returned(RpcStatus { code: Code::Unknown.into(), message: failure.message.clone(), details })
}

/// Rejects an invalid request. Clients print the names of all other codes in front of the text.
pub(crate) fn rejected(text: impl Into<String>) -> Status {
    Status::unknown(text)
}

/// Rejects a request that Skep does not support. `what` names the option or call.
pub(crate) fn unsupported(what: impl std::fmt::Display) -> Status {
    rejected(format!("{what} is not supported by Skep"))
}

/// Converts an error that must be returned to the client with all its details.
pub(crate) fn returned(error: RpcStatus) -> Status {
    // With the code for success, the error would be reported as a successful build.
    let code = if error.code == 0 { Code::Unknown } else { Code::from(error.code) };
    let details = error.encode_to_vec().into();
    Status::with_details(code, error.message, details)
}

/// Converts an error of a client's service. `what` describes the daemon's request.
pub(crate) fn of_client(what: &str, error: &Status) -> BuildFailure {
    let text = if error.message().is_empty() { error.code().description() } else { error.message() };
    BuildFailure { message: format!("{what}: {text}"), ..BuildFailure::default() }
}

/// Returns a source file as in BuildKit's JSON.
pub(crate) fn source(file: &SourceInfo) -> Value {
    json!({"filename": file.filename, "language": file.language, "data": STANDARD.encode(&file.data)})
}

/// Returns lines of a source file as in BuildKit's JSON.
pub(crate) fn ranges(lines: &[(u32, u32)]) -> Value {
    lines.iter().map(|(first, last)| json!({"start": {"line": first}, "end": {"line": last}})).collect()
}

fn detail(kind: &str, value: &Value) -> Any {
    Any { type_url: kind.to_owned(), value: value.to_string().into_bytes() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn details(status: &Status) -> RpcStatus {
        RpcStatus::decode(status.details()).unwrap()
    }

    #[test]
    fn failed_steps_have_an_excerpt_and_an_exit_code() {
        let dockerfile = DockerfileText::default();
        let file = SourceInfo { filename: "Dockerfile".to_owned(), data: b"FROM a\nRUN b".to_vec(), ..SourceInfo::default() };
        dockerfile.set(file).unwrap();
        let failure = BuildFailure { message: "no".to_owned(), code: Some(7), lines: vec![(2, 2)], invalid: false };
        let status = status(&failure, &dockerfile);
        assert_eq!((status.code(), status.message()), (Code::Unknown, "no"));
        let details = details(&status).details;
        let source: Value = serde_json::from_slice(&details[0].value).unwrap();
        assert_eq!(source["ranges"], json!([{"start": {"line": 2}, "end": {"line": 2}}]));
        assert_eq!(source["info"]["data"], "RlJPTSBhClJVTiBi");
        assert_eq!(details[1].value, br#"{"Code":7}"#);
    }

    #[test]
    fn returned_errors_are_never_successes() {
        let error = RpcStatus { code: 0, message: "x".to_owned(), details: Vec::new() };
        assert_eq!(returned(error.clone()).code(), Code::Unknown);
        assert_eq!(returned(RpcStatus { code: 5, ..error }).code(), Code::NotFound);
    }
}
