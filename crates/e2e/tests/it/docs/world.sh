# Creates the network and the cgroups of the hosts: world.sh NAME HOSTS. The second run, with a third argument, is in the
# new cgroup namespace.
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
for number in $(seq 0 "$hosts"); do
    host=node$number
    [ "$number" != 0 ] || host=hub
    ip netns add "$host"
    ip link add "$host" type veth peer name eth0 netns "$host"
    ip link set "$host" master lan up
    ip -n "$host" address add "192.0.2.$((10 + number))/24" dev eth0
    ip -n "$host" link set eth0 up
    ip -n "$host" link set lo up
    ip -n "$host" route add default via 192.0.2.1
done
echo ready
# The first process of the namespace collects daemons and shims that have ended. The shell does so while it waits.
while :; do sleep 3600; done
