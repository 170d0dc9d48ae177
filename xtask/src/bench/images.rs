//! The steps of `bench images`: images that pass between an archive, a daemon and a registry on the same host.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use serde_json::json;

use super::api::Daemon;
use super::contest::{Contestant, run};
use super::http;
use super::memory::processes_in;
use super::registry::{Registry, RegistryDirectory};
use super::stack::{import_busybox, median};
use super::table::Results;
use crate::packages::program;

/// Address of the registry. It is on the loopback interface, where all contestants accept a registry without TLS.
pub(super) const REGISTRY: &str = "127.0.0.1:5055";
/// Size of a file in the test images in bytes.
const FILE: usize = 100 << 10;

/// Debian release whose client has buildx and supports the API of the peer.
const CLIENT: &str = "trixie";

/// An image archive to load.
struct Image {
    /// Name in the registry.
    name: String,
    archive: PathBuf,
    /// Directory of a registry that has the image.
    registry: PathBuf,
}

/// Runs all steps once on new hosts. Only the first of them is used.
pub(super) fn round(contestant: &mut dyn Contestant, archive: &Path, smoke: bool, results: &mut Results) -> Result<(), String> {
    let outcome = steps(contestant, archive, smoke, results);
    let removed = contestant.down();
    outcome.and(removed)
}

fn steps(contestant: &mut dyn Contestant, archive: &Path, smoke: bool, results: &mut Results) -> Result<(), String> {
    let unit = if smoke { 1 << 20 } else { 50 << 20 };
    let one = image(archive, "one", 1, 2 * unit)?;
    let many = image(archive, "many", 20, unit)?;
    let daemons = contestant.up(archive)?;
    let daemon = daemons.first().ok_or("no host")?;
    let (name, hosts) = (contestant.name(), contestant.namespaces());
    let mut note = |what: &str, unit: &'static str, value: f64| {
        println!("  {name}: {what}: {value:.2} {unit}");
        results.add(&name, what, unit, value);
    };
    let mebibytes = |size: usize| size >> 20;
    note(&format!("load {} MiB in one layer", mebibytes(2 * unit)), "s", load(daemon, &one)?);
    // Daemons that were started by the user have no network namespace to put a registry into.
    if let Some(namespace) = hosts.first() {
        let dir = archive.with_file_name("bench-registry");
        // Left by an earlier round.
        let _ = fs::remove_dir_all(&dir);
        let _registry = Registry::start(namespace, &dir)?;
        note("push it to a registry", "s", push(daemon, &one)?);
        remove(daemon, &one)?;
        note("pull it", "s", pull(daemon, &one)?);
        note("pull it again, nothing has changed", "ms", pull(daemon, &one)? * 1000.0);
    }
    let before = Peak::reset(&hosts);
    note(&format!("load {} MiB in 20 layers", mebibytes(20 * unit)), "s", load(daemon, &many)?);
    if let Some(mebibytes) = before.read() {
        note("… peak memory of the daemon", "MiB", mebibytes);
    }
    if let Some(namespace) = hosts.first() {
        remove(daemon, &many)?;
        // Before the registry starts in the same namespace, because its memory does not count.
        let before = Peak::reset(&hosts);
        let _registry = Registry::start(namespace, &many.registry)?;
        note(&format!("pull {} MiB in 20 layers", mebibytes(20 * unit)), "s", pull(daemon, &many)?);
        if let Some(mebibytes) = before.read() {
            note("… peak memory of the daemon during the pull", "MiB", mebibytes);
        }
    }
    match Buildx::find(archive)? {
        Some(buildx) => {
            import_busybox(std::slice::from_ref(daemon))?;
            // The first build fills the cache.
            buildx.build(daemon)?;
            let cached = median(if smoke { 1 } else { 7 }, || buildx.build(daemon))?;
            note("cached build of 20 steps with buildx", "ms", cached * 1e3);
        }
        None => println!("  no docker client with buildx: run `cargo xtask test` once, which unpacks one"),
    }
    Ok(())
}

