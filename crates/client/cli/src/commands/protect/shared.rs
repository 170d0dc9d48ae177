//! Checks that a directory for backups is the same on all nodes. Otherwise each node would keep the backups beside their files.

use futures_util::future::join_all;
use serde_json::Value;
use skep_own_api::volumes::HostPath;
use skep_types::directory::Unfit;

use super::text;
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::volume::place::hostname;

/// Returns why the nodes do not share a directory. File servers number their files in many ways, so only a local disk proves a difference.
fn problem(found: &[(&str, HostPath)]) -> Option<String> {
    let missing: Vec<&str> = found.iter().filter(|(_, path)| !path.exists).map(|(node, _)| *node).collect();
    if !missing.is_empty() {
        return Some(format!("it is missing on {}", missing.join(", ")));
    }
    let (first, local) = found.iter().find(|(_, path)| path.unfit != Some(Unfit::FileSystem))?;
    let differs =
        |path: &HostPath| path.inode != local.inode || path.directory.zip(local.directory).is_some_and(|(a, b)| a != b);
    let (other, _) = found.iter().find(|(_, path)| differs(path))?;
    Some(format!("it is on a disk of {first}, and {other} has another one"))
}

pub(super) async fn check(app: &App, directory: &str) -> Result<(), Failure> {
    let mut nodes: Vec<Value> = app.client().await?.get_as("/nodes").await?;
    nodes.retain(|node| node["Status"]["State"] == "ready");
    let path = query("/skep/v1/paths", &[("path", directory)]);
    let ask = async |node: &Value| app.at_node(text(&node["ID"])).unversioned().get_as::<HostPath>(&path).await;
    let mut found = Vec::new();
    for (name, answer) in nodes.iter().map(hostname).zip(join_all(nodes.iter().map(ask)).await) {
        found.push((
            name,
            answer.map_err(|e| Failure::new(format!("look for {directory} on {name}: {e}\nNothing was changed")))?,
        ));
    }
    problem(&found).map_or(Ok(()), |cause| {
        Err(Failure::new(format!(
            "use {directory} for backups: {cause}. Mount the same file server there on all nodes, or use s3://BUCKET/PREFIX\nNothing \
             was changed"
        )))
    })
}

#[cfg(test)]
mod tests {
    use skep_types::directory::DirectoryId;

    use super::*;

    #[test]
    fn directories_on_the_disks_of_two_nodes_are_no_target() {
        let at = |inode| HostPath { exists: true, inode: Some(inode), ..HostPath::default() };
        let local = |inode, born| HostPath { directory: Some(DirectoryId { inode, born }), ..at(inode) };
        let remote = |inode| HostPath { unfit: Some(Unfit::FileSystem), ..at(inode) };
        let of = |first, second| problem(&[("n1", first), ("n2", second)]).unwrap_or_default();
        assert_eq!([of(remote(1), remote(2)), of(local(5, 1), remote(5)), of(local(5, 1), local(5, 1))], [""; 3]);
        assert_eq!(of(remote(1), HostPath::default()), "it is missing on n2");
        assert_eq!(of(remote(1), local(5, 1)), "it is on a disk of n2, and n1 has another one");
        assert!(!of(local(2, 1), local(2, 7)).is_empty());
    }
}
