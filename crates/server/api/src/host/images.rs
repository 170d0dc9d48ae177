//! Images: `/images/…` and `/distribution/…`. Image names contain slashes, so the last part of the path is the action.

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine_api::{ImageStep, ImportParameters, Transfer};
use skep_types::Time;
use skep_types::control::Code;
use skep_types::host::{ImageInfo, RegistryAuth, Removed};
use tokio_stream::wrappers::ReceiverStream;

use super::disk_usage::shared_size;
use super::image_names::{canonical, familiar, find};
use super::{auth, image_json};
use crate::body::{progress, upload};
use crate::error::{ApiError, Handled};
use crate::filters::{Filters, Patterns};
use crate::own::drain::{SharedBody, drain_after};
use crate::query::{QueryFields, truth};
use crate::server::admission;
use crate::version::{ApiVersion, FieldsOf};
use crate::{ApiState, time};

/// Parameters of the list. It always contains all images and digests, so `all` and `digests` make no difference.
#[derive(Deserialize)]
pub(crate) struct ListQuery {
    filters: Option<String>,
    /// The filter `reference` of API versions before 1.41.
    filter: Option<String>,
    #[serde(rename = "shared-size")]
    shared_size: Option<String>,
    manifests: Option<String>,
    identity: Option<String>,
}

const FILTERS: [&str; 6] = ["before", "dangling", "label", "reference", "since", "until"];

/// Returns the repository of a name such as `web:1` or `web@sha256:…`.
fn repository(name: &str) -> &str {
    name.split_once('@').or_else(|| name.rsplit_once(':')).map_or(name, |(repository, _)| repository)
}

/// True if an image name, or its repository, matches one of the patterns in its short or its full form.
pub(crate) fn matches_reference(name: &str, patterns: &Patterns) -> bool {
    [name, repository(name)].iter().any(|n| patterns.matches(familiar(n)) || patterns.matches(&canonical(n)))
}

/// Parsed filters of the image list.
struct ImageFilters {
    filters: Filters,
    references: Patterns,
    dangling: Option<bool>,
    before: Option<Time>,
    since: Option<Time>,
}

impl ImageFilters {
    fn parse(text: Option<&str>, images: &[ImageInfo]) -> Handled<Self> {
        let filters = Filters::parse(text, &FILTERS)?;
        let created = |key: &str| -> Handled<Vec<Time>> {
            let find = |name: &str| {
                let missing = || ApiError::new(Code::NotFound, format!("No such image: {name}"));
                find(images, name).map(|i| i.created).ok_or_else(missing)
            };
            filters.values(key).map(find).collect()
        };
        let until = filters.values("until").map(time::until).collect::<Handled<Vec<_>>>()?;
        let before = created("before")?.into_iter().chain(until).min();
        let since = created("since")?.into_iter().max();
        let references = filters.globs("reference");
        let dangling = filters.flag("dangling")?;
        Ok(Self { filters, references, dangling, before, since })
    }

    /// Returns the image with only those of its names that match, or `None` if the image does not match.
    fn apply(&self, image: &ImageInfo) -> Option<ImageInfo> {
        let mut out = image.clone();
        out.repo_tags.retain(|name| matches_reference(name, &self.references));
        out.repo_digests.retain(|name| matches_reference(name, &self.references));
        let has_name = !self.filters.contains("reference") || !out.repo_tags.is_empty() || !out.repo_digests.is_empty();
        let matches = has_name
            && self.dangling.is_none_or(|d| d == image.repo_tags.is_empty())
            && self.filters.labels("label", &image.labels)
            && self.before.is_none_or(|before| image.created < before)
            && self.since.is_none_or(|since| image.created > since);
        matches.then_some(out)
    }
}

