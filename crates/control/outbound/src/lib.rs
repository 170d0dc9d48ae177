//! The managers' requests to servers outside of the swarm: certificate authorities, hooks for DNS, and receivers of alerts.

#![forbid(unsafe_code)]

mod acme;
mod alerts;
mod dns_hook;
mod dns_record;

pub use acme::Acme;
pub use alerts::HttpAlerts;
pub use dns_record::fuzz_dns_answer;
