//! Reads Dockerfiles for queries that need no build (`docker build --call`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use skep_dockerfile::{BaseImage, BaseReference, BuildRequest, Dockerfile, Fault, NamedContext};

use crate::builder::Builder;
use crate::client::BuildClient;
use crate::contexts::Contexts;
use crate::images::describe;
use crate::order::{BuildFailure, Order};
use crate::report::Reporter;

/// Prefix of the images that stand for other targets. No name of an image has this form.
const UNBUILT: &str = "target://";

/// Returns the context for the result of another target of bake. For queries, clients do not plan that target, so it counts as an image that is
/// not available.
#[must_use]
pub fn unbuilt_target(name: &str) -> NamedContext {
    NamedContext::Image(format!("{UNBUILT}{name}"))
}

impl Builder {
    /// Returns the Dockerfile of an order, and the order's request with the patterns of `.dockerignore`.
    ///
    /// # Errors
    /// The Dockerfile is missing.
    pub async fn examine(
        &self,
        order: Order,
        client: Arc<dyn BuildClient>,
        reporter: &Reporter,
    ) -> Result<(Vec<u8>, BuildRequest), BuildFailure> {
        let contexts = Contexts::of(&order, client);
        let place = (order.dockerfile_context.as_str(), order.dockerfile.as_str());
        let (text, ignored) = self.load(&contexts, place, reporter).await?;
        Ok((text, BuildRequest { ignored, ..order.request }))
    }

    /// Returns the settings of base images, without their files. Images that are not available are left out, so that queries
    /// also work without a registry. `all` is for checks, which may include all stages.
    ///
    /// # Errors
    /// An instruction is invalid with these options.
    pub async fn describe(
        &self,
        dockerfile: &Dockerfile,
        request: &BuildRequest,
        all: bool,
        client: &Arc<dyn BuildClient>,
        reporter: &Reporter,
    ) -> Result<BTreeMap<BaseReference, BaseImage>, Fault> {
        let (mut known, mut asked) = (BTreeMap::new(), BTreeSet::new());
        loop {
            let needed = if all { dockerfile.checked_bases(request, &known)? } else { dockerfile.bases(request, &known)? };
            let images = needed.into_iter().map(|needed| needed.base).filter(|base| !base.reference.starts_with(UNBUILT));
            let new: Vec<BaseReference> = images.filter(|base| asked.insert(base.clone())).collect();
            if new.is_empty() {
                return Ok(known);
            }
            let found = new.into_iter().map(|base| async move {
                let image = describe(&self.shared, client, reporter, &base).await;
                image.map(|image| (base, image))
            });
            known.extend(join_all(found).await.into_iter().flatten());
        }
    }
}
