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
