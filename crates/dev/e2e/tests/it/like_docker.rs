//! Cases in which programs that were written for Docker rely on its exact behaviour: order of effects, statuses and texts.

use serde_json::json;
use skep_e2e::testbed::Testbed;

const HOST: &str = "manager";

#[test]
fn start_answers_after_the_program_was_executed() {
    let Some(bed) = Testbed::with_busybox() else { return };
    for round in 0..8 {
        // The limit stands for a busy host.
        let host = json!({"NanoCpus": 10_000_000, "Init": round % 2 == 1, "NetworkMode": "none"});
        let body = json!({"Image": "busybox", "Cmd": ["sleep", "61"], "HostConfig": host});
        bed.api(HOST, "POST", &format!("/containers/create?name=early{round}"), Some(&body)).expect("created");
        bed.api(HOST, "POST", &format!("/containers/early{round}/start"), None).expect("started");
        let top = bed.api(HOST, "GET", &format!("/containers/early{round}/top"), None).expect("it runs");
        assert!(top.to_string().contains("\"sleep 61\""), "round {round}: {top}");
    }
}

/// Builds a Dockerfile without BuildKit. `args` are separated by spaces.
fn classic_build(bed: &Testbed, dockerfile: &str, args: &str) -> skep_e2e::Run {
    let dir = bed.scratch().join("context");
    std::fs::create_dir_all(&dir).expect("created");
    std::fs::write(dir.join("Dockerfile"), dockerfile).expect("written");
    skep_e2e::Run::of(bed.command(HOST, &["build"]).env("DOCKER_BUILDKIT", "0").args(args.split_whitespace()).arg(dir))
}

#[test]
fn classic_build_names_a_missing_target() {
    let Some(bed) = Testbed::with_busybox() else { return };
    classic_build(&bed, "FROM busybox", "--target nosuch").fails("target stage \"nosuch\" could not be found");
}

#[test]
fn ancestor_filter_finds_images_that_only_add_settings() {
    let Some(bed) = Testbed::with_busybox() else { return };
    classic_build(&bed, "FROM busybox\nLABEL a=b", "-t child").ok();
    classic_build(&bed, "FROM child\nLABEL c=d", "-t grandchild").ok();
    for image in ["busybox", "child", "grandchild"] {
        bed.d(HOST, &format!("create --name {image} {image} true")).ok();
    }
    let listed = |image: &str| bed.d(HOST, &format!("ps -a --format {{{{.Names}}}} --filter ancestor={image}")).ok();
    assert_eq!(listed("busybox"), "grandchild\nchild\nbusybox");
    assert_eq!(listed("child"), "grandchild\nchild");
    assert_eq!(listed("grandchild"), "grandchild");
}

#[test]
fn reservation_above_the_limit_is_refused_on_every_kernel() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.d(HOST, "create -m 500m --memory-reservation 800m busybox true").fails("can not be less than memory reservation limit");
    bed.d(HOST, "create -m 500m --memory-reservation 400m busybox true").ok();
}

#[test]
fn classic_build_prefers_env_and_keeps_unused_arguments_out_of_the_history() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let dockerfile = "FROM busybox\nENV v=image\nARG v\nARG w\nRUN echo $v $w >/v\nARG late=default";
    classic_build(&bed, dockerfile, "-t args --build-arg v=argument --build-arg w=used --build-arg late=given").ok();
    assert_eq!(bed.d(HOST, "run --rm args cat /v").ok(), "image used");
    let history = bed.d(HOST, "history --no-trunc args").ok();
    assert!(history.contains("ARG late=default") && !history.contains("given"), "{history}");
}

#[test]
fn network_may_have_the_link_local_subnet() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.d(HOST, "network create --ipv6 --subnet fe80::/64 near").ok();
    let addresses = bed.d(HOST, "run --rm --network near busybox ip -6 addr show eth0").ok();
    assert!(addresses.contains("fe80::2/64"), "{addresses}");
}

