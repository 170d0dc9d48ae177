//! Constructors for errors with Docker's texts and status codes.

pub use skep_types::control::Code;

/// An error of the engine: a class, which determines the HTTP status, and the text for the client.
pub type EngineError = skep_types::control::ControlError;

/// Result of an engine call.
pub type Result<T> = std::result::Result<T, EngineError>;

/// Creates a 404 (not found) error.
pub fn not_found(message: impl Into<String>) -> EngineError {
    EngineError::new(Code::NotFound, message)
}

/// Creates a 409 (conflict) error.
pub fn conflict(message: impl Into<String>) -> EngineError {
    EngineError::new(Code::Conflict, message)
}

/// Creates a 400 (invalid argument) error.
pub fn invalid(message: impl Into<String>) -> EngineError {
    EngineError::new(Code::InvalidArgument, message)
}

/// Creates a 500 (internal) error from the operation that failed and the cause. For a full disk, it says how to free space.
pub fn internal(operation: &str, cause: impl std::fmt::Display) -> EngineError {
    let mut text = format!("{operation}: {cause}");
    if text.ends_with("No space left on device (os error 28)") {
        text.push_str("; 'docker system df' shows what takes the space, and 'docker system prune' removes unused data");
    }
    EngineError::new(Code::Internal, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_disk_comes_with_the_next_step() {
        let text = |number| internal("create volume v1", std::io::Error::from_raw_os_error(number)).message;
        assert!(text(28).starts_with("create volume v1: No space left on device"), "{}", text(28));
        assert!(text(28).contains("docker system prune") && !text(5).contains("prune"));
    }
}
