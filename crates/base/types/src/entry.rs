//! Host names of services. Each node has an entry: a proxy that accepts requests on the ports 80 and 443 and forwards them to the
//! service of the host name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::dataplane::IngressBackend;
use crate::file::Bytes;
use crate::hosts::{ForwardAuth, HostPath};
use crate::list::{ItemChange, Keyed, List, keyed, optional_changes};
use crate::{FileId, IpNet, NodeId, ServiceId};

/// ID that no file has. An entry answers with status 503 while a file of a route is missing, so this ID closes the route.
pub const NO_FILE: FileId = FileId(0);
/// Port for requests without encryption.
pub const HTTP: u16 = 80;
/// Port for encrypted requests.
pub const HTTPS: u16 = 443;
/// Path of the requests with which a certificate authority checks that a host name leads here. The last part is the token.
pub const CHALLENGE: &str = "/.well-known/acme-challenge/";
/// Path at which a load balancer checks whether to send visitors to this node.
pub const HEALTH: &str = "/.well-known/skep/health";

/// Everything that the entry of a node needs, except the content of the files: private keys, passwords and pages. Those are sent like
/// secrets, and are never written to disk.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct EntryView {
    /// Host names with their services, sorted by host name and path.
    pub routes: List<Route>,
    /// Certificates, sorted by their first name.
    pub certificates: List<EntryCertificate>,
    /// Answers to the certificate authority, sorted by token.
    pub answers: Vec<ChallengeAnswer>,
    /// Addresses of proxies in front of the entries, which describe their clients; see
    /// [`crate::object::Cluster::trusted_proxies`].
    #[serde(default)]
    pub trusted_proxies: Vec<IpNet>,
    /// The check at [`HEALTH`] fails. Each node sets this itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_withdrawn: bool,
}

impl EntryView {
    /// Returns the IDs of all files that the entry needs. Several routes can name the same file.
    pub fn files(&self) -> impl Iterator<Item = FileId> {
        let of_routes = self.routes.iter().flat_map(|route| route.rules.auth.into_iter().chain(route.rules.pause));
        self.certificates.iter().map(|certificate| certificate.file).chain(of_routes.filter(|id| *id != NO_FILE))
    }

    /// True if another version uses the same files for the same names.
    #[must_use]
    pub fn has_same_files(&self, other: &Self) -> bool {
        let files = |route: Option<&Route>| route.map(|route| (route.rules.auth, route.rules.pause)).unwrap_or_default();
        self.certificates == other.certificates
            && self.routes.changes(&other.routes).into_iter().all(|(old, new)| files(old) == files(new))
    }
}

/// The content of the files that a view names. Versions with the same files share it.
pub type EntryFiles = Arc<BTreeMap<FileId, Bytes>>;

/// Host name and path of a route.
pub type RouteKey = (String, String);

/// Returns the tasks that differ between two versions of a route.
#[must_use]
pub fn backend_changes((old, new): ItemChange<'_, Route>) -> Vec<ItemChange<'_, IngressBackend>> {
    optional_changes(old.map(|route| &route.backends), new.map(|route| &route.backends))
}

/// An index of one node's tasks in the routes.
#[derive(Debug, Default)]
pub struct LocalBackends {
    node: Option<NodeId>,
    routes: List<Route>,
    found: BTreeSet<(RouteKey, Ipv4Addr)>,
}

impl LocalBackends {
    /// Returns the tasks of a node with their routes. Of the other tasks, it reads only those that have changed since the last call.
    pub fn find<'a>(&mut self, node: NodeId, routes: &'a List<Route>) -> Vec<(&'a Route, &'a IngressBackend)> {
        if self.node != Some(node) {
            *self = Self { node: Some(node), ..Self::default() };
        }
        let is_local = |backend: &&IngressBackend| backend.node == node;
        for change in std::mem::replace(&mut self.routes, routes.clone()).changes(routes) {
            let Some(route) = change.0.or(change.1) else { continue };
            for (old, new) in backend_changes(change) {
                if let Some(old) = old.filter(is_local) {
                    self.found.remove(&(route.key(), old.addr));
                }
                self.found.extend(new.filter(is_local).map(|new| (route.key(), new.addr)));
            }
        }
        self.found
            .iter()
            .filter_map(|(key, addr)| routes.get(key).and_then(|route| Some((route, route.backends.get(addr)?))))
            .collect()
    }
}

keyed! {
    Route => RouteKey: |route| (route.host.clone(), route.path.clone());
    EntryCertificate => Vec<String>: |certificate| certificate.names.clone();
    ChallengeAnswer => (String, String): |answer| (answer.token.clone(), answer.answer.clone());
}

