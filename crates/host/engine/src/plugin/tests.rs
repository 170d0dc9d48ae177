//! Tests with mock plugins: requests, and the handling of plugins that hang, end or return errors.

use std::convert::Infallible;
use std::path::PathBuf;

use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use skep_types::file::SecretDriverRequest;
use skep_types::spec::EndpointSpec;
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::*;

/// Temporary plugin directory, removed when dropped.
struct Dirs(PathBuf);

impl Drop for Dirs {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Dirs {
    fn new(name: &str) -> Self {
        let root = std::env::temp_dir().join(format!("skep-plugin-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&root);
        std::fs::create_dir_all(&root).expect("temporary directory");
        Self(root)
    }

    fn plugins(&self) -> Arc<Plugins> {
        Arc::new(Plugins::new(PluginDirs { sockets: self.0.clone(), specs: Vec::new() }))
    }

    /// Starts a plugin with a table from call and body to status and response. It stops when the result is dropped.
    fn plugin(&self, name: &str, table: fn(&str, &Value) -> Option<(u16, Value)>) -> JoinSet<()> {
        let path = self.0.join(format!("{name}.sock"));
        let _ = std::fs::remove_file(&path);
        let listener = UnixListener::bind(path).expect("bound");
        let mut work = JoinSet::new();
        work.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let serve = service_fn(move |request| answer(request, table));
                connections.spawn(async move {
                    let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), serve).await;
                });
            }
        });
        work
    }
}

async fn answer(
    request: Request<Incoming>,
    table: fn(&str, &Value) -> Option<(u16, Value)>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map(|b| b.to_bytes()).unwrap_or_default();
    let call = head.uri.path().trim_start_matches('/').to_owned();
    let Some((status, response)) = table(&call, &serde_json::from_slice(&body).unwrap_or_default()) else {
        return std::future::pending().await;
    };
    let mut out = Response::new(Full::new(Bytes::from(response.to_string())));
    *out.status_mut() = status.try_into().expect("a status");
    Ok(out)
}

/// A volume driver with one volume, `v`.
fn driver(call: &str, body: &Value) -> Option<(u16, Value)> {
    let known = body["Name"] == "v";
    Some(match call {
        "Plugin.Activate" => (200, json!({"Implements": ["VolumeDriver"]})),
        "VolumeDriver.Create" if body["Opts"]["size"] == "1" => (200, json!({"Err": ""})),
        "VolumeDriver.Create" => (500, json!({"Err": "no room"})),
        "VolumeDriver.Mount" if known && body["ID"] == "id" => (200, json!({"Mountpoint": "/mnt/v", "Err": ""})),
        "VolumeDriver.Mount" => (200, json!({"Mountpoint": "../etc", "Err": ""})),
        "VolumeDriver.Unmount" if known => (200, json!({})),
        "VolumeDriver.Get" if known => {
            (200, json!({"Volume": {"Name": "v", "Mountpoint": "/mnt/v", "Status": {"a": 1}}, "Err": ""}))
        }
        "VolumeDriver.Get" => (200, json!({"Err": "there is none"})),
        "VolumeDriver.List" => (200, json!({"Volumes": [{"Name": "v"}], "Err": null})),
        "VolumeDriver.Capabilities" => (200, json!({"Capabilities": {"Scope": "global"}})),
        _ => (404, json!({"message": "page not found"})),
    })
}

