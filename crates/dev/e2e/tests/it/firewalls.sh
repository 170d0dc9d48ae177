# Runs a script with the programs of a firewall, in the network namespace of a test host and in new mount and PID namespaces.
# Arguments: firewall, directory for the host's files, script. $SKEP_FIREWALLS has the unpacked packages.
firewall=$1 own=$2
[ $$ = 1 ] || { echo "not in new namespaces" >&2; exit 1; }
export PATH=/usr/sbin:/usr/bin

if [ ! -d "$own" ]; then
    mkdir -p "$own/usr/sbin" "$own/etc" "$own/work"
    [ ! -d "$SKEP_FIREWALLS/lib" ] || cp -a "$SKEP_FIREWALLS/lib" "$own/usr"
    for program in iptables ip6tables; do
        for suffix in '' -save -restore; do ln -s xtables-nft-multi "$own/usr/sbin/$program$suffix"; done
    done
fi
mount -t overlay -o "lowerdir=$own/usr:$SKEP_FIREWALLS/usr:/usr" overlay /usr
mount -t overlay -o "lowerdir=$SKEP_FIREWALLS/etc:/etc,upperdir=$own/etc,workdir=$own/work" overlay /etc
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
# The packages have no compiled modules.
export PYTHONPYCACHEPREFIX=/etc/python-cache

# Writes a configuration that drops incoming and forwarded packets.
configure() {
    case $firewall in
    ufw)
        cp /usr/share/ufw/iptables/*.rules /etc/ufw
        printf 'ENABLED=yes\nLOGLEVEL=off\n' >/etc/ufw/ufw.conf
        ;;
    nftables)
        cat >/etc/nftables.conf <<END
table inet filter {
    chain input { type filter hook input priority 0; policy drop; iif lo accept; ct state established,related accept; }
    chain forward { type filter hook forward priority 0; policy drop; }
}
END
        ;;
    iptables)
        mkdir -p /etc/iptables
        cat >/etc/iptables/rules.v4 <<END
*filter
:FORWARD DROP
-A INPUT -i lo -j ACCEPT
-A INPUT -m state --state ESTABLISHED,RELATED -j ACCEPT
-A INPUT -p tcp -m multiport --dports 22,2000:3000 -j ACCEPT
-A INPUT -j REJECT
COMMIT
END
        ;;
    firewalld)
        cat >/etc/bus.conf <<END
<busconfig>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <policy context="default"><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy>
</busconfig>
END
        ;;
    esac
}

# Starts the daemon of the firewall, if it has one. It is killed with the PID namespace, so its rules stay.
resume() {
    [ "$firewall" = firewalld ] || return 0
    mkdir /run/dbus
    dbus-daemon --config-file=/etc/bus.conf --fork
    firewalld --nofork --nopid --log-target console &
    timeout 120 sh -c 'until firewall-cmd --state; do sleep 1; done'
}

# Loads the configuration, as the firewall's unit does.
boot() {
    case $firewall in
    ufw) /lib/ufw/ufw-init start ;;
    nftables) nft -f /etc/nftables.conf ;;
    iptables) iptables-restore /etc/iptables/rules.v4 ;;
    firewalld) resume ;;
    esac
}

eval "$3"
