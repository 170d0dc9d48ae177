#!/bin/bash
# The checks of `cargo xtask vm --systemd` inside the machine. The argument names one. Each continues in the state after the previous one.
set -eu

is() { [ "$1" = "$2" ]; }
has() { [[ $1 == *"$2"* ]]; }
# Runs a command that must fail with a text.
fails() {
    local output
    if output=$("${@:2}" 2>&1); then return 1; fi
    has "$output" "$1"
}
# The caller limits the time.
eventually() { until "$@"; do sleep 1; done; }
is_healthy() { is "$(skep inspect --format '{{.State.Health.Status}}' "$1")" healthy; }
once() { skep run --rm --network none "$@"; }

PROFILE=/proc/self/attr/current
DEFAULT='skep-default (enforce)'
VOLUME=/var/lib/skep/volumes/data/_data

install() {
    /mnt/skep install
    mkdir -p image/bin image/tmp
    cp /mnt/busybox image/bin
    chroot image /bin/busybox --install -s /bin
    tar --directory image --create . | skep import - busybox
    is "$(skep info --format '{{.CgroupVersion}} {{index .SecurityOptions 0}}')" '2 name=apparmor'
}

has_limits() {
    skep exec limited sh -exc 'cd /sys/fs/cgroup
        [ $(cat memory.max) = 67108864 ]; [ "$(cat cpu.max)" = "90000 100000" ]; [ $(cat pids.max) -gt 100 ]
        [ $(ulimit -u) = unlimited ]; [ $(ulimit -c) = unlimited ]
        : < /tmp/tun; head -c 1 /tmp/other 2>&1 | grep "not permitted"'
}

limits() {
    modprobe tun
    skep run --detach --name limited --memory 64m --cpus 0.9 busybox sleep 9999
    skep exec limited sh -ec 'mknod /tmp/tun c 10 200; mknod /tmp/other c 10 229'
    has_limits
    pgrep --exact skep-shim
}

# The first process divides its group, as systemd does.
# Here, because protecting a supervisor takes a capability that the machines of other tests may lack.
sidecar() {
    skep run --detach --name main --network none busybox sleep 9999
    local code=0
    once --pid container:main --memory 16m --memory-swap 16m busybox sh -c 'sleep 999 & dd if=/dev/zero of=/dev/shm/x bs=4k; exit $?' || code=$?
    is $code 137
    is "$(skep exec main ps -o ppid,args | grep '^ *1 ')" ''
    skep rm --force main
}

nested_groups() {
    skep run --detach --name nested --network none --security-opt writable-cgroups=true --health-interval 2s \
        --health-cmd 'grep memory /sys/fs/cgroup/cgroup.subtree_control' busybox sh -ec 'cd /sys/fs/cgroup
        mkdir init; echo 1 > init/cgroup.procs; until echo +memory > cgroup.subtree_control; do sleep 1; done; exec sleep 9999'
    eventually is_healthy nested
    is "$(skep exec nested cat /proc/self/cgroup)" 0::/init
    skep rm --force nested
}

apparmor() {
    skep run --detach --name confined --network none --init --cap-add SYS_ADMIN --security-opt no-new-privileges \
        --security-opt systempaths=unconfined --health-interval 2s --health-cmd "grep skep-default $PROFILE" busybox sleep 9999
    eventually is_healthy confined
    skep exec confined sh -exc 'for pid in 1 $(pidof sleep) self; do grep skep-default /proc/$pid/attr/current; done
        mount -t tmpfs t /tmp 2>&1 | grep -i "permission denied"
        for file in sys/kernel/core_pattern sys/vm/swappiness irq/default_smp_affinity sysrq-trigger; do
            (: >> /proc/$file) 2>&1 | grep "Permission denied"
        done
        echo 4096 > /proc/sys/kernel/shmmni; echo 1 > /proc/self/oom_score_adj; ping -c 1 127.0.0.1'
    skep stop --timeout 60 confined
    is "$(skep inspect --format '{{.AppArmorProfile}} {{.State.ExitCode}}' confined)" 'skep-default 143'
    once --cap-add SYS_ADMIN --security-opt apparmor=unconfined busybox mount -t tmpfs t /tmp
    is "$(once --privileged busybox cat $PROFILE)" unconfined
    # 38 is AF_ALG.
    fails 'Permission denied' once --security-opt seccomp=unconfined --volume /:/host:ro busybox \
        chroot /host perl -e 'socket(S, 38, 5, 0) or die $!'
    fails 'profile mine is not loaded' once --security-opt apparmor=mine busybox true
    echo 'profile mine flags=(attach_disconnected) { file, signal, }' | apparmor_parser --replace --skip-cache
    is "$(once --security-opt apparmor=mine busybox cat $PROFILE)" 'mine (enforce)'
    printf 'FROM busybox\nRUN grep skep-default %s\n' $PROFILE | skep build --network none -
    printf skep-default > /sys/kernel/security/apparmor/.remove
    is "$(once --security-opt apparmor=docker-default busybox cat $PROFILE)" "$DEFAULT"
}

user_namespaces() {
    skep run --detach --name mapped --userns auto --init --volume own:/own busybox sleep 9999
    skep exec --tty mapped sh -exc "grep -w 65536 /proc/self/uid_map; grep skep-default $PROFILE; touch /new /own/new
        grep skep-default /proc/1/attr/current; stat -c %u /sys/fs/cgroup/pids.max | grep 65534; ping -c 1 127.0.0.1 > /dev/stdout"
    is "$(stat --format %u:%g /var/lib/skep/volumes/own/_data/new)" 0:0
    skep rm --force mapped
}

has_warning() { journalctl --unit skep --priority warning --output cat | grep '^ *WARN .*without an AppArmor profile'; }

# systemd must leave the groups of containers alone. The first new daemon has no parser for profiles.
restart() {
    systemctl daemon-reload
    mv /sbin/apparmor_parser .
    systemctl restart skep
    has "$(skep info 2>&1)" 'WARNING: Containers run without an AppArmor profile'
    is "$(once busybox cat $PROFILE)" unconfined
    eventually has_warning
    mv apparmor_parser /sbin
    systemctl restart skep
    has_limits
    skep rm --force limited
}

firewall() {
    cat > /etc/nftables.conf <<'END'
table inet filter {
    chain input {
        type filter hook input priority filter; policy drop;
        ct state established,related accept
        iif lo accept
    }
    chain forward {
        type filter hook forward priority filter; policy drop;
    }
}
END
    nft --file /etc/nftables.conf
    systemctl enable --no-reload nftables
}

# The first TLS handshake in the emulator can take longer than the manager waits.
join() { eventually skep swarm join --token "$1" 192.0.2.1:2377; }

task() {
    skep exec "$(skep ps --quiet --filter name=store)" sh -exc "grep -w 65536 /proc/self/uid_map; grep skep-default $PROFILE
        echo kept > /data/file; chown 70:71 /data/file"
}

# Runs exactly the commands that the doctor prints.
follow_doctor() {
    skep network doctor > findings || true
    cat findings
    grep '^ \{11\}' findings > commands
    sh -e commands
}

rebooted() {
    has "$(nft list chain inet filter input)" 'policy drop'
    is "$(skep exec "$(skep ps --quiet --filter name=store)" cat $PROFILE)" "$DEFAULT"
}

moved() {
    is "$(stat --format %u:%g $VOLUME/file) $(cat $VOLUME/stopped)" '70:71 native'
}

set -x
"$@"
