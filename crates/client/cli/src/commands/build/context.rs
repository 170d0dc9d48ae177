//! Inputs of a build: the Dockerfile, the patterns of `.dockerignore` and the contexts. The daemon receives them as one archive with a
//! folder for each.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use skep_archive::local::{Bundle, with_slashes};
use skep_archive::{Choice, Compression};
use skep_dockerfile::{Graph, Ignore, NamedContext, is_git};

use super::needed::NeededPaths;
use super::options::QueryParameters;
use super::private;
use crate::app::Failure;
use crate::commands::protect::key::is_key_file;
use crate::output::human::cause;

/// Larger files cannot be Dockerfiles; the parser has a lower limit.
const MAX_TEXT: u64 = 16 << 20;
/// Length of a tar header, by which an archive on standard input is recognised.
const HEADER: u64 = 512;
/// Position and text of the magic value in a tar header.
const TAR_MARK: (usize, &[u8]) = (257, b"ustar");
/// Folder of the main context.
const MAIN_FOLDER: &str = "context";
/// Folder of the Dockerfile.
const DOCKERFILE_FOLDER: &str = "dockerfile";
const IGNORE_FILE: &str = ".dockerignore";

/// A Dockerfile that the client has.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DockerfileSource {
    /// Name without directories.
    pub(super) name: String,
    pub(super) text: Vec<u8>,
}

/// The main context.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Main {
    /// A directory of this host.
    Directory(PathBuf),
    /// A Git repository or an archive, which the daemon fetches.
    Remote(String),
    /// An archive on standard input. Its first bytes have already been read.
    Archive(Vec<u8>),
    /// No files.
    Empty,
}

/// The inputs of a build.
#[derive(Debug)]
pub(super) struct Inputs {
    /// `None` if the Dockerfile is in the main context, and the daemon fetches that.
    pub(super) dockerfile: Option<DockerfileSource>,
    pub(super) main: Main,
    /// Patterns for the main context, as text.
    ignored: Option<Vec<u8>>,
}

/// Reads a file of limited size. Returns `None` if the file does not exist.
fn read_file(path: &Path) -> Result<Option<Vec<u8>>, String> {
    let mut text = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(MAX_TEXT).read_to_end(&mut text));
    match read {
        Ok(_) => Ok(Some(text)),
        Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        Err(e) => Err(format!("open {}: {}", path.display(), cause(&e))),
    }
}

/// Reads from standard input until its end or the limit.
fn read_input(limit: u64, text: &mut Vec<u8>) -> Result<(), Failure> {
    if io::stdin().is_terminal() {
        return Err(Failure::new("standard input is a terminal: redirect a Dockerfile or an archive to this command"));
    }
    let read = io::stdin().lock().take(limit).read_to_end(text);
    read.map(drop).map_err(|e| Failure::new(format!("read standard input: {e}")))
}

fn is_archive(start: &[u8]) -> bool {
    let (at, mark) = TAR_MARK;
    Compression::of(start) != Compression::None || start.get(at..).is_some_and(|rest| rest.starts_with(mark))
}

/// Returns the file with the patterns for a Dockerfile: `NAME.dockerignore` beside it, or the one of the context.
fn ignore_file(context: &Path, dockerfile: Option<&Path>) -> Result<Option<Vec<u8>>, String> {
    if let Some(dockerfile) = dockerfile {
        let mut own = dockerfile.as_os_str().to_owned();
        own.push(IGNORE_FILE);
        if let Some(text) = read_file(Path::new(&own))? {
            return Ok(Some(text));
        }
    }
    read_file(&context.join(IGNORE_FILE))
}

/// Reads the Dockerfile in a directory, or the one that the user has chosen.
fn dockerfile(directory: &Path, chosen: &str) -> Result<(PathBuf, Vec<u8>), String> {
    let default = directory.join("Dockerfile");
    let candidates = match chosen {
        // The name is also accepted in lower case.
        "" => vec![default, directory.join("dockerfile")],
        chosen => vec![PathBuf::from(chosen)],
    };
    for path in &candidates {
        if let Some(text) = read_file(path)? {
            return Ok((path.clone(), text));
        }
    }
    let shown = if chosen.is_empty() { "Dockerfile" } else { chosen };
    Err(format!("open {shown}: no such file or directory"))
}

