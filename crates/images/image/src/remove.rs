//! `docker rmi`: removes names, and images with their last name.

use skep_types::host::Removed;
use skep_types::reference::Reference;

use crate::error::{ImageError, Result};
use crate::index::{Index, Prefer, familiar_full, full_tag, short};
use crate::store::ImageStore;

/// Returns the containers of an image, and whether each is running.
type Users<'a> = &'a dyn Fn(&str) -> Vec<(String, bool)>;

/// Conditions of a removal.
#[derive(Clone, Copy)]
struct Removal<'a> {
    /// Images that may lose the name. Empty means all.
    only: &'a [String],
    force: bool,
    users: Users<'a>,
    prefer: Prefer<'a>,
}

impl ImageStore {
    /// Removes a name, and the image with its last name. `users` returns the containers of an image and whether each is
    /// running.
    ///
    /// # Errors
    /// No image matches. Without `force`: the image is in use, or it has several names and was selected by ID.
    pub fn remove(&self, text: &str, force: bool, users: Users<'_>) -> Result<Vec<Removed>> {
        self.remove_only(text, &[], force, users)
    }

    /// Like [`ImageStore::remove`], for some of the images that have the name for different platforms. The others keep it.
    /// `only` contains the IDs of these images; empty means all.
    ///
    /// # Errors
    /// As for [`ImageStore::remove`], or none of the images has the name.
    pub fn remove_only(&self, text: &str, only: &[String], force: bool, users: Users<'_>) -> Result<Vec<Removed>> {
        let removal = Removal { only, force, users, prefer: &|id| self.is_native(id) };
        let mut out = self.change(|index| remove(index, text, removal))?;
        if out.iter().any(|removed| matches!(removed, Removed::Deleted(_))) {
            out.extend(self.collect()?.into_iter().map(Removed::Deleted));
        }
        Ok(out)
    }
}

fn remove(index: &mut Index, text: &str, removal: Removal<'_>) -> Result<Vec<Removed>> {
    index.removed.retain(|id, _| !(removal.users)(id).is_empty());
    let id = index.find(text)?;
    match index.name_in(text) {
        Some(name) => remove_name(index, &id, &name, removal),
        None if removal.only.is_empty() || removal.only.contains(&id) => remove_image(index, id, removal),
        None => Err(ImageError::NoSuchImage(text.to_owned())),
    }
}

fn remove_name(index: &mut Index, id: &str, name: &Reference, removal: Removal<'_>) -> Result<Vec<Removed>> {
    let Removal { only, force, users, prefer } = removal;
    let (full, shown) = (full_tag(name), name.to_string());
    let all = if name.digest.is_some() { vec![id.to_owned()] } else { index.tagged(&full) };
    let chosen: Vec<&String> = all.iter().filter(|id| only.is_empty() || only.contains(id)).collect();
    if chosen.is_empty() {
        return Err(ImageError::NoSuchImage(shown));
    }
    for id in &chosen {
        let (tags, digests) = index.names(id);
        let is_last = tags.len() + usize::from(tags.is_empty()) * digests.len() <= 1;
        if is_last
            && !force
            && let Some((container, _)) = users(id).first()
        {
            let why = format!("container {} is using its referenced image {}", short(container), short(id));
            let id = format!("repository reference \"{shown}\"");
            return Err(ImageError::Conflict { what: "remove", id, must: "must force", why });
        }
    }
    let is_unused = |index: &Index, id: &String| {
        let (tags, digests) = index.names(id);
        tags.is_empty() && digests.is_empty() && users(id).is_empty()
    };
    let (mut out, repository) = (Vec::new(), name.name());
    if chosen.len() < all.len() {
        for id in chosen {
            // The digest references of this repository go with the image's last tag.
            let is_elsewhere = index.digests.iter().any(|(full, v)| v == id && !is_in(full, &repository));
            if index.names(id).0.len() <= 1 && !is_elsewhere && users(id).is_empty() {
                out.extend(delete(index, id, prefer));
            } else {
                index.untag(&full, id, prefer);
                out.push(Removed::Untagged(shown.clone()));
            }
        }
        return Ok(out);
    }
    let removed = match &name.digest {
        Some(digest) => index.digests.remove(&format!("{repository}@{digest}")),
        None => {
            index.variants.remove(&full);
            index.tags.remove(&full)
        }
    };
    out.extend(removed.map(|_| Removed::Untagged(shown)));
    // The digest references of a repository are removed with its last tag.
    if name.digest.is_none() && !index.tags.iter().any(|(full, v)| *v == id && is_in(full, &repository)) {
        let unused = index.digests.extract_if(.., |full, v| *v == id && is_in(full, &repository));
        out.extend(unused.map(|(full, _)| Removed::Untagged(familiar_full(&full))));
    }
    for id in &all {
        if is_unused(index, id) {
            out.extend(delete(index, id, prefer));
        }
    }
    Ok(out)
}

fn remove_image(index: &mut Index, id: String, removal: Removal<'_>) -> Result<Vec<Removed>> {
    let Removal { force, users, prefer, .. } = removal;
    let refuse = |must, why: String| Err(ImageError::Conflict { what: "delete", id: short(&id), must, why });
    if let Some((container, running)) = users(&id).iter().find(|(_, running)| *running || !force) {
        let state = if *running { "running" } else { "stopped" };
        let must = if *running { "cannot be forced" } else { "must be forced" };
        return refuse(must, format!("image is being used by {state} container {}", short(container)));
    }
    if index.names(&id).0.len() > 1 && !force {
        return refuse("must be forced", "image is referenced in multiple repositories".to_owned());
    }
    // As in Docker, stopped containers keep the layers and can be started again.
    let kept = index.images.get(&id).filter(|_| !users(&id).is_empty()).cloned();
    index.removed.extend(kept.map(|image| (id.clone(), image)));
    Ok(delete(index, &id, prefer))
}

/// Removes an image. Returns its ID, and the names that no other image has.
fn delete(index: &mut Index, id: &str, prefer: Prefer<'_>) -> Vec<Removed> {
    let (tags, digests) = index.names(id);
    index.forget(id, prefer);
    let lost = tags.into_iter().chain(digests).filter(|name| index.find(name).is_err());
    lost.map(Removed::Untagged).chain([Removed::Deleted(id.to_owned())]).collect()
}

/// True if a full tag or digest reference belongs to a repository.
fn is_in(full: &str, repository: &str) -> bool {
    full.strip_prefix(repository).is_some_and(|rest| rest.starts_with('@') || (rest.starts_with(':') && !rest.contains('/')))
}

#[cfg(test)]
mod tests;
