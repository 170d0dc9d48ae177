//! Certificates and join tokens of a swarm.
//!
//! Covers the root certificate and its rotation, node certificates, join tokens, the format of stored keys, and the
//! identity in a peer's certificate. The crate performs no I/O, and callers pass in the time and the random numbers of
//! tokens and nonces. The managers decide who gets a certificate.

#![deny(unsafe_code)]

mod backup;
mod base36;
mod cert;
mod chain;
mod host;
mod keyfile;
mod life;
mod outside;
mod root;
mod ticket;
mod token;
mod unlock;
mod web;

pub use backup::{BackupError, BackupHead, read_backup, write_backup};
pub use cert::{Identity, certificates, identity, key_digest, key_pair, key_request, same_key, validity};
pub use chain::{desired_info, tls_info, verify_node};
pub use host::{host_key, prove_host, proven_host};
pub use keyfile::{DataKey, KeyFile, KeyFileError};
pub use life::{renew_at, renew_pause};
pub use root::RootCa;
pub use ticket::{check_ticket, issue_ticket};
pub use token::{JoinToken, root_digest, token_digest};
pub use unlock::UnlockKey;
pub use web::{ServerCertificate, binding_key, dns_names, fingerprint, name_request, renewal_id, self_signed};

/// DNS name in the certificate of every manager. A joining node uses it to verify that it talks to the swarm's CA.
pub const CA_NAME: &str = "swarm-ca";

/// Reason why a certificate, request, key or token cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PkiError {
    /// Generating a key or signing failed.
    #[error("{op}: {cause}")]
    Crypto {
        /// Name of the operation.
        op: &'static str,
        /// Cause.
        cause: String,
    },
    /// The input is invalid.
    #[error("read {what}: {cause}")]
    Parse {
        /// Kind of the input.
        what: &'static str,
        /// Reason.
        cause: String,
    },
    /// The text is not a join token.
    #[error("invalid join token")]
    Token,
    /// The token belongs to a swarm in FIPS mode.
    #[error("FIPS join tokens (SWMTKN-2-…) are not supported: use the token of a swarm without FIPS mode")]
    FipsToken,
    /// The text is not an unlock key.
    #[error("invalid key string")]
    UnlockKey,
    /// The operator's root certificate cannot be used.
    #[error("{0}")]
    Root(String),
    /// The certificate was not issued by the swarm's root.
    #[error("the certificate was not issued by this swarm: {0}")]
    Untrusted(String),
    /// A node may not read an image with this ticket.
    #[error("invalid image ticket: {0}")]
    Ticket(String),
    /// The root certificate does not match the join token.
    #[error("remote CA does not match fingerprint. Expected: {expected}")]
    Fingerprint {
        /// Expected digest in hexadecimal, from the token.
        expected: String,
    },
}
