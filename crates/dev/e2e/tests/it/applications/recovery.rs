//! `skep recover` and `skep stack restore`: stacks come back from their backups.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::registry::Registry;
use skep_testkit::skip;

use super::Project;
use crate::swarm::authority::{Authority, curl};
use crate::swarm::needs;

const SHOP: &str = "services:
  db: {<<: *idle, volumes: ['./data:/d'], secrets: [password], healthcheck: {test: 'test -e /d/rows', interval: 200ms}}
  migrate: {<<: *idle, command: 'nslookup db', restart: 'no', depends_on: {db: {condition: service_healthy}}}
  web:
    build: .
    command: httpd -f -h /www
    stop_signal: KILL
    logging: {driver: syslog, options: {syslog-address: 'udp://127.0.0.1:5514'}}
    volumes: ['uploads:/u', './web.conf:/web.conf:ro']
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {labels: {skep.host: app.test, skep.host.port: '80'}, update_config: {monitor: 1s}}
  mail: {<<: *idle, command: 'true', deploy: {mode: replicated-job, labels: {skep.schedule: every 5s}}}
volumes: {uploads: {}}
secrets: {password: {file: ./password}}";

/// Returns all files below a directory.
fn tree(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    let of = |path: PathBuf| if path.is_dir() { tree(&path) } else { [(path.clone(), fs::read(path).expect("a file"))].into() };
    paths.flat_map(of).collect()
}

impl Project {
    pub(super) fn await_target(&self, host: &str) {
        self.bed.await_text(host, "skep swarm status", "is up to date (");
    }

    fn deploy_page(&self, text: &str) {
        self.write("Dockerfile", &format!("FROM busybox:1.28\nRUN mkdir /www && echo {text} > /www/index.html"));
        let _ = self.up(SHOP, "").ok();
    }
}

