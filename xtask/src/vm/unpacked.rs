//! Systems for machines of any architecture. Their Debian packages are unpacked but not configured, because the scripts of the packages
//! cannot run on a host with another processor.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{RootContents, SUITE, add_units, apt_settings, sources, succeed};
use crate::architecture::Architecture;
use crate::cache;

/// Packages that every Debian system has, or that [`CONFIGURE`] needs. mmdebstrap adds only their dependencies.
const BASE: &str = "base-files,base-passwd,bash,dash,coreutils,diffutils,findutils,grep,sed,gzip,tar,dpkg,libc-bin,util-linux,mount,\
                    passwd,busybox-static,systemd,systemd-sysv,udev,kmod";
/// Replaces the scripts of the packages, and writes an initial file system that loads the drivers of the disk. Runs in the root directory.
const CONFIGURE: &str = r#"
cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
# Without this file, systemd asks for the time zone and enables all units.
: > etc/machine-id
: > etc/resolv.conf
mkdir -p mnt
kernel=$(ls lib/modules)
depmod --basedir . "$kernel"
cat > init <<'END'
#!/bin/busybox sh
export PATH=/bin
busybox mkdir -p /dev /root
busybox mount -t devtmpfs dev /dev
busybox modprobe -a virtio_pci virtio_blk
until [ -e /dev/vda ]; do busybox sleep 0.1; done
busybox mount -t ext4 /dev/vda /root
exec busybox switch_root /root /sbin/init
END
chmod 755 init
{
    find init bin/busybox bin lib -maxdepth 0
    find lib/modules -type d -o -name modules.dep -o -name 'virtio*.ko'
} | sort | cpio --quiet --create --format newc > "boot/initrd.img-$kernel"
rm init
"#;

/// Makes `link` point to a system in the cache, which machines only read.
pub(super) fn make(link: &Path, architecture: Architecture, contents: &RootContents) -> Result<(), String> {
    let key = cache::key((SUITE, BASE, CONFIGURE, contents.packages, contents.units));
    let dir = cache::path(&format!("system-{}-{key}", architecture.debian()))?;
    let _lock = cache::lock("system")?;
    create(&dir, architecture, contents)?;
    // The first run finds no link. After any other error, the next step fails.
    let _ = fs::remove_dir_all(link);
    let linked = link.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| std::os::unix::fs::symlink(&dir, link));
    linked.map_err(|e| format!("link {}: {e}", link.display()))
}

/// Creates `dir/root` and the disk `dir/disk.img` with its contents, unless an earlier run has done so.
fn create(dir: &Path, architecture: Architecture, contents: &RootContents) -> Result<(), String> {
    let (root, disk) = (dir.join("root"), dir.join("disk.img"));
    if disk.exists() {
        return Ok(());
    }
    let fail = |e: std::io::Error| format!("create a system in {}: {e}", dir.display());
    cache::empty(dir)?;
    let name = architecture.debian();
    let mut command = Command::new("mmdebstrap");
    command.args(["--variant=extract", "--format=directory", &format!("--architectures={name}")]);
    command.arg(format!("--include={BASE},{},linux-image-cloud-{name}", contents.packages));
    succeed(command.arg(apt_settings(dir)?).arg(SUITE).arg(&root).args(sources(dir, SUITE)?))?;
    succeed(Command::new("sh").args(["-e", "-c", CONFIGURE]).current_dir(&root))?;
    add_units(&root, contents)?;
    // The disk gets its name when it is complete.
    let new = dir.join("new.img");
    succeed(Command::new("mke2fs").args(["-q", "-t", "ext4", "-d"]).arg(&root).arg(&new).arg("6G"))?;
    fs::rename(new, disk).map_err(fail)
}
