//! The web page for a team: a TLS socket with the links and sessions of the swarm.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use skep_api::{ApiResult, ApiState, ObjectSource, PageApi, PageLink, PageUser, ServerTls, SwarmBackend};
use skep_pki::{certificates, dns_names, fingerprint, self_signed, validity};
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_types::page::{PageAccess, PageRequest, PageRole};
use skep_types::sync::lock;
use skep_ui::{
    Backend, BrowserSession, BrowserSessions, Hosts, LinkError, ProxyStream, SessionCredentials, SessionKey, SessionRole, Site,
};
use tokio::net::{TcpListener, TcpStream};

use super::AnyError;
use super::cluster_api::ClusterApi;
use super::config::{DaemonConfig, PageConfig};

/// Remaining validity at which the daemon replaces its own certificate when it starts.
const RENEW_BEFORE: Duration = Duration::from_secs(60 * 24 * 3600);
/// Time that this manager has to receive a new session from the leader.
const SESSION_LIMIT: Duration = Duration::from_secs(5);
/// Buffer between the page's server and the API.
const BUFFER: usize = 64 << 10;

/// Certificate for browsers. Files that have changed are loaded again, so that a renewed certificate needs no restart.
struct Certificate {
    cert: PathBuf,
    key: PathBuf,
    loaded: Mutex<(Option<SystemTime>, ServerTls)>,
}

fn modified(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).and_then(|file| file.modified()).ok()
}

impl Certificate {
    fn load(cert: PathBuf, key: PathBuf) -> Result<Self, String> {
        let loaded = Mutex::new((modified(&cert), ServerTls::load(&cert, &key, None)?));
        Ok(Self { cert, key, loaded })
    }

    /// Returns the current certificate. If a new one cannot be read, the old one stays in use.
    fn current(&self) -> ServerTls {
        let mut loaded = lock(&self.loaded);
        let found = modified(&self.cert);
        if found != loaded.0 {
            match ServerTls::load(&self.cert, &self.key, None) {
                Ok(tls) => loaded.1 = tls,
                Err(e) => tracing::warn!("web page: the previous certificate stays in use: {e}"),
            }
            loaded.0 = found;
        }
        loaded.1.clone()
    }
}

fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the first certificate of a PEM file, in DER format.
fn first_certificate(path: &Path) -> Result<Vec<u8>, String> {
    let text = std::fs::read(path).map(skep_types::pem::normalize).map_err(|e| format!("read {}: {e}", path.display()))?;
    let all = certificates(&text).map_err(|e| format!("{}: {e}", path.display()))?;
    Ok(all.first().map(|der| der.to_vec()).unwrap_or_default())
}

/// Returns the files of the daemon's own certificate.
fn own_files(config: &DaemonConfig) -> (PathBuf, PathBuf) {
    let dir = config.data_root.join("page");
    (dir.join("cert.pem"), dir.join("key.pem"))
}

/// Returns the files of the certificate, after creating the daemon's own one if necessary.
fn certificate_files(config: &DaemonConfig, page: &PageConfig) -> Result<(PathBuf, PathBuf), AnyError> {
    if let Some(files) = &page.certificate {
        return Ok(files.clone());
    }
    let (cert, key) = own_files(config);
    let end = first_certificate(&cert).ok().and_then(|der| validity(&der).ok()).map(|(_, end)| end);
    if key.exists() && end.is_some_and(|end| end > SystemTime::now() + RENEW_BEFORE) {
        return Ok((cert, key));
    }
    let mut names = vec![hostname()];
    // A wildcard address is not a name.
    names.extend(page.address.parse().ok().filter(|a: &SocketAddr| !a.ip().is_unspecified()).map(|a| a.ip().to_string()));
    let (cert_text, key_text) = self_signed(&names, SystemTime::now())?;
    if let Some(dir) = cert.parent() {
        std::fs::create_dir_all(dir)?;
    }
    write_private(&key, &key_text)?;
    write_private(&cert, &cert_text)?;
    Ok((cert, key))
}

fn write_private(path: &Path, text: &str) -> std::io::Result<()> {
    use std::io::Write as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    // Create the file with these permissions, so that other users can never read it.
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}

/// The socket of the page.
pub(super) struct PageListener {
    socket: TcpListener,
    port: u16,
    hosts: Hosts,
    certificate: Arc<Certificate>,
}

