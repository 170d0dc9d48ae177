//! Errors of the manager, and error texts that clients match on.

use skep_raft::{MAX_PROPOSAL_BYTES, OpenError, ProposeError};
use skep_state::Rejection;
use skep_types::NodeId;
use skep_types::control::{Code, ControlError};
use skep_types::reason::Reason;

use crate::quorum::Quorum;

/// Docker's message if there is no leader.
const NO_LEADER: &str = "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";

/// Errors when starting a manager or joining a swarm.
#[derive(Debug, thiserror::Error)]
pub enum ManagerError {
    /// The raft log could not be opened.
    #[error("start manager: {0}")]
    Open(#[from] OpenError),
    /// The swarm could not be created.
    #[error("create swarm: {0}")]
    Bootstrap(String),
    /// No manager accepted this one.
    #[error("join raft of the swarm: {0}")]
    Join(ControlError),
}

/// Formats an error like gRPC does, as the docker command line prints it.
pub(crate) fn rpc(code: Code, text: impl std::fmt::Display) -> ControlError {
    let name = match code {
        Code::InvalidArgument => "InvalidArgument",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::Unauthenticated => "Unauthenticated",
        Code::Unimplemented => "Unimplemented",
        Code::Unavailable => "Unavailable",
        Code::Internal => "Internal",
        Code::Unknown | Code::Conflict | Code::NotModified => "Unknown",
    };
    ControlError::new(code, format!("rpc error: code = {name} desc = {text}"))
}

pub(crate) fn invalid(text: impl std::fmt::Display) -> ControlError {
    rpc(Code::InvalidArgument, text)
}

pub(crate) fn refused(text: String) -> ControlError {
    rpc(Code::FailedPrecondition, text)
}

/// Docker's message, extended by the number of reachable managers. If there are too few, the message names the unreachable
/// managers (`silent`) and the next step.
pub(crate) fn no_leader(q: Quorum, silent: &[String]) -> ControlError {
    let mut text = format!("{NO_LEADER} ({} of {} managers reachable)", q.reachable, q.voters);
    if !q.is_met() && !silent.is_empty() {
        text += &format!(
            ". Not reachable: {}. 'skep swarm status' shows details. If addresses have changed, see 'skep swarm renew --help'. If \
             they are lost for good, run 'skep swarm init --force-new-cluster' on a remaining manager",
            silent.join(", ")
        );
    } else if !silent.is_empty() {
        text += &format!(
            ". These are enough, so an election may be in progress, or only this manager does not hear {}: try again, or run 'skep \
             swarm status' on another manager",
            silent.join(", ")
        );
    }
    ControlError::new(Code::Unknown, text).because(Reason::NoLeader)
}

/// The same on a manager that the others have removed. They do not answer it, but it must not start a second swarm with its old state.
pub(crate) fn no_longer_manager() -> ControlError {
    let text = format!(
        "{NO_LEADER} The other managers have removed or demoted this one: use one of them. If 'skep node ls' there lacks this host, \
         run 'skep swarm leave --force' here"
    );
    ControlError::new(Code::Unknown, text).because(Reason::NoLeader)
}

/// The disk of a manager accepts no writes, so the swarm cannot be changed.
pub(crate) fn disk_failure(manager: &str, cause: &str) -> ControlError {
    let text = if cause.contains("No space left on device") {
        format!(
            "the disk of manager {manager} is full, so the swarm cannot be changed; 'docker system df' shows what takes the space, \
             and 'docker system prune' removes unused data"
        )
    } else {
        format!("the disk of manager {manager} does not accept writes, so the swarm cannot be changed: {cause}")
    };
    rpc(Code::Unavailable, text)
}

/// This manager is no longer the leader and has written nothing. The caller retries with the next leader, so clients
/// never see this error.
pub(crate) fn another_leads() -> ControlError {
    ControlError::new(Code::Unavailable, NO_LEADER).because(Reason::NoLeader)
}

/// The leader's error for a node that is not a manager.
pub(crate) fn not_a_manager(node: NodeId) -> ControlError {
    rpc(Code::PermissionDenied, format!("node {node} is not a manager of this swarm"))
}

/// The connection to the leader was lost before it answered.
pub(crate) fn answer_lost() -> ControlError {
    rpc(Code::Unknown, "the connection to the leader was lost: the request may have been executed; check before you repeat it")
        .because(Reason::AnswerLost)
}

/// The reason why a transaction was not written.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum WriteError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error("the transaction has {bytes} bytes, more than {MAX_PROPOSAL_BYTES}")]
    TooLarge { bytes: usize },
    #[error("encode transaction: {0}")]
    Encode(String),
    #[error("write to the disk of manager {manager}: {cause}")]
    Disk { manager: String, cause: String, is_queued: bool },
}

impl WriteError {
    /// Converts the error for the client.
    pub(crate) fn into_control(self) -> ControlError {
        match self {
            Self::TooLarge { bytes } => invalid(format!(
                "the request would need {bytes} bytes in the log of the managers, more than the {MAX_PROPOSAL_BYTES} allowed; make the spec smaller"
            )),
            Self::Propose(ProposeError::TooLarge { .. }) => {
                rpc(Code::Unknown, "raft: raft message is too large and can't be sent")
            }
            Self::Propose(ProposeError::NotLeader { .. }) => another_leads(),
            Self::Propose(_) => ControlError::new(Code::Unknown, NO_LEADER).because(Reason::NoLeader),
            Self::Rejected(e @ Rejection::Name { .. }) => match &e {
                Rejection::Name { kind, name } if kind == "network" => {
                    ControlError::new(Code::AlreadyExists, format!("network with name {name} already exists"))
                }
                _ => rpc(Code::AlreadyExists, e),
            },
            Self::Rejected(e @ Rejection::Port { .. }) => rpc(Code::InvalidArgument, e),
            Self::Rejected(e @ Rejection::Subnet { .. }) => rpc(Code::InvalidArgument, e),
            Self::Rejected(e) => rpc(Code::Unknown, e),
            Self::Encode(e) => rpc(Code::Internal, e),
            Self::Disk { manager, cause, is_queued } => {
                let mut error = disk_failure(&manager, &cause);
                if is_queued {
                    error.message += ". This request may still take effect: check before you repeat it";
                }
                error
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_quorum_names_silent_managers_and_next_step() {
        let silent = ["m2".to_owned(), "m3".to_owned()];
        let lost = no_leader(Quorum { reachable: 1, voters: 3 }, &silent).message;
        assert!(
            lost.contains("(1 of 3 managers reachable). Not reachable: m2, m3.") && lost.contains("--force-new-cluster"),
            "{lost}"
        );
        let election = no_leader(Quorum { reachable: 2, voters: 3 }, &silent[..1]).message;
        assert!(
            election.contains("(2 of 3 managers reachable). These are enough") && election.contains("not hear m2:"),
            "{election}"
        );
        assert!(!election.contains("--force-new-cluster"), "{election}");
    }

    #[test]
    fn full_disk_is_named_with_the_next_step() {
        let full = disk_failure("m1", "write log: No space left on device (os error 28)").message;
        assert!(full.contains("the disk of manager m1 is full") && full.contains("docker system prune"), "{full}");
        let broken = disk_failure("m1", "Input/output error").message;
        assert!(broken.ends_with("Input/output error"), "{broken}");
    }
}
