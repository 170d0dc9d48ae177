//! Attestations: statements about an image, such as its provenance. An index lists each as an image for the platform `unknown/unknown`,
//! whose only layer is the statement. This is BuildKit's format.

use serde_json::{Value, json};
use skep_dockerfile::Platform;
use skep_types::reference::Reference;

use crate::bundle::Bundler;
use crate::config::{Descriptor, ImageManifest, OCI_CONFIG, OCI_MANIFEST};
use crate::error::Result;
use crate::store::ImageStore;

const STATEMENT: &str = "application/vnd.in-toto+json";
const UNKNOWN: &str = "unknown";

/// A statement about an image whose digest is not known yet.
#[derive(Debug, Clone)]
pub struct Attestation {
    /// The names of the image, as [`package_url`] returns them.
    pub subjects: Vec<String>,
    /// Address that identifies the format of the predicate.
    pub predicate_type: &'static str,
    /// The facts.
    pub predicate: Value,
}

/// Returns the name of an image in statements, such as `pkg:docker/alpine@3?platform=linux%2Famd64`.
#[must_use]
pub fn package_url(name: &Reference, platform: &Platform) -> String {
    let version = name.tag.as_deref().or(name.digest.is_none().then_some("latest")).map(|tag| format!("@{tag}"));
    let digest = name.digest.as_ref().map(|digest| format!("digest={digest}&"));
    format!(
        "pkg:docker/{}{}?{}platform={}",
        name.familiar_name().replace(':', "%3A"),
        version.unwrap_or_default(),
        digest.unwrap_or_default(),
        platform.to_string().replace('/', "%2F")
    )
}

impl Bundler {
    /// Stores an attestation for the manifest `image`. Returns its entry for the index, and its manifest.
    pub(crate) fn attest(&self, attestation: &Attestation, image: &str) -> Result<(Descriptor, ImageManifest)> {
        let Attestation { subjects, predicate_type, predicate } = attestation;
        let digest = json!({"sha256": image.trim_start_matches("sha256:")});
        // The format needs at least one subject, and has this name for those without a name.
        let names = subjects.iter().map(String::as_str).chain(subjects.is_empty().then_some("_"));
        let statement = json!({
            "_type": "https://in-toto.io/Statement/v0.1",
            "predicateType": predicate_type,
            "subject": Value::from_iter(names.map(|name| json!({"name": name, "digest": digest}))),
            "predicate": predicate,
        });
        let mut layer = self.put_document(STATEMENT, &statement)?;
        layer.annotations.insert("in-toto.io/predicate-type".to_owned(), (*predicate_type).to_owned());
        let rootfs = json!({"type": "layers", "diff_ids": [layer.digest]});
        let config = json!({"architecture": UNKNOWN, "os": UNKNOWN, "config": {}, "rootfs": rootfs});
        let config = self.put_document(OCI_CONFIG, &config)?;
        let manifest = ImageManifest { media_type: OCI_MANIFEST.to_owned(), ..ImageManifest::of(config, vec![layer]) };
        let annotations = [("vnd.docker.reference.digest", image), ("vnd.docker.reference.type", "attestation-manifest")];
        let entry = Descriptor {
            platform: Some(Platform { os: UNKNOWN.to_owned(), architecture: UNKNOWN.to_owned(), variant: String::new() }),
            annotations: annotations.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            ..self.put_document(OCI_MANIFEST, &manifest)?
        };
        Ok((entry, manifest))
    }
}

impl ImageStore {
    /// Removes the attestations of an image for a single platform. A build without them has the same ID as one with them, and must not
    /// push what an earlier build has stated. Blocks.
    ///
    /// # Errors
    /// The store cannot be written.
    pub fn forget_attestations(self: &std::sync::Arc<Self>, id: &str) -> Result<()> {
        let image = [self.image(id)?];
        if self.whole_index(&image).is_none_or(|(_, index)| index.attached.is_empty()) {
            return Ok(());
        }
        // The end of the lease deletes their files.
        let lease = self.lease();
        lease.hold_image(id, &image[0].1);
        self.change(|index| {
            index.images.entry(id.to_owned()).and_modify(|image| image.index = None);
            Ok(())
        })
    }
}
