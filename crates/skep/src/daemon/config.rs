//! The daemon's configuration: flags and `daemon.json`, with dockerd's names.
//!
//! The [`table`] lists all options of dockerd. Those that Skep does not need are accepted and logged. Those that would change
//! the behaviour but are not supported are rejected, and so are unknown ones.

mod builds;
mod containers;
mod file;
mod flags;
mod hosts;
mod info;
mod net;
mod page;
mod table;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::PathBuf;

use serde_json::Value;
use skep_build::PruneRule;
use skep_cli::app::DOCKER_VERSION;
use skep_engine::net::NetConfig;
use skep_engine::{ContainerDefaults, Runtimes};
use skep_host_api::shim::OciRuntime;
use skep_image::{RegistryOptions, UploadLimit};
use skep_runner::NodeSettings;
use skep_types::logdriver::DEFAULT as DEFAULT_LOG;
use skep_types::spec::{GenericResource, Seccomp};

pub(crate) use hosts::{ListenAddress, TcpSecurity};
pub(crate) use page::PageConfig;
use values::Values;
pub(crate) use values::masked;

/// Configuration file that is read if the flag `--config-file` is absent.
const DEFAULT_FILE: &str = "/etc/docker/daemon.json";

/// The configuration is invalid.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ConfigError(pub(crate) String);

/// The daemon's settings.
#[derive(Debug, Clone)]
pub(crate) struct DaemonConfig {
    pub(crate) hosts: Vec<ListenAddress>,
    /// True if the user has chosen no sockets.
    pub(crate) has_default_hosts: bool,
    /// Protection of TCP sockets.
    pub(crate) tcp: TcpSecurity,
    pub(crate) data_root: PathBuf,
    pub(crate) exec_root: PathBuf,
    pub(crate) log_level: String,
    /// True if the daemon's log is JSON.
    pub(crate) is_log_json: bool,
    /// True or false only if the user has said so. By default, containers keep running while the daemon is stopped, also
    /// in a swarm.
    pub(crate) live_restore: Option<bool>,
    pub(crate) pidfile: Option<PathBuf>,
    pub(crate) insecure_registries: Vec<String>,
    pub(crate) registry_mirrors: Vec<String>,
    pub(crate) advertise: Option<String>,
    pub(crate) group: Option<String>,
    pub(crate) labels: Vec<String>,
    /// Plugins that decide about each call of the API, in this order.
    pub(crate) authorization_plugins: Vec<String>,
    /// Generic resources of this host.
    pub(crate) generic: Vec<GenericResource>,
    /// Parent of the containers' cgroups. `None` lets the daemon choose.
    pub(crate) cgroup_parent: Option<String>,
    pub(crate) log_driver: String,
    pub(crate) log_opts: BTreeMap<String, String>,
    /// Settings for containers that do not specify them.
    pub(crate) defaults: ContainerDefaults,
    /// OCI runtimes besides the built-in one.
    pub(crate) runtimes: BTreeMap<String, OciRuntime>,
    /// Runtime for containers that specify none. Empty means the built-in one.
    pub(crate) default_runtime: String,
    /// Directories with descriptions of devices.
    pub(crate) cdi_dirs: Vec<PathBuf>,
    /// Default seccomp profile as the user has named it.
    pub(crate) seccomp: String,
    /// Time in seconds that containers without their own timeout have to stop.
    pub(crate) stop_timeout: Option<i64>,
    /// Layers of an image that are downloaded at the same time. `None` means Docker's default.
    pub(crate) downloads: Option<usize>,
    /// Layers of an image that are uploaded at the same time. `None` means Docker's default.
    pub(crate) uploads: Option<usize>,
    /// Bytes per second of all layers that go to other nodes. `None` means no limit.
    pub(crate) image_upload_limit: Option<NonZeroU64>,
    /// Attempts to download a layer. `None` means Docker's default.
    pub(crate) attempts: Option<u32>,
    /// Time in seconds that a daemon which ends its containers waits for them. Negative: without limit.
    pub(crate) shutdown_timeout: i64,
    /// Variables for proxies, which all HTTP clients of the daemon read.
    pub(crate) proxies: Vec<(&'static str, String)>,
    /// File of the SSH server for the keys of stacks. `None` for that of root.
    pub(crate) authorized_keys: Option<PathBuf>,
    /// Addresses of the swarm socket.
    pub(crate) swarm_hosts: Vec<ListenAddress>,
    /// Rights of its clients.
    pub(crate) swarm_host_allowed: skep_swarm_host::Allowed,
    /// Address and port for metrics.
    pub(crate) metrics: Option<String>,
    /// The web page for a team.
    pub(crate) page: Option<PageConfig>,
    /// Rules for the removal of old build results. `None` chooses them by the size of the disk.
    pub(crate) build_rules: Option<Vec<PruneRule>>,
    /// Settings of the host's networks.
    pub(crate) net: NetConfig,
    /// Messages about options that have no effect.
    pub(crate) notes: Vec<String>,
    /// The values that the user has given, by key.
    given: BTreeMap<&'static str, Value>,
}

impl DaemonConfig {
    /// Returns the properties of this node for the managers.
    pub(crate) fn node_settings(&self) -> NodeSettings {
        let labels = self.labels.iter().filter_map(|l| l.split_once('=')).map(|(k, v)| (k.to_owned(), v.to_owned()));
        NodeSettings { labels: labels.collect(), generic: self.generic.clone() }
    }

