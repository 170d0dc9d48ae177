//! The `skep` binary for servers: takes the running one or that of a package, and copies it to hosts.

use std::cell::OnceCell;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use skep_cli::grammar::Matches;

use super::package;
use super::session::SshSession;

/// The flags that select a package.
pub(super) const PACKAGE: &str = "
    --package string File or address of Skep for the hosts: skep-VERSION-linux-ARCH.tar.xz, or the binary (default this program)
    --sha256 string Digest of the package (default from the file SHA256SUMS beside it)";

/// Explains why there is no binary.
pub(super) const NO_PACKAGE: &str = "this program does not run on Linux: name the archive for the hosts with --package";

/// The binary that hosts get.
#[derive(Debug)]
pub(super) struct ServerBinary {
    bytes: Bytes,
    /// Computed when it is first needed: hosts that are already set up do not need it.
    digest: OnceCell<String>,
    /// Its architecture, as `uname -m` prints it.
    pub(super) machine: &'static str,
}

/// Writes the binary from standard input to a temporary file, and checks that it is complete and runs on the host.
const COPY: &str = r#"set -e
dir=/usr/local/bin
umask 022
mkdir -p "$dir"
# Not in /tmp, from which some hosts run no programs.
new=$(mktemp "$dir/.skep.XXXXXX")
trap 'rm -f "$new"' EXIT
# Without these, a shell whose connection is lost ends without the command above.
trap 'exit 1' HUP INT PIPE TERM
cat > "$new"
if [ "$(sha256sum < "$new" | cut -c 1-64)" != "$digest" ]; then
    echo 'the copy of the binary is incomplete' >&2
    exit 1
fi
chmod 755 "$new"
"$new" --version > /dev/null
"#;

/// Fails if no daemon answers. `install` succeeds on hosts without systemd, but cannot start the daemon there.
pub(super) const ANSWERS: &str = r#"if ! skep -H unix:///run/skep/docker.sock ping > /dev/null 2>&1; then
    echo 'the host has no systemd: start "skep daemon" as root from its init system, then repeat this command' >&2
    exit 1
fi
"#;

impl ServerBinary {
    /// Returns the binary of `--package`, or else the running one. `None` if that is not for Linux.
    pub(super) async fn chosen(matches: &Matches) -> Result<Option<Self>, String> {
        let Some(source) = matches.text("package") else {
            if matches.given("sha256") {
                return Err("--sha256 needs --package".to_owned());
            }
            return cfg!(target_os = "linux").then(Self::running).transpose();
        };
        let (bytes, machine) = package::load(source, matches.text("sha256")).await?;
        Ok(Some(Self { bytes: bytes.into(), digest: OnceCell::new(), machine }))
    }

    /// Like [`ServerBinary::chosen`], for commands that always need a binary.
    pub(super) async fn required(matches: &Matches) -> Result<Self, String> {
        Self::chosen(matches).await?.ok_or_else(|| NO_PACKAGE.to_owned())
    }

    /// Reads the running binary, also if its file has been replaced or removed.
    fn running() -> Result<Self, String> {
        let bytes = std::fs::read("/proc/self/exe").map_err(|e| format!("read the running binary: {e}"))?;
        Ok(Self { bytes: bytes.into(), digest: OnceCell::new(), machine: std::env::consts::ARCH })
    }

    /// Returns the SHA-256 digest in hexadecimal.
    pub(super) fn digest(&self) -> &str {
        self.digest.get_or_init(|| hex::encode(Sha256::digest(&self.bytes)))
    }

    /// Copies the binary to a host and installs it there as a service. `before` is a script that runs between the copy and the
    /// installation.
    pub(super) async fn install(&self, session: &SshSession, before: &str) -> Result<(), String> {
        let script = format!("digest={}\n{COPY}{before}\"$new\" install < /dev/null\n{ANSWERS}", self.digest());
        session.run_with(&script, self.bytes.clone()).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_binary_is_read_with_its_digest() {
        let program = ServerBinary::running().unwrap();
        assert!(program.bytes.starts_with(b"\x7fELF") && program.digest().len() == 64);
    }
}