/// Sends a request and fails if the response, or a line of it, reports an error. Returns the time in seconds.
fn timed(daemon: &Daemon, method: &str, path: &str, kind: &str, body: &[u8]) -> Result<f64, String> {
    let begin = Instant::now();
    let answer = http::request(&daemon.socket, method, path, kind, body)?;
    let seconds = begin.elapsed().as_secs_f64();
    let text = String::from_utf8_lossy(&answer.body);
    if answer.status >= 400 || text.contains("\"error\"") {
        return Err(format!("{method} {path} on {}: {}", daemon.socket.display(), text.trim()));
    }
    Ok(seconds)
}

fn load(daemon: &Daemon, image: &Image) -> Result<f64, String> {
    let bytes = fs::read(&image.archive).map_err(|e| format!("read {}: {e}", image.archive.display()))?;
    timed(daemon, "POST", "/images/load?quiet=1", "application/x-tar", &bytes)
}

fn push(daemon: &Daemon, image: &Image) -> Result<f64, String> {
    // dockerd requires credentials in a header or in the body, so send an empty object.
    timed(daemon, "POST", &format!("/images/{}/push?tag=1", image.name), "application/json", b"{}")
}

fn pull(daemon: &Daemon, image: &Image) -> Result<f64, String> {
    timed(daemon, "POST", &format!("/images/create?fromImage={}&tag=1", image.name), "text/plain", b"")
}

fn remove(daemon: &Daemon, image: &Image) -> Result<(), String> {
    timed(daemon, "DELETE", &format!("/images/{}:1?force=1", image.name), "text/plain", b"").map(drop)
}

/// A client with buildx and a context for it.
struct Buildx {
    programs: PathBuf,
    /// Directory with the context and the client's configuration.
    dir: PathBuf,
}

impl Buildx {
    /// Finds the client that `cargo xtask test` has unpacked. The context is written next to the given file.
    fn find(near: &Path) -> Result<Option<Self>, String> {
        let unpacked = crate::cache::path("docker")?;
        let programs = unpacked.join(CLIENT).join("usr");
        if !programs.join("bin/docker").exists() {
            return Ok(None);
        }
        let buildx = Self { programs, dir: near.with_file_name("bench-build") };
        buildx.prepare().map_err(|e| format!("create {}: {e}", buildx.dir.display()))?;
        Ok(Some(buildx))
    }

    /// Writes a context whose build has 20 steps, and links the plugin.
    fn prepare(&self) -> std::io::Result<()> {
        let _ = fs::remove_dir_all(&self.dir);
        fs::create_dir_all(self.dir.join("context"))?;
        std::os::unix::fs::symlink(self.programs.join("libexec/docker/cli-plugins"), self.dir.join("cli-plugins"))?;
        let mut steps = "FROM busybox:bench\n".to_owned();
        for number in 1..=19 {
            if number % 4 == 0 {
                steps += &format!("RUN echo {number} > /run-{number}\n");
            } else {
                fs::write(self.dir.join(format!("context/{number}")), content(number))?;
                steps += &format!("COPY {number} /\n");
            }
        }
        fs::write(self.dir.join("context/Dockerfile"), steps)
    }

    fn build(&self, daemon: &Daemon) -> Result<(), String> {
        let mut command = Command::new(self.programs.join("bin/docker"));
        command.args(["buildx", "build", "--progress", "plain", "--tag", "cached:bench"]).arg(self.dir.join("context"));
        command.env("DOCKER_HOST", format!("unix://{}", daemon.socket.display())).env("DOCKER_CONFIG", &self.dir);
        let output = command.output().map_err(|e| format!("run docker buildx: {e}"))?;
        let text = String::from_utf8_lossy(&output.stderr);
        if output.status.success() { Ok(()) } else { Err(format!("docker buildx build: {}", text.trim())) }
    }
}

/// Peak memory of the processes of a host.
struct Peak(Vec<i32>);

