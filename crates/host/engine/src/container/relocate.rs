//! Moved data roots: records of containers have absolute paths, and operators move data roots to larger disks.

use std::path::Path;

use skep_types::program::reaches_host;

use super::ContainerRecord;

/// Changes the paths of layers, volumes and files if the record was written in another data root.
pub(crate) fn relocate(record: &mut ContainerRecord, data_root: &Path) {
    let former = match reaches_host(&record.info.config.image) {
        // The container has no layer of an image. Its directory is `ROOT/containers/ID`.
        true => Path::new(&record.info.etc_dir).ancestors().nth(2),
        false => record.lower.iter().find_map(|layer| root_of(layer)),
    };
    let Some(former) = former.map(Path::to_owned).filter(|former| former != data_root) else { return };
    let moved = |path: &Path| path.strip_prefix(&former).map_or_else(|_| path.to_owned(), |rest| data_root.join(rest));
    for path in record.lower.iter_mut().chain(record.copy_up.iter_mut().map(|(volume, _)| volume)) {
        *path = moved(path);
    }
    let info = &mut record.info;
    let volumes = info.mounts.iter_mut().filter(|mount| mount.kind == "volume").map(|mount| &mut mount.source);
    for path in volumes.chain([&mut info.log_path, &mut info.etc_dir]) {
        *path = moved(Path::new(path.as_str())).display().to_string();
    }
}

/// Returns the data root of a layer's path, which is `ROOT/image/layers/…` or `ROOT/image/empty`.
fn root_of(layer: &Path) -> Option<&Path> {
    layer.ancestors().find(|dir| dir.file_name().is_some_and(|name| name == "image"))?.parent()
}

#[cfg(test)]
mod tests {
    use skep_types::container::MountPoint;

    use super::*;

    #[test]
    fn paths_follow_a_moved_data_root() {
        let mount = |kind: &str, source: &str| MountPoint { kind: kind.into(), source: source.into(), ..MountPoint::default() };
        let mut record = ContainerRecord {
            lower: vec!["/old/image/layers/ab/fs".into(), "/old/image/empty".into()],
            copy_up: vec![("/old/volumes/v/_data".into(), "/data".into())],
            ..ContainerRecord::default()
        };
        record.info.mounts = vec![mount("volume", "/old/volumes/v/_data"), mount("bind", "/old/volumes/v/_data")];
        record.info.log_path = "/old/containers/c/c-json.log".to_owned();
        let before = record.clone();
        relocate(&mut record, Path::new("/old"));
        assert_eq!(record.lower, before.lower);

        relocate(&mut record, Path::new("/new/image"));
        assert_eq!(record.lower, [Path::new("/new/image/image/layers/ab/fs"), Path::new("/new/image/image/empty")]);
        assert_eq!(record.copy_up[0].0, Path::new("/new/image/volumes/v/_data"));
        assert_eq!(record.info.log_path, "/new/image/containers/c/c-json.log");
        // The path of a bind mount was chosen by the user, so do not change it.
        let sources: Vec<_> = record.info.mounts.iter().map(|m| m.source.as_str()).collect();
        assert_eq!(sources, ["/new/image/volumes/v/_data", "/old/volumes/v/_data"]);

        relocate(&mut record, Path::new("/old"));
        assert_eq!(record.lower, before.lower);
    }
}
