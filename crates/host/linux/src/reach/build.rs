//! Work of the helper for image builds: selects files as `COPY` and `ADD` do, copies them, and computes their digest.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::io;
use std::num::NonZero;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::fs::{FileType, OFlags, RawMode, fstat};
use rustix::io::Errno;
use skep_archive::{
    ChangeMode, Choice, Extract, Fingerprint, TreeCopyOptions, copy_contents, copy_file, decompress, extract, is_archive,
    make_dirs, open_in, resolve,
};
use skep_dockerfile::{Ignore, Mode, Pattern};
use skep_host_api::reach::{CopyWork, FileSelection, ReachRefusal};

use super::{ReachError, open};
use crate::shim::resolve_user;

/// A file or directory that an instruction selects.
struct SelectedFile {
    /// Name of the copy, unless the target is a file name.
    name: OsString,
    /// The file or directory itself, also if the instruction names a symlink to it.
    item: OwnedFd,
    is_dir: bool,
}

fn invalid(message: impl Into<String>) -> ReachError {
    ReachError(ReachRefusal::Invalid, message.into())
}

fn missing(pattern: &str) -> ReachError {
    let path = pattern.strip_prefix("./").unwrap_or(pattern).trim_start_matches('/');
    ReachError(ReachRefusal::Missing, format!("\"/{path}\": not found"))
}

fn is_dir(item: &OwnedFd) -> io::Result<bool> {
    Ok(FileType::from_raw_mode(fstat(item)?.st_mode as RawMode) == FileType::Directory)
}

/// Returns the names in a directory in byte order.
fn names(dir: &OwnedFd) -> io::Result<Vec<OsString>> {
    // The path of the descriptor is the directory itself, wherever it is.
    let entries = std::fs::read_dir(format!("/proc/self/fd/{}", dir.as_raw_fd()))?;
    let mut names = entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
    Ok(names)
}

/// Finds the paths that match a pattern with wildcards. As in Docker, wildcards do not match directories behind symlinks.
fn expand(root: &OwnedFd, pattern: &str) -> Result<Vec<PathBuf>, ReachError> {
    let mut found = vec![PathBuf::new()];
    let parts: Vec<&str> = pattern.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    for (at, part) in parts.iter().enumerate() {
        if !Pattern::has_wildcards(part) {
            found = found.into_iter().map(|path| path.join(part)).collect();
            continue;
        }
        let matcher = Pattern::new(part).map_err(|e| invalid(e.message))?;
        let is_last = at + 1 == parts.len();
        let mut next = Vec::new();
        for dir in found {
            let Ok(opened) = open_in(root, &dir, OFlags::PATH | OFlags::DIRECTORY) else { continue };
            let matching = names(&opened)?.into_iter().filter(|name| matcher.matches(&name.to_string_lossy()));
            for path in matching.map(|name| dir.join(name)) {
                if is_last || open_in(root, &path, OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW).is_ok() {
                    next.push(path);
                }
            }
        }
        found = next;
    }
    // A part without wildcards after one with them need not exist everywhere.
    found.retain(|path| open_in(root, path, OFlags::PATH | OFlags::NOFOLLOW).is_ok());
    Ok(found)
}

/// Finds what a pattern selects. A path without wildcards must exist. With wildcards, files are optional, as in
/// `COPY package.json yarn.lock* ./`.
fn select(root: &OwnedFd, selection: &FileSelection, excluded: &Ignore) -> Result<Vec<SelectedFile>, ReachError> {
    let pattern = selection.pattern.as_str();
    let has_wildcards = Pattern::has_wildcards(pattern);
    let paths = if has_wildcards { expand(root, pattern)? } else { vec![PathBuf::from(unescape(pattern))] };
    let mut out = Vec::new();
    for path in paths {
        let own = path.file_name().map(OsStr::to_owned).unwrap_or_default();
        let name = if selection.name.is_empty() { own } else { OsString::from(&selection.name) };
        let item = match open_in(root, &path, OFlags::PATH) {
            Ok(item) => item,
            // A symlink without a target is copied itself if only a wildcard names it.
            Err(Errno::NOENT) if has_wildcards => open_in(root, &path, OFlags::PATH | OFlags::NOFOLLOW)?,
            Err(Errno::NOENT | Errno::NOTDIR) => return Err(missing(pattern)),
            Err(e) => return Err(e.into()),
        };
        let is_dir = is_dir(&item)?;
        // The patterns are relative to a directory. For single files, they are compared with the name.
        if is_dir || !excluded.ignores(&name.to_string_lossy()) {
            out.push(SelectedFile { name, item, is_dir });
        }
    }
    Ok(out)
}

