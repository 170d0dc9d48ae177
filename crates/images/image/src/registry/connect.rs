//! Determines how to connect to a registry: with its certificates, or without TLS.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use reqwest::{Certificate, Client, ClientBuilder, Identity};
use skep_types::net::{Ipv4Net, Ipv6Net};
use skep_types::sync::lock;

use super::RegistryOptions;
use super::client::HUB;
use crate::error::{ImageError, Result};

/// Timeouts for registries. The second one applies whenever no data moves.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeouts for mirrors, after which another endpoint is tried, and for lookups by `service create`, which continues
/// without a digest if the registry is not reachable.
const SHORT_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const SHORT_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Max time to find out whether an insecure registry uses TLS.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which that is remembered.
const PROBE_KNOWN: Duration = Duration::from_secs(300);

/// How long a client waits for a registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RegistryTimeout {
    Normal,
    Short,
    /// For requests with large bodies. The HTTP client would count the time of the upload as silence of the registry.
    Upload,
}

/// Settings of an HTTP client.
#[derive(Default)]
struct Trust {
    /// Accept any certificate.
    unverified: bool,
    /// Additional certificate authorities.
    authorities: Vec<Certificate>,
    /// Certificate of this client.
    own: Option<Identity>,
    /// Refuse the loopback addresses of this host.
    is_outside_only: bool,
}

impl Trust {
    fn client(self, patience: RegistryTimeout) -> Result<Client> {
        // Without authorities on this host, registries without TLS or with their own authority still work.
        let client = self.builder(patience).tls_certs_merge(self.authorities.clone()).build();
        let client = client.or_else(|_| self.builder(patience).tls_certs_only(self.authorities).build());
        client.map_err(|e| ImageError::registry("create", "HTTP client", e))
    }

    fn builder(&self, patience: RegistryTimeout) -> ClientBuilder {
        let builder = match patience {
            RegistryTimeout::Normal => Client::builder().connect_timeout(CONNECT_TIMEOUT).read_timeout(READ_TIMEOUT),
            RegistryTimeout::Short => Client::builder().connect_timeout(SHORT_CONNECT_TIMEOUT).read_timeout(SHORT_READ_TIMEOUT),
            RegistryTimeout::Upload => Client::builder().connect_timeout(CONNECT_TIMEOUT),
        };
        let builder = builder.tls_danger_accept_invalid_certs(self.unverified);
        let builder = if self.is_outside_only { super::outside::restrict(builder) } else { builder };
        match &self.own {
            Some(own) => builder.identity(own.clone()),
            None => builder,
        }
    }

    /// Adds the certificates in a directory: `*.crt` are authorities, and `*.cert` with `*.key` belong to this client.
    /// Returns false if there are none.
    fn add(&mut self, dir: &Path) -> Result<bool> {
        let failed = |e: io::Error| ImageError::io("read certificates in", dir.display(), e);
        let mut files = match fs::read_dir(dir) {
            Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>().map_err(failed)?,
            Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return Ok(false),
            Err(e) => return Err(failed(e)),
        };
        files.sort();
        let mut found = false;
        for file in &files {
            let wrong = |e: reqwest::Error| ImageError::registry("use certificate", file.display(), e);
            let partner = |extension: &str, text: &str| {
                let other = file.with_extension(extension);
                if other.exists() {
                    Ok(other)
                } else {
                    Err(ImageError::invalid(text, format!("{} is missing", other.display())))
                }
            };
            match file.extension().and_then(|extension| extension.to_str()) {
                Some("crt") => {
                    let pem = fs::read(file).map(skep_types::pem::normalize).map_err(failed)?;
                    self.authorities.extend(Certificate::from_pem_bundle(pem.as_bytes()).map_err(wrong)?);
                    found = true;
                }
                Some("cert") => {
                    let key = partner("key", "client certificate (authorities have the extension .crt)")?;
                    let certificate = fs::read(file).map(skep_types::pem::normalize).map_err(failed)?;
                    let key = fs::read(key).map(skep_types::pem::normalize).map_err(failed)?;
                    self.own = Some(Identity::from_pem((certificate + &key).as_bytes()).map_err(wrong)?);
                    found = true;
                }
                Some("key") => drop(partner("cert", "key of a client certificate")?),
                _ => {}
            }
        }
        Ok(found)
    }
}

/// HTTP clients, which keep connections open between requests.
#[derive(Debug)]
pub(crate) struct Clients {
    /// For registries whose certificates are checked, by patience.
    verified: [Client; 3],
    /// For insecure registries.
    unverified: [Client; 3],
    /// Insecure registries with the time of the last check and whether they use TLS.
    probed: Mutex<BTreeMap<String, (Instant, bool)>>,
    /// The result of [`authorities_changed`] when the clients read the certificates.
    authorities: Vec<Option<SystemTime>>,
}

/// Returns the times of the last changes in the places where hosts keep their certificate authorities.
fn authorities_changed() -> Vec<Option<SystemTime>> {
    let usual = ["/etc/ssl/certs", "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"].map(Into::into);
    let chosen = ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter().filter_map(std::env::var_os);
    chosen.chain(usual).map(|path| std::fs::metadata(path).ok()?.modified().ok()).collect()
}

impl Clients {
    pub(crate) fn new() -> Result<Self> {
        let both = |unverified| {
            let client = |patience| Trust { unverified, ..Trust::default() }.client(patience);
            Ok::<_, ImageError>([
                client(RegistryTimeout::Normal)?,
                client(RegistryTimeout::Short)?,
                client(RegistryTimeout::Upload)?,
            ])
        };
        Ok(Self {
            authorities: authorities_changed(),
            verified: both(false)?,
            unverified: both(true)?,
            probed: Mutex::default(),
        })
    }

