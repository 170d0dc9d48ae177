//! Reads Compose files from disk and standard input, and prints their warnings.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use skep_archive::local::Attributes;
use skep_compose::{ComposeWarning, FileErrors, FileInfo, FileReader, LoadOptions, Project, Stack, WarningKind, limits, load};

use crate::app::Failure;
use crate::grammar::Matches;
use crate::output::human::cause;
use crate::output::warn;
use crate::platform;

/// Access to local files.
#[derive(Debug)]
pub struct Disk;

impl FileReader for Disk {
    fn info(&self, path: &Path) -> Option<FileInfo> {
        let meta = std::fs::metadata(path).ok()?;
        let is_directory_or_empty = meta.is_dir() || meta.is_file() && meta.len() == 0;
        let Attributes { uid, gid, mode, .. } = Attributes::of(path, &meta).ok()?;
        Some(FileInfo { uid, gid, mode: mode & 0o777, is_directory_or_empty })
    }

    fn read(&self, path: &Path, limit: usize) -> Result<Option<Vec<u8>>, String> {
        let cut = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
        let mut bytes = Vec::new();
        let read = if path == Path::new("-") {
            std::io::stdin().lock().take(cut).read_to_end(&mut bytes)
        } else {
            match std::fs::metadata(path) {
                Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
                // Opening a directory would succeed, but reading it would not.
                Ok(meta) if meta.is_dir() => return Err("is a directory".to_owned()),
                _ => std::fs::File::open(path).and_then(|f| f.take(cut).read_to_end(&mut bytes)),
            }
        };
        match read {
            Ok(_) => Ok(Some(bytes)),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(cause(&e)),
        }
    }
}

impl From<FileErrors> for Failure {
    fn from(errors: FileErrors) -> Self {
        Self::new(errors.to_string())
    }
}

/// Returns the error for a file that does not exist. The errors of `skep-compose` start with a position in the file.
fn missing(file: &str) -> Option<Failure> {
    match std::fs::metadata(file) {
        Err(e) if file != "-" && e.kind() == std::io::ErrorKind::NotFound => {
            Some(Failure::new(format!("open {file}: {}", cause(&e))))
        }
        _ => None,
    }
}

/// Loads the Compose files that the command line names.
///
/// # Errors
/// Fails if no file is named. Otherwise, returns all errors in the files.
pub fn project(matches: &Matches, interpolate: bool) -> Result<Project, Failure> {
    // Like Docker's client, accept several file names in one flag, separated by commas.
    let named = matches.list("compose-file").iter().flat_map(|f| f.split(','));
    let files: Vec<String> = named.filter(|f| !f.is_empty()).map(str::to_owned).collect();
    if files.is_empty() {
        return Err(Failure::new("Specify a Compose file (with --compose-file)"));
    }
    let mut options = load_options(files, environment(), interpolate)?;
    let path = options.project_directory().join(".env");
    options.dotenv = read_variables(&path, &options.directory)?;
    Ok(load(&options, &Disk)?)
}

/// Returns the variables of this process. Compose files can only refer to those that are valid UTF-8.
#[must_use]
pub fn environment() -> BTreeMap<String, String> {
    // Windows has no such variable, and `~` needs it.
    let home = platform::home().map(|home| ("HOME".into(), home.into_os_string()));
    home.into_iter()
        .chain(std::env::vars_os())
        .filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)))
        .collect()
}

/// Returns the current directory.
///
/// # Errors
/// Fails if it no longer exists.
pub fn current_directory() -> Result<PathBuf, Failure> {
    std::env::current_dir().map_err(|e| Failure::new(format!("find the current directory: {e}")))
}

/// Returns name and content of a file with variables, or `None` if it does not exist. The name is relative to `directory`.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_variables(path: &Path, directory: &Path) -> Result<Option<(String, Vec<u8>)>, Failure> {
    let bytes = Disk.read(path, limits::FILE_BYTES).map_err(|why| Failure::new(format!("read {}: {why}", path.display())))?;
    Ok(bytes.map(|bytes| (path.strip_prefix(directory).unwrap_or(path).display().to_string(), bytes)))
}

