//! Directories are volumes, and no command lets a service start without its files.

use std::fs;

use skep_e2e::{that, wait};

use super::Project;
use crate::swarm::needs;

const DATABASE: &str = "services: {db: {<<: *idle, volumes: ['./data:/d']}}";

impl Project {
    /// Returns the name of the only volume.
    pub(super) fn volume(&self) -> String {
        self.skep("volume ls --swarm -q").ok().lines().next().expect("a volume").to_owned()
    }

    /// Returns the name of the host that runs a service.
    pub(super) fn host(&self, service: &str) -> String {
        self.skep(&format!("node inspect -f {{{{.Description.Hostname}}}} {}", self.node(service))).ok()
    }

    pub(super) fn rows(&self) -> String {
        fs::read_to_string(self.directory.join("data/rows")).unwrap_or_default()
    }
}

#[test]
fn directory_moves_away_and_returns_to_its_path() {
    needs!();
    let shop = Project::on(2);
    shop.write("data/rows", "1");
    let file = "services: {db: {<<: *idle, volumes: ['./data:/d']}, logs: {<<: *idle, volumes: ['./data/logs:/l:ro']}}";
    assert!(shop.up(file, "").ok().contains("of manager as the volume shop_data-"));
    assert_eq!(shop.up(file, "").ok(), "Stack shop is up to date");
    let volume = shop.volume();
    let _ = shop.skep(&format!("volume move {volume} worker1")).ok();
    assert_eq!([shop.host("shop_db"), shop.host("shop_logs")], ["worker1"; 2]);
    let _ = shop.inside("shop_db", "printf 2 >> /d/rows").ok();
    shop.write("data/note", "written on the host");
    let away = shop.up(file, "");
    assert!(away.code == 0 && away.err.contains(&format!("its files are in the volume {volume} on worker1")), "{away:?}");

    shop.up(&file.replace("data:/d", "data:/d:ro"), "").fails(&format!("no longer those of {volume}"));
    let _ = shop.skep("down").ok();
    wait("no containers", || that(shop.bed.d("worker1", "ps -aq").ok().is_empty(), "some"));
    assert!(!shop.bed.d("worker1", "volume prune -af").ok().contains(&volume));
    let _ = shop.up(file, "").ok();

    let _ = shop.skep(&format!("volume move {volume} manager")).ok();
    assert_eq!(shop.host("shop_db"), "manager");
    let _ = shop.inside("shop_db", "printf 3 >> /d/rows").ok();
    assert_eq!(shop.rows(), "123");
    let kept =
        shop.bed.sh("manager", &format!("cat $(skep info -f {{{{.DockerRootDir}}}})/volumes/.kept/{volume}@*/_data/note"));
    assert_eq!(kept.ok(), "written on the host");
}

#[test]
fn service_waits_for_its_directory_and_takes_another_one_only_with_consent() {
    needs!();
    let shop = Project::on(1);
    let [data, away] = ["data", "away"].map(|name| shop.directory.join(name));
    let _ = shop.up(DATABASE, "").ok();
    let _ = shop.inside("shop_db", "printf 1 > /d/rows").ok();
    // As if its disk were not mounted yet.
    fs::rename(&data, &away).and_then(|()| fs::create_dir(&data)).expect("replaced");
    let _ = shop.skep("service update -d --force shop_db").ok();
    shop.bed.await_text("manager", "skep why shop_db", &data.display().to_string());
    fs::rename(&away, &data).expect("returned");
    wait("the rows", || that(shop.inside("shop_db", "cat /d/rows").out == "1", "none"));

    fs::remove_dir_all(&data).expect("deleted");
    shop.write("data/rows", "cloned");
    shop.up(DATABASE, "").fails("is not the directory that had its files");
    let _ = shop.up(DATABASE, "--yes").ok();
    assert_eq!(shop.inside("shop_db", "cat /d/rows").ok(), "cloned");
    assert_eq!(shop.up(DATABASE, "").ok(), "Stack shop is up to date");

    let _ = shop.skep("down").ok();
    let _ = shop.skep(&format!("volume rm {}", shop.volume())).ok();
    assert_eq!(shop.rows(), "cloned");
}

#[test]
fn stopped_and_scaled_services_keep_their_files() {
    needs!();
    let shop = Project::on(2);
    let placed = "deploy: {placement: {constraints: [node.role == worker]}, update_config: {monitor: 1s}}";
    let file =
        format!("services: {{db: {{<<: *idle, volumes: ['data:/d'], {placed}}}, web: {{<<: *idle, volumes: ['up:/d']}}}}");
    let _ = shop.up(&format!("{file}\nvolumes: {{data: {{}}, up: {{}}}}"), "").ok();
    for service in ["shop_db", "shop_web"] {
        let _ = shop.inside(service, "echo orders > /d/rows").ok();
    }
    let _ = shop.skep("stack stop shop").ok();
    for host in ["manager", "worker1"] {
        wait("no containers", || that(shop.bed.d(host, "ps -aq").ok().is_empty(), "some"));
        assert!(!shop.bed.d(host, "volume prune -af").ok().contains("shop_"));
    }
    shop.bed.d("worker1", "volume rm shop_data").fails("the service shop_db has its files in it");
    let _ = shop.skep("stack start shop").ok();
    let _ = shop.skep("service scale shop_web=2").ok();
    for task in ["shop_db", "shop_web.1", "shop_web.2"] {
        assert_eq!(shop.inside(task, "cat /d/rows").ok(), "orders");
    }
    let _ = shop.skep("down").ok();
    wait("the removal", || that(shop.bed.d("worker1", "volume prune -af").ok().contains("shop_data"), "none"));
}

#[test]
fn new_and_dropped_mounts_ask_and_the_advice_keeps_the_files() {
    needs!();
    let shop = Project::on(2);
    let placed = "deploy: {placement: {constraints: [node.role == worker]}, update_config: {monitor: 1s}}";
    let file =
        |mounts: &str| format!("services: {{db: {{<<: *idle, volumes: [{mounts}], {placed}}}}}\nvolumes: {{data: {{}}}}");
    let _ = shop.up(&file(""), "").ok();
    let _ = shop.inside("shop_db", "mkdir -p /srv/d /empty && echo orders > /srv/d/rows && chown -R 70:71 /srv/d").ok();
    let harmless = shop.up(&file("'data:/empty'"), "--dry-run");
    assert!(harmless.code == 2 && !harmless.err.contains("new mount"), "{harmless:?}");

    let asked = shop.up(&file("'data:/srv/d'"), "");
    assert!(asked.code == 1 && asked.err.contains("the files that the task shop_db.1 has written there are lost"), "{asked:?}");
    for command in asked.err.lines().filter(|line| line.starts_with("  skep ")) {
        let _ = shop.bed.sh("manager", command).ok();
    }
    shop.bed.await_text("manager", "skep volume ls --swarm", "shop_data");
    let _ = shop.skep("up --yes").ok();
    assert_eq!(shop.inside("shop_db", "cat /srv/d/rows; stat -c %u:%g /srv/d /srv/d/rows").ok(), "orders\n70:71\n70:71");

    shop.up(&file(""), "").fails("/srv/d starts empty after each update, and no longer has the files of shop_data");
    shop.up(&file("'data:/srv/d:ro'"), "").fails("/srv/d becomes read-only");
}
