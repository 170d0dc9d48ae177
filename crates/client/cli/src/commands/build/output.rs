//! Destinations for the result of a build (`--output`): an image in the daemon, which can also be pushed or saved, or files for
//! the client.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use skep_archive::local::{Destination, Owner};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::container::copy;
use crate::commands::image::pull;
use crate::options::words;
use crate::output::human::cause;

/// Destination of a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OutputDestination {
    /// An image in the daemon.
    Image {
        /// Upload it to its registry, too.
        push: bool,
    },
    /// Write the image as an archive.
    Save(Option<String>),
    /// Write its files to a directory.
    Directory(String),
    /// Write its files as an archive.
    Archive(Option<String>),
}

/// Reads `--output` and `--push`. Returns the destination, and names for the image.
pub(super) fn parse(given: &[String], push: bool) -> Result<(OutputDestination, Vec<String>), Failure> {
    let text = match given {
        [] => return Ok((OutputDestination::Image { push }, Vec::new())),
        [one] => one,
        _ => return Err(Failure::new("several --output options are not supported: run the build again, it uses the cache")),
    };
    let invalid = |why: &str| Failure::invalid_flag("-o, --output", text, why);
    if !text.contains('=') {
        let output = if text == "-" { OutputDestination::Archive(None) } else { OutputDestination::Directory(text.clone()) };
        return Ok((output, Vec::new()));
    }
    let (mut kind, mut target, mut push, mut names) = (String::new(), None, push, Vec::new());
    // With `dest=-`, an image is written to standard output; without `dest`, it goes to the daemon.
    let mut has_target = false;
    for field in words::fields(text).map_err(|why| invalid(&why))? {
        let (key, value) = field.split_once('=').ok_or_else(|| invalid("fields must be key=value pairs"))?;
        match key.to_ascii_lowercase().as_str() {
            "type" => value.clone_into(&mut kind),
            "dest" => {
                has_target = true;
                target = Some(value.to_owned()).filter(|target| target != "-");
            }
            "name" => names.extend(value.split(',').map(str::to_owned)),
            "push" if matches!(value, "true" | "false") => push |= value == "true",
            _ => return Err(invalid(&format!("the field {key:?} is not supported"))),
        }
    }
    let output = match kind.as_str() {
        "local" => OutputDestination::Directory(target.ok_or_else(|| invalid("dest is required for local output"))?),
        "tar" => OutputDestination::Archive(target),
        "docker" if has_target => OutputDestination::Save(target),
        "docker" | "image" => OutputDestination::Image { push },
        "registry" => OutputDestination::Image { push: true },
        "" => return Err(invalid("type is required for output")),
        other => return Err(invalid(&format!("the type {other:?} is not supported"))),
    };
    Ok((output, names))
}

impl OutputDestination {
    /// Rejects archives on a terminal before the build starts.
    pub(super) fn check(&self) -> Result<(), Failure> {
        match self {
            Self::Archive(None) | Self::Save(None) if std::io::stdout().is_terminal() => {
                Err(Failure::new("ERROR: dest file is required for an archive. refusing to write to console"))
            }
            _ => Ok(()),
        }
    }

    /// True if the daemon sends files instead of storing an image.
    pub(super) fn is_files(&self) -> bool {
        matches!(self, Self::Directory(_) | Self::Archive(_))
    }

