//! The key by which a host proves that it was a node before. The proof names the key of the new certificate, so the managers of another
//! swarm cannot use it.

use rcgen::{CertificateParams, CertificateSigningRequestParams, KeyPair};
use skep_types::underlay::HostKey;

use crate::{PkiError, key_digest, key_request};

/// Returns the digest of a host's private key (PEM).
///
/// # Errors
/// Returns [`PkiError::Parse`] if the key is invalid.
pub fn host_key(key_pem: &str) -> Result<HostKey, PkiError> {
    key_digest(&key_request(key_pem)?).map(HostKey)
}

/// Returns a signing request whose only name stands for the key of `csr_pem`.
fn statement(csr_pem: &str) -> Result<CertificateParams, PkiError> {
    let name = key_digest(csr_pem)?.map(|byte| format!("{byte:02x}")).join(".");
    CertificateParams::new([name + ".invalid"]).map_err(|e| PkiError::Crypto { op: "name a key", cause: e.to_string() })
}

/// Signs the key of a signing request with the key of the host. All values are PEM.
///
/// # Errors
/// Returns [`PkiError::Parse`] if an argument is invalid, or [`PkiError::Crypto`].
pub fn prove_host(key_pem: &str, csr_pem: &str) -> Result<String, PkiError> {
    let crypto = |e: rcgen::Error| PkiError::Crypto { op: "sign with the key of this host", cause: e.to_string() };
    let key = KeyPair::from_pem(key_pem).map_err(|e| PkiError::Parse { what: "key", cause: e.to_string() })?;
    statement(csr_pem)?.serialize_request(&key).map_err(crypto)?.pem().map_err(crypto)
}

/// Returns the host that has signed the key of a signing request.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the proof is invalid, or belongs to another request.
pub fn proven_host(proof_pem: &str, csr_pem: &str) -> Result<HostKey, PkiError> {
    let invalid = |cause: String| PkiError::Parse { what: "proof of the host", cause };
    let proof = CertificateSigningRequestParams::from_pem(proof_pem).map_err(|e| invalid(e.to_string()))?;
    if proof.params.subject_alt_names != statement(csr_pem)?.subject_alt_names {
        return Err(invalid("it belongs to another request".to_owned()));
    }
    key_digest(proof_pem).map(HostKey)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_pair;

    #[test]
    fn proof_is_valid_for_one_request() {
        let [(host, unsigned), (_, request), (_, other)] = [(); 3].map(|()| key_pair().expect("a key"));
        let proof = prove_host(&host, &request).expect("a proof");
        assert_eq!(proven_host(&proof, &request).ok(), host_key(&host).ok());
        assert!(proven_host(&proof, &other).is_err() && proven_host(&unsigned, &request).is_err());
    }
}
