//! Join tokens that expire and can be used a limited number of times.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Time;
use crate::spec::Role;

/// Lifetime of a [`LimitedToken`] for which none was requested.
pub const DEFAULT_LIFETIME: Duration = Duration::from_secs(3600);

/// A join token with limits. The managers store only its digest, so a backup does not reveal the token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitedToken {
    /// SHA-256 of the token.
    pub digest: [u8; 32],
    /// Role of the nodes that join with the token.
    pub role: Role,
    /// Time at which the token expires.
    pub expires_at: Time,
    /// Number of nodes that may still join with the token. `None` means any number.
    pub remaining: Option<u32>,
    /// SHA-256 of the permanent token for the same role at the time of creation. This token is valid only as long as that
    /// one. So a rotation also revokes it.
    pub permanent: [u8; 32],
}