#[tokio::test]
async fn volume_driver_calls_follow_dockers_protocol() {
    let dirs = Dirs::new("volume");
    let plugins = dirs.plugins();
    let _driver = dirs.plugin("vols", driver);
    let size = |n: &str| BTreeMap::from([("size".to_owned(), n.to_owned())]);
    assert_eq!(plugins.create_volume("vols", "v", &size("1")).await, Ok(()));
    let full = plugins.create_volume("vols", "v", &size("2")).await.expect_err("full");
    assert_eq!(full, PluginFault::Refused("volume plugin vols: VolumeDriver.Create: no room".to_owned()));
    assert_eq!(full.error("create v").message, "create v: volume plugin vols: VolumeDriver.Create: no room");
    assert_eq!(plugins.mount_volume("vols", "v", "id").await, Ok(PathBuf::from("/mnt/v")));
    let odd = plugins.mount_volume("vols", "w", "id").await.expect_err("no path");
    assert!(odd.text().contains("it must be an absolute path"), "{odd:?}");
    assert_eq!(plugins.unmount_volume("vols", "v", "id").await, Ok(()));
    let found = plugins.volume("vols", "v").await.expect("asked").expect("there");
    assert_eq!((found.mountpoint.as_str(), found.status.as_str()), ("/mnt/v", "{\"a\":1}"));
    assert_eq!(plugins.volume("vols", "w").await, Ok(None));
    assert_eq!(plugins.volumes("vols").await.expect("listed").len(), 1);
    assert!(plugins.is_global("vols").await);
    assert_eq!(plugins.volume_drivers(), ["vols"]);
    let missing = plugins.remove_volume("vols", "v").await.expect_err("no such call");
    assert!(matches!(missing, PluginFault::Unknown(_)), "{missing:?}");
}

#[tokio::test(start_paused = true)]
async fn missing_and_hanging_plugins_return_helpful_errors() {
    let dirs = Dirs::new("hang");
    let plugins = dirs.plugins();
    let none = plugins.mount_volume("absent", "v", "id").await.expect_err("not found");
    assert!(
        none.text().starts_with("error looking up volume plugin absent: plugin \"absent\" not found. Start the plugin"),
        "{none:?}"
    );
    assert_eq!(none.error("create v").code, Code::NotFound);
    let _hangs =
        dirs.plugin("hangs", |call, _| (call == "Plugin.Activate").then(|| (200, json!({"Implements": ["VolumeDriver"]}))));
    let hangs = plugins.mount_volume("hangs", "v", "id").await.expect_err("hangs");
    assert!(
        hangs.text().contains("does not respond to VolumeDriver.Mount (no answer within 120 s). Check the plugin's log"),
        "{hangs:?}"
    );
    let _mute = dirs.plugin("mute", |_, _| None);
    let mute = plugins.volumes("mute").await.expect_err("hangs");
    assert!(mute.text().contains("does not respond to Plugin.Activate"), "{mute:?}");
    let dead = dirs.plugin("dead", driver);
    drop(dead);
    let dead = plugins.volumes("dead").await.expect_err("dead");
    assert!(matches!(&dead, PluginFault::Broken(why) if why.contains("Restart the plugin, or delete its file")), "{dead:?}");
    let _other = dirs.plugin("other", |_, _| Some((200, json!({"Implements": ["NetworkDriver"]}))));
    let other = plugins.volumes("other").await.expect_err("no volumes");
    assert!(other.text().contains("does not implement VolumeDriver, but NetworkDriver"), "{other:?}");
    let _odd = dirs.plugin("odd", |_, _| Some((200, json!("hello"))));
    assert!(plugins.volumes("odd").await.expect_err("no plugin").text().contains("is not a Docker plugin"));
}

#[tokio::test(start_paused = true)]
async fn mount_waits_for_a_plugin_that_starts_later() {
    let dirs = Dirs::new("late");
    let plugins = dirs.plugins();
    let mount = tokio::spawn({
        let plugins = Arc::clone(&plugins);
        async move { plugins.mount_volume("vols", "v", "id").await }
    });
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(!mount.is_finished());
    let _driver = dirs.plugin("vols", driver);
    assert_eq!(mount.await.expect("joined"), Ok(PathBuf::from("/mnt/v")));
}

