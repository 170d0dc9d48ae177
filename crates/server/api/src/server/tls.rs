//! TLS for TCP sockets: the daemon's certificate, and the check of the clients' certificates.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::authorize::ClientIdentity;
use super::origin::ConnectionOrigin;

/// Time that a client has for the handshake. It is generous for slow networks.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(15);
/// First byte of a TLS connection.
const HANDSHAKE: u8 = 0x16;
/// Answer to a client that does not use TLS. `docker` shows the text.
const NOT_HTTPS: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\nConnection: close\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// TLS settings of a TCP socket.
#[derive(Debug, Clone)]
pub struct ServerTls(Arc<ServerConfig>);

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let fail = |e: &dyn std::fmt::Display| format!("could not read certificate {:?}: {e}", path.display());
    let pem = skep_types::pem::normalize(std::fs::read(path).map_err(|e| fail(&e))?);
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().map_err(|e| fail(&e))?;
    if all.is_empty() { Err(format!("{:?} contains no certificate", path.display())) } else { Ok(all) }
}

impl ServerTls {
    /// Loads the daemon's certificate and its key. With a CA, each client must present a certificate that this CA has
    /// signed.
    ///
    /// # Errors
    /// Fails if a file cannot be read or does not contain the expected data.
    pub fn load(cert: &Path, key: &Path, ca: Option<&Path>) -> Result<Self, String> {
        let provider = skep_tls::provider();
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|e| format!("set up TLS: {e}"))?;
        let builder = match ca {
            Some(ca) => {
                let fail = |e: &dyn std::fmt::Display| format!("could not use the CA certificate {:?}: {e}", ca.display());
                let mut roots = RootCertStore::empty();
                for certificate in certificates(ca)? {
                    roots.add(certificate).map_err(|e| fail(&e))?;
                }
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
                builder.with_client_cert_verifier(verifier.map_err(|e| fail(&e))?)
            }
            None => builder.with_no_client_auth(),
        };
        let fail = |e: &dyn std::fmt::Display| {
            format!("could not load X509 key pair (cert: {:?}, key: {:?}): {e}", cert.display(), key.display())
        };
        let pem = skep_types::pem::normalize(std::fs::read(key).map_err(|e| fail(&e))?);
        let private_key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|e| fail(&e))?;
        let config = builder.with_single_cert(certificates(cert)?, private_key).map_err(|e| fail(&e))?;
        Ok(Self(Arc::new(config)))
    }

    /// Performs the handshake with a client.
    ///
    /// # Errors
    /// Fails if the client does not use TLS, or does not complete the handshake in time.
    pub async fn accept(&self, mut stream: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        let accepted = async {
            let mut first = [0];
            if stream.peek(&mut first).await? == 1 && first[0] != HANDSHAKE {
                // Closing a connection with unread data resets it, and the client might miss the answer.
                let _ = stream.read(&mut [0; 4096]).await?;
                stream.write_all(NOT_HTTPS).await?;
                stream.shutdown().await?;
                return Err(std::io::Error::other("the client does not use TLS"));
            }
            TlsAcceptor::from(Arc::clone(&self.0)).accept(stream).await
        };
        tokio::time::timeout(HANDSHAKE_LIMIT, accepted).await.map_err(std::io::Error::from)?
    }
}

/// Returns the certificate in PEM format.
fn pem(certificate: &CertificateDer<'_>) -> String {
    let text = STANDARD.encode(certificate);
    let lines: Vec<&str> = (0..text.len()).step_by(64).map(|at| &text[at..text.len().min(at + 64)]).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// Returns the common name of a certificate.
fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let name = parsed.subject().iter_common_name().next()?.as_str().ok()?;
    Some(name.to_owned())
}

/// Returns the identity of a client.
pub(crate) fn peer(stream: &TlsStream<TcpStream>) -> ClientIdentity {
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let user = certificates.first().and_then(common_name).unwrap_or_default();
    let way = if certificates.is_empty() { ConnectionOrigin::Tls } else { ConnectionOrigin::Certificate };
    ClientIdentity { way, user, method: "TLS", certificates: certificates.iter().map(pem).collect(), container: None }
}

#[cfg(test)]
mod tests {
    use rustls::ClientConfig;
    use rustls::pki_types::ServerName;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsConnector;

    use super::*;

    /// Certificates of a CA, a daemon and a client in a temporary directory.
    struct Files {
        dir: tempfile::TempDir,
        ca: CertificateDer<'static>,
    }

