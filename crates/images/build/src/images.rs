//! Looks up base images, and pulls those that this host does not have.

use std::sync::Arc;

use skep_dockerfile::{BaseImage, BaseReference, NeededImage, Platform};
use skep_types::reference::{InvalidReference, Reference};

use crate::client::BuildClient;
use crate::order::BuildFailure;
use crate::report::{Reporter, StepReport};
use crate::shared::BuilderState;
use crate::workshop::LocalImage;

/// Returns the complete name of an image for clients. An image can also be given by its ID.
fn shown(base: &BaseReference, name: &Result<Reference, InvalidReference>) -> String {
    match name {
        Ok(name) => format!("{}{}", name.name(), name.to_string().trim_start_matches(&name.familiar_name())),
        Err(_) => base.reference.clone(),
    }
}

/// Returns the settings of an image. Downloads no files. Returns `None` if neither the host nor a registry has the image.
pub(crate) async fn describe(
    shared: &BuilderState,
    client: &Arc<dyn BuildClient>,
    reporter: &Reporter,
    base: &BaseReference,
) -> Option<BaseImage> {
    let name = Reference::parse(&base.reference).map(Reference::with_default_tag);
    let text = format!("[internal] load metadata for {}", shown(base, &name));
    let report = StepReport::internal(reporter, &shared.numbers, &text).await;
    let found = async {
        if let Some(image) = shared.workshop.image(base).await? {
            return Ok(image.base);
        }
        let name =
            name.map_err(|e| BuildFailure::invalid(format!("failed to parse the image name {:?}: {e}", base.reference)))?;
        shared.workshop.describe(base, client.credentials(&name.registry).await?).await
    };
    let found = found.await;
    report.end(false, found).await.ok()
}

/// Adds the instruction to the failure to get an image. A misspelled stage in `--from` counts as an image, and Docker's two builders have
/// their own texts for that.
pub(crate) fn unavailable(mut failure: BuildFailure, needed: &NeededImage, is_classic: bool) -> BuildFailure {
    let name = &needed.base.reference;
    if needed.is_source && is_classic {
        failure.message = format!("invalid from flag value {name}: {}", failure.message);
    } else if needed.is_source {
        let shown = shown(&needed.base, &Reference::parse(name).map(Reference::with_default_tag));
        failure.message = format!("{name}: failed to resolve source metadata for {shown}: {}", failure.message);
    }
    failure.at(Some(needed.lines))
}

/// Applies the client's source policies to an image.
async fn permitted(client: &Arc<dyn BuildClient>, base: &BaseReference) -> Result<BaseReference, BuildFailure> {
    const SCHEME: &str = "docker-image://";
    let name = Reference::parse(&base.reference).map(Reference::with_default_tag);
    let replaced = client.permit(&format!("{SCHEME}{}", shown(base, &name))).await?;
    let Some(replaced) = replaced else { return Ok(base.clone()) };
    let reference = replaced.strip_prefix(SCHEME).ok_or_else(|| {
        BuildFailure::new(format!(
            "the source policy replaces the image {} by {replaced}, which is not an image",
            base.reference
        ))
    })?;
    Ok(BaseReference { reference: reference.to_owned(), ..base.clone() })
}

/// Returns an image. `pull` looks for a newer version, even if the host has the image.
pub(crate) async fn resolve(
    shared: &BuilderState,
    client: &Arc<dyn BuildClient>,
    reporter: &Reporter,
    base: &BaseReference,
    pull: bool,
) -> Result<LocalImage, BuildFailure> {
    let base = &permitted(client, base).await?;
    let name = Reference::parse(&base.reference).map(Reference::with_default_tag);
    let shown = shown(base, &name);
    let report = StepReport::internal(reporter, &shared.numbers, &format!("[internal] load metadata for {shown}")).await;
    let found = async {
        if !pull && let Some(image) = shared.workshop.image(base).await? {
            return Ok(image);
        }
        let name =
            name.map_err(|e| BuildFailure::invalid(format!("failed to parse the image name {:?}: {e}", base.reference)))?;
        // Several builds of a project often start with the same image.
        let _turn = shared.turn(&format!("pull {shown} {:?}", base.platform)).await;
        if !pull && let Some(image) = shared.workshop.image(base).await? {
            return Ok(image);
        }
        let auth = client.credentials(&name.registry).await?;
        let pulled = report.following(|progress| shared.workshop.pull(base, auth, progress)).await;
        let any = BaseReference { platform: Platform::default(), ..base.clone() };
        let reference = match pulled {
            Ok(id) => id,
            Err(mut e) => {
                if shared.workshop.image(base).await?.is_none()
                    && let Some(LocalImage { base: BaseImage { platform, .. }, .. }) = shared.workshop.image(&any).await?
                {
                    let has = format!("{}/{}", platform.os, platform.architecture);
                    e.message = format!("{}. This host has {shown} only for {has}: add --platform {has} to use it", e.message);
                }
                return Err(e);
            }
        };
        // Some registries have an image for one platform only. As in Docker, it is used for all.
        let missing = || BuildFailure::new(format!("the image {shown} disappeared after it was pulled"));
        shared.workshop.image(&BaseReference { reference, ..any }).await?.ok_or_else(missing)
    };
    let found = found.await;
    report.end(false, found).await
}