impl Peak {
    /// Starts a new measurement.
    fn reset(namespaces: &[PathBuf]) -> Self {
        let processes = processes_in(namespaces.get(..1).unwrap_or_default());
        // The value 5 resets the peak to the current size.
        Self(processes.into_iter().filter(|pid| fs::write(format!("/proc/{pid}/clear_refs"), "5").is_ok()).collect())
    }

    /// Returns the sum of the peaks in MiB.
    fn read(&self) -> Option<f64> {
        let peak = |pid: &i32| -> Option<f64> {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
            let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
            line.split_whitespace().next()?.parse().ok()
        };
        let all: Vec<f64> = self.0.iter().filter_map(peak).collect();
        if all.is_empty() { None } else { Some(all.iter().sum::<f64>() / 1024.0) }
    }
}

/// Creates an image archive next to another file, unless it is there.
fn image(near: &Path, name: &str, layers: u64, size: usize) -> Result<Image, String> {
    let archive = near.with_file_name(format!("bench-{name}-{size}.tar"));
    let registry = archive.with_extension("registry");
    let image = Image { name: format!("{REGISTRY}/{name}"), archive, registry };
    if image.archive.exists() && image.registry.exists() {
        return Ok(image);
    }
    let dir = near.with_file_name(format!("bench-{name}"));
    let made = pack(&dir, &image, name, layers, size);
    let _ = fs::remove_dir_all(&dir);
    made.map(|()| image)
}

fn pack(dir: &Path, image: &Image, name: &str, layers: u64, size: usize) -> Result<(), String> {
    let fail = |e: std::io::Error| format!("create {}: {e}", image.archive.display());
    let tar = program("tar").ok_or("tar is missing")?;
    let sum = program("sha256sum").ok_or("sha256sum is missing")?;
    let _ = fs::remove_dir_all(dir);
    let (mut names, mut digests) = (Vec::new(), Vec::new());
    for layer in 0..layers {
        let files = dir.join("files");
        fs::create_dir_all(&files).map_err(fail)?;
        for number in 0..size / FILE {
            fs::write(files.join(format!("{layer}-{number}")), content(layer << 32 | number as u64)).map_err(fail)?;
        }
        let file = format!("{layer}.tar");
        let path = dir.join(&file).to_string_lossy().into_owned();
        run(&tar, &["--owner=0", "--group=0", "-cf", &path, "-C", &files.to_string_lossy(), "."])?;
        let digest = run(&sum, &[&path])?;
        digests.push(format!("sha256:{}", digest.split(' ').next().unwrap_or_default()));
        names.push(file);
        fs::remove_dir_all(&files).map_err(fail)?;
    }
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let config = json!({
        "architecture": architecture, "os": "linux", "config": {"Cmd": ["/x"]}, "created": "2024-01-01T00:00:00Z",
        "rootfs": {"type": "layers", "diff_ids": digests},
    });
    let list = json!([{"Config": "config.json", "RepoTags": [format!("{}:1", image.name)], "Layers": names}]);
    fs::write(dir.join("config.json"), config.to_string()).map_err(fail)?;
    fs::write(dir.join("manifest.json"), list.to_string()).map_err(fail)?;
    RegistryDirectory::create(&image.registry)?.add(
        name,
        "1",
        config.to_string().as_bytes(),
        &names.iter().map(|n| dir.join(n)).collect::<Vec<_>>(),
    )?;
    let partial = image.archive.with_extension("partial");
    run(&tar, &["-cf", &partial.to_string_lossy(), "-C", &dir.to_string_lossy(), "."])?;
    fs::rename(&partial, &image.archive).map_err(fail)
}

/// Returns the content of a file, which compresses to about half of its size, like usual programs.
fn content(seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut out = Vec::with_capacity(FILE);
    while out.len() < FILE {
        // xorshift64
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        out.extend_from_slice(&state.to_le_bytes());
        out.extend_from_slice(b"\0\0call\0\0");
    }
    out.truncate(FILE);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_differ_and_have_the_same_size() {
        assert_eq!((content(0).len(), content(1).len()), (FILE, FILE));
        assert_ne!(content(0), content(1));
    }
}
