//! Calls plugins through HTTP on a socket, with Docker's protocol for legacy plugins. Each call has a timeout, so a
//! plugin that hangs cannot block the daemon. Errors name the plugin.

mod authorize;
mod discovery;
mod network;
mod secret;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use skep_http::{HttpResponse, LIMIT};

pub use discovery::PluginDirs;
use discovery::PluginLocation;

use crate::error::{Code, EngineError};

/// Interface name of volume drivers.
const VOLUMES: &str = "VolumeDriver";
/// Interface name of authorization plugins.
const AUTHORIZATION: &str = "authz";
/// Interface name of secret drivers, in any case.
const SECRETS: &str = "secretprovider";
/// Media type of requests and responses.
const FORM: &str = "application/vnd.docker.plugins.v1.2+json";
/// Time for a plugin to start, as in Docker.
const START_LIMIT: Duration = Duration::from_secs(30);
/// Interval between searches for a plugin that a container needs.
const POLL: Duration = Duration::from_millis(250);
/// Interval between searches for new plugins.
const PERIOD: Duration = Duration::from_secs(5);

/// Reason why a call failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PluginFault {
    /// The plugin does not exist.
    Missing(String),
    /// The plugin is unreachable, hangs, or sends invalid responses. It may or may not have executed the call.
    Broken(String),
    /// The plugin does not support the call.
    Unknown(String),
    /// The plugin returned an error.
    Refused(String),
}

impl PluginFault {
    pub(crate) fn text(&self) -> &str {
        let (Self::Missing(text) | Self::Broken(text) | Self::Unknown(text) | Self::Refused(text)) = self;
        text
    }

    /// Converts to an error for clients: the operation and its cause.
    pub(crate) fn error(&self, what: &str) -> EngineError {
        let code = if matches!(self, Self::Missing(_)) { Code::NotFound } else { Code::Internal };
        EngineError::new(code, format!("{what}: {}", self.text()))
    }
}

/// A plugin that was activated.
#[derive(Debug, Clone)]
struct ActivatedPlugin {
    location: PluginLocation,
    implements: Vec<String>,
}

/// The plugins of this host.
#[derive(Debug, Default)]
pub struct Plugins {
    dirs: PluginDirs,
    known: Mutex<BTreeMap<String, ActivatedPlugin>>,
    /// Plugins with an activation in progress.
    probed: Mutex<BTreeSet<String>>,
}

#[derive(Deserialize)]
struct Manifest {
    #[serde(rename = "Implements", default)]
    implements: Vec<String>,
}

impl Plugins {
    /// Creates an instance for the given directories.
    #[must_use]
    pub fn new(dirs: PluginDirs) -> Self {
        Self { dirs, ..Self::default() }
    }

    fn named(&self, kind: &str) -> Vec<String> {
        let known = crate::lock(&self.known);
        let has = |k: &ActivatedPlugin| k.implements.iter().any(|i| i.eq_ignore_ascii_case(kind));
        known.iter().filter(|(_, k)| has(k)).map(|(name, _)| name.clone()).collect()
    }

    /// Lists the volume drivers found by the last search.
    #[must_use]
    pub fn volume_drivers(&self) -> Vec<String> {
        self.named(VOLUMES)
    }

    /// Searches for plugins regularly, so that the host's capabilities are known in advance.
    pub(crate) async fn watch(plugins: Weak<Self>) {
        let mut tick = tokio::time::interval(PERIOD);
        loop {
            tick.tick().await;
            let Some(all) = plugins.upgrade() else { return };
            let names = all.dirs.names();
            crate::lock(&all.known).retain(|name, _| names.contains(name));
            for name in names {
                // Each plugin has its own task, so one that hangs does not delay the others.
                if crate::lock(&all.probed).insert(name.clone()) {
                    let all = Arc::clone(&all);
                    tokio::spawn(async move {
                        all.probe(&name).await;
                        crate::lock(&all.probed).remove(&name);
                    });
                }
            }
        }
    }

    /// Activates a plugin and records what it implements.
    async fn probe(&self, name: &str) {
        let before = crate::lock(&self.known).contains_key(name);
        let found = match self.dirs.find(name) {
            Ok(found) => found,
            Err(why) => return tracing::debug!(plugin = name, why, "invalid plugin specification"),
        };
        let Some(location) = found else { return };
        // Activate the plugin each time: its process may have ended although the socket exists, or another plugin may
        // have taken its place.
        match activate(name, &location).await {
            Ok(implements) => {
                if !before {
                    tracing::info!(plugin = name, at = location.shown(), ?implements, "plugin found");
                }
                crate::lock(&self.known).insert(name.to_owned(), ActivatedPlugin { location, implements });
            }
            Err(why) => {
                if crate::lock(&self.known).remove(name).is_some() {
                    tracing::warn!(plugin = name, why = why.text(), "plugin is no longer available");
                }
            }
        }
    }

