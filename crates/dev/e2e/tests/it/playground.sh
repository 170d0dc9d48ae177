# Runs `skep playground` on a machine of its own: playground.sh BINARY. The test evaluates the parts of the output, which
# begin with `== NAME`.
set -eu
for dir in /run /var/lib; do mount -t tmpfs tmpfs $dir; done
files=/run/lock
mkdir -p $files/bin /run/netns /run/mount /var/lib/skep
ip link set lo up
ip link add skep-other type veth peer name other
echo 0 > /proc/sys/net/ipv4/ip_forward

# Ann may use sudo. The binary must be in a directory that she can read.
skep=$files/bin/skep
touch $skep
mount --bind "$1" $skep
install -d -o 4711 -g 4711 $files/ann
printf 'root:x:0:0::%s:/bin/sh\nann:x:4711:4711::%s:/bin/sh\n' $files $files/ann > $files/passwd
mount --bind $files/passwd /etc/passwd
printf '#!/bin/sh\necho "sudo $*"\n' > $files/bin/sudo
chmod +x $files/bin/sudo
ann() {
    # Without a terminal.
    setsid --wait setpriv --reuid 4711 --regid 4711 --clear-groups env -i HOME=$files/ann PATH="$path" "$@"
}
path=$files/bin:$PATH
playground() { env -u DOCKER_CONFIG SUDO_UID=4711 SUDO_GID=4711 PATH="$path" $skep playground "$@"; }

# Another network, and a resolver that only this machine reaches. Both are demo servers, which report the client's address.
ip netns add outside
ip link add uplink type veth peer name eth0 netns outside
ip address add 192.0.2.1/24 dev uplink
ip link set uplink up
ip -n outside address add 192.0.2.2/24 dev eth0
ip -n outside link set eth0 up
nsenter --net=/run/netns/outside $skep whoami --port 80 > /dev/null 2>&1 &
servers=$!
$skep whoami --port 53 > /dev/null 2>&1 &
servers="$servers $!"
echo nameserver 127.0.0.53 > $files/resolv.conf
conf=$(readlink -m /etc/resolv.conf)
mkdir -p "${conf%/*}"
touch "$conf"
mount --bind $files/resolv.conf "$conf"
trap 'kill $servers; playground down' EXIT
ls /run /var/lib > $files/before

echo "== without root"; ann skep playground up --hosts 1
path=/nowhere
echo "== without sudo"; ann $skep playground up 2>&1 || true
path=$files/bin:$PATH
ann skep context create mine --docker host=unix:///run/mine.sock > /dev/null
ann skep context use mine > /dev/null 2>&1

echo "== interrupted"
env -u DOCKER_CONFIG SUDO_UID=4711 SUDO_GID=4711 PATH="$path" $skep playground up & up=$!
until [ -e /var/lib/skep-playground/state.json ]; do sleep 0.01; done
kill -INT $up
wait $up || echo "exit code $?"
ls /run /var/lib | diff $files/before - && echo nothing left

echo "== up"; playground up --hosts 1 --no-swarm
echo "== outside"; playground exec manager -- curl --silent --max-time 10 http://192.0.2.2
echo "== resolver"; playground exec manager curl --silent --max-time 10 http://127.0.0.53:53
ann docker --context skep-playground volume create kept > /dev/null
echo "== again"; playground up
echo "== other options"; playground up --hosts 2 2>&1 || echo "exit code $?"
echo "== invalid options"
playground up --fresh --hosts 99 2>&1 || true
playground up --fresh --daemon-flag=--no-such-flag 2>&1 || true
# As after a reboot of the machine: nothing runs, and /run is empty.
playground kill manager
rm -r /run/skep-playground
echo "== rebooted"; playground up
echo "== volumes"; ann docker --context skep-playground volume ls -q
# As after a crash while the state was written.
echo '{' > /var/lib/skep-playground/state.json
echo 0 > /proc/sys/net/ipv4/ip_forward
echo "== fresh"; playground up --fresh --hosts 1 --no-service
echo "== volumes"; ann docker --context skep-playground volume ls -q
ann skep --context skep-playground context create fleet --swarm-host > /dev/null 2>&1
echo "== swarm socket"; ann skep context inspect --format '{{.Endpoints.docker.Host}}' fleet
ann docker --context fleet run -d --name placed skep/whoami > /dev/null
ann docker --context fleet ps --format '{{.Names}}'
ann skep context rm fleet > /dev/null
ann skep context use skep-playground > /dev/null 2>&1
echo "== down"; playground down
echo "== down again"; playground down
trap 'kill $servers' EXIT
echo "== contexts"; ann skep context ls --format '{{.Name}} {{.Current}}'
echo "== left"
ls /run /var/lib | diff $files/before - || true
ls /run/netns
ip -o link | grep -o ' skep-[^@:]*'
nft list tables
cat /proc/sys/net/ipv4/ip_forward
