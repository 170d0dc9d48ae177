//! `/skep/v1/paths`: whether this host has a path, so that `skep up` finds the node with the files of a bind mount.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use axum::Json;
use axum::response::IntoResponse;
use serde::Deserialize;
use skep_own_api::volumes::HostPath;
use skep_types::control::Code;

use crate::error::{ApiError, Handled};
use crate::query::QueryFields;

/// Query of `GET /skep/v1/paths`.
#[derive(Deserialize)]
pub(crate) struct PathQuery {
    path: String,
}

pub(crate) async fn describe(QueryFields(query): QueryFields<PathQuery>) -> Handled {
    let path = query.path;
    if !path.starts_with('/') {
        return Err(ApiError::invalid(format!("invalid path {path:?}: it must be absolute")));
    }
    let failed = |cause: String| ApiError::new(Code::Internal, format!("look for {path}: {cause}"));
    // A file server can take long to answer.
    let copy = path.clone();
    let found = tokio::task::spawn_blocking(move || read(Path::new(&copy))).await.map_err(|e| failed(e.to_string()))?;
    Ok(Json(found.map_err(|e| failed(e.to_string()))?).into_response())
}

fn read(path: &Path) -> std::io::Result<HostPath> {
    let meta = match std::fs::metadata(path) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(HostPath::default()),
        result => result?,
    };
    let is_empty = meta.is_dir() && std::fs::read_dir(path)?.next().is_none();
    Ok(HostPath {
        exists: true,
        empty: Some(is_empty),
        inode: Some(meta.ino()),
        changed: Some((meta.ctime(), meta.ctime_nsec())),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_empty_and_filled_directories_are_distinguished() {
        let read = |path: &Path| read(path).map(|found| json!(found));
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(&dir.path().join("a")).unwrap(), json!({"Exists": false}));
        assert_eq!(read(dir.path()).unwrap()["Empty"], true);
        std::fs::write(dir.path().join("a"), "").unwrap();
        assert_eq!(read(dir.path()).unwrap()["Empty"], false);
        assert_eq!(read(&dir.path().join("a/b")).unwrap(), json!({"Exists": false}));
    }
}
