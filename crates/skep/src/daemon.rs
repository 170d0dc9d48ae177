//! The command `skep daemon`: starts the components and serves the API until SIGTERM. By default, containers keep running
//! afterwards.

mod authorizer;
mod cluster_api;
mod config;
mod disk;
mod entry;
mod images;
mod keys;
mod logging;
mod notify;
mod page;
mod prober;
mod recovery;
mod reload;
mod scale_sources;
mod sockets;
mod stand_in;
mod swarm_socket;
mod tunnels;
mod underlay;
mod volumes;

use std::error::Error;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use rustix::fs::Mode;
use skep_api::ApiState;
use skep_build::BuildService;
use skep_buildkit::{BuildKitServer, WorkerFacts};
use skep_engine::api::{LocalHost, LocalObjects};
use skep_engine::plugin::PluginDirs;
use skep_engine::{Engine, EngineConfig};
use skep_engine_api::HostInfo;
use skep_image::{HostImages, ImageStore, LocalImages, host_platform};
use skep_linux::net::LinuxNet;
use skep_linux::runtime::LinuxRuntime;
use skep_node::SwarmNode;
use skep_runner::{AgentAttachments, TaskRunner};
use skep_swarm_host::{NodeServer, SwarmHost};
use skep_types::object::DaemonStop;
use skep_volume_data::moving::VolumeMoves;
use tokio::runtime::{Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use cluster_api::ClusterApi;
use config::{Action, ConfigError, DaemonConfig, ListenAddress};
use logging::Log;
use notify::notify;
use reload::Live;

pub(crate) use entry::run as run_entry;

/// Interval for returning free memory to the kernel, which takes about a millisecond.
const TRIM_PERIOD: std::time::Duration = std::time::Duration::from_secs(10);

/// Timeout for querying systemd, which may be slow while the host is shutting down.
const SYSTEMD_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Priority (nice value) of the thread for the session with a manager. It needs little CPU time, but needs it without delay.
const SESSION_NICE: i32 = -10;

type AnyError = Box<dyn Error + Send + Sync>;

/// Runs the daemon until it receives a signal to stop.
pub(crate) fn main(args: &[String], as_dockerd: bool) -> ExitCode {
    let socket = if as_dockerd { "unix:///var/run/docker.sock" } else { "unix:///run/skep/docker.sock" };
    let config = match Action::read(args, socket) {
        Ok(Action::Run(config)) => *config,
        Ok(Action::Print(text)) => {
            let _ = std::io::stdout().write_all(text.as_bytes());
            return ExitCode::SUCCESS;
        }
        Ok(Action::Validated) => {
            // dockerd prints it here, too.
            eprintln!("configuration OK");
            return ExitCode::SUCCESS;
        }
        Err(ConfigError(text)) => {
            eprintln!("{}", text.trim_end());
            return ExitCode::FAILURE;
        }
    };
    // Containers inherit the mask, and their users must be able to read the files that the daemon writes for them.
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
    let mut replaced = Vec::new();
    for (name, value) in &config.proxies {
        replaced.extend(
            std::env::var(name).ok().filter(|old| !old.is_empty() && old != value).map(|old| (*name, old, value.clone())),
        );
        skep_linux::environment::set(name, value);
    }
    // Before any thread is started, because only then it is fast.
    let preferred = skep_linux::share::prefer_daemon(config.cgroup_parent.as_deref());
    let log = logging::Log::start(&config.log_level, config.is_log_json);
    if as_dockerd {
        tracing::info!("called as dockerd: running as skep daemon");
    }
    if let Err(e) = preferred {
        tracing::debug!(error = %e, "the daemon has no more processor time than its containers");
    }
    for note in &config.notes {
        tracing::info!("{note}");
    }
    for (name, old, new) in replaced {
        let (old, new) = (config::masked(&old), config::masked(&new));
        tracing::warn!(
            name,
            "old-value" = old,
            "new-value" = new,
            "overriding existing proxy variable with value from configuration"
        );
    }
    skep_linux::memory::keep_until_trimmed();
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(workers()).enable_all().build() {
        Ok(runtime) => runtime,
        Err(e) => {
            eprintln!("start the runtime: {e}");
            return ExitCode::FAILURE;
        }
    };
    let session = match session_runtime() {
        Ok(runtime) => runtime,
        Err(e) => {
            eprintln!("start the runtime for the swarm session: {e}");
            return ExitCode::FAILURE;
        }
    };
    let result = runtime.block_on(run(config, (args, socket), log, session.handle().clone()));
    // Blocking threads, for example for a followed log, must not delay the shutdown.
    runtime.shutdown_background();
    session.shutdown_background();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            tracing::error!("{}", chain(&*e));
            ExitCode::FAILURE
        }
    }
}

