//! Image builds: `POST /build` with the parameters of Docker's classic builder, and the build cache.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine_api::{BuildOrder, CacheFilter, CacheKind, CacheRecord};
use skep_types::reference::Reference;
use tokio_stream::wrappers::ReceiverStream;

use super::build_events::BuildEvents;
use super::build_text::BuildText;
use super::{auth, buildkit};
use crate::body::{json_lines, upload};
use crate::error::{ApiError, Handled};
use crate::filters::Filters;
use crate::own::drain::{SharedBody, drain_after};
use crate::query::{QueryFields, truth};
use crate::{ApiState, time};

/// Header with the secrets of a build.
const SECRETS: &str = "X-Skep-Build-Secrets";
/// Numbers for the containers of the steps: the parameter, and its name in [`BuildOrder::limits`].
const AMOUNTS: [(&str, &str); 6] = [
    ("memory", "memory"),
    ("memswap", "memory-swap"),
    ("cpushares", "cpu-shares"),
    ("cpuquota", "cpu-quota"),
    ("cpuperiod", "cpu-period"),
    ("shmsize", "shm-size"),
];
/// Names for the containers of the steps, in the same form. `0` is the first CPU or memory node.
const PLACES: [(&str, &str); 3] =
    [("cpusetcpus", "cpuset-cpus"), ("cpusetmems", "cpuset-mems"), ("cgroupparent", "cgroup-parent")];
/// Parameters that change the result, but are not supported, with the option of the `docker` command.
const UNSUPPORTED: [(&str, &str); 4] =
    [("squash", "--squash"), ("securityopt", "--security-opt"), ("outputs", "--output"), ("session", "BuildKit's sessions")];

