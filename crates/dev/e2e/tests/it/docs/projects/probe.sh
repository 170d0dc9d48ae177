#!/bin/sh
# Stands in for the programs of the projects.
#   probe serve NAME [AWAITED…]   records which services answered at its start, leaves a file in each directory, and answers with its name
#   probe once NAME [AWAITED…]    the same without a server
#   probe mark FILE               writes a file into each directory
#   probe look NAME…              prints what the container sees
mounts() { cut -d ' ' -f 5 /proc/self/mountinfo | grep -Ev '^/($|proc|sys|dev|etc/(hosts|hostname|resolv.conf)$|run/secrets|.*-init$)' | sort -u; }
lasting() { for path in $(mounts); do [ ! -d "$path" ] || [ "$(stat -f -c %T "$path")" = tmpfs ] || echo "$path"; done; }
mark() { for path in $(lasting); do (echo "$1" > "$path/$1") 2> /dev/null; done; true; }
answers() { for name; do echo "$name: $(timeout 5 wget -qO- "http://$name:8000/" 2> /dev/null)"; done; }
action=$1
shift
case $action in
    mark) mark "$1" ;;
    serve | once)
        own=$1
        shift
        { answers "$@"; for path in $(lasting); do ls "$path" | grep migrate; done; } > /dev/shm/start
        # Without the order of depends_on, other services would start during this time.
        sleep 1
        mark "from-$own"
        [ "$action" = serve ] || exit 0
        echo "$own" > /dev/shm/index.html
        exec httpd -f -p "${PORT:-8000}" -h /dev/shm
        ;;
    look)
        sed 's/^/at start: /' /dev/shm/start
        env | grep -Ev '^(HOSTNAME|SHLVL)=' | sort
        hostname | grep -Ev '^[0-9a-f]{12}$'
        grep -E '^(Uid|Gid|Groups|CapBnd|NoNewPrivs|Seccomp|Cpus_allowed_list):' /proc/self/status
        grep 'open files' /proc/1/limits
        cat /proc/1/oom_score_adj /proc/sys/kernel/domainname /proc/sys/net/core/somaxconn
        (cd /sys/fs/cgroup && cat memory.max memory/memory.limit_in_bytes pids.max pids/pids.max cpu.max cpu/cpu.cfs_quota_us) 2> /dev/null
        echo "servers: $(pidof httpd | wc -w | sed 's/[1-9]/some/'), first: $(grep -c httpd /proc/1/comm), shm: $(stat -f -c %b /dev/shm)"
        echo "devices: $(ls /dev | grep -E '^(extra|kmsg)$' | xargs), links: $(grep -c -m 1 eth /proc/net/dev)"
        own=$(cat /dev/shm/index.html)
        echo "default routes: $(ip route | grep -c -m 1 ^default), own name: $(timeout 5 wget -qO- "http://$own:8000/" 2> /dev/null)"
        grep example /etc/hosts | sed -E 's/^(10|172|192.168)[.0-9]*/own/'
        grep -rs . /run/secrets
        for path in / $(mounts); do
            [ ! -d "$path" ] || echo "$path: $(touch -c "$path" 2> /dev/null && echo writable)"
            [ "$path" = / ] || find "$path" | sort | while read -r file; do
                echo "$(stat -c '%n %F %u' "$file") $([ -x "$file" ] && echo x) $([ -f "$file" ] && md5sum < "$file")"
            done
        done
        answers localhost "$@"
        ;;
esac
