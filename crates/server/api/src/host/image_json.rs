//! Images as JSON: rows of the list, details, and descriptors of manifests.

use serde_json::{Map, Value, json};
use skep_types::container::ContainerInfo;
use skep_types::host::ImageInfo;

use crate::version::ApiVersion;

/// Fields of `Config` that are always empty. API version 1.50 removed them.
const NEVER_SET: [&str; 9] =
    ["Hostname", "Domainname", "AttachStdin", "AttachStdout", "AttachStderr", "Tty", "OpenStdin", "StdinOnce", "Image"];

/// Returns an image as listed by `docker images`.
pub(crate) fn row(i: &ImageInfo, containers: &[ContainerInfo]) -> Value {
    let users = containers.iter().filter(|c| c.image_id == i.id).count();
    json!({
        "Id": i.id, "ParentId": i.parent, "RepoTags": i.repo_tags, "RepoDigests": i.repo_digests,
        "Created": i.created.unix_seconds(), "Size": i.size, "SharedSize": -1, "Labels": i.labels, "Containers": users,
    })
}

/// Adds the values that clients of an older API expect in a [`row`].
pub(crate) fn add_old_fields(row: &mut Value, version: ApiVersion) {
    if version < ApiVersion(1, 44) {
        row["VirtualSize"] = row["Size"].clone();
    }
    if version < ApiVersion(1, 43) && is_empty(&row["RepoTags"]) && is_empty(&row["RepoDigests"]) {
        row["RepoTags"] = json!(["<none>:<none>"]);
        row["RepoDigests"] = json!(["<none>@<none>"]);
    }
}

/// Returns the details of an image, without the fields that this API version no longer has.
pub(crate) fn detail(i: &ImageInfo, version: ApiVersion) -> Value {
    let set = |keys: &[String]| keys.iter().map(|k| (k.clone(), json!({}))).collect::<Map<_, _>>();
    let list = |l: &[String]| if l.is_empty() { Value::Null } else { json!(l) };
    let mut config = json!({
        "Hostname": "", "Domainname": "", "User": i.user, "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
        "Tty": false, "OpenStdin": false, "StdinOnce": false, "Env": i.env, "Cmd": list(&i.cmd), "Image": "",
        "Volumes": if i.volumes.is_empty() { Value::Null } else { Value::Object(set(&i.volumes)) },
        "WorkingDir": i.working_dir, "Entrypoint": list(&i.entrypoint), "OnBuild": list(&i.on_build), "Labels": i.labels,
    });
    if !i.exposed_ports.is_empty() {
        config["ExposedPorts"] = Value::Object(set(&i.exposed_ports));
    }
    if !i.stop_signal.is_empty() {
        config["StopSignal"] = json!(i.stop_signal);
    }
    if !i.shell.is_empty() {
        config["Shell"] = json!(i.shell);
    }
    if let Some(health) = &i.health {
        config["Healthcheck"] = super::health_json::config(health);
    }
    if version >= ApiVersion(1, 50) {
        retain(&mut config, |key, _| !NEVER_SET.contains(&key));
    }
    if version >= ApiVersion(1, 52) {
        retain(&mut config, |_, value| !is_empty(value));
    }
    let mut out = json!({
        "Id": i.id, "RepoTags": i.repo_tags, "RepoDigests": i.repo_digests, "Parent": i.parent,
        "Comment": i.comment,
        "Created": i.created.rfc3339(), "DockerVersion": "", "Author": i.author, "Config": config,
        "Architecture": i.architecture, "Os": i.os, "Size": i.size, "GraphDriver": {"Name": "overlay2", "Data": null},
        "RootFS": {"Type": "layers", "Layers": i.layers}, "Metadata": {"LastTagTime": i.tagged.rfc3339()},
        "Descriptor": descriptor(i),
    });
    if !i.variant.is_empty() {
        out["Variant"] = json!(i.variant);
    }
    if version < ApiVersion(1, 44) {
        out["VirtualSize"] = json!(i.size);
    }
    if version < ApiVersion(1, 45) {
        // Builds leave no container. Old clients read the settings here, too.
        out["Container"] = json!("");
        out["ContainerConfig"] = out["Config"].clone();
    }
    if version >= ApiVersion(1, 52) {
        let is_optional = |key: &str| matches!(key, "Parent" | "Comment" | "DockerVersion" | "Author");
        retain(&mut out, |key, value| !is_optional(key) || !is_empty(value));
    }
    if version >= ApiVersion(1, 53)
        && let Some(identity) = identity(i)
    {
        out["Identity"] = identity;
    }
    out
}

