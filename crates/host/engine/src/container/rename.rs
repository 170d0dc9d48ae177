//! Renaming containers. The new name is reserved before the old one is released, so the container always has a unique
//! name.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use skep_types::names;

use super::Container;
use crate::error::{Result, conflict, invalid};
use crate::{Engine, uninterrupted};

impl Engine {
    /// Renames a container, also on its networks.
    ///
    /// # Errors
    /// 400 if the name is invalid or unchanged, 404, 409 if the name is in use.
    pub fn rename<'a>(self: &'a Arc<Self>, target: &'a str, new_name: &'a str) -> BoxFuture<'a, Result<()>> {
        let engine = Arc::clone(self);
        let target = target.to_owned();
        let new_name = new_name.to_owned();
        Box::pin(uninterrupted(async move { engine.rename_container(&target, &new_name).await }))
    }

    async fn rename_container(&self, target: &str, new_name: &str) -> Result<()> {
        let container = self.find(target)?;
        let name = new_name.strip_prefix('/').unwrap_or(new_name);
        if name.is_empty() {
            return Err(invalid("Neither old nor new names may be empty"));
        }
        if !names::is_valid(name) {
            return Err(invalid(names::invalid_text(name)));
        }
        let _guard = container.ops.lock().await;
        let old = container.info().name;
        if old == name {
            return Err(invalid("Renaming a container with the same name as its current name"));
        }
        self.take_name(name, &container.id).map_err(|holder| conflict(names::conflict_text(name, &holder)))?;
        if let Err(e) = self.apply_name(&container, name).await {
            if let Err(error) = self.apply_name(&container, &old).await {
                tracing::warn!(container = %container.id, %error, "rename failed, and the old name was not restored everywhere");
            }
            self.release_name(name, &container.id);
            return Err(e);
        }
        self.release_name(&old, &container.id);
        self.container_event(&container, "rename", [("oldName".to_owned(), format!("/{old}"))]);
        Ok(())
    }

    /// Sets the name in the record and on all networks. Continues after an error, so that a full disk does not stop a rollback.
    async fn apply_name(&self, container: &Container, name: &str) -> Result<()> {
        let stored = container.update(true, |r| {
            name.clone_into(&mut r.info.name);
            if let Some(sandbox) = &mut r.sandbox {
                name.clone_into(&mut sandbox.request.name);
            }
        });
        let here = self.net.rename(&container.id, name).await;
        let elsewhere = self.renew_names(container).await;
        stored?;
        here?;
        elsewhere
    }
}