/// Finds the inputs of a build. `place` is a directory, an address or `-`, and `chosen` the value of `--file`. `inline` is the text of a
/// Dockerfile that replaces the one of a directory.
pub(super) fn find(place: &str, chosen: &str, inline: Option<&str>) -> Result<Inputs, Failure> {
    let unreadable = |why: String| Failure::new(format!("ERROR: failed to solve: failed to read dockerfile: {why}"));
    if place == "-" {
        if chosen == "-" {
            return Err(Failure::new("invalid argument: can't use stdin for both build context and dockerfile"));
        }
        let mut text = Vec::new();
        read_input(HEADER, &mut text)?;
        if is_archive(&text) {
            return Ok(Inputs { dockerfile: None, main: Main::Archive(text), ignored: None });
        }
        read_input(MAX_TEXT, &mut text)?;
        let file = DockerfileSource { name: "Dockerfile".to_owned(), text };
        return Ok(Inputs { dockerfile: Some(file), main: Main::Empty, ignored: None });
    }
    if chosen.starts_with("http://") || chosen.starts_with("https://") {
        return Err(Failure::new("--file with an address is not supported: download the Dockerfile first"));
    }
    let from_input = || -> Result<DockerfileSource, Failure> {
        let mut text = Vec::new();
        read_input(MAX_TEXT, &mut text)?;
        Ok(DockerfileSource { name: "Dockerfile".to_owned(), text })
    };
    let directory = Path::new(place);
    if directory.is_dir() {
        let (path, file) = if let Some(text) = inline {
            (None, DockerfileSource { name: "Dockerfile".to_owned(), text: text.as_bytes().to_vec() })
        } else if chosen == "-" {
            (None, from_input()?)
        } else {
            let (path, text) = dockerfile(directory, chosen).map_err(unreadable)?;
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            (Some(path), DockerfileSource { name, text })
        };
        let ignored = ignore_file(directory, path.as_deref()).map_err(Failure::new)?;
        return Ok(Inputs { dockerfile: Some(file), main: Main::Directory(directory.to_owned()), ignored });
    }
    if ["http://", "https://", "github.com/"].iter().any(|start| place.starts_with(start)) || is_git(place) {
        let dockerfile = if chosen == "-" { Some(from_input()?) } else { None };
        return Ok(Inputs { dockerfile, main: Main::Remote(place.to_owned()), ignored: None });
    }
    Err(Failure::new(format!("ERROR: unable to prepare context: path {place:?} not found")))
}

/// A folder of the archive.
#[derive(Debug)]
struct Folder {
    /// Name with a slash at its end.
    name: String,
    from: Option<ContextFiles>,
}

/// Files of a directory.
#[derive(Debug)]
struct ContextFiles {
    directory: PathBuf,
    /// Patterns of the files to leave out.
    ignored: Ignore,
    needed: NeededPaths,
}

/// The contents of the archive.
#[derive(Debug, Default)]
pub(super) struct ArchiveParts {
    folders: Vec<Folder>,
    files: Vec<(String, Vec<u8>)>,
}

fn patterns(text: Option<&[u8]>) -> Result<Ignore, Failure> {
    let parsed = text.map(Ignore::parse).transpose();
    parsed.map(Option::unwrap_or_default).map_err(|fault| Failure::new(format!("ERROR: {}", fault.message)))
}

impl Inputs {
    /// Returns the patterns of the files that are not a part of the main context.
    pub(super) fn ignored(&self) -> Result<Ignore, Failure> {
        patterns(self.ignored.as_deref())
    }

