//! The `skep` binary: reads the running one and copies it to hosts.

use std::cell::OnceCell;
use std::io::Read;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::session::SshSession;

/// The binary that this process runs.
#[derive(Debug)]
pub(super) struct OwnBinary {
    bytes: Bytes,
    /// Computed when it is first needed: hosts that are already set up do not need it.
    digest: OnceCell<String>,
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

impl OwnBinary {
    /// Reads the running binary, also if its file has been replaced or removed.
    pub(super) fn running() -> Result<Self, String> {
        let fail = |e: std::io::Error| format!("read the running binary: {e}");
        let mut bytes = Vec::new();
        std::fs::File::open("/proc/self/exe").and_then(|mut file| file.read_to_end(&mut bytes)).map_err(fail)?;
        Ok(Self { bytes: bytes.into(), digest: OnceCell::new() })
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
        let program = OwnBinary::running().unwrap();
        assert!(program.bytes.starts_with(b"\x7fELF") && program.digest().len() == 64);
    }
}
