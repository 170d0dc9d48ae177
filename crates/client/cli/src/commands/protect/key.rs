//! The file that a person must keep: the key of the backups, their target, and the access to it.

use std::io::Write;
use std::path::Path;

use skep_own_api::backups::BackupBody;
use skep_types::recovery::STACKS;
use skep_units::key_file::KeyFile;

use crate::app::Failure;
use crate::commands::volume::backup::{access, key};
use crate::grammar::Matches;
use crate::output::human::cause;
use crate::output::{print, warn};
use crate::platform;

const DEFAULT: &str = "skep-recovery.key";

/// The content of the file.
pub(in crate::commands) struct RecoveryKey {
    /// The path of a file that does not exist yet.
    new: Option<String>,
    /// The path of a file with further certificate authorities, on the nodes.
    ca_bundle: String,
    pub(in crate::commands) access: BackupBody,
    /// The key of the backups of the stacks. That of the volumes, unless the file has its own.
    pub(in crate::commands) stacks_key: String,
}

impl RecoveryKey {
    /// Reads the file, or draws a key for a new one. `present` is the target that the swarm has.
    pub(in crate::commands) fn find(matches: &Matches, present: &str) -> Result<Self, Failure> {
        let path = matches.text("key").unwrap_or(DEFAULT);
        let exists = Path::new(path).exists();
        let mut file = if exists { key(path, false)?.0 } else { KeyFile::default() };
        // Not the present target: the endpoint that belongs to it is not known here.
        let candidates = [matches.text_or_empty("to"), &file.target];
        let to = candidates.into_iter().find(|to| !to.is_empty()).unwrap_or_default().trim_end_matches('/').to_owned();
        if to.is_empty() {
            return Err(Failure::new(format!(
                "--to is missing, and {path} names no target: for example --to s3://BUCKET/PREFIX"
            )));
        }
        if !to.starts_with("s3://") && !to.starts_with('/') {
            return Err(Failure::invalid_flag(
                "--to",
                &to,
                "use s3://BUCKET/PREFIX, or the absolute path of a directory on the nodes",
            ));
        }
        if !file.target.is_empty() && file.target != to {
            let old = &file.target;
            return Err(Failure::new(format!(
                "{path} belongs to the backups in {old}: keep it, and name a new file with --key"
            )));
        }
        if !exists && to == present {
            return Err(Failure::new(format!(
                "the swarm has a key for {to}, and {path} does not exist: name its file with --key"
            )));
        }
        if !exists {
            for key in [&mut file.key, &mut file.stacks_key] {
                let mut bytes = [0; 32];
                getrandom::fill(&mut bytes).map_err(|e| Failure::new(format!("create a key: {e}")))?;
                *key = hex::encode(bytes);
            }
        } else if file.stacks_key.is_empty() {
            warn(&format!(
                "WARNING: {path} has one key, so each node that makes a backup can read those of the secrets. A new key file has a \
                 second one for them"
            ));
        }
        Self::with_target(matches, path, file, &to, exists)
    }

    /// Reads a file that must exist, for the target in it or in `--from`.
    pub(in crate::commands) fn read(matches: &Matches) -> Result<Self, Failure> {
        let path = matches.text("key").unwrap_or(DEFAULT);
        if !Path::new(path).exists() {
            return Err(Failure::new(format!("{path} does not exist: use --key with the file that skep protect has written")));
        }
        let (file, _) = key(path, false)?;
        let from = matches.text("from").unwrap_or(&file.target).trim_end_matches('/').to_owned();
        if from.is_empty() {
            return Err(Failure::new(format!(
                "--from is missing, and {path} names no target: for example --from s3://BUCKET/PREFIX"
            )));
        }
        Self::with_target(matches, path, file, &from, true)
    }

    fn with_target(matches: &Matches, path: &str, file: KeyFile, to: &str, exists: bool) -> Result<Self, Failure> {
        let ca_bundle =
            if file.ca_bundle.is_empty() { std::env::var("AWS_CA_BUNDLE").unwrap_or_default() } else { file.ca_bundle.clone() };
        let stacks_key = if file.stacks_key.is_empty() { &file.key } else { &file.stacks_key }.clone();
        let access = access(matches, to, file, Vec::new())?;
        if access.s3.as_ref().is_some_and(|store| store.id.is_empty() || store.secret.is_empty()) {
            return Err(Failure::new(format!("{to} needs access keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")));
        }
        let has_tls = access.s3.as_ref().is_some_and(|store| !store.endpoint.starts_with("http://"));
        let ca_bundle = if has_tls { ca_bundle } else { String::new() };
        if access.key.contains('\n') {
            return Err(Failure::new(format!("the key in {path} has several lines: name a new file with --key")));
        }
        Ok(Self { new: (!exists).then(|| path.to_owned()), ca_bundle, access, stacks_key })
    }

    /// True if the key was just drawn.
    pub(in crate::commands) fn is_new(&self) -> bool {
        self.new.is_some()
    }

    /// Returns the request for the backups of the stacks.
    pub(in crate::commands) fn of_stacks(&self) -> BackupBody {
        BackupBody { key: self.stacks_key.clone(), volume: STACKS.to_owned(), ..self.access.clone() }
    }

    /// Returns the contents of the secrets for the backups of the volumes, and for those of the stacks.
    pub(in crate::commands) fn secrets(&self) -> [String; 2] {
        [&self.access.key, &self.stacks_key].map(|key| self.settings(key))
    }

    fn settings(&self, key: &String) -> String {
        let mut all = vec![("SKEP_BACKUP_KEY", key)];
        if let Some(store) = &self.access.s3 {
            all.extend([
                ("AWS_ACCESS_KEY_ID", &store.id),
                ("AWS_SECRET_ACCESS_KEY", &store.secret),
                ("AWS_SESSION_TOKEN", &store.token),
                ("AWS_REGION", &store.region),
                ("AWS_ENDPOINT_URL", &store.endpoint),
                ("AWS_CA_BUNDLE", &self.ca_bundle),
            ]);
        }
        all.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| format!("{name}='{value}'\n")).collect()
    }

    /// Writes a new file. It must be on the disk before the first backup needs its key.
    pub(in crate::commands) fn write(&self) -> Result<(), Failure> {
        let Some(path) = &self.new else { return Ok(()) };
        let content = format!(
            "SKEP_BACKUP_TARGET='{}'\nSKEP_BACKUP_STACKS_KEY='{}'\n{}",
            self.access.target,
            self.stacks_key,
            self.settings(&self.access.key)
        );
        let created = platform::private_file().open(path);
        let written = created.and_then(|mut file| file.write_all(content.as_bytes()).and_then(|()| file.sync_all()));
        written.map_err(|e| Failure::new(format!("write the key to {path}: {}: name another file with --key", cause(&e))))?;
        print(&format!("Wrote {path}. Keep it outside of these servers, and out of Git: nothing can be restored without it.\n"))
    }
}