#[test]
fn create_refuses_the_pid_namespace_of_a_missing_container() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let body = json!({"Image": "busybox", "Cmd": ["true"], "HostConfig": {"PidMode": "container:nosuch"}});
    assert_eq!(bed.refused(HOST, "POST", "/containers/create", Some(&body)), (400, "No such container: nosuch".to_owned()));
}

#[test]
fn image_list_and_session_refuse_invalid_requests() {
    use std::io::{BufRead, BufReader, Write};

    let Some(bed) = Testbed::with_busybox() else { return };
    let refusal = (400, "conflicting options: identity requires manifests=1".to_owned());
    assert_eq!(bed.refused(HOST, "GET", "/v1.54/images/json?identity=1", None), refusal);
    bed.api(HOST, "GET", "/v1.54/images/json?identity=1&manifests=1", None).expect("both are valid");
    bed.api(HOST, "GET", "/v1.53/images/json?identity=1", None).expect("this version has no such parameter");

    let mut stream = std::os::unix::net::UnixStream::connect(bed.host(HOST).socket(&bed.playground.place)).expect("connected");
    stream.write_all(b"POST /session HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: other\r\n\r\n").expect("sent");
    let status = BufReader::new(stream).lines().next().expect("an answer").expect("text");
    assert_eq!(status, "HTTP/1.1 400 Bad Request");
}

#[test]
fn only_the_first_value_of_a_plugins_response_counts() {
    use std::io::{BufRead, BufReader, Write};

    if !skep_testkit::has_root() || !skep_e2e::is_isolated() {
        return;
    }
    std::fs::create_dir_all(skep_e2e::plugin::SOCKETS).expect("a directory");
    let Some(bed) = Testbed::with_busybox() else { return };
    let name = format!("twice-{}", std::process::id());
    let socket = format!("/run/docker/plugins/{name}.sock");
    let listener = std::os::unix::net::UnixListener::bind(&socket).expect("bound");
    std::thread::spawn(move || {
        let mut exists = false;
        for mut stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request = lines.next().unwrap_or_default();
            lines.find(String::is_empty);
            exists |= request.contains("VolumeDriver.Create");
            let body = match request.split(' ').nth(1) {
                Some("/Plugin.Activate") => r#"{"Implements": ["VolumeDriver"]}"#,
                Some("/VolumeDriver.Get") if exists => r#"{"Volume": {"Name": "x"}}"#,
                Some("/VolumeDriver.Get") => r#"{"Err": "no such volume"} {"Volume": null}"#,
                _ => "{}",
            };
            let _ = write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            // Closing with unread input would reset the connection.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    let created = bed.d(HOST, &format!("volume create -d {name} x"));
    std::fs::remove_file(socket).expect("removed");
    assert_eq!(created.ok(), "x");
}

#[test]
fn info_counts_open_files_and_lists_no_empty_directory() {
    if let Some(why) = skep_e2e::missing() {
        return skep_testkit::skip(why);
    }
    let bed = Testbed::bare(1, &["--cdi-spec-dir=".to_owned()]);
    let info = bed.api(HOST, "GET", "/info", None).expect("an answer");
    assert!(info["NFd"].as_u64() > Some(3), "{}", info["NFd"]);
    assert_eq!(info["CDISpecDirs"], json!([]));
}

#[test]
fn daemon_accepts_the_storage_option_without_effect() {
    let file = std::env::temp_dir().join(format!("skep-storage-{}.json", std::process::id()));
    let validate = |options: &[&str]| {
        std::fs::write(&file, json!({"storage-opts": options}).to_string()).expect("written");
        let mut daemon = std::process::Command::new(skep_e2e::testbed::binary());
        let run = skep_e2e::Run::of(daemon.args(["daemon", "--validate", "--config-file"]).arg(&file));
        std::fs::remove_file(&file).expect("removed");
        run
    };
    validate(&["overlay2.override_kernel_check=true"]).ok();
    validate(&["overlay2.override_kernel_check=true", "overlay2.size=1G"]).fails("there are no quotas");
}

#[test]
fn shim_has_a_name_in_the_list_of_processes() {
    let Some(bed) = Testbed::with_busybox() else { return };
    assert_eq!(
        bed.docker(HOST, &["run", "--rm", "--pid=host", "busybox", "sh", "-c", "cat /proc/$PPID/comm"]).ok(),
        "skep-shim"
    );
}

#[test]
fn container_without_a_limit_gets_a_share_of_the_hosts_processes() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.d(HOST, "run -d --name box --cgroupns private busybox sleep 600").ok();
    let inside = |script: &str| bed.docker(HOST, &["exec", "box", "sh", "-c", script]).ok();
    let limit = || inside("cd /sys/fs/cgroup; cat pids.max 2>/dev/null || cat pids/pids.max");
    // On recent kernels, a container's PID namespace has a `pid_max` of its own.
    let setting = |name: &str| std::fs::read_to_string(format!("/proc/sys/kernel/{name}")).expect("a setting");
    let number = |name: &str| setting(name).trim().parse::<u64>().expect("a number");
    let of_host = number("pid_max").min(number("threads-max"));
    assert_eq!(limit(), (of_host * 15 / 100).to_string());
    bed.d(HOST, "update --cpu-shares 512 box").ok();
    assert_eq!(bed.api(HOST, "GET", "/containers/box/json", None).expect("exists")["HostConfig"]["PidsLimit"], json!(null));
    bed.d(HOST, "update --pids-limit -1 box").ok();
    assert_eq!(limit(), "max");
}

/// Serves a text on the test's network, and 404 for `/missing`. Returns the URL without a path.
fn serve(bed: &Testbed, text: &'static str) -> String {
    use std::io::{BufRead, BufReader, Write};

    let listener = std::net::TcpListener::bind((bed.playground.place.machine(), 0)).expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head: String =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let status = if head.contains("/missing") { "404 Not Found" } else { "200 OK" };
            let _ = write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{text}", text.len());
        }
    });
    url
}

