//! Gets the image of a task before it comes to this host with its volumes.

use std::sync::{Arc, Mutex};

use skep_engine::error::Result;
use skep_engine_api::{TaskImages, decode_auth};
use skep_types::moving::{ImageOrder, OrderState};
use skep_types::sync::lock;

/// State of the task's image. `None` until it is requested.
#[derive(Debug, Default)]
pub(crate) struct ImageFetch(Mutex<Option<OrderState>>);

impl ImageFetch {
    /// Gets the image in the background. A failure is reported once, and the next call tries again.
    pub(crate) fn work(self: &Arc<Self>, images: &Arc<dyn TaskImages>, order: ImageOrder) -> OrderState {
        let mut state = lock(&self.0);
        if let Some(failed) = state.take_if(|state| matches!(state, OrderState::Failed(_))) {
            return failed;
        }
        let begin = || {
            let (fetch, images) = (Arc::clone(self), Arc::clone(images));
            tokio::spawn(async move {
                let result = load(&*images, &order).await;
                *lock(&fetch.0) = Some(result.map_or_else(|e| OrderState::Failed(e.message), |()| OrderState::Complete));
            });
            OrderState::Working
        };
        state.get_or_insert_with(begin).clone()
    }

    /// Returns the state of the last attempt.
    pub(crate) fn state(&self) -> OrderState {
        lock(&self.0).clone().unwrap_or_default()
    }

    /// True until the last attempt has ended.
    pub(crate) fn is_loading(&self) -> bool {
        self.state() == OrderState::Working
    }
}

async fn load(images: &dyn TaskImages, order: &ImageOrder) -> Result<()> {
    let auth = || order.registry_auth.as_deref().map(decode_auth).unwrap_or_default();
    match &order.pin {
        Some(pin) => images.obtain(pin, &order.image, auth()).await,
        // A volume that no service uses moves without an image.
        None if order.image.is_empty() || images.has(&order.image) => Ok(()),
        None => images.pull(&order.image, auth()).await,
    }
}
