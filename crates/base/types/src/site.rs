//! Certificates that the swarm requests for the host names of services. Their whole state is part of the tables, so a new leader
//! continues an order instead of placing another one.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::entry::ChallengeAnswer;
use crate::{ClusterId, FileId, IpNet, NodeId, Secret, Time};

/// Directory of Let's Encrypt, which is used unless the user chooses another certificate authority.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Label of the secrets in which the swarm keeps certificates. Its value is the host name. Users can neither see nor change these
/// secrets.
pub const MANAGED: &str = "skep.entry.certificate";

/// Start of the names of secrets with the users in Traefik's labels. They have the label [`MANAGED`], too.
pub const USERS: &str = "users/";

/// Credentials that bind a new account to one that the user already has at the authority (RFC 8555, 7.3.4).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AccountBinding {
    /// ID of the key.
    pub id: String,
    /// The key, in Base64.
    pub key: Secret,
}

/// The certificate authority, the state of the swarm's account, and settings of the entries.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Issuer {
    /// Address of the authority's ACME directory. Empty if the user has not chosen an authority.
    pub url: String,
    /// Root certificates for connections to the authority, in PEM format. Empty if the certificate is one that hosts trust.
    #[serde(default)]
    pub root: String,
    /// Services get the host names of Traefik's labels.
    #[serde(default)]
    pub reads_traefik: bool,
    /// Address of the server that changes DNS records. Empty if there is none.
    #[serde(default)]
    pub dns_hook: Secret,
    /// Address to which the authority may write. Empty if there is none.
    #[serde(default)]
    pub email: String,
    /// Account with its private key. Empty until it is created.
    #[serde(default)]
    pub account: Secret,
    /// Start of the orders in the last hour. Their number is limited.
    #[serde(default)]
    pub orders: Vec<Time>,
    /// Number of consecutive failures to create the account.
    #[serde(default)]
    pub failures: u32,
    /// Reason of the last failure. Empty if there was none.
    #[serde(default)]
    pub error: String,
    /// The account is not created before this time.
    #[serde(default)]
    pub next: Time,
    /// Credentials for authorities that require external account binding.
    #[serde(default)]
    pub binding: Option<AccountBinding>,
    /// Start of the doubtful orders in the last hour that have not succeeded; see [`SiteOrder::is_doubtful`]. Their number is limited.
    #[serde(default)]
    pub doubtful_orders: Vec<Time>,
    /// The authority has asked for no requests before this time.
    #[serde(default)]
    pub not_before: Time,
    /// Time at which the swarm last replaced an account that the authority did not know. 0 if that has never happened.
    #[serde(default)]
    pub account_replaced_at: Time,
}

/// A certificate of the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteCertificate {
    /// Secret with the chain and the private key.
    pub file: FileId,
    /// Start of the validity.
    pub from: Time,
    /// End of the validity.
    pub until: Time,
    /// Authority that has issued the certificate; see [`Issuer::url`].
    pub issuer: String,
}

/// An order for a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SiteOrder {
    /// Start of the order.
    pub begun: Time,
    /// Address of the order. Empty until the authority has accepted it.
    #[serde(default)]
    pub url: String,
    /// Private key of the new certificate, in PEM format.
    #[serde(default)]
    pub key: Secret,
    /// Answers with which every node proves that the host name leads to the swarm.
    #[serde(default)]
    pub answers: Vec<ChallengeAnswer>,
    /// The authority was asked to request the answers.
    #[serde(default)]
    pub is_answered: bool,
    /// The authority checks a DNS record instead of the answers.
    #[serde(default)]
    pub by_dns: bool,
    /// Value of this record. Empty if the authority has not requested one.
    #[serde(default)]
    pub record: String,
    /// The name has failed the check, and nothing else suggests that the order will succeed.
    #[serde(default)]
    pub is_doubtful: bool,
}

/// A host name for which the swarm requests certificates.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Site {
    /// Host name in lower case.
    pub name: String,
    /// The present certificate.
    #[serde(default)]
    pub certificate: Option<SiteCertificate>,
    /// The open order.
    #[serde(default)]
    pub order: Option<SiteOrder>,
    /// Start of the last order. 0 if there was none.
    #[serde(default)]
    pub ordered_at: Time,
    /// Number of consecutive orders that have failed.
    #[serde(default)]
    pub failures: u32,
    /// Times of the failures in the last hour. Their number is limited.
    #[serde(default)]
    pub recent_failures: Vec<Time>,
    /// The host name did not lead to the swarm at the last check.
    #[serde(default)]
    pub is_unreachable: bool,
    /// Reason why there is no new certificate yet. Empty if there is no problem.
    #[serde(default)]
    pub error: String,
    /// Time of the next step.
    #[serde(default)]
    pub next: Time,
    /// Time since which no service has the host name.
    #[serde(default)]
    pub unused_since: Option<Time>,
    /// A user wants a new certificate and key before the time of the renewal.
    #[serde(default)]
    pub is_renewal_requested: bool,
    /// The last check found no address for the host name.
    #[serde(default)]
    pub has_no_address: bool,
    /// The check has failed, and the order waits for a limit of such names.
    #[serde(default)]
    pub is_queued: bool,
    /// The authority's reason for the last failure while [`Self::error`] has that of the check.
    #[serde(default)]
    pub rejection: String,
    /// The authority has asked for no requests about this name before this time.
    #[serde(default)]
    pub not_before: Time,
    /// Times in the last week at which a young certificate was replaced. Their number is limited.
    #[serde(default)]
    pub early_renewals: Vec<Time>,
    /// Start and end of the period in which the authority wants the certificate to be renewed (RFC 9773).
    #[serde(default)]
    pub renewal_window: Option<(Time, Time)>,
    /// Time of the next request for this period.
    #[serde(default)]
    pub next_inquiry: Time,
}

