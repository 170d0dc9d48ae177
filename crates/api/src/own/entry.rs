//! `/skep/v1/entry`: the host names of services and their certificates.

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::site::{AccountBinding, EntryRequest, EntryStatus, HostStatus};
use skep_types::{IpNet, Secret, Time};

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::schema::{ENTRY, ENTRY_RENEW};
use crate::swarm::cluster::unexpected;

fn shown(status: &EntryStatus) -> Value {
    let host = |host: &HostStatus| {
        json!({
            "Host": host.host, "Path": host.path, "Service": host.service, "Tasks": host.tasks,
            "OwnCertificate": host.has_own_certificate, "ExpiresAt": host.expires.map(Time::rfc3339),
            "RenewsAt": host.renews.map(Time::rfc3339), "Error": host.error, "NextAttempt": host.next_attempt.map(Time::rfc3339),
            "RedirectsTo": host.redirect, "Warnings": host.warnings, "Wildcard": host.wildcard,
        })
    };
    json!({
        "CA": status.url, "Email": status.email, "CustomRoot": status.has_root, "Error": status.error,
        "ReadTraefik": status.reads_traefik, "DNSHook": status.has_dns_hook, "EABKeyID": status.binding_id,
        "TrustedProxies": status.trusted_proxies.iter().map(IpNet::to_string).collect::<Vec<_>>(),
        "Hosts": status.hosts.iter().map(host).collect::<Vec<_>>(),
        "NodeConstraints": status.constraints,
        "Nodes": status.nodes.iter().map(|node| json!({"Hostname": node.name, "Error": node.error})).collect::<Vec<_>>(),
    })
}

/// Sends a request to the managers.
pub(crate) async fn call(app: &ApiState, request: EntryRequest) -> Handled<Box<EntryStatus>> {
    match app.cluster.call(ControlRequest::Entry(request)).await? {
        ControlResponse::Entry(status) => Ok(status),
        other => Err(unexpected(&other)),
    }
}

async fn request(app: &ApiState, request: EntryRequest) -> Handled {
    Ok(Json(shown(&*call(app, request).await?)).into_response())
}

pub(crate) async fn get(State(app): State<ApiState>) -> Handled {
    request(&app, EntryRequest::Get).await
}

pub(crate) async fn configure(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&ENTRY)?;
    let (email, url, root) = (fields.option("Email")?, fields.option("CA")?, fields.option("Root")?);
    let (reads_traefik, dns_hook) = (fields.option("ReadTraefik")?, fields.option::<String>("DNSHook")?.map(Secret));
    let (trusted_proxies, nodes) = (fields.option("TrustedProxies")?, fields.option("NodeConstraints")?);
    let binding = match (fields.option::<String>("EABKeyID")?, fields.option::<String>("EABKey")?) {
        (None, None) => None,
        (id, key) => Some(AccountBinding { id: id.unwrap_or_default(), key: Secret(key.unwrap_or_default()) }),
    };
    request(&app, EntryRequest::Configure { email, url, root, reads_traefik, dns_hook, trusted_proxies, nodes, binding }).await
}

pub(crate) async fn renew(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&ENTRY_RENEW)?;
    let (is_all, hosts): (bool, Vec<String>) = (fields.get("All")?, fields.get("Hosts")?);
    if is_all != hosts.is_empty() {
        return Err(ApiError::invalid("renew certificates: set either Hosts or All"));
    }
    request(&app, EntryRequest::Renew(hosts)).await
}
