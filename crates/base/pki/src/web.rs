//! Certificates for browsers: a self-signed one for hosts without a certificate of the operator, its fingerprint, and checks of a
//! certificate that the operator provides.

use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::sign::CertifiedKey;
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::public_key::PublicKey;

use crate::PkiError;
use crate::cert::{certificates, parse, pem_cause, validity};

/// Validity of a self-signed certificate. Some browsers refuse longer ones.
const LIFETIME: Duration = Duration::from_secs(800 * 24 * 3600);
/// Tolerance for clocks that are slow.
const BACKDATE: Duration = Duration::from_secs(24 * 3600);
/// Common elliptic curves by their object identifier.
const CURVES: [(&str, &str); 4] =
    [("1.2.840.10045.3.1.7", "P-256"), ("1.3.132.0.34", "P-384"), ("1.3.132.0.35", "P-521"), ("1.3.132.0.10", "secp256k1")];

/// Creates a self-signed certificate and its private key, both as PEM. `names` are DNS names and IP addresses; the first one is
/// the subject.
///
/// # Errors
/// Returns [`PkiError::Crypto`] if a name is invalid or the key cannot be created.
pub fn self_signed(names: &[String], now: SystemTime) -> Result<(String, String), PkiError> {
    let crypto = |e: rcgen::Error| PkiError::Crypto { op: "create a certificate for browsers", cause: e.to_string() };
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(crypto)?;
    let mut params = CertificateParams::new(names).map_err(crypto)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Skep");
    params.distinguished_name.push(DnType::CommonName, names.first().map_or("skep", String::as_str));
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.not_before = (now - BACKDATE).into();
    params.not_after = (now + LIFETIME).into();
    let certificate = params.self_signed(&key).map_err(crypto)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Creates a signing request (DER) for a DNS name and a private key (PEM).
///
/// # Errors
/// Returns [`PkiError::Parse`] if the key is invalid, or [`PkiError::Crypto`].
pub fn name_request(key_pem: &str, name: &str) -> Result<Vec<u8>, PkiError> {
    let crypto = |e: rcgen::Error| PkiError::Crypto { op: "create signing request", cause: e.to_string() };
    let key = KeyPair::from_pem(key_pem).map_err(|e| PkiError::Parse { what: "key", cause: e.to_string() })?;
    let mut params = CertificateParams::new([name.to_owned()]).map_err(crypto)?;
    // Authorities take the names from the extension, and some reject others in the subject.
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&key).map_err(crypto)?.der().to_vec())
}

/// Returns the DNS names of a certificate.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the certificate is invalid.
pub fn dns_names(der: &[u8]) -> Result<Vec<String>, PkiError> {
    let certificate = parse(der)?;
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|extension| &extension.value.general_names);
    Ok(names.filter_map(|name| if let GeneralName::DNSName(dns) = name { Some((*dns).to_owned()) } else { None }).collect())
}

/// Describes the key of a certificate, such as `ECDSA with the curve P-521`.
fn key_kind(der: &[u8]) -> Result<String, PkiError> {
    let certificate = parse(der)?;
    let key = certificate.public_key();
    let curve = key.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok()).map(|oid| oid.to_id_string());
    Ok(match (key.parsed(), curve.as_deref()) {
        (Ok(rsa @ PublicKey::RSA(_)), _) => format!("RSA with {} bits", rsa.key_size()),
        (_, Some(curve)) => {
            let name = CURVES.iter().find(|(oid, _)| *oid == curve).map_or(curve, |(_, name)| name);
            format!("ECDSA with the curve {name}")
        }
        _ => format!("the algorithm {}", key.algorithm.algorithm.to_id_string()),
    })
}

/// Returns the ID by which an authority knows the first certificate of a PEM text (RFC 9773, 4.1). `None` if the certificate does not
/// name the key of its issuer.
#[must_use]
pub fn renewal_id(pem: &str) -> Option<String> {
    let chain = certificates(pem).ok()?;
    let certificate = parse(&chain[0]).ok()?;
    let issuer = certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(identifier) => identifier.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(format!("{}.{}", URL_SAFE_NO_PAD.encode(issuer.0), URL_SAFE_NO_PAD.encode(certificate.raw_serial())))
}

