# Reports the state of a host, one `KEY VALUE` per line. Changes nothing. $managers contains addresses (HOST:PORT) to connect to.
say() { printf '%s %s\n' "$1" "$2"; }
root=
if [ "$(id -u)" = 0 ]; then
    say rights root
elif ! command -v sudo > /dev/null; then
    say rights none
elif refusal=$(LC_ALL=C sudo -n true 2>&1); then
    say rights sudo
    root='sudo -n'
else
    say rights refused
    say sudo "$(printf '%s\n' "$refusal" | tail -n 1)"
fi
say user "$(id -un)"
say system "$(. /etc/os-release 2> /dev/null; echo "${PRETTY_NAME:-Linux}")"
say kernel "$(uname -r)"
say machine "$(uname -m)"
say cpus "$(getconf _NPROCESSORS_ONLN)"
say memory "$(sed -n 's/^MemTotal: *\([0-9]*\) kB/\1/p' /proc/meminfo)"
say free "$(df -Pk /var/lib | sed -n '$s/^.* \([0-9][0-9]*\)  *[0-9]*% .*/\1/p')"
say clock "$(date +%s)"
# Built-in modules are not listed by modprobe on every system, but their functions are in the kernel's symbol table.
has_module() {
    [ -e "/sys/module/$1" ] || modprobe -n -q "$1" 2> /dev/null || grep -q " $2" /proc/kallsyms
}
has_module overlay ovl_ || say lacks overlay
has_module vxlan vxlan_ || say lacks vxlan
has_module nf_tables nft_ || say lacks nf_tables
# Docker can be migrated.
! grep -qsx dockerd /proc/[0-9]*/comm || say docker running
# Local ports that are in use, in hexadecimal. TCP sockets that listen have state 0A.
for file in /proc/net/tcp /proc/net/tcp6; do
    [ ! -e "$file" ] || sed -n 's/^ *[0-9]*: [0-9A-F]*:\([0-9A-F]*\) [0-9A-F:]* 0A .*/listens \1/p' "$file"
done
skep=$(command -v skep)
if [ -n "$skep" ]; then
    say installed "$($skep --version 2>&1 | head -n 1)"
    say swarm "$($root $skep -H unix:///run/skep/docker.sock info --format '{{.Swarm.LocalNodeState}} {{.Swarm.NodeID}}' 2> /dev/null < /dev/null)"
fi
# bash can open connections; without it, joining reports the port of the managers. Its start file is skipped: if that is slow, the
# port would seem closed.
reach() {
    cause=$(timeout 3 bash --norc -c "exec 3<>/dev/tcp/${1%:*}/${1##*:}" 2>&1)
    case $? in
        0) ;;
        124) say blocked "$1 no response" ;;
        *) say blocked "$1 ${cause##*: }" ;;
    esac
}
if command -v bash > /dev/null && command -v timeout > /dev/null; then
    for manager in $managers; do reach "$manager" < /dev/null & done
    wait
fi
