//! A plugin for Docker's legacy plugin protocol: a volume driver whose volumes are directories, a secret driver, and an
//! authorization plugin. It records its calls, and tests can make it hang or return errors.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use skep_types::sync::lock;

/// Directory in which daemons look for plugin sockets. All daemons of the machine would see the volumes of a plugin there: see
/// [`is_isolated`](crate::is_isolated).
pub const SOCKETS: &str = "/run/docker/plugins";

/// State and settings of a plugin.
#[derive(Debug, Default)]
pub struct State {
    /// Volumes with the IDs of their mounts.
    pub volumes: BTreeMap<String, BTreeSet<String>>,
    /// Secrets by name.
    pub secrets: BTreeMap<String, String>,
    /// True if each secret is for one task only. Its value then ends with the task's ID.
    pub once: bool,
    /// Text in the address or the body of a request that the plugin denies.
    pub denied: Option<String>,
    /// All calls with their arguments.
    pub calls: Vec<(String, Value)>,
    /// Name of a call that never returns.
    pub hangs: Option<String>,
    /// File of the network namespace in which the plugin creates links.
    pub netns: PathBuf,
    /// Number of addresses given so far.
    pub given: u8,
    /// Addresses that are in use.
    pub held: BTreeSet<String>,
    /// ID of the address pool (`four` or `six`) that has no free address.
    pub exhausted: Option<String>,
}

/// A running plugin. Its socket is removed when the value is dropped; its state remains available in clones.
#[derive(Debug)]
pub struct Plugin {
    /// Name of the plugin.
    pub name: String,
    state: Arc<Mutex<State>>,
    ended: Arc<AtomicBool>,
}

impl Drop for Plugin {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::SeqCst);
        // Wakes the listener, which then notices that the plugin has ended.
        let _ = UnixStream::connect(socket(&self.name));
        let _ = std::fs::remove_file(socket(&self.name));
    }
}

fn socket(name: &str) -> PathBuf {
    Path::new(SOCKETS).join(format!("{name}.sock"))
}

impl Plugin {
    /// Starts a plugin whose volumes are directories below `dir`.
    ///
    /// # Panics
    /// If it cannot listen.
    #[must_use]
    pub fn start(name: &str, dir: &Path) -> Self {
        Self::revived(name, dir, Arc::default())
    }

    /// Starts a plugin with the state of an earlier one.
    ///
    /// # Panics
    /// If it cannot listen.
    #[must_use]
    pub fn revived(name: &str, dir: &Path, state: Arc<Mutex<State>>) -> Self {
        std::fs::create_dir_all(SOCKETS).unwrap_or_else(|e| panic!("make {SOCKETS}: {e}"));
        let _ = std::fs::remove_file(socket(name));
        let listener = UnixListener::bind(socket(name)).unwrap_or_else(|e| panic!("listen for plugin {name}: {e}"));
        let ended = Arc::new(AtomicBool::new(false));
        let plugin = Self { name: name.to_owned(), state: state.clone(), ended: ended.clone() };
        let dir = dir.to_owned();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if ended.load(Ordering::SeqCst) {
                    return;
                }
                let (state, dir, ended) = (state.clone(), dir.clone(), ended.clone());
                // A daemon may close the connection early.
                std::thread::spawn(move || serve(stream, &state, &dir, &ended));
            }
        });
        plugin
    }

    /// Stops the plugin and returns its state.
    #[must_use]
    pub fn kept(&self) -> Arc<Mutex<State>> {
        self.state.clone()
    }

    /// Returns the state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns the number of mounts of a volume.
    #[must_use]
    pub fn mounts(&self, volume: &str) -> usize {
        self.state().volumes.get(volume).map_or(0, BTreeSet::len)
    }

    /// Returns the arguments of all calls with the given name.
    #[must_use]
    pub fn asked(&self, call: &str) -> Vec<Value> {
        self.state().calls.iter().filter(|(c, _)| c == call).map(|(_, body)| body.clone()).collect()
    }
}

fn serve(stream: UnixStream, state: &Mutex<State>, dir: &Path, ended: &AtomicBool) {
    let Ok(mut out) = stream.try_clone() else { return };
    let mut reader = BufReader::new(stream);
    loop {
        let (mut path, mut length) = (String::new(), 0);
        loop {
            let mut line = String::new();
            if !reader.read_line(&mut line).is_ok_and(|n| n > 0) {
                return;
            }
            let line = line.trim();
            if path.is_empty() {
                line.split(' ').nth(1).unwrap_or_default().clone_into(&mut path);
            }
            if let Some((name, value)) = line.split_once(':')
                && name.eq_ignore_ascii_case("content-length")
            {
                length = value.trim().parse().unwrap_or(0);
            }
            if line.is_empty() {
                break;
            }
        }
        let mut body = vec![0; length];
        if reader.read_exact(&mut body).is_err() {
            return;
        }
        let call = path.trim_start_matches('/').to_owned();
        let asked: Value = serde_json::from_slice(&body).unwrap_or_default();
        while lock(state).hangs.as_ref() == Some(&call) && !ended.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(50));
        }
        if ended.load(Ordering::SeqCst) {
            return;
        }
        let said = answer(&mut lock(state), dir, &call, asked).to_string();
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n", said.len());
        if out.write_all(format!("{head}{said}").as_bytes()).is_err() {
            return;
        }
    }
}

/// Returns the names of an endpoint's link and of its other end.
fn links(endpoint: &str) -> (String, String) {
    let short: String = endpoint.chars().take(8).collect();
    (format!("pa{short}"), format!("pb{short}"))
}

