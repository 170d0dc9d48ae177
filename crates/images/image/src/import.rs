//! `docker import`: creates an image with one layer from a root file system.

use std::io::{self, Read};
use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde_json::json;
use skep_dockerfile::{Platform, RunConfig};
use skep_engine_api::{ImportParameters, TransferPool};
use tokio::io::AsyncRead;

use crate::archive::Blocking;
use crate::config::{ImageConfig, RootFs, now};
use crate::error::{ImageError, Result};
use crate::platform::{host_platform, parse_platform};
use crate::store::ImageStore;

impl ImageStore {
    /// Creates an image from the archive of a root file system and returns its ID.
    ///
    /// # Errors
    /// The archive cannot be unpacked, or a parameter is malformed.
    pub fn import<'a>(
        self: &'a Arc<Self>,
        archive: Pin<Box<dyn AsyncRead + Send>>,
        import: ImportParameters,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            let mut run = RunConfig::default();
            run.change(&import.changes)?;
            let platform = if import.platform.is_empty() { host_platform() } else { parse_platform(&import.platform)? };
            if platform.os != "linux" {
                return Err(ImageError::Rejected("operating system is not supported".to_owned()));
            }
            let (store, archive) = (Arc::clone(self), Blocking::new(archive));
            // The thread continues even if the client disconnects.
            let work = move || store.import_from(archive, &import, run, platform);
            let done = TransferPool::ImageIn.spawn(work).await;
            done.map_err(|e| ImageError::io("import", "archive", io::Error::other(e)))?
        })
    }

    pub(crate) fn import_from(
        self: &Arc<Self>,
        archive: impl Read + Send,
        import: &ImportParameters,
        run: RunConfig,
        platform: Platform,
    ) -> Result<String> {
        let created = now();
        let config = ImageConfig {
            architecture: platform.architecture,
            os: platform.os,
            variant: platform.variant,
            author: String::new(),
            parent: String::new(),
            created: created.clone(),
            config: run,
            rootfs: RootFs::default(),
            history: vec![json!({"created": created, "comment": import.comment})],
        };
        self.add_layer(Vec::new(), archive, &config, &import.reference)
    }
}
