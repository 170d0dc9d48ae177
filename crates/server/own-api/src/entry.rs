//! `entry…`: host names of services, their certificates and their requests.

use serde::{Deserialize, Serialize};

/// The settings and all host names.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntryView {
    /// Directory of the certificate authority. Empty until the user has chosen one.
    #[serde(rename = "CA")]
    pub ca: String,
    /// Contact of the account.
    pub email: String,
    /// True if the authority has a root certificate from the user.
    pub custom_root: bool,
    /// Last error of the account.
    pub error: String,
    /// True if Traefik's labels take effect.
    pub read_traefik: bool,
    /// True if wildcards can get certificates.
    #[serde(rename = "DNSHook")]
    pub dns_hook: bool,
    /// ID of the key for external account binding.
    #[serde(rename = "EABKeyID")]
    pub eab_key_id: String,
    /// Ranges of addresses.
    pub trusted_proxies: Vec<String>,
    /// One for each host name and path.
    pub hosts: Vec<HostView>,
    /// Empty if all nodes accept requests.
    pub node_constraints: Vec<String>,
    /// The nodes that should accept requests.
    pub nodes: Vec<EntryNode>,
    /// An address that one of them has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floating_address: Option<String>,
    /// Name of that node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floating_node: Option<String>,
    /// The reason why the node that the managers have chosen does not have it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub floating_error: String,
    /// The addresses that the address hook has accepted. Missing without a hook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published_addresses: Option<Vec<String>>,
    /// The reason why it has not accepted the present ones.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub address_hook_error: String,
}

/// A route and its certificate.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostView {
    /// The host name.
    pub host: String,
    /// Start of the paths.
    pub path: String,
    /// Name of the service.
    pub service: String,
    /// Number of tasks that get requests.
    pub tasks: u64,
    /// True if the certificate is from a secret of the user.
    pub own_certificate: bool,
    /// Null without a certificate.
    pub expires_at: Option<String>,
    /// Time of the next renewal.
    pub renews_at: Option<String>,
    /// Reason why the last order has failed.
    pub error: String,
    /// Time of the next order after a failure.
    pub next_attempt: Option<String>,
    /// The host name to which clients are sent.
    pub redirects_to: Option<String>,
    /// Problems of the route.
    pub warnings: Vec<String>,
    /// Its service answers mostly with errors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failing: bool,
    /// The wildcard whose certificate covers this name, or empty.
    pub wildcard: String,
}

/// A node with an entry.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntryNode {
    /// Name of the node.
    pub hostname: String,
    /// Empty if it accepts requests.
    pub error: String,
}

/// New settings. Missing ones keep their value, and empty texts restore the default.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntrySettings {
    /// Contact of the account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    /// Directory of the certificate authority. The default is Let's Encrypt.
    #[serde(rename = "CA", skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// Its root certificate as PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
    /// ID of the key for external account binding.
    #[serde(rename = "EABKeyID", skip_serializing_if = "Option::is_none")]
    pub eab_key_id: Option<String>,
    /// That key.
    #[serde(rename = "EABKey", skip_serializing_if = "Option::is_none")]
    pub eab_key: Option<String>,
    /// Address of the server that changes DNS records.
    #[serde(rename = "DNSHook", skip_serializing_if = "Option::is_none")]
    pub dns_hook: Option<String>,
    /// Lets Traefik's labels take effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_traefik: Option<bool>,
    /// Addresses and ranges, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trusted_proxies: Option<String>,
    /// Constraints, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_constraints: Option<String>,
    /// An address that moves to a working node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floating_address: Option<String>,
    /// URL that gets the addresses of the nodes that work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address_hook: Option<String>,
}

/// The request for new certificates and keys. Exactly one field is set.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RenewalBody {
    /// Selects all host names.
    pub all: bool,
    /// Selects these.
    pub hosts: Vec<String>,
}

/// The request to visit a service.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CheckBody {
    /// An address of the service.
    pub url: String,
}

/// The response of a service on this node, or on a node with an entry.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CheckResult {
    /// HTTP status.
    pub status: Option<u16>,
    /// Without a status: `connection`, `certificate` or `protocol`.
    pub problem: Option<String>,
    /// The connection was refused: no program listens.
    pub is_refused: bool,
    /// The problem for people.
    pub error: Option<String>,
    /// Milliseconds.
    pub duration: u64,
    /// Reason why DNS has no address for the host name.
    #[serde(rename = "DNSError")]
    pub dns_error: Option<String>,
}

/// A line of `entry/logs`: a request, or only an error.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RequestLine {
    /// Time of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Address of the client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// HTTP method.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// Host name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Path as the client has sent it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// HTTP status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u64>,
    /// Microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<u64>,
    /// Name of the task, if the request has reached one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    /// Name of the entry node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Reason why the log is incomplete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
