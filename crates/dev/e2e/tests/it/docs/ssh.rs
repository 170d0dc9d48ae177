//! SSH servers on the hosts of a page, and a key of the operator that they accept.

use std::path::{Path, PathBuf};

use crate::docs::servers::Testbed;

/// Prepares the operator's host: creates a home directory and a key, and accepts the keys of new hosts.
const OPERATOR: &str = r#"
home=$DIR/operator
mkdir -p -m 700 "$home/.ssh"
sed -i "s|^root:\([^:]*:[^:]*:[^:]*:[^:]*\):[^:]*:|root:\1:$home:|" /etc/passwd
ssh-keygen -q -t ed25519 -N '' -f "$home/.ssh/id_ed25519"
echo 'StrictHostKeyChecking accept-new' > "$home/.ssh/config"
export HOME=$home
"#;

/// Starts the server. If the package is only unpacked, there is no user, no configuration and no library in the usual
/// directories.
const SERVER: &str = r#"
# Sessions must not run the start files of this machine's root user, which can be slow.
home=$DIR/home-$(uname -n)
mkdir -p -m 700 "$home"
sed -i "s|^\(root:[^:]*:[^:]*:[^:]*:[^:]*\):/root:|\1:$home:|" /etc/passwd
grep -q '^sshd:' /etc/passwd || echo 'sshd:x:65533:65534::/run/sshd:/usr/sbin/nologin' >> /etc/passwd
mkdir -p /run/sshd /etc/ssh
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/skep_test_key
{
    echo 'HostKey /etc/ssh/skep_test_key'
    echo "AuthorizedKeysFile $DIR/operator/.ssh/id_ed25519.pub .ssh/authorized_keys"
    echo 'StrictModes no'
    echo 'UsePAM no'
    echo 'PidFile /run/sshd.pid'
    echo "SetEnv PATH=$PATH"
    # Newer releases consist of several programs.
    [ ! -e "$SSHD/usr/lib/openssh/sshd-session" ] || echo "SshdSessionPath $SSHD/usr/lib/openssh/sshd-session"
    [ ! -e "$SSHD/usr/lib/openssh/sshd-auth" ] || echo "SshdAuthPath $SSHD/usr/lib/openssh/sshd-auth"
} > /etc/ssh/skep_test_config
(
    [ -z "$SSHD" ] || export LD_LIBRARY_PATH=$(find "$SSHD" -name '*.so.*' -printf '%h\n' | sort -u | paste -sd:)
    exec "$SSHD/usr/sbin/sshd" -f /etc/ssh/skep_test_config
)
"#;

/// Returns the directory with the unpacked server, an empty path if it is installed, or `None` if there is none.
fn server() -> Option<PathBuf> {
    if Path::new("/usr/sbin/sshd").exists() {
        return Some(PathBuf::new());
    }
    std::env::var_os("SKEP_SSHD").map(PathBuf::from).filter(|dir| dir.join("usr/sbin/sshd").exists())
}

/// Lets `operator` log in to the other hosts as root. Returns `None` if this machine has no SSH server.
pub(crate) fn start(bed: &mut Testbed, operator: &str, hosts: &[&str]) -> Option<()> {
    let server = server()?;
    let (code, output) = bed.run(operator, OPERATOR);
    assert_eq!(code, 0, "prepare {operator}: {output}");
    for host in hosts {
        let (code, output) = bed.run(host, &format!("SSHD={}\n{SERVER}", server.display()));
        assert_eq!(code, 0, "start sshd on {host}: {output}");
    }
    Some(())
}