/// Removes fields of an object.
fn retain(object: &mut Value, keep: impl Fn(&str, &Value) -> bool) {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|key, value| keep(key, value));
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Returns the repositories from which an image was pulled, or to which it was pushed.
fn identity(i: &ImageInfo) -> Option<Value> {
    let name = |digest: &String| super::image_names::canonical(digest.split('@').next().unwrap_or_default());
    let repositories: Vec<Value> = i.repo_digests.iter().map(|digest| json!({"Repository": name(digest)})).collect();
    (!repositories.is_empty()).then(|| json!({"Pull": repositories}))
}

/// Returns the descriptor of an image's manifest.
pub(crate) fn descriptor(i: &ImageInfo) -> Value {
    json!({"mediaType": i.manifest.media_type, "digest": i.manifest.digest, "size": i.manifest.size})
}

fn platform(i: &ImageInfo) -> Value {
    let mut platform = json!({"architecture": i.architecture, "os": i.os});
    if !i.variant.is_empty() {
        platform["variant"] = json!(i.variant);
    }
    platform
}

/// Like [`descriptor`], with the platform of the image, for the containers that use it.
pub(crate) fn platform_descriptor(i: &ImageInfo) -> Value {
    let mut out = descriptor(i);
    out["platform"] = platform(i);
    out
}

/// Returns the manifests of an image. Each image has one manifest: images with the same name for other platforms are separate
/// images.
pub(crate) fn manifests(i: &ImageInfo, containers: &[ContainerInfo], with_identity: bool) -> Value {
    let users: Vec<&str> = containers.iter().filter(|c| c.image_id == i.id).map(|c| c.id.as_str()).collect();
    let mut data = json!({"Platform": platform(i), "Containers": users, "Size": {"Unpacked": i.size}});
    if let Some(identity) = identity(i).filter(|_| with_identity) {
        data["Identity"] = identity;
    }
    json!([{
        "ID": i.manifest.digest, "Descriptor": platform_descriptor(i), "Available": true, "Kind": "image",
        "Size": {"Content": i.manifest.content, "Total": i.manifest.content + i.size}, "ImageData": data,
    }])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_clients_get_removed_fields() {
        let image = ImageInfo { size: 7, ..ImageInfo::default() };
        let listed = |minor| {
            let mut row = row(&image, &[]);
            add_old_fields(&mut row, ApiVersion(1, minor));
            json!([row["RepoTags"], row["RepoDigests"], row["VirtualSize"]])
        };
        let expected = [json!([["<none>:<none>"], ["<none>@<none>"], 7]), json!([[], [], 7]), json!([[], [], null])];
        assert_eq!([42, 43, 44].map(listed), expected);
        let has = |key: &str| [43, 44, 45].map(|minor| detail(&image, ApiVersion(1, minor)).get(key).is_some());
        assert_eq!((has("VirtualSize"), has("ContainerConfig")), ([true, false, false], [true, true, false]));
    }

    #[test]
    fn details_have_the_fields_of_the_api_version() {
        let image = ImageInfo { env: vec!["A=1".to_owned()], ..ImageInfo::default() };
        let has = |version: ApiVersion, path: &str| detail(&image, version).pointer(path).is_some();
        let shown = |path: &str| [49, 50, 51, 52].map(|minor| has(ApiVersion(1, minor), path));
        assert_eq!(shown("/Config/Hostname"), [true, false, false, false]);
        assert_eq!((shown("/Config/User"), shown("/Author")), ([true, true, true, false], [true, true, true, false]));
        assert_eq!((shown("/Config/Env"), shown("/RepoTags")), ([true; 4], [true; 4]));
    }

    #[test]
    fn origin_of_an_image_is_its_repository() {
        let mut image = ImageInfo { repo_digests: vec!["busybox@sha256:00".to_owned()], ..ImageInfo::default() };
        assert_eq!(detail(&image, ApiVersion(1, 53))["Identity"]["Pull"][0]["Repository"], "docker.io/library/busybox");
        assert_eq!(manifests(&image, &[], false)[0]["ImageData"].get("Identity"), None);
        image.repo_digests.clear();
        assert_eq!(detail(&image, ApiVersion(1, 53)).get("Identity"), None);
    }
}
