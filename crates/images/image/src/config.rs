//! JSON documents of an image (manifest, index and configuration), reduced to the fields that Skep reads. The store
//! keeps and pushes their original bytes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use skep_dockerfile::{Platform, RunConfig, or_default};
use skep_types::Time;
use skep_types::clock;
use skep_types::health::HealthConfig;
use skep_types::host::ImageInfo;
use skep_units::date;

pub(crate) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub(crate) const DOCKER_LIST: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
pub(crate) const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(crate) const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(crate) const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
pub(crate) const OCI_LAYER_GZIP: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
pub(crate) const OCI_LAYER_ZSTD: &str = "application/vnd.oci.image.layer.v1.tar+zstd";
pub(crate) const DOCKER_CONFIG: &str = "application/vnd.docker.container.image.v1+json";
pub(crate) const DOCKER_LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar";
pub(crate) const DOCKER_LAYER_GZIP: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";
pub(crate) const DOCKER_LAYER_ZSTD: &str = "application/vnd.docker.image.rootfs.diff.tar.zstd";

/// Reference to a blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Descriptor {
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) media_type: String,
    pub(crate) size: u64,
    pub(crate) digest: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) platform: Option<Platform>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) annotations: BTreeMap<String, String>,
}

impl Descriptor {
    /// True for an entry of an index that describes one of its images, such as its provenance.
    pub(crate) fn is_attestation(&self) -> bool {
        self.platform.as_ref().is_some_and(|platform| platform.os == "unknown")
    }
}

/// Manifest of one image.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ImageManifest {
    pub(crate) schema_version: u32,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) media_type: String,
    pub(crate) config: Descriptor,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) layers: Vec<Descriptor>,
}

impl ImageManifest {
    /// Returns the configuration and the layers.
    pub(crate) fn blobs(&self) -> impl Iterator<Item = &Descriptor> {
        std::iter::once(&self.config).chain(&self.layers)
    }
}

/// Manifests for several platforms.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Index {
    #[serde(default)]
    pub(crate) schema_version: u32,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) media_type: String,
    #[serde(deserialize_with = "or_default")]
    pub(crate) manifests: Vec<Descriptor>,
}

/// A document that is either a manifest or an index.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Document {
    Manifest(ImageManifest),
    Index(Index),
}

/// Configuration of an image; its digest is the image ID.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ImageConfig {
    #[serde(default)]
    pub(crate) architecture: String,
    #[serde(default)]
    pub(crate) os: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(crate) variant: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(crate) author: String,
    /// ID of the image that this one was committed from.
    #[serde(default, skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    pub(crate) parent: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) created: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) config: RunConfig,
    pub(crate) rootfs: RootFs,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) history: Vec<serde_json::Value>,
}

/// Digests of the uncompressed layers, bottom first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RootFs {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) diff_ids: Vec<String>,
}

impl ImageConfig {
    pub(crate) fn volumes(&self) -> Vec<String> {
        self.config.volumes.keys().cloned().collect()
    }

    pub(crate) fn platform(&self) -> Platform {
        Platform { architecture: self.architecture.clone(), os: self.os.clone(), variant: self.variant.clone() }
    }

    /// Returns the details of the image without its names and size.
    pub(crate) fn info(&self) -> ImageInfo {
        let run = self.config.clone();
        ImageInfo {
            created: parse_time(&self.created).unwrap_or_default(),
            architecture: self.architecture.clone(),
            os: self.os.clone(),
            variant: self.variant.clone(),
            author: self.author.clone(),
            comment: self.history.last().and_then(|step| step["comment"].as_str()).unwrap_or_default().to_owned(),
            parent: self.parent.clone(),
            entrypoint: run.entrypoint,
            cmd: run.cmd,
            env: run.env,
            working_dir: run.working_dir,
            user: run.user,
            labels: run.labels,
            exposed_ports: run.exposed_ports.into_keys().collect(),
            volumes: run.volumes.into_keys().collect(),
            stop_signal: run.stop_signal,
            health: run.healthcheck.map(HealthConfig::from),
            on_build: run.on_build,
            shell: run.shell,
            layers: self.rootfs.diff_ids.clone(),
            ..ImageInfo::default()
        }
    }
}

/// Parses an RFC 3339 time, which may have any offset from UTC.
pub(crate) fn parse_time(text: &str) -> Option<Time> {
    Some(Time(i64::try_from(date::parse(text)?).ok()?))
}

/// Returns the current time in the format of image configurations.
pub(crate) fn now() -> String {
    clock::now().rfc3339()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_time_reads_rfc3339() {
        for text in ["1970-01-01T00:00:01.000000000Z", "2024-02-29T23:59:59.123456789Z", "2000-03-01T00:00:00.500000000Z"] {
            assert_eq!(parse_time(text).expect(text).rfc3339(), text);
        }
        assert_eq!(parse_time("2024-01-02T03:04:05Z").expect("valid").rfc3339(), "2024-01-02T03:04:05.000000000Z");
        assert_eq!(parse_time("2024-01-02T03:04:05.5+02:00").expect("valid").rfc3339(), "2024-01-02T01:04:05.500000000Z");
        assert_eq!(parse_time("yesterday"), None);
    }

    #[test]
    fn configuration_accepts_null_for_empty_lists() {
        let text = r#"{"architecture":"amd64","os":"linux","config":{"Env":null,"Cmd":["sh"],"Volumes":null,
            "ExposedPorts":{"80/tcp":{}},"Labels":null},"rootfs":{"type":"layers","diff_ids":null},"history":null}"#;
        let config: ImageConfig = serde_json::from_str(text).expect("reads");
        assert_eq!(config.info().exposed_ports, ["80/tcp"]);
        assert_eq!(config.info().cmd, ["sh"]);
    }
}
