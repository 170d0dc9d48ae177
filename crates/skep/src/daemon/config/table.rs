//! Every option of dockerd and of Skep's daemon, as data: one row for each flag and its key in `daemon.json`.
//!
//! The flags, their help, the checks of the file and the reasons for rejections come from this table. To make an option
//! work, change its effect here and read its key where the configuration is put together.

use Effect::{Needless, Removed, Unbuilt, Works};
use ValueForm::{List, Number, Object, Objects, Pairs, Size, Switch, Switches, Text};

/// Form of a value, as a flag and in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueForm {
    /// True or false. The flag needs no value.
    Switch,
    /// An integer.
    Number,
    /// A number of bytes, also with a unit: `64m`.
    Size,
    /// A string.
    Text,
    /// Strings: the flag can be repeated, the key is an array.
    List,
    /// Strings by name: the flag is `NAME=VALUE`, the key is an object.
    Pairs,
    /// Switches by name: the flag is `NAME[=true|false]`, the key is an object.
    Switches,
    /// An object that the reader of the key checks. The flag is a string that can be repeated.
    Object,
    /// An array of objects that the reader of the key checks. The flag is a string that can be repeated.
    Objects,
}

/// Consequence of giving an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It takes effect.
    Works,
    /// The option is accepted and logged, with the reason why Skep does not need it.
    Needless(&'static str),
    /// Any value except dockerd's default is rejected, with a hint what to use instead.
    Unbuilt(&'static str),
    /// dockerd has removed it. Any value is rejected, with a hint what to use instead.
    Removed(&'static str),
}

/// A row of the table.
#[derive(Debug)]
pub(super) struct ConfigOption {
    /// Flag without its dashes. Empty for a key that has no flag.
    pub(super) flag: &'static str,
    /// Key in `daemon.json`. Empty for a flag that has no key.
    pub(super) key: &'static str,
    pub(super) kind: ValueForm,
    /// dockerd's default, for the help and for options that are not built. Empty if there is none.
    pub(super) default: &'static str,
    pub(super) effect: Effect,
    pub(super) help: &'static str,
}

impl ConfigOption {
    /// Returns the name under which the values are stored.
    pub(super) fn id(&self) -> &'static str {
        if self.key.is_empty() { self.flag } else { self.key }
    }
}

/// One-letter forms of flags.
pub(super) const SHORT: [(char, &str); 9] = [
    ('b', "bridge"),
    ('D', "debug"),
    ('G', "group"),
    ('H', "host"),
    ('l', "log-level"),
    ('p', "pidfile"),
    ('r', "restart"),
    ('s', "storage-driver"),
    ('v', "version"),
];

/// Keys that SIGHUP applies to the running daemon, as in dockerd.
const RELOADED: [&str; 13] = [
    "authorization-plugins",
    "debug",
    "default-runtime",
    "default-stop-timeout",
    "insecure-registries",
    "labels",
    "live-restore",
    "max-concurrent-downloads",
    "max-concurrent-uploads",
    "max-download-attempts",
    "registry-mirrors",
    "runtimes",
    "shutdown-timeout",
];

/// True if a change of a setting takes effect only after a restart of the daemon.
pub(super) fn is_fixed(id: &str) -> bool {
    !RELOADED.contains(&id) && SETTINGS.iter().any(|s| s.id() == id && s.effect == Works)
}

/// Returns the row of a key.
pub(super) fn by_key(key: &str) -> Option<&'static ConfigOption> {
    SETTINGS.iter().find(|s| !s.key.is_empty() && s.key == key)
}

const fn row(
    flag: &'static str,
    key: &'static str,
    kind: ValueForm,
    default: &'static str,
    effect: Effect,
    help: &'static str,
) -> ConfigOption {
    ConfigOption { flag, key, kind, default, effect, help }
}

const NO_CONTAINERD: Effect = Needless("Skep runs containers itself, without containerd");
const NO_PROXY: Effect = Needless("published ports do not use a proxy process");
const CPU_RT: Effect = Unbuilt("it exists only with cgroup v1; use --cpus or --cpu-shares for each container");

