//! Entry points for the fuzzer. Encryption rejects nearly all changes of stored objects, so these functions encrypt the input, as anyone
//! with the key can.

use std::io;

use crate::repository::Repository;
use crate::seal::MasterKey;
use crate::storage::{Part, Storage};
use crate::{blocks, pack};

/// Replaces a field in the descriptions of all backups.
///
/// # Errors
/// Those of the storage, and damaged descriptions.
pub fn set_field(repository: &Repository, field: &str, value: &serde_json::Value) -> io::Result<()> {
    for name in repository.names()? {
        let object = repository.backup(&name);
        let key = repository.key.object(&object)?;
        let plain = key.open(0, &repository.storage.read(&object, Part::All)?, usize::MAX - 1, &object)?;
        let mut fields: serde_json::Map<_, _> = serde_json::from_slice(&plain)?;
        fields.insert(field.to_owned(), value.clone());
        repository.storage.write(&object, &key.seal(0, &serde_json::to_vec(&fields)?)?)?;
    }
    Ok(())
}

/// Reads bytes as the directory of a pack, as one of its segments, and as a block of a file list.
///
/// # Errors
/// Those of the storage. Malformed input is not an error.
pub fn pack(storage: &dyn Storage, bytes: &[u8]) -> io::Result<()> {
    const NAME: &str = "pack";
    let key = MasterKey::new(&"0".repeat(32), b"salt")?.object(NAME)?;
    let segment = key.seal(0, bytes)?;
    let directory = key.seal(pack::DIRECTORY, bytes)?;
    let length = u32::try_from(directory.len()).unwrap_or(u32::MAX);
    storage.write(NAME, &[&segment[..], &directory, &length.to_le_bytes()].concat())?;
    let _ = (pack::directory(storage, NAME, &key), pack::verify(storage, NAME, &key));
    let _ = (pack::Blocks::open(&key, 0, &segment, NAME), blocks::read(bytes, 16));
    Ok(())
}