    /// False if the host's certificate authorities have changed.
    pub(crate) fn is_current(&self) -> bool {
        self.authorities == authorities_changed()
    }

    /// Returns the client for requests that concern no registry.
    pub(super) fn plain(&self) -> &Client {
        &self.verified[0]
    }

    /// Returns a client like [`Self::plain`] that refuses the loopback addresses of this host. Few daemons need one.
    pub(super) fn outside() -> Result<Client> {
        Trust { is_outside_only: true, ..Trust::default() }.client(RegistryTimeout::Normal)
    }

    /// Returns the client for a registry or mirror, and its scheme.
    pub(super) async fn route(
        &self,
        options: &RegistryOptions,
        host: &str,
        patience: RegistryTimeout,
    ) -> Result<(Client, &'static str)> {
        let unverified = is_insecure(options, host).await;
        let mut trust = Trust { unverified, ..Trust::default() };
        let client = if trust.add(&options.certificates.join(host))? {
            trust.client(patience)?
        } else {
            let shared = if unverified { &self.unverified } else { &self.verified };
            shared[patience as usize].clone()
        };
        let scheme = if !unverified || self.uses_tls(&client, host).await { "https" } else { "http" };
        Ok((client, scheme))
    }

    /// True if an insecure registry uses TLS.
    async fn uses_tls(&self, client: &Client, host: &str) -> bool {
        let known = lock(&self.probed).get(host).filter(|(since, _)| since.elapsed() < PROBE_KNOWN).copied();
        if let Some((_, uses_tls)) = known {
            return uses_tls;
        }
        let answer = client.get(format!("https://{host}/v2/")).timeout(PROBE_TIMEOUT).send().await;
        let refused = answer.as_ref().is_err_and(|e| causes(e).any(|cause| cause.contains("refused")));
        // If the registry is not running, it is still unknown whether it uses TLS.
        if !refused {
            let mut probed = lock(&self.probed);
            probed.retain(|_, (since, _)| since.elapsed() < PROBE_KNOWN);
            probed.insert(host.to_owned(), (Instant::now(), answer.is_ok()));
        }
        answer.is_ok()
    }
}

/// Returns the texts of an error and its causes.
pub(super) fn causes<'a>(error: &'a (dyn std::error::Error + 'static)) -> impl Iterator<Item = String> + 'a {
    std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string)
}

/// Splits `host[:port]`.
fn split_port(registry: &str) -> (&str, Option<u16>) {
    match registry.rsplit_once(':') {
        Some((host, port)) if !registry.ends_with(']') => (host, port.parse().ok()),
        _ => (registry, None),
    }
}

/// True if a registry is on this host's loopback interface, where certificates are uncommon.
fn is_loopback(host: &str) -> bool {
    host == "localhost" || host == "[::1]" || host.parse::<std::net::Ipv4Addr>().is_ok_and(|ip| ip.is_loopback())
}

/// True if a registry may use plain HTTP or an unknown certificate: by name, or because its address is in a range.
async fn is_insecure(options: &RegistryOptions, registry: &str) -> bool {
    let (host, port) = split_port(registry);
    if is_loopback(host) || options.insecure.contains(registry) {
        return true;
    }
    if registry == HUB {
        return false;
    }
    let v4: Vec<Ipv4Net> = options.insecure.iter().filter_map(|range| range.parse().ok()).collect();
    let v6: Vec<Ipv6Net> = options.insecure.iter().filter_map(|range| range.parse().ok()).collect();
    if v4.is_empty() && v6.is_empty() {
        return false;
    }
    let is_inside = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => v4.iter().any(|range| range.contains(ip)),
        IpAddr::V6(ip) => v6.iter().any(|range| range.contains(ip)),
    };
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => is_inside(ip),
        // If the name cannot be resolved, the request that follows fails with the reason.
        Err(_) => {
            tokio::net::lookup_host((host, port.unwrap_or(443))).await.is_ok_and(|mut all| all.any(|a| is_inside(a.ip())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn registries_are_insecure_by_name_or_address() {
        let insecure = ["reg.example:5000", "10.0.0.0/8", "fd00::/8"].map(str::to_owned).into();
        let options = RegistryOptions { insecure, ..RegistryOptions::default() };
        for (registry, expected) in [
            ("reg.example:5000", true),
            ("10.1.2.3:5000", true),
            ("10.1.2.3", true),
            ("11.1.2.3", false),
            ("[fd00::1]:5000", true),
            ("[fe80::1]:5000", false),
            ("localhost:5000", true),
            ("127.9.9.9", true),
            ("[::1]:5000", true),
        ] {
            assert_eq!(is_insecure(&options, registry).await, expected, "{registry}");
        }
        assert!(!is_insecure(&RegistryOptions::default(), "10.1.2.3").await);
    }

    #[test]
    fn certificates_need_their_keys() {
        let dir = std::env::temp_dir().join(format!("skep-certificates-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        let mut trust = Trust::default();
        assert!(!trust.add(&dir).expect("no directory"));
        fs::create_dir_all(&dir).expect("made");
        fs::write(dir.join("readme"), "").expect("written");
        assert!(!trust.add(&dir).expect("no certificates"));
        fs::write(dir.join("client.cert"), "").expect("written");
        assert!(trust.add(&dir).is_err_and(|e| e.to_string().ends_with("client.key is missing")));
        fs::remove_file(dir.join("client.cert")).expect("there");
        fs::write(dir.join("client.key"), "").expect("written");
        assert!(trust.add(&dir).is_err_and(|e| e.to_string().ends_with("client.cert is missing")));
        fs::remove_dir_all(&dir).expect("removed");
    }
}
