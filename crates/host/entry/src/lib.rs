//! The entry of a node: a reverse proxy that forwards the requests for host names to the tasks of their services.
//!
//! | Part | Purpose |
//! |---|---|
//! | [`EntryProcess`] | starts and configures the process, in the daemon |
//! | `successor` | replaces the process after an upgrade |
//! | [`main`] | the process itself, `skep entry run` |
//! | `server`, `threads`, `client`, `socket`, `shares`, `stall` | connections of clients and their limits |
//! | `proxy`, `serving` | the answer to a request, from the current configuration |
//! | `proxied`, `trusted` | clients behind trusted proxies |
//! | `wake` | requests that start a service without tasks |
//! | `rules`, `passwords` | requests that the entry answers itself: clients without permission, maintenance |
//! | `forward_auth`, `redirect` | requests that another service must permit, or that belong to another address |
//! | `forward`, `upload`, `body` | requests and responses between clients and tasks |
//! | `tasks`, `link`, `task_stream` | connections to tasks |
//! | [`fuzz`] | checks for the fuzzer |
//! | `requests` | the log of requests |
//! | `routes`, `path`, `malformed`, `choice`, `sticky`, `headers`, `framing`, `repeat`, `failing` | decisions without I/O |

#![forbid(unsafe_code)]

mod body;
mod certificates;
mod choice;
mod client;
mod control;
mod failing;
mod forward;
mod forward_auth;
mod framing;
pub mod fuzz;
mod headers;
mod holder;
mod link;
mod malformed;
mod passwords;
mod path;
mod ports;
mod process;
mod proxied;
mod proxy;
mod redirect;
mod repeat;
mod requests;
mod response_head;
mod routes;
mod rules;
mod server;
mod serving;
mod shares;
mod socket;
mod stall;
mod sticky;
mod successor;
mod supervisor;
mod task_stream;
mod tasks;
#[cfg(test)]
mod tests;
mod threads;
mod trusted;
mod upload;
mod wake;

pub use process::main;
pub use supervisor::{EntryInput, EntryProcess, Launch};