#[test]
fn classic_build_has_the_cache_rules_of_docker() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let id = |lines: &str, args: &str| classic_build(&bed, &format!("FROM busybox\n{lines}"), &format!("-q {args}")).ok();
    let [first, second] = [(); 2].map(|()| id("ENV a=b", "--no-cache"));
    assert_ne!(first, second);
    assert_eq!(id("ENV a=b", ""), second);
    assert_eq!(id("EXPOSE 80 81", ""), id("EXPOSE 81 80", ""));
    let added = |text, name: &str| id(&format!("ADD {}/{name} /to/", serve(&bed, text)), "");
    let one = added("one", "a");
    assert_eq!(added("one", "a"), one);
    assert_ne!(added("two", "a"), one);
    assert_eq!(bed.d(HOST, &format!("run --rm {} ls /to", added("one", "b"))).ok(), "b");
    let hits = |dockerfile: &str| [(); 2].map(|()| classic_build(&bed, dockerfile, "").ok().matches("Using cache").count());
    assert_eq!(hits("FROM busybox\nWORKDIR /"), [0, 1]);
    assert_eq!(hits("FROM busybox\nADD Dockerfile /\nFROM busybox\nADD Dockerfile /"), [1, 2]);
}

#[test]
fn mount_on_another_kind_of_file_names_the_path() {
    let Some(bed) = Testbed::with_busybox() else { return };
    classic_build(&bed, "FROM busybox\nRUN touch /f\nVOLUME /f", "").fails("file exists /f");
    classic_build(&bed, "FROM busybox\nRUN touch /f", "-t file").ok();
    let file = format!("{}/context/Dockerfile:/tmp", bed.scratch().display());
    for (mount, text) in [("/f", "cannot mount a directory on /f"), (&file, "cannot mount a file on /tmp")] {
        let run = bed.d(HOST, &format!("run --rm -v {mount} file true"));
        assert!(run.code != 0 && run.err.contains(text), "{run:?}");
    }
}

