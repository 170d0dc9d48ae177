//! Fuzz targets that create files. Whatever the input is, nothing outside of their directory may change.

use std::fs;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::OFlags;
use skep_archive::{Trimmed, make_dirs, open_in, open_root, remove_tree, resolve, unpack};
use skep_dockerfile::{BaseImage, BuildRequest, CopySource, Platform, RunConfig, StepWork};
use tar::Header;

/// Size of an archive's blocks.
const BLOCK: usize = 512;

/// The directory `inside`, in which files may be created, next to `outside`, which must not change.
pub(crate) struct Place(PathBuf);

impl Place {
    fn new() -> Self {
        Self::below(&std::env::temp_dir())
    }

    /// Avoids the disk if possible, for targets that write the whole file system to it.
    pub(crate) fn in_memory() -> Self {
        let memory = Path::new("/dev/shm");
        if memory.is_dir() { Self::below(memory) } else { Self::new() }
    }

    fn below(parent: &Path) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let name = format!("skep-fuzz-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let place = Self(parent.join(name));
        for dir in ["inside", "outside"] {
            fs::create_dir_all(place.0.join(dir)).expect("a temporary directory");
        }
        fs::write(place.0.join("outside/kept"), "kept").expect("a temporary file");
        place
    }

    /// Returns the target of a symlink that does not leave this place: `/` and `..` stand for the directory above `inside`.
    pub(crate) fn target(&self, text: &str) -> PathBuf {
        let start = if text.starts_with('/') || text.contains("..") { self.0.clone() } else { PathBuf::new() };
        start.join(text.replace("..", "").trim_start_matches('/'))
    }

    pub(crate) fn inside(&self) -> PathBuf {
        self.0.join("inside")
    }

    /// Panics if something outside has changed.
    pub(crate) fn check(&self) {
        let count = |path: &Path| fs::read_dir(path).map_or(0, Iterator::count);
        let kept = fs::symlink_metadata(self.0.join("outside/kept")).expect("the file outside still exists");
        assert_eq!((count(&self.0), count(&self.0.join("outside"))), (2, 1), "files were created outside");
        assert_eq!((kept.nlink(), kept.len(), kept.mode() & 0o111), (1, 4, 0), "the file outside has changed");
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // After a panic, the files may help to understand it.
        if !std::thread::panicking() {
            remove_tree(&self.0).expect("every tree can be deleted");
        }
    }
}

/// Corrects the checksums of all headers. Without this, nearly all inputs would fail at their first header.
fn with_checksums(bytes: &[u8]) -> Vec<u8> {
    let (mut out, mut at) = (bytes.to_vec(), 0);
    while at + BLOCK <= out.len() {
        let block = &mut out[at..at + BLOCK];
        let mut header = Header::new_old();
        header.as_mut_bytes().copy_from_slice(block);
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
        let size = header.entry_size().ok().and_then(|size| usize::try_from(size).ok()).unwrap_or(0);
        at += BLOCK + size.min(out.len()).next_multiple_of(BLOCK);
    }
    out
}

pub(crate) fn archive(bytes: &[u8]) {
    let (bytes, place) = (with_checksums(bytes), Place::new());
    let unpacked = unpack(bytes.as_slice(), &place.inside());
    place.check();
    let mut trimmed = Vec::new();
    let is_whole = io::copy(&mut Trimmed::new(bytes.as_slice()), &mut trimmed).is_ok();
    assert!(bytes.starts_with(&trimmed));
    assert!(is_whole || unpacked.is_err(), "an archive that can be unpacked is passed on");
}

pub(crate) fn heredoc(bytes: &[u8]) {
    let Ok(file) = skep_dockerfile::parse(bytes) else { return };
    let platform = Platform { os: "linux".to_owned(), architecture: "amd64".to_owned(), variant: String::new() };
    let request = BuildRequest { build_platform: platform.clone(), ..BuildRequest::default() };
    let on_build = vec!["COPY <</abs <<../up /x/\n1\n/abs\n2\n../up".to_owned()];
    let image = BaseImage { id: "i".to_owned(), platform, config: RunConfig { on_build, ..RunConfig::default() } };
    let mut known = std::collections::BTreeMap::new();
    while let Ok(missing) = file.bases(&request, &known)
        && !missing.is_empty()
    {
        known.extend(missing.into_iter().map(|needed| (needed.base, image.clone())));
    }
    let Ok(graph) = file.plan(&request, &known) else { return };
    let copies = graph.steps.iter().filter_map(|step| if let StepWork::Copy(copy) = &step.work { Some(copy) } else { None });
    for source in copies.flat_map(|copy| &copy.sources) {
        let CopySource::Inline { name, data } = source else { continue };
        let place = Place::new();
        if let Some(name) = skep_build::fuzz::heredoc(&place.inside(), name, data) {
            assert_eq!(Path::new(&name).file_name(), Some(name.as_ref()), "the name is a single file name");
        }
        place.check();
    }
}

/// Creates a symlink for each line `name=target`, and directories for the other lines.
pub(crate) fn path(bytes: &[u8]) {
    let (text, place) = (String::from_utf8_lossy(bytes).replace('\0', ""), Place::new());
    let inside = place.inside();
    let root = open_root(&inside).expect("a directory");
    let is_inside = |fd: &OwnedFd| {
        let path = fs::read_link(format!("/proc/self/fd/{}", fd.as_raw_fd()));
        // Very long paths have no text.
        path.map_or(true, |path| path.starts_with(fs::canonicalize(&inside).expect("a directory")))
    };
    for line in text.lines() {
        match line.split_once('=') {
            Some((name, target)) if !name.contains('/') && !matches!(name, "" | "." | "..") => {
                // Some names are too long, or exist.
                let _ = symlink(target, inside.join(name));
            }
            _ => {
                if let Ok(resolved) = resolve(&root, Path::new(line)) {
                    assert!(resolved.is_relative() && !resolved.components().any(|c| c.as_os_str() == ".."), "{resolved:?}");
                }
                let opened =
                    [make_dirs(&root, Path::new(line), (0, 0)).ok(), open_in(&root, Path::new(line), OFlags::PATH).ok()];
                assert!(opened.iter().flatten().all(is_inside), "{line:?} leads outside");
            }
        }
    }
    drop(root);
    place.check();
}