/// Returns the number of worker threads. One thread is not enough, because a busy task would delay heartbeats. More
/// than eight bring no benefit.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(2, std::num::NonZero::get).clamp(2, 8)
}

/// Returns the runtime for the session with a manager. It has its own thread with a higher priority. Otherwise, the managers
/// would consider this host down while it is busy, for example with unpacking an image.
fn session_runtime() -> std::io::Result<Runtime> {
    let prefer = || {
        if let Err(e) = rustix::process::setpriority_process(None, SESSION_NICE) {
            tracing::debug!(error = %e, "the session with the managers has no higher priority");
        }
    };
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("skep-session")
        .on_thread_start(prefer)
        .enable_all()
        .build()
}

/// Formats an error and its causes on one line.
fn chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(e) = cause {
        text.push_str(": ");
        text.push_str(&e.to_string());
        cause = e.source();
    }
    text
}

/// Returns random bytes in hexadecimal.
pub(crate) fn random_hex<const N: usize>() -> Result<String, getrandom::Error> {
    let mut bytes = [0u8; N];
    getrandom::fill(&mut bytes)?;
    Ok(hex::encode(bytes))
}

/// Time until the lock is available after a daemon was killed: its files stay open until its last thread has ended.
const LOCK_WAIT: std::time::Duration = std::time::Duration::from_secs(2);

/// Locks a root directory for this daemon, as long as the returned file is open. `flag` is the option for the directory.
fn lock(root: &Path, name: &str, flag: &str) -> Result<File, AnyError> {
    let path = root.join(name);
    let mut file = File::options().create(true).truncate(false).read(true).write(true).open(&path)?;
    let until = std::time::Instant::now() + LOCK_WAIT;
    while rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive).is_err() {
        if std::time::Instant::now() > until {
            // Old releases did not write their process ID.
            let owner = std::fs::read_to_string(&path).unwrap_or_default();
            let process = if owner.is_empty() { String::new() } else { format!(" (process {})", owner.trim()) };
            return Err(format!(
                "{} is used by another skep daemon{process}. Stop that daemon, or start this one with its own {flag}",
                root.display()
            )
            .into());
        }
        // No other task is running yet, so blocking is fine.
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    // Only the error above needs the number. The daemon must start on a full disk, because it is needed to clean it.
    let _ = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id()));
    Ok(file)
}

/// Creates the data root and locks it.
fn lock_data_root(data_root: &Path) -> Result<File, AnyError> {
    std::fs::create_dir_all(data_root).map_err(|e| format!("create {}: {e}", data_root.display()))?;
    // Layers contain set-user-ID programs, which other users must not reach by path (CVE-2021-41091).
    std::fs::set_permissions(data_root, std::os::unix::fs::PermissionsExt::from_mode(0o710))
        .map_err(|e| format!("set the mode of {}: {e}", data_root.display()))?;
    lock(data_root, "skep.lock", "--data-root")
}

/// Returns the daemon's ID. It is generated at the first start.
fn daemon_id(data_root: &Path) -> Result<String, AnyError> {
    let path = data_root.join("engine-id");
    match std::fs::read_to_string(&path) {
        Ok(id) if !id.trim().is_empty() => Ok(id.trim().to_owned()),
        _ => {
            let id = random_hex::<16>()?;
            std::fs::write(&path, &id)?;
            Ok(id)
        }
    }
}

/// Returns the ID of a group. The default group `docker` may be missing; a group that the user specified must exist.
fn group(name: Option<&str>) -> Result<Option<u32>, AnyError> {
    let group_name = name.unwrap_or("docker");
    let file = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let found = file.lines().map(|l| l.split(':').collect::<Vec<_>>()).find(|f| f.len() > 2 && f[0] == group_name);
    match (found.and_then(|f| f[2].parse().ok()), name) {
        (Some(id), _) => Ok(Some(id)),
        (None, Some(name)) => Err(format!("--group {name}: no such group in /etc/group").into()),
        (None, None) => Ok(None),
    }
}

