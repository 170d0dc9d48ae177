//! `join-tokens` and `ui/…`: access to the swarm that expires.

use serde::{Deserialize, Serialize};

/// A new join token.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreatedToken {
    /// The token. It cannot be read again.
    pub join_token: String,
    /// End of its validity.
    pub expires_at: String,
}

/// A link to the web page, and its session.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Session {
    /// ID for its removal.
    #[serde(rename = "ID")]
    pub id: String,
    /// `viewer` or `admin`.
    pub role: String,
    /// Creation of the link.
    pub created_at: String,
    /// End of the access.
    pub expires_at: String,
    /// First use of the link.
    pub opened_at: Option<String>,
    /// Address of the browser. Empty until the link is opened.
    pub address: String,
    /// The session that has created the link, if any.
    #[serde(default)]
    pub created_by: String,
}

/// A new link to the web page.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreatedLink {
    /// The link as lists show it.
    #[serde(flatten)]
    pub session: Session,
    /// Address with the key. It cannot be read again.
    pub url: String,
    /// SHA-256 of the server's certificate, unless browsers can verify it.
    pub fingerprint: Option<String>,
}

/// The request for a join token with limits.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TokenBody {
    /// `worker` or `manager`.
    pub role: String,
    /// Nanoseconds. 0 means one hour.
    pub lifetime: i64,
    /// Max nodes that can join. 0 means any number.
    pub uses: i64,
}

/// The request for a link to the web page.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LinkBody {
    /// `viewer`, which is the default, or `admin`.
    pub role: String,
    /// Nanoseconds. 0 means eight hours.
    pub lifetime: i64,
}
