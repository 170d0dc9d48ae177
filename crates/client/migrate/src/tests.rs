//! Decisions of the migration, from the output of `inspect` to request bodies.

use std::io::Read;
use std::path::Path;

use serde_json::{Value, json};
use skep_cli::grammar::{self, Command};

use super::container::{self, DaemonNames};
use super::inventory::Inventory;
use super::layer::{LayerChanges, WritableLayer, extract};
use super::plan::{ImportKind, ImportPlan, Status};
use super::{copy, objects, report, secrets, tree};

const ID: &str = "cf26e3562ce1f823dcdcc450feac8e48e17c81a5205bee6e0b88df18a56b816e";

/// A container as dockerd 20.10 inspects it, without fields that have no influence.
fn inspected() -> Value {
    json!({
        "Id": ID, "Name": "/web", "Image": "sha256:1", "State": {"Running": true},
        "HostConfig": {
            "Binds": ["data:/data"], "ContainerIDFile": "", "LogConfig": {"Type": "json-file", "Config": {}}, "NetworkMode": "app",
            "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8080"}]}, "ConsoleSize": [0, 0], "Runtime": "runc",
            "RestartPolicy": {"Name": "unless-stopped", "MaximumRetryCount": 0}, "VolumesFrom": ["other"], "CapAdd": null,
            "MemorySwappiness": null, "Memory": 0, "ShmSize": 67_108_864, "MaskedPaths": ["/proc/kcore"], "Privileged": false,
            "Links": ["/db:/web/database"], "PidMode": "container:2c18", "StorageOpt": {"size": "1G"},
        },
        "Mounts": [
            {"Type": "volume", "Name": "data", "Source": "/v/data", "Destination": "/data", "RW": true},
            {"Type": "volume", "Name": "37e3", "Source": "/v/37e3", "Destination": "/anonymous", "RW": true},
            {"Type": "bind", "Source": "/srv", "Destination": "/srv", "RW": false},
        ],
        "Config": {
            "Hostname": "cf26e3562ce1", "Env": ["A=1"], "Cmd": ["sh"], "Image": "busybox", "Entrypoint": null, "OnBuild": null,
            "ExposedPorts": {"80/tcp": {}}, "Labels": {"empty": ""}, "Tty": false, "StopTimeout": 0, "MacAddress": "02:00:00:00:00:01",
        },
        "NetworkSettings": {"Networks": {"app": {
            "IPAMConfig": {"IPv4Address": "10.77.0.9"}, "Aliases": ["cf26e3562ce1", "www"], "IPAddress": "10.77.0.9",
            "MacAddress": "02:42:0a:4d:00:09", "NetworkID": "19f7",
        }}},
    })
}

fn docker() -> Inventory {
    Inventory {
        info: json!({"DefaultRuntime": "runc", "Name": "host"}),
        images: vec![json!({"Id": "sha256:1", "RepoTags": ["busybox:latest", "app:1"]})],
        networks: vec![
            json!({"Name": "bridge", "Driver": "bridge", "Scope": "local"}),
            json!({
                "Name": "app", "Id": "19f743a192623", "Driver": "bridge", "Scope": "local", "EnableIPv6": false, "Options": {},
                "IPAM": {"Driver": "default", "Options": null, "Config": [{"Subnet": "10.77.0.0/24", "Gateway": "10.77.0.1"}]},
            }),
        ],
        volumes: vec![
            json!({"Name": "data", "Driver": "local", "Mountpoint": "/v/data", "Options": null, "Labels": {"a": "b"}}),
            json!({"Name": "remote", "Driver": "rclone"}),
        ],
        containers: vec![inspected(), json!({"Id": "2c18", "Name": "/job", "Image": "sha256:1"})],
        ..Inventory::default()
    }
}

fn skep() -> Inventory {
    Inventory {
        info: json!({"DefaultRuntime": "runc", "LoggingDriver": "local", "Runtimes": {"runc": {}}, "Plugins": {"Log": ["json-file", "local"]}}),
        ..Inventory::default()
    }
}

fn item(plan: &ImportPlan, kind: ImportKind, name: &str) -> (Status, Value) {
    let found = plan.items.iter().find(|item| item.kind == kind && item.name == name);
    found.map(|item| (item.status.clone(), item.body.clone())).unwrap_or_else(|| panic!("no {name}: {plan:?}"))
}

