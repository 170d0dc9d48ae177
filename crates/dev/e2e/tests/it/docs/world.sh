# Creates the network and the cgroups of the hosts: world.sh NAME HOSTS. The second run, with a third argument, is in the
# new cgroup namespace. NETWORK is a kind of network of the playground.
set -eu
name=$1 hosts=$2
each_cgroup() {
    grep -E ' cgroup2? ' /proc/self/mounts | while read -r _ at kind options _; do "$@"; done
}
# Moves this process into a new cgroup. On version 1, cpuset cgroups are empty at first.
enter() {
    mkdir -p "$at/$cgroup"
    [ ! -e "$at/cpuset.mems" ] || [ "$kind" = cgroup2 ] || for file in cpuset.cpus cpuset.mems; do cat "$at/$file" > "$at/$cgroup/$file"; done
    echo $$ > "$at/$cgroup/cgroup.procs"
}
if [ $# = 2 ]; then
    cgroup=$name
    each_cgroup enter
    exec unshare --cgroup bash "$0" "$name" "$hosts" inside
fi
# Mounts what the namespace shows, so that the hosts have the whole hierarchy for themselves.
mount_again() {
    controllers=$(echo "$options" | tr , '\n' | grep -E '^(name=.*|cpu|cpuacct|cpuset|memory|devices|freezer|blkio|pids|net_cls|net_prio|perf_event|hugetlb|rdma|misc)$' | paste -sd, || true)
    umount "$at"
    mount -t "$kind" ${controllers:+-o "$controllers"} cgroup "$at"
    # The root of the hierarchy must have no processes on version 2.
    cgroup=init
    enter
}
each_cgroup mount_again
mount -t tmpfs tmpfs /run
mkdir /run/netns
ip link add lan type bridge
ip address add 192.0.2.1/24 dev lan
ip link set lan up
ip link set lo up
# Creates a namespace with one link: plug NAME OUTER-NAMESPACE OUTER-LINK ADDRESS GATEWAY MTU.
plug() {
    ip netns add "$1"
    ip ${2:+-n "$2"} link add "$3" mtu "$6" up type veth peer name eth0 netns "$1" mtu "$6"
    ip -n "$1" address add "$4/24" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" link set lo up
    ip -n "$1" route add default via "$5"
}
for number in $(seq 0 "$hosts"); do
    host=node$number public=192.0.2.$((10 + number))
    [ "$number" != 0 ] || host=hub
    edge=$host-router inner=10.87.$number forward=dnat outer_mtu=1500 inner_mtu=1500
    [ "$NETWORK" != SmallMtu ] || outer_mtu=1400
    case $NETWORK-$number in
        *-0 | Public-* | Providers-1 | Home-1) edge=$host ;;
        Providers-*) inner_mtu=1460 ;;
        # The operator has opened one port, for SSH.
        Home-*) inner=10.87.0 forward='tcp dport 2222 dnat' ;;
    esac
    plug "$edge" '' "$host" "$public" 192.0.2.1 "$outer_mtu"
    ip link set "$host" master lan
    [ "$edge" != "$host" ] || continue
    plug "$host" "$edge" inside "$inner.2" "$inner.1" "$inner_mtu"
    ip -n "$edge" address add "$inner.1/24" dev inside
    ip netns exec "$edge" sh -c 'echo 1 > /proc/sys/net/ipv4/ip_forward'
    [ "$forward" = dnat ] && target=$inner.2 || target=$inner.2:22
    ip netns exec "$edge" nft "add table ip router
        add chain ip router in { type nat hook prerouting priority -100; }
        add chain ip router out { type nat hook postrouting priority 100; }
        add rule ip router in iif eth0 $forward to $target
        add rule ip router out oif eth0 masquerade"
done
echo ready
# The first process of the namespace collects daemons and shims that have ended. The shell does so while it waits.
while :; do sleep 3600; done