    /// Returns the options for registries.
    pub(crate) fn registry_options(&self) -> RegistryOptions {
        RegistryOptions {
            insecure: self.insecure_registries.iter().cloned().collect(),
            mirrors: self.registry_mirrors.clone(),
            downloads: self.downloads,
            uploads: self.uploads,
            attempts: self.attempts,
            ..RegistryOptions::default()
        }
    }

    /// Returns the OCI runtimes for the engine.
    pub(crate) fn runtimes(&self) -> Runtimes {
        Runtimes { others: self.runtimes.clone(), default: self.default_runtime.clone() }
    }

    /// Returns the directory for the state of the swarm.
    pub(crate) fn swarm_dir(&self) -> PathBuf {
        self.data_root.join("swarm")
    }

    /// Returns this configuration with those settings of another one that can change while the daemon runs.
    pub(crate) fn reloaded(&self, new: Self) -> Self {
        Self {
            log_level: new.log_level,
            live_restore: new.live_restore,
            insecure_registries: new.insecure_registries,
            registry_mirrors: new.registry_mirrors,
            labels: new.labels,
            authorization_plugins: new.authorization_plugins,
            stop_timeout: new.stop_timeout,
            runtimes: new.runtimes,
            default_runtime: new.default_runtime,
            downloads: new.downloads,
            uploads: new.uploads,
            attempts: new.attempts,
            shutdown_timeout: new.shutdown_timeout,
            ..self.clone()
        }
    }

    /// Returns the keys whose values differ in another configuration and that need a restart of the daemon.
    pub(crate) fn fixed_changes(&self, new: &Self) -> Vec<&'static str> {
        let keys: BTreeSet<&'static str> = self.given.keys().chain(new.given.keys()).copied().collect();
        keys.into_iter().filter(|key| table::is_fixed(key) && self.given.get(key) != new.given.get(key)).collect()
    }
}

/// The action that the command line requests.
#[derive(Debug)]
pub(crate) enum Action {
    /// Run the daemon.
    Run(Box<DaemonConfig>),
    /// Print a text, for `--help` and `--version`.
    Print(String),
    /// Report that the configuration is valid, for `--validate`.
    Validated,
}

impl Action {
    /// Reads the flags and the configuration file. `socket` is the address that the API is served on by default.
    ///
    /// # Errors
    /// Returns dockerd's error text where it has one.
    pub(crate) fn read(args: &[String], socket: &str) -> Result<Self, ConfigError> {
        let mut values = match flags::parse(args)? {
            Ok(values) => values,
            Err(help) => return Ok(Self::Print(help)),
        };
        if values.switch("version") == Some(true) {
            let own = env!("CARGO_PKG_VERSION");
            return Ok(Self::Print(format!("Docker version {DOCKER_VERSION}, build skep-{own}\n")));
        }
        let file = values.text("config-file");
        match std::fs::read(file.as_deref().unwrap_or(DEFAULT_FILE)) {
            Ok(bytes) => add_file(&mut values, &bytes)?,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound && file.is_none() => {}
            Err(e) => return Err(values.in_file(&e.to_string())),
        }
        let config = config(&values, socket)?;
        if values.switch("validate") == Some(true) {
            return Ok(Self::Validated);
        }
        Ok(Self::Run(Box::new(config)))
    }
}