#[test]
fn container_joins_a_network_beside_a_link_that_is_down() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |line: &str| bed.d(HOST, line).ok();
    d("network create a");
    d("network create b");
    d("network create --internal c");
    d("run -d --name box --cap-add NET_ADMIN --network a busybox sleep 600");
    d("network connect b box");
    d("exec box ip link set eth1 down");
    d("network disconnect a box");
    d("network connect c box");
    d("network connect a box");
    assert!(d("exec box ip route").contains("default via"));
}

#[test]
fn network_without_a_gateway_gives_both_addresses_to_containers() {
    let Some(bed) = Testbed::with_busybox() else { return };
    for (net, option) in [(0, "inhibit_ipv4=true"), (2, "gateway_mode_ipv4=isolated")] {
        bed.d(
            HOST,
            &format!("network create --internal --subnet 192.0.2.{net}/31 -o com.docker.network.bridge.{option} n{net}"),
        )
        .ok();
        bed.d(HOST, &format!("run -d --name first{net} --network n{net} busybox sleep 600")).ok();
        bed.d(HOST, &format!("run --rm --network n{net} busybox ping -c 1 192.0.2.{net}")).ok();
    }
}

#[test]
fn bridge_of_the_user_keeps_its_link_local_gateway() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let ns = skep_playground::lan::netns_path(&bed.playground.place, HOST);
    let script = "ip link add mine type bridge && ip addr add fe80:1::88/64 dev mine";
    skep_e2e::Run::of(std::process::Command::new("nsenter").arg(format!("--net={}", ns.display())).args(["sh", "-c", script]))
        .ok();
    bed.d(HOST, "network create --ipv6 -o com.docker.network.bridge.name=mine mine").ok();
    assert_eq!(get(&bed, "/networks/mine")["IPAM"]["Config"][1], json!({"Subnet": "fe80:1::/64", "Gateway": "fe80:1::88"}));
}

fn get(bed: &Testbed, path: &str) -> serde_json::Value {
    bed.api(HOST, "GET", path, None).expect("an answer")
}

#[test]
fn missing_objects_have_the_status_404() {
    let Some(bed) = Testbed::with_busybox() else { return };
    assert_eq!(bed.refused(HOST, "POST", &format!("/images/create?fromSrc={}/missing", serve(&bed, "")), None).0, 404);
    let body = json!({"Image": "busybox", "Cmd": ["true"], "Volumes": {"/v": {}}, "HostConfig": {"VolumeDriver": "nosuch"}});
    assert_eq!(bed.refused(HOST, "POST", "/containers/create", Some(&body)).0, 404);
    let mut curl = std::process::Command::new("curl");
    curl.args(["-s", "-XPOST", "-w%{http_code}", "http://d/containers/nosuch/attach", "--unix-socket"]);
    assert_eq!(
        skep_e2e::Run::of(curl.arg(bed.host(HOST).socket(&bed.playground.place))).ok(),
        "No such container: nosuch\r\n404"
    );
}

#[test]
fn networks_show_the_fields_of_docker() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.d(HOST, "network create --ipam-driver null bare").ok();
    assert_eq!(get(&bed, "/networks/bare")["IPAM"]["Config"], json!([{"Subnet": "0.0.0.0/0"}]));
    bed.d(HOST, "network create --ipv6 -o com.docker.network.bridge.gateway_mode_ipv4=routed mixed").ok();
    bed.d(HOST, "run -d --name box --network mixed -p 8080:80 busybox sleep 600").ok();
    assert_eq!(
        get(&bed, "/containers/box/json")["NetworkSettings"]["Ports"]["80/tcp"][0],
        json!({"HostIp": "::", "HostPort": "8080"})
    );
    bed.form(1);
    bed.d(HOST, "network create -d overlay --ipam-opt a=b wide").ok();
    assert_eq!(get(&bed, "/networks/wide")["IPAM"]["Options"], json!({"a": "b", "com.docker.network.ipam.serial": "true"}));
}