#[test]
fn inspected_container_becomes_create_body() {
    let mut body = container::body(&inspected(), &DaemonNames::of(&docker()));
    assert_eq!(container::remove_unsupported(&mut body, &skep()), ["setting StorageOpt={\"size\":\"1G\"} is not supported"]);
    let expected = json!({
        "Env": ["A=1"], "Cmd": ["sh"], "Image": "busybox", "Entrypoint": [""], "ExposedPorts": {"80/tcp": {}},
        "Labels": {"empty": ""}, "StopTimeout": 0,
        "HostConfig": {
            "Binds": ["data:/data", "/srv:/srv:ro", "37e3:/anonymous"], "LogConfig": {"Type": "json-file", "Config": {}},
            "NetworkMode": "app", "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8080"}]},
            "RestartPolicy": {"Name": "unless-stopped", "MaximumRetryCount": 0}, "ShmSize": 67_108_864,
            "Links": ["db:database"], "PidMode": "container:job",
        },
        "NetworkingConfig": {"EndpointsConfig": {"app": {
            "IPAMConfig": {"IPv4Address": "10.77.0.9"}, "Aliases": ["www"], "MacAddress": "02:00:00:00:00:01",
        }}},
    });
    assert_eq!(body, expected);
}

#[test]
fn anonymous_volumes_keep_their_files() {
    let mut given = inspected();
    given["HostConfig"]["Binds"] = json!(["data:/data/"]);
    given["HostConfig"]["Mounts"] = json!([
        {"Type": "volume", "Target": "/anonymous/"}, {"Type": "tmpfs", "Target": "/tmp"}, {"Type": "volume", "Target": "/none"},
    ]);
    let host = &container::body(&given, &DaemonNames::of(&docker()))["HostConfig"];
    assert_eq!(host["Binds"], json!(["data:/data/", "/srv:/srv:ro"]));
    assert_eq!(host["Mounts"][0], json!({"Type": "volume", "Source": "37e3", "Target": "/anonymous/"}));
    assert_eq!(host["Mounts"][2], json!({"Type": "volume", "Target": "/none"}));
}

