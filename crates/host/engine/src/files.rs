//! JSON files that survive a crash: written to a temporary file, synced, then renamed.

use std::io::Write;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use skep_archive::record::{self, copy_of};

/// Replaces a file with the JSON of a value. With `durable`, both content and name survive a power failure.
///
/// # Errors
/// When writing fails. The old file is kept.
pub fn write_json(path: &Path, value: &impl Serialize, durable: bool) -> std::io::Result<()> {
    replace(path, &serde_json::to_vec(value)?, durable)
}

fn replace(path: &Path, bytes: &[u8], durable: bool) -> std::io::Result<()> {
    match tokio::runtime::Handle::try_current().map(|h| h.runtime_flavor()) {
        // Syncing can take long on a busy disk. It must not block the other tasks of this thread.
        Ok(tokio::runtime::RuntimeFlavor::MultiThread) if durable => {
            tokio::task::block_in_place(|| write(path, bytes, durable))
        }
        _ => write(path, bytes, durable),
    }
}

fn write(path: &Path, bytes: &[u8], durable: bool) -> std::io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = std::fs::File::create(&temporary)?;
    file.write_all(bytes)?;
    if durable {
        file.sync_all()?;
    }
    std::fs::rename(&temporary, path)?;
    if durable && let Some(parent) = path.parent() {
        std::fs::File::open(parent)?.sync_all()?;
    }
    Ok(())
}

/// Reads a JSON file. A damaged one is named in the log, because many callers can continue without it.
///
/// # Errors
/// When the file is missing or does not match the type.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> std::io::Result<T> {
    let read = serde_json::from_slice(&std::fs::read(path)?);
    Ok(read.inspect_err(
        |error| tracing::warn!(file = %path.display(), %error, "file is damaged and is ignored. Check the disk"),
    )?)
}

/// Replaces a file as [`write_json`] does, and then a copy of it. See [`record`].
///
/// # Errors
/// When writing the file fails. The old file is kept.
pub fn write_with_copy(path: &Path, value: &impl Serialize, durable: bool) -> std::io::Result<()> {
    let bytes = serde_json::to_vec(value)?;
    record::write(path, &bytes, || replace(path, &bytes, durable))
}

/// Reads a file of [`write_with_copy`]. If it is damaged or missing, restores it from its copy and logs that. A removal must therefore
/// delete the copy first.
///
/// # Errors
/// When neither the file nor its copy can be read. The error is that of the file.
pub fn read_with_copy<T: DeserializeOwned + Serialize>(path: &Path) -> std::io::Result<T> {
    let damage = match std::fs::read(path).and_then(|bytes| Ok((serde_json::from_slice(&bytes)?, bytes))) {
        Ok((value, bytes)) => {
            record::refresh_copy(path, &bytes);
            return Ok(value);
        }
        Err(damage) => damage,
    };
    let Ok(value) = read_json::<T>(&copy_of(path)) else { return Err(damage) };
    tracing::warn!(file = %path.display(), error = %damage, "file is damaged: restored from its copy. Check the disk");
    // The next change also writes the file.
    let _ = write_json(path, &value, true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_file_is_restored_from_its_copy() {
        let dir = std::env::temp_dir().join(format!("skep-files-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("temporary directory");
        let path = dir.join("record.json");
        write_with_copy(&path, &"first, which is longer", false).expect("written");
        write_with_copy(&path, &"second", true).expect("written");
        for damage in ["\"sec", "", "\0\0\0"] {
            std::fs::write(&path, damage).expect("damaged");
            assert_eq!(read_with_copy::<String>(&path).expect("restored"), "second");
            assert_eq!(read_json::<String>(&path).expect("repaired"), "second");
        }
        std::fs::write(&path, "").expect("damaged");
        std::fs::write(copy_of(&path), "").expect("damaged");
        assert!(read_with_copy::<String>(&path).is_err());
        write_with_copy(&path, &"third", false).expect("written");
        std::fs::remove_file(&path).expect("removed");
        assert_eq!(read_with_copy::<String>(&path).expect("restored"), "third");
        std::fs::remove_file(copy_of(&path)).and_then(|()| std::fs::remove_file(&path)).expect("removed");
        assert_eq!(read_with_copy::<String>(&path).expect_err("missing").kind(), std::io::ErrorKind::NotFound);
        std::fs::remove_dir_all(&dir).expect("removed");
    }
}
