//! `--package`: reads or downloads Skep for the servers, checks its digest, and takes the binary out of the archive.

use std::io::Read;
use std::path::Path;
use std::process::Stdio;

use sha2::{Digest, Sha256};
use skep_cli::output::human::cause;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

/// Max size of a package, and of the binary in it. Both are kept in memory, and even an unoptimised build is smaller.
const MAX_BYTES: u64 = 1 << 30;
/// The file with the digests of a release.
const SUMS: &str = "SHA256SUMS";
/// Architectures by their number in an ELF header.
const MACHINES: [(u16, &str); 2] = [(62, "x86_64"), (183, "aarch64")];
const ELF: &[u8] = b"\x7fELF";

/// The location of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    File(std::path::PathBuf),
    Address(String),
}

impl Source {
    fn parse(text: &str) -> Self {
        let is_address = text.starts_with("https://") || text.starts_with("http://");
        if is_address { Self::Address(text.to_owned()) } else { Self::File(text.into()) }
    }

    /// Returns the name of the file, and the location of the digests beside it.
    fn name_and_sums(&self) -> (String, Self) {
        match self {
            Self::File(path) => {
                (path.file_name().unwrap_or_default().to_string_lossy().into_owned(), Self::File(path.with_file_name(SUMS)))
            }
            Self::Address(address) => {
                let path = address.split(['?', '#']).next().unwrap_or_default();
                let (directory, name) = path.rsplit_once('/').unwrap_or_default();
                (name.to_owned(), Self::Address(format!("{directory}/{SUMS}")))
            }
        }
    }

    async fn read(&self) -> Result<Vec<u8>, String> {
        match self {
            Self::File(path) => {
                let read = std::fs::File::open(path).and_then(read_limited);
                read.map_err(|e| format!("read {}: {}", path.display(), cause(&e)))
            }
            Self::Address(address) => download(address).await.map_err(|e| format!("download {address}: {e}")),
        }
    }
}

fn read_limited(from: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    within_limit(bytes).map_err(std::io::Error::other)
}

fn within_limit(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    if bytes.len() as u64 > MAX_BYTES { Err(format!("it has more than {} MiB", MAX_BYTES >> 20)) } else { Ok(bytes) }
}

/// Downloads with `curl`, which macOS and Windows include. It uses the proxy and the certificate authorities of the system.
async fn download(address: &str) -> Result<Vec<u8>, String> {
    // A redirect must not remove the protection of the digests.
    let redirects = if address.starts_with("https://") { "=https" } else { "=http,https" };
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--silent", "--show-error", "--globoff", "--location", "--proto-redir", redirects]);
    // A server that stops sending must not block the command forever.
    curl.args(["--connect-timeout", "30", "--speed-limit", "1", "--speed-time", "60", "--url", address]);
    curl.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = curl.spawn().map_err(|e| format!("run curl: {}: install it, or download the file yourself", cause(&e)))?;
    let mut bytes = Vec::new();
    let output = child.stdout.take().ok_or("curl has no output")?;
    output.take(MAX_BYTES + 1).read_to_end(&mut bytes).await.map_err(|e| cause(&e))?;
    let bytes = within_limit(bytes)?;
    let end = child.wait_with_output().await.map_err(|e| cause(&e))?;
    if end.status.success() {
        Ok(bytes)
    } else {
        Err(String::from_utf8_lossy(&end.stderr).lines().next().unwrap_or_default().to_owned())
    }
}

/// Finds the digest of a file in the output of `sha256sum`, which marks binary files with a star.
fn listed_digest<'a>(sums: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = sums.lines().filter_map(|line| line.split_once(' '));
    lines
        .find(|(_, file)| Path::new(file.trim_start_matches([' ', '*'])).file_name() == Some(name.as_ref()))
        .map(|(digest, _)| digest)
}

/// Returns the digest that the package must have, in lower case.
async fn expected_digest(source: &Source, given: Option<&str>) -> Result<String, String> {
    let remedy = "give the digest of the package with --sha256";
    let digest = match (given, source) {
        (Some(given), _) => given.trim_start_matches("sha256:").to_owned(),
        (None, Source::Address(address)) if address.starts_with("http://") => {
            return Err(format!("check {address}: without HTTPS, {SUMS} could be forged, too: {remedy}"));
        }
        (None, _) => {
            let (name, sums) = source.name_and_sums();
            let sums = sums.read().await.map_err(|e| format!("{e}: {remedy}"))?;
            let sums = String::from_utf8_lossy(&sums);
            listed_digest(&sums, &name).ok_or_else(|| format!("{SUMS} does not list {name}: {remedy}"))?.to_owned()
        }
    };
    if hex::decode_to_slice(&digest, &mut [0; 32]).is_err() {
        return Err(format!("invalid SHA-256 digest {digest:?}: expected 64 hexadecimal digits"));
    }
    Ok(digest.to_ascii_lowercase())
}