fn add_file(values: &mut Values, bytes: &[u8]) -> Result<(), ConfigError> {
    let settings = file::parse(bytes).map_err(|why| values.in_file(&why))?;
    values.add_file(settings)
}

/// Parses generic resources: `SSD=3` is an amount, `GPU=UUID1` is a named resource. A value can contain several,
/// separated by commas.
fn generic_resources(list: &[String]) -> Result<Vec<GenericResource>, String> {
    let mut out: Vec<GenericResource> = Vec::new();
    for word in list.iter().flat_map(|w| w.split(',')) {
        let Some((kind, value)) = word.split_once('=').filter(|(k, v)| !k.is_empty() && !v.is_empty()) else {
            return Err(format!("{word}: expected kind=value"));
        };
        let kind = kind.to_owned();
        let new = match value.parse() {
            Ok(count) => GenericResource::Discrete { kind, count },
            Err(_) => GenericResource::Named { kind, id: value.to_owned() },
        };
        let counted = matches!(new, GenericResource::Discrete { .. });
        let other = |o: &&GenericResource| o.kind() == new.kind();
        if out.iter().filter(other).any(|o| counted || matches!(o, GenericResource::Discrete { .. }) || *o == new) {
            return Err(format!("{word}: a resource has either one amount or several different names"));
        }
        out.push(new);
    }
    Ok(out)
}

/// Returns the log level. `debug` raises a lower one, as in dockerd.
fn log_level(values: &Values) -> Result<String, ConfigError> {
    let given = values.text("log-level").unwrap_or_else(|| "info".to_owned()).to_ascii_lowercase();
    let level = match given.as_str() {
        "panic" | "fatal" => "error",
        "trace" | "debug" | "info" | "warn" | "error" => given.as_str(),
        _ => return Err(values.refuse("log-level", format!("invalid logging level: {given}"))),
    };
    let is_debug = values.switch("debug") == Some(true) && level != "trace";
    Ok(if is_debug { "debug" } else { level }.to_owned())
}

/// Returns an absolute path.
fn directory(values: &Values, key: &str, default: &str) -> Result<PathBuf, ConfigError> {
    let path = values.text(key).map_or_else(|| PathBuf::from(default), PathBuf::from);
    if path.is_absolute() { Ok(path) } else { Err(values.refuse(key, "the path must be absolute")) }
}

fn image_upload_limit(values: &Values) -> Result<Option<NonZeroU64>, ConfigError> {
    let key = "image-upload-limit";
    match values.number(key)? {
        Some(rate) if rate < UploadLimit::MIN => Err(values.refuse(key, "use at least 1m bytes per second, or 0 for no limit")),
        rate => Ok(rate.and_then(NonZeroU64::new)),
    }
}

