//! The host names of a service with their rules, as they are stored and sent. The crate `options` reads them from labels.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::IpNet;
use crate::entry::{BackendProtocol, HostRedirect, LoggedRequests, PathMatch};

/// A host name with the start of a path. Requests for longer paths below it belong to it, too.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostPath {
    /// Host name in lower case, possibly with `*.` at the start.
    pub host: String,
    /// `/`, or a path without a slash at the end.
    pub path: String,
}

impl fmt::Display for HostPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, self.path)
    }
}

impl HostPath {
    /// True if the name stands for all names with one more label.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.host.starts_with("*.")
    }
}

/// True for a name that the DNS of the Internet cannot have, so that no public authority issues a certificate for it.
#[must_use]
pub fn is_local_name(host: &str) -> bool {
    // RFC 6761, RFC 6762 with its appendix G, and RFC 8375.
    const ENDINGS: [&str; 9] =
        [".test", ".localhost", ".example", ".local", ".internal", ".lan", ".home", ".corp", ".home.arpa"];
    !host.contains('.') || ENDINGS.iter().any(|ending| host.ends_with(ending))
}

/// Host names of a service with their options.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostOptions {
    /// Host names; at least one.
    pub names: Vec<HostPath>,
    /// Port in the containers, if the user has set it.
    pub port: Option<u16>,
    /// Protocol that the containers understand.
    #[serde(default)]
    pub protocol: BackendProtocol,
    /// Requests without encryption are redirected as soon as there is a certificate.
    pub redirects: bool,
    /// Name of the secret with the user's own certificate.
    #[serde(default)]
    pub certificate: Option<String>,
    /// Rules for requests, applied before a task gets them.
    #[serde(default)]
    pub rules: HostRules,
    /// Priority of Traefik's router. `None` for Skep's own labels, and if version 0.1.0 has read the labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<i64>,
}

/// Rules for the requests to the host names of a service, applied before a task gets them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostRules {
    /// The path of the host name is removed.
    pub strip: bool,
    /// The requests of a client go to the same task.
    pub sticky: bool,
    /// Time until a response begins. `None` if it is unlimited.
    pub timeout: Option<Duration>,
    /// Permitted clients. Empty if all are permitted.
    pub allow: Vec<IpNet>,
    /// Name of the secret with the users and their passwords.
    pub auth: Option<String>,
    /// Name of the config with the page that all requests get.
    pub pause: Option<String>,
    /// Requests that are logged.
    pub log: LoggedRequests,
    /// The paths that belong to the host names.
    pub path_match: PathMatch,
    /// Requests for all other host names are redirected to this one.
    pub redirect: Option<HostRedirect>,
    /// Another service must permit each request.
    pub forward: Option<ForwardAuth>,
    /// Tasks always get `X-Forwarded-Proto: https`.
    pub claims_https: bool,
}

impl HostRules {
    /// True if the host names must stay closed in an entry that lacks these rules; see [`crate::entry::Rules::page`].
    #[must_use]
    pub fn needs_recent_nodes(&self) -> bool {
        self.redirect.is_some() || self.forward.is_some()
    }

    /// True if some clients have no access.
    #[must_use]
    pub fn limits_access(&self) -> bool {
        !self.allow.is_empty() || self.auth.is_some() || self.forward.is_some()
    }
}

/// Headers in which Authelia and oauth2-proxy name the user. Clients can never send them to a service with forward auth.
pub const IDENTITY_HEADERS: [&str; 9] = [
    "remote-email",
    "remote-groups",
    "remote-name",
    "remote-user",
    "x-auth-request-email",
    "x-auth-request-groups",
    "x-auth-request-preferred-username",
    "x-auth-request-user",
    "x-forwarded-user",
];

/// The request with which the entry asks for permission, and the use of its answer.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// Name of a service, or one of its host names, in lower case.
    pub name: String,
    /// Port in the containers. `None` if the address has the default port of its scheme.
    pub port: Option<u16>,
    /// Path and query of the request.
    pub path: String,
    /// Headers of the client that the request contains, in lower case. Empty for all.
    pub request_headers: Vec<String>,
    /// Headers of the answer that the tasks get, in lower case.
    pub response_headers: Vec<String>,
    /// Behind trusted proxies, the request names their client instead of the last proxy.
    pub trusts_proxies: bool,
    /// Max bytes in the body of the answer.
    pub max_answer: u64,
}

impl ForwardAuth {
    /// Returns the name with its port, as in the header `Host`.
    #[must_use]
    pub fn authority(&self) -> String {
        self.port.map_or_else(|| self.name.clone(), |port| format!("{}:{port}", self.name))
    }
}