/// All options in alphabetical order of their flags, and then those without a flag.
#[rustfmt::skip]
pub(super) const SETTINGS: &[ConfigOption] = &[
    row("add-runtime", "runtimes", Object, "", Works, "Register an additional OCI runtime, NAME=PATH"),
    row("allow-direct-routing", "allow-direct-routing", Switch, "false", Works, "Allow remote access to published ports on container IP addresses"),
    row("allow-nondistributable-artifacts", "allow-nondistributable-artifacts", List, "", Needless("such layers are always pushed"), "Allow push of nondistributable artifacts to a registry"),
    row("allow-unauthenticated-root-over-tcp", "allow-unauthenticated-root-over-tcp", Switch, "false", Works, "Serve TCP sockets without client certificates: every client that can connect controls the host as root"),
    row("api-cors-header", "api-cors-header", Text, "", Removed("use a reverse proxy if you need CORS headers"), "CORS headers of the API"),
    row("apparmor-profile", "apparmor-profile", Text, "", Unbuilt("the default profile is fixed; load another one and name it with --security-opt apparmor="), "Template of the AppArmor profile"),
    row("authorization-plugin", "authorization-plugins", List, "", Works, "Plugin that decides about each call of the API"),
    row("authorized-keys", "authorized-keys", Text, "", Works, "File of the SSH server in which a manager keeps the keys of stacks (default: .ssh/authorized_keys of root)"),
    row("bip", "bip", Text, "", Works, "IPv4 address and subnet of the default bridge"),
    row("bip6", "bip6", Text, "", Works, "IPv6 address and subnet of the default bridge"),
    row("bridge", "bridge", Text, "", Works, "Existing bridge for the default network, or none"),
    row("bridge-accept-fwmark", "bridge-accept-fwmark", Text, "", Works, "Accept packets with this firewall MARK[/MASK] in bridge networks"),
    row("cdi-spec-dir", "cdi-spec-dirs", List, "", Works, "Directory with descriptions of devices (CDI), instead of /etc/cdi and /var/run/cdi"),
    row("cgroup-parent", "cgroup-parent", Text, "", Works, "Parent cgroup of the containers"),
    row("cluster-advertise", "cluster-advertise", Text, "", Removed("use swarm init or swarm join"), "Address of an external cluster store"),
    row("cluster-store", "cluster-store", Text, "", Removed("use swarm init or swarm join"), "External cluster store"),
    row("cluster-store-opt", "cluster-store-opts", Pairs, "", Removed("use swarm init or swarm join"), "Option of the external cluster store"),
    row("config-file", "", Text, "/etc/docker/daemon.json", Works, "Configuration file"),
    row("containerd", "containerd", Text, "", NO_CONTAINERD, "Address of containerd"),
    row("containerd-namespace", "containerd-namespace", Text, "", NO_CONTAINERD, "Namespace in containerd"),
    row("containerd-plugins-namespace", "containerd-plugins-namespace", Text, "", NO_CONTAINERD, "Namespace of plugins in containerd"),
    row("cpu-rt-period", "cpu-rt-period", Number, "0", CPU_RT, "Period of real-time CPU limits in microseconds"),
    row("cpu-rt-runtime", "cpu-rt-runtime", Number, "0", CPU_RT, "Real-time CPU limit of all containers in microseconds"),
    row("cri-containerd", "cri-containerd", Switch, "false", Unbuilt("run containerd itself for a kubelet"), "Start containerd for a kubelet"),
    row("data-root", "data-root", Text, "/var/lib/skep", Works, "Directory for persistent state, such as images, containers and volumes"),
    row("debug", "debug", Switch, "false", Works, "Enable debug logging, same as --log-level debug"),
    row("default-address-pool", "default-address-pools", Objects, "", Works, "Address pool for new networks, base=SUBNET,size=BITS"),
    row("default-cgroupns-mode", "default-cgroupns-mode", Text, "", Works, "Default cgroup namespace of containers: host or private"),
    row("default-gateway", "default-gateway", Text, "", Works, "IPv4 gateway of the default bridge"),
    row("default-gateway-v6", "default-gateway-v6", Text, "", Works, "IPv6 gateway of the default bridge"),
    row("default-ipc-mode", "default-ipc-mode", Text, "private", Works, "Default IPC mode of containers: shareable or private"),
    row("default-network-opt", "default-network-opts", Object, "", Works, "Default option of new networks, DRIVER=OPTION=VALUE"),
    row("default-runtime", "default-runtime", Text, "runc", Works, "Default OCI runtime of containers"),
    row("default-shm-size", "default-shm-size", Size, "64m", Works, "Default size of /dev/shm"),
    row("default-stop-timeout", "default-stop-timeout", Number, "10", Works, "Default time in seconds that containers have to stop"),
    row("default-ulimit", "default-ulimits", Object, "", Works, "Default ulimit of containers, NAME=SOFT[:HARD]"),
    row("disable-legacy-registry", "disable-legacy-registry", Switch, "true", Needless("registries of version 1 are never used"), "Do not use registries of version 1"),
    row("dns", "dns", List, "", Works, "Default DNS server of containers"),
    row("dns-opt", "dns-opts", List, "", Works, "Default DNS option of containers"),
    row("dns-search", "dns-search", List, "", Works, "Default DNS search domain of containers"),
    row("exec-opt", "exec-opts", List, "", Works, "Option of the runtime: native.cgroupdriver=cgroupfs"),
    row("exec-root", "exec-root", Text, "/run/skep", Works, "Directory for state that is valid until the host restarts"),
    row("experimental", "experimental", Switch, "false", Needless("there are no experimental features"), "Enable experimental features"),
    row("feature", "features", Switches, "", Works, "Enable or disable a feature, NAME[=BOOL]: cdi"),
    row("firewall-backend", "firewall-backend", Text, "", Works, "Firewall backend: Skep always uses nftables"),
    row("fixed-cidr", "fixed-cidr", Text, "", Works, "IPv4 range for containers on the default bridge"),
    row("fixed-cidr-v6", "fixed-cidr-v6", Text, "", Works, "IPv6 subnet of the default bridge"),
    row("graph", "graph", Text, "", Removed("use data-root"), "Directory for persistent state"),
    row("group", "group", Text, "docker", Works, "Group that can use the socket"),
    row("host", "hosts", List, "unix:///run/skep/docker.sock", Works, "Socket to listen on: unix://PATH, tcp://HOST:PORT or fd:// for those of systemd"),
    row("host-gateway-ip", "host-gateway-ips", List, "", Works, "IP address that host-gateway in --add-host stands for"),
    row("http-proxy", "http-proxy", Text, "", Works, "Proxy for outgoing HTTP requests"),
    row("https-proxy", "https-proxy", Text, "", Works, "Proxy for outgoing HTTPS requests"),
    row("icc", "icc", Switch, "true", Works, "Allow communication between containers on the default bridge"),
    row("image-upload-limit", "image-upload-limit", Size, "0", Works, "Max bytes per second of images that go to other nodes, at least 1m; 0 for no limit"),
    row("init", "init", Switch, "false", Works, "Run an init process in containers that forwards signals and reaps processes"),
    row("init-path", "init-path", Text, "", Needless("the init process is built in"), "Path of the init binary"),
    row("insecure-registry", "insecure-registries", List, "", Works, "Registry to contact without TLS, HOST:PORT or a subnet"),
    row("ip", "ip", Text, "0.0.0.0", Works, "Default address for published ports"),
    row("ip-forward", "ip-forward", Switch, "true", Works, "Enable IP forwarding"),
    row("ip-forward-no-drop", "ip-forward-no-drop", Switch, "false", Needless("Skep never changes the policy of the host's FORWARD chain"), "Keep the policy of the FORWARD chain"),
    row("ip-masq", "ip-masq", Switch, "true", Works, "Enable IP masquerading on the default bridge"),
    row("ip6tables", "ip6tables", Switch, "true", Works, "Manage IPv6 firewall rules"),
    row("iptables", "iptables", Switch, "true", Works, "Manage firewall rules"),
    row("ipv6", "ipv6", Switch, "false", Works, "Enable IPv6 on the default bridge"),
    row("label", "labels", List, "", Works, "Label of this daemon, KEY=VALUE"),
    row("live-restore", "live-restore", Switch, "true", Works, "Keep containers running while the daemon is stopped"),
    row("log-driver", "log-driver", Text, "json-file", Works, "Default log driver: json-file, local, none, syslog, journald, gelf, fluentd, splunk or awslogs"),
    row("log-format", "log-format", Text, "text", Works, "Format of the daemon's log: text or json"),
    row("log-level", "log-level", Text, "info", Works, "Log level: trace, debug, info, warn or error"),
    row("log-opt", "log-opts", Pairs, "", Works, "Default option of the log driver, KEY=VALUE"),
    row("max-concurrent-downloads", "max-concurrent-downloads", Number, "3", Works, "Max downloads at the same time for each pull"),
    row("max-concurrent-uploads", "max-concurrent-uploads", Number, "5", Works, "Max uploads at the same time for each push"),
    row("max-download-attempts", "max-download-attempts", Number, "5", Works, "Max attempts in a row for each download that yield no data"),
    row("metrics-addr", "metrics-addr", Text, "", Works, "Address and port for metrics in Prometheus' format, such as 127.0.0.1:9323"),
    row("mtu", "mtu", Number, "1500", Works, "MTU of the container networks"),
    row("network-control-plane-mtu", "network-control-plane-mtu", Number, "1500", Needless("the control plane uses TCP"), "MTU of the network control plane"),
    row("network-diagnostic-port", "network-diagnostic-port", Number, "0", Unbuilt("use skep network doctor"), "Port of the network diagnostic server"),
    row("no-new-privileges", "no-new-privileges", Switch, "false", Works, "Set no-new-privileges for new containers by default"),
    row("no-proxy", "no-proxy", Text, "", Works, "Hosts and domains to contact without a proxy, separated by commas"),
    row("node-generic-resource", "node-generic-resources", List, "", Works, "Generic resource of this host, KIND=VALUE with an amount or a name"),
    row("oom-score-adjust", "oom-score-adjust", Number, "0", Removed("set OOMScoreAdjust= in the systemd unit"), "Adjustment of the daemon's out-of-memory score"),
    row("pidfile", "pidfile", Text, "", Works, "File for the process ID"),
    row("raw-logs", "raw-logs", Switch, "false", Needless("logs have full timestamps and no colours"), "Log full timestamps without colours"),
    row("registry-mirror", "registry-mirrors", List, "", Works, "Mirror of Docker Hub to try first"),
    row("restart", "", Switch, "true", Needless("containers have restart policies"), "Restart containers"),
    row("rootless", "rootless", Switch, "false", Unbuilt("run the daemon as root"), "Run without root rights"),
    row("seccomp-profile", "seccomp-profile", Text, "builtin", Works, "Default seccomp profile of containers: a file, builtin or unconfined"),
    row("selinux-enabled", "selinux-enabled", Switch, "false", Unbuilt("containers run without SELinux labels"), "Enable SELinux support"),
    row("shutdown-timeout", "shutdown-timeout", Number, "15", Works, "Min time in seconds that a daemon waits for the containers that it stops with itself"),
    row("storage-driver", "storage-driver", Text, "overlay2", Works, "Storage driver: only overlay2 is supported"),
    row("storage-opt", "storage-opts", List, "", Unbuilt("there are no quotas for containers"), "Option of the storage driver, KEY=VALUE"),
    row("swarm-default-advertise-addr", "swarm-default-advertise-addr", Text, "", Works, "Default advertise address or interface for swarm init and swarm join"),
    row("swarm-host", "swarm-hosts", List, "", Works, "Socket on which a manager offers all nodes as one Docker host: unix://PATH, or tcp://HOST:PORT with --tlsverify"),
    row("swarm-host-allow", "swarm-host-allow", List, "", Works, "Further rights of the clients of --swarm-host: binds, devices, networks, privileged"),
    row("tls", "tls", Switch, "false", Works, "Use TLS for TCP sockets"),
    row("tlscacert", "tlscacert", Text, "", Works, "CA certificate that signs the clients' certificates"),
    row("tlscert", "tlscert", Text, "", Works, "TLS certificate of the daemon"),
    row("tlskey", "tlskey", Text, "", Works, "Key of the daemon's TLS certificate"),
    row("tlsverify", "tlsverify", Switch, "false", Works, "Use TLS for TCP sockets, and require client certificates"),
    row("ui", "ui", Text, "", Works, "Serve the web page with TLS on ADDRESS:PORT, for users with a link of skep ui link"),
    row("ui-cert", "ui-cert", Text, "", Works, "TLS certificate of the web page, instead of one that the daemon creates"),
    row("ui-key", "ui-key", Text, "", Works, "Key of the web page's TLS certificate"),
    row("userland-proxy", "userland-proxy", Switch, "true", NO_PROXY, "Use a proxy for published ports"),
    row("userland-proxy-path", "userland-proxy-path", Text, "", NO_PROXY, "Path of the proxy for published ports"),
    row("userns-remap", "userns-remap", Text, "", Works, "With the value default, give each new container its own user namespace"),
    row("validate", "", Switch, "false", Works, "Check the configuration and exit"),
    row("version", "", Switch, "false", Works, "Print version information and exit"),
    row("", "builder", Object, "", Works, ""),
    row("", "containerd-plugin-namespace", Text, "", NO_CONTAINERD, ""),
    row("", "deprecated-key-path", Text, "", Needless("Skep does not sign manifests"), ""),
    row("", "host-gateway-ip", Text, "", Works, ""),
    row("", "host-programs", Object, "", Works, ""),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Flags that `dockerd --help` lists, from version 20.10 to 29, and hidden ones.
    const DOCKERD: &str = "add-runtime allow-direct-routing allow-nondistributable-artifacts api-cors-header apparmor-profile \
        authorization-plugin bip bip6 bridge bridge-accept-fwmark cdi-spec-dir cgroup-parent cluster-advertise cluster-store \
        cluster-store-opt config-file containerd containerd-namespace containerd-plugins-namespace cpu-rt-period \
        cpu-rt-runtime cri-containerd data-root debug default-address-pool default-cgroupns-mode default-gateway \
        default-gateway-v6 default-ipc-mode default-network-opt default-runtime default-shm-size default-stop-timeout \
        default-ulimit dns dns-opt dns-search exec-opt exec-root experimental feature firewall-backend fixed-cidr \
        fixed-cidr-v6 group host host-gateway-ip http-proxy https-proxy icc init init-path insecure-registry ip ip-forward \
        ip-forward-no-drop ip-masq ip6tables iptables ipv6 label live-restore log-driver log-format log-level log-opt \
        max-concurrent-downloads max-concurrent-uploads max-download-attempts metrics-addr mtu network-control-plane-mtu \
        network-diagnostic-port no-new-privileges no-proxy node-generic-resource oom-score-adjust pidfile raw-logs \
        registry-mirror restart rootless seccomp-profile selinux-enabled shutdown-timeout storage-driver storage-opt \
        swarm-default-advertise-addr tls tlscacert tlscert tlskey tlsverify userland-proxy userland-proxy-path userns-remap \
        validate version";

    #[test]
    fn every_flag_of_dockerd_has_a_row() {
        let missing: Vec<&str> = DOCKERD.split_whitespace().filter(|f| !SETTINGS.iter().any(|s| s.flag == *f)).collect();
        assert_eq!(missing, [""; 0]);
    }

    #[test]
    fn rows_are_sorted_and_unique() {
        let flags: Vec<&str> = SETTINGS.iter().map(|s| s.flag).filter(|f| !f.is_empty()).collect();
        assert!(flags.is_sorted_by(|a, b| a < b), "{flags:?}");
        let mut keys: Vec<&str> = SETTINGS.iter().map(|s| s.key).filter(|k| !k.is_empty()).collect();
        keys.sort_unstable();
        assert!(keys.is_sorted_by(|a, b| a < b), "{keys:?}");
        assert!(SHORT.iter().all(|(_, flag)| flags.contains(flag)));
        assert!(RELOADED.iter().all(|key| keys.contains(key)));
    }
}
