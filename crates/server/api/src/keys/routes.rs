//! The routes of a key. Most have the usual handlers, which see only the key's part of the swarm and its view of the images. All others are
//! refused, including those that are added later.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{Method, Uri};
use axum::middleware::{from_fn, map_response};
use axum::response::IntoResponse;
use axum::routing::{delete, get, patch, post, put};
use axum::{Extension, Json, Router};
use skep_own_api::entry::CheckBody;
use skep_own_api::volumes::HostPath;
use skep_types::file::FileKind;
use skep_types::spec::MountKind;

use super::backend::KeyBackend;
use super::{denied, fill, tunnels};
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled, json_rejection};
use crate::host::{buildkit, builds, files, image_uploads, images, network_create, networks, system};
use crate::own::request::typed;
use crate::own::{deploys, entry, history, stacks, swarm_images, swarm_volumes, url_check, why};
use crate::server::admission;
use crate::swarm::{nodes, service_logs, services, tasks};

/// The key of a request.
pub(super) type Key = Extension<Arc<KeyBackend>>;

pub(super) fn router(app: ApiState) -> Router {
    Router::new()
        .route("/_ping", get(system::ping).head(system::ping))
        .route("/version", get(system::version))
        .route("/info", get(system::info))
        .route("/auth", post(system::auth))
        .route("/nodes", get(nodes::list))
        .route("/nodes/{id}", get(nodes::inspect))
        .route("/skep/v1/stacks/{name}/deploy", get(deploys::inspect).post(deploys::create).delete(deploys::cancel))
        .route("/skep/v1/stacks/{name}/rollback", post(stacks::roll_back))
        .route("/skep/v1/stacks/{name}/plan", post(stacks::plan))
        .route("/skep/v1/stacks/{name}/apply", post(stacks::apply))
        .route("/skep/v1/stacks/{name}/history", get(history::history))
        .route("/services", get(services::list))
        .route("/services/create", post(services::create))
        .route("/services/{id}", get(services::inspect).delete(services::remove))
        .route("/services/{id}/update", post(services::update))
        .route("/services/{id}/logs", get(service_logs::service))
        .route("/skep/v1/services/{id}/rebalance", post(services::rebalance))
        .route("/skep/v1/why", get(why::swarm))
        .route("/skep/v1/why/{target}", get(why::why))
        .route("/tasks", get(tasks::list))
        .route("/tasks/{id}", get(tasks::inspect))
        .route("/tasks/{id}/logs", get(service_logs::task))
        .route("/networks", get(networks::list))
        .route("/networks/create", post(network_create::create))
        .route("/networks/{id}", get(networks::inspect).delete(networks::remove))
        .merge(files::routes(FileKind::Secret))
        .merge(files::routes(FileKind::Config))
        .route("/skep/v1/entry", get(entry::get))
        .route("/build", post(builds::build))
        .route("/build/cancel", post(builds::cancel))
        .route("/skep/v1/build", post(builds::build_with_events))
        .route("/session", post(buildkit::session))
        .route("/grpc", post(buildkit::grpc))
        .route("/images/json", get(images::list))
        .route("/images/create", post(images::create))
        // The pattern for names would take it.
        .route("/images/prune", post(refuse))
        .route("/images/load", post(images::load))
        .route("/images/{*name}", get(images::get).post(images::post).delete(fill::remove_image))
        .route("/distribution/{*name}", get(images::distribution))
        .route("/skep/v1/image-volumes/{*name}", get(images::volumes))
        .route("/skep/v1/manifests/{*name}", get(images::manifest))
        .route("/skep/v1/swarm/images", get(swarm_images::list))
        .route("/skep/v1/platforms/{*name}", post(swarm_images::set_platforms))
        .route("/skep/v1/uploads/missing", post(image_uploads::missing))
        .route("/skep/v1/uploads/layers/{digest}", patch(image_uploads::append))
        .route("/skep/v1/uploads/image", post(image_uploads::complete))
        // These reach the host, so they check the key themselves.
        .route("/skep/v1/entry/check", post(check_address))
        .route("/skep/v1/paths", get(no_path))
        .route("/skep/v1/swarm-volumes/{name}/nodes", get(volume_nodes))
        .route("/skep/v1/tasks/{id}/tunnel", post(tunnels::task))
        .route("/skep/v1/nodes/{id}/tunnel", post(tunnels::node))
        .route("/containers/create", post(fill::create))
        .route("/containers/{id}", delete(fill::remove))
        .route("/containers/{id}/json", get(fill::inspect))
        .route("/containers/{id}/archive", put(fill::copy_in))
        .route("/volumes/{name}", delete(fill::remove_volume))
        .fallback(refuse)
        .method_not_allowed_fallback(refuse)
        .layer(map_response(json_rejection))
        .layer(from_fn(admission::limit))
        .with_state(app)
}

pub(super) async fn refuse(method: Method, uri: Uri) -> ApiError {
    denied(format!("the key of a stack cannot use {method} {}: it needs an administrator", uri.path()))
}

/// A key sees no directory of a host, so its files are always sent.
async fn no_path() -> Handled {
    Ok(Json(HostPath::default()).into_response())
}

async fn volume_nodes(app: State<ApiState>, Extension(key): Key, name: Path<String>) -> Handled {
    let services = key.own_services().await?;
    let mut mounts = services.iter().flat_map(|service| &service.spec.task.container.mounts);
    if !mounts.any(|mount| mount.kind == MountKind::Volume && mount.source == *name) {
        key.check_mountable(&name).await?;
    }
    swarm_volumes::nodes_with_files(app, name).await
}

/// The request comes from the manager, which also reaches the ports of other owners.
async fn check_address(app: State<ApiState>, Extension(key): Key, body: JsonBody) -> Handled {
    let CheckBody { url } = typed(body.value().clone().into())?;
    let uri: Uri = url.parse().unwrap_or_default();
    let services = key.own_services().await?;
    let is_own = match uri.port_u16() {
        Some(port) => services.iter().flat_map(|service| &service.ports).any(|own| own.published == port),
        None => {
            let groups = services.iter().flat_map(|service| skep_options::hosts::of(&service.spec).unwrap_or_default());
            let has_port = services.iter().flat_map(|service| &service.ports).any(|own| own.published == 80);
            groups.flat_map(|group| group.names).any(|name| Some(name.host.as_str()) == uri.host())
                || (has_port && uri.scheme_str() == Some("http"))
        }
    };
    if !is_own {
        return Err(denied(format!("this key cannot check {url}: no service of its stack has this address")));
    }
    url_check::check(app, body).await
}