#[tokio::test]
async fn volume_driver_list_follows_running_plugins() {
    let dirs = Dirs::new("watch");
    let plugins = dirs.plugins();
    let watch = tokio::spawn(Plugins::watch(Arc::downgrade(&plugins)));
    let becomes = async |names: &[&str]| {
        let work = async {
            while plugins.volume_drivers() != names {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), work).await.unwrap_or_else(|_| panic!("not {names:?}"));
    };
    let driver = dirs.plugin("vols", driver);
    becomes(&["vols"]).await;
    // The plugin ends, but its socket remains.
    drop(driver);
    becomes(&[]).await;
    watch.abort();
}

#[tokio::test]
async fn secret_driver_returns_the_value_or_an_error() {
    let dirs = Dirs::new("secret");
    let plugins = dirs.plugins();
    let _vault = dirs.plugin("vault", |call, body| {
        Some(match (call, body["SecretName"].as_str()) {
            ("Plugin.Activate", _) => (200, json!({"Implements": ["secretprovider"]})),
            ("SecretProvider.GetSecret", Some("db")) => (200, json!({"Value": "aHVudGVyMg==", "DoNotReuse": true})),
            ("SecretProvider.GetSecret", Some("odd")) => (200, json!({"Value": "?"})),
            _ => (200, json!({"Err": "sealed"})),
        })
    });
    let ask = |name: &str| SecretDriverRequest {
        driver: "vault".into(),
        name: name.into(),
        labels: BTreeMap::new(),
        service_id: String::new(),
        service: String::new(),
        service_labels: BTreeMap::new(),
        hostname: String::new(),
        endpoint: EndpointSpec::default(),
        task_id: String::new(),
        task: String::new(),
        image: String::new(),
        node: String::new(),
    };
    let answer = plugins.secret(&ask("db")).await.expect("given");
    assert_eq!((&answer.data.0[..], answer.once), (&b"hunter2"[..], true));
    assert_eq!(plugins.secret(&ask("x")).await.expect_err("sealed"), "secret plugin vault: SecretProvider.GetSecret: sealed");
    assert!(plugins.secret(&ask("odd")).await.expect_err("odd").contains("not valid base64"));
    assert!(plugins.volume_drivers().is_empty());
}

/// An authorization plugin that allows only GET.
fn guard(call: &str, body: &Value) -> Option<(u16, Value)> {
    Some(match call {
        "Plugin.Activate" => (200, json!({"Implements": ["authz"]})),
        "AuthZPlugin.AuthZReq" if body["RequestMethod"] == "GET" => (200, json!({"Allow": true})),
        "AuthZPlugin.AuthZReq" => (200, json!({"Allow": false, "Msg": "only reading"})),
        _ => (200, json!({"Err": "out of order"})),
    })
}

#[tokio::test]
async fn authorization_plugin_allows_denies_or_fails() {
    let dirs = Dirs::new("authz");
    let plugins = dirs.plugins();
    let _guard = dirs.plugin("guard", guard);
    let ask = async |name: &str, call: &str, method: &str| {
        let answer = plugins.authorize(name, call, &json!({"RequestMethod": method})).await;
        answer.map_err(|e| (e.code, e.message))
    };
    assert_eq!(ask("guard", "AuthZPlugin.AuthZReq", "GET").await, Ok(()));
    let denied = ask("guard", "AuthZPlugin.AuthZReq", "POST").await.expect_err("denied");
    assert_eq!(denied, (Code::PermissionDenied, "authorization denied by plugin guard: only reading".to_owned()));
    let failed = ask("guard", "AuthZPlugin.AuthZRes", "GET").await.expect_err("an error");
    assert_eq!(failed, (Code::Internal, "plugin guard failed with error: AuthZPlugin.AuthZRes: out of order".to_owned()));
    let missing = ask("absent", "AuthZPlugin.AuthZReq", "GET").await.expect_err("missing");
    assert!(missing.0 == Code::Internal && missing.1.contains("plugin \"absent\" not found"), "{missing:?}");
}
