//! Reads certificates, and creates keys and signing requests. The TLS layer verifies a certificate before it is read
//! here.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::{self, PemObject};
use sha2::{Digest, Sha256};
use skep_types::spec::Role;
use skep_types::{ClusterId, NodeId};
use x509_parser::prelude::{FromDer, X509Certificate, X509Name};

use crate::PkiError;

/// Identity of a certificate's holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// Node ID, from the field `CN`.
    pub node: NodeId,
    /// Role, from the field `OU`.
    pub role: Role,
    /// Swarm ID, from the field `O`.
    pub cluster: ClusterId,
}

pub(crate) const OU_MANAGER: &str = "swarm-manager";
pub(crate) const OU_WORKER: &str = "swarm-worker";

/// Creates a private key (ECDSA P-256) and a signing request for it, both as PEM. The issuer sets the subject.
///
/// # Errors
/// Returns [`PkiError::Crypto`] on failure.
pub fn key_pair() -> Result<(String, String), PkiError> {
    let crypto = |e: rcgen::Error| PkiError::Crypto { op: "create key and signing request", cause: e.to_string() };
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(crypto)?;
    let csr = CertificateParams::default().serialize_request(&key).map_err(crypto)?.pem().map_err(crypto)?;
    Ok((key.serialize_pem(), csr))
}

/// Creates a signing request for an existing private key (PEM).
///
/// # Errors
/// Returns [`PkiError::Parse`] if the key is invalid, or [`PkiError::Crypto`].
pub fn key_request(key_pem: &str) -> Result<String, PkiError> {
    let crypto = |e: rcgen::Error| PkiError::Crypto { op: "create signing request", cause: e.to_string() };
    let key = KeyPair::from_pem(key_pem).map_err(|e| PkiError::Parse { what: "key", cause: e.to_string() })?;
    CertificateParams::default().serialize_request(&key).map_err(crypto)?.pem().map_err(crypto)
}

/// True if a signing request (PEM) belongs to the key of a certificate. The request's signature is verified, which
/// proves that the requester has the private key.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the request or the certificate is invalid.
pub fn same_key(csr_pem: &str, certificate: &[u8]) -> Result<bool, PkiError> {
    Ok(public_key(csr_pem)? == parse(certificate)?.public_key().raw)
}

/// Returns the SHA-256 of the public key in a signing request (PEM). The request's signature is verified.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the request is invalid.
pub fn key_digest(csr_pem: &str) -> Result<[u8; 32], PkiError> {
    Ok(Sha256::digest(public_key(csr_pem)?).into())
}

/// Returns the public key in a signing request, in DER format.
fn public_key(csr_pem: &str) -> Result<Vec<u8>, PkiError> {
    use rcgen::PublicKeyData;
    let csr = rcgen::CertificateSigningRequestParams::from_pem(csr_pem)
        .map_err(|e| PkiError::Parse { what: "certificate signing request", cause: e.to_string() })?;
    Ok(csr.public_key.subject_public_key_info())
}

/// Describes an error in a PEM file that an operator supplied.
pub(crate) fn pem_cause(e: &pem::Error) -> String {
    match e {
        pem::Error::MissingSectionEnd { .. } => "the PEM text is truncated".to_owned(),
        pem::Error::NoItemsFound => "the PEM text does not contain one".to_owned(),
        e => format!("invalid PEM text: {e}"),
    }
}

/// Returns all certificates of a PEM text in order; at least one.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the text is invalid.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, PkiError> {
    let bad = |cause: String| PkiError::Parse { what: "certificates", cause };
    let all: Vec<_> =
        CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<_, _>>().map_err(|e| bad(pem_cause(&e)))?;
    if all.is_empty() { Err(bad("no certificate in the text".into())) } else { Ok(all) }
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, PkiError> {
    X509Certificate::from_der(der).map(|(_, c)| c).map_err(|e| PkiError::Parse { what: "certificate", cause: e.to_string() })
}

/// Returns the identity in a certificate.
///
/// # Errors
/// Returns [`PkiError::Parse`] if it is not the certificate of a swarm node.
pub fn identity(der: &[u8]) -> Result<Identity, PkiError> {
    let cert = parse(der)?;
    let s: &X509Name<'_> = cert.subject();
    let bad = |cause: &str| PkiError::Parse { what: "certificate subject", cause: cause.into() };
    let cn = s.iter_common_name().next().and_then(|a| a.as_str().ok()).ok_or_else(|| bad("no CN"))?;
    let o = s.iter_organization().next().and_then(|a| a.as_str().ok()).ok_or_else(|| bad("no O"))?;
    let ou = s.iter_organizational_unit().next().and_then(|a| a.as_str().ok()).ok_or_else(|| bad("no OU"))?;
    let role = match ou {
        OU_MANAGER => Role::Manager,
        OU_WORKER => Role::Worker,
        _ => return Err(bad("OU is not a valid node role")),
    };
    Ok(Identity {
        node: cn.parse().map_err(|_| bad("CN is not a valid node ID"))?,
        role,
        cluster: o.parse().map_err(|_| bad("O is not a valid cluster ID"))?,
    })
}

/// Returns the start and end of a certificate's validity.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the certificate is invalid.
pub fn validity(der: &[u8]) -> Result<(SystemTime, SystemTime), PkiError> {
    let cert = parse(der)?;
    let at = |secs: i64| UNIX_EPOCH + Duration::from_secs(u64::try_from(secs).unwrap_or(0));
    Ok((at(cert.validity().not_before.timestamp()), at(cert.validity().not_after.timestamp())))
}