/// Returns what all entries answer at a fixed path, so that the leader can check whether a host name leads to this swarm.
#[must_use]
pub fn own_answer(cluster: ClusterId) -> ChallengeAnswer {
    let token = format!("skep-{cluster}");
    ChallengeAnswer { answer: token.clone(), token }
}

/// A request about host names and their certificates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryRequest {
    /// Get the settings and the state of all host names.
    Get,
    /// Change the settings. Fields with `None` keep their value.
    Configure {
        /// Address to which the authority may write. An empty one removes it.
        email: Option<String>,
        /// Address of the authority's ACME directory. An empty one stands for Let's Encrypt.
        url: Option<String>,
        /// Root certificates for connections to the authority, in PEM format. An empty text stands for those that hosts trust.
        root: Option<String>,
        /// Whether services get the host names of Traefik's labels.
        #[serde(default)]
        reads_traefik: Option<bool>,
        /// Address of the server that changes DNS records. An empty one removes it.
        #[serde(default)]
        dns_hook: Option<Secret>,
        /// Addresses and ranges of trusted proxies, separated by commas. An empty text stands for none.
        #[serde(default)]
        trusted_proxies: Option<String>,
        /// Constraints that select the nodes with an entry, separated by commas. An empty text stands for all nodes.
        #[serde(default)]
        nodes: Option<String>,
        /// Credentials for external account binding. Empty ones remove them.
        #[serde(default)]
        binding: Option<AccountBinding>,
    },
    /// Replace the certificates and keys of these host names, or of all if the list is empty.
    Renew(Vec<String>),
    /// Change the ways by which visitors find a node. Fields with `None` keep their value, and empty texts remove it.
    Direct {
        /// The floating address.
        floating: Option<String>,
        /// URL that gets the addresses of the ready entries.
        hook: Option<Secret>,
    },
}

/// Settings and state of the host names, for users.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EntryStatus {
    /// Address of the certificate authority. Empty if the user has not chosen one.
    pub url: String,
    /// Address to which the authority may write.
    pub email: String,
    /// The connection to the authority needs a root certificate of the user.
    pub has_root: bool,
    /// Services get the host names of Traefik's labels.
    #[serde(default)]
    pub reads_traefik: bool,
    /// A server changes DNS records. Its address can contain a password.
    #[serde(default)]
    pub has_dns_hook: bool,
    /// ID of the key for external account binding. Empty if there is none.
    #[serde(default)]
    pub binding_id: String,
    /// Reason why the swarm has no account at the authority yet. Empty if there is no problem.
    pub error: String,
    /// Addresses of trusted proxies in front of the nodes.
    #[serde(default)]
    pub trusted_proxies: Vec<IpNet>,
    /// Host names, sorted.
    pub hosts: Vec<HostStatus>,
    /// Constraints that select the nodes with an entry. Empty for all nodes.
    #[serde(default)]
    pub constraints: Vec<String>,
    /// The selected nodes.
    pub nodes: Vec<EntryNode>,
    /// The floating address.
    #[serde(default)]
    pub floating: Option<Ipv4Addr>,
    /// Name of the node that has it.
    #[serde(default)]
    pub holder: Option<String>,
    /// The reason why the chosen node does not have it. Empty if there is none yet.
    #[serde(default)]
    pub floating_error: String,
    /// The addresses that the hook has accepted. `None` without a hook.
    #[serde(default)]
    pub published: Option<Vec<Ipv4Addr>>,
    /// The reason why it has not accepted the present ones.
    #[serde(default)]
    pub hook_error: String,
}

/// A host name of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostStatus {
    /// Host name.
    pub host: String,
    /// Start of the path.
    pub path: String,
    /// Name of the service.
    pub service: String,
    /// Number of tasks that accept requests.
    pub tasks: u64,
    /// The user has provided the certificate.
    pub has_own_certificate: bool,
    /// End of the certificate's validity. `None` if there is no certificate.
    pub expires: Option<Time>,
    /// Time at which the swarm requests a new certificate.
    pub renews: Option<Time>,
    /// Reason why there is no new certificate yet. Empty if there is no problem.
    pub error: String,
    /// Time of the next attempt after an error.
    pub next_attempt: Option<Time>,
    /// Host name to which all requests are redirected.
    #[serde(default)]
    pub redirect: Option<String>,
    /// Problems of the route, such as labels that the next update would reject.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Its service answers mostly with errors.
    #[serde(default)]
    pub is_failing: bool,
    /// The wildcard whose certificate the name uses. Empty if it gets one of its own.
    #[serde(default)]
    pub wildcard: String,
}

/// A node, as far as host names are concerned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryNode {
    /// Name of the node.
    pub name: String,
    /// ID of the node.
    #[serde(default)]
    pub id: Option<NodeId>,
    /// Address at which other nodes reach it.
    #[serde(default)]
    pub addr: Option<Ipv4Addr>,
    /// Reason why it does not accept requests for host names. Empty if it does.
    pub error: String,
}