/// Opens the socket if the page is configured.
pub(super) async fn listen(config: &DaemonConfig) -> Result<Option<PageListener>, AnyError> {
    let Some(page) = &config.page else { return Ok(None) };
    let fail = |e: AnyError| AnyError::from(format!("serve the web page on --ui {}: {e}", page.address));
    let (cert, key) = certificate_files(config, page).map_err(fail)?;
    let mut names = dns_names(&first_certificate(&cert).map_err(|e| fail(e.into()))?).map_err(|e| fail(e.into()))?;
    names.push(hostname());
    names.dedup();
    let certificate = Arc::new(Certificate::load(cert, key).map_err(|e| fail(e.into()))?);
    let socket = TcpListener::bind(&page.address).await.map_err(|e| fail(e.into()))?;
    let port = socket.local_addr()?.port();
    Ok(Some(PageListener { socket, port, hosts: Hosts::Named(names), certificate }))
}

/// Serves the page until the task is dropped.
pub(super) async fn serve(listener: PageListener, app: ApiState, cluster: Arc<ClusterApi>) {
    let PageListener { socket, port, hosts, certificate } = listener;
    tracing::info!(port, "serving the web page: `skep ui link` creates links");
    let site = Site::new(port, hosts, true, Arc::new(SwarmSessions(cluster)), Arc::new(LocalApi(PageApi::new(app))));
    let handshake = move |stream: TcpStream| {
        let tls = certificate.current();
        async move {
            match tls.accept(stream).await {
                Ok(stream) => Some(stream),
                Err(e) => {
                    tracing::debug!(error = %e, "web page: TLS handshake failed");
                    None
                }
            }
        }
    };
    skep_ui::serve(socket, site, handshake).await;
}

/// The API of this daemon.
struct LocalApi(PageApi);

#[async_trait]
impl Backend for LocalApi {
    async fn connect(&self, session: &BrowserSession) -> Result<Box<dyn ProxyStream>, String> {
        let (near, far) = tokio::io::duplex(BUFFER);
        let role = match session.role {
            SessionRole::Admin => PageRole::Admin,
            SessionRole::Viewer => PageRole::Viewer,
        };
        tokio::spawn(self.0.clone().serve(far, PageUser { session: session.id.clone(), role }));
        Ok(Box::new(near))
    }
}

/// Sessions in the tables of the swarm, which all managers accept.
struct SwarmSessions(Arc<ClusterApi>);

fn session(access: &PageAccess) -> BrowserSession {
    let role = match access.role {
        PageRole::Admin => SessionRole::Admin,
        PageRole::Viewer => SessionRole::Viewer,
    };
    let end = Duration::from_nanos(u64::try_from(access.expires_at.0).unwrap_or(0));
    BrowserSession { id: access.id.clone(), role, until: Some(UNIX_EPOCH + end) }
}

fn keys(credentials: &SessionCredentials) -> [[u8; 32]; 2] {
    credentials.digests().map(|digest| digest.0)
}

impl SwarmSessions {
    async fn request(&self, request: PageRequest) -> ApiResult<PageAccess> {
        let missing = || ControlError::new(Code::Internal, "the managers have returned no session");
        match self.0.call(ControlRequest::PageAccess(request)).await? {
            ControlResponse::PageAccess(all) => all.into_iter().next().ok_or_else(missing),
            _ => Err(missing()),
        }
    }

    /// Waits until this manager has received a new session. Otherwise, it would refuse the first requests.
    async fn received(&self, credentials: &SessionCredentials) {
        loop {
            let moment = self.0.moment();
            if self.find(credentials).await.is_some() {
                return;
            }
            self.0.changed(&moment).await;
        }
    }
}

#[async_trait]
impl BrowserSessions for SwarmSessions {
    async fn open(&self, key: &SessionKey, client: IpAddr) -> Result<(SessionCredentials, BrowserSession), LinkError> {
        let credentials = SessionCredentials::random().map_err(LinkError::Unavailable)?;
        let address = client.to_canonical().to_string();
        let request = PageRequest::OpenLink { link: key.digest().0, keys: keys(&credentials), address };
        let access = self.request(request).await.map_err(|e| match e.code {
            Code::NotFound => LinkError::Invalid,
            _ => LinkError::Unavailable(e.message),
        })?;
        // A manager that lags this far behind refuses requests until it has caught up.
        let _ = tokio::time::timeout(SESSION_LIMIT, self.received(&credentials)).await;
        Ok((credentials, session(&access)))
    }