#[test]
fn spellings_that_mean_the_same_are_equal() {
    let with = |host: Value| container::body(&json!({"Id": ID, "HostConfig": host}), &DaemonNames::default());
    let compose = with(json!({
        "SecurityOpt": ["no-new-privileges:true", "apparmor:unconfined", "label=type:x"],
        "Devices": [{"PathOnHost": "/dev/fuse", "PathInContainer": "", "CgroupPermissions": ""}],
        "Mounts": [{"Type": "bind", "Source": "/a", "Target": "/a", "Consistency": "cached"}],
    }));
    let skep = with(json!({
        "SecurityOpt": ["no-new-privileges", "apparmor=unconfined", "label=type:x"],
        "Devices": [{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rwm"}],
        "Mounts": [{"Type": "bind", "Source": "/a", "Target": "/a"}],
    }));
    assert_eq!(container::differences(&compose, &skep), Vec::<String>::new());
}

#[test]
fn absent_restart_policies_are_equal() {
    let with = |policy: Value| {
        let mut given = inspected();
        given["HostConfig"]["RestartPolicy"] = policy;
        container::body(&given, &DaemonNames::of(&docker()))
    };
    let [compose, docker, none] =
        [json!({"Name": "", "MaximumRetryCount": 0}), json!({"Name": "no", "MaximumRetryCount": 0}), Value::Null].map(with);
    assert_eq!(container::differences(&compose, &docker), Vec::<String>::new());
    assert_eq!(container::differences(&none, &docker), Vec::<String>::new());
    assert_eq!(container::differences(&with(json!({"Name": "always"})), &docker), ["HostConfig.RestartPolicy"]);
}

#[test]
fn shared_namespaces_need_no_host_name_and_no_networks() {
    let mut given = inspected();
    given["HostConfig"]["NetworkMode"] = "container:2c18".into();
    given["Config"]["Hostname"] = "2c18".into();
    let body = container::body(&given, &DaemonNames::of(&docker()));
    assert_eq!(body["HostConfig"]["NetworkMode"], "container:job");
    assert_eq!((&body["Hostname"], &body["NetworkingConfig"]["EndpointsConfig"]), (&Value::Null, &json!({})));
}

#[test]
fn unsupported_log_driver_and_runtime_are_named() {
    let mut body = json!({"HostConfig": {"LogConfig": {"Type": "gcplogs"}, "Runtime": "kata"}});
    let removed = container::remove_unsupported(&mut body, &skep());
    assert!(removed[0].starts_with("log driver gcplogs") && removed[1].starts_with("runtime kata"), "{removed:?}");
    assert_eq!(body, json!({"HostConfig": {"LogConfig": {"Type": "local", "Config": {}}}}));
}

#[test]
fn containers_follow_those_that_they_need() {
    let [web, job, db] = [("web", json!(["/db:/web/db"])), ("job", Value::Null), ("db", Value::Null)]
        .map(|(name, links)| json!({"Id": name, "Name": format!("/{name}"), "HostConfig": {"Links": links}}));
    let sorted = container::in_order(&[&web, &job, &db], &DaemonNames::default());
    assert_eq!(sorted.iter().map(|container| &container["Id"]).collect::<Vec<_>>(), ["job", "db", "web"]);
}

#[test]
fn network_keeps_subnet_and_loses_assigned_values() {
    let inspected = json!({
        "Name": "mesh", "Driver": "overlay", "Scope": "swarm", "Attachable": true, "Internal": false, "EnableIPv4": true,
        "IPAM": {"Driver": "default", "Options": null, "Config": [{"Subnet": "10.1.0.0/24", "Gateway": "10.1.0.1"}]},
        "Options": {"com.docker.network.driver.overlay.vxlanid_list": "4097"}, "ConfigFrom": {"Network": ""}, "Labels": null,
    });
    let expected = json!({
        "Name": "mesh", "Driver": "overlay", "Attachable": true,
        "IPAM": {"Driver": "default", "Config": [{"Subnet": "10.1.0.0/24", "Gateway": "10.1.0.1"}]},
    });
    assert_eq!(objects::network(&inspected), expected);
    let mut automatic = expected.clone();
    automatic["IPAM"]["Config"] = json!([{"Subnet": "10.1.0.0/24"}]);
    assert_eq!(objects::network_like(&inspected, &automatic), automatic);
    assert_eq!(objects::network_like(&inspected, &expected), expected);
    assert!(objects::network_obstacle(&inspected, &skep()).unwrap().contains("swarm init"));
}

#[test]
fn network_with_addresses_of_another_one_is_reported_before_the_copy() {
    let network = |name: &str, subnet: &str| json!({"Name": name, "Driver": "bridge", "Scope": "local", "IPAM": {"Config": [{"Subnet": subnet}]}});
    let overlap = |one: &str, other: &str| {
        let skep = Inventory { networks: vec![network("bridge", other)], ..Inventory::default() };
        objects::network_overlap(&network("app", one), &skep)
    };
    let text = "its addresses are those of the network bridge in Skep (172.18.0.0/16): give that one others";
    assert!(overlap("172.18.5.0/24", "172.18.0.0/16").unwrap().starts_with(text));
    assert!(overlap("fd00:1::/64", "fd00::/16").is_some() && overlap("10.0.0.0/8", "0.0.0.0/0").is_some());
    assert_eq!(overlap("172.19.0.0/16", "172.18.0.0/16"), None);
    assert_eq!(overlap("::/0", "172.18.0.0/16"), None);
    assert_eq!(overlap("odd", "172.18.0.0/16"), None);
}

#[test]
fn plan_lists_missing_objects_and_obstacles() {
    let mut docker = docker();
    docker.secrets = vec![json!({"Spec": {"Name": "password"}})];
    docker.plugins = vec![json!({"Name": "rclone:latest"})];
    docker.services = vec![json!({"Spec": {"Name": "api"}})];
    let plan = ImportPlan::new(&docker, &skep(), false);
    assert_eq!(item(&plan, ImportKind::Image, "app:1").1, json!({"Id": "sha256:1", "Tags": ["busybox:latest", "app:1"]}));
    assert!(plan.items.iter().all(|item| item.status == Status::Missing), "{plan:?}");
    assert!(report::plan(&plan, &[], true).contains("will not run any more, because Docker is stopped:\n  service api\n"));
    let text = report::plan(&plan, &[], false);
    for line in [
        "  1 image: app:1\n  1 network: app\n  1 volume: data\n  2 containers: job, web\n",
        "  volume data: web\n",
        "  volume remote: its files belong to the plugin rclone",
        "  container web: setting StorageOpt=",
        "  secret password: needs a swarm",
        "  plugin rclone:latest: managed plugins are not supported",
        "  build cache: ",
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
}

#[test]
fn second_plan_finds_equal_and_different_objects() {
    let (docker, mut skep) = (docker(), skep());
    skep.images =
        vec![json!({"Id": "sha256:1", "RepoTags": ["busybox:latest"]}), json!({"Id": "sha256:2", "RepoTags": ["app:1"]})];
    skep.networks = docker.networks.clone();
    skep.volumes = vec![json!({"Name": "data", "Driver": "local", "Labels": {}})];
    skep.containers = docker.containers.clone();
    skep.containers[1]["Config"] = json!({"Tty": true});
    let plan = ImportPlan::new(&docker, &skep, false);
    let status = |kind, name| item(&plan, kind, name).0;
    assert_eq!(status(ImportKind::Image, "busybox:latest"), Status::Equal);
    assert_eq!(
        status(ImportKind::Image, "app:1"),
        Status::Different("the tag belongs to another image in Skep (2)".to_owned())
    );
    assert_eq!(status(ImportKind::Network, "app"), Status::Equal);
    assert_eq!(status(ImportKind::Volume, "data"), Status::Different("it differs in Labels".to_owned()));
    assert_eq!(status(ImportKind::Container, "web"), Status::Equal);
    assert_eq!(status(ImportKind::Container, "job"), Status::Different("it differs in Tty".to_owned()));
}

#[test]
fn services_need_a_swarm_their_secrets_and_permission_to_start() {
    let mut docker = docker();
    let secrets = json!([{"SecretID": "s1", "SecretName": "password"}]);
    let template = json!({"ContainerSpec": {"Secrets": secrets}, "Networks": [{"Target": "19f743a192623"}]});
    docker.services = vec![json!({"Spec": {"Name": "api", "TaskTemplate": template}})];
    let mut skep = skep();
    let reason = |skep: &Inventory, start| {
        let plan = ImportPlan::new(&docker, skep, start);
        plan.obstacles.iter().find(|obstacle| obstacle.object == "service api").map(|obstacle| obstacle.reason.clone())
    };
    assert!(reason(&skep, true).unwrap().contains("swarm init"));
    skep.info["Swarm"] = json!({"ControlAvailable": true});
    assert!(reason(&skep, true).unwrap().contains("secret password"));
    // A secret that can be read is created before the service.
    let mut readable = Inventory { services: docker.services.clone(), ..Inventory::default() };
    readable.secrets = vec![json!({"ID": "s1", "Spec": {"Name": "password"}}), json!({"ID": "s2", "Spec": {"Name": "idle"}})];
    let mounts = skep_archive::mounts::parse(b"1 1 0:1 /15wkhkx5784ouyay3u174ssie /a ro - tmpfs a ro");
    let place = secrets::in_mounts(mounts, "1").next().unwrap().1;
    readable.secret_places = Some([("s1".to_owned(), vec![place])].into());
    let plan = ImportPlan::new(&readable, &skep, true);
    assert_eq!(plan.status(ImportKind::Secret, "password"), Some(&Status::Missing));
    assert_eq!(plan.status(ImportKind::Service, "api"), Some(&Status::Missing));
    assert!(plan.obstacles[0].reason.contains("`skep secret create idle FILE`"), "{plan:?}");
    skep.secrets = vec![json!({"ID": "own", "Spec": {"Name": "password"}})];
    assert!(reason(&skep, false).unwrap().contains("--start"));
    assert_eq!(reason(&skep, true), None);
    let mut spec = item(&ImportPlan::new(&docker, &skep, true), ImportKind::Service, "api").1;
    objects::with_ids(&mut spec, &skep);
    assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretID"], "own");
    assert_eq!(spec["TaskTemplate"]["Networks"][0]["Target"], "app");
}

/// An export with a directory, a file with two names, and an unchanged file.
fn export(content: &str) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut add = |path: &str, kind: tar::EntryType, content: &str| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o755);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(content.len() as u64);
        if kind == tar::EntryType::Link {
            header.set_link_name("new/file").unwrap();
        }
        archive.append_data(&mut header, path, content.as_bytes()).unwrap();
    };
    add("etc/", tar::EntryType::Directory, "");
    add("etc/keep", tar::EntryType::Regular, "old");
    add("new/", tar::EntryType::Directory, "");
    add("new/file", tar::EntryType::Regular, content);
    add("new/other", tar::EntryType::Link, "");
    archive.into_inner().unwrap()
}

