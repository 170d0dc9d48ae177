//! The file that a person must keep: the key of the backups, their target, and the access to it.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use skep_own_api::backups::BackupBody;
use skep_types::recovery::STACKS;
use skep_units::key_file::KeyFile;

use crate::app::Failure;
use crate::commands::volume::backup::{access, key};
use crate::grammar::Matches;
use crate::output::human::cause;
use crate::output::{print, warn};
use crate::platform;

const NAME: &str = "skep-recovery.key";
/// Max bytes of a file that is examined as a key file. A token of AWS has a few thousand characters.
const MAX_SIZE: u64 = 16 << 10;

/// Returns the directory that has one with the key file for each swarm. A project is no place for it: Git and builds would take it along.
fn directory() -> Option<PathBuf> {
    let given = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let base = given.or_else(|| Some(std::env::home_dir().filter(|home| home.is_absolute())?.join(".config")))?;
    Some(base.join("skep"))
}

/// Returns the file in `--key`, or else one in the working directory, where a user or release 0.3.0 has put it.
fn named(matches: &Matches) -> Option<String> {
    matches.text("key").or(Path::new(NAME).exists().then_some(NAME)).map(str::to_owned)
}

/// Returns the key file on this computer, if it has only one.
fn only_stored() -> Result<String, Failure> {
    let swarms = directory().and_then(|directory| directory.read_dir().ok()).into_iter().flatten().flatten();
    let files = swarms.map(|swarm| swarm.path().join(NAME)).filter(|path| path.exists());
    match Vec::from_iter(files.map(|path| path.display().to_string())).as_slice() {
        [] => Ok(NAME.to_owned()),
        [only] => Ok(only.clone()),
        all => Err(Failure::new(format!(
            "this computer has the keys of several swarms: {}: choose one with --key",
            all.join(", ")
        ))),
    }
}

/// True for a file that `skep protect` or `swarm backup` has written. Such a file is never sent to the swarm. Reading each file of a project
/// would take too long, so its name must suggest a key.
pub(in crate::commands) fn is_key_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    let is_candidate = ["key", "recovery"].iter().any(|word| name.contains(word))
        && path.symlink_metadata().is_ok_and(|meta| meta.is_file() && meta.len() <= MAX_SIZE);
    let mut content = Vec::new();
    is_candidate
        && std::fs::File::open(path).and_then(|file| file.take(MAX_SIZE).read_to_end(&mut content)).is_ok()
        && KeyFile::read(&content).is_ok_and(|file| !file.stacks_key.is_empty() || !file.target.is_empty())
}

/// Returns a new key.
pub(in crate::commands) fn draw() -> Result<String, Failure> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|e| Failure::new(format!("create a key: {e}")))?;
    Ok(hex::encode(bytes))
}

/// Writes a new key file, and returns the line for the user. It must be on the disk before the first backup needs its key.
pub(in crate::commands) fn write_new(path: &Path, content: &str) -> Result<String, Failure> {
    let shown = path.display();
    let parent = path.parent().filter(|parent| directory().is_some_and(|own| parent.starts_with(own)));
    let created = parent.map_or(Ok(()), std::fs::create_dir_all).and_then(|()| platform::private_file().open(path));
    let written = created.and_then(|mut file| file.write_all(content.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|e| Failure::new(format!("write the key to {shown}: {}: name another file with --key", cause(&e))))?;
    Ok(format!("Wrote {shown}. Keep a copy outside of these servers: nothing can be restored without it."))
}

/// The content of the file.
pub(in crate::commands) struct RecoveryKey {
    /// The path of a file that does not exist yet.
    new: Option<String>,
    /// The path of a file with further certificate authorities, on the nodes.
    ca_bundle: String,
    /// The access keys come from variables, with a token. They expire within hours, and nothing renews them.
    is_temporary: bool,
    pub(in crate::commands) access: BackupBody,
    /// The key of the backups of the stacks. That of the volumes, unless the file has its own.
    pub(in crate::commands) stacks_key: String,
}

impl RecoveryKey {
    /// Reads the file, or draws a key for a new one. `present` is the target that the swarm with this ID has.
    pub(in crate::commands) fn find(matches: &Matches, swarm: &str, present: &str) -> Result<Self, Failure> {
        // The ID comes from another host, and becomes a part of a path.
        let swarm: String = swarm.chars().filter(char::is_ascii_alphanumeric).collect();
        let stored = || Some(directory()?.join(&swarm).join(NAME).display().to_string());
        let path = named(matches).or_else(stored);
        let path = &path.ok_or_else(|| Failure::new("there is no home directory for the key: name a file with --key"))?;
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
            file.key = draw()?;
            file.stacks_key = draw()?;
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
        let path = &named(matches).map_or_else(only_stored, Ok)?;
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
        let has_own_token = !file.token.is_empty();
        let access = access(matches, to, file, Vec::new())?;
        let is_temporary = !has_own_token && access.s3.as_ref().is_some_and(|store| !store.token.is_empty());
        if access.s3.as_ref().is_some_and(|store| store.id.is_empty() || store.secret.is_empty()) {
            return Err(Failure::new(format!("{to} needs access keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")));
        }
        let has_tls = access.s3.as_ref().is_some_and(|store| !store.endpoint.starts_with("http://"));
        let ca_bundle = if has_tls { ca_bundle } else { String::new() };
        if access.key.contains('\n') {
            return Err(Failure::new(format!("the key in {path} has several lines: name a new file with --key")));
        }
        Ok(Self { new: (!exists).then(|| path.to_owned()), ca_bundle, is_temporary, access, stacks_key })
    }

    /// Fails if the swarm could not make its nightly backups with the access keys.
    pub(in crate::commands) fn require_lasting(&self) -> Result<(), Failure> {
        if !self.is_temporary {
            return Ok(());
        }
        Err(Failure::new(format!(
            "use {} for backups: the access keys are temporary (AWS_SESSION_TOKEN is set), so the backups would end when they expire: \
             unset it, and use the permanent access keys of a user",
            self.access.target
        )))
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

    /// Writes the file if it is new.
    pub(in crate::commands) fn write(&self) -> Result<(), Failure> {
        let Some(path) = &self.new else { return Ok(()) };
        let content = format!(
            "SKEP_BACKUP_TARGET='{}'\nSKEP_BACKUP_STACKS_KEY='{}'\n{}",
            self.access.target,
            self.stacks_key,
            self.settings(&self.access.key)
        );
        print(&format!("{}\n", write_new(Path::new(path), &content)?))
    }
}

/// The content of a key file, for tests.
#[cfg(test)]
pub(in crate::commands) const SAMPLE: &str =
    "SKEP_BACKUP_TARGET='/mnt/nas'\nSKEP_BACKUP_KEY='0123456789abcdef0123456789abcdef'\n";
