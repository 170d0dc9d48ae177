//! The data directory of a stopped Docker, read in the same form as the API of a running one.
//!
//! Docker's databases are locked meanwhile, so that it cannot start and change them.

mod bolt;
mod images;
mod objects;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use serde_json::{Value, json};
use skep_cli::app::Failure;
use skep_cli::output::human::short_id;

use super::inventory::{Inventory, text};
use super::plan::{ImportObstacle, is_generated};
use super::tree::at;
use images::StoppedImages;

/// Max size of a file with settings. Docker's largest ones are the databases, with about a kilobyte for each network.
const MAX_FILE: u64 = 256 << 20;
/// Advice for data that only Docker can read.
const START: &str = "start Docker, then run this command again";
/// Data directory of Docker, unless its configuration has another one.
const DATA_ROOT: &str = "/var/lib/docker";

/// Returns the data directory of the Docker that is installed on this host, if it exists.
pub(super) fn installed() -> Option<PathBuf> {
    let config = read_json(Path::new("/etc/docker/daemon.json")).unwrap_or_default();
    let root = config["data-root"].as_str().or(config["graph"].as_str()).unwrap_or(DATA_ROOT);
    Some(PathBuf::from(root)).filter(|root| root.join("volumes").exists())
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let read = || {
        let file = File::open(path)?;
        if file.metadata()?.len() > MAX_FILE {
            return Err(io::Error::other("the file is too large"));
        }
        let mut content = Vec::new();
        io::Read::read_to_end(&mut io::Read::take(file, MAX_FILE), &mut content)?;
        Ok(content)
    };
    read().map_err(|e| at(path, e))
}

fn read_json(path: &Path) -> io::Result<Value> {
    serde_json::from_slice(&read(path)?).map_err(|e| at(path, io::Error::from(e)))
}

/// Returns the sorted names in a directory; none if it does not exist.
fn names(path: &Path) -> io::Result<Vec<String>> {
    let entries = match std::fs::read_dir(path) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(|e| at(path, e))?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>().map_err(|e| at(path, e))?;
    names.sort();
    Ok(names)
}

/// Reads the JSON documents in a bucket of a database.
fn documents(path: &Path, bucket: &str) -> io::Result<Vec<(String, Value)>> {
    let data = read(path)?;
    let damaged = || at(path, io::Error::other("the database is damaged"));
    let entries = bolt::entries(&data, bucket).ok_or_else(damaged)?;
    // A number precedes the documents of networks.
    let document = |value: &[u8]| {
        let start = value.iter().position(|byte| *byte == b'{')?;
        serde_json::from_slice(&value[start..]).ok()
    };
    Ok(entries
        .into_iter()
        .filter_map(|(key, value)| Some((String::from_utf8_lossy(key).into_owned(), document(value)?)))
        .collect())
}

/// True if a container runs without Docker, as with its option `live-restore`.
fn is_running(config: &Value) -> bool {
    let groups = std::fs::read_to_string(format!("/proc/{}/cgroup", config["State"]["Pid"]));
    config["State"]["Running"] == true && groups.is_ok_and(|groups| groups.contains(text(&config["ID"])))
}

/// A stopped Docker.
#[derive(Debug)]
pub(super) struct Stopped {
    pub(super) root: PathBuf,
    /// Locked as long as it is open.
    _database: File,
}

impl Stopped {
    /// Locks the data in a directory.
    pub(super) fn open(root: &Path) -> Result<Self, Failure> {
        let path = root.join("volumes/metadata.db");
        let database = File::open(&path).map_err(|e| {
            let root = root.display();
            Failure::new(format!("{root} is not the data directory of a Docker: {}: {e}", path.display()))
        })?;
        if flock(&database, FlockOperation::NonBlockingLockShared).is_err() {
            let next = "specify its socket with --from unix:///PATH, or wait until it has stopped";
            return Err(Failure::new(format!("a running Docker uses {}: {next}", root.display())));
        }
        Ok(Self { root: root.to_owned(), _database: database })
    }

    fn images(&self) -> StoppedImages {
        StoppedImages { root: self.root.clone() }
    }

    /// Writes images with their tags in the format of `docker save`.
    pub(super) fn save(root: &Path, images: &[(String, Vec<String>)], out: &mut impl Write) -> io::Result<()> {
        StoppedImages { root: root.to_owned() }.save(images, out)
    }