pub(crate) async fn list(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    QueryFields(query): QueryFields<ListQuery>,
) -> Handled {
    let mut all = app.images.list().await;
    all.sort_by_key(|i| std::cmp::Reverse(i.created));
    let mut filters = ImageFilters::parse(query.filters.as_deref(), &all)?;
    if version < ApiVersion(1, 41)
        && let Some(pattern) = query.filter.filter(|pattern| !pattern.is_empty())
    {
        filters.filters.add("reference", pattern);
        filters.references = filters.filters.globs("reference");
    }
    let layers = if truth(query.shared_size.as_ref()) { Some(app.images.layer_sizes().await) } else { None };
    let containers = admission::containers(&app).await?;
    let with_manifests = truth(query.manifests.as_ref());
    let with_identity = version >= ApiVersion(1, 54) && truth(query.identity.as_ref());
    if with_identity && !with_manifests {
        return Err(ApiError::invalid("conflicting options: identity requires manifests=1"));
    }
    let show = |i: ImageInfo| {
        let mut row = image_json::row(&i, &containers);
        image_json::add_old_fields(&mut row, version);
        row["Descriptor"] = image_json::descriptor(&i);
        if let Some(layers) = &layers {
            row["SharedSize"] = json!(shared_size(&i, &all, layers));
        }
        if with_manifests {
            row["Manifests"] = image_json::manifests(&i, &containers, with_identity);
        }
        row
    };
    let rows: Vec<Value> = all.iter().filter_map(|i| filters.apply(i)).map(show).collect();
    Ok(Json(rows).into_response())
}

/// Handles `GET /images/NAME/json`, `…/history` and `…/get`.
pub(crate) async fn get(
    State(app): State<ApiState>,
    Path(path): Path<String>,
    Extension(FieldsOf(version)): Extension<FieldsOf>,
    Query(query): Query<Vec<(String, String)>>,
) -> Handled {
    if path == "search" {
        return Err(ApiError::unbuilt_with("image search", "use the website of the registry, such as https://hub.docker.com"));
    }
    let (name, action) = path.rsplit_once('/').ok_or_else(|| ApiError::new(Code::NotFound, "page not found"))?;
    match action {
        "json" => inspect(&app, name, &query, version).await,
        "history" => history(&app, &find_for(&app, name, &selected_platform(&query)?).await?).await,
        "get" => save(&app, vec![name.to_owned()], &platforms(&query, "platform")?).await,
        // The store keeps attestations only to push and save them. Docker's classic store also rejects the call.
        "attestations" => Err(ApiError::unbuilt("reading the attestations of images")),
        _ => Err(ApiError::new(Code::NotFound, "page not found")),
    }
}

async fn inspect(app: &ApiState, name: &str, query: &[(String, String)], version: ApiVersion) -> Handled {
    let platform = selected_platform(query)?;
    let with_manifests = query.iter().any(|(key, value)| key == "manifests" && truth(Some(value)));
    if with_manifests && !platform.is_empty() {
        return Err(ApiError::invalid("conflicting options: manifests and platform options cannot both be set"));
    }
    let image = find_for(app, name, &platform).await?;
    let mut out = image_json::detail(&image, version);
    if with_manifests {
        out["Manifests"] = image_json::manifests(&image, &admission::containers(app).await?, false);
    }
    if !platform.is_empty() {
        out["Descriptor"] = image_json::platform_descriptor(&image);
    }
    Ok(Json(out).into_response())
}

/// Returns an image, which must be for the platform unless that is empty.
async fn find_for(app: &ApiState, name: &str, platform: &str) -> Handled<ImageInfo> {
    Ok(if platform.is_empty() { app.images.get(name).await? } else { app.images.get_for(name, platform).await? })
}

/// Returns the platforms in a parameter that can be repeated, as `os/architecture[/variant]`. Clients send them as JSON.
fn platforms(query: &[(String, String)], parameter: &str) -> Handled<Vec<String>> {
    let all = query.iter().filter(|(key, value)| key == parameter && !value.is_empty());
    all.map(|(_, value)| platform_text(value)).collect()
}

/// Returns the platforms for which an image is removed. Without the parameter, it is removed for all of them, so an empty value must not
/// count as missing.
fn removed_platforms(query: &[(String, String)]) -> Handled<Vec<String>> {
    if query.iter().any(|(key, value)| key == "platforms" && value.is_empty()) {
        return Err(ApiError::invalid("the parameter platforms is empty: name a platform, or leave it out to remove all"));
    }
    platforms(query, "platforms")
}

/// Returns the only platform in the parameter `platform`, or an empty text.
fn selected_platform(query: &[(String, String)]) -> Handled<String> {
    let mut all = platforms(query, "platform")?;
    if all.len() > 1 {
        return Err(ApiError::invalid("only one platform can be selected"));
    }
    Ok(all.pop().unwrap_or_default())
}

