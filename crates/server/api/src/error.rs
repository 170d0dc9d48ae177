//! Conversion of errors into HTTP responses.

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use skep_types::control::{Code, ControlError};

/// Max size in bytes of a text with which the framework rejects a request. The texts have one line.
const MAX_REJECTION: usize = 64 << 10;

/// The beginning of the number that Rust appends to the error of a system call.
const OS_ERROR: &str = " (os error ";

/// A [`ControlError`] that is returned to a client.
#[derive(Debug)]
pub(crate) struct ApiError(pub(crate) ControlError);

/// Result of a handler.
pub(crate) type Handled<T = Response> = Result<T, ApiError>;

impl From<ControlError> for ApiError {
    fn from(error: ControlError) -> Self {
        Self(error)
    }
}

impl ApiError {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self(ControlError::new(code, message))
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Code::InvalidArgument, message)
    }

    /// Returns the text without the prefix of gRPC, which only Docker's clients expect.
    pub(crate) fn plain(&self) -> &str {
        self.0.plain()
    }

    pub(crate) fn unbuilt(what: impl std::fmt::Display) -> Self {
        Self::new(Code::Unimplemented, format!("{what} is not built yet in Skep"))
    }

    /// Like [`Self::unbuilt`], with an alternative.
    pub(crate) fn unbuilt_with(what: &str, instead: &str) -> Self {
        Self::new(Code::Unimplemented, format!("{what} is not built yet in Skep: {instead}"))
    }
}

/// Maps an error code to an HTTP status.
pub(crate) fn status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Conflict => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        Code::NotModified => StatusCode::NOT_MODIFIED,
    }
}

/// Returns an error text as clients get it. The errors of system calls in it have Go's wording, on which Docker's clients match:
/// `File exists (os error 17)` becomes `file exists`.
pub(crate) fn for_client(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(OS_ERROR) {
        let number = after.split_once(')').and_then(|(number, after)| Some((number.parse().ok()?, after)));
        let Some((number, after)) = number else { break };
        let known = std::io::Error::from_raw_os_error(number).to_string();
        let cause = known.split_once(OS_ERROR).map_or("", |(cause, _)| cause);
        // A node with another C library may have other words.
        match before.strip_suffix(cause) {
            Some(context) => out.extend([context, &cause.to_lowercase()]),
            None => out.push_str(before),
        }
        rest = after;
    }
    out + rest
}

/// Marks an error for a client that does not parse JSON.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlainText;

/// Converts the plain text with which the framework rejects invalid paths and query parameters into the error format of the API.
pub(crate) async fn json_rejection(response: Response) -> Response {
    let is_text = response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/plain"));
    if !response.status().is_client_error() || !is_text || response.extensions().get::<PlainText>().is_some() {
        return response;
    }
    let status = response.status();
    let body = axum::body::to_bytes(response.into_body(), MAX_REJECTION).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&body);
    let text = text.replacen("Failed to deserialize query string", "invalid query parameter", 1);
    (status, Json(json!({"message": text}))).into_response()
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = status(self.0.code);
        if status == StatusCode::NOT_MODIFIED {
            return status.into_response();
        }
        if status.is_server_error() {
            tracing::warn!(message = %self.0.message, code = ?self.0.code, "request failed");
        }
        let mut body = json!({"message": for_client(&self.0.message)});
        if let Some(reason) = self.0.reason() {
            body["reason"] = json!(reason);
        }
        (status, Json(body)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_get_errors_without_prefix() {
        let plain = |text: &str| ApiError::invalid(text).plain().to_owned();
        assert_eq!(plain("rpc error: code = Unavailable desc = node x is not ready"), "node x is not ready");
        assert_eq!(plain("No such container: x"), "No such container: x");
    }

    #[test]
    fn errors_of_system_calls_have_the_wording_of_go() {
        let of = std::io::Error::from_raw_os_error;
        for (text, expected) in [
            (format!("mkdir /A: {}; open B: {}.", of(17), of(13)), "mkdir /A: file exists; open B: permission denied."),
            ("Other Words (os error 5)".to_owned(), "Other Words"),
            ("a (os error x) (os error ".to_owned(), "a (os error x) (os error "),
        ] {
            assert_eq!(for_client(&text), expected);
        }
    }

    #[tokio::test]
    async fn rejections_of_the_framework_become_json() {
        let text = async |response: Response| {
            let body = axum::body::to_bytes(json_rejection(response).await.into_body(), MAX_REJECTION).await.expect("a body");
            String::from_utf8_lossy(&body).into_owned()
        };
        let rejected = || (StatusCode::BAD_REQUEST, "Failed to deserialize query string: t: invalid digit").into_response();
        assert_eq!(text(rejected()).await, r#"{"message":"invalid query parameter: t: invalid digit"}"#);
        assert_eq!(text("OK".into_response()).await, "OK");
        let mut plain = rejected();
        plain.extensions_mut().insert(PlainText);
        assert!(text(plain).await.starts_with("Failed"));
    }
}