#[test]
fn writable_layer_contains_changes_and_markers_of_deleted_files() {
    let changes = json!([
        {"Path": "/etc/passwd", "Kind": 2}, {"Path": "/new", "Kind": 1}, {"Path": "/new/file", "Kind": 1},
        {"Path": "/new/other", "Kind": 1}, {"Path": "/data", "Kind": 1},
    ]);
    let changes = LayerChanges::read(&changes, &json!({"Mounts": [{"Destination": "/data"}]}));
    let mut out = Vec::new();
    let layer = extract(export("one").as_slice(), &changes, &mut out).unwrap();
    let mut archive = tar::Archive::new(out.as_slice());
    let entries = archive.entries().unwrap().map(|entry| {
        let mut entry = entry.unwrap();
        let mut content = String::new();
        entry.read_to_string(&mut content).unwrap();
        format!("{} {content}", entry.path().unwrap().display())
    });
    assert_eq!(entries.collect::<Vec<_>>(), ["etc ", "new ", "new/file one", "new/other ", "etc/.wh.passwd "]);
    let other = extract(export("two").as_slice(), &changes, std::io::sink()).unwrap();
    assert_eq!(WritableLayer::compare(&layer, &layer), None);
    let difference = "/new/file has other content or attributes, and 1 more difference";
    assert_eq!(WritableLayer::compare(&layer, &other).as_deref(), Some(difference));
}

