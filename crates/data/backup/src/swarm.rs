//! Keeps a swarm that was replaced from writing to the target of its successor.
//!
//! Each successor leaves an object with its origin as the name. None is ever changed, so a late writer cannot undo another one.

use std::io;

use skep_types::OriginId;
use skep_types::recovery::STACKS;

use crate::storage::Storage;

/// Fails if another swarm has replaced the one with this origin. Otherwise makes sure that its own predecessors fail.
///
/// # Errors
/// `PermissionDenied` for a replaced swarm, and those of the storage.
pub fn claim_target(storage: &dyn Storage, swarm: OriginId) -> io::Result<()> {
    let path = format!("{STACKS}/successors");
    let known: Vec<OriginId> = storage.list(&path)?.iter().filter_map(|name| name.parse().ok()).collect();
    if known.iter().any(|other| other.succeeds(swarm)) {
        let text = "skep recover has replaced this swarm, so it writes nothing more there: switch its servers off, or give it another \
                    target with skep protect --to";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    if swarm.0 & OriginId::SUCCESSION == 0 || known.contains(&swarm) {
        return Ok(());
    }
    storage.write(&format!("{path}/{swarm}"), b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DirectoryStorage;

    #[test]
    fn only_predecessors_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let storage = DirectoryStorage::open(dir.path()).expect("opened");
        let [first, second, third, stranger] =
            [(1, 0), (1, 1), (1, 2), (2, 0)].map(|(line, n)| OriginId(line << 64 | n << 48 | 7));
        let claims = [first, second, first, stranger, second, third, second].map(|swarm| claim_target(&storage, swarm).is_ok());
        assert_eq!(claims, [true, true, false, true, true, true, false]);
    }
}
