//! Errors of this host's swarm calls. Docker's clients match on many of these texts.

use std::path::Path;

use skep_types::control::{Code, ControlError};
use skep_types::spec::Role;
use skep_wire::WireError;

fn unavailable(text: impl Into<String>) -> ControlError {
    ControlError::new(Code::Unavailable, text)
}

/// `problem` is that of this node, if it has one. It names a remedy that keeps the swarm.
pub(crate) fn already_in_swarm(problem: &str) -> ControlError {
    let leave = "Use \"docker swarm leave\" to leave this swarm and join another one.";
    unavailable(format!("This node is already part of a swarm. {}", if problem.is_empty() { leave } else { problem }))
}

pub(crate) fn missing_directory(dir: &Path) -> ControlError {
    let text =
        format!("the directory {} is missing: restore it or mount its file system, then restart the daemon", dir.display());
    ControlError::new(Code::Internal, text)
}

pub(crate) fn not_in_swarm() -> ControlError {
    unavailable("This node is not part of a swarm")
}

pub(crate) fn no_manager_inactive() -> ControlError {
    unavailable(
        "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.",
    )
}

pub(crate) fn no_manager_worker() -> ControlError {
    unavailable(
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.",
    )
}

/// Advice for a host that has lost its swarm files.
pub(crate) const JOIN_AGAIN: &str = "run `docker swarm leave --force` here and join the swarm again. On the only manager, that deletes \
    the swarm: restore a backup afterwards (`skep swarm restore`)";

/// `why` is empty while the manager is starting normally.
pub(crate) fn no_manager_yet(why: &str) -> ControlError {
    let text = "This node is not a swarm manager. Manager is being prepared or has trouble connecting to the cluster.";
    unavailable(if why.is_empty() { text.to_owned() } else { format!("{text} ({why})") })
}

pub(crate) fn locked() -> ControlError {
    unavailable(LOCKED)
}

/// Status of a locked manager, also shown by `info`.
pub(crate) const LOCKED: &str =
    "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.";

pub(crate) fn locked_leave() -> ControlError {
    unavailable("Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.")
}

pub(crate) fn not_locked() -> ControlError {
    ControlError::new(Code::Conflict, "swarm is not locked")
}

pub(crate) fn wrong_unlock_key() -> ControlError {
    ControlError::new(Code::Unauthenticated, "swarm could not be unlocked: invalid key provided")
}

/// Returns the status of a host whose certificate has expired, as shown by `info`.
pub(crate) fn expired(role: Role) -> String {
    let token = if role == Role::Manager { "" } else { " --token TOKEN" };
    // Docker advises leaving, which on the last manager deletes the swarm.
    format!("Swarm certificates have expired. To replace them, run on this host: skep swarm renew{token}")
}

pub(crate) fn certificates_expired(role: Role) -> ControlError {
    unavailable(expired(role))
}

/// Docker continues the attempt in the background. Skep stops it.
pub(crate) fn join_timeout() -> ControlError {
    unavailable("Timeout was reached before node joined. The attempt was rolled back: you can try again.")
}

pub(crate) fn invalid(text: impl std::fmt::Display) -> ControlError {
    ControlError::new(Code::InvalidArgument, text.to_string())
}

pub(crate) fn internal(op: &str, cause: impl std::fmt::Display) -> ControlError {
    ControlError::new(Code::Internal, format!("{op}: {cause}"))
}

/// Returns the error for a manager that cannot be reached.
pub(crate) fn unreachable(addr: &str, e: &WireError) -> ControlError {
    let cause = match e {
        // The text below already contains the address.
        WireError::Connect { cause, .. } => cause.clone(),
        e => e.to_string(),
    };
    unavailable(format!(
        "rpc error: code = Unavailable desc = connection error: desc = \"transport: Error while dialing: dial tcp {addr}: {cause}\": \
         check that a manager of the swarm is listening there and that no firewall blocks the connection"
    ))
}
