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

    let Some(bed) = Testbed::with_busybox() else { return };
    let name = format!("twice-{}", std::process::id());
    let socket = format!("/run/docker/plugins/{name}.sock");
    std::fs::create_dir_all("/run/docker/plugins").expect("created");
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
    if skep_e2e::missing().is_some() {
        return;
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

/// Runs a command of `nft` on a host.
fn nft(bed: &Testbed, host: &str, command: &str) {
    let ns = skep_playground::lan::netns_path(&bed.playground.place, host);
    skep_e2e::Run::of(std::process::Command::new("nsenter").arg(format!("--net={}", ns.display())).args(["nft", command])).ok();
}

/// Waits until the doctor ends with an exit code and prints a text.
fn doctor_says(bed: &Testbed, code: i32, text: &str) {
    skep_e2e::wait(&format!("the doctor to say {text:?}"), || {
        let run = bed.skep(HOST, &["network", "doctor"]);
        skep_e2e::that(run.code == code && run.out.contains(text), format!("{}{}", run.out, run.err))
    });
}

#[test]
fn doctor_finds_a_firewall_that_blocks_encrypted_networks() {
    if skep_e2e::missing().is_some() {
        return;
    }
    let Some(busybox) = skep_testkit::images::busybox() else { return };
    if std::process::Command::new("nft").arg("--version").output().is_err() {
        return skep_testkit::skip("needs nft");
    }
    let bed = Testbed::swarm(2, 1);
    bed.load(skep_testkit::images::archive(&busybox, "busybox:latest"));
    bed.d(HOST, "network create -d overlay --attachable --opt encrypted secret").ok();
    bed.d("worker1", "run -d --name far --network secret busybox sleep 600").ok();
    bed.d(HOST, "run -d --name near --network secret busybox sleep 600").ok();
    let works = "containers on encrypted networks answer through UDP port 4790";
    doctor_says(&bed, 0, works);
    let chain = "type filter hook input priority 0; policy drop; iifname lo accept; ct state established,related accept; \
                 tcp dport { 2377, 7946 } accept; udp dport 4789 accept;";
    nft(&bed, "worker1", &format!("table inet host {{ chain input {{ {chain} }}; }}"));
    let fault = "FAULT  to worker1: containers on encrypted networks do not answer. Allow UDP port 4790 between the nodes, and on \
                 both hosts UDP port 4791 on the link skwg";
    doctor_says(&bed, 1, fault);
    nft(&bed, "worker1", "add rule inet host input udp dport 4790 accept");
    doctor_says(&bed, 1, fault);
    nft(&bed, "worker1", "add rule inet host input iifname skwg udp dport 4791 accept");
    doctor_says(&bed, 0, works);
    bed.d(HOST, "exec near ping -c 1 far").ok();
}

#[test]
fn doctor_prints_commands_of_iptables_for_its_chain() {
    let Some(bed) = Testbed::with_busybox() else { return };
    if std::process::Command::new("nft").arg("--version").output().is_err() {
        return skep_testkit::skip("needs nft");
    }
    nft(&bed, HOST, "add table ip filter; add chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }");
    doctor_says(
        &bed,
        1,
        "iptables -I FORWARD 2 -m conntrack --ctstate DNAT,RELATED,ESTABLISHED -j ACCEPT; iptables -I FORWARD 2 -i ",
    );
}