/// Checks the values and puts the configuration together.
fn config(values: &Values, socket: &str) -> Result<DaemonConfig, ConfigError> {
    let mut notes = values.check_effects()?;
    for option in values.list("exec-opts") {
        match option.as_str() {
            "native.cgroupdriver=cgroupfs" => {}
            // Many hosts have this setting, and containers work the same without it.
            "native.cgroupdriver=systemd" => {
                let why = "the daemon manages the cgroups of containers itself, which systemd leaves alone";
                notes.push(format!("{option} has no effect: {why}"));
            }
            _ => return Err(values.refuse("exec-opts", "use native.cgroupdriver=cgroupfs or native.cgroupdriver=systemd")),
        }
    }
    notes.extend(containers::unused_features(values));
    match values.text("storage-driver").as_deref() {
        None | Some("overlay2" | "overlayfs" | "overlay") => {}
        Some(_) => return Err(values.refuse("storage-driver", "this driver is not supported: use overlay2")),
    }
    match values.text("firewall-backend").as_deref() {
        None | Some("nftables") => {}
        Some("iptables") => notes.push("firewall-backend has no effect: Skep always uses nftables".to_owned()),
        Some(_) => return Err(values.refuse("firewall-backend", "allowed values are \"iptables\" and \"nftables\"")),
    }
    let log_opts = values.pairs("log-opts");
    let log_driver = values.text("log-driver").unwrap_or_else(|| DEFAULT_LOG.to_owned());
    skep_engine::check_log_driver(&log_driver, &log_opts)
        .map_err(|e| ConfigError(format!("failed to set log opts: {}", e.message)))?;
    let labels = values.list("labels");
    if let Some(label) = labels.iter().find(|l| !l.contains('=')) {
        return Err(values.refuse("labels", format!("{label}: expected key=value")));
    }
    let is_log_json = match values.text("log-format").as_deref() {
        None | Some("text") => false,
        Some("json") => true,
        Some(_) => return Err(values.refuse("log-format", "invalid log format: use text or json")),
    };
    let (hosts, tcp) = hosts::read(values, socket)?;
    let (swarm_hosts, swarm_host_allowed) = hosts::swarm(values, &hosts, &tcp)?;
    let proxies = [("HTTP_PROXY", "http-proxy"), ("HTTPS_PROXY", "https-proxy"), ("NO_PROXY", "no-proxy")];
    let data_root = directory(values, "data-root", "/var/lib/skep")?;
    let runtimes = containers::runtimes(values)?;
    let generic = generic_resources(&values.list("node-generic-resources"));
    Ok(DaemonConfig {
        has_default_hosts: values.list("hosts").is_empty(),
        hosts,
        tcp,
        net: net::read(values, &data_root)?,
        data_root,
        exec_root: directory(values, "exec-root", "/run/skep")?,
        log_level: log_level(values)?,
        is_log_json,
        live_restore: values.switch("live-restore"),
        pidfile: values.text("pidfile").map(PathBuf::from),
        insecure_registries: values.list("insecure-registries"),
        registry_mirrors: values.list("registry-mirrors"),
        advertise: values.text("swarm-default-advertise-addr"),
        group: values.text("group"),
        labels,
        authorization_plugins: values.list("authorization-plugins"),
        generic: generic.map_err(|why| values.refuse("node-generic-resources", why))?,
        cgroup_parent: values.text("cgroup-parent"),
        log_driver,
        log_opts,
        authorized_keys: values.text("authorized-keys").map(PathBuf::from),
        swarm_hosts,
        swarm_host_allowed,
        metrics: hosts::metrics(values)?,
        page: page::read(values)?,
        defaults: containers::read(values)?,
        default_runtime: containers::default_runtime(values, &runtimes)?,
        runtimes,
        cdi_dirs: containers::cdi_dirs(values),
        seccomp: values.text("seccomp-profile").unwrap_or_else(|| Seccomp::BUILTIN.to_owned()),
        stop_timeout: containers::stop_timeout(values)?,
        downloads: values.number("max-concurrent-downloads")?,
        uploads: values.number("max-concurrent-uploads")?,
        image_upload_limit: image_upload_limit(values)?,
        attempts: values.number("max-download-attempts")?,
        shutdown_timeout: containers::shutdown_timeout(values),
        build_rules: builds::rules(values)?,
        proxies: proxies.into_iter().filter_map(|(name, key)| Some((name, values.text(key)?))).collect(),
        notes,
        given: values.all(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(args: &[&str], file: &str) -> Result<DaemonConfig, ConfigError> {
        let args: Vec<String> = args.iter().map(|a| (*a).to_owned()).collect();
        let mut values = flags::parse(&args)?.expect("not a call for help");
        add_file(&mut values, file.as_bytes())?;
        config(&values, "unix:///run/skep/docker.sock")
    }

    #[test]
    fn limit_for_images_is_a_size_with_a_minimum() {
        let limit = |file: &str| with(&[], file).map(|config| config.image_upload_limit.map(u64::from)).map_err(|e| e.0);
        assert_eq!(limit(r#"{"image-upload-limit": "50m"}"#), Ok(Some(50 << 20)));
        assert_eq!(limit(r#"{"image-upload-limit": 0}"#), Ok(None));
        assert!(limit(r#"{"image-upload-limit": 50}"#).is_err_and(|error| error.contains("at least 1m")));
    }

    #[test]
    fn flags_of_common_systemd_units_are_accepted() {
        let config = with(
            &[
                "-H",
                "unix:///run/a.sock",
                "--containerd=/run/containerd/containerd.sock",
                "--userland-proxy=false",
                "-s=overlay2",
            ],
            r#"{"log-opts": {"max-size": "10m"}, "live-restore": true, "log-driver": "", "mtu": 0, "storage-opts": []}"#,
        )
        .expect("accepted");
        assert_eq!(config.hosts, [ListenAddress::Unix("/run/a.sock".into())]);
        assert_eq!(config.notes.len(), 2, "{:?}", config.notes);
        assert_eq!((config.log_driver.as_str(), config.net.mtu), ("json-file", 1500), "empty values count as absent");
        let config = with(&["--node-generic-resource", "GPU=a,GPU=b", "--node-generic-resource=SSD=3"], "").expect("accepted");
        assert_eq!(config.generic.len(), 3);
    }

    #[test]
    fn defaults_for_containers_are_read_from_flags_and_file() {
        let file = r#"{"default-ulimits": {"nofile": {"Name": "nofile", "Hard": 64000, "Soft": 64000}}, "default-shm-size": "1G",
            "dns": ["10.0.0.53"], "init": true, "cdi-spec-dirs": ["/srv/cdi"], "seccomp-profile": "unconfined", "default-stop-timeout": 0,
            "max-concurrent-downloads": 10, "max-concurrent-uploads": 2, "max-download-attempts": 7, "shutdown-timeout": -1,
            "features": {"cdi": true, "containerd-snapshotter": false}, "proxies": {"http-proxy": "http://proxy:80", "no-proxy": "*.lan"}}"#;
        let config = with(&[], file).expect("accepted");
        let defaults = &config.defaults;
        assert_eq!((defaults.ulimits[0].hard, defaults.shm_size, defaults.init), (64000, 1 << 30, true));
        assert_eq!((&defaults.dns[..], &defaults.seccomp), (&["10.0.0.53".to_owned()][..], &Seccomp::Unconfined));
        assert_eq!((config.stop_timeout, config.downloads), (Some(0), Some(10)));
        assert_eq!((config.uploads, config.attempts, config.shutdown_timeout), (Some(2), Some(7), -1));
        let without = with(&["--feature=cdi=false"], "").expect("accepted");
        assert!(without.cdi_dirs.is_empty() && without.shutdown_timeout == 15);
        assert!(with(&[], r#"{"cdi-spec-dirs": []}"#).expect("accepted").cdi_dirs.is_empty());
        assert_eq!(config.cdi_dirs, [PathBuf::from("/srv/cdi")]);
        assert_eq!(config.proxies, [("HTTP_PROXY", "http://proxy:80".to_owned()), ("NO_PROXY", "*.lan".to_owned())]);
        let flags = ["--default-ulimit=nofile=1:2", "--default-ulimit", "nproc=3", "--default-shm-size=128m", "--dns=::1"];
        let defaults = with(&flags, "").expect("accepted").defaults;
        assert_eq!((defaults.ulimits[0].hard, defaults.ulimits[1].soft, defaults.shm_size), (2, 3, 128 << 20));
    }

    #[test]
    fn runtimes_of_flags_and_file_are_combined() {
        let file = r#"{"runtimes": {"nvidia": {"path": "nvidia-container-runtime", "runtimeArgs": ["--debug"]}}, "default-runtime": "nvidia"}"#;
        let config = with(&["--add-runtime", "crun=/usr/bin/crun"], file).expect("accepted");
        assert_eq!(config.runtimes["nvidia"].args, ["--debug"]);
        assert_eq!((config.runtimes["crun"].path.to_str(), config.default_runtime.as_str()), (Some("/usr/bin/crun"), "nvidia"));
    }

    #[test]
    fn settings_of_networks_are_read_from_flags_and_file() {
        let file = r#"{"bip": "10.7.0.1/24", "fixed-cidr": "10.7.0.128/25", "default-gateway": "10.7.0.9", "iptables": false,
            "default-address-pools": [{"base": "10.8.0.0/16", "size": 24}], "ip": "127.0.0.1", "host-gateway-ips": ["192.0.2.7"],
            "default-network-opts": {"bridge": {"com.docker.network.driver.mtu": "1400"}}}"#;
        let net = with(&[], file).expect("accepted").net;
        assert_eq!((net.bip, net.fixed_cidr), ("10.7.0.1/24".parse().ok(), "10.7.0.128/25".parse().ok()));
        assert_eq!((net.gateway, net.binding), ("10.7.0.9".parse().ok(), "127.0.0.1".parse().ok()));
        assert_eq!((net.managed.rules, net.managed.rules6, net.host_gateways.len()), (false, true, 1));
        assert_eq!(net.network_options["bridge"]["com.docker.network.driver.mtu"], "1400");
        let flags = [
            "--default-address-pool=base=10.8.0.0/16,size=24",
            "--default-address-pool=base=fd00:8::/48,size=64",
            "--default-network-opt=bridge=a=b=c",
            "--bridge-accept-fwmark=0x1/0x3",
            "--host-gateway-ip=192.0.2.7",
            "-b=br0",
        ];
        let from_flags = with(&flags, "").expect("accepted").net;
        assert_eq!((from_flags.pools[0], from_flags.pools.len()), (net.pools[0], 2));
        assert_eq!(
            (from_flags.network_options["bridge"]["a"].as_str(), from_flags.bridge_link.as_deref()),
            ("b=c", Some("br0"))
        );
        assert_eq!(from_flags.accept_mark.map(|m| (m.mark, m.mask)), Some((1, 3)));
        assert!(!with(&["--bridge=none"], "").expect("accepted").net.default_bridge);
    }

    #[test]
    fn last_of_repeated_flags_counts() {
        let config = with(&["--mtu", "1400", "--log-level=warn", "--mtu=1300", "-l", "error", "--icc", "--icc=false"], "");
        let config = config.expect("accepted");
        assert_eq!((config.net.mtu, config.log_level.as_str(), config.net.icc), (1300, "error", false));
        assert_eq!(with(&["--debug"], r#"{"log-level": "warn"}"#).expect("accepted").log_level, "debug");
    }

    #[test]
    fn tcp_needs_client_certificates_or_an_accepted_risk() {
        let of = |args: &[&str], file: &str| with(&[&["-H", "tcp://10.0.0.1"], args].concat(), file).expect("accepted");
        let config = of(&["--tlsverify", "--tlscacert=/ca"], r#"{"tlskey": "/key"}"#);
        assert_eq!(config.hosts, [ListenAddress::Tcp("10.0.0.1:2376".to_owned())]);
        let tls = config.tcp.tls.expect("TLS");
        assert_eq!((tls.ca, tls.key), (Some("/ca".into()), "/key".into()));
        assert!(tls.cert.ends_with("cert.pem"), "the default");
        let config = of(&["--allow-unauthenticated-root-over-tcp"], "");
        assert_eq!(config.hosts, [ListenAddress::Tcp("10.0.0.1:2375".to_owned())]);
    }

    #[test]
    fn reload_applies_dockerds_keys_and_names_the_others() {
        let old = with(&["--mtu=1400"], r#"{"labels": ["a=1"], "icc": false}"#).expect("accepted");
        let new = with(&["--mtu=1400"], r#"{"labels": ["a=2"], "debug": true, "data-root": "/b"}"#).expect("accepted");
        assert_eq!(old.fixed_changes(&new), ["data-root", "icc"]);
        let now = old.reloaded(new);
        assert_eq!((now.labels[0].as_str(), now.log_level.as_str(), now.net.icc), ("a=2", "debug", false));
        assert_eq!(now.data_root, PathBuf::from("/var/lib/skep"));
    }

    #[test]
    fn common_settings_without_effect_are_noted() {
        let file =
            r#"{"exec-opts": ["native.cgroupdriver=systemd"], "features": {"containerd-snapshotter": true, "old": true}}"#;
        let notes = with(&[], file).expect("accepted").notes;
        for word in ["native.cgroupdriver=systemd", "containerd-snapshotter", "old"] {
            assert!(notes.iter().any(|note| note.contains(&format!("{word} has no effect"))), "{word}: {notes:?}");
        }
    }

    #[test]
    fn unknown_duplicate_and_unsupported_options_are_rejected() {
        for (args, file, words) in [
            (&["--frobnicate"][..], "", "--frobnicate"),
            (&[], r#"{"frobnicate": 1}"#, "don't match any configuration option: frobnicate"),
            (&["--data-root", "/a"], r#"{"data-root": "/b"}"#, "configuration file: data-root: (from flag: /a, from file: /b)"),
            (&["--http-proxy=http://me:secret@a"], r#"{"proxies": {"http-proxy": "b"}}"#, "(from flag: http://xxxxx:xxxxx@a,"),
            (&[], r#"{"userns-remap": "ann"}"#, "each container gets its own range of IDs"),
            (&[], r#"{"apparmor-profile": "a"}"#, "apparmor-profile = a is not built yet in Skep: the default profile"),
            (&["--graph=/a"], "", "use data-root"),
            (
                &["-H", "tcp://0.0.0.0"],
                "",
                "tcp://0.0.0.0: every client that can connect to this address would control the host",
            ),
            (&["-H", "tcp://0.0.0.0", "--tls"], "", "accept the risk with --allow-unauthenticated-root-over-tcp"),
            (&["--storage-driver", "zfs"], "", "--storage-driver zfs: this driver is not supported: use overlay2"),
            (&["--firewall-backend", "ufw"], "", "allowed values are"),
            (&["--log-driver", "gcplogs"], "", "the log driver gcplogs is not built yet in Skep"),
            (&["--log-driver", "splunk"], "", "splunk-url is expected"),
            (&["--log-opt", "tag=x"], r#"{"log-driver": "none"}"#, "unknown log opt 'tag' for none log driver"),
            (&[], r#"{"log-driver": "gelf"}"#, "gelf-address is a required parameter"),
            (&["--node-generic-resource", "GPU"], "", "expected kind=value"),
            (&["--node-generic-resource", "GPU=a,GPU=2"], "", "either one amount or several different names"),
            (&["--default-ulimit=nofile=3:2"], "", "soft limit must be less than or equal to hard limit"),
            (&[], r#"{"default-ulimits": {"nofile": {"Soft": 1}}}"#, "default-ulimits: nofile.Hard is missing"),
            (&["--exec-opt=isolation=hyperv"], "", "use native.cgroupdriver=cgroupfs"),
            (&["--metrics-addr=9323"], "", "expected ADDRESS:PORT"),
            (&["--swarm-host=tcp://:2380", "--allow-unauthenticated-root-over-tcp"], "", "needs client certificates"),
            (&["--swarm-host=unix:///run/a.sock", "--host=unix:///run/a.sock"], "", "already an address of --host"),
            (&["--swarm-host=unix:///run/a.sock", "--swarm-host-allow=binds,all"], "", "unknown value"),
            (&["--swarm-host-allow=binds"], "", "no effect without --swarm-host"),
            (&["--dns=dns.lan"], "", "dns.lan is not an ip address"),
            (&["--default-ipc-mode=host"], "", "use \"shareable\" or \"private\""),
            (&["--seccomp-profile=/missing"], "", "opening seccomp profile failed"),
            (&["--default-stop-timeout=-1"], "", "must not be negative"),
            (&["--log-level", "loud"], "", "invalid logging level: loud"),
            (&["--bip=10.0.0.1"], "", "--bip 10.0.0.1: invalid CIDR address: 10.0.0.1"),
            (&["--bip=10.0.0.1/24", "-b=br0"], "", "You specified -b & --bip"),
            (&["--iptables=false", "--icc=false"], "", "You specified --iptables=false with --icc=false"),
            (&[], r#"{"default-address-pools": [{"base": "10.0.0.0/16"}]}"#, "each pool needs a size"),
            (&["--bridge-accept-fwmark=x"], "", "expected MARK or MARK/MASK"),
            (&["--add-runtime=crun"], "", "invalid runtime argument: crun"),
            (&["--add-runtime=runc=/usr/bin/runc"], "", "runtime name 'runc' is reserved"),
            (&["--default-runtime=crun"], "", "specified default runtime 'crun' does not exist"),
            (
                &[],
                r#"{"runtimes": {"kata": {"runtimeType": "io.containerd.kata.v2"}}}"#,
                "kata: runtimeType is not built yet in Skep",
            ),
            (&["--mtu=-5"], "", "--mtu -5: the number is out of range"),
            (&["--icc=maybe"], "", "--icc maybe: expected true or false"),
            (&[], "{", "unable to configure the Docker daemon with file /etc/docker/daemon.json: invalid JSON"),
        ] {
            let error = with(args, file).expect_err("refused").0;
            assert!(error.contains(words), "{error}");
        }
    }
}
