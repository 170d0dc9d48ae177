//! Files and groups of an installation.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use skep_cli::app::Failure;
use skep_cli::output::human::cause;

/// Size of the blocks in which files are compared.
const BLOCK: usize = 1 << 16;

/// True if both files have the same contents.
fn is_same(one: &Path, other: &Path) -> io::Result<bool> {
    let (one, other) = (File::open(one)?, File::open(other)?);
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }
    let mut one = BufReader::with_capacity(BLOCK, one);
    let mut other = BufReader::with_capacity(BLOCK, other);
    let (mut left, mut right) = (vec![0; BLOCK], vec![0; BLOCK]);
    loop {
        let length = one.read(&mut left)?;
        other.read_exact(&mut right[..length])?;
        if length == 0 || left[..length] != right[..length] {
            return Ok(length == 0);
        }
    }
}

/// Installs a program. Returns false if it is already there. The shims of running containers execute the old file, which
/// is therefore replaced and never overwritten.
pub(super) fn install_program(from: &Path, to: &Path) -> Result<bool, Failure> {
    // A missing or unreadable target is replaced.
    if is_same(from, to).unwrap_or(false) {
        return Ok(false);
    }
    replace(to, 0o755, |new| fs::copy(from, new).map(drop))?;
    Ok(true)
}

/// Writes a file under a temporary name and renames it when it is complete.
pub(super) fn replace(path: &Path, mode: u32, write: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), Failure> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let new = path.with_file_name(format!(".{name}.new"));
    let dir = path.parent().unwrap_or(Path::new("/"));
    let result = fs::create_dir_all(dir)
        .and_then(|()| write(&new))
        .and_then(|()| fs::set_permissions(&new, fs::Permissions::from_mode(mode)))
        .and_then(|()| File::open(&new)?.sync_all())
        .and_then(|()| fs::rename(&new, path));
    result.map_err(|e| {
        // The error of the installation is the one to report.
        let _ = fs::remove_file(&new);
        Failure::new(format!(
            "install {}: {}: check the free space and the rights on {}",
            path.display(),
            cause(&e),
            dir.display()
        ))
    })
}

/// Creates a system group unless it exists. Returns true if it was created.
pub(super) fn create_group(name: &str) -> Result<bool, Failure> {
    let prefix = format!("{name}:");
    if fs::read_to_string("/etc/group").unwrap_or_default().lines().any(|line| line.starts_with(&prefix)) {
        return Ok(false);
    }
    // BusyBox has only `addgroup`.
    let commands = [("groupadd", "--system"), ("addgroup", "-S")];
    let mut error = "neither groupadd nor addgroup is installed".to_owned();
    for (program, option) in commands {
        match Command::new(program).args([option, name]).output() {
            Ok(output) if output.status.success() => return Ok(true),
            Ok(output) => {
                error = format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim());
                break;
            }
            Err(_) => {}
        }
    }
    Err(Failure::new(format!("create group {name}: {error}: create the group, then run this command again")))
}

/// Removes a file or a directory with its contents. Returns false if it does not exist. A directory that is a mount point
/// stays, but is empty afterwards.
pub(super) fn remove(path: &Path) -> Result<bool, Failure> {
    let result = match path.symlink_metadata() {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(e) => Err(e),
        Ok(meta) if meta.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
    };
    match result {
        Err(e) if e.kind() != io::ErrorKind::ResourceBusy => {
            Err(Failure::new(format!("remove {}: {}: remove it by hand", path.display(), cause(&e))))
        }
        _ => Ok(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_is_replaced_only_if_it_differs() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("bin/skep"));
        fs::write(&from, vec![7; 3 * BLOCK + 1]).unwrap();
        assert!(install_program(&from, &to).unwrap());
        assert!(!install_program(&from, &to).unwrap());
        let running = File::open(&to).unwrap();
        fs::write(&from, vec![8; 3 * BLOCK + 1]).unwrap();
        assert!(install_program(&from, &to).unwrap());
        let first = BufReader::new(running).bytes().next();
        assert_eq!(first.unwrap().unwrap(), 7, "the old file is unchanged");
        assert_eq!(fs::metadata(&to).unwrap().permissions().mode() & 0o777, 0o755);
        assert_eq!(fs::read_dir(to.parent().unwrap()).unwrap().count(), 1, "no temporary file remains");
    }

    #[test]
    fn missing_files_are_not_removed_twice() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        fs::create_dir_all(path.join("volumes/a")).unwrap();
        assert!(remove(&path).unwrap());
        assert!(!remove(&path).unwrap());
    }
}
