//! Requests decisions about API calls from authorization plugins.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use serde_json::Value;

use super::{AUTHORIZATION, Plugins};
use crate::error::{Code, EngineError, Result, internal};

/// Timeout for a plugin. Clients wait for it with each request.
const LIMIT: Duration = Duration::from_secs(30);

impl Plugins {
    /// Requests a plugin's decision whether a request may be executed, or a response returned.
    ///
    /// # Errors
    /// 403 with Docker's text if the plugin denies it, 500 if the plugin fails or does not exist.
    #[boxed]
    pub async fn authorize(&self, name: &str, call: &str, question: &Value) -> Result<()> {
        let failed = |why: &str| internal(&format!("plugin {name} failed with error"), why);
        let who = (name, AUTHORIZATION, "authorization");
        // Docker's text names the plugin only once.
        let prefix = format!("authorization plugin {name}: ");
        let cause = |text: &str| failed(text.strip_prefix(&prefix).unwrap_or(text));
        let answer = self.call(who, call, question, LIMIT).await.map_err(|fault| cause(fault.text()))?;
        if answer["Allow"] == true {
            return Ok(());
        }
        let reason = answer["Msg"].as_str().unwrap_or_default();
        Err(EngineError::new(Code::PermissionDenied, format!("authorization denied by plugin {name}: {reason}")))
    }
}