    async fn find(&self, credentials: &SessionCredentials) -> Option<BrowserSession> {
        self.0.node.page_session(&keys(credentials)).as_ref().map(session)
    }

    async fn close(&self, credentials: &SessionCredentials) -> Result<(), String> {
        let Some(access) = self.0.node.page_session(&keys(credentials)) else { return Ok(()) };
        self.request(PageRequest::Remove { id: access.id }).await.map(drop).map_err(|e| e.message)
    }
}

/// Returns the host in links: a name that the certificate confirms, the address of the socket, or this host's address in the
/// swarm.
fn link_host(page: &PageConfig, names: &[String], advertised: &str) -> String {
    let named = names.iter().find(|name| !name.starts_with("*."));
    let (host, port) = page.address.rsplit_once(':').unwrap_or((&page.address, "443"));
    let is_wildcard = host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    let host = match named {
        Some(name) if page.certificate.is_some() => name.clone(),
        _ if !is_wildcard => host.to_owned(),
        _ if advertised.contains(':') && !advertised.starts_with('[') => format!("[{advertised}]"),
        _ => advertised.to_owned(),
    };
    format!("{host}:{port}")
}

/// Creates a link to the page of this host.
pub(super) async fn create_link(
    cluster: &ClusterApi,
    config: &DaemonConfig,
    (role, lifetime): (PageRole, Duration),
    creator: &str,
) -> ApiResult<PageLink> {
    let Some(page) = &config.page else {
        let text = "this daemon does not serve the web page to other computers: start it with --ui ADDRESS:PORT, or use \
                    `skep ui`";
        return Err(ControlError::new(Code::FailedPrecondition, text));
    };
    let internal = |text: String| ControlError::new(Code::Internal, text);
    let (cert, _) = page.certificate.clone().unwrap_or_else(|| own_files(config));
    let der = first_certificate(&cert).map_err(internal)?;
    let names = dns_names(&der).unwrap_or_default();
    let key = SessionKey::random().map_err(internal)?;
    let request = PageRequest::CreateLink { link: key.digest().0, role, lifetime, creator: creator.to_owned() };
    let request = ControlRequest::PageAccess(request);
    let created = match cluster.call(request).await? {
        ControlResponse::PageAccess(all) => all.into_iter().next(),
        _ => None,
    };
    let access = created.ok_or_else(|| internal("the managers have returned no link".to_owned()))?;
    let host = link_host(page, &names, &cluster.info().await.node_addr);
    let url = format!("https://{host}/ui/#k={}", key.reveal()).into();
    Ok(PageLink { access, url, fingerprint: page.certificate.is_none().then(|| fingerprint(&der)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_name_a_host_that_browsers_can_reach() {
        let page = |address: &str, is_given: bool| PageConfig {
            address: address.to_owned(),
            certificate: is_given.then(|| ("cert".into(), "key".into())),
        };
        let names = ["*.example.com", "m1.example.com"].map(str::to_owned);
        assert_eq!(link_host(&page("[::]:8443", true), &names, "10.0.0.1"), "m1.example.com:8443");
        assert_eq!(link_host(&page("[::]:8443", true), &names[..1], "10.0.0.1"), "10.0.0.1:8443");
        assert_eq!(link_host(&page("0.0.0.0:8443", false), &names, "fd00::1"), "[fd00::1]:8443");
        assert_eq!(link_host(&page("10.0.0.2:8443", false), &names, "10.0.0.1"), "10.0.0.2:8443");
    }

    #[test]
    fn renewed_certificate_is_used_without_a_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
        let write = |age: u64| {
            let (cert_text, key_text) = self_signed(&["m1".to_owned()], SystemTime::now()).expect("created");
            write_private(&key, &key_text).expect("written");
            write_private(&cert, &cert_text).expect("written");
            let file = std::fs::File::options().write(true).open(&cert).expect("opened");
            file.set_modified(SystemTime::now() - Duration::from_secs(age)).expect("changed");
        };
        write(10);
        let certificate = Certificate::load(cert.clone(), key.clone()).expect("loaded");
        let before = format!("{:?}", modified(&cert));
        write(5);
        let _ = certificate.current();
        let used = certificate.loaded.lock().expect("unlocked").0;
        assert_eq!(used, modified(&cert));
        assert_ne!(format!("{used:?}"), before);
        std::fs::write(&cert, "damaged").expect("written");
        let _ = certificate.current();
    }
}
