//! Copies of an application with its data: previews, and the proofs of backups.

mod long;

use std::net::TcpListener;

use skep_e2e::{that, wait};

use super::Project;
use crate::swarm::needs;

/// `db` refuses files that are half made, and `web` needs it.
const SHOP: &str = "services:
  db:
    <<: *idle
    command: sh -c 'test ! -e /d/half && exec httpd -f -h /d'
    environment: {PASSWORD: '${PASSWORD}'}
    healthcheck: {test: 'netstat -ltn | grep -q :80', interval: 200ms}
    volumes: ['rows:/d']
  web:
    <<: *idle
    command: sh -c 'nc db 80 </dev/null && exec httpd -f -h /u'
    ports: ['8080:80']
    volumes: ['./uploads:/u']
    depends_on: {db: {condition: service_healthy}}
  mail: {<<: *idle, command: 'true', deploy: {mode: replicated-job, labels: {skep.schedule: every 5s}}}
volumes: {rows: {}}";

fn protected(hosts: u8) -> Project {
    let shop = Project::on(hosts);
    shop.write("uploads/photo", "cat");
    shop.write(".env", "PASSWORD=of-production");
    shop.protect();
    let _ = shop.up(SHOP, "").ok();
    wait("the histories", || {
        let why = shop.skep("why shop").out;
        that(why.matches("any second since").count() >= 2 && !why.contains("being made"), why)
    });
    shop
}

#[test]
fn preview_has_the_data_of_any_second_and_no_way_out() {
    needs!();
    let shop = protected(2);
    let _ = shop.inside("shop_db", "printf 1 > /d/orders").ok();
    let earlier = shop.bed.sh("manager", "sleep 1; date -u +%FT%TZ; sleep 1").ok();
    let _ = (shop.inside("shop_db", "printf 2 >> /d/orders").ok(), shop.inside("shop_web", "printf s >> /u/photo").ok());
    let files = || shop.inside("shop-try_web", "wget -qO- db/orders; cat /u/photo").ok();

    let deployed = shop.skep("up --preview try --with-data").ok();
    assert!(deployed.contains("has the files of shop_rows from"), "{deployed}");
    assert_eq!(files(), "12cats");
    let port = shop.skep("service inspect -f {{range.Endpoint.Ports}}{{.PublishedPort}}{{end}} shop-try_web").ok();
    for host in ["manager", "worker1"] {
        shop.bed.await_text(host, &format!("curl -s {}:{port}/photo", shop.bed.address(host)), "cats");
    }
    let outside = TcpListener::bind((shop.bed.playground.place.machine(), 0)).expect("a port");
    outside.set_nonblocking(true).expect("set");
    let is_reached_by = |service: &str| {
        let address = outside.local_addr().expect("bound");
        let _ = shop.inside(service, &format!("timeout 2 nc {} {}", address.ip(), address.port()));
        outside.accept().is_ok()
    };
    assert_eq!(["shop-try_web", "shop-try_db", "shop_web"].map(is_reached_by), [false, false, true]);
    let production = format!("timeout 2 wget -qO- {}:8080/photo", shop.bed.address("manager"));
    assert_ne!(shop.inside("shop-try_web", &production).code, 0);
    assert!(shop.skep("why shop-try_mail").out.contains("paused"));
    assert_eq!(shop.skep("service ps -q shop-try_mail").ok(), "");

    let _ = (shop.inside("shop-try_db", "printf x > /d/orders").ok(), shop.inside("shop-try_web", "printf y > /u/photo").ok());
    assert_eq!(shop.inside("shop_web", "wget -qO- db/orders; cat /u/photo").ok(), "12cats");
    let _ = shop.skep("up --preview try --with-data").ok();
    assert_eq!(files(), "xy");
    shop.skep("up --preview try").fails("has data: add --with-data");
    let at = format!("up --preview try --with-data --at {earlier}");
    shop.skep(&at).fails("has its data already");
    let _ = (shop.skep("preview rm shop-try").ok(), shop.skep(&at).ok());
    assert_eq!(files(), "1cat");
}