/// True if systemd is shutting down the whole host and not only this daemon. Without systemd, returns false.
async fn is_host_shutting_down() -> bool {
    let asked = tokio::process::Command::new("systemctl").arg("is-system-running").kill_on_drop(true).output();
    matches!(tokio::time::timeout(SYSTEMD_TIMEOUT, asked).await, Ok(Ok(said)) if said.stdout.trim_ascii() == b"stopping")
}

async fn run(config: DaemonConfig, origin: (&[String], &'static str), log: Log, session: Handle) -> Result<(), AnyError> {
    if !rustix::process::geteuid().is_root() {
        return Err("the daemon requires root: run it with sudo or as a system service".into());
    }
    // The memory contains keys and secrets: prevent core dumps and access by other users' debuggers.
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    // Installed first, so that a signal during startup ends the daemon normally.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut dump = signal(SignalKind::user_defined1())?;
    let _data_lock = lock_data_root(&config.data_root)?;
    std::fs::create_dir_all(&config.exec_root).map_err(|e| format!("make {}: {e}", config.exec_root.display()))?;
    // The exec root has the running containers' sockets and namespaces, which only their own daemon may remove.
    let _exec_lock = lock(&config.exec_root, "daemon.lock", "--exec-root")?;
    if let Some(path) = &config.pidfile {
        std::fs::write(path, std::process::id().to_string()).map_err(|e| format!("write {}: {e}", path.display()))?;
    }
    let id = daemon_id(&config.data_root)?;
    if config.live_restore == Some(true) && SwarmNode::is_member(&config.swarm_dir()) {
        // dockerd refuses to start. An upgrade must not take a node out of service that has run with this setting.
        tracing::warn!("remove live-restore from the configuration: in a swarm, containers keep running without it");
    }
    // Opened early, so that a second daemon with the same socket fails before it changes anything.
    let group = group(config.group.as_deref())?;
    let (mut listeners, swarm_listeners) = sockets::open(&config, group)?;
    let mut sockets: Vec<PathBuf> = config.hosts.iter().chain(&config.swarm_hosts).filter_map(ListenAddress::path).collect();
    let docker = Path::new(stand_in::SOCKET);
    let stands_in = config.has_default_hosts && !sockets.iter().any(|path| path == docker) && !stand_in::has_docker();
    if stands_in && let Some(listener) = stand_in::listen(group) {
        listeners.push(listener);
        sockets.push(docker.to_owned());
    }
    let metrics = match &config.metrics {
        Some(address) => {
            let listener = tokio::net::TcpListener::bind(address).await;
            Some(listener.map_err(|e| format!("listen on --metrics-addr {address}: {e}"))?)
        }
        None => None,
    };
    let page = page::listen(&config).await?;
    let store = ImageStore::open(&config.data_root, config.registry_options()).map_err(|e| e.chain())?;
    let images = Arc::new(HostImages::new(Arc::clone(&store)));
    let engine_config = EngineConfig {
        data_root: config.data_root.clone(),
        exec_root: config.exec_root.clone(),
        cgroup_parent: match &config.cgroup_parent {
            Some(parent) => parent.clone(),
            None => stand_in::cgroup_parent(&config.exec_root)?,
        },
        log_driver: config.log_driver.clone(),
        log_opts: config.log_opts.clone(),
        defaults: config.defaults.clone(),
        runtimes: config.runtimes(),
        cdi_dirs: config.cdi_dirs.clone(),
        plugins: PluginDirs::default(),
    };
    let net_host = LinuxNet::open(config.exec_root.join("netns"))?;
    let host = Arc::new(LinuxRuntime::new(&config.exec_root)?);
    let attachments = Arc::new(skep_agent::Attachments::default());
    let door = Arc::new(AgentAttachments(Arc::clone(&attachments)));
    let engine =
        Engine::open(engine_config, host, Arc::clone(&images) as _, Arc::new(net_host), config.net.clone(), door).await?;
    engine.set_stop_timeout(config.stop_timeout);
    let objects = Arc::new(LocalObjects(Arc::clone(&engine)));
    tokio::spawn(skep_runner::evict_lost(Arc::clone(&attachments), Arc::clone(&objects) as _));
    let live = Arc::new(Live::new(config.clone(), origin));
    let addresses6 = skep_linux::runtime::addresses6;
    let copies = config.data_root.join("file-copies");
    let runner = TaskRunner::new(Arc::clone(&objects) as _, Arc::clone(&images) as _, attachments, session, addresses6, copies);
    let runner = Arc::new(runner);
    runner.configure(config.node_settings());
    tokio::spawn(disk::watch(Arc::clone(&engine), Arc::clone(&runner), config.data_root.clone()));
    let limit = config.image_upload_limit.map(skep_image::UploadLimit::new);
    runner.share_images(Arc::new(images::HostedImages { images: Arc::clone(&images), store: Arc::clone(&store), limit }));
    let entry = Arc::new(entry::NodeEntry::new(&config.exec_root));
    runner.use_entry(Arc::clone(&entry) as _);
    if !SwarmNode::is_member(&config.swarm_dir()) {
        // The host may have left the swarm just before the last daemon was killed.
        tokio::spawn(Arc::clone(&entry).stop());
    }
    let moves = VolumeMoves::new(Arc::clone(&engine), Arc::clone(&images) as _, volumes::free_space);
    runner.move_volumes(Arc::new(volumes::HostedVolumes(Arc::clone(&moves))));
    tokio::spawn(Arc::clone(&moves).expire());
    let backups =
        Arc::new(recovery::HostBackups::new(Arc::clone(&engine), Arc::clone(&images), &config.data_root, &config.exec_root));
    let opened = ClusterApi::open(
        Arc::clone(&live),
        Arc::clone(&runner),
        Arc::clone(&engine),
        Arc::clone(&store),
        Arc::clone(&entry),
        backups,
    )
    .await;
    let cluster = Arc::new(opened?);
    images.connect(Arc::new(images::NodeImages(cluster.node.clone())));
    moves.connect(Arc::new(volumes::NodeVolumes(cluster.node.clone())));
    tokio::spawn(volumes::report_changes(cluster.node.clone(), engine.volumes.changes()));
    tokio::spawn(disk::watch_errors(Arc::clone(&engine.volumes)));
    tokio::spawn(volumes::watch_directories(Arc::clone(&engine.volumes)));
    tokio::spawn(images::keep_copies(cluster.node.clone(), Arc::clone(&images)));
    tokio::spawn(images::keep_pulled(cluster.node.clone(), Arc::clone(&images)));
    tokio::spawn(images::clean(cluster.node.clone(), Arc::clone(&images), Arc::clone(&objects) as _, store.held()));
    // After the engine has ended the build steps of a killed daemon, whose files are removed here.
    let open_builds = |store: &Arc<ImageStore>, root: &Path| {
        BuildService::open(Arc::clone(store), objects.clone(), objects.clone(), root, config.build_rules.clone()).map(Arc::new)
    };
    let builds = open_builds(&store, &config.data_root)?;
    let swarm_store = store.for_owner(swarm_socket::owner(config.swarm_host_allowed));
    // A separate builder, so that clients of the swarm socket do not reach the cache mounts of other builds.
    let swarm_builds =
        (!swarm_listeners.is_empty()).then(|| open_builds(&swarm_store, &config.data_root.join("swarm-host"))).transpose()?;
    let facts = WorkerFacts {
        platform: host_platform(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        host_gateway: engine.net.host_gateways().first().copied(),
    };
    let (daemon, current) = (id.clone(), Arc::clone(&live));
    let configured = move || HostInfo { id: daemon.clone(), ..current.get().host_info() };
    let [local_images, swarm_images] = [Arc::clone(&store), swarm_store]
        .map(|store| LocalImages::new(store, Arc::clone(&objects) as _, Arc::clone(&objects) as _));
    let keys = Arc::new(keys::HostKeys::new(&config, Arc::clone(&store), Arc::clone(&objects), facts.clone())?);
    tokio::spawn(Arc::clone(&keys).follow(cluster.node.clone()));
    let app = ApiState {
        host: Arc::new(LocalHost::new(Arc::clone(&engine), configured)),
        containers: Arc::clone(&objects) as _,
        execs: Arc::clone(&objects) as _,
        images: Arc::new(local_images),
        builds: Arc::clone(&builds) as _,
        buildkit: Arc::new(BuildKitServer::new(Arc::clone(&builds), facts.clone())),
        volumes: Arc::clone(&objects) as _,
        volume_data: Arc::new(skep_volume_data::LocalVolumeData(Arc::clone(&engine))),
        networks: Arc::clone(&objects) as _,
        events: objects,
        cluster: Arc::clone(&cluster) as _,
        pages: Arc::default(),
        keys: Some(keys),
        routes: skep_api::router,
        authorizer: Arc::new(authorizer::ConfiguredPlugins { engine: Arc::clone(&engine), live: Arc::clone(&live) }),
    };
    let node_server = Arc::new(NodeServer::new(app.clone(), Arc::clone(&runner), &config.exec_root));
    runner.serve_tunnels(Arc::new(tunnels::Tunnels(app.clone(), Arc::clone(&node_server))));
    if let Some(builds) = &swarm_builds {
        let host = SwarmHost::new(
            cluster.node.clone(),
            node_server,
            Arc::new(swarm_images.clone()),
            config.swarm_host_allowed,
            sockets.clone(),
        );
        swarm_socket::serve(swarm_listeners, host, swarm_images, Arc::clone(builds), facts);
    }
    if let Some(listener) = metrics {
        tokio::spawn(skep_api::serve_metrics(listener, app.clone()));
    }
    // As with dockerd, clients of a fresh daemon find these containers running.
    engine.first_starts().await;
    for listener in listeners {
        tokio::spawn(skep_api::serve(listener, app.clone()));
    }
    if let Some(page) = page {
        tokio::spawn(page::serve(page, app.clone(), Arc::clone(&cluster)));
    }
    let addresses: Vec<String> = config.hosts.iter().map(ListenAddress::to_string).collect();
    tracing::info!(sockets = addresses.join(" "), version = env!("CARGO_PKG_VERSION"), "serving the API");
    notify("READY=1");
    tokio::spawn(async {
        // Transferring images uses large buffers, which are returned to the kernel afterwards, as is code that is not used.
        let mut tick = tokio::time::interval(TRIM_PERIOD);
        let mut trimmer = skep_linux::memory::Trimmer::default();
        loop {
            tick.tick().await;
            trimmer.turn();
        }
    });
    let name = loop {
        tokio::select! {
            _ = terminate.recv() => break "SIGTERM",
            _ = interrupt.recv() => break "SIGINT",
            // dockerd writes its stacks to a file. Without a handler, the signal would end the daemon.
            _ = dump.recv() => tracing::info!("SIGUSR1 has no effect: `skep why` and the log show what the daemon does"),
            _ = hangup.recv() => reload::reload(&live, &log, &store, (&runner, &cluster), &engine, &id).await,
        }
    };
    notify("STOPPING=1");
    // An explicit `"live-restore": false` stops the containers, as in Docker. They start again with the daemon, according to
    // their restart policies.
    let with_containers = live.get().live_restore == Some(false);
    let with_host = is_host_shutting_down().await;
    let outcome = if with_containers || with_host { "and the containers" } else { "while containers keep running" };
    tracing::info!("received {name}: stopping the daemon {outcome}");
    let stop = async {
        moves.standbys.withdraw().await;
        if with_containers || with_host {
            moves.standbys.step_down().await;
            cluster.withdraw().await;
            cluster.node.announce_stop(DaemonStop::WithContainers).await;
        } else {
            moves.standbys.hand_over(true).await;
            cluster.node.announce_stop(DaemonStop::KeepsContainers).await;
        }
        for builds in swarm_builds.iter().chain([&builds]) {
            builds.close().await;
        }
        cluster.stop().await;
        engine.save_health();
        if with_containers || with_host {
            entry.stop().await;
            engine.shut_down(live.get().shutdown_timeout).await;
            moves.standbys.hand_over(false).await;
            engine.unmount_all().await;
        }
    };
    tokio::select! {
        () = stop => {}
        // A daemon that hangs although no container has to stop is better killed.
        never = notify::ask_for_time(), if with_containers || with_host => match never {},
    }
    for path in sockets.iter().chain(&config.pidfile) {
        // The file may already have been removed.
        let _ = std::fs::remove_file(path);
    }
    Ok(())
}
