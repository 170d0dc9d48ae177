//! Caches outside of this host. They are only opened when the cache of the host lacks a step, and only the layers of such steps are downloaded.

mod options;

use std::io;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use serde_json::Value;
use skep_engine_api::Upload;
use skep_image::{BlobSource, ImageLayer, OutsideCache, StepLayers, describe_steps};
use skep_types::sync::lock;
use tokio::sync::OnceCell;

pub use self::options::CacheOptions;
use self::options::{CacheExport, CachePlace};
use crate::client::BuildClient;
use crate::order::{BuildFailure, Built};
use crate::outputs::{Exporter, credentials};
use crate::report::{StepReport, warn};
use crate::run::Runner;
use crate::workshop::blocking;

/// The caches of a planned build.
#[derive(Debug, Default)]
pub(crate) struct OutsideCaches {
    options: CacheOptions,
    opened: OnceCell<Vec<(CachePlace, OutsideCache)>>,
    /// The results of its steps, if they are exported.
    steps: Mutex<StepLayers>,
}

impl OutsideCaches {
    pub(crate) fn new(options: CacheOptions) -> Self {
        Self { options, ..Self::default() }
    }

    /// Notes the result of a step for the exports.
    pub(crate) fn record(&self, key: &str, layer: &ImageLayer) {
        if !self.options.exports.is_empty() {
            lock(&self.steps).insert(key.to_owned(), layer.clone());
        }
    }

    /// Returns the steps of all stages, or those with one of these layers.
    fn steps(&self, image: Option<&[ImageLayer]>) -> StepLayers {
        let mut steps = lock(&self.steps).clone();
        steps.retain(|_, layer| image.is_none_or(|image| image.iter().any(|other| other.diff_id == layer.diff_id)));
        steps
    }

    /// Adds the steps to the configuration of an image with these layers, if the client wants that.
    pub(crate) fn add_inline(&self, config: &mut Value, layers: &[ImageLayer]) {
        if self.options.exports.iter().any(|export| export.place == CachePlace::Inline) {
            describe_steps(config, &self.steps(Some(layers)));
        }
    }
}

struct ClientDirectory(Arc<dyn BuildClient>, String);

#[async_trait]
impl BlobSource for ClientDirectory {
    async fn open(&self, digest: &str) -> io::Result<Upload> {
        self.0.open_blob(&self.1, digest).await.map_err(io::Error::other)
    }
}

impl Runner<'_> {
    async fn open_cache(&self, place: &CachePlace) -> Result<OutsideCache, BuildFailure> {
        let store = &self.shared.workshop.store;
        let platform = &self.plan.graph.platform;
        match place {
            CachePlace::Registry(name) => {
                let local = {
                    let store = Arc::clone(store);
                    let name = name.clone();
                    let platform = platform.clone();
                    blocking(move || store.cache_in_image(&name, &platform)).await
                };
                // Without BuildKit, Docker uses only the images of its host.
                if local.is_ok() || self.plan.graph.is_classic() {
                    return local;
                }
                Ok(store.cache_in_registry(name, platform, &credentials(self.client, name).await?).await?)
            }
            CachePlace::Directory { path, digest } => {
                Ok(store.cache_of_client(Arc::new(ClientDirectory(Arc::clone(self.client), path.clone())), digest).await?)
            }
            CachePlace::Inline => Err(BuildFailure::invalid("name the image that has it")),
        }
    }

    async fn open_caches(&self) -> Vec<(CachePlace, OutsideCache)> {
        let mut all = Vec::new();
        for place in &self.plan.caches.options.imports {
            let report =
                StepReport::internal(self.reporter, &self.shared.numbers, &format!("importing cache from {place}")).await;
            match self.open_cache(place).await {
                Ok(cache) => all.push((place.clone(), cache)),
                // The first build of a pipeline has no cache yet.
                Err(failure) => warn(self.reporter, format!("CacheImport: {place} is not used: {failure}")).await,
            }
            report.succeed().await;
        }
        all
    }

    /// Returns the result of a step from the first cache that has it.
    pub(crate) async fn imported(&self, key: &str, report: &StepReport) -> Option<ImageLayer> {
        let caches = self.plan.caches.opened.get_or_init(|| self.open_caches()).await;
        for (place, cache) in caches.iter().filter(|(_, cache)| cache.has(key)) {
            match report.following(|progress| async move { cache.layer(key, &progress).await }).await {
                Ok(layer) => return Some(layer),
                Err(error) => {
                    warn(self.reporter, format!("CacheImport: a step of {place} is not used: {}", error.chain())).await
                }
            }
        }
        None
    }
}

impl Exporter<'_> {
    /// Writes the caches. Returns the descriptor of one in a directory, which the client adds to its list.
    pub(crate) async fn write_caches(&self, built: &Built) -> Result<Option<String>, BuildFailure> {
        let exports = self.results.first().map(|result| &result.plan.caches.options.exports[..]).unwrap_or_default();
        let mut descriptor = None;
        for export in exports.iter().filter(|export| export.place != CachePlace::Inline) {
            let name = format!("exporting cache to {}", export.place);
            let report = StepReport::internal(self.reporter, &self.shared.numbers, &name).await;
            let mut written = self.write_cache(export, built, &report).await;
            if let (Err(failure), true) = (&written, export.ignores_errors) {
                warn(self.reporter, format!("CacheExport: {} was not written: {failure}", export.place)).await;
                written = Ok(None);
            }
            descriptor = report.end(false, written).await?.or(descriptor);
        }
        Ok(descriptor)
    }

    async fn write_cache(
        &self,
        export: &CacheExport,
        built: &Built,
        report: &StepReport,
    ) -> Result<Option<String>, BuildFailure> {
        let selected = self
            .results
            .iter()
            .map(|result| result.plan.caches.steps((!export.has_all_stages).then_some(&result.image.layers)));
        let steps: StepLayers = selected.flatten().collect();
        let bundler = self.bundler();
        let id = built.image.clone();
        let bundle = blocking(move || {
            // If this host has not stored the image, its layers are compressed now.
            let _ = bundler.reuse(&id);
            bundler.steps(&steps)
        })
        .await?;
        match &export.place {
            CachePlace::Registry(name) => self.push(&bundle, name, false, report).await.map(|()| None),
            CachePlace::Directory { path, .. } => {
                for (digest, file) in bundle.files()? {
                    self.client.store_blob(path, digest, &file).await?;
                }
                Ok(Some(bundle.descriptor()))
            }
            CachePlace::Inline => Ok(None),
        }
    }
}