#[test]
fn target_and_key_file_bring_everything_back_and_a_rehearsal_writes_nothing() {
    needs!();
    let bed = Testbed::bare(2, &[]);
    let _ = bed.d("manager", &format!("swarm init --advertise-addr {}", bed.address("manager"))).ok();
    let Some(authority) = Authority::start(&bed, &bed.address("manager")) else { return skip("needs pebble") };
    authority.choose(&bed, &[]);
    let root = authority.fetch_root();
    let image = skep_testkit::images::archive(&skep_testkit::images::busybox().expect("busybox"), "busybox:1.28");
    bed.load_on("manager", image);
    let shop = Project { directory: bed.disk().join("shop"), bed };
    let await_page = |host: &str, text: &str| {
        let address = format!("app.test:443:{}", shop.bed.address(host));
        wait(text, || {
            that(curl(&["--cacert", &root, "--resolve", &address, "https://app.test"]).out.trim() == text, "no page")
        });
    };
    [("data/rows", "orders"), ("password", "hidden"), ("web.conf", "settings")]
        .iter()
        .for_each(|(name, text)| shop.write(name, text));
    let _ = shop.protect();
    shop.deploy_page("first");
    shop.deploy_page("second");
    await_page("manager", "second");
    let _ = shop.inside("shop_web", "echo picture > /u/file").ok();
    shop.await_why("the last one is from");
    let _ = shop.skep("volume backup shop_uploads").ok();
    shop.await_target("manager");
    shop.skep("recover --rehearse --yes").fails("a rehearsal would stop the backups");

    // Workers get only this key.
    let read = "grep -v STACKS_KEY {0}/skep-recovery.key > {0}/worker.key; skep volume backups --key {0}/worker.key skep.swarm";
    shop.bed.sh("manager", &read.replace("{0}", &shop.directory.display().to_string())).fails("made with another key");

    let key = shop.bed.disk().join("skep-recovery.key");
    fs::rename(shop.directory.join("skep-recovery.key"), &key).expect("moved");
    shop.bed.power_off("manager");
    fs::remove_dir_all(&shop.directory).expect("deleted");
    let target = shop.bed.scratch().join("target");
    let before = tree(&target);
    let new = |line: &str| shop.bed.sh("worker1", line);
    let recover = |options: &str| -> Run { new(&format!("skep recover --key {} {options}", key.display())) };
    recover("--yes").fails("add --replace");
    recover("--rehearse").fails("add --yes");
    assert_eq!(new("skep info -f {{.Swarm.LocalNodeState}}").ok(), "inactive");
    let rehearsal = recover("--rehearse --yes").ok();
    assert!(rehearsal.contains("The rehearsal has succeeded") && !rehearsal.contains("WARNING"), "{rehearsal}");
    await_page("worker1", "second");
    assert_eq!(new("skep service exec shop_db cat /d/rows /run/secrets/password").ok(), "ordershidden");
    assert_eq!(new("skep service exec shop_web cat /web.conf /u/file").ok(), "settingspicture");
    assert!(!shop.directory.exists());
    assert_eq!(new("skep inspect -f {{.HostConfig.LogConfig.Type}} $(skep ps -qf name=shop_web)").ok(), "json-file");
    let outside = std::net::TcpListener::bind((shop.bed.playground.place.machine(), 0)).expect("a port");
    outside.set_nonblocking(true).expect("set");
    let is_reached_by = |service: &str| {
        let address = outside.local_addr().expect("bound");
        let _ = new(&format!("skep service exec {service} timeout 2 nc {} {}", address.ip(), address.port()));
        outside.accept().is_ok()
    };
    assert!(!is_reached_by("shop_web") && !is_reached_by("shop_db"));
    assert!(recover("--rehearse --yes").ok().contains("This swarm has all services"));
    let next_run = || new("skep service inspect -f {{.Schedule.NextRun}} shop_mail").ok();
    let planned = next_run();
    wait("the time of the job", || that(next_run() != planned, "not yet"));
    assert_eq!(new("skep service ps -q shop_mail").ok(), "");
    assert!(tree(&target) == before);

    let _ = new("skep service exec shop_db sh -c 'echo test > /d/rows'").ok();
    recover("--replace --yes").fails("this swarm is a rehearsal");
    let _ = new("skep swarm leave --force && skep volume prune --all --force").ok();
    let _ = recover("--replace --yes").ok();
    assert!(is_reached_by("shop_web"));
    assert_eq!(new("skep service exec shop_db cat /d/rows").ok(), "orders");
    assert_eq!(shop.rows(), "orders");
    new("skep stack restore shop").fails("shop_uploads on worker1 gets the files of");
    wait("the job", || that(!new("skep service ps -q shop_mail").ok().is_empty(), "no task"));
    shop.bed.await_text("worker1", "skep why shop_db", "the last one is from");
    let first = new("skep stack history -q shop | tail -1").ok();
    let _ = new(&format!("skep stack rollback --wait shop {first}")).ok();
    await_page("worker1", "first");
    let after = tree(&target);
    assert!(before.keys().filter(|path| path.to_string_lossy().contains("/backups/")).all(|path| after.contains_key(path)));
}