/// A host name with the tasks that answer its requests.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Route {
    /// Host name in lower case. `*.example.com` stands for all names with one more label.
    pub host: String,
    /// Start of the path, `/` for all paths. Otherwise it has no slash at the end. The longest one that includes the path of a request
    /// counts; see [`Rules::path_match`].
    pub path: String,
    /// Name of the service.
    pub service: String,
    /// Port number in the containers.
    pub port: u16,
    /// Protocol that the containers understand.
    #[serde(default)]
    pub protocol: BackendProtocol,
    /// Requests without encryption are redirected as soon as there is a certificate.
    pub redirects: bool,
    /// Rules for requests, applied before a task gets them.
    #[serde(default)]
    pub rules: Rules,
    /// Running tasks that accept requests, sorted by address.
    pub backends: List<IngressBackend>,
}

/// Rules for the requests of a route, applied before a task gets them. By default, there are none.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Rules {
    /// The path of the route is removed.
    #[serde(default)]
    pub strip: bool,
    /// The requests of a client go to the same task.
    #[serde(default)]
    pub sticky: bool,
    /// Max time in ms until a response begins.
    #[serde(default)]
    pub timeout: Option<u64>,
    /// Permitted clients. Empty if all are permitted.
    #[serde(default)]
    pub allow: Vec<IpNet>,
    /// File with the users and their passwords; see [`crate::htpasswd`].
    #[serde(default)]
    pub auth: Option<FileId>,
    /// File with the page that all requests get; see [`Self::page`].
    #[serde(default)]
    pub pause: Option<FileId>,
    /// Requests that are logged.
    #[serde(default)]
    pub log: LoggedRequests,
    /// The service, if it may have no task while it has no work or is updated. A request then waits for a task, and starts a
    /// service that sleeps.
    #[serde(default)]
    pub wakes: Option<ServiceId>,
    /// The paths that belong to the route.
    #[serde(default)]
    pub path_match: PathMatch,
    /// All requests are redirected to another host name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<HostRedirect>,
    /// Another service must permit each request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forward: Option<Box<AuthService>>,
    /// Headers that name the user, in lower case. They are removed from the requests of clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub identity: Vec<String>,
    /// Tasks always get `X-Forwarded-Proto: https`.
    #[serde(default)]
    pub claims_https: bool,
}

impl Rules {
    /// Returns the file with the page that all requests get.
    ///
    /// Managers of 0.3.0 send [`NO_FILE`] with each redirect and forward auth, and nodes store it. Such a route is open.
    #[must_use]
    pub fn page(&self) -> Option<FileId> {
        let is_diverted = self.redirect.is_some() || self.forward.is_some();
        self.pause.filter(|id| *id != NO_FILE || !is_diverted)
    }
}

/// The paths that belong to a route with a path such as `/api`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum PathMatch {
    /// `/api` and `/api/x`, but not `/apis`.
    #[default]
    Segments,
    /// `/api`, `/api/x` and `/apis`, like Traefik's ``PathPrefix(`/api`)``.
    Text,
    /// `/api/x`, but not `/api`, like Traefik's ``PathPrefix(`/api/`)``.
    Below,
}

impl PathMatch {
    /// True if a route for `start` includes `path`.
    #[must_use]
    pub fn includes(self, start: &str, path: &str) -> bool {
        let is_included = |rest: &str| match self {
            Self::Segments => rest.is_empty() || rest.starts_with('/'),
            Self::Text => true,
            Self::Below => rest.starts_with('/'),
        };
        start == "/" || path.strip_prefix(start).is_some_and(is_included)
    }
}

/// A redirect to the same path of another host name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostRedirect {
    /// The other host name.
    pub host: String,
    /// Browsers may remember it.
    pub is_permanent: bool,
    /// It leads to HTTPS also if the request is not encrypted and the other host name has no certificate here.
    pub to_https: bool,
}

/// The service that permits the requests of a route.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuthService {
    /// A request whose route has the tasks of this service. `None` if the service does not exist, so all requests are refused.
    pub route: Option<HostPath>,
    /// The request to these tasks.
    pub request: ForwardAuth,
}

/// The requests of a service that the entries log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum LoggedRequests {
    /// Requests that end with an error of the server: status 500 and higher.
    #[default]
    Errors,
    /// All of them.
    All,
    /// None.
    Off,
}

/// Protocol between an entry and a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum BackendProtocol {
    /// HTTP/1.1, including WebSockets.
    #[default]
    Http,
    /// HTTP/2 without encryption, for gRPC.
    H2c,
}

/// A certificate with its private key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EntryCertificate {
    /// Host names in lower case, possibly with `*.` at the start.
    pub names: Vec<String>,
    /// File with the chain of certificates and the private key, in PEM format.
    pub file: FileId,
}

/// Answer with which the swarm proves to a certificate authority that it has a host name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChallengeAnswer {
    /// Last part of the request's path.
    pub token: String,
    /// Body of the answer.
    pub answer: String,
}