    /// Waits until a plugin exists, but not longer than [`START_LIMIT`].
    async fn wait_for(&self, name: &str) {
        let found = async {
            while matches!(self.dirs.find(name), Ok(None)) {
                tokio::time::sleep(POLL).await;
            }
        };
        // The next call returns an error that names the plugin.
        let _ = tokio::time::timeout(START_LIMIT, found).await;
    }

    /// Finds a plugin that implements an interface.
    async fn find(&self, name: &str, kind: &str, word: &str) -> Result<PluginLocation, PluginFault> {
        let missing = |why: &str| PluginFault::Missing(format!("error looking up {word} plugin {name}: {why}"));
        let location = self.dirs.find(name).map_err(|why| missing(&why))?;
        let location = location.ok_or_else(|| {
            let sockets = self.dirs.sockets.display();
            missing(&format!("plugin \"{name}\" not found. Start the plugin, which creates the socket {sockets}/{name}.sock"))
        })?;
        let known = crate::lock(&self.known).get(name).filter(|k| k.location == location).cloned();
        let implements = match known {
            Some(known) => known.implements,
            None => {
                let implements = activate(name, &location).await?;
                let new = ActivatedPlugin { location: location.clone(), implements: implements.clone() };
                crate::lock(&self.known).insert(name.to_owned(), new);
                implements
            }
        };
        if implements.iter().any(|i| i.eq_ignore_ascii_case(kind)) {
            return Ok(location);
        }
        Err(missing(&format!("plugin \"{name}\" does not implement {kind}, but {}", implements.join(", "))))
    }

    /// Calls a plugin and returns its response.
    async fn call(
        &self,
        (name, kind, word): (&str, &str, &str),
        call: &str,
        body: &Value,
        limit: Duration,
    ) -> Result<Value, PluginFault> {
        let location = self.find(name, kind, word).await?;
        let answer = post(&location, call, body, limit).await.map_err(|e| broken(name, &location, call, &e))?;
        // Plugins may answer calls without a result with `null`.
        // Like Docker, read only the first value: some plugins write a second one after an error.
        let response = match serde_json::Deserializer::from_slice(&answer.body).into_iter().next() {
            Some(Ok(Value::Null)) => json!({}),
            Some(Ok(value)) => value,
            _ => Value::Null,
        };
        let refusal = ["Err", "err"].iter().find_map(|k| response[*k].as_str()).filter(|t| !t.is_empty());
        let fail = |why: &str| format!("{word} plugin {name}: {call}: {why}");
        match (answer.status, refusal) {
            (StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED, _) => {
                Err(PluginFault::Unknown(fail("the plugin does not support this call")))
            }
            (_, Some(why)) => Err(PluginFault::Refused(fail(why))),
            (status, None) if !status.is_success() => Err(PluginFault::Refused(fail(&answer.words()))),
            _ if response.is_object() => Ok(response),
            _ => Err(PluginFault::Broken(fail("the response is not a JSON object. Check whether this is a Docker plugin"))),
        }
    }
}

async fn post(location: &PluginLocation, call: &str, body: &Value, limit: Duration) -> std::io::Result<HttpResponse> {
    let request =
        Request::builder().method(Method::POST).uri(format!("/{call}")).header(ACCEPT, FORM).header(CONTENT_TYPE, FORM);
    let request = request.body(Full::new(Bytes::from(body.to_string()))).map_err(std::io::Error::other)?;
    location.client().within(limit).ask(request).await
}

fn broken(name: &str, location: &PluginLocation, call: &str, e: &std::io::Error) -> PluginFault {
    let remedy = if e.kind() == std::io::ErrorKind::TimedOut {
        "Check the plugin's log, and restart it"
    } else {
        "Restart the plugin, or delete its file if it is no longer installed"
    };
    PluginFault::Broken(format!("plugin {name} at {} does not respond to {call} ({e}). {remedy}", location.shown()))
}

/// Activates a plugin. Returns the interfaces that it implements.
async fn activate(name: &str, location: &PluginLocation) -> Result<Vec<String>, PluginFault> {
    let call = "Plugin.Activate";
    let answer = post(location, call, &json!({}), LIMIT).await.map_err(|e| broken(name, location, call, &e))?;
    let invalid = || {
        let text = format!("plugin {name} at {} is not a Docker plugin: it responded to {call}", location.shown());
        PluginFault::Broken(format!("{text} with {}", answer.words()))
    };
    if !answer.status.is_success() {
        return Err(invalid());
    }
    serde_json::from_slice::<Manifest>(&answer.body).map(|m| m.implements).map_err(|_| invalid())
}

#[cfg(test)]
pub(crate) mod tests;