/// Returns the file `skep` of an archive, or the package itself if it is a binary.
fn binary(package: Vec<u8>) -> Option<Vec<u8>> {
    if package.starts_with(ELF) {
        return Some(package);
    }
    let mut archive = tar::Archive::new(skep_archive::decompress(&package[..]).ok()?);
    let is_binary = |entry: &tar::Entry<'_, _>| {
        entry.header().entry_type().is_file() && entry.path().is_ok_and(|path| path.ends_with("skep"))
    };
    let entry = archive.entries().ok()?.map_while(Result::ok).find(is_binary)?;
    read_limited(entry).ok()
}

/// Returns the architecture of a binary for Linux.
fn machine(binary: &[u8]) -> Option<&'static str> {
    // The field `e_machine` is at byte 18.
    let number = u16::from_le_bytes(binary.strip_prefix(ELF)?.get(14..16)?.try_into().ok()?);
    MACHINES.iter().find(|(known, _)| *known == number).map(|(_, name)| *name)
}

/// Returns the binary of a package with its architecture. Nothing is unpacked before the digest has matched.
pub(super) async fn load(location: &str, digest: Option<&str>) -> Result<(Vec<u8>, &'static str), String> {
    let source = Source::parse(location);
    if let Source::File(path) = &source {
        // Otherwise, a mistyped path would be reported as missing digests.
        std::fs::metadata(path).map_err(|e| format!("read {location}: {}: correct --package", cause(&e)))?;
    }
    let expected = expected_digest(&source, digest).await?;
    let package = source.read().await?;
    let found = hex::encode(Sha256::digest(&package));
    if found != expected {
        return Err(format!("check {location}: its SHA-256 digest is {found}, not {expected}: get the package again"));
    }
    binary(package).and_then(|binary| machine(&binary).map(|machine| (binary, machine))).ok_or_else(|| {
        format!("unpack {location}: it has no Skep for Linux on x86-64 or arm64: use skep-VERSION-linux-ARCH.tar.xz")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ARM: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\xb7\0";

    fn archive(name: &str, content: &[u8]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, content).unwrap();
        archive.into_inner().unwrap()
    }

    #[tokio::test]
    async fn package_needs_a_matching_digest() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("skep.tar").display().to_string();
        let package = archive("skep-1/skep", ARM);
        assert!(load(&path, None).await.unwrap_err().ends_with("correct --package"));
        std::fs::write(&path, &package).unwrap();
        let digest = hex::encode(Sha256::digest(&package));
        let wrong = "0".repeat(64);
        assert!(load(&path, None).await.unwrap_err().ends_with("with --sha256"));
        assert_eq!(load(&path, Some(&digest.to_uppercase())).await, Ok((ARM.to_vec(), "aarch64")));
        assert!(load(&path, Some(&wrong)).await.unwrap_err().contains(&format!("is {digest}, not {wrong}")));
        assert!(load(&path, Some("12")).await.unwrap_err().contains("64 hexadecimal digits"));
        std::fs::write(dir.path().join(SUMS), format!("{wrong}  old-skep.tar\r\n{digest} *skep.tar\r\n")).unwrap();
        assert!(load(&path, None).await.is_ok());
        assert!(load("http://127.0.0.1:1/skep.tar", None).await.unwrap_err().contains("without HTTPS"));
    }

    #[test]
    fn only_binaries_for_linux_are_accepted() {
        assert_eq!(binary(ARM.to_vec()).as_deref(), Some(ARM));
        assert_eq!(binary(archive("skep-1/LICENSE", ARM)), None);
        assert_eq!(binary(b"!<arch>\ndebian-binary".to_vec()), None);
        assert_eq!(machine(&[b"MZ..", &ARM[4..]].concat()), None);
    }

    #[test]
    fn digests_of_an_address_are_in_its_directory() {
        let expected = ("skep.tar.xz".to_owned(), Source::parse("https://a.test/v1/SHA256SUMS"));
        assert_eq!(Source::parse("https://a.test/v1/skep.tar.xz?from=a/b").name_and_sums(), expected);
    }
}
