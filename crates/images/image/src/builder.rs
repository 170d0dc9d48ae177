//! Builds small images from given files, as archives for `docker load`. The demo service and the tests use them.

use std::collections::BTreeMap;
use std::io::{self, Write};

use skep_dockerfile::{Healthcheck, RunConfig};

use crate::archive::header;
use crate::config::{ImageConfig, RootFs};
use crate::digest::digest_of;
use crate::platform::host_platform;

/// Entry of the image's layer.
#[derive(Debug, Clone)]
enum LayerEntry {
    File(Vec<u8>, u32),
    Dir(u32),
    Link(String),
}

/// An image under construction: one layer and a configuration.
#[derive(Debug, Clone, Default)]
pub struct ImageBuilder {
    nodes: BTreeMap<String, LayerEntry>,
    run: RunConfig,
    created: String,
}

impl ImageBuilder {
    /// Creates an empty image. Its creation time is fixed, so that the same calls always produce the same bytes.
    #[must_use]
    pub fn new() -> Self {
        Self { created: "1970-01-01T00:00:01Z".to_owned(), ..Self::default() }
    }

    /// Sets the creation time, in RFC 3339 format.
    #[must_use]
    pub fn created(self, time: String) -> Self {
        Self { created: time, ..self }
    }

    /// Adds a file and its missing parent directories.
    #[must_use]
    pub fn file(mut self, path: &str, bytes: impl Into<Vec<u8>>, mode: u32) -> Self {
        self.add(path, LayerEntry::File(bytes.into(), mode));
        self
    }

    /// Adds a directory.
    #[must_use]
    pub fn dir(mut self, path: &str, mode: u32) -> Self {
        self.add(path, LayerEntry::Dir(mode));
        self
    }

    /// Adds a symbolic link.
    #[must_use]
    pub fn link(mut self, path: &str, target: &str) -> Self {
        self.add(path, LayerEntry::Link(target.to_owned()));
        self
    }

    fn add(&mut self, path: &str, node: LayerEntry) {
        let path = path.trim_matches('/');
        for (end, _) in path.match_indices('/') {
            self.nodes.entry(path[..end].to_owned()).or_insert(LayerEntry::Dir(0o755));
        }
        self.nodes.insert(path.to_owned(), node);
    }

    /// Sets `ENTRYPOINT`.
    #[must_use]
    pub fn entrypoint(mut self, words: &[&str]) -> Self {
        self.run.entrypoint = words.iter().map(|w| (*w).to_owned()).collect();
        self
    }

    /// Sets `CMD`.
    #[must_use]
    pub fn cmd(mut self, words: &[&str]) -> Self {
        self.run.cmd = words.iter().map(|w| (*w).to_owned()).collect();
        self
    }

    /// Adds an `ENV` variable.
    #[must_use]
    pub fn env(mut self, key: &str, value: &str) -> Self {
        self.run.env.push(format!("{key}={value}"));
        self
    }

    /// Sets `HEALTHCHECK` to a shell command. `interval` is in nanoseconds; zero means Docker's default.
    #[must_use]
    pub fn healthcheck(mut self, line: &str, interval: u64, retries: u32) -> Self {
        let test = vec!["CMD-SHELL".to_owned(), line.to_owned()];
        self.run.healthcheck = Some(Healthcheck { test, interval, retries, ..Healthcheck::default() });
        self
    }

    /// Adds an `EXPOSE` port such as `80/tcp`.
    #[must_use]
    pub fn expose(mut self, port: &str) -> Self {
        self.run.exposed_ports.insert(port.to_owned(), BTreeMap::new());
        self
    }

    /// Adds a `VOLUME`.
    #[must_use]
    pub fn volume(mut self, path: &str) -> Self {
        self.run.volumes.insert(path.to_owned(), BTreeMap::new());
        self
    }

    /// Adds a `LABEL`.
    #[must_use]
    pub fn label(mut self, key: &str, value: &str) -> Self {
        self.run.labels.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Sets `USER`.
    #[must_use]
    pub fn user(mut self, user: &str) -> Self {
        self.run.user = user.to_owned();
        self
    }

    /// Sets `WORKDIR`.
    #[must_use]
    pub fn working_dir(mut self, dir: &str) -> Self {
        self.run.working_dir = dir.to_owned();
        self
    }

    /// Packs the layer.
    fn layer(&self) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(Vec::new());
        for (path, node) in &self.nodes {
            match node {
                LayerEntry::File(bytes, mode) => {
                    let mut header = header(bytes.len() as u64);
                    header.set_mode(*mode);
                    archive.append_data(&mut header, path, bytes.as_slice())?;
                }
                LayerEntry::Dir(mode) => {
                    let mut header = header(0);
                    header.set_entry_type(tar::EntryType::Directory);
                    header.set_mode(*mode);
                    archive.append_data(&mut header, format!("{path}/"), io::empty())?;
                }
                LayerEntry::Link(target) => {
                    let mut header = header(0);
                    header.set_entry_type(tar::EntryType::Symlink);
                    header.set_mode(0o777);
                    archive.append_link(&mut header, path, target)?;
                }
            }
        }
        archive.into_inner()
    }

    /// Writes the image archive under the name `tag`.
    ///
    /// # Errors
    /// The writer fails.
    pub fn write(&self, tag: &str, out: impl Write) -> io::Result<()> {
        let layer = self.layer()?;
        let config = ImageConfig {
            architecture: host_platform().architecture,
            os: "linux".to_owned(),
            variant: String::new(),
            author: String::new(),
            parent: String::new(),
            created: self.created.clone(),
            config: self.run.clone(),
            rootfs: RootFs { kind: "layers".to_owned(), diff_ids: vec![digest_of(&layer)] },
            history: Vec::new(),
        };
        let config = serde_json::to_vec(&config)?;
        let hex = |bytes: &[u8]| digest_of(bytes).trim_start_matches("sha256:").to_owned();
        let config_path = format!("{}.json", hex(&config));
        let layer_path = format!("{}/layer.tar", hex(&layer));
        let list = serde_json::json!([{"Config": config_path, "RepoTags": [tag], "Layers": [layer_path]}]).to_string();
        let mut archive = tar::Builder::new(out);
        for (path, bytes) in [(&config_path, &config), (&layer_path, &layer), (&"manifest.json".to_owned(), &list.into_bytes())]
        {
            archive.append_data(&mut header(bytes.len() as u64), path, bytes.as_slice())?;
        }
        archive.finish()
    }
}