/// Converts a platform such as `{"os":"linux","architecture":"arm64"}` to `linux/arm64`.
fn platform_text(text: &str) -> Handled<String> {
    if !text.starts_with('{') {
        return Ok(text.to_owned());
    }
    let value: Value = serde_json::from_str(text).map_err(|e| ApiError::invalid(format!("invalid platform {text}: {e}")))?;
    let field = |key: &str| value[key].as_str().unwrap_or_default();
    let parts = [field("os"), field("architecture"), field("variant")];
    if parts[..2].iter().any(|part| part.is_empty()) {
        return Err(ApiError::invalid(format!("invalid platform {text}: both \"os\" and \"architecture\" are required")));
    }
    Ok(parts.join("/").trim_end_matches('/').to_owned())
}

async fn history(app: &ApiState, image: &ImageInfo) -> Handled {
    let steps = app.images.history(&image.id).await?;
    let row = |(n, s): (usize, &ImageStep)| {
        // Only the final image has an ID: the earlier build steps are not images.
        let (id, tags) = if n == 0 { (image.id.as_str(), json!(image.repo_tags)) } else { ("<missing>", Value::Null) };
        json!({
            "Id": id, "Created": s.created.unix_seconds(), "CreatedBy": s.created_by, "Tags": tags, "Size": s.size,
            "Comment": s.comment,
        })
    };
    Ok(Json(steps.iter().enumerate().map(row).collect::<Vec<_>>()).into_response())
}

async fn save(app: &ApiState, names: Vec<String>, platforms: &[String]) -> Handled {
    let archive = app.images.save(names, platforms).await?;
    Ok(([(header::CONTENT_TYPE, "application/x-tar")], Body::from_stream(ReceiverStream::new(archive))).into_response())
}

/// Handles `GET /images/get?names=…`, which returns several images in one archive. `names` can be repeated and can
/// contain a comma-separated list.
pub(crate) async fn save_all(State(app): State<ApiState>, Query(query): Query<Vec<(String, String)>>) -> Handled {
    let platforms = platforms(&query, "platform")?;
    let names = query.iter().filter(|(k, _)| k == "names").flat_map(|(_, v)| v.split(',')).filter(|n| !n.is_empty());
    let names: Vec<String> = names.map(str::to_owned).collect();
    if names.is_empty() {
        return Err(ApiError::invalid("no image specified: add the parameter \"names\""));
    }
    save(&app, names, &platforms).await
}

#[derive(Deserialize)]
pub(crate) struct PostQuery {
    repo: Option<String>,
    tag: Option<String>,
    platform: Option<String>,
}

/// Handles `POST /images/NAME/push` and `…/tag`.
pub(crate) async fn post(
    State(app): State<ApiState>,
    Path(path): Path<String>,
    QueryFields(query): QueryFields<PostQuery>,
    headers: HeaderMap,
) -> Handled {
    match path.rsplit_once('/') {
        Some((name, "tag")) => {
            let repo = query.repo.filter(|r| !r.is_empty()).ok_or_else(|| ApiError::invalid("invalid reference format"))?;
            if familiar(&repo) == "sha256" {
                return Err(ApiError::invalid("refusing to create an ambiguous tag using digest algorithm as name"));
            }
            let target = match query.tag.filter(|t| !t.is_empty()) {
                Some(tag) => format!("{repo}:{tag}"),
                None => repo,
            };
            app.images.tag(name, &target).await?;
            Ok(StatusCode::CREATED.into_response())
        }
        Some((name, "push")) => {
            let reference = match query.tag.filter(|t| !t.is_empty()) {
                Some(tag) => format!("{name}:{tag}"),
                // All tags.
                None => name.to_owned(),
            };
            let platform = platform_text(&query.platform.unwrap_or_default())?;
            let transfer = Transfer { reference, platform, auth: auth::credentials(&headers) };
            Ok(progress(app.images.push(transfer).await?))
        }
        _ => Err(ApiError::new(Code::NotFound, "page not found")),
    }
}