#[test]
fn recovery_needs_no_registry_brings_the_keys_back_and_stops_the_former_swarm() {
    needs!();
    let bed = Testbed::bare_with(2, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    let _ = bed.d("manager", &format!("swarm init --advertise-addr {}", bed.address("manager"))).ok();
    let address = format!("{}:5000", bed.playground.place.machine());
    let start = |name| Registry::start(&bed.playground.place.data.join(name), address.parse().expect("an address"));
    let Some(registry) = start("registry") else { return skip("needs docker-registry") };
    bed.load_on("manager", skep_testkit::images::archive(&skep_testkit::images::busybox().expect("busybox"), "busybox:1.28"));
    let empty = bed.playground.place.data.join("empty");
    let shop = Project { directory: bed.disk().join("shop"), bed };
    shop.write("app/Dockerfile", "FROM busybox:1.28\nENV VENDOR=1");
    let id = shop.skep(&format!("build -q -t {address}/db app")).ok();
    let _ = (shop.skep(&format!("push {address}/db")).ok(), shop.skep(&format!("image rm {id}")).ok(), shop.protect());
    let db = format!("{{<<: *idle, image: '{address}/db', pull_policy: missing, volumes: ['data:/d']}}");
    let _ = shop.up(&format!("services: {{db: {db}}}\nvolumes: {{data: {{}}}}"), "").ok();
    let key = shop.directory.join("pipeline").display().to_string();
    let _ = shop
        .bed
        .sh("manager", &format!("ssh-keygen -qt ed25519 -N '' -C pipeline -f {key} && skep stack key add shop {key}.pub"))
        .ok();
    let _ = (shop.inside("shop_db", "echo orders > /d/rows").ok(), shop.skep("volume backup shop_data").ok());
    shop.await_target("manager");
    drop(registry);
    let _registry = Registry::start(&empty, address.parse().expect("an address"));
    shop.bed.power_off("manager");

    let new = |line: &str| shop.bed.sh("worker1", line);
    let _ = new(&format!("skep recover --key {}/skep-recovery.key --replace --yes", shop.directory.display())).ok();
    assert_eq!(new("skep service exec shop_db sh -c 'echo $VENDOR $(cat /d/rows)'").ok(), "1 orders");
    assert!(new("skep stack key ls").ok().contains("pipeline"));
    shop.await_target("worker1");

    shop.bed.power_on("manager");
    wait("the former swarm", || that(shop.inside("shop_db", "echo stale > /d/rows").code == 0, "no task"));
    shop.skep("volume backup shop_data").fails("has replaced this swarm");
    let _ = new("skep volume backup shop_data").ok();
}

#[test]
fn stack_returns_to_its_backups_with_their_version() {
    needs!();
    let shop = Project::on(2);
    let file = "services:
  db: {<<: *idle, volumes: ['./data:/d'], environment: {VERSION: old}}
  web: {<<: *idle, volumes: ['uploads:/u']}
volumes: {uploads: {}}";
    shop.write("data/rows", "1");
    let _ = shop.up(file, "").ok();
    shop.skep("stack restore shop").fails("none of its volumes has scheduled backups");
    let _ = shop.inside("shop_web", "echo 1 > /u/file").ok();
    let _ = shop.protect();
    shop.await_why("the last one is from");
    shop.bed.await_text("manager", "skep why shop_web", "the last one is from");
    let _ = (shop.inside("shop_db", "echo 2 > /d/rows").ok(), shop.inside("shop_web", "echo 2 > /u/file").ok());
    // Backups have whole seconds.
    let _ = shop.bed.sh("manager", "sleep 1").ok();
    let next = file.replace("old", "new").replace("  web:", "  later:").replace("uploads", "extra");
    let _ = shop.up(&next, "--yes").ok();
    shop.bed.await_text("manager", "skep why shop_later", "the last one is from");
    shop.skep("stack restore shop").fails("shop_later was added later, and is removed");
    let _ = shop.skep("stack restore --yes shop").ok();
    assert_eq!(shop.inside("shop_db", "cat /d/rows; echo $VERSION").ok(), "1old");
    assert_eq!(shop.inside("shop_web", "cat /u/file").ok(), "1");

    let origin =
        shop.skep("volume backups --format {{.Origin}} shop_uploads").ok().lines().next().expect("a backup").to_owned();
    let with_origin = |text: &str| shop.skep(&format!("stack restore --origin {text} shop"));
    let unnamed = with_origin(&origin);
    assert!(unnamed.code == 125 && unnamed.shows("VOLUME=ORIGIN"), "{unnamed:?}");
    with_origin(&format!("other={origin}")).fails("not a volume of shop");
    with_origin(&format!("{}={origin}", shop.volume())).fails(&format!("with origin {origin}, only"));
    with_origin(&format!("shop_uploads={origin}")).fails("shop is stopped meanwhile");

    // A stack that was removed with its data. Until the next backup, the history ends with the files from before the restore.
    for volume in [shop.volume().as_str(), "shop_uploads"] {
        let _ = shop.skep(&format!("volume backup {volume}")).ok();
    }
    shop.await_target("manager");
    let time = shop.bed.sh("manager", "date +%FT%T; sleep 1").ok();
    let directory = shop.volume();
    for (removed, is_created_again) in [(&[&directory, "shop_uploads"][..], false), (&[], false), (&[], true)] {
        let _ = shop.skep("down").ok();
        for volume in removed {
            wait("the removal", || that(shop.skep(&format!("volume rm {volume}")).code == 0, "refused"));
        }
        fs::remove_dir_all(shop.directory.join("data")).expect("deleted");
        if is_created_again {
            fs::create_dir(shop.directory.join("data")).expect("created");
        }
        shop.await_target("manager");
        shop.skep("recover --replace --yes").fails("choose an earlier backup with --at");
        let recover = format!("recover --replace --at {time} shop");
        wait("the report of the node", || that(shop.skep(&recover).err.contains("/shop/data\n"), "no restore is planned"));
        let _ = shop.skep(&format!("{recover} --yes")).ok();
        assert_eq!((shop.rows(), shop.inside("shop_web", "cat /u/file").ok()), ("1".to_owned(), "1".to_owned()));
    }
}

#[test]
fn stopped_stack_has_its_volumes_after_a_recovery_and_a_restore_names_later_migrations() {
    needs!();
    let shop = Project::on(2);
    let file = |version: u8| {
        format!(
            "services:
  db: {{<<: *idle, volumes: ['./data:/d']}}
  web: {{<<: *idle, volumes: ['uploads:/u'], depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
  migrate: {{<<: *idle, command: 'echo {version}', restart: 'no'}}
volumes: {{uploads: {{}}}}"
        )
    };
    shop.write("data/rows", "orders");
    let _ = shop.protect();
    let _ = shop.up(&file(1), "").ok();
    let directory = shop.volume();
    for volume in [&directory, "shop_uploads"] {
        let _ = shop.skep(&format!("volume backup {volume}")).ok();
    }
    // Backups have whole seconds.
    let _ = shop.bed.sh("manager", "sleep 1").ok();
    let _ = shop.up(&file(2), "").ok();
    shop.skep("stack restore shop").fails("shop_migrate has run after that time, so the next deploy runs it again");

    let _ = shop.skep("stack stop shop").ok();
    shop.await_target("manager");
    let time = shop.bed.sh("manager", "date +%FT%T; sleep 1").ok();
    let _ = shop.skep("down").ok();
    for volume in [&directory, "shop_uploads"] {
        wait("the removal", || {
            let run = shop.skep(&format!("volume rm {volume}"));
            that(run.code == 0, run.err)
        });
    }
    fs::remove_dir_all(shop.directory.join("data")).expect("deleted");
    let recover = format!("recover --replace --at {time} shop");
    wait("the report of the node", || that(shop.skep(&recover).err.contains("/shop/data\n"), "no restore is planned"));
    let _ = shop.skep(&format!("{recover} --yes")).ok();
    for (name, service) in [("data", "shop_db"), ("uploads", "shop_web")] {
        shop.bed.await_text("manager", &format!("skep volume ls --swarm --filter name={name}"), service);
    }
    shop.write("data/rows", "damaged");
    let _ = shop.skep(&format!("volume restore --yes {directory}")).ok();
    let _ = shop.skep("volume restore --yes shop_uploads").ok();
    let _ = shop.up(&file(2), "").ok();
    assert_eq!(shop.inside("shop_db", "cat /d/rows").ok(), "orders");
}

#[test]
fn directory_becomes_a_named_volume() {
    needs!();
    let shop = Project::on(2);
    shop.write("data/rows", "orders");
    let _ = shop.up("services: {db: {<<: *idle, volumes: ['./data:/d']}}", "").ok();
    assert!(shop.skep("protect").ok().contains("standbys, but no backups"));
    shop.await_why("is up to date");
    shop.skep("volume copy ./data shop_data").fails("it is in use by");
    let _ = shop.skep("stack stop shop").ok();
    let _ = shop.skep("volume copy ./data shop_data").ok();
    shop.skep("volume copy ./data shop_data").fails("exists");
    let _ = shop.up("services: {db: {<<: *idle, volumes: ['data:/d']}}\nvolumes: {data: {}}", "--yes").ok();
    let _ = shop.inside("shop_db", "printf 2 >> /d/rows").ok();
    assert_eq!((shop.inside("shop_db", "cat /d/rows").ok(), shop.rows()), ("orders2".to_owned(), "orders".to_owned()));
}

#[test]
fn deploy_that_adds_a_volume_keeps_the_backup_before_it() {
    needs!();
    let shop = Project::on(1);
    let _ = shop.protect();
    let _ = shop.up("services: {db: {<<: *idle, volumes: ['a:/a']}}\nvolumes: {a: {}}", "").ok();
    shop.await_why("the last one is from");
    let _ = shop.up("services: {db: {<<: *idle, volumes: ['a:/a', 'b:/b']}}\nvolumes: {a: {}, b: {}}", "").ok();
    shop.await_why("Backup of shop_b: the last one is from");
    assert_eq!(shop.skep("volume backups shop_a --format {{.Time}}").ok().lines().count(), 2);
}

#[test]
fn stack_returns_to_a_time_at_which_it_had_another_volume() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {db: {<<: *idle, volumes: ['old:/d']}}\nvolumes: {old: {}}";
    let _ = shop.protect();
    let _ = shop.up(file, "").ok();
    let _ = shop.inside("shop_db", "echo night > /d/rows").ok();
    let _ = shop.skep("volume backup shop_old").ok();
    let time = shop.bed.sh("manager", "date +%FT%T; sleep 1").ok();
    let _ = shop.inside("shop_db", "echo morning > /d/rows").ok();
    let _ = shop.bed.sh("manager", "skep stack stop shop && skep volume copy shop_old shop_new").ok();
    let _ = shop.up(&file.replace("old", "new"), "--yes").ok();
    shop.await_why("Backup of shop_new: the last one is from");
    assert_eq!(shop.skep("volume backups --format {{.Volume}}").ok().lines().next(), Some("shop_new"));
    let _ = shop.skep("container prune --force").ok();
    wait("the removal", || that(shop.skep("volume rm shop_old").code == 0, "refused"));
    assert!(shop.skep(&format!("stack restore --yes --at {time} shop")).ok().contains("shop_db mounts shop_old again"));
    assert_eq!(shop.inside("shop_db", "cat /d/rows").ok(), "night");
}

#[test]
fn restore_of_a_stack_ends_without_its_client_and_leader() {
    needs!();
    let shop = Project::of(Testbed::swarm_with_defaults(3, 3));
    // The tasks ignore the signal, so the restore is in progress when its client is killed.
    let file = "services:
  db: {<<: *idle, volumes: ['data:/d'], environment: {VERSION: old}, stop_signal: CONT, stop_grace_period: 2s}
  web: {<<: *idle, volumes: ['uploads:/d']}
volumes: {data: {}, uploads: {}}";
    let _ = shop.protect();
    let _ = shop.up(file, "").ok();
    let write = |text: &str| ["shop_db", "shop_web"].map(|name| shop.inside(name, &format!("echo {text} > /d/rows")).ok());
    let _ = write("night");
    let _ = (shop.skep("volume backup shop_data").ok(), shop.skep("volume backup shop_uploads").ok());
    let time = shop.bed.sh("manager", "date +%FT%T; sleep 1").ok();
    let _ = shop.up(&file.replace("old", "new"), "").ok();
    let _ = write("morning");

    let leader = shop.bed.leader("manager").expect("a leader");
    let other = if leader == "worker1" { "worker2" } else { "worker1" };
    let await_deploy = |text: &str| {
        wait(text, || {
            let deploy = shop.bed.api(other, "GET", "/skep/v1/stacks/shop/deploy", None)?.to_string();
            that(deploy.contains(text), deploy)
        });
    };
    let mut command = shop.bed.skep_command(other, &["stack", "restore", "--yes", "--at", &time, "shop"]);
    let mut client = command.stdout(std::process::Stdio::null()).spawn().expect("started");
    await_deploy("Stopping shop");
    client.kill().and_then(|()| client.wait()).expect("killed");
    await_deploy("Restoring shop_data");
    shop.bed.kill_daemon(&leader);
    shop.bed.start_daemon(&leader);
    await_deploy("Restored: shop_uploads");
    await_deploy(r#""State":"succeeded""#);
    assert_eq!(shop.inside("shop_db", "cat /d/rows; echo $VERSION").ok(), "night\nold");
    assert_eq!(shop.inside("shop_web", "cat /d/rows").ok(), "night");
    assert_eq!(shop.skep("stack history shop --format {{.Deploy}}:{{.RollbackTo}}").ok(), "3:1\n2:\n1:");
}

#[test]
fn failed_restore_of_a_stack_returns_to_the_previous_files() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {db: {<<: *idle, volumes: ['data:/d']}, web: {<<: *idle, volumes: ['uploads:/d']}}";
    let _ = shop.protect();
    let _ = shop.up(&format!("{file}\nvolumes: {{data: {{}}, uploads: {{}}}}"), "").ok();
    let write = |text: &str| ["shop_db", "shop_web"].map(|name| shop.inside(name, &format!("echo {text} > /d/rows")).ok());
    let _ = write("night");
    let _ = (shop.skep("volume backup shop_data").ok(), shop.skep("volume backup shop_uploads").ok());
    let _ = write("morning");
    let files = tree(&shop.bed.scratch().join("target/shop_uploads"));
    let packs = files.keys().filter(|path| path.to_string_lossy().contains("/packs/"));
    packs.for_each(|path| fs::write(path, vec![0; files[path].len()]).expect("written"));
    let restore = shop.skep("stack restore --yes shop");
    assert!(
        restore.code == 1 && restore.out.contains("Restored: shop_data") && restore.shows("Nothing was restored"),
        "{restore:?}"
    );
    assert_eq!(["shop_db", "shop_web"].map(|name| shop.inside(name, "cat /d/rows").ok()), ["morning"; 2]);
}

#[test]
fn restore_of_a_stack_binds_a_service_to_another_node_if_its_own_is_down() {
    needs!();
    let shop = Project::on(2);
    let file = "services:
  db: {<<: *idle, volumes: ['data:/d'], environment: {VERSION: old}, deploy: {placement: {constraints: [node.hostname==worker1]}}}
volumes: {data: {}}";
    let _ = shop.protect();
    let _ = shop.up(file, "").ok();
    let _ = shop.inside("shop_db", "echo night > /d/rows").ok();
    let _ = shop.skep("volume backup shop_data").ok();
    let time = shop.bed.sh("manager", "date +%FT%T; sleep 1").ok();
    let _ = shop.up(&file.replace("old", "new"), "").ok();
    shop.bed.power_off("worker1");
    shop.bed.await_text("manager", "skep node ls", "Down");
    assert!(shop.skep(&format!("stack restore --yes --at {time} shop")).ok().contains("It will be bound to manager"));
    assert_eq!(shop.inside("shop_db", "cat /d/rows; echo $VERSION").ok(), "night\nold");
}

#[test]
fn start_of_a_stack_asks_before_a_volume_with_backups_is_empty() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {db: {<<: *idle, volumes: ['data:/d']}}\nvolumes: {data: {}}";
    let _ = shop.protect();
    let _ = shop.up(file, "").ok();
    let _ = shop.skep("volume backup shop_data").ok();
    let _ = shop.skep("stack stop shop").ok();
    wait("the removal", || {
        let run = shop.skep("volume rm --force shop_data");
        that(run.code == 0, run.err)
    });
    wait("the record", || that(shop.skep("volume ls --swarm -q").ok().is_empty(), "it is listed"));
    shop.skep("stack start shop").fails("has a backup of it from");
    assert!(shop.skep("stack start --yes shop").ok().ends_with("Stack shop is started"));
}