/// Decodes the key for external account binding. Authorities show it in either alphabet of Base64, with or without padding.
///
/// # Errors
/// Returns [`PkiError::Parse`], which contains no part of the key.
pub fn binding_key(text: &str) -> Result<Vec<u8>, PkiError> {
    let text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
    let cause = "it must be in Base64, as the certificate authority shows it".to_owned();
    let key = URL_SAFE_NO_PAD.decode(text).ok().filter(|key| !key.is_empty());
    key.ok_or(PkiError::Parse { what: "key for external account binding", cause })
}

/// A certificate with its private key, for a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerCertificate {
    /// DNS names, possibly with `*.` at the start.
    pub names: Vec<String>,
    /// Start and end of the validity.
    pub validity: (SystemTime, SystemTime),
}

impl ServerCertificate {
    /// Reads a PEM text with the chain of certificates and the private key, and checks that they belong together.
    ///
    /// # Errors
    /// Returns [`PkiError::Parse`] if one of them is missing or invalid.
    pub fn read(pem: &str) -> Result<Self, PkiError> {
        let pem = skep_types::pem::normalize(pem);
        let wrong_key = |cause: String| PkiError::Parse { what: "private key", cause };
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes());
        if key.is_err() && ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"].iter().any(|mark| pem.contains(mark)) {
            return Err(wrong_key("it has a passphrase: remove it with openssl pkey -in key.pem -out plain.pem".to_owned()));
        }
        let chain = certificates(&pem)?;
        let key = key.map_err(|e| wrong_key(pem_cause(&e)))?;
        let (names, validity) = (dns_names(&chain[0])?, validity(&chain[0])?);
        let provider = skep_tls::provider();
        match CertifiedKey::from_der(chain.clone(), key, &provider) {
            Ok(_) => Ok(Self { names, validity }),
            Err(rustls::Error::InconsistentKeys(_)) => Err(wrong_key(
                "it does not belong to the first certificate: put the certificate of the server first, and add its key"
                    .to_owned(),
            )),
            Err(_) => Err(wrong_key(format!(
                "it is damaged or not supported (the certificate is for {}): use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519",
                key_kind(&chain[0])?
            ))),
        }
    }

    /// True if browsers accept the certificate for a host name. `*.example.com` stands for all names with one more label.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        self.names.iter().any(|name| {
            let is_parent = name.strip_prefix("*.").zip(parent).is_some_and(|(name, parent)| name.eq_ignore_ascii_case(parent));
            name.eq_ignore_ascii_case(host) || is_parent
        })
    }
}

