//! Requests secrets from drivers when a task needs them. They are sent to the task's node and never stored. A driver
//! that hangs does not block the session.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_state::Store;
use skep_types::file::{FileKind, SecretDriverRequest, SecretDriverResponse};
use skep_types::{FileId, TaskId};

use super::assignments;
use crate::shared::Shared;

/// Maximum number of concurrent requests per manager. Drivers are asked for each task individually, and a service may
/// have thousands.
pub(crate) const MAX_SECRET_REQUESTS: usize = 16;
/// Timeout of a request; shorter than the time that an agent waits.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Provides secrets that are stored outside of the cluster.
#[async_trait]
pub trait SecretDrivers: Send + Sync + 'static {
    /// Requests a secret.
    ///
    /// # Errors
    /// A message that names the driver and says what to do.
    async fn secret(&self, ask: SecretDriverRequest) -> Result<SecretDriverResponse, String>;
}

/// The result of a request.
pub(super) type SecretAnswer = ((TaskId, FileId), Result<SecretDriverResponse, String>);

/// Requests the secret of a task from its driver.
pub(super) async fn request(shared: Arc<Shared>, store: Arc<Store>, pair: (TaskId, FileId)) -> SecretAnswer {
    let Some(ask) = assignments::ask(&store, pair.0, pair.1) else {
        return (pair, Err("the secret no longer exists".to_owned()));
    };
    let (driver, name) = (ask.driver.clone(), ask.name.clone());
    let fail = |why: &str| format!("secret {name}: {why}");
    let Some(drivers) = shared.config.secrets.clone() else {
        return (pair, Err(fail(&format!("the secret driver {driver} is not installed on this manager"))));
    };
    let timeout_text =
        || fail(&format!("the secret driver {driver} did not answer within {} s: check its plugin", TIMEOUT.as_secs()));
    let work = async {
        // The semaphore is never closed.
        let _turn = shared.secret_requests.acquire().await;
        drivers.secret(ask).await
    };
    let answer = match tokio::time::timeout(TIMEOUT, work).await {
        Ok(answer) => answer.map_err(|why| fail(&why)).and_then(|a| check_size(a, &driver).map_err(|why| fail(&why))),
        Err(_) => Err(timeout_text()),
    };
    if let Err(why) = &answer {
        tracing::warn!(task = %pair.0, %driver, "{why}");
    }
    (pair, answer)
}

/// Checks the size limit, which is the same as for other secrets.
fn check_size(answer: SecretDriverResponse, driver: &str) -> Result<SecretDriverResponse, String> {
    let (bytes, limit) = (answer.data.0.len(), FileKind::Secret.limit());
    if (1..limit).contains(&bytes) {
        return Ok(answer);
    }
    Err(format!(
        "the secret driver {driver} returned {bytes} bytes: a secret must be larger than 0 and less than {limit} bytes"
    ))
}
