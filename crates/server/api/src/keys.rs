//! Keys of stacks: `/skep/v1/stack-keys`, and the API as the pipeline with such a key sees it.
//!
//! ```text
//! ssh ─► forced command ─► connect ─► routes ─► the usual handlers ─► backend ─► managers
//!                                       │                               └─ rules, needs (pure)
//!                                       └─► tunnels, fill
//! ```

mod backend;
pub(crate) mod earlier;
mod fill;
mod needs;
mod networks;
mod public_key;
mod retention;
mod routes;
mod rules;
#[cfg(test)]
mod tests;
mod tunnels;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use skep_engine_api::{BuildKit, Builds, Images};
use skep_own_api::access::{KeyBody, KeyView};
use skep_types::clock;
use skep_types::control::{Code, ControlRequest, ControlResponse};
use skep_types::stack_key::{KeyRequest, StackKey, main_of};

use self::backend::KeyBackend;
use self::networks::NoNetworks;
use self::public_key::PublicKey;
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled};
use crate::own::request::typed;
use crate::server::authorize::ClientIdentity;
use crate::server::hijack::{Hijack, relay};
use crate::server::listen::serve_client;
use crate::swarm::cluster::unexpected;
use crate::swarm::{nodes, services};
use crate::{ApiResult, ApiState};

/// Min time between two records of a key's use. Each is a write, and a command opens many connections.
const USE_INTERVAL: Duration = Duration::from_secs(60);
/// Min time between two checks whether the key of a connection still exists. The tables can change much more often.
const REMOVAL_CHECK: Duration = Duration::from_millis(100);
/// Bytes between a connection and its server.
const BUFFER: usize = 256 << 10;

/// The images and the builder of a key.
#[derive(Clone)]
pub struct KeyImages {
    /// Its view of the images.
    pub images: Arc<dyn Images>,
    /// Builds on that view, with their own caches.
    pub builds: Arc<dyn Builds>,
    /// The same for BuildKit's protocol.
    pub buildkit: Arc<dyn BuildKit>,
}

impl std::fmt::Debug for KeyImages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyImages")
    }
}

/// The part of this host in the keys of stacks.
#[async_trait]
pub trait KeyHost: Send + Sync + 'static {
    /// Returns the images of a key.
    ///
    /// # Errors
    /// The directory of its builder cannot be used.
    fn images(&self, key: &StackKey) -> ApiResult<KeyImages>;
    /// Lets the SSH server accept exactly these keys of stacks. Fails if it accepts one of them for other commands.
    async fn authorize(&self, keys: &[StackKey]) -> ApiResult<()>;
}

fn denied(text: String) -> ApiError {
    ApiError::new(Code::PermissionDenied, text)
}

fn host(app: &ApiState) -> Handled<&dyn KeyHost> {
    app.keys.as_deref().ok_or_else(|| denied("this socket does not offer the keys of stacks".to_owned()))
}

async fn all(app: &ApiState) -> Handled<Vec<StackKey>> {
    match app.cluster.call(ControlRequest::GetCluster).await? {
        ControlResponse::Cluster(cluster) => Ok(cluster.stack_keys.clone()),
        other => Err(unexpected(&other)),
    }
}

async fn find(app: &ApiState, id: &str) -> Handled<StackKey> {
    let missing =
        || ApiError::new(Code::NotFound, format!("key {id} not found: an administrator can add it with skep stack key add"));
    all(app).await?.into_iter().find(|key| key.id == id).ok_or_else(missing)
}

async fn shown(app: &ApiState, keys: Vec<StackKey>) -> Handled<Vec<KeyView>> {
    let services = services::fetch(app, ControlRequest::ListServices).await?;
    let nodes: Vec<_> = nodes::fetch(app, ControlRequest::ListNodes).await?.into_iter().map(|view| view.node).collect();
    let view = |key: StackKey| KeyView {
        has_services: services.iter().any(|service| rules::stack_of(&service.spec.labels) == key.stack),
        fingerprint: PublicKey::parse(&key.public_key).map(|public| public.fingerprint()).unwrap_or_default(),
        host_access: rules::host_access(&key, &services, &nodes),
        id: key.id,
        stack: key.stack,
        previews: key.is_for_previews,
        comment: key.comment,
        hosts: key.hosts,
        ports: key.ports,
        created_at: key.created_at.rfc3339(),
        used_at: key.used_at.map(skep_types::Time::rfc3339),
    };
    Ok(keys.into_iter().map(view).collect())
}

/// Lists the keys of stacks.
///
/// - Response: an array of [`skep_own_api::access::KeyView`]
pub(crate) async fn list(State(app): State<ApiState>) -> Handled {
    Ok(Json(shown(&app, all(&app).await?).await?).into_response())
}

/// Accepts a host name in any case and with a final dot.
fn read_host(text: &str) -> Result<String, String> {
    let host = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let is_label =
        |label: &str| (1..64).contains(&label.len()) && label.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-');
    if host.len() > 253 || !host.strip_prefix("*.").unwrap_or(&host).split('.').all(is_label) {
        return Err(format!("invalid host name {text:?}: use one such as shop.example.com or *.example.com"));
    }
    Ok(host)
}

