//! Settings of standalone containers in services, and ports on one address, verified from inside the containers.

use serde_json::{Value, json};
use skep_e2e::client::Client;
use skep_e2e::testbed::{Live, Testbed};
use skep_e2e::{that, wait, web};
use skep_testkit::images;

use crate::swarm::needs;

fn swarm() -> Testbed {
    let bed = Testbed::swarm(1, 1);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:1.28"));
    bed
}

fn skep(bed: &Testbed, line: &str) {
    let _ = bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>()).ok();
}

fn docker(bed: &Testbed, line: &str) {
    let _ = Client::Docker.run(bed, "manager", &line.split_whitespace().collect::<Vec<_>>()).ok();
}

fn inside(bed: &Testbed, task: &Live, script: &str) -> String {
    bed.docker("manager", &["exec", &task.container, "sh", "-c", script]).ok()
}

fn spec(bed: &Testbed, service: &str) -> Value {
    bed.api("manager", "GET", &format!("/services/{service}"), None).expect("the service exists")["Spec"].clone()
}

/// Waits until another task runs in the place of this one.
fn replacement(bed: &Testbed, service: &str, old: &Live) -> Live {
    wait("the next task", || {
        bed.running("manager", service).into_iter().find(|task| task.id != old.id).ok_or("none".to_owned())
    })
}

/// Prints the size of `/dev/shm` in KiB.
const SHM: &str = "df -k /dev/shm | tail -n 1 | tr -s ' ' | cut -d ' ' -f 2";

#[test]
fn host_settings_take_effect_and_survive_updates_by_docker() {
    needs!();
    let bed = swarm();
    let flags = "--shm-size 7m --device /dev/loop-control:/dev/made --cpuset-cpus 0 --security-opt no-new-privileges";
    skep(
        &bed,
        &format!("service create -d --name db --stop-grace-period 0s --no-resolve-image {flags} busybox:1.28 sleep 100000"),
    );
    let sent = json!({
        "ShmSize": 7 << 20, "CpusetCpus": "0", "SecurityOpt": ["no-new-privileges"],
        "Devices": [{"PathOnHost": "/dev/loop-control", "PathInContainer": "/dev/made", "CgroupPermissions": "rwm"}],
    });
    let settings = || spec(&bed, "db")["TaskTemplate"]["ContainerSpec"]["HostConfig"].clone();
    assert_eq!(settings(), sent);
    let first = bed.await_running("manager", "db", 1).remove(0);
    assert_eq!(inside(&bed, &first, SHM), "7168");
    assert_eq!(inside(&bed, &first, "stat -c %t:%T /dev/made"), "a:ed");
    assert_eq!(inside(&bed, &first, "grep Cpus_allowed_list /proc/1/status"), "Cpus_allowed_list:\t0");
    assert_eq!(inside(&bed, &first, "grep NoNewPrivs /proc/1/status"), "NoNewPrivs:\t1");

    // Docker's client sends the spec back without the field.
    docker(&bed, "service update -d --env-add A=b db");
    assert_eq!(settings(), sent);
    let second = replacement(&bed, "db", &first);
    assert_eq!(inside(&bed, &second, SHM), "7168");

    skep(&bed, "service update -d --shm-size 0 --device= --cpuset-cpus= --security-opt= --privileged db");
    assert_eq!(settings(), json!({"Privileged": true}));
    let third = replacement(&bed, "db", &second);
    assert_eq!(inside(&bed, &third, SHM), "65536");
    assert_eq!(inside(&bed, &third, "test ! -e /dev/made && : < /dev/loop-control && echo opened"), "opened");
    skep(&bed, "service update -d --privileged=false db");
    assert_eq!(settings(), Value::Null);
}

#[test]
fn host_settings_of_the_api_isolate_a_task_or_are_refused() {
    needs!();
    let bed = swarm();
    let service = |settings: Value| {
        let container =
            json!({"Image": "busybox:1.28", "Args": ["sleep", "100000"], "StopGracePeriod": 0, "HostConfig": settings});
        json!({"Name": "alone", "TaskTemplate": {"ContainerSpec": container}})
    };
    for (settings, text) in [
        (json!({"Binds": ["/srv:/srv"]}), "services do not support the field Binds"),
        (json!({"CpuPeriod": 5}), "CPU cfs period can not be less than 1ms"),
    ] {
        let (status, message) = bed.refused("manager", "POST", "/services/create", Some(&service(settings)));
        assert!(status == 400 && message.contains(text), "{status}: {message}");
    }
    let alone = service(json!({"NetworkMode": "none", "Domainname": "example.org"}));
    bed.api("manager", "POST", "/services/create", Some(&alone)).expect("created");
    let task = bed.await_running("manager", "alone", 1).remove(0);
    assert_eq!(inside(&bed, &task, "cat /proc/sys/kernel/domainname"), "example.org");
    let interfaces = inside(&bed, &task, "cat /proc/net/dev");
    assert!(interfaces.contains("lo:") && !interfaces.contains("eth0"), "{interfaces}");
}

#[test]
fn host_port_stays_on_loopback_after_an_update_by_docker() {
    needs!();
    let bed = swarm();
    bed.load_demo("ws:1.0", "1.0");
    skep(&bed, "network create -d overlay back");
    let options = "--network back --stop-grace-period 0s --no-resolve-image";
    let port = "published=8090,target=8000,mode=host";
    skep(&bed, &format!("service create -d --name web {options} --publish {port},host_ip=127.0.0.1 ws:1.0"));
    let outside = bed.address("manager");
    let check = || {
        wait("the port on loopback", || {
            let got = bed.d("manager", "run --rm --network host busybox:1.28 wget -q -O - http://127.0.0.1:8090/");
            that(got.code == 0, got.err)
        });
        assert!(web::get(&outside, 8090).is_err(), "the port is open to other hosts");
    };
    let first = bed.await_running("manager", "web", 1).remove(0);
    check();
    docker(&bed, "service update -d --env-add A=b web");
    assert_eq!(spec(&bed, "web")["EndpointSpec"]["Ports"][0]["HostIP"], "127.0.0.1");
    replacement(&bed, "web", &first);
    check();
    skep(&bed, &format!("service update -d --publish-rm 8000 --publish-add {port} web"));
    wait("the port on all addresses", || web::get(&outside, 8090));
}
