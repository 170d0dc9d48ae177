//! A registry for `bench images`, and a way to fill its directory without a daemon.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::api::wait;
use super::contest::run;
use super::images::REGISTRY;
use crate::packages::program;

/// Path of all data in a registry's directory.
const ROOT: &str = "docker/registry/v2";

/// A registry in the network namespace of a host.
pub(super) struct Registry {
    process: Child,
}

impl Registry {
    /// Starts a registry that keeps its data in a directory.
    pub(super) fn start(namespace: &Path, dir: &Path) -> Result<Self, String> {
        let server = program("docker-registry").ok_or("bench images needs docker-registry (Debian's package has this name)")?;
        let fail = |e: std::io::Error| format!("start docker-registry: {e}");
        fs::create_dir_all(dir).map_err(fail)?;
        let config = dir.join("config.yml");
        let text = format!(
            "version: 0.1\nlog: {{level: error}}\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: {REGISTRY}}}\n",
            dir.display()
        );
        fs::write(&config, text).map_err(fail)?;
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", namespace.display())).arg(server).arg("serve").arg(&config);
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map_err(fail)?;
        let registry = Self { process };
        // /proc/net/tcp of the process lists the port with state 0A as soon as it listens. It may also contain connections to
        // an earlier registry.
        let port = format!(":{:04X} 00000000:0000 0A", 5055);
        let table = format!("/proc/{}/net/tcp", registry.process.id());
        let listens = || Ok(fs::read_to_string(&table).unwrap_or_default().contains(&port));
        wait(Instant::now(), Duration::from_secs(20), "docker-registry to listen", listens)?;
        Ok(registry)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The directory of a registry, in the format of docker-registry.
pub(super) struct RegistryDirectory {
    dir: PathBuf,
    sum: PathBuf,
}

impl RegistryDirectory {
    /// Creates an empty directory.
    pub(super) fn create(dir: &Path) -> Result<Self, String> {
        let _ = fs::remove_dir_all(dir);
        fs::create_dir_all(dir).map_err(|e| format!("create {}: {e}", dir.display()))?;
        Ok(Self { dir: dir.to_owned(), sum: program("sha256sum").ok_or("sha256sum is missing")? })
    }

    /// Adds an image. Its layers are compressed.
    pub(super) fn add(&self, name: &str, tag: &str, config: &[u8], layers: &[PathBuf]) -> Result<(), String> {
        let gzip = program("gzip").ok_or("gzip is missing")?;
        let mut list = Vec::new();
        for layer in layers {
            run(&gzip, &["--fast", "--keep", "--no-name", &layer.to_string_lossy()])?;
            let mut compressed = layer.clone().into_os_string();
            compressed.push(".gz");
            list.push(self.blob(name, Path::new(&compressed), "application/vnd.docker.image.rootfs.diff.tar.gzip")?);
        }
        let file = self.dir.join("new");
        let write = |bytes: &[u8]| fs::write(&file, bytes).map_err(|e| format!("write {}: {e}", file.display()));
        write(config)?;
        let config = self.blob(name, &file, "application/vnd.docker.container.image.v1+json")?;
        let kind = "application/vnd.docker.distribution.manifest.v2+json";
        write(json!({"schemaVersion": 2, "mediaType": kind, "config": config, "layers": list}).to_string().as_bytes())?;
        let manifest = self.blob(name, &file, kind)?;
        let hex = hex(&manifest);
        let manifests = format!("repositories/{name}/_manifests");
        for place in
            [format!("revisions/sha256/{hex}"), format!("tags/{tag}/current"), format!("tags/{tag}/index/sha256/{hex}")]
        {
            self.link(&format!("{manifests}/{place}"), hex)?;
        }
        Ok(())
    }

    /// Moves a file into the store and returns its descriptor.
    fn blob(&self, name: &str, file: &Path, kind: &str) -> Result<Value, String> {
        let fail = |e: std::io::Error| format!("store {}: {e}", file.display());
        let sum = run(&self.sum, &[&file.to_string_lossy()])?;
        let hex = sum.split(' ').next().unwrap_or_default();
        let size = fs::metadata(file).map_err(fail)?.len();
        let dir = self.dir.join(ROOT).join("blobs/sha256").join(hex.get(..2).unwrap_or_default()).join(hex);
        fs::create_dir_all(&dir).and_then(|()| fs::rename(file, dir.join("data"))).map_err(fail)?;
        self.link(&format!("repositories/{name}/_layers/sha256/{hex}"), hex)?;
        Ok(json!({"mediaType": kind, "size": size, "digest": format!("sha256:{hex}")}))
    }

    fn link(&self, place: &str, hex: &str) -> Result<(), String> {
        let dir = self.dir.join(ROOT).join(place);
        fs::create_dir_all(&dir)
            .and_then(|()| fs::write(dir.join("link"), format!("sha256:{hex}")))
            .map_err(|e| format!("write {}: {e}", dir.display()))
    }
}

/// Returns the digest of a descriptor without its algorithm.
fn hex(descriptor: &Value) -> &str {
    descriptor["digest"].as_str().and_then(|digest| digest.strip_prefix("sha256:")).unwrap_or_default()
}
