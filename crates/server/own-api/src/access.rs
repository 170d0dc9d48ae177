//! `join-tokens`, `ui/…` and `stack-keys`: limited access to the swarm.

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

/// `POST stack-keys`: a new key of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct KeyBody {
    /// Name of the stack.
    pub stack: String,
    /// Content of the file with the public key.
    pub public_key: String,
    /// The key has only the previews of the stack.
    pub previews: bool,
    /// Host names besides those that the stack has.
    pub hosts: Vec<String>,
    /// Published ports besides those that the stack has.
    pub ports: Vec<u16>,
}

/// A key of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeyView {
    /// ID for its removal.
    #[serde(rename = "ID")]
    pub id: String,
    /// Name of the stack.
    pub stack: String,
    /// The key has only the previews of the stack.
    pub previews: bool,
    /// As `ssh-keygen -l` prints it.
    pub fingerprint: String,
    /// Comment in the file of the public key.
    pub comment: String,
    /// Host names that the key may use besides those of the stack.
    pub hosts: Vec<String>,
    /// Published ports that the key may use besides those of the stack.
    pub ports: Vec<u16>,
    /// Time at which it was added.
    pub created_at: String,
    /// Time of its last connection, exact to a minute.
    pub used_at: Option<String>,
    /// False if the stack is not deployed.
    pub has_services: bool,
    /// The ways to a host that the stack has, and that the key can therefore use.
    pub host_access: Vec<String>,
}
