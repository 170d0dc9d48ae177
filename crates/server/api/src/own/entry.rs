//! `/skep/v1/entry`: the host names of services and their certificates.

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use skep_own_api::entry::{EntryNode, EntrySettings, EntryView, HostView, RenewalBody};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::site::{AccountBinding, EntryRequest, EntryStatus, HostStatus};
use skep_types::{IpNet, Secret, Time};

use super::request::typed;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::swarm::cluster::unexpected;

fn shown(status: EntryStatus) -> EntryView {
    let host = |host: HostStatus| HostView {
        host: host.host,
        path: host.path,
        service: host.service,
        tasks: host.tasks,
        own_certificate: host.has_own_certificate,
        expires_at: host.expires.map(Time::rfc3339),
        renews_at: host.renews.map(Time::rfc3339),
        error: host.error,
        next_attempt: host.next_attempt.map(Time::rfc3339),
        redirects_to: host.redirect,
        warnings: host.warnings,
        failing: host.is_failing,
        wildcard: host.wildcard,
    };
    EntryView {
        ca: status.url,
        email: status.email,
        custom_root: status.has_root,
        error: status.error,
        read_traefik: status.reads_traefik,
        dns_hook: status.has_dns_hook,
        eab_key_id: status.binding_id,
        trusted_proxies: status.trusted_proxies.iter().map(IpNet::to_string).collect(),
        hosts: status.hosts.into_iter().map(host).collect(),
        node_constraints: status.constraints,
        floating_address: status.floating.map(|addr| addr.to_string()),
        floating_node: status.holder,
        floating_error: status.floating_error,
        published_addresses: status.published.map(|all| all.iter().map(ToString::to_string).collect()),
        address_hook_error: status.hook_error,
        nodes: status.nodes.into_iter().map(|node| EntryNode { hostname: node.name, error: node.error }).collect(),
    }
}

/// Sends a request to the managers.
pub(crate) async fn call(app: &ApiState, request: EntryRequest) -> Handled<Box<EntryStatus>> {
    match app.cluster.call(ControlRequest::Entry(request)).await? {
        ControlResponse::Entry(status) => Ok(status),
        other => Err(unexpected(&other)),
    }
}

async fn request(app: &ApiState, request: EntryRequest) -> Handled {
    Ok(Json(shown(*call(app, request).await?)).into_response())
}

/// Returns the host names of all services with their certificates, and the settings of the entry.
///
/// - Response: [`EntryView`]
pub(crate) async fn get(State(app): State<ApiState>) -> Handled {
    request(&app, EntryRequest::Get).await
}

/// Changes the settings of the entry. `FloatingAddress` and `AddressHook` cannot be combined with other settings.
///
/// - Request: [`EntrySettings`]
/// - Response: [`EntryView`]
pub(crate) async fn configure(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut body: EntrySettings = typed(body)?;
    if body.floating_address.is_some() || body.address_hook.is_some() {
        let change =
            EntryRequest::Direct { floating: body.floating_address.take(), hook: body.address_hook.take().map(Secret) };
        // Two requests to the managers could succeed in part.
        if body != EntrySettings::default() {
            return Err(ApiError::invalid("set the floating address and the address hook without other settings"));
        }
        return request(&app, change).await;
    }
    let binding = match (body.eab_key_id, body.eab_key) {
        (None, None) => None,
        (id, key) => Some(AccountBinding { id: id.unwrap_or_default(), key: Secret(key.unwrap_or_default()) }),
    };
    let change = EntryRequest::Configure {
        email: body.email,
        url: body.ca,
        root: body.root,
        reads_traefik: body.read_traefik,
        dns_hook: body.dns_hook.map(Secret),
        trusted_proxies: body.trusted_proxies,
        nodes: body.node_constraints,
        binding,
    };
    request(&app, change).await
}

/// Orders new certificates for host names.
///
/// - Request: [`RenewalBody`]
/// - Response: [`EntryView`]
pub(crate) async fn renew(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let RenewalBody { all, hosts } = typed(body)?;
    if all != hosts.is_empty() {
        return Err(ApiError::invalid("renew certificates: set either Hosts or All"));
    }
    request(&app, EntryRequest::Renew(hosts)).await
}
