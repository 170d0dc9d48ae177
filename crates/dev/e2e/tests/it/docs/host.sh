# Becomes the shell of a host: host.sh HOST. DIR is the directory of the test.
set -eu
if [ $# = 1 ]; then
    exec nsenter --net="/run/netns/$1" unshare --mount --uts --propagation private bash "$0" "$1" inside
fi
own=$DIR/$1
hostname "$1"
for at in /sys/fs/cgroup/cgroup.procs /sys/fs/cgroup/*/cgroup.procs; do
    [ ! -e "${at%/*}/init" ] || echo 0 > "${at%/*}/init/cgroup.procs"
done
mkdir -p "$own/lib" "$own/source" "$own/srv"
mount --bind "$own/srv" /srv
# /var/lib as a whole: a mount on /var/lib/skep would be lost if another program removed that directory.
mount --bind "$own/lib" /var/lib
for path in etc usr; do
    mkdir -p "$own/$path" "$own/work/$path"
    mount -t overlay overlay -o "lowerdir=/$path,upperdir=$own/$path,workdir=$own/work/$path" "/$path"
done
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
# As on a host with systemd and dpkg.
mkdir -p /run/systemd/system /var/lib/dpkg/info /var/lib/dpkg/updates
touch /var/lib/dpkg/status
# Packages may start their services.
rm -f /usr/sbin/policy-rc.d
: > "$own/journal"
ln -s "$own/journal" /run/journal
cd "$own/source"
set +eu -o pipefail
exec bash --noprofile --norc