/// Handles pull and import. `changes` can be repeated; each value contains a Dockerfile instruction.
pub(crate) async fn create(
    State(app): State<ApiState>,
    Query(query): Query<Vec<(String, String)>>,
    headers: HeaderMap,
    body: Body,
) -> Handled {
    let all = |key: &str| query.iter().filter(|(k, v)| k == key && !v.is_empty()).map(|(_, v)| v.clone()).collect::<Vec<_>>();
    let one = |key: &str| all(key).into_iter().next();
    let tag = one("tag");
    if let Some(image) = one("fromImage") {
        let reference = match tag {
            Some(tag) if tag.contains(':') => format!("{image}@{tag}"),
            Some(tag) => format!("{image}:{tag}"),
            // Without a tag in the name, all tags.
            None => image,
        };
        let platform = one("platform").unwrap_or_default();
        let transfer = Transfer { reference, platform, auth: auth::credentials(&headers) };
        return Ok(progress(app.images.pull(transfer).await?));
    }
    let source = one("fromSrc").ok_or_else(|| ApiError::invalid("fromImage or fromSrc must be given"))?;
    let archive = if source == "-" { upload(body) } else { app.images.download(&source).await? };
    let reference = match (one("repo"), tag) {
        (Some(repo), Some(tag)) => format!("{repo}:{tag}"),
        (Some(repo), None) => repo,
        _ => String::new(),
    };
    let import = ImportParameters {
        reference,
        changes: all("changes"),
        comment: one("message").filter(|text| !text.is_empty()).unwrap_or_else(|| format!("Imported from {source}")),
        platform: one("platform").unwrap_or_default(),
    };
    let id = app.images.import(archive, import).await?;
    Ok(Json(json!({"status": id})).into_response())
}

/// Handles `POST /images/load`. The progress is short, so `quiet` makes no difference.
pub(crate) async fn load(State(app): State<ApiState>, Query(query): Query<Vec<(String, String)>>, body: Body) -> Handled {
    let platforms = platforms(&query, "platform")?;
    let body = SharedBody::new(body);
    let loading = app.images.load(upload(Body::new(body.clone())), &platforms).await?;
    Ok(progress(drain_after(loading, body)))
}

/// Handles `DELETE /images/NAME`. `platforms` can be repeated. Parents of the image always stay, so `noprune` makes no difference.
pub(crate) async fn remove(
    State(app): State<ApiState>,
    Path(name): Path<String>,
    Query(query): Query<Vec<(String, String)>>,
) -> Handled {
    if name.trim().is_empty() {
        return Err(ApiError::invalid("image name cannot be blank"));
    }
    let mut only = Vec::new();
    for platform in removed_platforms(&query)? {
        only.push(app.images.get_for(&name, &platform).await?.id);
    }
    let force = query.iter().find(|(key, _)| key == "force").map(|(_, value)| value);
    let removed = app.images.remove(&name, &only, truth(force)).await?;
    let rows: Vec<Value> = removed
        .into_iter()
        .map(|r| match r {
            Removed::Untagged(name) => json!({"Untagged": name}),
            Removed::Deleted(id) => json!({"Deleted": id}),
        })
        .collect();
    Ok(Json(rows).into_response())
}

#[derive(Deserialize)]
pub(crate) struct DistributionQuery {
    own: Option<String>,
}

/// Handles `GET /distribution/NAME/json`. With `own=1`, which Docker does not have, it describes the image of this host.
pub(crate) async fn distribution(
    State(app): State<ApiState>,
    Path(path): Path<String>,
    QueryFields(query): QueryFields<DistributionQuery>,
    headers: HeaderMap,
) -> Handled {
    let Some((name, "json")) = path.rsplit_once('/') else {
        return Err(ApiError::new(Code::NotFound, "page not found"));
    };
    let found = match truth(query.own.as_ref()) {
        true => app.images.describe_own(name).await?,
        false => app.images.distribution(name, auth::credentials(&headers)).await?,
    };
    let platforms: Vec<Value> = found.platforms.iter().map(|(os, arch)| json!({"os": os, "architecture": arch})).collect();
    Ok(Json(json!({
        "Descriptor": {"mediaType": found.media_type, "digest": found.digest, "size": found.size},
        "Platforms": platforms,
    }))
    .into_response())
}

/// Returns the manifest or index of an image in its registry.
///
/// - Request: no body; credentials of the registry in the header `X-Registry-Auth`
/// - Response: the document as the registry sends it, with its media type
pub(crate) async fn manifest(State(app): State<ApiState>, Path(name): Path<String>, headers: HeaderMap) -> Handled {
    let found = app.images.distribution(&name, auth::credentials(&headers)).await?;
    Ok(([(header::CONTENT_TYPE, found.media_type)], found.manifest).into_response())
}