/// Starts a swarm with one manager and a busybox image.
fn swarm(hosts: u8, flags: &[String]) -> Option<Testbed> {
    if let Some(why) = skep_e2e::missing() {
        skep_testkit::skip(why);
        return None;
    }
    let bed = Testbed::bare(hosts, flags);
    bed.load(skep_testkit::images::archive(&skep_testkit::images::busybox()?, "busybox:latest"));
    bed.form_with_defaults(1);
    Some(bed)
}

#[test]
fn service_shows_only_the_parts_that_were_sent() {
    let Some(bed) = swarm(1, &["--init".to_owned()]) else { return };
    let container = json!({"Image": "busybox", "Args": ["sleep", "600"], "Isolation": "default"});
    let restart = json!({"Condition": "any", "MaxAttempts": 0});
    let task = json!({"ContainerSpec": container, "RestartPolicy": restart, "ForceUpdate": 0, "Runtime": "container"});
    let sent = json!({"Name": "a", "Labels": {}, "TaskTemplate": task, "Mode": {"Replicated": {"Replicas": 1}}});
    bed.api(HOST, "POST", "/services/create", Some(&sent)).expect("created");
    let tasks = bed.await_running(HOST, "a", 1);
    assert_eq!(get(&bed, "/services/a")["Spec"], sent);
    assert_eq!(get(&bed, &format!("/containers/{}/json", tasks[0].container))["HostConfig"]["Init"], json!(null));
    assert_ne!(bed.d(HOST, &format!("exec {} cat /proc/1/comm", tasks[0].container)).ok(), "sleep");

    let mut explicit = sent;
    explicit["EndpointSpec"] = json!({"Mode": "vip"});
    explicit["TaskTemplate"]["Resources"] = json!({"Limits": {}});
    let full = get(&bed, "/services/a?insertDefaults=true");
    assert_eq!(full["Spec"]["EndpointSpec"], explicit["EndpointSpec"]);
    bed.api(HOST, "POST", &format!("/services/a/update?version={}", full["Version"]["Index"]), Some(&explicit))
        .expect("updated");
    assert_eq!(get(&bed, "/services/a")["Spec"], explicit);
    assert_eq!(bed.running(HOST, "a"), tasks);
}

#[test]
fn tasks_of_a_lost_node_do_not_count_as_running() {
    let Some(bed) = swarm(2, &[]) else { return };
    bed.d(HOST, "service create -d --name a --no-resolve-image --mode global busybox sleep 600").ok();
    bed.await_running(HOST, "a", 2);
    bed.power_off("worker1");
    skep_e2e::wait("an orphaned task", || {
        let states = bed.d(HOST, "service ps a --format {{.CurrentState}}").ok();
        skep_e2e::that(states.matches("Running").count() == 1 && states.contains("Orphaned"), states)
    });
}

#[test]
fn swarm_names_the_field_that_it_cannot_apply() {
    let Some(bed) = swarm(1, &[]) else { return };
    bed.api(HOST, "POST", "/secrets/create", Some(&json!({"Name": "s", "Data": "eA=="}))).expect("created");
    let path = format!("/secrets/s/update?version={}", get(&bed, "/secrets/s")["Version"]["Index"]);
    let (status, text) = bed.refused(HOST, "POST", &path, Some(&json!({"Labels": {"a": "b"}})));
    assert!(status == 400 && text.contains("Name is missing"), "{status} {text}");
    for (option, value) in [
        ("--data-path-port", "5789"),
        ("--default-addr-pool", "10.9.0.0/16"),
        ("--availability", "drain"),
        ("--autolock", "true"),
        ("--listen-addr", "0.0.0.0:2400"),
    ] {
        bed.d(HOST, &format!("swarm init --force-new-cluster {option}={value}")).fails(option);
    }
    bed.d(HOST, "swarm init --force-new-cluster --data-path-port 4789").ok();
}