/// Changes links in a network namespace.
fn ip(netns: &Path, args: &str) -> Result<(), String> {
    let mut command = std::process::Command::new("nsenter");
    let command = command.arg(format!("--net={}", netns.display())).arg("ip").args(args.split(' '));
    let done = command.output().map_err(|e| e.to_string())?;
    if done.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&done.stderr).into_owned()) }
}

fn answer(state: &mut State, dir: &Path, call: &str, asked: Value) -> Value {
    let text = |key: &str| asked[key].as_str().unwrap_or_default().to_owned();
    let (name, id) = (text("Name"), text("ID"));
    let at = dir.join(&name).display().to_string();
    let none = json!({"Err": format!("no volume {name}")});
    let said = match call {
        "Plugin.Activate" => {
            return json!({"Implements": ["VolumeDriver", "secretprovider", "authz", "NetworkDriver", "IpamDriver"]});
        }
        "VolumeDriver.Create" if asked["Opts"]["fail"].is_string() => json!({"Err": "the disk is full"}),
        "VolumeDriver.Create" => match std::fs::create_dir_all(&at) {
            Ok(()) => {
                state.volumes.entry(name).or_default();
                json!({"Err": ""})
            }
            Err(e) => json!({"Err": e.to_string()}),
        },
        "VolumeDriver.Remove" => match state.volumes.remove(&name) {
            Some(held) if !held.is_empty() => {
                state.volumes.insert(name, held);
                json!({"Err": "it is mounted"})
            }
            Some(_) => json!({"Err": ""}),
            None => none,
        },
        "VolumeDriver.Mount" => match state.volumes.get_mut(&name) {
            Some(held) => {
                held.insert(id);
                json!({"Mountpoint": at, "Err": ""})
            }
            None => none,
        },
        "VolumeDriver.Unmount" => match state.volumes.get_mut(&name).map(|held| held.remove(&id)) {
            Some(true) => json!({"Err": ""}),
            _ => json!({"Err": "it is not mounted"}),
        },
        "VolumeDriver.Get" if state.volumes.contains_key(&name) => {
            json!({"Volume": {"Name": name, "Mountpoint": at, "Status": {"kind": "directory"}}, "Err": ""})
        }
        "VolumeDriver.Get" => none,
        "VolumeDriver.List" => {
            let all: Vec<Value> = state.volumes.keys().map(|n| json!({"Name": n})).collect();
            json!({"Volumes": all, "Err": ""})
        }
        "VolumeDriver.Capabilities" => json!({"Capabilities": {"Scope": "global"}}),
        "SecretProvider.GetSecret" => match state.secrets.get(&text("SecretName")) {
            Some(value) => {
                let value = if state.once { format!("{value}/{}", text("TaskID")) } else { value.clone() };
                json!({"Value": STANDARD.encode(value), "DoNotReuse": state.once})
            }
            None => json!({"Err": format!("the vault has no {}", text("SecretName"))}),
        },
        "NetworkDriver.GetCapabilities" => json!({"Scope": "local"}),
        "NetworkDriver.CreateEndpoint" => {
            let (link, peer) = links(&text("EndpointID"));
            match ip(&state.netns, &format!("link add {link} type veth peer name {peer}")) {
                Ok(()) => json!({"Interface": {"MacAddress": "02:42:00:00:77:01"}}),
                Err(e) => json!({"Err": e}),
            }
        }
        "NetworkDriver.Join" => {
            let route = json!({"Destination": "10.99.0.0/16", "RouteType": 1});
            let names = json!({"SrcName": links(&text("EndpointID")).0, "DstPrefix": "plug"});
            json!({"InterfaceName": names, "StaticRoutes": [route], "DisableGatewayService": true})
        }
        "NetworkDriver.DeleteEndpoint" => match ip(&state.netns, &format!("link del {}", links(&text("EndpointID")).0)) {
            Ok(()) => json!({}),
            Err(e) => json!({"Err": e}),
        },
        "IpamDriver.GetDefaultAddressSpaces" => json!({"LocalDefaultAddressSpace": "here"}),
        "IpamDriver.RequestPool" if asked["V6"] == true => json!({"PoolID": "six", "Pool": "fd88::/64"}),
        "IpamDriver.RequestPool" => {
            let gateway = json!({"com.docker.network.gateway": asked["Options"]["gateway"]});
            json!({"PoolID": "four", "Pool": "10.88.0.0/24", "Data": gateway})
        }
        "IpamDriver.RequestAddress" if state.exhausted == Some(text("PoolID")) => json!({"Err": "no free address"}),
        "IpamDriver.RequestAddress" => {
            state.given += 1;
            let (net, prefix) = if text("PoolID") == "six" { ("fd88::", 64) } else { ("10.88.0.", 24) };
            let requested = Some(text("Address")).filter(|addr| !addr.is_empty());
            let addr = requested.unwrap_or_else(|| format!("{net}{}", 100 + state.given));
            let given = json!({"Address": format!("{addr}/{prefix}")});
            if state.held.insert(addr) { given } else { json!({"Err": "the address is in use"}) }
        }
        "IpamDriver.ReleaseAddress" if !state.held.remove(&text("Address")) => json!({"Err": "the address is not in use"}),
        call if call.starts_with("NetworkDriver.") || call.starts_with("IpamDriver.") => json!({}),
        "AuthZPlugin.AuthZReq" => {
            let body = STANDARD.decode(text("RequestBody")).unwrap_or_default();
            let whole = format!("{} {}", text("RequestUri"), String::from_utf8_lossy(&body));
            json!({"Allow": !state.denied.as_ref().is_some_and(|denied| whole.contains(denied)), "Msg": "not on this host"})
        }
        "AuthZPlugin.AuthZRes" => json!({"Allow": true}),
        _ => json!({"Err": format!("what is {call}?")}),
    };
    state.calls.push((call.to_owned(), asked));
    said
}
