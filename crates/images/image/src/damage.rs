//! Finds damaged and missing files of images before they are sent to a client. An error in the middle of an archive could not reach it.

use std::fs;

use skep_dockerfile::Platform;

use crate::error::{ImageError, Result};
use crate::index::StoredImage;
use crate::store::ImageStore;

/// Returns the digests of the configuration, the manifest and the layers of an image.
fn blobs_of<'a>(id: &'a str, image: &'a StoredImage) -> impl Iterator<Item = &'a str> {
    [id, image.manifest.as_str()].into_iter().chain(image.layers.iter().map(|layer| layer.blob.as_str()))
}

impl ImageStore {
    /// True if none of the blobs of an image is missing. Otherwise, a pull or load must not skip the image.
    pub(crate) fn has_blobs(&self, id: &str, image: &StoredImage) -> bool {
        blobs_of(id, image).all(|digest| self.blobs.has(digest))
    }

    /// Reads all blobs of the images that a text selects for [`ImageStore::save`], and returns the IDs of these images.
    ///
    /// # Errors
    /// No image matches, there is none for one of the platforms, or a blob is damaged or missing.
    pub(crate) fn check_selected(&self, text: &str, platforms: &[Platform]) -> Result<Vec<String>> {
        let mut ids = Vec::new();
        for (id, image) in self.selected_images(text, platforms)? {
            self.check_image(text, &id, &image)?;
            ids.push(id);
        }
        Ok(ids)
    }

    /// Compares all blobs of an image with their digests, and returns the first error. `name` is the user's name for the image.
    pub(crate) fn check_image(&self, name: &str, id: &str, image: &StoredImage) -> Result<()> {
        // Continues after an error, so that one pull repairs all.
        let results: Vec<Result<()>> = blobs_of(id, image).map(|digest| self.check_blob(name, digest)).collect();
        results.into_iter().collect()
    }

    /// Deletes a blob that does not match its digest, because a pull or load replaces only missing ones.
    fn check_blob(&self, name: &str, digest: &str) -> Result<()> {
        let file = self.blobs.path(digest)?;
        let problem = match self.blobs.matches(digest) {
            Some(true) => return Ok(()),
            Some(false) if fs::remove_file(&file).is_ok() => "was damaged, and has been deleted. Check the disk, then",
            Some(false) => "is damaged. Check the disk and delete the file, then",
            // An error of reading may pass, and this may be the only copy.
            None if file.exists() => "cannot be read. Check the disk. If the error stays, delete the file, then",
            None => "is missing. Check the disk, then",
        };
        Err(ImageError::Damaged { name: name.to_owned(), file, problem })
    }
}