    /// Pushes or saves an image that was built.
    pub(super) async fn deliver(&self, app: &App, names: &[String], image: &str, is_quiet: bool) -> Result<(), Failure> {
        let client = app.client().await?;
        match self {
            Self::Image { push: true } => {
                for name in names {
                    pull::push_image(app, client, name, is_quiet).await?;
                }
                Ok(())
            }
            Self::Save(target) => {
                let chosen = if names.is_empty() { vec![("names", image)] } else { pairs(names) };
                let stream = client.open("GET", &query("/images/get", &chosen), &[]).await?;
                copy::save(stream, target.as_deref()).await.map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Prepares the destination for files.
    fn open(&self) -> Result<OutputTarget, String> {
        match self {
            Self::Directory(path) => {
                let failed = |e: io::Error| format!("create {path}: {}", cause(&e));
                std::fs::create_dir_all(path).map_err(failed)?;
                let directory = Destination::open(Path::new(path), Owner::Caller).map_err(failed)?;
                let (mut reader, writer) = io::pipe().map_err(|e| format!("make a pipe: {e}"))?;
                let work = spawn_blocking(move || {
                    directory.extract(&mut reader, None)?;
                    // An archive may continue after its last entry.
                    io::copy(&mut reader, &mut io::sink()).map(drop)
                });
                Ok(OutputTarget { out: Box::new(writer), work: Some(work) })
            }
            Self::Archive(Some(path)) => {
                let file = std::fs::File::create(path).map_err(|e| format!("create {path}: {}", cause(&e)))?;
                Ok(OutputTarget { out: Box::new(file), work: None })
            }
            _ => Ok(OutputTarget { out: Box::new(io::stdout()), work: None }),
        }
    }
}

/// A destination to which files are written.
struct OutputTarget {
    out: Box<dyn Write>,
    /// Unpacks what is written.
    work: Option<JoinHandle<io::Result<()>>>,
}

/// Receives the files of a result. The destination is created with the first of them, so a build that fails changes nothing.
pub(super) struct Receiver<'a> {
    output: &'a OutputDestination,
    target: Option<OutputTarget>,
}

impl<'a> Receiver<'a> {
    pub(super) fn new(output: &'a OutputDestination) -> Self {
        Self { output, target: None }
    }

    /// Writes a piece of the archive.
    pub(super) async fn write(&mut self, piece: &[u8]) -> Result<(), Failure> {
        if self.target.is_none() {
            self.target = Some(self.output.open().map_err(|why| Failure::new(format!("ERROR: {why}")))?);
        }
        let Some(target) = &mut self.target else { return Ok(()) };
        match target.out.write_all(piece) {
            Ok(()) => Ok(()),
            // The thread that unpacks the files has stopped. Its result is the cause.
            Err(e) if e.kind() == io::ErrorKind::BrokenPipe => self.end().await,
            Err(e) => Err(Failure::new(format!("ERROR: write the result: {e}"))),
        }
    }

    /// Waits until everything is written.
    pub(super) async fn end(&mut self) -> Result<(), Failure> {
        let Some(OutputTarget { mut out, work }) = self.target.take() else { return Ok(()) };
        let flushed = out.flush();
        drop(out);
        let unpacked = match work {
            Some(work) => work.await.unwrap_or_else(|e| Err(io::Error::other(e))),
            None => Ok(()),
        };
        unpacked.and(flushed).map_err(|e| Failure::new(format!("ERROR: write the result: {e}")))
    }
}

fn pairs(names: &[String]) -> Vec<(&str, &str)> {
    names.iter().map(|name| ("names", name.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(OutputDestination, Vec<String>), String> {
        parse(&[text.to_owned()], false).map_err(|e| e.message)
    }

    #[test]
    fn outputs_have_a_type_and_a_destination() {
        let plain = |output| Ok((output, Vec::new()));
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(read("out"), plain(OutputDestination::Directory("out".to_owned())));
        assert_eq!(read("-"), plain(OutputDestination::Archive(None)));
        assert_eq!(read("type=local,dest=out"), plain(OutputDestination::Directory("out".to_owned())));
        assert_eq!(read("type=tar,dest=x.tar"), plain(OutputDestination::Archive(some("x.tar"))));
        assert_eq!(read("type=tar"), plain(OutputDestination::Archive(None)));
        assert_eq!(read("type=docker"), plain(OutputDestination::Image { push: false }));
        assert_eq!(read("type=docker,dest=-"), plain(OutputDestination::Save(None)));
        assert_eq!(read("type=docker,DEST=x.tar"), plain(OutputDestination::Save(some("x.tar"))));
        assert_eq!(read("type=docker,name=dest=x"), Ok((OutputDestination::Image { push: false }, vec!["dest=x".to_owned()])));
        assert_eq!(
            read("type=image,name=a:1,push=true"),
            Ok((OutputDestination::Image { push: true }, vec!["a:1".to_owned()]))
        );
        assert_eq!(parse(&[], true), Ok((OutputDestination::Image { push: true }, Vec::new())));
        for (text, why) in [
            ("type=local", "dest is required"),
            ("dest=x", "type is required"),
            ("type=oci,dest=x", "\"oci\" is not supported"),
            ("type=image,compression=zstd", "\"compression\" is not supported"),
        ] {
            assert!(read(text).expect_err(text).contains(why));
        }
        assert!(parse(&["a".to_owned(), "b".to_owned()], false).is_err());
    }

    #[tokio::test]
    async fn files_are_unpacked_or_written() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name).display().to_string();
        let mut archive = Vec::new();
        let mut bundle = skep_archive::Bundle::new(&mut archive);
        bundle.file("x", b"1").expect("packs");
        bundle.finish().expect("ends");
        for output in [OutputDestination::Directory(at("a/b")), OutputDestination::Archive(Some(at("c")))] {
            let mut receiver = Receiver::new(&output);
            for piece in archive.chunks(700) {
                receiver.write(piece).await.expect("writes");
            }
            receiver.end().await.expect("ends");
        }
        assert_eq!(std::fs::read(at("a/b/x")).expect("a file"), b"1");
        assert_eq!(std::fs::read(at("c")).expect("a file"), archive);
        let output = OutputDestination::Directory(at("c/d"));
        assert!(Receiver::new(&output).write(b"x").await.expect_err("a file").message.starts_with("ERROR: create "));
        let output = OutputDestination::Directory(at("e"));
        let mut receiver = Receiver::new(&output);
        receiver.end().await.expect("nothing to do");
        assert!(!dir.path().join("e").exists());
    }

    #[tokio::test]
    async fn programs_of_an_image_lose_their_privileges_with_their_owner() {
        let dir = tempfile::tempdir().expect("a directory");
        let output = OutputDestination::Directory(dir.path().display().to_string());
        let mut receiver = Receiver::new(&output);
        receiver.write(&copy::tests::set_id_program()).await.expect("writes");
        receiver.end().await.expect("ends");
        let mode = std::os::unix::fs::MetadataExt::mode(&dir.path().join("program").metadata().expect("there"));
        assert_eq!(mode & 0o7777, 0o755);
    }
}