    impl Files {
        fn new() -> Self {
            let dir = tempfile::tempdir().expect("a directory");
            let ca_key = rcgen::KeyPair::generate().expect("a key");
            let mut params = rcgen::CertificateParams::new(Vec::new()).expect("parameters");
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            let ca = params.self_signed(&ca_key).expect("signed");
            std::fs::write(dir.path().join("ca.pem"), ca.pem()).expect("written");
            let issuer = rcgen::Issuer::new(params, ca_key);
            for name in ["localhost", "client"] {
                let key = rcgen::KeyPair::generate().expect("a key");
                let params = rcgen::CertificateParams::new(vec![name.to_owned()]).expect("parameters");
                let cert = params.signed_by(&key, &issuer).expect("signed");
                std::fs::write(dir.path().join(format!("{name}.pem")), cert.pem()).expect("written");
                std::fs::write(dir.path().join(format!("{name}-key.pem")), key.serialize_pem()).expect("written");
            }
            Self { ca: ca.der().clone(), dir }
        }

        fn path(&self, name: &str) -> std::path::PathBuf {
            self.dir.path().join(name)
        }

        fn server(&self, ca: Option<&str>) -> Result<ServerTls, String> {
            let ca = ca.map(|name| self.path(name));
            ServerTls::load(&self.path("localhost.pem"), &self.path("localhost-key.pem"), ca.as_deref())
        }

        /// Connects to a server that sends one byte. Returns true if the client receives it.
        async fn connects(&self, server: &ServerTls, client: Option<&str>) -> bool {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("bound");
            let server = server.clone();
            tokio::spawn(async move {
                let (stream, _) = listener.accept().await.expect("a client");
                if let Ok(mut stream) = server.accept(stream).await {
                    let _ = stream.write_all(b"x").await;
                    let _ = stream.shutdown().await;
                }
            });
            let mut roots = RootCertStore::empty();
            roots.add(self.ca.clone()).expect("a CA");
            let provider = skep_tls::provider();
            let builder =
                ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().expect("versions");
            let builder = builder.with_root_certificates(roots);
            let config = match client {
                Some(name) => {
                    let key = PrivateKeyDer::from_pem_file(self.path(&format!("{name}-key.pem"))).expect("a key");
                    let cert = certificates(&self.path(&format!("{name}.pem"))).expect("a certificate");
                    builder.with_client_auth_cert(cert, key).expect("a pair")
                }
                None => builder.with_no_client_auth(),
            };
            let stream = TcpStream::connect(address).await.expect("connected");
            let name = ServerName::try_from("localhost").expect("a name");
            // With TLS 1.3, the client learns only from the first read that the server has rejected it.
            match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
                Ok(mut stream) => stream.read_u8().await.is_ok(),
                Err(_) => false,
            }
        }
    }

    #[tokio::test]
    async fn clients_need_a_certificate_of_the_ca() {
        let files = Files::new();
        let strict = files.server(Some("ca.pem")).expect("loaded");
        assert!(files.connects(&strict, Some("client")).await);
        assert!(!files.connects(&strict, None).await, "no certificate");
        let other = Files::new();
        std::fs::copy(other.path("client.pem"), files.path("other.pem")).expect("copied");
        std::fs::copy(other.path("client-key.pem"), files.path("other-key.pem")).expect("copied");
        assert!(!files.connects(&strict, Some("other")).await, "a certificate of another CA");
        assert!(files.connects(&files.server(None).expect("loaded"), None).await, "--tls without --tlsverify");
    }

    #[tokio::test]
    async fn plain_http_client_gets_an_explanation() {
        let files = Files::new();
        let server = files.server(None).expect("loaded");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connected");
        client.write_all(b"GET /_ping HTTP/1.1\r\n\r\n").await.expect("sent");
        let (stream, _) = listener.accept().await.expect("a client");
        assert!(server.accept(stream).await.is_err());
        let mut answer = vec![0; 24];
        client.read_exact(&mut answer).await.expect("an answer");
        assert_eq!(answer, b"HTTP/1.0 400 Bad Request");
    }

    #[test]
    fn unusable_files_are_named() {
        let files = Files::new();
        let error = files.server(Some("missing.pem")).expect_err("no such file");
        assert!(error.contains("missing.pem"), "{error}");
        let error = files.server(Some("client-key.pem")).expect_err("no certificate");
        assert!(error.contains("client-key.pem\" contains no certificate"), "{error}");
        let mixed = ServerTls::load(&files.path("localhost.pem"), &files.path("client-key.pem"), None);
        assert!(mixed.expect_err("key of another certificate").contains("could not load X509 key pair"));
    }
}
