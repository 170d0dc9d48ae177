//! The outputs of a build: images on this host, in registries or in archives, and files.

use std::sync::{Arc, OnceLock};

use skep_host_api::reach::FileSelection;
use skep_image::{Bundler, ImageBundle, ImageParts};
use skep_types::host::RegistryAuth;
use skep_types::reference::Reference;

use crate::builder::BuildPlan;
use crate::client::{BuildClient, FileSink};
use crate::order::{BuildFailure, BuildResultUse, Built, Push};
use crate::report::{Reporter, StepReport, warn};
use crate::shared::BuilderState;
use crate::workshop::{CopyJob, ReadTree, WriteTarget, blocking};

/// The result of a build for one platform.
pub(crate) struct PlatformResult<'a> {
    pub(crate) plan: &'a BuildPlan,
    pub(crate) image: ImageParts,
}

/// A build whose steps have run.
pub(crate) struct Exporter<'a> {
    pub(crate) shared: &'a BuilderState,
    pub(crate) client: &'a Arc<dyn BuildClient>,
    pub(crate) reporter: &'a Reporter,
    pub(crate) results: Vec<PlatformResult<'a>>,
    /// Most builds need none.
    pub(crate) bundler: OnceLock<Arc<Bundler>>,
}

/// Returns the client's credentials for the registry of an image.
pub(crate) async fn credentials(client: &Arc<dyn BuildClient>, name: &str) -> Result<RegistryAuth, BuildFailure> {
    let name = Reference::parse(name).map_err(|e| BuildFailure::invalid(format!("invalid name {name:?}: {e}")))?;
    client.credentials(&name.registry).await
}

impl Exporter<'_> {
    /// Creates the outputs, and then the caches.
    pub(crate) async fn run(&self, outputs: Vec<BuildResultUse>) -> Result<Built, BuildFailure> {
        let mut built = Built::default();
        let mut has_image = false;
        for (position, output) in outputs.into_iter().enumerate() {
            let is_image = matches!(output, BuildResultUse::Image { .. });
            let name = if is_image { "exporting to image" } else { "exporting to client" };
            let report = StepReport::internal(self.reporter, &self.shared.numbers, name).await;
            let exported = match output {
                BuildResultUse::Image { names, push } => self.image(names, push, &report).await.map(Some),
                BuildResultUse::Archive { names } => self.archive(names, position).await.map(Some),
                BuildResultUse::Files(sink) => self.files(sink, position).await.map(|()| None),
            };
            if let Some(new) = report.end(false, exported).await? {
                // Clients look for the digest on this host, or in the registry. That of an archive is in neither.
                let is_better = built.image.is_empty() || (is_image && (!has_image || new.digest.is_some()));
                built = if is_better { new } else { built };
                has_image |= is_image;
            }
        }
        Ok(Built { cache: self.write_caches(&built).await?, ..built })
    }

    pub(crate) fn bundler(&self) -> Arc<Bundler> {
        Arc::clone(self.bundler.get_or_init(|| Arc::new(Bundler::new(&self.shared.workshop.store))))
    }

    async fn bundle(&self) -> Result<Arc<ImageBundle>, BuildFailure> {
        let bundler = self.bundler();
        let parts = Vec::from_iter(self.results.iter().map(|result| result.image.clone()));
        blocking(move || bundler.images(&parts)).await.map(Arc::new)
    }

    pub(crate) async fn push(
        &self,
        bundle: &ImageBundle,
        name: &str,
        by_digest: bool,
        report: &StepReport,
    ) -> Result<(), BuildFailure> {
        let auth = credentials(self.client, name).await?;
        Ok(report.following(|progress| async move { bundle.push(name, by_digest, &auth, &progress).await }).await?)
    }

    async fn image(&self, names: Vec<String>, push: Push, report: &StepReport) -> Result<Built, BuildFailure> {
        let workshop = &self.shared.workshop;
        let pushed = if push == Push::No { &[] } else { &names[..] };
        let mut built = Built::default();
        if let ([only], Push::No | Push::Tags) = (&self.results[..], push)
            && only.image.attestation.is_none()
        {
            // Its layers are not compressed until a push needs that.
            built.image = workshop.assemble(only.image.clone(), names.clone()).await?;
            for name in pushed {
                let auth = credentials(self.client, name).await?;
                let pushing = |progress| async move { workshop.store.push(name, &auth, &progress).await };
                built.digest = Some(report.following(pushing).await?);
            }
        } else {
            let bundle = self.bundle().await?;
            bundle.id().clone_into(&mut built.image);
            if push != Push::Digest {
                workshop.keep_bundle(Arc::clone(&bundle), names.clone()).await?;
            }
            for name in pushed {
                self.push(&bundle, name, push == Push::Digest, report).await?;
                built.digest = Some(bundle.digest().to_owned());
            }
        }
        pushed.iter().for_each(|name| workshop.store.publish(&*workshop.events, "push", name, name));
        Ok(built)
    }

    async fn archive(&self, names: Vec<String>, position: usize) -> Result<Built, BuildFailure> {
        let bundle = self.bundle().await?;
        let built = Built { image: bundle.id().to_owned(), digest: Some(bundle.digest().to_owned()), cache: None };
        let scratch = self.shared.scratches.make()?;
        let path = scratch.path().join("image.tar");
        let file =
            std::fs::File::create(&path).map_err(|e| BuildFailure::new(format!("create the archive of the image: {e}")))?;
        blocking(move || bundle.write(&names, std::io::BufWriter::new(file))).await?;
        self.client.send(&path, FileSink::File, position).await.map(|()| built)
    }

    /// The files of several platforms get a directory for each, such as `linux_amd64`.
    async fn files(&self, sink: FileSink, position: usize) -> Result<(), BuildFailure> {
        let provenance = self.results.first().and_then(|result| result.plan.provenance.options.as_ref());
        if provenance.is_some_and(|options| !options.is_inline_only) {
            warn(self.reporter, "Provenance: outputs of files get no attestation: use type=oci".to_owned()).await;
        }
        let scratch = self.shared.scratches.make()?;
        let out = scratch.sub("files")?;
        for (number, PlatformResult { plan, image }) in self.results.iter().enumerate() {
            let target = match self.results.len() {
                1 => "/".to_owned(),
                _ => format!("/{}/", plan.graph.platform.to_string().replace('/', "_")),
            };
            let sources = vec![(ReadTree::Layers(image.layers.clone()), FileSelection::default())];
            let job = CopyJob { sources, target, ..CopyJob::default() };
            self.shared
                .workshop
                .copy(job, WriteTarget::Directory(out.clone()), scratch.sub(&format!("mounts{number}"))?)
                .await?;
        }
        self.client.send(&out, sink, position).await
    }
}
