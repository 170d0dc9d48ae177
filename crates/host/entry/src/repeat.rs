//! Decides whether a failed request may be sent to another task.

/// Max number of attempts for a request. Two tasks can fail at the same time, for example because their node is lost. More
/// attempts would only delay the error.
pub(crate) const ATTEMPTS: usize = 3;

/// Circumstances of a failed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// A part of the request may have left this host.
    pub(crate) is_sent: bool,
    /// The connection had been used for an earlier request.
    pub(crate) is_reused: bool,
    /// The task has sent at least one byte since.
    pub(crate) has_answer: bool,
    /// The request has no body, and its method permits repetitions (RFC 9110, 9.2.2).
    pub(crate) is_repeatable: bool,
}

impl Attempt {
    /// True if the request may be sent again. The task cannot have processed it: either it never received the request, or it was
    /// just closing an idle connection.
    pub(crate) fn permits_another(self) -> bool {
        !self.is_sent || (self.is_reused && !self.has_answer && self.is_repeatable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE_CLOSED: Attempt = Attempt { is_sent: true, is_reused: true, has_answer: false, is_repeatable: true };

    #[test]
    fn requests_are_repeated_only_if_no_task_processed_them() {
        assert!(IDLE_CLOSED.permits_another());
        assert!(
            !Attempt { is_reused: false, ..IDLE_CLOSED }.permits_another(),
            "the task may have crashed because of the request"
        );
        assert!(!Attempt { has_answer: true, ..IDLE_CLOSED }.permits_another());
        assert!(!Attempt { is_repeatable: false, ..IDLE_CLOSED }.permits_another());
        let refused = Attempt { is_sent: false, is_reused: false, has_answer: false, is_repeatable: false };
        assert!(refused.permits_another(), "the task never received it");
    }
}
