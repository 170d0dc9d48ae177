//! Error of starting a container or an exec, with the exit code that Docker reports for it.

use skep_host_api::shim::FailureReason;

use crate::error::{Code, EngineError};

/// The program does not exist.
const NOT_FOUND: i32 = 127;
/// The program exists, but cannot be executed.
const NOT_EXECUTABLE: i32 = 126;
/// Any other reason why a container could not be started.
const NOT_STARTED: i32 = 128;

/// A container or an exec could not be started.
#[derive(Debug)]
pub(super) struct StartError {
    pub(super) error: EngineError,
    pub(super) exit_code: i32,
}

impl From<EngineError> for StartError {
    fn from(error: EngineError) -> Self {
        Self { error, exit_code: NOT_STARTED }
    }
}

impl StartError {
    /// Converts a failure that the shim of a container reported. Clients match on the text before the message.
    pub(super) fn of_container(message: &str, reason: Option<FailureReason>) -> Self {
        let reason = reason.unwrap_or_else(|| FailureReason::from_text(message));
        let text = match reason {
            // Docker finds these before it calls the runtime.
            FailureReason::VolumeMount | FailureReason::UnknownUser => message.to_owned(),
            _ => format!(
                "failed to create task for container: failed to create shim task: OCI runtime create failed: unable to start \
                 container process: {message}"
            ),
        };
        let (code, exit_code) = match reason {
            FailureReason::ProgramNotFound => (Code::InvalidArgument, NOT_FOUND),
            FailureReason::ProgramNotExecutable => (Code::InvalidArgument, NOT_EXECUTABLE),
            FailureReason::UnknownUser | FailureReason::VolumeMount | FailureReason::Other => (Code::Internal, NOT_STARTED),
        };
        Self { error: EngineError::new(code, text), exit_code }
    }

    /// Converts a failure that the shim reported for an exec.
    pub(super) fn of_exec(message: &str, reason: Option<FailureReason>) -> Self {
        let reason = reason.unwrap_or_else(|| FailureReason::from_text(message));
        let text = match reason {
            FailureReason::UnknownUser => message.to_owned(),
            _ => format!("OCI runtime exec failed: exec failed: unable to start container process: {message}"),
        };
        let exit_code = if reason == FailureReason::ProgramNotFound { NOT_FOUND } else { NOT_EXECUTABLE };
        Self { error: EngineError::new(Code::InvalidArgument, text), exit_code }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_follows_reason_or_text_of_earlier_shims() {
        use FailureReason::{Other, ProgramNotExecutable, ProgramNotFound, UnknownUser, VolumeMount};
        for (reason, message, code, exit_code) in [
            (ProgramNotFound, "exec: \"x\": executable file not found in $PATH", Code::InvalidArgument, 127),
            (ProgramNotExecutable, "exec: \"/etc\": is a directory: permission denied", Code::InvalidArgument, 126),
            (
                ProgramNotFound,
                "chdir to cwd (\"/x\") set in config.json failed: no such file or directory",
                Code::InvalidArgument,
                127,
            ),
            (UnknownUser, "unable to find user x: no matching entries in passwd file", Code::Internal, 128),
            (VolumeMount, "error while mounting volume 'v': permission denied", Code::Internal, 128),
            (Other, "set the limits: Invalid argument", Code::Internal, 128),
        ] {
            for reason in [Some(reason), None] {
                let e = StartError::of_container(message, reason);
                assert_eq!((e.error.code, e.exit_code), (code, exit_code), "{message}");
                assert!(e.error.message.ends_with(message), "{}", e.error.message);
            }
        }
        assert_eq!(StartError::of_container("unable to find user x", None).error.message, "unable to find user x");
        assert_eq!(StartError::of_exec("unable to find user x", None).error.message, "unable to find user x");
        let exec = |reason| StartError::of_exec("x", Some(reason)).exit_code;
        assert_eq!((exec(ProgramNotFound), exec(ProgramNotExecutable), exec(Other)), (127, 126, 126));
    }
}
