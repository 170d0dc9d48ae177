//! The routes of the API. Operations of Docker that are not supported return 501, and unknown paths 404.

use axum::Router;
use axum::http::{Method, Uri};
use axum::middleware::{from_fn, map_response};
use axum::routing::{delete, get, patch, post};
use skep_types::control::Code;
use skep_types::file::FileKind;

use crate::ApiState;
use crate::error::{ApiError, json_rejection};
use crate::host::{
    buildkit, builds, containers, disk_usage, events, exec, files, image_uploads, images, network_create, networks, prune,
    system, usage, volumes,
};
use crate::keys;
use crate::own::{
    alerts, deploys, entry, entry_logs, failures, forecast, history, load, netreport, node_volumes, page_access, page_logs,
    paths, probe, reach, recovery, service_load, shell, skep, stacks, swarm_backups, swarm_images, swarm_volumes, timeline,
    url_check, volume_backups, volume_moves, watch, why,
};
use crate::server::admission;
use crate::swarm::{cluster, membership, nodes, scale_json, service_logs, services, swarm_events, tasks};

/// Returns all routes, for [`ApiState::routes`].
pub fn router(app: ApiState) -> Router {
    Router::new()
        .route("/_ping", get(system::ping).head(system::ping))
        .route("/version", get(system::version))
        .route("/info", get(system::info))
        .route("/events", get(events::events))
        .route("/auth", post(system::auth))
        .route("/containers/json", get(containers::list))
        .route("/containers/create", post(containers::create))
        .route("/containers/{id}", delete(containers::remove))
        .route("/containers/{id}/json", get(containers::inspect))
        .route("/containers/{id}/start", post(containers::start))
        .route("/containers/{id}/stop", post(containers::stop))
        .route("/containers/{id}/restart", post(containers::restart))
        .route("/containers/{id}/kill", post(containers::kill))
        .route("/containers/{id}/wait", post(containers::wait))
        .route("/containers/{id}/resize", post(containers::resize))
        .route("/containers/{id}/attach", post(containers::attach))
        .route("/containers/{id}/logs", get(containers::logs))
        .route("/containers/{id}/exec", post(exec::create))
        .route("/containers/{id}/pause", post(usage::pause))
        .route("/containers/{id}/unpause", post(usage::unpause))
        .route("/containers/{id}/rename", post(usage::rename))
        .route("/containers/{id}/update", post(usage::update))
        .route("/containers/{id}/top", get(usage::top))
        .route("/containers/{id}/stats", get(usage::stats))
        .route("/containers/{id}/archive", get(reach::copy_out).head(reach::stat).put(reach::copy_in))
        .route("/containers/{id}/changes", get(reach::changes))
        .route("/containers/{id}/export", get(reach::export))
        .route("/containers/prune", post(prune::containers))
        .route("/commit", post(reach::commit))
        .route("/system/df", get(disk_usage::df))
        .route("/build", post(builds::build))
        .route("/build/cancel", post(builds::cancel))
        .route("/build/prune", post(builds::prune))
        .route("/exec/{id}/start", post(exec::start))
        .route("/exec/{id}/resize", post(exec::resize))
        .route("/exec/{id}/json", get(exec::inspect))
        .route("/images/json", get(images::list))
        .route("/images/create", post(images::create))
        .route("/images/get", get(images::save_all))
        .route("/images/load", post(images::load))
        .route("/images/prune", post(prune::images))
        .route("/images/{*name}", get(images::get).post(images::post).delete(images::remove))
        .route("/distribution/{*name}", get(images::distribution))
        .route("/volumes", get(volumes::list))
        .route("/volumes/create", post(volumes::create))
        .route("/volumes/prune", post(prune::volumes))
        .route("/volumes/{name}", get(volumes::inspect).put(volumes::update).delete(volumes::remove))
        .route("/networks", get(networks::list))
        .route("/networks/create", post(network_create::create))
        .route("/networks/prune", post(networks::prune))
        .route("/networks/{id}/connect", post(networks::connect))
        .route("/networks/{id}/disconnect", post(networks::disconnect))
        .route("/networks/{id}", get(networks::inspect).delete(networks::remove))
        .route("/swarm", get(membership::inspect))
        .route("/swarm/init", post(membership::init))
        .route("/swarm/join", post(membership::join))
        .route("/swarm/leave", post(membership::leave))
        .route("/swarm/update", post(membership::update))
        .route("/swarm/unlock", post(membership::unlock))
        .route("/swarm/unlockkey", get(membership::unlock_key))
        .route("/skep/v1/swarm/status", get(skep::status))
        .route("/skep/v1/swarm/data", get(swarm_volumes::data))
        .route("/skep/v1/swarm/failures", get(failures::failures))
        .route("/skep/v1/swarm/images", get(swarm_images::list))
        .route("/skep/v1/swarm/backup", get(skep::backup))
        .route("/skep/v1/swarm/restore", post(skep::restore))
        .route("/skep/v1/swarm/renew", post(skep::renew))
        .route("/skep/v1/join-tokens", post(skep::create_join_token))
        .route("/skep/v1/build", post(builds::build_with_events))
        .route("/skep/v1/tasks/{id}/tunnel", post(skep::tunnel))
        .route("/skep/v1/nodes/{id}/tunnel", post(skep::node_tunnel))
        .route("/skep/v1/network/dump", get(netreport::dump))
        .route("/skep/v1/network/doctor", get(netreport::doctor))
        .route("/skep/v1/forecast", post(forecast::forecast))
        .route("/skep/v1/watch/all", get(watch::all))
        .route("/skep/v1/watch", get(watch::follow))
        .route("/skep/v1/why", get(why::swarm))
        .route("/skep/v1/why/{target}", get(why::why))
        .route("/skep/v1/logs", get(page_logs::logs))
        .route("/skep/v1/events", get(swarm_events::events))
        .route("/skep/v1/timeline", get(timeline::timeline))
        .route("/skep/v1/alerts", get(alerts::get).post(alerts::configure))
        .route("/skep/v1/recovery", get(recovery::status))
        .route("/skep/v1/recovery/{step}", post(recovery::step))
        .route("/skep/v1/alerts/test", post(alerts::test))
        .route("/skep/v1/entry", get(entry::get).post(entry::configure))
        .route("/skep/v1/entry/check", post(url_check::check))
        .route("/skep/v1/entry/renew", post(entry::renew))
        .route("/skep/v1/entry/logs", get(entry_logs::logs))
        .route("/skep/v1/stacks", get(history::list))
        .route("/skep/v1/stacks/{name}/deploy", get(deploys::inspect).post(deploys::create).delete(deploys::cancel))
        .route("/skep/v1/stacks/{name}/rollback", post(stacks::roll_back))
        .route("/skep/v1/stacks/{name}/plan", post(stacks::plan))
        .route("/skep/v1/stacks/{name}/apply", post(stacks::apply))
        .route("/skep/v1/stacks/{name}/history", get(history::history))
        .route("/skep/v1/services/{id}/rebalance", post(services::rebalance))
        .route("/skep/v1/services/{id}/scale-trial", get(scale_json::replay))
        .route("/skep/v1/services/{id}/scale-history", get(scale_json::history))
        .route("/skep/v1/load", get(load::history))
        .route("/skep/v1/load/now", get(load::now))
        .route("/skep/v1/load/services", get(service_load::services))
        .route("/skep/v1/image-volumes/{*name}", get(images::volumes))
        .route("/skep/v1/manifests/{*name}", get(images::manifest))
        .route("/skep/v1/images/{*name}", post(swarm_images::fetch))
        .route("/skep/v1/platforms/{*name}", post(swarm_images::set_platforms))
        .route("/skep/v1/uploads/missing", post(image_uploads::missing))
        .route("/skep/v1/uploads/layers/{digest}", patch(image_uploads::append))
        .route("/skep/v1/uploads/image", post(image_uploads::complete))
        .route("/skep/v1/load/recorded", get(load::recorded))
        .route("/skep/v1/shell/{target}", get(shell::shell))
        .route("/skep/v1/volumes", get(node_volumes::list))
        .route("/skep/v1/kept-volumes", get(node_volumes::kept))
        .route("/skep/v1/kept-volumes/{name}/{id}", delete(node_volumes::remove_kept))
        .route("/skep/v1/containers/{id}/probe", post(probe::answer))
        .route("/skep/v1/containers/{id}/ports/{port}", post(skep::port_tunnel))
        .route("/skep/v1/paths", get(paths::describe))
        .route("/skep/v1/swarm-volumes", get(swarm_volumes::list))
        .route("/skep/v1/swarm-volumes/{name}/nodes", get(swarm_volumes::nodes_with_files))
        .route("/skep/v1/preview-volumes", delete(node_volumes::remove_preview))
        .route("/skep/v1/volumes/{name}/use", post(node_volumes::choose))
        .route("/skep/v1/volumes/{name}/move", get(volume_moves::get).post(volume_moves::begin).delete(volume_moves::cancel))
        .route("/skep/v1/volumes/{name}/backup", post(volume_backups::back_up))
        .route("/skep/v1/backups", post(volume_backups::list))
        .route("/skep/v1/backups/check", post(volume_backups::check))
        .route("/skep/v1/backups/prune", post(volume_backups::prune))
        .route("/skep/v1/swarm-backups/{name}/{work}", post(swarm_backups::handle))
        .route("/skep/v1/backups/restore", post(volume_backups::restore))
        .route("/skep/v1/ui/links", post(page_access::create_link))
        .route("/skep/v1/ui/sessions", get(page_access::sessions))
        .route("/skep/v1/ui/sessions/{id}", delete(page_access::remove))
        .route("/skep/v1/stack-keys", get(keys::list).post(keys::add))
        .route("/skep/v1/stack-keys/{id}", delete(keys::remove))
        .route("/skep/v1/stack-keys/{id}/connect", post(keys::connect))
        .route("/nodes", get(nodes::list))
        .route("/nodes/{id}", get(nodes::inspect).delete(nodes::remove))
        .route("/nodes/{id}/update", post(nodes::update))
        .route("/services", get(services::list))
        .route("/services/create", post(services::create))
        .route("/services/{id}", get(services::inspect).delete(services::remove))
        .route("/services/{id}/update", post(services::update))
        .route("/services/{id}/logs", get(service_logs::service))
        .route("/tasks/{id}/logs", get(service_logs::task))
        .route("/tasks", get(tasks::list))
        .route("/tasks/{id}", get(tasks::inspect))
        .merge(files::routes(FileKind::Secret))
        .merge(files::routes(FileKind::Config))
        .route("/plugins", get(cluster::no_plugins))
        .route("/plugins/{*name}", get(cluster::no_plugin).post(unsupported).delete(unsupported))
        .route("/session", post(buildkit::session))
        .route("/grpc", post(buildkit::grpc))
        .route("/containers/{id}/attach/ws", get(containers::attach_websocket))
        .route("/containers/{id}/checkpoints", get(unsupported).post(containers::checkpoint))
        .fallback(not_found)
        .method_not_allowed_fallback(not_found)
        .layer(map_response(json_rejection))
        .layer(from_fn(admission::limit))
        .with_state(app)
}

async fn unsupported(method: Method, uri: Uri) -> ApiError {
    ApiError::unbuilt(format!("{method} {}", uri.path()))
}

async fn not_found(method: Method, uri: Uri) -> ApiError {
    let parts: Vec<&str> = uri.path().trim_start_matches('/').split('/').collect();
    let text = match parts.as_slice() {
        _ if method != Method::GET => "page not found".to_owned(),
        // `docker inspect` with an image name that contains slashes first looks for a volume or network of that name.
        ["volumes", name @ ..] if name.len() > 1 => format!("no such volume: {}", name.join("/")),
        ["networks" | "nodes" | "services" | "tasks" | "secrets" | "configs", name @ ..] if name.len() > 1 => {
            format!("not found: {}", name.join("/"))
        }
        _ => "page not found".to_owned(),
    };
    ApiError::new(Code::NotFound, text)
}