fn read(body: KeyBody) -> Result<StackKey, String> {
    let KeyBody { stack, public_key, previews, hosts, ports } = body;
    let is_plain = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'_');
    if !(1..=50).contains(&stack.len()) || !stack.bytes().all(is_plain) {
        return Err("a stack has a name of at most 50 letters, digits, hyphens and underscores".to_owned());
    }
    if let Some(main) = main_of(&stack) {
        return Err(format!("it has the name of a preview, which the keys of {main} deploy: use --previews {main}"));
    }
    if ports.contains(&0) {
        return Err("invalid port 0: must be between 1 and 65535".to_owned());
    }
    if previews && !ports.is_empty() {
        return Err("previews get free ports: remove --port".to_owned());
    }
    let public = PublicKey::parse(&public_key)?;
    let hosts = hosts.iter().map(|host| read_host(host)).collect::<Result<_, _>>()?;
    let id = public.id();
    let PublicKey { text, comment, .. } = public;
    Ok(StackKey { id, stack, is_for_previews: previews, public_key: text, comment, hosts, ports, ..StackKey::default() })
}

async fn change(app: &ApiState, request: KeyRequest) -> Handled<()> {
    app.cluster.call(ControlRequest::StackKey(request)).await?;
    Ok(())
}

/// Adds an SSH key that may deploy one stack.
///
/// - Request: [`skep_own_api::access::KeyBody`]
/// - Response: 201 with [`skep_own_api::access::KeyView`]
pub(crate) async fn add(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let body: KeyBody = typed(body)?;
    let start = format!("add a key for stack {}", body.stack);
    let key = read(body).map_err(|why| ApiError::invalid(format!("{start}: {why}")))?;
    let is_new = all(&app).await?.iter().all(|other| other.id != key.id);
    change(&app, KeyRequest::Add(Box::new(key.clone()))).await?;
    if let Err(error) = host(&app)?.authorize(&all(&app).await?).await {
        if is_new {
            change(&app, KeyRequest::Remove(key.id)).await?;
        }
        return Err(ApiError::new(error.code, format!("{start}: {}", error.plain())));
    }
    let stored = shown(&app, vec![find(&app, &key.id).await?]).await?;
    Ok((StatusCode::CREATED, Json(stored.first())).into_response())
}

/// Removes the key of a stack. A unique beginning of its ID is enough.
///
/// - Response: 204
pub(crate) async fn remove(State(app): State<ApiState>, Path(id): Path<String>) -> Handled {
    let matching: Vec<String> = all(&app).await?.into_iter().map(|key| key.id).filter(|full| full.starts_with(&id)).collect();
    if matching.len() > 1 {
        return Err(ApiError::invalid(format!("key {id} is ambiguous: use one of {}", matching.join(", "))));
    }
    change(&app, KeyRequest::Remove(matching.into_iter().next().unwrap_or(id))).await?;
    Ok(no_content())
}

/// Completes when the tables of this host no longer have a key, or this host has none.
async fn removal(app: &ApiState, key: &StackKey) {
    let is_same = |other: &StackKey| other.id == key.id && other.created_at == key.created_at;
    loop {
        let seen = app.cluster.moment();
        if app.cluster.info().await.cluster.is_none_or(|cluster| !cluster.stack_keys.iter().any(is_same)) {
            return;
        }
        app.cluster.changed(&seen).await;
        tokio::time::sleep(REMOVAL_CHECK).await;
    }
}

/// Turns the connection into one with the rights of a key. The forced command of the SSH server calls this.
///
/// - Request: a connection upgrade (`Connection: Upgrade`, `Upgrade: tcp`)
/// - Response: 101. The connection then serves the calls of this key
pub(crate) async fn connect(State(app): State<ApiState>, Path(id): Path<String>, mut request: Request) -> Handled {
    let hijack = Hijack::for_tunnel(&mut request)?;
    let key = find(&app, &id).await?;
    if key.used_at.is_none_or(|at| clock::now().since(at) >= USE_INTERVAL) {
        change(&app, KeyRequest::Use(id)).await?;
    }
    let KeyImages { images, builds, buildkit } = host(&app)?.images(&key)?;
    let backend = Arc::new(KeyBackend::new(Arc::clone(&app.cluster), key.clone()));
    let own = ApiState {
        images,
        builds,
        buildkit,
        networks: Arc::new(NoNetworks),
        cluster: Arc::clone(&backend) as _,
        keys: None,
        routes: routes::router,
        ..app.clone()
    };
    let router = own.router().layer(Extension(backend));
    let client = ClientIdentity { user: key.name(), method: "key", ..ClientIdentity::default() };
    let (response, opening) = hijack.accept(true);
    tokio::spawn(async move {
        let Some(connection) = opening.await else { return };
        // Streams take over the inner connection, so only this relay can end them.
        let (near, far) = tokio::io::duplex(BUFFER);
        tokio::spawn(serve_client(far, router, own, client));
        tokio::select! {
            _ = relay(connection, near) => {}
            () = removal(&app, &key) => {}
        }
    });
    Ok(response)
}