/// Returns the SHA-256 of a certificate as browsers show it: `A1:B2:…`.
#[must_use]
pub fn fingerprint(der: &[u8]) -> String {
    Sha256::digest(der).iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A certificate for a key that the TLS library cannot create or use.
    const P521: &str = "-----BEGIN CERTIFICATE-----
MIICEjCCAXOgAwIBAgIUJY1F1mLbeNKTpe3FLgN5yRKlkcswCgYIKoZIzj0EAwIw
ETEPMA0GA1UEAwwGYS50ZXN0MB4XDTI2MTIyNjE2MjczMloXDTI3MDEyNTE2Mjcz
MlowETEPMA0GA1UEAwwGYS50ZXN0MIGbMBAGByqGSM49AgEGBSuBBAAjA4GGAAQB
LvLMJVPrDeiXBG2lWwzsX/9N06SLprrUowPvswHWlbzx2Z5RuMw+wilHfyybpgad
oGRRFZNgYR5Y8vnL5LlmTLoAIRV05OmIDIQnE/NI5CAsNjBSP8pmM6ycsQFnJuLw
DTqWRIzfGqHW94cgYQwMLqomP6Kzkc3VBUaKqSNUgt3wJqujZjBkMB0GA1UdDgQW
BBRwcp8MLOSWjZ7w9M5ElAIDWu1NUTAfBgNVHSMEGDAWgBRwcp8MLOSWjZ7w9M5E
lAIDWu1NUTAPBgNVHRMBAf8EBTADAQH/MBEGA1UdEQQKMAiCBmEudGVzdDAKBggq
hkjOPQQDAgOBjAAwgYgCQgDc6sNmbeI+GCSqafg3CRNzgpPoR8g4nHKBEuOANXH7
GPDGfmeqILADbtjZvdDuLMQI6scVYRjc1ET51h4aqflcEAJCAMgfjrc8z5W6RyiS
dsUPJl3w7Hw2wjbvdufzsN2LoObFczcknODdgCPx4mj6jRPc4RvyWpMs4goJg4kt
/EpZG2pC
-----END CERTIFICATE-----
";

    #[test]
    fn server_certificate_needs_its_own_key_and_covers_its_names() {
        let names = ["*.example.com", "example.com"].map(str::to_owned);
        let (pem, key) = self_signed(&names, SystemTime::now()).unwrap();
        let read = ServerCertificate::read(&format!("{pem}{key}")).unwrap();
        for (host, expected) in [
            ("example.com", true),
            ("App.example.com", true),
            ("*.example.com", true),
            ("a.b.example.com", false),
            ("com", false),
        ] {
            assert_eq!(read.covers(host), expected, "{host}");
        }
        let (_, other) = self_signed(&names, SystemTime::now()).unwrap();
        for (text, expected) in [(format!("{pem}{other}"), "private key"), (pem, "private key"), (key, "certificates")] {
            let error = ServerCertificate::read(&text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn pasted_files_are_accepted_and_unusable_keys_are_explained() {
        let (pem, key) = self_signed(&["a.test".to_owned()], SystemTime::now()).unwrap();
        for text in [format!("\u{feff}{pem}\u{feff}{key}"), format!("{}{key}", pem.trim_end())] {
            assert!(ServerCertificate::read(&text).unwrap().covers("a.test"));
        }
        let (other, _) = self_signed(&["b.test".to_owned()], SystemTime::now()).unwrap();
        let headers = "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n";
        for (text, expected) in [
            (format!("{pem}{}", key.replace("PRIVATE", "ENCRYPTED PRIVATE")), "it has a passphrase"),
            (
                format!("{pem}{}", key.replace("PRIVATE", "EC PRIVATE").replacen("KEY-----\n", headers, 1)),
                "it has a passphrase",
            ),
            (format!("{other}{pem}{key}"), "does not belong to the first certificate"),
            (format!("{P521}-----BEGIN PRIVATE KEY-----\nMAA=\n-----END PRIVATE KEY-----\n"), "ECDSA with the curve P-521"),
        ] {
            let error = ServerCertificate::read(&text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn renewal_id_keeps_the_leading_zero_of_the_serial_number() {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(["a.test".to_owned()]).unwrap();
        assert_eq!(renewal_id(&params.self_signed(&key).unwrap().pem()), None);
        params.serial_number = Some(vec![0x87, 0x65, 0x43, 0x21].into());
        params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![0xfb, 0xff]);
        params.use_authority_key_identifier_extension = true;
        assert_eq!(renewal_id(&params.self_signed(&key).unwrap().pem()).unwrap(), "-_8.AIdlQyE");
    }

    #[test]
    fn binding_key_can_have_either_alphabet() {
        assert_eq!((binding_key("-_8"), binding_key("+/8=")), (Ok(vec![0xfb, 0xff]), Ok(vec![0xfb, 0xff])));
        assert!(binding_key("").is_err() && !binding_key("top secret").unwrap_err().to_string().contains("secret"));
    }

    #[test]
    fn self_signed_certificate_has_its_names_and_a_limited_validity() {
        let names = ["m1.example.com", "10.0.0.1"].map(str::to_owned);
        let now = SystemTime::now();
        let (pem, key) = self_signed(&names, now).unwrap();
        assert!(key.contains("PRIVATE KEY"));
        let der = certificates(&pem).unwrap().remove(0);
        assert_eq!(dns_names(&der).unwrap(), ["m1.example.com"]);
        let (begin, end) = validity(&der).unwrap();
        assert!(begin < now && end > now && end < now + LIFETIME + BACKDATE);
        let shown = fingerprint(&der);
        assert_eq!((shown.len(), shown.matches(':').count()), (95, 31), "{shown}");
    }
}