    /// Reads all objects. Those that cannot be read become obstacles.
    pub(super) fn inventory(&self) -> io::Result<Inventory> {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let info = json!({"Name": host, "DefaultRuntime": "runc", "DockerRootDir": self.root});
        let mut all = Inventory { info, ..Inventory::default() };
        self.add_images(&mut all)?;
        self.add_containers(&mut all)?;
        match documents(&self.root.join("network/files/local-kv.db"), "libnetwork") {
            Ok(found) => {
                let networks = found.iter().filter(|(key, _)| key.contains("/network/v1.0/network/"));
                // Networks of the swarm are stored only as long as a container uses them.
                let networks = networks.map(|(_, stored)| objects::network(stored)).filter(|n| n["Scope"] != "swarm");
                all.networks = networks.collect();
            }
            Err(e) => {
                all.obstacles.push(ImportObstacle::new("networks", format!("{e}: create them with `skep network create`")))
            }
        }
        self.add_volumes(&mut all)?;
        if self.root.join("swarm/docker-state.json").exists() {
            let reason = format!("the swarm's data is encrypted: {START}, or deploy the stacks from their files");
            all.obstacles.push(ImportObstacle::new("services, configs and secrets", reason));
        }
        for name in names(&self.root.join("plugins"))?.into_iter().filter(|name| is_generated(name)) {
            let config = read_json(&self.root.join("plugins").join(&name).join("config.json")).unwrap_or_default();
            all.plugins.push(json!({"Name": config["plugin"]["Name"].as_str().unwrap_or(&name)}));
        }
        Ok(all)
    }

    fn add_images(&self, all: &mut Inventory) -> io::Result<()> {
        let images = self.images();
        if self.root.join("image/overlay2").exists() {
            for image in images.list()? {
                match images.problem(text(&image["Id"])) {
                    None => all.images.push(image),
                    Some(e) => {
                        let name = image["RepoTags"][0].as_str().unwrap_or(short_id(text(&image["Id"])));
                        all.obstacles
                            .push(ImportObstacle::new(format!("image {name}"), format!("{e}: pull or build it again")));
                    }
                }
            }
        }
        // Docker mounts the containers here if containerd stores their files.
        if self.root.join("rootfs").exists() || !self.root.join("image/overlay2").exists() {
            let reason = format!("only Docker can read those in containerd's image store: {START}");
            all.obstacles.push(ImportObstacle::new("images", reason));
        }
        Ok(())
    }

    fn add_containers(&self, all: &mut Inventory) -> io::Result<()> {
        for id in names(&self.root.join("containers"))?.into_iter().filter(|name| is_generated(name)) {
            match self.container(&id) {
                Ok(container) => all.containers.push(container),
                Err(obstacle) => all.obstacles.push(obstacle),
            }
        }
        Ok(())
    }

    fn container(&self, id: &str) -> Result<Value, ImportObstacle> {
        let dir = self.root.join("containers").join(id);
        let damaged =
            |name: &str, e: io::Error| ImportObstacle::new(format!("container {name}"), format!("{e}: create it again"));
        let config = read_json(&dir.join("config.v2.json")).map_err(|e| damaged(short_id(id), e))?;
        let name = text(&config["Name"]).trim_start_matches('/');
        if config["Driver"] != "overlay2" {
            let reason = format!("only Docker can read the files of its storage driver {}: {START}", text(&config["Driver"]));
            return Err(ImportObstacle::new(format!("container {name}"), reason));
        }
        let read = || {
            let host = read_json(&dir.join("hostconfig.json"))?;
            let content = |path: PathBuf| std::fs::read_to_string(&path).map_err(|e| at(&path, e));
            let layers = self.root.join("overlay2");
            let own = layers.join(content(self.root.join("image/overlay2/layerdb/mounts").join(id).join("mount-id"))?);
            let lower = content(own.join("lower"))?;
            let lower = lower.split(':').map(|link| layers.join(link).display().to_string()).collect::<Vec<_>>().join(":");
            let graph = json!({"Name": "overlay2", "Data": {"UpperDir": own.join("diff"), "LowerDir": lower}});
            Ok(objects::container(&config, &host, is_running(&config), graph))
        };
        read().map_err(|e| damaged(name, e))
    }

    fn add_volumes(&self, all: &mut Inventory) -> io::Result<()> {
        let dir = self.root.join("volumes");
        let known = documents(&dir.join("metadata.db"), "volumes").unwrap_or_else(|e| {
            all.obstacles.push(ImportObstacle::new("labels and options of volumes", e.to_string()));
            Vec::new()
        });
        let mut volumes: Vec<Value> = known.into_iter().map(|(_, volume)| volume).collect();
        for name in names(&dir)?.into_iter().filter(|name| dir.join(name).is_dir()) {
            if !volumes.iter().any(|volume| volume["Name"] == name.as_str()) {
                volumes.push(json!({"Name": name, "Driver": "local"}));
            }
        }
        for volume in &mut volumes {
            volume["Mountpoint"] = dir.join(text(&volume["Name"])).join("_data").display().to_string().into();
        }
        all.volumes = volumes;
        Ok(())
    }
}
