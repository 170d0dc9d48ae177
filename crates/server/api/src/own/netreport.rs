//! `/skep/v1/network/…`: the state of this host's networks in the kernel, for tests and for `skep network doctor`.

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use skep_own_api::network::{DnsNames, Namespace, NetworkFinding, NetworkState};
use skep_types::netreport::{Finding, NamesReport, NamespaceReport, NetworkReport};

use crate::ApiState;
use crate::error::Handled;

fn space(report: NamespaceReport) -> Namespace {
    let NamespaceReport { name, links, neighbours, forwarding, sets, chains, differences } = report;
    Namespace { name, links, neighbours, forwarding, sets, chains, differences }
}

fn finding(Finding { level, about, peer, text, commands }: Finding) -> NetworkFinding {
    NetworkFinding {
        level: level.as_str().to_owned(),
        about: about.to_owned(),
        peer: peer.map(|node| node.to_string()),
        text,
        commands,
    }
}

fn shown(report: NetworkReport) -> NetworkState {
    let names = |NamesReport { container, network, names }| DnsNames { container, network, names };
    NetworkState {
        node_id: report.node.map(|node| node.to_string()),
        addr: report.addr.map(|addr| addr.to_string()),
        mtu: report.mtu,
        features: report.features,
        spaces: report.spaces.into_iter().map(space).collect(),
        names: report.names.into_iter().map(names).collect(),
        findings: report.findings.into_iter().map(finding).collect(),
    }
}

/// Returns this host's network state in the kernel, and how it differs from the expected state.
///
/// - Response: [`NetworkState`]
pub(crate) async fn dump(State(app): State<ApiState>) -> Handled {
    Ok(Json(shown(app.networks.report(false, Vec::new()).await)).into_response())
}

/// Checks this host's network, and probes the other nodes. This takes several seconds.
///
/// - Response: [`NetworkState`] with `Findings`
pub(crate) async fn doctor(State(app): State<ApiState>) -> Handled {
    let managers = app.cluster.info().await.managers;
    Ok(Json(shown(app.networks.report(true, managers).await)).into_response())
}
