//! The metrics endpoint: `GET /metrics` for Prometheus. The names are those of dockerd and cAdvisor, so that existing dashboards work.
//!
//! Nothing is measured between two requests, except durations and numbers of operations.

mod containers;
mod daemon;
mod text;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use self::text::{MetricKind, MetricsFormat, MetricsPage};
use crate::ApiState;

/// Max connections. Monitoring systems use one each.
const MAX_CONNECTIONS: usize = 64;
/// Time that a client has to send its request.
const HEAD_LIMIT: Duration = Duration::from_secs(10);

/// Returns all metrics.
async fn page(app: &ApiState, format: MetricsFormat) -> String {
    let mut page = MetricsPage::new(format);
    page.host(&app.host.info());
    page.container_states(app.containers.count().await);
    page.engine(&app.host.measurements());
    match app.containers.counters().await {
        Ok(counters) => {
            page.resources(&counters, skep_types::clock::now());
        }
        // Without them, the other metrics are still useful.
        Err(e) => tracing::warn!(error = %e, "metrics: the counters of the containers are missing"),
    }
    page.responses(&app.cluster.responses().await);
    let swarm = app.cluster.info().await;
    let counts = app.cluster.counts().await;
    let help = "Whether this node is a manager or not";
    page.single("swarm_node_manager", MetricKind::Gauge, help, u8::from(counts.is_some()));
    if let Some(node) = swarm.node_id {
        page.metric("swarm_node_info", MetricKind::Gauge, "Information related to the swarm");
        let id = swarm.cluster.map(|c| c.id.to_string()).unwrap_or_default();
        page.value("swarm_node_info", &[("node_id", &node.to_string()), ("swarm_id", &id)], 1);
    }
    if let Some(counts) = counts {
        page.swarm(&counts);
    }
    page.finish()
}

async fn answer(app: &ApiState, request: Request<hyper::body::Incoming>) -> Response {
    if request.method() != Method::GET || request.uri().path().trim_end_matches('/') != "/metrics" {
        return (StatusCode::NOT_FOUND, "page not found: use GET /metrics\n").into_response();
    }
    let accept = request.headers().get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let format = MetricsFormat::accepted(accept);
    ([(header::CONTENT_TYPE, format.content_type())], Body::from(page(app, format).await)).into_response()
}

/// Serves the metrics until the task is dropped.
pub async fn serve_metrics(listener: TcpListener, app: ApiState) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            // Probably out of file descriptors. Wait until some are free.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let app = app.clone();
        tokio::spawn(async move {
            let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
                let app = app.clone();
                async move { Ok::<_, Infallible>(answer(&app, request).await) }
            });
            // The client sees a broken connection.
            let _ = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD_LIMIT)
                .serve_connection(TokioIo::new(stream), service)
                .await;
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;
    use skep_engine_api::ContainerCount;
    use skep_types::metrics::{EngineMeasurements, HostCounters, JobRuns, ServiceCounts, SwarmCounts};

    use super::*;

    const DASHBOARD: &str = include_str!("../../../../packaging/grafana.json");

    /// Returns the names of all metrics that a manager serves.
    fn served() -> BTreeSet<String> {
        let mut page = MetricsPage::new(MetricsFormat::Prometheus);
        page.host(&skep_engine_api::HostInfo::default());
        page.container_states(ContainerCount::default());
        page.engine(&EngineMeasurements::default());
        page.resources(&HostCounters::default(), skep_types::Time(0));
        let job = ServiceCounts { runs: Some(JobRuns::default()), ..ServiceCounts::default() };
        page.swarm(&SwarmCounts { by_service: vec![job], ..SwarmCounts::default() });
        let page = page.finish();
        let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        let names = types.flat_map(|(name, kind)| {
            let suffixes: &[&str] = if kind == "histogram" { &["_bucket", "_sum", "_count"] } else { &[""] };
            suffixes.iter().map(move |suffix| format!("{name}{suffix}"))
        });
        names.collect()
    }

    /// Removes the parts of a query between two characters, including them.
    fn without(query: &str, open: char, close: char) -> String {
        let mut depth = 0;
        let is_outside = |c: &char| {
            depth += i32::from(*c == open);
            let is_outside = depth == 0;
            depth -= i32::from(*c == close);
            is_outside
        };
        query.chars().filter(is_outside).collect()
    }

    /// Returns the names of metrics in a query: words that are neither functions nor labels.
    fn metrics(query: &str) -> Vec<String> {
        let mut rest = without(&without(query, '{', '}'), '[', ']');
        for grouping in ["by (", "on (", "ignoring ("] {
            while let Some(start) = rest.find(grouping) {
                let end = rest[start..].find(')').map_or(rest.len(), |end| start + end + 1);
                rest.replace_range(start..end, " ");
            }
        }
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let mut found = Vec::new();
        while let Some(start) = rest.find(|c: char| c.is_ascii_alphabetic()) {
            let word: String = rest[start..].chars().take_while(|c| is_part(*c)).collect();
            rest = rest[start + word.len()..].to_owned();
            if !rest.trim_start().starts_with('(') && word != "or" {
                found.push(word);
            }
        }
        found
    }

    #[test]
    fn dashboard_queries_only_served_metrics() {
        assert_eq!(metrics("sum by (a) (rate(b_total{c=\"d\"}[5m])) / on (e) f or vector(0)"), ["b_total", "f"]);
        let dashboard: Value = serde_json::from_str(DASHBOARD).expect("JSON");
        let panels = dashboard["panels"].as_array().expect("panels").iter();
        let mut queries: Vec<&str> =
            panels.flat_map(|p| p["targets"].as_array().into_iter().flatten()).filter_map(|t| t["expr"].as_str()).collect();
        assert!(queries.len() > 20, "{queries:?}");
        let variables = dashboard["templating"]["list"].as_array().expect("variables").iter();
        // The second argument is a label.
        queries.extend(variables.filter_map(|v| v["definition"].as_str()?.split(',').next()));
        let served = served();
        for query in queries {
            let names = metrics(query);
            assert!(!names.is_empty(), "no metric in {query}");
            for name in names {
                assert!(served.contains(&name), "{name} is not served, but {query} needs it");
            }
        }
    }
}
