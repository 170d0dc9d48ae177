//! Access of a team to the web page: links that work once, and the sessions that they start.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Time;

/// Max time for which an access is valid.
pub const MAX_LIFETIME: Duration = Duration::from_secs(366 * 24 * 3600);

/// Rights on the web page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageRole {
    /// All calls of the API.
    Admin,
    /// Calls that only read. Passwords are hidden.
    Viewer,
}

impl PageRole {
    /// Returns the name for users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Viewer => "viewer",
        }
    }
}

/// Permission to use the web page. It begins as a link. The transaction that opens the link turns it into a session, so a link
/// works once in the whole swarm. The managers store only digests, so neither the API nor a backup reveals a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageAccess {
    /// Short id for users.
    pub id: String,
    /// Rights.
    pub role: PageRole,
    /// Creation of the link.
    pub created_at: Time,
    /// End of the link and of the session.
    pub expires_at: Time,
    /// SHA-256 of the link's key. `None` after the link was opened.
    pub link: Option<[u8; 32]>,
    /// The session, after the link was opened.
    pub session: Option<PageSession>,
    /// Id of the session in which the link was created. The access ends with this session. Empty for links that were created on a
    /// host.
    #[serde(default)]
    pub creator: String,
}

/// Session of a browser.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageSession {
    /// SHA-256 of the cookie and of the page's key. Both are required.
    pub keys: [[u8; 32]; 2],
    /// Time at which the link was opened.
    pub opened_at: Time,
    /// Address of the browser.
    pub address: String,
}

/// A request about access to the web page. The response to each is [`crate::control::ControlResponse::PageAccess`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageRequest {
    /// List links and sessions, without those that have expired.
    List,
    /// Create a link. Returns it.
    CreateLink {
        /// SHA-256 of the link's key.
        link: [u8; 32],
        /// Rights.
        role: PageRole,
        /// Time until the access ends.
        lifetime: Duration,
        /// Id of the session that creates the link, see [`PageAccess::creator`].
        #[serde(default)]
        creator: String,
    },
    /// Turn a link into a session. Returns it.
    OpenLink {
        /// SHA-256 of the link's key.
        link: [u8; 32],
        /// SHA-256 of the cookie and of the page's key.
        keys: [[u8; 32]; 2],
        /// Address of the browser.
        address: String,
    },
    /// Remove a link or session.
    Remove {
        /// Short id.
        id: String,
    },
}