/// The parameters of a request. Some clients send all of them, and empty, zero or null if the user did not set them.
struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// Returns the values of a parameter that is a name or a path.
    fn texts<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a String> {
        self.0.iter().filter(move |(k, value)| k == key && !value.is_empty()).map(|(_, value)| value)
    }

    /// Returns the values of any other parameter, for which zero means that it is not set.
    fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a String> {
        self.texts(key).filter(|value| !matches!(value.as_str(), "0" | "null" | "{}" | "[]" | "false"))
    }

    /// Returns a parameter that is a name or a path. If there are several values, the first one applies, as in Docker.
    fn text(&self, key: &str) -> String {
        self.texts(key).next().cloned().unwrap_or_default()
    }

    /// Returns any other parameter.
    fn one(&self, key: &str) -> String {
        self.all(key).next().cloned().unwrap_or_default()
    }

    /// Reads a parameter that contains JSON.
    fn json<T: for<'de> Deserialize<'de> + Default>(&self, key: &str) -> Handled<T> {
        let text = self.one(key);
        if text.is_empty() {
            return Ok(T::default());
        }
        serde_json::from_str(&text).map_err(|e| ApiError::invalid(format!("invalid parameter {key}: {e}")))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct GivenUlimit {
    name: String,
    soft: i64,
    hard: i64,
}

/// True for a client that reads the progress in BuildKit's format.
fn is_buildkit(parameters: &Parameters) -> bool {
    parameters.text("version") == "2"
}

fn order(parameters: &Parameters) -> Handled<BuildOrder> {
    for (key, option) in UNSUPPORTED {
        let is_known = matches!(key, "session" | "outputs") && is_buildkit(parameters);
        if !is_known && parameters.all(key).next().is_some() {
            return Err(ApiError::unbuilt(format!("{option} for docker build without BuildKit")));
        }
    }
    let mut limits: Vec<(String, String)> = Vec::new();
    for (key, name) in AMOUNTS {
        limits.extend(parameters.all(key).next().map(|value| (name.to_owned(), value.clone())));
    }
    for (key, name) in PLACES {
        limits.extend(parameters.texts(key).next().map(|value| (name.to_owned(), value.clone())));
    }
    let (network, other) = network(parameters.one("networkmode"));
    limits.extend(other.map(|other| ("network".to_owned(), other)));
    for GivenUlimit { name, soft, hard } in parameters.json::<Vec<GivenUlimit>>("ulimits")? {
        limits.push(("ulimit".to_owned(), format!("{name}={soft}:{hard}")));
    }
    let host = |entry: &String| {
        let invalid = || ApiError::invalid(format!("invalid extra host {entry:?}: use NAME:ADDRESS"));
        // An IPv6 address contains colons, a name does not.
        entry.split_once(':').map(|(name, address)| (name.to_owned(), address.to_owned())).ok_or_else(invalid)
    };
    let name = |name: &String| match Reference::parse(name) {
        Ok(parsed) if parsed.digest.is_none() => Ok(parsed.with_default_tag().to_string()),
        Ok(_) => Err(ApiError::invalid("refusing to create a tag with a digest reference")),
        Err(e) => Err(ApiError::invalid(format!("invalid tag {name:?}: {e}"))),
    };
    Ok(BuildOrder {
        id: parameters.text("buildid"),
        names: parameters.texts("t").map(name).collect::<Handled<_>>()?,
        dockerfile: parameters.text("dockerfile"),
        remote: parameters.text("remote"),
        target: parameters.text("target"),
        platform: parameters.text("platform"),
        args: parameters.json("buildargs")?,
        labels: parameters.json("labels")?,
        no_cache: truth(Some(&parameters.one("nocache"))),
        cache_from: parameters.json("cachefrom")?,
        pull: truth(Some(&parameters.one("pull"))),
        network,
        hosts: parameters.all("extrahosts").map(host).collect::<Handled<_>>()?,
        limits,
        ..BuildOrder::default()
    })
}

/// Returns the value of a parameter `NAME=VALUE`.
fn pair(text: &str) -> Handled<(String, String)> {
    let invalid = || ApiError::invalid(format!("invalid parameter {text:?}: use NAME=VALUE"));
    text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or_else(invalid)
}

/// Reads the secrets of a build: a JSON object with base64 values, as base64.
fn secrets(headers: &HeaderMap) -> Handled<BTreeMap<String, Vec<u8>>> {
    let Some(header) = headers.get(SECRETS) else { return Ok(BTreeMap::new()) };
    let invalid = || ApiError::invalid(format!("invalid header {SECRETS}"));
    let json = STANDARD.decode(header).map_err(|_| invalid())?;
    let all: BTreeMap<String, String> = serde_json::from_slice(&json).map_err(|_| invalid())?;
    all.into_iter().map(|(id, value)| Ok((id, STANDARD.decode(value).map_err(|_| invalid())?))).collect()
}

/// Builds an image, and reports each step as an event.
///
/// - Query: as for `POST /build`, and also `nocachefilter` (a stage), `cacheto` (a JSON array of values of `--cache-to`),
///   `context` (`NAME=docker-image://IMAGE`, `NAME=URL` or `NAME=local:FOLDER`) and `allow` (`network.host`). With `folders=0`,
///   the archive is the main context itself. With `files=1`, the files of the result are events
/// - Request: a tar archive with a folder for each context: `context` for the main one, and `dockerfile` for a Dockerfile
///   outside of it. The header `X-Skep-Build-Secrets` is the Base64 form of a JSON object with the Base64 value of each secret
/// - Response: a [`skep_own_api::build::BuildLine`] in each line
pub(crate) async fn build_with_events(
    State(app): State<ApiState>,
    Query(query): Query<Vec<(String, String)>>,
    headers: HeaderMap,
    body: Body,
) -> Handled {
    let parameters = Parameters(query);
    if let Some(other) = parameters.texts("allow").find(|allowed| *allowed != "network.host") {
        return Err(ApiError::unbuilt(format!("--allow {other}")));
    }
    let order = BuildOrder {
        credentials: auth::of_registries(&headers),
        secrets: secrets(&headers)?,
        fresh_stages: parameters.texts("nocachefilter").cloned().collect(),
        cache_to: parameters.json("cacheto")?,
        contexts: parameters.texts("context").map(|text| pair(text)).collect::<Handled<_>>()?,
        allows_host_network: parameters.texts("allow").next().is_some(),
        has_folders: parameters.text("folders") != "0",
        errors_as_events: true,
        wants_files: !parameters.one("files").is_empty(),
        ..order(&parameters)?
    };
    let mut events = BuildEvents::default();
    let body = SharedBody::new(body);
    let building = app.builds.build(order, upload(Body::new(body.clone()))).await?;
    let received = ReceiverStream::new(drain_after(building, body));
    Ok(json_lines(received.filter_map(move |event| std::future::ready(events.add(event)))))
}

/// Returns the network of the steps, and a network of the user or of a container (`container:NAME`).
fn network(mode: String) -> (String, Option<String>) {
    match mode.as_str() {
        "" | "default" | "bridge" => (String::new(), None),
        "none" | "host" => (mode, None),
        _ => (String::new(), Some(mode)),
    }
}

/// Handles `POST /build`.
pub(crate) async fn build(
    State(app): State<ApiState>,
    Query(query): Query<Vec<(String, String)>>,
    headers: HeaderMap,
    body: Body,
) -> Handled {
    let parameters = Parameters(query);
    let is_classic = !is_buildkit(&parameters);
    let order = BuildOrder { credentials: auth::of_registries(&headers), is_classic, ..order(&parameters)? };
    if !is_classic {
        let options = buildkit::ProgressOptions {
            session: parameters.text("session"),
            outputs: parameters.json("outputs")?,
            quiet: truth(Some(&parameters.one("q"))),
        };
        return buildkit::build(&app, order, options, body).await;
    }
    let mut text = BuildText::new(truth(Some(&parameters.one("q"))), order.names.clone());
    let body = SharedBody::new(body);
    let building = app.builds.build(order, upload(Body::new(body.clone()))).await?;
    let lines =
        ReceiverStream::new(drain_after(building, body)).map(move |event| text.add(event)).flat_map(futures_util::stream::iter);
    Ok(json_lines(lines))
}

#[derive(Deserialize)]
pub(crate) struct CancelQuery {
    id: Option<String>,
}

/// Handles `POST /build/cancel`.
pub(crate) async fn cancel(State(app): State<ApiState>, QueryFields(query): QueryFields<CancelQuery>) -> Handled {
    let id = query.id.filter(|id| !id.is_empty()).ok_or_else(|| ApiError::invalid("build ID not provided"))?;
    app.builds.cancel(&id).await;
    Ok(StatusCode::OK.into_response())
}

#[derive(Deserialize)]
pub(crate) struct PruneQuery {
    filters: Option<String>,
    all: Option<String>,
    #[serde(rename = "keep-storage")]
    keep_storage: Option<String>,
    #[serde(rename = "reserved-space")]
    reserved_space: Option<String>,
    #[serde(rename = "max-used-space")]
    max_used_space: Option<String>,
    #[serde(rename = "min-free-space")]
    min_free_space: Option<String>,
}

/// Reads a number of bytes. Returns 0 if it is missing.
fn bytes(name: &str, given: Option<&String>) -> Handled<u64> {
    let Some(size) = given.filter(|size| !size.is_empty()) else { return Ok(0) };
    size.parse().map_err(|_| ApiError::invalid(format!("{name} is in bytes and expects an integer, got {size}")))
}

/// Reads the records to remove. Returns `None` if no record can match.
fn filter(query: &PruneQuery) -> Handled<Option<CacheFilter>> {
    let filters = Filters::parse(query.filters.as_deref(), &["until", "unused-for", "id", "type"])?;
    let times: Vec<&str> = ["until", "unused-for"].into_iter().flat_map(|key| filters.values(key)).collect();
    let unused_since = match times[..] {
        [] => None,
        [one] => Some(time::until(one)?),
        _ => return Err(ApiError::invalid("filters expect only one value for \"until\"")),
    };
    // An older name for the same limit.
    let old = bytes("keep-storage", query.keep_storage.as_ref())?;
    let kind = filters.values("type").next().filter(|name| !name.is_empty());
    if kind.is_some_and(|name| CacheKind::named(name).is_none()) {
        return Ok(None);
    }
    Ok(Some(CacheFilter {
        all: truth(query.all.as_ref()),
        ids: filters.values("id").map(str::to_owned).collect(),
        kind: kind.and_then(CacheKind::named),
        unused_since,
        keep_bytes: if old > 0 { old } else { bytes("reserved-space", query.reserved_space.as_ref())? },
        max_used: bytes("max-used-space", query.max_used_space.as_ref())?,
        min_free: bytes("min-free-space", query.min_free_space.as_ref())?,
    }))
}

/// Handles `POST /build/prune`.
pub(crate) async fn prune(State(app): State<ApiState>, QueryFields(query): QueryFields<PruneQuery>) -> Handled {
    let removed = match filter(&query)? {
        Some(filter) => app.builds.prune(filter).await?,
        None => Vec::new(),
    };
    let space: u64 = removed.iter().filter(|record| !record.shared).map(|record| record.size).sum();
    let ids: Vec<String> = removed.into_iter().map(|record| record.id).collect();
    Ok(Json(json!({"CachesDeleted": if ids.is_empty() { Value::Null } else { json!(ids) }, "SpaceReclaimed": space}))
        .into_response())
}

/// Returns a record as listed by `docker system df -v`.
pub(crate) fn row(record: &CacheRecord) -> Value {
    json!({
        "ID": record.id, "Type": record.kind.as_str(), "Description": record.description, "InUse": record.in_use,
        "Shared": record.shared, "Size": record.size, "CreatedAt": record.created.rfc3339(),
        "LastUsedAt": record.used.rfc3339(), "UsageCount": record.uses,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &[(&str, &str)]) -> Result<BuildOrder, String> {
        let query = query.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        order(&Parameters(query)).map_err(|e| e.0.message)
    }

    #[test]
    fn unset_parameters_of_old_clients_have_no_effect() {
        let query = [
            ("buildargs", "{}"),
            ("labels", "null"),
            ("cachefrom", "[]"),
            ("memory", "0"),
            ("cpusetcpus", ""),
            ("ulimits", "null"),
            ("squash", "0"),
            ("networkmode", "default"),
        ];
        assert_eq!(read(&query), Ok(BuildOrder::default()));
    }

    #[test]
    fn parameters_become_an_order() {
        let order = read(&[
            ("t", "web"),
            ("t", "localhost:5000/web:2"),
            ("buildargs", r#"{"A":"1","B":null}"#),
            ("labels", r#"{"l":"x"}"#),
            ("nocache", "1"),
            ("extrahosts", "db:::1"),
            ("memory", "5"),
            ("networkmode", "mine"),
            ("ulimits", r#"[{"Name":"nofile","Hard":7,"Soft":6}]"#),
        ])
        .expect("valid");
        assert_eq!(order.names, ["web:latest", "localhost:5000/web:2"]);
        assert_eq!((&order.args["A"], &order.args["B"]), (&Some("1".to_owned()), &None));
        assert_eq!(order.hosts, [("db".to_owned(), "::1".to_owned())]);
        assert!(order.no_cache && !order.pull && order.labels["l"] == "x");
        let limits: Vec<String> = order.limits.iter().map(|(name, value)| format!("{name} {value}")).collect();
        assert_eq!(limits, ["memory 5", "network mine", "ulimit nofile=6:7"]);
    }

    #[test]
    fn zero_is_a_cpu_but_not_an_amount() {
        let order = read(&[("cpusetcpus", "0"), ("cpusetmems", "0"), ("cpushares", "0")]).expect("valid");
        let limits: Vec<String> = order.limits.iter().map(|(name, value)| format!("{name} {value}")).collect();
        assert_eq!(limits, ["cpuset-cpus 0", "cpuset-mems 0"]);
    }

    #[test]
    fn the_first_value_of_a_parameter_counts() {
        let order =
            read(&[("dockerfile", "one"), ("dockerfile", "FROM busybox"), ("memory", "5"), ("memory", "6")]).expect("valid");
        assert_eq!((order.dockerfile.as_str(), order.limits), ("one", vec![("memory".to_owned(), "5".to_owned())]));
    }

    #[test]
    fn invalid_parameters_are_rejected_by_name() {
        for (key, value, text) in [
            ("t", "UPPER", "must be lowercase"),
            ("buildargs", "[1]", "invalid parameter buildargs"),
            ("squash", "1", "--squash"),
            ("extrahosts", "db", "invalid extra host"),
        ] {
            let error = read(&[(key, value)]).expect_err(key);
            assert!(error.contains(text), "{error}");
        }
    }

    #[test]
    fn secrets_are_decoded() {
        let mut headers = HeaderMap::new();
        assert!(secrets(&headers).is_ok_and(|secrets| secrets.is_empty()));
        headers.insert(SECRETS, STANDARD.encode(r#"{"a":"AAE="}"#).parse().expect("ASCII"));
        assert_eq!(secrets(&headers).ok(), Some(BTreeMap::from([("a".to_owned(), vec![0, 1])])));
        headers.insert(SECRETS, "?".parse().expect("ASCII"));
        assert!(secrets(&headers).is_err());
    }

    #[test]
    fn prune_reads_filters_and_size() {
        let query = |filters: &str, keep: &str| PruneQuery {
            filters: Some(filters.to_owned()),
            all: Some("1".to_owned()),
            keep_storage: Some(keep.to_owned()),
            reserved_space: None,
            max_used_space: Some("2000".to_owned()),
            min_free_space: Some("3000".to_owned()),
        };
        let read = filter(&query(r#"{"until":["24h"],"id":["a"]}"#, "1000")).expect("valid").expect("any type");
        assert!(read.all && read.unused_since.is_some() && read.ids == ["a"]);
        assert_eq!((read.keep_bytes, read.max_used, read.min_free), (1000, 2000, 3000));
        let kind = |name: &str| filter(&query(&format!(r#"{{"type":["{name}"]}}"#), "")).expect("valid").map(|f| f.kind);
        assert_eq!((kind("exec.cachemount"), kind("frontend")), (Some(Some(CacheKind::Mount)), None));
        assert!(filter(&query("{}", "1GB")).is_err() && filter(&query(r#"{"colour":["red"]}"#, "")).is_err());
    }
}
