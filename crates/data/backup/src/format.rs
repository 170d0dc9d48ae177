//! Finds the key of a volume's backups. Its salt is in the object `format`, and in the name of each backup.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::repository::Repository;
use crate::seal::MasterKey;
use crate::storage::{Part, Storage};
use crate::{random, unhex};

/// Version of the format. Earlier releases would take its compression for damage, so the first write raises that of a target.
const FORMAT: u32 = 2;

/// Content of the object `format`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Format {
    format: u32,
    /// Random bytes in hexadecimal, so that each volume has its own key.
    #[serde(default)]
    salt: String,
    /// Bytes in hexadecimal that only the right key produces.
    #[serde(default)]
    check: String,
}

/// Reason why a writer replaces the object `format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Missing,
    Malformed,
    /// The user has another key, or the salt or the check has changed.
    Mismatch,
    /// It gives the key, but names an earlier format.
    Outdated,
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

/// Returns the salt in the name of a backup. Names of earlier releases have none.
fn salt_of(name: &str) -> Option<&str> {
    name.split('-').nth(2)
}

impl Repository {
    /// Opens the backups of a volume with the text of a key file.
    ///
    /// # Errors
    /// `NotFound` if there are none, `InvalidInput` for another key or a newer format, `InvalidData` if the salt is lost.
    pub fn open(storage: Arc<dyn Storage>, volume: &str, key: &str) -> io::Result<Self> {
        let found = Self::find(&storage, volume, key)?.map(|(repository, _)| repository);
        found.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("there are no backups of {volume}")))
    }

    /// Opens the backups of a volume for writing. The first time, creates them. The caller holds the lock.
    pub(crate) fn create(storage: &Arc<dyn Storage>, volume: &str, key: &str) -> io::Result<Self> {
        let (repository, fault) = match Self::find(storage, volume, key)? {
            Some((repository, None)) => return Ok(repository),
            Some((repository, Some(fault))) => (repository, fault),
            None => (Self::with_salt(storage, volume, key, &random::<16>()?)?, Fault::Missing),
        };
        let name = format!("{volume}/format");
        let check = hex::encode(repository.key.check()?);
        let bytes = serde_json::to_vec(&Format { format: FORMAT, salt: repository.salt.clone(), check })?;
        // A malformed object is replaced only by the salt that has just opened a backup.
        let written = if fault == Fault::Missing { storage.create(&name, &bytes) } else { storage.write(&name, &bytes) };
        match written {
            // The storage had wrongly reported it as missing, or the request was repeated.
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
            written => written?,
        }
        match Self::from_format(storage, volume, key)? {
            Ok((repository, FORMAT)) => Ok(repository),
            _ => Err(io::Error::other(format!("the target accepted {name}, but does not return it: check its address"))),
        }
    }

    fn with_salt(storage: &Arc<dyn Storage>, volume: &str, key: &str, salt: &[u8]) -> io::Result<Self> {
        Ok(Self {
            storage: Arc::clone(storage),
            volume: volume.to_owned(),
            key: MasterKey::new(key, salt)?,
            salt: hex::encode(salt),
        })
    }

    /// Returns the backups with the version of their format.
    fn from_format(storage: &Arc<dyn Storage>, volume: &str, key: &str) -> io::Result<Result<(Self, u32), Fault>> {
        let bytes = match storage.read(&format!("{volume}/format"), Part::All) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Err(Fault::Missing)),
            read => read?,
        };
        let Ok(Format { format, salt, check }) = serde_json::from_slice(&bytes) else { return Ok(Err(Fault::Malformed)) };
        if !(1..=FORMAT).contains(&format) {
            return Err(invalid(format!(
                "the backups have format {format}, and this release supports {FORMAT}: use a newer one"
            )));
        }
        let Some(salt) = unhex(&salt).filter(|salt| !salt.is_empty()) else { return Ok(Err(Fault::Malformed)) };
        let repository = Self::with_salt(storage, volume, key, &salt)?;
        Ok(if hex::encode(repository.key.check()?) == check { Ok((repository, format)) } else { Err(Fault::Mismatch) })
    }

    /// Returns the backups, with the fault of `format` if it has one. `None` if there is neither.
    fn find(storage: &Arc<dyn Storage>, volume: &str, key: &str) -> io::Result<Option<(Self, Option<Fault>)>> {
        let fault = match Self::from_format(storage, volume, key)? {
            Ok((repository, format)) => return Ok(Some((repository, (format < FORMAT).then_some(Fault::Outdated)))),
            Err(fault) => fault,
        };
        let names = storage.list(&format!("{volume}/backups"))?;
        let mut keys = BTreeMap::new();
        for name in names.iter().rev() {
            let Some(salt) = salt_of(name).and_then(unhex) else { continue };
            // A wrong key must not cause a download of all backups. Three in a row are hardly damaged.
            let attempts: &mut u32 = keys.entry(salt.clone()).or_default();
            *attempts += 1;
            if *attempts > 3 {
                continue;
            }
            let repository = Self::with_salt(storage, volume, key, &salt)?;
            if !repository.read_or_mark(name)?.is_damaged {
                return Ok(Some((repository, Some(fault))));
            }
        }
        if fault == Fault::Mismatch || !keys.is_empty() {
            return Err(invalid(format!("the backups of {volume} were made with another key")));
        }
        if fault == Fault::Missing && names.is_empty() {
            return Ok(None);
        }
        if names.is_empty() {
            return Err(crate::damaged(&format!("{volume}/format"), "there are no backups beside it, so delete it"));
        }
        let state = if fault == Fault::Missing { "missing" } else { "damaged" };
        let text = format!(
            "{volume}/format is {state}, and the backups beside it cannot be read without it: bring it back from a copy or an \
             earlier version, or use another target"
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    }
}
