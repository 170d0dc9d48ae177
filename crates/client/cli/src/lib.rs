//! Clients of Docker's Engine API: the API client, the commands with Docker's syntax, and the web server of the demo
//! image. This crate does not depend on any part of the daemon.
//!
//! [`app::main`] parses the command line with the tables in [`commands`] (the parser is in [`grammar`]), finds the
//! daemon ([`config`], [`client`]) and runs the command, which prints its result through [`output`] and [`template`].

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, reason = "it panics when the reader closes the pipe (`| head`)")]

mod advice;
pub mod app;
pub mod client;
pub mod commands;
pub mod config;
#[doc(hidden)]
pub mod fuzz;
pub mod grammar;
pub mod log;
pub mod objects;
pub mod options;
pub mod output;
pub mod platform;
pub mod progress;
pub mod response;
pub mod template;
pub mod terminal;
#[cfg(test)]
mod testing;
#[cfg(target_os = "linux")]
pub mod whoami;

pub use advice::NEXT_STEPS;
