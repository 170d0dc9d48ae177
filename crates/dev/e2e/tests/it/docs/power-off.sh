# Takes the power of a host: power-off.sh HOST UTS-NAMESPACE. Runs outside of all hosts.
set -eu
host=$1
# First, so that no peer sees a connection close.
ip link delete "$host"
# Containers have namespaces of their own, but descend from a process of the host.
processes=$(ps -e -o pid= -o ppid= -o utsns= | awk -v own="$2" '
    { parent[$1] = $2; namespace[$1] = $3 }
    END { for (pid in parent) for (at = pid; at > 1; at = parent[at]) if (namespace[at] == own) { print pid; break } }')
# Some have ended since.
kill -KILL $processes 2> /dev/null || true
ip netns delete "$host"
ip netns add "$host"
ip link add "$host" up master lan type veth peer name eth0 netns "$host"
ip -n "$host" address add "192.0.2.$((10 + ${host#node}))/24" dev eth0
ip -n "$host" link set lo up
