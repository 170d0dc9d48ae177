//! TLS settings made from certificates. Each connection uses the current ones, so that a renewed certificate or a new
//! role takes effect without a restart. Servers are always verified, except for fetching a root certificate that is
//! checked afterwards.

use skep_tls::provider;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use skep_pki::Identity;
use skep_tls::AcceptAny;
use skep_types::image::ImageTicket;
use skep_types::journal::JournalPeer;
use skep_types::object::TlsInfo;
use skep_types::{NodeId, Time};

use crate::journal::JOURNAL_PROTOCOL;
use crate::{PATIENT_PROTOCOL, WireError};

/// A node's certificate, its key and the root that it trusts (PEM).
#[derive(Clone)]
pub struct Credentials {
    /// Root certificate of the swarm.
    pub root: String,
    /// Certificate of this node.
    pub chain: String,
    /// Private key of the certificate.
    pub key: String,
}

impl std::fmt::Debug for Credentials {
    /// Omits the private key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credentials")
    }
}

pub(crate) struct TlsState {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    identity: Identity,
    info: (TlsInfo, (Time, Time)),
    /// For tickets.
    credentials: Credentials,
}

/// TLS settings of this node. Clones share them.
#[derive(Clone)]
pub struct Tls(Arc<ArcSwap<TlsState>>, Arc<ArcSwap<OwnAddresses>>);

/// Addresses of this node that its host lacks, each with one that leads to it.
type OwnAddresses = Vec<(IpAddr, IpAddr)>;

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tls({:?})", self.identity())
    }
}

impl Tls {
    /// Creates the settings.
    ///
    /// # Errors
    /// Returns [`WireError::Pki`] or [`WireError::Tls`] if the certificates cannot be used.
    pub fn new(c: &Credentials) -> Result<Self, WireError> {
        Ok(Self(Arc::new(ArcSwap::from_pointee(TlsState::new(c)?)), Arc::default()))
    }

    /// Makes connections to the addresses that a router translates for this host go to `local`. Many routers do not send them back.
    pub fn set_translated(&self, addresses: impl Iterator<Item = IpAddr>, local: IpAddr) {
        self.1.store(Arc::new(addresses.map(|addr| (addr, local)).collect()));
    }

    pub(crate) fn destination(&self, addr: SocketAddr) -> SocketAddr {
        self.1.load().iter().find(|(own, _)| *own == addr.ip()).map_or(addr, |(_, local)| SocketAddr::new(*local, addr.port()))
    }

    /// Uses other certificates for new connections.
    ///
    /// # Errors
    /// See [`Tls::new`]. On failure, the settings are unchanged.
    pub fn replace(&self, c: &Credentials) -> Result<(), WireError> {
        self.0.store(Arc::new(TlsState::new(c)?));
        Ok(())
    }

    /// Returns what another process of this host needs for [`crate::dial_journal`].
    #[must_use]
    pub fn journal_peer(&self, node: NodeId, addr: SocketAddr) -> JournalPeer {
        let Credentials { root, chain, key } = self.0.load().credentials.clone();
        JournalPeer { node, addr: self.destination(addr), root, chain, key }
    }

    /// Returns this node's identity from its certificate.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.0.load().identity
    }

    /// Returns the trusted root, the issuer of this node's certificate and the certificate's validity.
    #[must_use]
    pub fn info(&self) -> (TlsInfo, (Time, Time)) {
        self.0.load().info.clone()
    }

    /// Allows a node to read an image of other nodes for an hour. They accept only tickets of managers.
    ///
    /// # Errors
    /// Returns [`WireError::Pki`] if the ticket cannot be signed.
    pub fn issue_ticket(&self, node: NodeId, image: &str) -> Result<ImageTicket, WireError> {
        let state = self.0.load();
        let own = (state.credentials.chain.as_str(), state.credentials.key.as_str());
        Ok(skep_pki::issue_ticket(own, node, image, SystemTime::now())?)
    }

    /// Checks that a manager of this swarm allows `node` to read `image`.
    ///
    /// # Errors
    /// Returns [`WireError::Pki`] with the reason.
    pub fn check_ticket(&self, ticket: &ImageTicket, node: NodeId, image: &str) -> Result<(), WireError> {
        Ok(skep_pki::check_ticket(&self.0.load().credentials.root, ticket, node, image, SystemTime::now())?)
    }

    pub(crate) fn state(&self) -> Arc<TlsState> {
        self.0.load_full()
    }
}

fn since_epoch(t: SystemTime) -> Duration {
    t.duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn tls(e: impl std::fmt::Display) -> WireError {
    WireError::Tls(e.to_string())
}

fn roots(pem: &str) -> Result<Arc<RootCertStore>, WireError> {
    let mut store = RootCertStore::empty();
    for c in skep_pki::certificates(pem)? {
        store.add(c).map_err(tls)?;
    }
    Ok(Arc::new(store))
}

fn client_builder() -> Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>, WireError> {
    ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).map_err(tls)
}

impl TlsState {
    fn new(c: &Credentials) -> Result<Self, WireError> {
        let chain = skep_pki::certificates(&c.chain)?;
        let key = || PrivateKeyDer::from_pem_slice(c.key.as_bytes()).map_err(tls);
        let identity = skep_pki::identity(&chain[0])?;
        let (from, until) = skep_pki::validity(&chain[0])?;
        let validity = (Time(0).after(since_epoch(from)), Time(0).after(since_epoch(until)));
        let roots = roots(&c.root)?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            // A joining node has no certificate yet. Permissions are checked for each call.
            .allow_unauthenticated()
            .build()
            .map_err(tls)?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(tls)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key()?)
            .map_err(tls)?;
        // The server selects the first of these that the client offers.
        server.alpn_protocols = vec![PATIENT_PROTOCOL.to_vec(), b"h2".to_vec(), JOURNAL_PROTOCOL.to_vec()];
        let mut client = client_builder()?.with_root_certificates(roots).with_client_auth_cert(chain, key()?).map_err(tls)?;
        client.alpn_protocols = vec![b"h2".to_vec()];
        // Resumption is disabled because a resumed session would keep the role of an older certificate.
        client.resumption = rustls::client::Resumption::disabled();
        Ok(Self {
            server: Arc::new(server),
            client: Arc::new(client),
            identity,
            info: (skep_pki::tls_info(&c.root, &c.chain)?, validity),
            credentials: c.clone(),
        })
    }
}

/// Returns the settings of a joining node, which trusts `root_pem` and has no certificate.
pub(crate) fn joiner(root_pem: &str) -> Result<Arc<ClientConfig>, WireError> {
    let mut c = client_builder()?.with_root_certificates(roots(root_pem)?).with_no_client_auth();
    c.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(c))
}

/// Returns settings that accept any server. Only for fetching a root certificate whose digest is checked afterwards.
pub(crate) fn unverified() -> Result<Arc<ClientConfig>, WireError> {
    let mut c =
        client_builder()?.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAny(provider()))).with_no_client_auth();
    c.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(c))
}
