//! TLS connections with the options of Docker's client: the daemon's certificate is verified against a given CA, and
//! the client can present its own certificate. `--tls` without `--tlsverify` encrypts but does not verify the daemon.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use skep_tls::AcceptAny;
use tokio::net::TcpStream;

use super::connect::Io;

/// TLS settings for a daemon.
#[derive(Clone)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
}

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls")
    }
}

impl ClientTls {
    /// Loads certificates and key. With `verify`, the daemon's certificate must be signed by `ca`.
    ///
    /// # Errors
    /// Fails if a file cannot be read or does not contain the expected data.
    pub fn load(verify: bool, ca: Option<&Path>, cert: Option<&Path>, key: Option<&Path>) -> Result<Self, String> {
        let provider = skep_tls::provider();
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|e| format!("set up TLS: {e}"))?;
        let builder = if verify {
            let path = ca.ok_or("--tlsverify requires a CA certificate: use --tlscacert, or DOCKER_CERT_PATH with ca.pem")?;
            let mut roots = RootCertStore::empty();
            for certificate in certificates(path)? {
                roots.add(certificate).map_err(|e| format!("could not read CA certificate {:?}: {e}", path.display()))?;
            }
            builder.with_root_certificates(roots)
        } else {
            builder.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAny(provider)))
        };
        let config = match (cert, key) {
            (Some(cert), Some(key)) => {
                let fail = |e: &dyn std::fmt::Display| format!("could not read X509 key pair: key {:?}: {e}", key.display());
                let pem = skep_types::pem::normalize(std::fs::read(key).map_err(|e| fail(&e))?);
                let private_key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|e| fail(&e))?;
                builder
                    .with_client_auth_cert(certificates(cert)?, private_key)
                    .map_err(|e| format!("could not use the client's certificate {:?}: {e}", cert.display()))?
            }
            _ => builder.with_no_client_auth(),
        };
        Ok(Self { config: Arc::new(config) })
    }

    /// Performs the TLS handshake on a connection.
    pub(super) async fn wrap(&self, address: &str, stream: TcpStream) -> std::io::Result<Box<dyn Io>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(|e| std::io::Error::other(format!("name {host}: {e}")))?;
        let connector = tokio_rustls::TlsConnector::from(Arc::clone(&self.config));
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let fail = |e: &dyn std::fmt::Display| format!("could not read certificate {:?}: {e}", path.display());
    let pem = skep_types::pem::normalize(std::fs::read(path).map_err(|e| fail(&e))?);
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().map_err(|e| fail(&e))?;
    if all.is_empty() {
        Err(format!("could not read certificate {:?}: the file contains no certificate", path.display()))
    } else {
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::{Client, DaemonAddress, ErrorStyle};

    /// Starts a daemon that requires a client certificate and answers one ping. Returns its address.
    async fn daemon(config: rustls::ServerConfig) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let Ok(mut stream) = acceptor.accept(stream).await else { return };
            let mut asked = [0u8; 512];
            let _ = stream.read(&mut asked).await;
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nApi-Version: 1.41\r\nContent-Length: 2\r\n\r\nOK").await;
            let _ = stream.shutdown().await;
        });
        format!("tcp://{address}")
    }

    #[tokio::test]
    async fn tls_verifies_daemon_and_presents_client_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let ca_key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let ca = params.self_signed(&ca_key).unwrap();
        let issuer = rcgen::Issuer::new(params, ca_key);
        let issued = |name: &str| {
            let key = rcgen::KeyPair::generate().unwrap();
            let cert = rcgen::CertificateParams::new(vec![name.to_owned()]).unwrap().signed_by(&key, &issuer).unwrap();
            (cert, key)
        };
        let (server, server_key) = issued("127.0.0.1");
        let (client, client_key) = issued("client");
        let (ca_file, cert_file, key_file) =
            (write("ca.pem", ca.pem()), write("cert.pem", client.pem()), write("key.pem", client_key.serialize_pem()));
        let provider = skep_tls::provider();
        let config = || {
            let mut roots = RootCertStore::empty();
            roots.add(ca.der().clone()).unwrap();
            let asks = rustls::server::WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
            rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_client_cert_verifier(asks.build().unwrap())
                .with_single_cert(vec![server.der().clone()], PrivateKeyDer::try_from(server_key.serialize_der()).unwrap())
                .unwrap()
        };
        let ping = async |tls: ClientTls, host: String| {
            Client::new(DaemonAddress::parse(&host, Some(tls)).unwrap(), Vec::new(), ErrorStyle::Docker).ping().await
        };
        let both = ClientTls::load(true, Some(&ca_file), Some(&cert_file), Some(&key_file)).unwrap();
        assert_eq!(ping(both, daemon(config()).await).await.unwrap(), "1.41");
        let unchecked = ClientTls::load(false, None, Some(&cert_file), Some(&key_file)).unwrap();
        assert_eq!(ping(unchecked, daemon(config()).await).await.unwrap(), "1.41");
        let other_ca = ClientTls::load(true, Some(&cert_file), Some(&cert_file), Some(&key_file)).unwrap();
        assert!(ping(other_ca, daemon(config()).await).await.is_err(), "the daemon certificate has another CA");
        let anonymous = ClientTls::load(true, Some(&ca_file), None, None).unwrap();
        assert!(ping(anonymous, daemon(config()).await).await.is_err(), "the daemon requires a client certificate");
        assert!(ClientTls::load(true, None, None, None).unwrap_err().contains("--tlscacert"));
        assert!(ClientTls::load(true, Some(&key_file), None, None).unwrap_err().contains("the file contains no certificate"));
    }
}