#[test]
fn layer_with_link_to_unchanged_file_is_read_again() {
    let mut changes = LayerChanges::read(&json!([{"Path": "/new/other", "Kind": 1}]), &Value::Null);
    let layer = extract(export("one").as_slice(), &changes, std::io::sink()).unwrap();
    assert!(layer.complete(&mut changes));
    let layer = extract(export("one").as_slice(), &changes, std::io::sink()).unwrap();
    assert!(!layer.complete(&mut changes));
}

fn read_volume(path: &Path) -> std::io::Result<tree::FileTree> {
    tree::read(path, tree::DirectoryContent::Volume)
}

#[test]
fn volume_copy_keeps_links_and_continues() {
    let dir = tempfile::tempdir().unwrap();
    let [from, to] = ["docker", "skep/_data"].map(|name| dir.path().join(name));
    std::fs::create_dir_all(from.join("sub")).unwrap();
    std::fs::create_dir_all(&to).unwrap();
    std::fs::write(from.join("sub/file"), "text").unwrap();
    std::fs::hard_link(from.join("sub/file"), from.join("name")).unwrap();
    std::os::unix::fs::symlink("/etc", from.join("link")).unwrap();
    // The rest of an interrupted copy.
    std::fs::create_dir_all(copy::unfinished(&to).join("deleted/meanwhile")).unwrap();
    std::fs::write(copy::unfinished(&to).join("sub"), "a file in place of the directory").unwrap();
    copy::copy_volume(&from, &to).unwrap();
    assert_eq!(tree::compare(&read_volume(&from).unwrap(), &read_volume(&to).unwrap()), None);
    let inode = |name: &str| std::os::unix::fs::MetadataExt::ino(&std::fs::metadata(to.join(name)).unwrap());
    assert_eq!(inode("name"), inode("sub/file"));
    assert!(!Path::exists(&copy::unfinished(&to)));
    std::fs::write(to.join("name"), "TEXT").unwrap();
    std::fs::remove_file(to.join("link")).unwrap();
    let difference = tree::compare(&read_volume(&from).unwrap(), &read_volume(&to).unwrap()).unwrap();
    assert_eq!(difference, "/link is missing in Skep, and 2 more differences");
    assert!(copy::copy_volume(&from, &to).is_err(), "a volume with files was replaced");
}

#[test]
fn import_docker_is_a_command_beside_import() {
    static TREE: &[Command] = &[skep_cli::commands::image::IMPORT_CMD, super::DOCKER];
    let read = |line: &str| {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (command, path, used) = grammar::find(TREE, &words).unwrap();
        grammar::read::read(command, &path, &words[used..]).unwrap()
    };
    assert!(read("import docker --plan").on("plan"));
    assert_eq!(read("import ./docker name").arg(1), "name");
}