    /// Returns the contents of the archive, and the parameters for the daemon. Without a graph, the contexts are complete.
    pub(super) fn parts(
        &self,
        chosen: &str,
        contexts: &BTreeMap<String, NamedContext>,
        graph: Option<&Graph>,
    ) -> Result<(ArchiveParts, QueryParameters), Failure> {
        let mut parts = ArchiveParts::default();
        let mut parameters = QueryParameters::new();
        let folder = |name: &str| format!("{name}/");
        let files = |directory: &Path, context: &str, ignored: Ignore| {
            let needed = NeededPaths::new(directory, graph.and_then(|graph| graph.paths(context)));
            Some(ContextFiles { directory: directory.to_owned(), ignored, needed })
        };
        match &self.main {
            Main::Directory(path) => {
                parts.folders.push(Folder { name: folder(MAIN_FOLDER), from: files(path, "", self.ignored()?) });
            }
            Main::Empty => parts.folders.push(Folder { name: folder(MAIN_FOLDER), from: None }),
            Main::Remote(address) => parameters.push(("remote", address.clone())),
            Main::Archive(_) => parameters.push(("folders", "0".to_owned())),
        }
        match &self.dockerfile {
            Some(file) => {
                let path = format!("{DOCKERFILE_FOLDER}/{}", file.name);
                parts.folders.push(Folder { name: folder(DOCKERFILE_FOLDER), from: None });
                if let Some(ignored) = &self.ignored {
                    parts.files.push((format!("{path}{IGNORE_FILE}"), ignored.clone()));
                }
                parts.files.push((path, file.text.clone()));
                parameters.push(("dockerfile", file.name.clone()));
            }
            None => parameters.push(("dockerfile", chosen.to_owned())),
        }
        for (number, (name, context)) in contexts.iter().enumerate() {
            let value = match context {
                NamedContext::Local(path) => {
                    if matches!(self.main, Main::Archive(_)) {
                        let why = "cannot be combined with an archive on standard input: unpack the archive first";
                        return Err(Failure::new(format!("--build-context {name}={path} {why}")));
                    }
                    if !Path::new(path).is_dir() {
                        return Err(Failure::new(format!(
                            "ERROR: failed to get build context {name}: {path} is not a directory"
                        )));
                    }
                    let text = ignore_file(Path::new(path), None).map_err(Failure::new)?;
                    let from = files(Path::new(path), path, patterns(text.as_deref())?);
                    parts.folders.push(Folder { name: format!("named{number}/"), from });
                    format!("local:named{number}")
                }
                NamedContext::Image(image) => format!("docker-image://{image}"),
                NamedContext::Url(address) => address.clone(),
                NamedContext::Build { id, .. } => id.clone(),
            };
            parameters.push(("context", format!("{name}={value}")));
        }
        Ok((parts, parameters))
    }
}

impl ContextFiles {
    fn choose(&self, path: &Path, is_directory: bool) -> Choice {
        let needed = self.needed.choose(path);
        if needed == Choice::Skip || (!is_directory && is_key_file(&self.directory.join(path))) {
            return Choice::Skip;
        }
        if self.ignored.is_empty() {
            return needed;
        }
        let path = with_slashes(path);
        let path = path.to_string_lossy();
        match self.ignored.ignores(&path) {
            false => needed,
            true if is_directory && self.ignored.may_include_in(&path) => Choice::Enter,
            true => Choice::Skip,
        }
    }
}

impl ArchiveParts {
    /// Returns the paths of some files for which `is_private` is true.
    pub(super) fn private_files(&self, is_private: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
        let mut all = Vec::new();
        for files in self.folders.iter().filter_map(|folder| folder.from.as_ref()) {
            let found = private::find(&files.directory, |path, is_directory| files.choose(path, is_directory), is_private);
            all.extend(found.into_iter().map(|path| files.directory.join(path)));
        }
        all
    }