/// Returns the paths that an image declares as volumes, without pulling it. The image is one of a registry or of the swarm. The
/// first image for Linux stands for its index.
///
/// - Request: no body; credentials of the registry in the header `X-Registry-Auth`
/// - Response: an array of strings
pub(crate) async fn volumes(State(app): State<ApiState>, Path(name): Path<String>, headers: HeaderMap) -> Handled {
    Ok(Json(json!(volumes_in_registry(&app, &name, auth::credentials(&headers)).await?)).into_response())
}

pub(crate) async fn volumes_in_registry(app: &ApiState, name: &str, credentials: RegistryAuth) -> Handled<Vec<String>> {
    let unknown = || ApiError::invalid(format!("read the volumes of {name}: it has no image for Linux"));
    let mut found = app.images.distribution(name, credentials.clone()).await?;
    if found.volumes.is_none() {
        let index: Value = serde_json::from_slice(&found.manifest).map_err(|_| unknown())?;
        let first = index["manifests"].as_array().into_iter().flatten().find(|image| image["platform"]["os"] == "linux");
        let digest = first.and_then(|image| image["digest"].as_str()).ok_or_else(unknown)?;
        let reference = format!("{}@{digest}", name.split('@').next().unwrap_or(name));
        found = app.images.distribution(&reference, credentials).await?;
    }
    found.volumes.ok_or_else(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_filter_matches_short_and_full_names() {
        let texts = |all: &[&str]| all.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>();
        let image = ImageInfo {
            repo_tags: texts(&["web:1", "web:2", "localhost:5000/other:1"]),
            repo_digests: texts(&["web@sha256:00"]),
            ..ImageInfo::default()
        };
        let names = |pattern: &str| {
            let filters = format!("{{\"reference\":[\"{pattern}\"]}}");
            let filters = ImageFilters::parse(Some(&filters), &[]).expect("valid filters");
            filters.apply(&image).map(|i| [i.repo_tags, i.repo_digests].concat().join(" "))
        };
        assert_eq!(names("web").as_deref(), Some("web:1 web:2 web@sha256:00"));
        assert_eq!(names("web:2").as_deref(), Some("web:2"));
        assert_eq!(names("docker.io/library/web:1").as_deref(), Some("web:1"));
        assert_eq!(names("*/other").as_deref(), Some("localhost:5000/other:1"));
        assert_eq!(names("none"), None);
        assert_eq!(ImageFilters::parse(None, &[]).expect("no filters").apply(&image), Some(image));
    }

    #[test]
    fn platforms_are_json_or_text() {
        let text = |text: &str| platform_text(text).map_err(|e| e.0.message);
        assert_eq!(text(r#"{"os":"linux","architecture":"arm","variant":"v7"}"#).as_deref(), Ok("linux/arm/v7"));
        assert_eq!(text(r#"{"os":"linux","architecture":"arm64"}"#).as_deref(), Ok("linux/arm64"));
        assert_eq!(text("linux/arm64").as_deref(), Ok("linux/arm64"));
        assert!(text("{").is_err() && text(r#"{"os":"linux"}"#).is_err());
        let both = ["linux/amd64", "linux/arm64"].map(|value| ("platform".to_owned(), value.to_owned()));
        assert_eq!(platforms(&both, "platform").ok(), Some(vec!["linux/amd64".to_owned(), "linux/arm64".to_owned()]));
        assert!(selected_platform(&both).is_err());
        let removed = |all: &[&str]| {
            let query: Vec<_> = all.iter().map(|value| ("platforms".to_owned(), (*value).to_owned())).collect();
            removed_platforms(&query).ok()
        };
        assert_eq!((removed(&[]), removed(&["linux/arm64", ""])), (Some(Vec::new()), None));
    }

    #[test]
    fn images_are_found_by_name_or_id() {
        let image = |id: &str, tag: &str| ImageInfo {
            id: format!("sha256:{id}"),
            repo_tags: vec![tag.to_owned()],
            ..ImageInfo::default()
        };
        let all = [image("aa11", "web:1"), image("bb22", "web:latest")];
        let id = |reference: &str| find(&all, reference).map(|i| i.id.as_str());
        assert_eq!((id("web"), id("docker.io/library/web:1")), (Some("sha256:bb22"), Some("sha256:aa11")));
        assert_eq!((id("aa"), id("sha256:bb22"), id("cc"), id("")), (Some("sha256:aa11"), Some("sha256:bb22"), None, None));
    }
}