/// Removes the escapes that protect characters from being wildcards.
fn unescape(pattern: &str) -> String {
    let mut out = String::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        out.extend(if c == '\\' { chars.next() } else { Some(c) });
    }
    out
}

fn ignore(selection: &FileSelection) -> Result<Ignore, ReachError> {
    Ignore::new(&selection.excluded).map_err(|e| invalid(e.message))
}

/// Decides about an entry of a selected directory.
fn choose(excluded: &Ignore, path: &Path, is_dir: bool) -> Choice {
    if excluded.is_empty() {
        return Choice::Take;
    }
    let path = path.to_string_lossy();
    match excluded.ignores(&path) {
        false => Choice::Take,
        true if is_dir && excluded.may_include_in(&path) => Choice::Enter,
        true => Choice::Skip,
    }
}

/// Files of `COPY --parents`: a directory, and a pattern for paths below it.
struct ParentsFilter {
    dir: OwnedFd,
    pattern: Pattern,
    /// Something has matched.
    matched: Cell<bool>,
}

impl ParentsFilter {
    fn new(root: &OwnedFd, selection: &FileSelection) -> Result<Self, ReachError> {
        let (dir, pattern) = selection.pattern.split_once("/./").unwrap_or(("", &selection.pattern));
        let parts: Vec<&str> = pattern.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        let pattern = if parts.is_empty() { "**".to_owned() } else { parts.join("/") };
        let opened =
            open_in(root, Path::new(dir), OFlags::PATH | OFlags::DIRECTORY).map_err(|_| missing(&selection.pattern))?;
        let pattern = Pattern::deep(&pattern).map_err(|e| invalid(e.message))?;
        Ok(Self { dir: opened, pattern, matched: Cell::new(false) })
    }

    fn choose(&self, excluded: &Ignore, path: &Path, is_dir: bool) -> Choice {
        // Everything in a matching directory is selected, too.
        if path.ancestors().any(|part| !part.as_os_str().is_empty() && self.pattern.matches(&part.to_string_lossy())) {
            let choice = choose(excluded, path, is_dir);
            self.matched.set(self.matched.get() || choice == Choice::Take);
            return choice;
        }
        if is_dir { Choice::Enter } else { Choice::Skip }
    }

    fn check(&self, selection: &FileSelection) -> Result<(), ReachError> {
        let is_optional = Pattern::has_wildcards(&selection.pattern);
        if self.matched.get() || is_optional { Ok(()) } else { Err(missing(&selection.pattern)) }
    }
}

/// Returns a digest for each list of selected files. Large files keep all processors busy.
pub(super) fn fingerprints(root: &OwnedFd, lists: &[Vec<FileSelection>]) -> Vec<Result<String, (ReachRefusal, String)>> {
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(lists.len());
    let next = AtomicUsize::new(0);
    let work = || {
        let lists = std::iter::from_fn(|| {
            let at = next.fetch_add(1, Ordering::Relaxed);
            lists.get(at).map(|list| (at, list))
        });
        let digest = |(at, list): (usize, &Vec<FileSelection>)| (at, fingerprint(root, list).map_err(|e| (e.0, e.1)));
        lists.map(digest).collect::<Vec<_>>()
    };
    let mut done = std::thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|_| scope.spawn(work)).collect();
        let own = work();
        // A thread that panicked leaves a gap, which the daemon reports.
        own.into_iter().chain(others.into_iter().flat_map(|other| other.join().unwrap_or_default())).collect::<Vec<_>>()
    });
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, digest)| digest).collect()
}

/// Returns a digest of all selected files, with the names of their copies.
fn fingerprint(root: &OwnedFd, selections: &[FileSelection]) -> Result<String, ReachError> {
    let mut all = Fingerprint::default();
    for selection in selections {
        let excluded = ignore(selection)?;
        if selection.parents {
            let below = ParentsFilter::new(root, selection)?;
            all.contents(below.dir.try_clone()?, &|path, is_dir| below.choose(&excluded, path, is_dir))?;
            below.check(selection)?;
            continue;
        }
        for selected in select(root, selection, &excluded)? {
            if selected.is_dir {
                all.text(b"");
                all.contents(selected.item, &|path, is_dir| choose(&excluded, path, is_dir))?;
            } else {
                all.text(selected.name.as_bytes());
                all.file(&selected.item)?;
            }
        }
    }
    Ok(all.finish())
}

/// Resolves an owner by the files of the root. An ID without a group is also the ID of the group.
fn owner(root: &OwnedFd, text: &str) -> Result<Option<(u32, u32)>, ReachError> {
    if text.is_empty() {
        return Ok(None);
    }
    if let Ok(id) = text.parse() {
        return Ok(Some((id, id)));
    }
    let at = PathBuf::from(format!("/proc/self/fd/{}", root.as_raw_fd()));
    resolve_user(&at, text).map(Some).map_err(invalid)
}

