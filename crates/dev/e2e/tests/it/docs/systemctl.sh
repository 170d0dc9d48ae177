#!/bin/bash
# Stands in for systemd: enables, starts and stops the daemon as the installed unit says.
for unit in /etc/systemd/system/skep.service /usr/lib/systemd/system/skep.service; do
    [ ! -e "$unit" ] || break
done
wanted=/etc/systemd/system/multi-user.target.wants/skep.service
value() { sed -n "s/^$1=//p" "$unit"; }
is_running() { [ -e /run/main.pid ] && kill -0 "$(cat /run/main.pid)" 2> /dev/null; }
stop() {
    # KillMode=process: only the main process.
    ! is_running || kill "$(cat /run/main.pid)"
    while is_running; do sleep 0.05; done
    rm -f /run/main.pid
}
start() {
    ! is_running || return 0
    # The mirror stands for Docker Hub, which the hosts cannot reach.
    setsid $(value ExecStart) --registry-mirror http://192.0.2.10:5000 < /dev/null >> /run/journal 2>&1 &
    echo $! > /run/main.pid
    # The real one waits for the daemon's notification.
    [ "$(value Type)" = notify ] || return 0
    until "$(value ExecStart | cut -d ' ' -f 1)" ping > /dev/null 2>&1; do
        is_running || { echo "Job for skep.service failed" >&2; exit 1; }
        sleep 0.05
    done
}
enable() { [ -e "$unit" ] && mkdir -p "${wanted%/*}" && ln -sfn "$unit" "$wanted"; }
case "$*" in
    daemon-reload) ;;
    "enable skep") enable ;;
    "enable --now skep") enable && start ;;
    "start skep") start ;;
    "disable --now skep") rm -f "$wanted"; stop ;;
    "stop skep") stop ;;
    "restart skep") stop; start ;;
    # A new boot has another ID.
    "reboot --no-block") (sleep 1; stop; cat /proc/sys/kernel/random/uuid > /run/boot_id; start) > /dev/null 2>&1 & ;;
    "is-enabled --quiet skep") [ -e "$wanted" ] ;;
    "cat docker") cat /etc/systemd/system/docker.service ;;
    is-system-running) echo running ;;
    *) echo "systemctl $*: the test does not know this command" >&2; exit 1 ;;
esac
