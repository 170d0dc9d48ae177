//! TLS connections to log servers, plugins and object stores. Certificates are verified with the host's certificate authorities and an
//! optional one of the user's, unless the user disables this.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use skep_tls::AcceptAny;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Certificate authorities trusted by the host, as stored by various distributions. The first existing file is used.
const AUTHORITIES: [&str; 3] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// TLS settings for a connection.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TlsSettings {
    /// File with an additional certificate authority.
    pub ca: Option<PathBuf>,
    /// Further certificate authorities.
    pub authorities: Vec<CertificateDer<'static>>,
    /// Files with the client's certificate and key.
    pub own: Option<(PathBuf, PathBuf)>,
    /// True to accept any certificate.
    pub skip_verify: bool,
    /// Expected name in the server's certificate, if it differs from the address.
    pub name: Option<String>,
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let fail = |e: &dyn std::fmt::Display| io::Error::other(format!("read the certificates in {}: {e}", path.display()));
    let pem = skep_types::pem::normalize(std::fs::read(path).map_err(|e| fail(&e))?);
    CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>().map_err(|e| fail(&e))
}

fn roots(tls: &TlsSettings) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    if let Some(host) = AUTHORITIES.iter().find(|p| Path::new(p).exists()) {
        // Ignore invalid certificates among the host's authorities.
        roots.add_parsable_certificates(certificates(Path::new(host)).unwrap_or_default());
    }
    let of_file = tls.ca.as_deref().map(certificates).transpose()?.unwrap_or_default();
    for ca in of_file.into_iter().chain(tls.authorities.clone()) {
        roots.add(ca).map_err(io::Error::other)?;
    }
    Ok(roots)
}

/// Verifies certificates for another name than that of the address.
#[derive(Debug)]
struct OtherName(ServerName<'static>, Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for OtherName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.1.verify_server_cert(certificate, intermediates, &self.0, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.1.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.1.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_verify_schemes()
    }
}

/// Returns settings that accept no server, for a client that never uses TLS. Reading the host's authorities takes milliseconds.
pub(crate) fn without_authorities() -> io::Result<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(skep_tls::provider()).with_safe_default_protocol_versions();
    Ok(builder.map_err(io::Error::other)?.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

/// Returns the settings of a client.
pub(crate) fn config(tls: &TlsSettings) -> io::Result<ClientConfig> {
    let provider = skep_tls::provider();
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?;
    let builder = if tls.skip_verify {
        builder.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAny(provider)))
    } else if let Some(name) = &tls.name {
        let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots(tls)?), provider).build();
        let name = ServerName::try_from(name.clone()).map_err(io::Error::other)?;
        builder.dangerous().with_custom_certificate_verifier(Arc::new(OtherName(name, usual.map_err(io::Error::other)?)))
    } else {
        builder.with_root_certificates(roots(tls)?)
    };
    match &tls.own {
        None => Ok(builder.with_no_client_auth()),
        Some((cert, key)) => {
            let fail = |e: &dyn std::fmt::Display| io::Error::other(format!("read the key in {}: {e}", key.display()));
            let pem = skep_types::pem::normalize(std::fs::read(key).map_err(|e| fail(&e))?);
            let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|e| fail(&e))?;
            builder.with_client_auth_cert(certificates(cert)?, key).map_err(io::Error::other)
        }
    }
}

/// Starts TLS on a connection to `host:port`.
pub async fn connect(tls: &TlsSettings, address: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(tls.name.as_deref().unwrap_or(host).to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(Arc::new(config(tls)?)).connect(name, stream).await
}
