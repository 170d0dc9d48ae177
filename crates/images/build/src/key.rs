//! Cache keys. A key covers everything that determines the result of a step, so equal keys mean equal results.

use sha2::{Digest, Sha256};
use skep_image::ImageLayer;

/// Changes when the meaning of a key changes, so that results of older releases are not used.
const VERSION: &[u8] = b"1";

/// A key under construction.
#[derive(Debug, Clone)]
pub(crate) struct KeyBuilder(Sha256);

impl KeyBuilder {
    /// Starts a key with the part that the instruction determines.
    pub(crate) fn new(recipe: &[u8]) -> Self {
        let mut key = Self(Sha256::new());
        key.add(VERSION);
        key.add(recipe);
        key
    }

    /// Adds another part. The parts cannot run together.
    pub(crate) fn add(&mut self, part: &[u8]) {
        self.0.update((part.len() as u64).to_le_bytes());
        self.0.update(part);
    }

    /// Adds layers. Their digests cover names, contents and all metadata.
    pub(crate) fn layers(&mut self, layers: &[ImageLayer]) {
        self.add(&(layers.len() as u64).to_le_bytes());
        for layer in layers {
            self.add(layer.diff_id.as_bytes());
        }
    }

    /// Returns the key as hexadecimal digits.
    pub(crate) fn hex(&self) -> String {
        hex::encode(self.0.clone().finalize())
    }

    /// Returns the key as a digest, `sha256:…`.
    pub(crate) fn digest(&self) -> String {
        format!("sha256:{}", self.hex())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_cannot_run_together() {
        let key = |parts: &[&str]| {
            let mut key = KeyBuilder::new(b"recipe");
            parts.iter().for_each(|part| key.add(part.as_bytes()));
            key.hex()
        };
        assert_ne!(key(&["ab", "c"]), key(&["a", "bc"]));
        assert_eq!(key(&["ab", "c"]), key(&["ab", "c"]));
        assert_eq!(key(&[]).len(), 64);
    }
}
