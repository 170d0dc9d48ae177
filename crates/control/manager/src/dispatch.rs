//! The dispatcher: sends each node its own tasks and receives their status reports.

mod agent_view;
mod assignments;
mod attach;
mod claims;
mod dataplane;
pub(crate) mod duplicates;
mod entry;
mod groups;
mod limits;
mod mailboxes;
mod news;
mod progress;
mod register;
mod secrets;
mod session;
mod views;

pub(crate) use attach::attach;
pub(crate) use claims::KnownNodes;
pub(crate) use dataplane::serves as accepts_requests;
pub(crate) use entry::{auth_route, has_entry};
pub(crate) use limits::{MAX_STATUSES, keep_within, limit_answer, limit_text, status_groups};
pub(crate) use mailboxes::Mailboxes;
pub(crate) use progress::NetworkProgress;
pub(crate) use register::register;
pub(crate) use secrets::MAX_SECRET_REQUESTS;
pub use secrets::SecretDrivers;
pub(crate) use session::session;
pub use views::complete_planes;

#[cfg(test)]
mod tests;
