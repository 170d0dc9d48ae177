//! Compose files, from their text to the calls of the API.

mod broken;
mod common;
mod config;
mod features;
mod meaning;
mod objects;
mod oracle;
mod random;
mod rules;
mod stacks;
