//! Reads and changes the mounts of a request, which has two lists of them: `-v` and `--mount`.

use std::path::{Path, PathBuf};

use skep_engine_api::NewVolume;
use skep_types::container::HostConfig;
use skep_types::spec::MountKind;

/// The source of mounts that get the swarm socket. No container ever gets the file with this path on its node.
pub(crate) const DOCKER_SOCKET: &str = "/var/run/docker.sock";
/// Usual paths of sockets, below `/run` or `/var/run`.
const USUAL_SOCKETS: [&str; 3] = ["/run/docker.sock", "/run/skep/docker.sock", "/run/skep/swarm.sock"];

fn source(bind: &str) -> &str {
    bind.split(':').next().unwrap_or_default()
}

/// Returns the sources of all bind mounts.
pub(crate) fn host_paths(host: &HostConfig) -> Vec<&str> {
    let short = host.binds.iter().map(|bind| source(bind)).filter(|source| source.starts_with('/'));
    short.chain(host.mounts.iter().filter(|mount| mount.kind == MountKind::Bind).map(|mount| mount.source.as_str())).collect()
}

/// Gives some bind mounts another source.
pub(crate) fn replace_paths(host: &mut HostConfig, is_replaced: impl Fn(&str) -> bool, new: &str) {
    for bind in host.binds.iter_mut().filter(|bind| is_replaced(source(bind))) {
        bind.replace_range(..source(bind).len(), new);
    }
    for mount in host.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind && is_replaced(&mount.source)) {
        new.clone_into(&mut mount.source);
    }
}

/// Gives all mounts of a daemon's socket the source [`DOCKER_SOCKET`]. `own` are the sockets of this daemon.
pub(crate) fn unify_sockets(host: &mut HostConfig, own: &[PathBuf]) {
    let is_socket = |path: &str| {
        let path = skep_types::path::clean(path);
        USUAL_SOCKETS.contains(&path.strip_prefix("/var").unwrap_or(&path))
            || own.iter().any(|socket| socket == Path::new(&path))
    };
    replace_paths(host, |path| path.starts_with('/') && is_socket(path), DOCKER_SOCKET);
}

/// Returns the volumes as the request would create them. Anonymous ones have no name.
pub(crate) fn volumes(host: &HostConfig) -> Vec<NewVolume> {
    let names = host.binds.iter().map(|bind| source(bind)).filter(|source| !source.starts_with('/'));
    let short =
        names.map(|name| NewVolume { name: name.to_owned(), driver: host.volume_driver.clone(), ..NewVolume::default() });
    let long = host.mounts.iter().filter(|mount| mount.kind == MountKind::Volume).map(|mount| NewVolume {
        name: mount.source.clone(),
        driver: mount.volume_driver.clone().unwrap_or_default(),
        labels: mount.volume_labels.clone(),
        options: mount.volume_options.clone(),
    });
    short.chain(long).collect()
}