/// Files to copy from one directory, or a single file.
enum CopyBatch {
    One(SelectedFile),
    Below(ParentsFilter),
}

/// Copies files of other roots, in the order of the instruction. Nothing is changed if a file is missing. It is an error if the
/// instruction selects nothing at all.
pub(super) fn copy(root: &OwnedFd, work: &CopyWork) -> Result<(), ReachError> {
    let mode = if work.mode.is_empty() { None } else { Some(Mode::parse(&work.mode).map_err(|e| invalid(e.message))?) };
    let mode = mode.map(|mode| -> ChangeMode { Box::new(move |bits, is_dir| mode.apply(bits, is_dir)) });
    let options = TreeCopyOptions { owner: owner(root, &work.owner)?, mode };
    let target = CopyTarget { root, path: &work.target, options };
    let excluded = work.sources.iter().map(|(_, selection)| ignore(selection)).collect::<Result<Vec<_>, _>>()?;
    let mut jobs = Vec::new();
    for ((from, selection), excluded) in work.sources.iter().zip(&excluded) {
        let from = open(from)?;
        if selection.parents {
            jobs.push((CopyBatch::Below(ParentsFilter::new(&from, selection)?), selection, excluded));
        } else {
            jobs.extend(select(&from, selection, excluded)?.into_iter().map(|one| (CopyBatch::One(one), selection, excluded)));
        }
    }
    let files = jobs.iter().filter(|(job, ..)| matches!(job, CopyBatch::One(one) if !one.is_dir)).count();
    if files > 1 && !target.is_directory() {
        let text = "When using COPY with more than one source file, the destination must be a directory and end with a /";
        return Err(invalid(text));
    }
    let mut is_empty = true;
    for (job, selection, excluded) in jobs {
        is_empty &= !matches!(job, CopyBatch::One(_));
        match job {
            CopyBatch::One(one) if one.is_dir => {
                let choose = |path: &Path, is_dir: bool| choose(excluded, path, is_dir);
                copy_contents(one.item, target.directory()?, &target.options, &choose)?;
            }
            CopyBatch::One(one) => target.place(&one, selection.unpack)?,
            CopyBatch::Below(below) => {
                let choose = |path: &Path, is_dir: bool| below.choose(excluded, path, is_dir);
                copy_contents(below.dir.try_clone()?, target.directory()?, &target.options, &choose)?;
                below.check(selection)?;
                is_empty &= !below.matched.get();
            }
        }
    }
    match work.sources.first() {
        Some((_, first)) if is_empty => Err(missing(&first.pattern)),
        _ => Ok(()),
    }
}

/// The target of a copy.
struct CopyTarget<'a> {
    root: &'a OwnedFd,
    path: &'a str,
    options: TreeCopyOptions,
}

impl CopyTarget<'_> {
    /// True if the target is a directory, or has to become one.
    fn is_directory(&self) -> bool {
        self.path.ends_with('/') || open_in(self.root, Path::new(self.path), OFlags::PATH | OFlags::DIRECTORY).is_ok()
    }

    /// Opens the target as a directory, and creates it if it is missing.
    fn directory(&self) -> Result<OwnedFd, ReachError> {
        self.make(Path::new(self.path))
    }

    fn make(&self, path: &Path) -> Result<OwnedFd, ReachError> {
        Ok(make_dirs(self.root, path, self.options.owner.unwrap_or_default())?)
    }

    fn place(&self, file: &SelectedFile, unpack: bool) -> Result<(), ReachError> {
        if unpack && is_archive(&file.item)? {
            self.directory()?;
            let archive = std::fs::File::open(format!("/proc/self/fd/{}", file.item.as_raw_fd()))?;
            let how = Extract { owner: self.options.owner, ..Extract::default() };
            extract(decompress(archive)?, self.root, Path::new(self.path), how)?;
            return Ok(());
        }
        if self.is_directory() {
            return Ok(copy_file(&file.item, &self.directory()?, &file.name, &self.options)?);
        }
        // The target may be a symlink to a file, which is then replaced.
        let path = resolve(self.root, Path::new(self.path))?;
        let parent = self.make(path.parent().unwrap_or(Path::new("")))?;
        Ok(copy_file(&file.item, &parent, path.file_name().unwrap_or_default(), &self.options)?)
    }
}

/// Creates a directory.
pub(super) fn make_dir(root: &OwnedFd, path: &str, user: &str) -> Result<(), ReachError> {
    make_dirs(root, Path::new(path), owner(root, user)?.unwrap_or_default())?;
    Ok(())
}

#[cfg(test)]
mod tests;