/// Returns the options to load these files, without `.env`.
///
/// # Errors
/// Fails if one of the files does not exist.
pub fn load_options(
    files: Vec<String>,
    environment: BTreeMap<String, String>,
    interpolate: bool,
) -> Result<LoadOptions, Failure> {
    let missing: Vec<Failure> = files.iter().filter_map(|file| missing(file)).collect();
    Failure::all(missing)?;
    Ok(LoadOptions { files, directory: current_directory()?, environment, dotenv: None, interpolate })
}

/// Loads the stack from the Compose files and prints the warnings.
///
/// # Errors
/// Fails as [`project`] does.
pub fn stack(program: &str, matches: &Matches, name: &str) -> Result<Stack, Failure> {
    convert(program, &project(matches, true)?, name, &Disk)
}

/// Converts a project to a stack and prints the warnings.
///
/// # Errors
/// Returns all errors in the files.
pub fn convert(program: &str, project: &Project, name: &str, files: &dyn FileReader) -> Result<Stack, Failure> {
    let stack = project.stack(name, files)?;
    if !stack.warnings.is_empty() {
        warn(&format_warnings(program, &stack.warnings));
    }
    Ok(stack)
}

/// Lists the options that a swarm ignores. Skep names each with its position in the file, Docker prints a summary.
fn format_warnings(program: &str, warnings: &[ComposeWarning]) -> String {
    if program != "docker" {
        return warnings.iter().map(ComposeWarning::to_string).collect::<Vec<_>>().join("\n");
    }
    let keys = |kind| {
        let mut keys: Vec<&str> = warnings.iter().filter(|w| w.kind == kind).map(|w| w.key.as_str()).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    };
    let mut out = String::new();
    let unsupported = keys(WarningKind::Unsupported);
    if !unsupported.is_empty() {
        out += &format!("Ignoring unsupported options: {}\n\n", unsupported.join(", "));
    }
    let deprecated = keys(WarningKind::Deprecated);
    if !deprecated.is_empty() {
        let text =
            |key: &&str| warnings.iter().find(|w| w.key == **key).map(|w| format!("{key}: {}", w.text)).unwrap_or_default();
        out += &format!("Ignoring deprecated options:\n\n{}\n\n", deprecated.iter().map(text).collect::<Vec<_>>().join("\n\n"));
    }
    out.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct One(&'static str);

    impl FileReader for One {
        fn read(&self, _: &Path, _: usize) -> Result<Option<Vec<u8>>, String> {
            Ok(Some(self.0.as_bytes().to_vec()))
        }
    }

    #[test]
    fn ignored_options_are_listed_once() {
        let options = LoadOptions {
            files: vec!["a.yml".to_owned()],
            directory: "/x".into(),
            environment: BTreeMap::new(),
            dotenv: None,
            interpolate: true,
        };
        let text = "services:\n  web: {image: i, restart: always, build: ., container_name: c}\n";
        let project = load(&options, &One(text)).unwrap();
        assert_eq!(
            format_warnings("docker", project.warnings()),
            "Ignoring unsupported options: build, restart\n\nIgnoring deprecated options:\n\n\
             container_name: Setting the container name is not supported."
        );
        let message = format_warnings("skep", project.warnings());
        assert_eq!(message.lines().count(), 3, "{message}");
        assert!(message.lines().all(|line| line.starts_with("a.yml:2:")), "{message}");
        assert_eq!(message.matches("services.web.build").count(), 1, "{message}");
    }

    #[test]
    fn missing_compose_file_has_no_position() {
        let matches = crate::commands::tests::read("stack deploy -c nofile.yml app");
        let error = stack("skep", &matches, "app").unwrap_err();
        assert_eq!(error.message, "open nofile.yml: no such file or directory");
    }

    #[test]
    fn missing_and_truncated_files_are_distinguished() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        assert_eq!(Disk.read(&path, 3), Ok(None));
        std::fs::write(&path, "12345").unwrap();
        assert_eq!(Disk.read(&path, 3), Ok(Some(b"1234".to_vec())));
        assert_eq!(Disk.read(dir.path(), 3), Err("is a directory".to_owned()));
    }
}