#[test]
fn preview_has_the_present_files_of_each_kind_of_volume() {
    needs!();
    let shop = Project::on(1);
    ["code", "sub/file"].iter().for_each(|name| shop.write(name, "old"));
    shop.write("../image/Dockerfile", "FROM busybox:1.28\nVOLUME /declared");
    let _ = (shop.skep("build -q -t db:1 ../image").ok(), shop.protect());
    let file = "services:
  app: {<<: *idle, volumes: ['.:/app', './sub:/sub', 'cache:/cache']}
  db: {<<: *idle, image: 'db:1', volumes: ['slot:/slot', '/anonymous']}
volumes: {slot: {name: 'shop_slot-{{.Task.Slot}}'}, cache: {labels: {skep.backup: 'off'}}}";
    let _ = shop.up(file, "").ok();
    wait("the backups", || {
        let why = shop.skep("why shop").out;
        that(why.matches("the last one is from").count() >= 4 && !why.contains("being made"), why)
    });
    let paths = [("app", "/app/code /sub/file"), ("db", "/slot/a /anonymous/a /declared/a")];
    for (service, paths) in paths {
        let _ = shop.inside(&format!("shop_{service}"), &format!("printf new | tee {paths}")).ok();
    }
    let deployed = shop.skep("up --preview try --with-data");
    assert!(deployed.code == 0 && deployed.err.contains("shop_cache has no backup"), "{deployed:?}");
    let found = paths.map(|(service, paths)| shop.inside(&format!("shop-try_{service}"), &format!("cat {paths}")).ok());
    assert_eq!(found, ["newnew", "newnewnew"]);
    shop.skep("stack restore shop").fails("which has no history. All changes since its backup are put aside");
}

#[test]
fn proof_reports_a_half_made_backup_and_a_damaged_pack_and_leaves_nothing() {
    needs!();
    let shop = protected(2);
    shop.await_why("Proof of shop_rows: the first one begins in");
    let tasks = shop.skep("service ps -q shop_db shop_web").ok();
    let prove = |script: &str| {
        let _ = (shop.inside("shop_db", script).ok(), shop.skep("volume backup shop_rows").ok());
        shop.skep("volume prove shop_rows")
    };
    let passed = prove("head -c 300000 /dev/urandom > /d/orders").ok();
    assert_eq!(passed.matches("the backup restores, and its service starts from it").count(), 2, "{passed}");

    let half = prove("touch /d/half");
    assert!(
        half.code == 1 && half.out.contains("Proof of shop_rows: it has failed: shop_db does not start from the backup"),
        "{half:?}"
    );
    assert!(shop.skep("why").out.contains("shop_db does not start from the backup"));

    let packs = shop.bed.scratch().join("target/shop_rows/packs");
    let _ = (shop.inside("shop_db", "rm /d/half").ok(), shop.skep("volume backup shop_rows").ok());
    let damage = format!("cd {} && printf damage | dd of=$(ls -S | head -1) seek=1000 bs=1 conv=notrunc", packs.display());
    let _ = shop.bed.sh("manager", &damage).ok();
    let damaged = shop.skep("volume prove shop_rows");
    assert!(damaged.code == 1 && damaged.out.contains("is damaged") && damaged.out.contains("orders"), "{damaged:?}");
    let _ = prove("true").ok();

    assert_eq!(shop.skep("service ps -q shop_db shop_web").ok(), tasks);
    for host in ["manager", "worker1"] {
        shop.bed.await_text(
            host,
            "(skep volume ls; skep ps -a; skep network ls) | grep -c skep-proof | sed s/^/left=/",
            "left=0",
        );
    }
    assert!(!shop.bed.sh("manager", "skep stack ls; skep volume ls --swarm --all; skep why").out.contains("skep-proof"));
}
