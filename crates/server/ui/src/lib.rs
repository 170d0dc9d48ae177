//! Web server of Skep's page: its files, its sessions, and a proxy to the Engine API.
//!
//! `skep ui` and the daemon use this server. They differ in two traits: a [`Backend`] connects to the API, and
//! [`BrowserSessions`] decide who may use it. [`LocalSessions`] are those of `skep ui`.
//!
//! A browser gets access in three steps:
//!
//! 1. A link contains a key after the `#`, so that the key appears in no request line, log or `Referer`. It works once.
//! 2. `POST /ui/session` exchanges this key for two credentials: a cookie, which scripts cannot read, and a page key, which
//!    the page keeps in its own storage.
//! 3. Each request to the API needs both. Browsers send the cookie of one port to all servers of the same host, but not the
//!    page key; and a script that steals the page key does not have the cookie.
//!
//! | Path | Response |
//! |---|---|
//! | `/ui/NAME.EXT` | a file of the page |
//! | `/ui/terminal/…` | the document `terminal.html`, the only one that may insert styles |
//! | `/ui/session` | `POST`, `GET` and `DELETE` of the session |
//! | other paths below `/ui/` | the document `index.html` |
//! | all other paths | the Engine API |

#![forbid(unsafe_code)]

mod attempts;
mod credentials;
mod files;
mod guard;
mod headers;
mod local;
mod proxy;
mod server;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::time::SystemTime;

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncWrite};

pub use credentials::{Digest, SessionCredentials, SessionKey};
pub use guard::Hosts;
pub use local::LocalSessions;
pub use server::{Site, serve};

/// A bidirectional connection.
pub trait ProxyStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ProxyStream for T {}

/// Rights of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionRole {
    /// All calls of the API.
    Admin,
    /// Allows calls that only read, without secrets. The API enforces this, see [`Backend::connect`].
    Viewer,
}

impl SessionRole {
    /// Returns the name for users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Viewer => "viewer",
        }
    }
}

/// A session of a browser.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowserSession {
    /// Identity for the API. Empty if the API identifies its client by the connection.
    pub id: String,
    /// Rights.
    pub role: SessionRole,
    /// End of the session. `None` means that it ends with the process.
    pub until: Option<SystemTime>,
}

/// Reason why a link does not start a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkError {
    /// The link was used, is too old or never existed.
    Invalid,
    /// The link could not be checked. Contains the cause.
    Unavailable(String),
}

/// Connections to the Engine API.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Opens a connection with the rights and the identity of this session.
    ///
    /// # Errors
    /// Returns a text for the user.
    async fn connect(&self, session: &BrowserSession) -> Result<Box<dyn ProxyStream>, String>;
}

/// The sessions of browsers.
#[async_trait]
pub trait BrowserSessions: Send + Sync + 'static {
    /// Uses the key of a link, which then becomes invalid, and starts a session for the browser at `client`.
    ///
    /// # Errors
    /// Fails if the key is invalid or cannot be checked.
    async fn open(&self, key: &SessionKey, client: IpAddr) -> Result<(SessionCredentials, BrowserSession), LinkError>;
    /// Returns the session with these credentials.
    async fn find(&self, credentials: &SessionCredentials) -> Option<BrowserSession>;
    /// Ends a session.
    ///
    /// # Errors
    /// Returns a text for the user.
    async fn close(&self, credentials: &SessionCredentials) -> Result<(), String>;
}