    /// Writes the archive.
    pub(super) fn write(&self, out: impl Write) -> io::Result<()> {
        let mut out = BufWriter::new(out);
        let mut bundle = Bundle::new(&mut out);
        for Folder { name, from } in &self.folders {
            match from {
                Some(files) => {
                    let select = |path: &Path, is_directory: bool| files.choose(path, is_directory);
                    bundle.directory_at(&files.directory, name, &select)?;
                }
                None => bundle.folder(name)?,
            }
        }
        for (name, text) in &self.files {
            bundle.file(name, text)?;
        }
        bundle.finish()?;
        out.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns the names in the archive of a build.
    fn names(inputs: &Inputs, contexts: &BTreeMap<String, NamedContext>) -> String {
        let (parts, parameters) = inputs.parts("", contexts, None).expect("valid");
        let mut out = Vec::new();
        parts.write(&mut out).expect("packs");
        let mut archive = tar::Archive::new(&out[..]);
        let names =
            archive.entries().expect("reads").map(|e| e.expect("an entry").path().expect("a path").display().to_string());
        let parameters = parameters.into_iter().map(|(key, value)| format!("{key}={value}"));
        names.chain(parameters).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ignored_files_are_not_sent() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("writes");
        fs::create_dir(dir.path().join("d")).expect("creates");
        write("dockerfile", "FROM scratch");
        write("d/in", "");
        write("d/out", "");
        // No pattern is needed for this one.
        write("d/skep-recovery.key", crate::commands::protect::key::SAMPLE);
        write(".dockerignore", "*\n!d/in\n");
        let place = dir.path().to_str().expect("text");
        let expected = "context/ context/d/ context/d/in dockerfile/ dockerfile/dockerfile.dockerignore dockerfile/dockerfile \
                        dockerfile=dockerfile";
        assert_eq!(names(&find(place, "", None).expect("finds"), &BTreeMap::new()), expected);
        write("own", "FROM scratch");
        write("own.dockerignore", "**\n");
        let contexts = BTreeMap::from([("c".to_owned(), NamedContext::Local(format!("{place}/d")))]);
        assert_eq!(
            names(&find(place, &format!("{place}/own"), None).expect("finds"), &contexts),
            "context/ dockerfile/ named0/ named0/in named0/out dockerfile/own.dockerignore dockerfile/own dockerfile=own \
             context=c=local:named0"
        );
    }

    #[test]
    fn only_files_that_the_dockerfile_names_are_sent() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("writes");
        write("Dockerfile", "FROM scratch\nCOPY a* /\n");
        ["a1", "a2", "b"].iter().for_each(|name| write(name, ""));
        write(".dockerignore", "a2");
        let inputs = find(dir.path().to_str().expect("text"), "", None).expect("finds");
        let file = inputs.dockerfile.as_ref().expect("a Dockerfile");
        let parsed = skep_dockerfile::parse(&file.text).expect("parses");
        let graph = parsed.sketch(&skep_dockerfile::BuildRequest::default(), &BTreeMap::new()).expect("valid");
        let (parts, _) = inputs.parts("", &BTreeMap::new(), Some(&graph)).expect("valid");
        let mut out = Vec::new();
        parts.write(&mut out).expect("packs");
        let mut archive = tar::Archive::new(&out[..]);
        let names =
            archive.entries().expect("reads").map(|e| e.expect("an entry").path().expect("a path").display().to_string());
        let names: Vec<String> = names.filter(|name| name.starts_with("context")).collect();
        assert_eq!(names, ["context/", "context/a1"]);
    }

    #[test]
    fn missing_inputs_are_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let place = dir.path().to_str().expect("text");
        let error = |place: &str, file: &str| find(place, file, None).expect_err("missing").message;
        let unreadable = "ERROR: failed to solve: failed to read dockerfile: open";
        assert_eq!(error(place, ""), format!("{unreadable} Dockerfile: no such file or directory"));
        assert_eq!(error(place, "x/y"), format!("{unreadable} x/y: no such file or directory"));
        assert!(error(place, place).starts_with(unreadable));
        assert_eq!(error("no/such", ""), "ERROR: unable to prepare context: path \"no/such\" not found");
        assert!(error("-", "-").contains("can't use stdin for both"));
    }

    #[test]
    fn addresses_are_left_to_the_daemon() {
        for place in ["https://host/x.tar.gz", "github.com/a/b#main:dir", "git@host:a/b.git"] {
            let inputs = find(place, "", None).expect("finds");
            assert_eq!(inputs.main, Main::Remote(place.to_owned()));
            assert_eq!(names(&inputs, &BTreeMap::new()), format!("remote={place} dockerfile="));
        }
    }

    #[test]
    fn archives_are_recognised_by_their_start() {
        let mut tar = vec![0; 512];
        tar[257..262].copy_from_slice(b"ustar");
        assert!(is_archive(&tar) && is_archive(&[0x1f, 0x8b, 8]));
        assert!(!is_archive(b"FROM scratch") && !is_archive(b""));
    }
}
