//! The certificates of the entry, and the choice among them by the name in a client's TLS greeting.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use skep_types::FileId;
use skep_types::entry::EntryCertificate;
use skep_types::file::Bytes;

use crate::routes::wildcard;

/// Certificates with their private keys. The keys exist in memory only.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    by_name: BTreeMap<String, Arc<CertifiedKey>>,
    by_file: BTreeMap<FileId, Arc<CertifiedKey>>,
}

impl Certificates {
    /// Loads certificates. Those without a file are taken from `former`, which has them from an earlier configuration. Returns an
    /// error for each certificate that cannot be used; it is left out.
    pub(crate) fn load<'a>(
        all: impl IntoIterator<Item = &'a EntryCertificate>,
        files: &BTreeMap<FileId, Bytes>,
        former: &Self,
    ) -> (Self, Vec<String>) {
        let mut loaded = Self::default();
        let mut errors = Vec::new();
        for certificate in all {
            let former = former.by_file.get(&certificate.file).cloned();
            let key = match files.get(&certificate.file) {
                // The content of a file never changes.
                Some(file) if former.is_none() => match read(&file.0) {
                    Ok(key) => Some(Arc::new(key)),
                    Err(e) => {
                        errors.push(format!("certificate for {}: {e}", certificate.names.join(", ")));
                        None
                    }
                },
                _ => former,
            };
            let Some(key) = key else { continue };
            loaded.by_name.extend(certificate.names.iter().map(|name| (name.clone(), Arc::clone(&key))));
            loaded.by_file.insert(certificate.file, key);
        }
        (loaded, errors)
    }

    /// Returns the certificate for a host name in lower case.
    pub(crate) fn find(&self, host: &str) -> Option<&Arc<CertifiedKey>> {
        self.by_name.get(host).or_else(|| self.by_name.get(&wildcard(host)?))
    }

    /// Returns the IDs of the files that have been loaded.
    pub(crate) fn files(&self) -> Vec<FileId> {
        self.by_file.keys().copied().collect()
    }
}

/// Reads a chain of certificates and its private key from a PEM file.
fn read(pem: &[u8]) -> Result<CertifiedKey, String> {
    let text = skep_types::pem::normalize(pem);
    let pem = text.as_bytes();
    let chain =
        CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().map_err(|e| format!("read the chain: {e}"))?;
    if chain.is_empty() {
        return Err("the file contains no certificate".to_owned());
    }
    let key = PrivateKeyDer::from_pem_slice(pem).map_err(|e| format!("read the private key: {e}"))?;
    CertifiedKey::from_der(chain, key, &skep_tls::provider()).map_err(|e| format!("use the private key: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a self-signed certificate with its key.
    fn pem(name: &str) -> Bytes {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        format!("{}{}", made.cert.pem(), made.signing_key.serialize_pem()).into_bytes().into()
    }

    fn certificate(file: u64, names: &[&str]) -> EntryCertificate {
        EntryCertificate { names: names.iter().map(|name| (*name).to_owned()).collect(), file: FileId(file.into()) }
    }

    #[test]
    fn certificates_are_found_by_name_and_kept_without_their_file() {
        let all = [certificate(1, &["a.test", "b.test"]), certificate(2, &["*.test"]), certificate(3, &["late.other"])];
        let files = [(FileId(1), pem("a.test")), (FileId(2), pem("*.test"))].into();
        let (first, errors) = Certificates::load(&all, &files, &Certificates::default());
        assert_eq!(errors, Vec::<String>::new());
        let same = |a: &str, b: &str| Arc::ptr_eq(first.find(a).unwrap(), first.find(b).unwrap());
        assert!(same("a.test", "b.test") && same("x.test", "y.test") && !same("a.test", "x.test"));
        assert!(first.find("late.other").is_none() && first.find("x.y.test").is_none());
        // After a restart of the daemon, the files arrive later than the configuration.
        let (second, _) = Certificates::load(&all[..2], &BTreeMap::new(), &first);
        assert!(Arc::ptr_eq(first.find("a.test").unwrap(), second.find("a.test").unwrap()));
        let (third, _) = Certificates::load(&all[1..], &BTreeMap::new(), &second);
        assert_eq!((third.files(), third.find("b.test").is_some()), (vec![FileId(2)], true), "the wildcard is left");
    }

    #[test]
    fn whole_chain_is_served_although_files_were_joined_carelessly() {
        let made = |name: &str| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let (leaf, issuer) = (made("a.test"), made("ca.test").cert.pem());
        let (first, key) = (leaf.cert.pem(), leaf.signing_key.serialize_pem());
        for text in [format!("{}{issuer}{key}", first.trim_end()), format!("\u{feff}{first}\u{feff}{issuer}\u{feff}{key}")] {
            assert_eq!(read(text.as_bytes()).unwrap().cert.len(), 2);
        }
    }

    #[test]
    fn unusable_certificates_are_left_out_with_a_reason() {
        let (a, b) = (String::from_utf8(pem("a").0.to_vec()).unwrap(), String::from_utf8(pem("b").0.to_vec()).unwrap());
        let end = a.find("-----BEGIN PRIVATE").unwrap();
        let other_key = format!("{}{}", &a[..end], &b[b.find("-----BEGIN PRIVATE").unwrap()..]);
        for (text, expected) in [
            ("", "the file contains no certificate"),
            (&a[..end], "read the private key"),
            (&other_key, "use the private key"),
            ("-----BEGIN CERTIFICATE-----\n#\n-----END CERTIFICATE-----\n", "read the chain"),
        ] {
            let files = [(FileId(1), text.as_bytes().to_vec().into()), (FileId(2), pem("good"))].into();
            let all = [certificate(1, &["bad"]), certificate(2, &["good"])];
            let (loaded, errors) = Certificates::load(&all, &files, &Certificates::default());
            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
            assert!(loaded.find("good").is_some() && loaded.find("bad").is_none());
        }
    }
}
