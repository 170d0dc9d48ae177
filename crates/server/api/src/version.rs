//! API versions: the prefix `/v1.NN` of a path.

use skep_types::control::{Code, ControlError};

/// Newest supported API version.
pub const API_VERSION: (u32, u32) = (1, 56);
/// Oldest supported API version.
pub const MIN_API_VERSION: (u32, u32) = (1, 24);

/// API version of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ApiVersion(pub(crate) u32, pub(crate) u32);

impl ApiVersion {
    /// Returns the media type of a process's output. Before version 1.42, output with frames has the type of raw output.
    pub(crate) fn stream_type(self, is_raw: bool) -> &'static str {
        if is_raw || self < Self(1, 42) {
            "application/vnd.docker.raw-stream"
        } else {
            "application/vnd.docker.multiplexed-stream"
        }
    }
}

/// API version that decides which deprecated fields a response has. Requests without a version get these fields, because
/// scripts may rely on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FieldsOf(pub(crate) ApiVersion);

impl FieldsOf {
    /// Returns the version for a request with this path.
    pub(crate) fn request(path: &str, version: ApiVersion) -> Self {
        let is_explicit = split(path).is_ok_and(|(_, rest)| rest != path);
        Self(if is_explicit { version } else { ApiVersion(1, 49) })
    }
}

/// Version of a request whose path has none.
pub(crate) const NEWEST: ApiVersion = ApiVersion(API_VERSION.0, API_VERSION.1);

/// Splits `/v1.43/containers/json` into version and path. A path without a version uses the newest one.
///
/// # Errors
/// Returns 400 with Docker's text for an unsupported version.
pub(crate) fn split(path: &str) -> Result<(ApiVersion, &str), ControlError> {
    let Some(rest) = path.strip_prefix("/v") else { return Ok((NEWEST, path)) };
    let (text, tail) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    let Some(version) = parse(text) else { return Ok((NEWEST, path)) };
    let refuse = |message: String| Err(ControlError::new(Code::InvalidArgument, message));
    if version < ApiVersion(MIN_API_VERSION.0, MIN_API_VERSION.1) {
        return refuse(format!(
            "client version {text} is too old. Minimum supported API version is {}.{}, please upgrade your client to a newer \
             version",
            MIN_API_VERSION.0, MIN_API_VERSION.1
        ));
    }
    if version > NEWEST {
        return refuse(format!(
            "client version {text} is too new. Maximum supported API version is {}.{}",
            API_VERSION.0, API_VERSION.1
        ));
    }
    Ok((version, tail))
}

fn parse(text: &str) -> Option<ApiVersion> {
    let (major, minor) = text.split_once('.')?;
    Some(ApiVersion(major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_prefix_is_parsed_and_checked() {
        assert_eq!(split("/v1.43/info"), Ok((ApiVersion(1, 43), "/info")));
        assert_eq!(split("/info"), Ok((NEWEST, "/info")));
        assert_eq!(split("/volumes"), Ok((NEWEST, "/volumes")));
        assert_eq!(FieldsOf::request("/v1.52/info", ApiVersion(1, 52)), FieldsOf(ApiVersion(1, 52)));
        assert_eq!(FieldsOf::request("/info", NEWEST), FieldsOf(ApiVersion(1, 49)));
        let is_raw = |minor, is_raw| ApiVersion(1, minor).stream_type(is_raw).ends_with("raw-stream");
        assert_eq!([is_raw(41, false), is_raw(42, false), is_raw(42, true)], [true, false, true]);
        assert!(split("/v1.23/info").expect_err("old").message.contains("too old"));
        assert!(split("/v1.99/info").expect_err("new").message.contains("too new"));
    }
}
