//! `skep protect`, and backups that outlive their swarm.

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};

use super::Project;
use crate::swarm::needs;

const DATABASE: &str = "services: {db: {<<: *idle, volumes: ['data:/d']}}\nvolumes: {data: {}}";

impl Project {
    pub(super) fn protect(&self) -> String {
        self.protect_with("--key skep-recovery.key").ok()
    }

    fn protect_with(&self, options: &str) -> Run {
        let target = self.bed.scratch().join("target");
        std::fs::create_dir_all(&target).expect("a directory");
        std::fs::create_dir_all(&self.directory).expect("a directory");
        self.skep(&format!("protect --to {} {options}", target.display()))
    }

    pub(super) fn await_why(&self, text: &str) {
        self.bed.await_text("manager", "skep why shop_db", text);
    }
}

#[test]
fn changes_of_single_services_leave_no_volume_without_backups() {
    needs!();
    let shop = Project::on(1);
    let file = "services:
  a: {<<: *idle, volumes: ['one:/1']}
  b: {<<: *idle, volumes: ['one:/1', 'two:/2']}
  c: {<<: *idle, volumes: ['two:/2', 'three:/3']}
  d: {<<: *idle, volumes: ['three:/3', 'four:/4']}
  e: {<<: *idle, volumes: ['four:/4']}
volumes: {one: , two: , three: , four: }";
    let _ = shop.up(file, "").ok();
    let _ = shop.skep("service update --quiet --env-add BAD=1 shop_a").ok();
    shop.protect();
    let is_backed_up = |service: &str, volume: &str| {
        let _ = shop.skep(&format!("volume backup shop_{volume}")).ok();
        shop.bed.await_text("manager", &format!("skep why shop_{service}"), &format!("Backup of shop_{volume}"));
    };
    // Its previous spec is from before the protection.
    let _ = shop.skep("service rollback --quiet shop_a").ok();
    assert!(!shop.inside("shop_a", "env").ok().contains("BAD"));
    is_backed_up("a", "four");
    let split = file.replace("'one:/1', 'two:/2'", "'one:/1'");
    let plan = shop.up(&split, "--yes b").ok();
    assert!(!plan.contains("shop_c"), "{plan}");
    is_backed_up("c", "four");
    let _ = shop.skep("service update --quiet --mount-rm /3 shop_c").ok();
    is_backed_up("d", "four");
    let _ = shop.skep("service rm shop_d").ok();
    is_backed_up("e", "four");
}

#[test]
fn service_of_any_client_is_protected_and_its_volume_returns_after_its_removal() {
    needs!();
    let shop = Project::on(2);
    shop.write("empty", "");
    let mounts = "--mount src=rows,dst=/d --mount src=cache,dst=/cache,volume-label=skep.backup=off";
    let create =
        format!("service create --quiet --no-resolve-image --name plain --stop-signal KILL {mounts} busybox:1.28 sleep 999");
    let _ = shop.skep(&create).ok();
    let _ = shop.inside("plain", "touch /d/row").ok();
    shop.protect();
    shop.bed.await_text("manager", "skep why plain", "is up to date");
    shop.bed.await_text("manager", "skep why plain", "Backup of rows: the last one");
    assert!(!shop.skep("why plain").ok().contains("Backup of cache"));
    assert_eq!(shop.skep("service inspect --format {{.Spec.Labels}} plain").ok().trim(), "map[]");
    let _ = shop.inside("plain", "rm /d/row").ok();
    let _ = shop.skep("service rm plain").ok();
    wait("the restore", || that(shop.skep("volume restore --yes rows").code == 0, "it is refused"));
    let _ = shop.skep(&create).ok();
    assert_eq!(shop.inside("plain", "ls /d").ok().trim(), "row");
}

#[test]
fn protected_directory_survives_its_node_and_returns() {
    needs!();
    let shop = Project::of(Testbed::swarm_with_defaults(3, 3));
    let file = "services: {db: {<<: *idle, volumes: ['./data:/d']}}";
    shop.write("data/rows", "1");
    let _ = shop.up(file, "").ok();
    let task = shop.skep("service ps -q shop_db").ok();
    assert!(shop.protect().starts_with("Wrote skep-recovery.key"));
    assert_eq!(shop.skep("service ps -q shop_db").ok(), task);
    shop.await_why("gets its journal when");
    let restart = shop.up(file, "");
    assert!(restart.err.contains("shop_db restarts once"), "{}", restart.err);
    let plan = restart.ok();
    assert!(plan.contains("restarts, 1 task is replaced") && !plan.contains("image"), "{plan}");
    shop.await_why("is up to date, with every commit");
    assert_eq!(shop.up(file, "").ok(), "Stack shop is up to date");
    shop.await_why("the last one is from");

    let before = shop.bed.sh("manager", "date +%FT%T; sleep 1").ok();
    let away = |script: &str| shop.bed.skep("worker1", &["service", "exec", "shop_db", "sh", "-c", script]);
    shop.bed.power_off("manager");
    wait("the standby", || that(away("printf 2 >> /d/rows").code == 0, "no task"));
    assert_eq!((away("cat /d/rows").ok(), shop.rows()), ("12".to_owned(), "1".to_owned()));
    shop.bed.power_on("manager");
    wait("the return", || that(shop.rows() == "12" && shop.host("shop_db") == "manager", shop.skep("why shop_db").out));
    assert!(shop.skep("volume ls --swarm --all").ok().contains("until you remove it"));

    let _ = shop.skep(&format!("volume restore --yes --at {before} {}", shop.volume())).ok();
    assert_eq!(shop.rows(), "1");
    let table = shop.skep("volume ls --swarm").ok();
    assert!(table.lines().count() == 2 && table.contains("OLD COPIES"), "{table}");
    // The directory itself is a mount point.
    let (directory, aside) = (shop.directory.clone(), shop.directory.with_file_name("aside"));
    std::fs::rename(&directory, &aside).expect("renamed");
    shop.bed.await_text("manager", "skep volume ls --swarm", "missing");
    assert_eq!(shop.bed.sh("manager", "skep volume prune --copies --force").ok(), "No volume in use has old copies");
    std::fs::rename(&aside, &directory).expect("renamed");
    shop.bed.await_text("manager", "skep volume ls --swarm", "OLD COPIES");
    shop.skep("volume prune --copies").fails("Nothing was changed");
    assert!(shop.skep("volume prune --copies --force").ok().contains("former files"));
    assert!(!shop.skep("volume ls --swarm --all").ok().contains("former"));
    assert_eq!(shop.inside("shop_db", "cat /d/rows").ok(), "1");
    let volume = shop.volume();
    let _ = shop.skep("down").ok();
    std::fs::remove_dir_all(shop.directory.join("data")).expect("deleted");
    shop.write("data/.gitkeep", "");
    shop.up(file, "").fails("has a backup of it from");
    let _ = shop.skep(&format!("volume restore --yes --key skep-recovery.key {volume}")).ok();
    let _ = shop.up(file, "").ok();
    assert_eq!((shop.inside("shop_db", "cat /d/rows").ok(), shop.rows()), ("1".to_owned(), "1".to_owned()));

    let _ = shop.up(&file.replace("/d']", "/d', './more:/m']"), "").ok();
    shop.await_why("Backup of shop_more-");

    let _ = shop.skep("protect --off --yes").ok();
    assert!(!shop.skep("service inspect -f {{.Spec.Labels}} shop_db").ok().contains("skep.backup"));
}

#[test]
fn directory_leaves_a_drained_node_and_returns_as_forecast() {
    needs!();
    let shop = Project::on(2);
    shop.write("data/rows", "1");
    let _ = shop.up("services: {db: {<<: *idle, volumes: ['./data:/d']}}", "").ok();
    shop.protect();
    for (availability, to) in [("drain", "worker1"), ("active", "manager")] {
        if availability == "drain" {
            shop.await_why("is up to date");
        }
        let change = serde_json::json!({"Node": shop.bed.node_id("manager"), "Availability": availability});
        let effects = shop.bed.api("manager", "POST", "/skep/v1/forecast", Some(&change)).expect("a forecast");
        assert!(effects["Moves"][0]["To"] == shop.bed.node_id(to) && effects["Moves"][0]["FailsOver"] == true, "{effects}");
        let changed = shop.skep(&format!("node update --availability {availability} manager"));
        assert!(changed.code == 0 && !changed.err.contains("WARNING"), "{}", changed.err);
        shop.await_why(&format!("moved to its standby {to}"));
        shop.await_why("1 of 1 tasks running");
    }
}

#[test]
fn directory_that_has_changed_since_its_failover_returns_only_on_request() {
    needs!();
    let shop = Project::of(Testbed::swarm_with_defaults(3, 3));
    shop.write("data/rows", "1");
    let _ = shop.skep("protect").ok();
    let _ = shop.up("services: {db: {<<: *idle, volumes: ['./data:/d']}}", "").ok();
    shop.await_why("is up to date");
    shop.bed.power_off("manager");
    let away = || shop.bed.skep("worker1", &["service", "exec", "shop_db", "sh", "-c", "printf 2 > /d/rows"]);
    wait("the standby", || that(away().code == 0, "no task"));
    shop.bed.power_on("manager");
    wait("the refusal", || {
        shop.write("data/scan.pdf", "invoice");
        let why = shop.skep("why shop_db").out;
        that(why.contains("data/scan.pdf has changed since the failover"), why)
    });
    assert!(shop.host("shop_db") != "manager" && shop.directory.join("data/scan.pdf").exists());
    let _ = shop.skep(&format!("volume move {} manager", shop.volume())).ok();
    assert_eq!(shop.rows(), "2");
}

#[test]
fn single_file_fails_over_and_is_restored_in_its_place() {
    needs!();
    let shop = Project::of(Testbed::swarm_with_defaults(3, 3));
    shop.write("app.db", "1");
    shop.protect();
    let file = "services: {db: {<<: *idle, volumes: ['./app.db:/app.db']}}";
    let _ = shop.up(file, "").ok();
    let (volume, read) = (shop.volume(), || std::fs::read_to_string(shop.directory.join("app.db")).expect("read"));
    let _ = shop.inside("shop_db", "printf 2 >> /app.db").ok();
    assert_eq!((read().as_str(), shop.up(file, "").ok().as_str()), ("12", "Stack shop is up to date"));
    shop.await_why("is up to date");
    let _ = shop.skep(&format!("volume backup {volume}")).ok();

    let _ = shop.skep("node update --availability drain manager").ok();
    wait("the standby", || that(shop.host("shop_db") != "manager", "on the manager"));
    assert_eq!(shop.inside("shop_db", "printf 3 >> /app.db; cat /app.db").ok(), "123");
    let listed =
        shop.bed.sh(&shop.host("shop_db"), &format!("ls -A $(skep info -f {{{{.DockerRootDir}}}})/volumes/{volume}/_data"));
    assert_eq!(listed.ok(), "app.db", "the rest of the project stays");
    let _ = shop.skep("node update --availability active manager").ok();
    let _ = shop.skep(&format!("volume move {volume} manager")).ok();
    assert_eq!(read(), "123");
    let _ = shop.skep(&format!("volume restore --yes {volume}")).ok();
    let _ = shop.inside("shop_db", "printf 4 >> /app.db").ok();
    assert!(read() == "124" && shop.directory.join("compose.yaml").exists(), "{}", read());
}

#[test]
fn removal_of_a_stack_ends_when_the_standbys_have_the_last_changes() {
    needs!();
    let shop = Project::of(Testbed::swarm_with_defaults(2, 1));
    let file = "services:
  free: {<<: *idle, volumes: ['a:/d']}
  tied: {<<: *idle, volumes: ['b:/d'], deploy: {placement: {constraints: [node.hostname==worker1]}}}
volumes: {a: , b: }";
    let _ = shop.up(file, "").ok();
    let _ = shop.skep("protect").ok();
    for service in ["shop_free", "shop_tied"] {
        shop.bed.await_text("manager", &format!("skep why {service}"), "is up to date");
        let _ = shop.inside(service, &format!("echo last-of-{service} > /d/rows")).ok();
    }
    let down = shop.skep("down");
    assert!(down.code == 0 && !format!("{down:?}").contains("WARNING"), "{down:?}");
    let copies = |host| shop.bed.sh(host, "grep -rh last-of $(skep info -f {{.DockerRootDir}})/volumes/.standby").out;
    let copies = copies("manager") + &copies("worker1");
    assert!(copies.contains("shop_free") && copies.contains("shop_tied"), "{copies}");
}

#[test]
fn removed_volumes_that_are_restored_on_another_node_are_used() {
    needs!();
    let shop = Project::on(2);
    let file = |rest: &str| {
        format!(
            "services:
  db: {{<<: *idle, volumes: ['data:/d'], {rest}}}
  web: {{<<: *idle, volumes: ['data:/d', 'uploads:/u'], {rest}}}
volumes: {{data: , uploads: }}"
        )
    };
    shop.protect();
    let _ = shop.up(&file("deploy: {placement: {constraints: [node.role==worker]}}"), "").ok();
    let _ = shop.inside("shop_web", "echo orders > /d/rows; echo photo > /u/rows").ok();
    let _ = shop.skep("volume backup shop_data").ok();
    let _ = shop.skep("down").ok();
    for volume in ["shop_data", "shop_uploads"] {
        wait("the removal", || that(shop.skep(&format!("volume rm --node worker1 {volume}")).code == 0, "in use"));
    }
    wait("the end of the records", || {
        let records = shop.bed.api("manager", "GET", "/skep/v1/swarm-volumes", None).unwrap_or_default();
        that(records.as_array().is_some_and(Vec::is_empty), records)
    });
    for volume in ["shop_data", "shop_uploads"] {
        shop.up(&file(""), "").fails(&format!("{volume} starts as a new volume"));
        let _ = shop.skep(&format!("volume restore {volume} --node manager --key skep-recovery.key")).ok();
    }
    let _ = shop.up(&file("deploy: {replicas: 0}"), "").ok();
    assert!(!shop.skep("volume prune --all --force").ok().contains("shop_"));
    shop.skep("volume rm --node manager shop_uploads").fails("the service shop_web has its files in it");
    shop.bed.await_text("manager", "skep volume ls --swarm --filter name=uploads", "shop_web");
    let _ = shop.skep("volume backup shop_uploads").ok();
    let _ = shop.up(&file("deploy: {replicas: 1}"), "").ok();
    assert_eq!(shop.inside("shop_web", "cat /d/rows /u/rows").ok(), "orders\nphoto");

    let _ = shop.skep("down").ok();
    wait("the removal", || that(shop.skep("volume rm --node manager shop_data").code == 0, "in use"));
    wait("the end of its record", || {
        let records = shop.bed.api("manager", "GET", "/skep/v1/swarm-volumes", None).unwrap_or_default();
        that(records.as_array().is_some_and(|records| records.len() == 1), records)
    });
    shop.up(&file(""), "").fails("skep volume restore shop_data --node manager --from");
}

#[test]
fn directory_that_was_emptied_starts_only_with_consent() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {db: {<<: *idle, volumes: ['./data:/d']}}";
    shop.write("data/rows", "1");
    shop.protect();
    let _ = shop.up(file, "").ok();
    let _ = shop.skep(&format!("volume backup {}", shop.volume())).ok();
    let _ = shop.skep("stack stop shop").ok();
    std::fs::remove_file(shop.directory.join("data/rows")).expect("deleted");
    shop.up(file, "").fails("has a backup of it from");
    let _ = shop.skep("down").ok();
    shop.up(file, "").fails("has a backup of it from");
    let _ = shop.up(file, "--yes").ok();
    assert_eq!(shop.up(file, "").ok(), "Stack shop is up to date");
}

#[test]
fn second_swarm_is_offered_the_backups_and_deletes_none() {
    needs!();
    let bed = Testbed::bare(2, &[]);
    for host in ["manager", "worker1"] {
        let _ = bed.d(host, &format!("swarm init --advertise-addr {}", bed.address(host))).ok();
    }
    let shop = Project::of(bed);
    let trial = |line: &str| {
        Run::of(shop.bed.skep_command("worker1", &line.split(' ').collect::<Vec<_>>()).current_dir(&shop.directory))
    };
    let times = || shop.skep("volume backups --format {{.Time}}{{.Origin}} shop_data").ok();
    let _ = shop.protect();
    let _ = shop.up(DATABASE, "").ok();
    let _ = shop.inside("shop_db", "echo orders > /d/rows").ok();
    let _ = shop.skep("volume backup shop_data").ok();
    let own = times();

    let _ = trial("protect --key skep-recovery.key").ok();
    trial("up").fails("has a backup of it from");
    let _ = trial("volume restore shop_data --key skep-recovery.key").ok();
    // The node reports the volume a moment later, and the question stays until then.
    wait("the deploy", || that(trial("up").code == 0, "refused"));
    // The container is paused for a moment during its first backup.
    shop.bed.await_text("worker1", "skep why shop_db", "the last one is from");
    assert_eq!(trial("service exec shop_db cat /d/rows").ok(), "orders");
    let _ = trial("service exec shop_db rm /d/rows").ok();
    let _ = trial("volume backup shop_data").ok();
    let all = times();
    assert!(all.starts_with(&own) && all != own, "{all}");
    let _ = shop.skep("volume restore --yes --at 2200-01-01 shop_data").ok();
    assert_eq!(shop.inside("shop_db", "cat /d/rows").ok(), "orders");

    let _ = trial("volume backups --prune --until 2200-01-01 --yes shop_data").ok();
    let own = own.lines().last().expect("a backup").to_owned();
    assert!(times().starts_with(&own));

    let origins = shop.skep("volume backups --format {{.Origin}} shop_data").ok();
    let prune = format!("volume backups --prune --origin {} shop_data", origins.lines().last().expect("an origin"));
    shop.skep(&prune).fails("add --yes");
    let _ = shop.skep(&format!("{prune} --yes")).ok();
    assert_eq!(times(), own);
    let _ = shop.skep("volume backups --prune --until 2200-01-01 --yes shop_data").ok();
    assert!(shop.skep("volume backups --check shop_data").err.contains("No damage in 1 backups"));
}

#[test]
fn swarm_has_target_key_and_zone_for_all_services() {
    needs!();
    let shop = Project::on(2);
    let temporary = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_SESSION_TOKEN=c skep protect --to s3://b";
    shop.bed.sh("manager", &format!("{temporary} --endpoint http://127.0.0.1:1")).fails("the access keys are temporary");
    let stored = shop.bed.scratch().join("config/skep");
    assert!(shop.protect_with("").ok().starts_with(&format!("Wrote {}/", stored.display())));
    assert!(!shop.directory.join("skep-recovery.key").exists());
    // The swarm has a key now.
    let _ = shop.bed.sh("manager", "skep swarm backup state && ! grep -q 'PRIVATE KEY' state").ok();
    shop.skep("protect --zone Europe/Berlim").fails("did you mean Europe/Berlin?");
    assert!(shop.skep("protect --zone Asia/Tokyo").ok().contains("03:00 Asia/Tokyo"));
    let _ = shop.skep("service create --name lone --mount src=lone,dst=/d -l skep.backup=@daily busybox:1.28 sleep 9999").ok();
    let _ = shop.skep("volume backup lone").ok();
    assert!(shop.skep("service inspect lone").ok().contains(r#""skep.backup.zone": "Asia/Tokyo""#));
    let _ = shop.skep("service update -d --label-rm skep.backup lone").ok();
    assert_eq!(shop.skep("service inspect -f {{.Spec.Labels}} lone").ok(), "map[]");

    // Its own times get a first backup at once, and two replicas one standby.
    let file = DATABASE.replace("volumes: ['data:/d']", "volumes: ['data:/d'], labels: {skep.backup: '@yearly'}, scale: 2");
    let _ = shop.up(&file, "").ok();
    shop.await_why("the last one is from");
    shop.await_why("shop_db.2: its standby on");
    shop.await_target("manager");
    let target = shop.bed.scratch().join("target");
    std::fs::remove_dir_all(target.join("skep.swarm")).expect("deleted");
    // The settings have whole seconds.
    let _ = shop.bed.sh("manager", "sleep 1").ok();
    let _ = shop.protect_with("").ok();
    assert!(target.join("skep.swarm").exists());

    // The file server is not mounted. Only a user who names the target again, and agrees, starts again.
    let _ = shop.skep("volume backup shop_data").ok();
    std::fs::rename(&target, target.with_extension("away")).and_then(|()| std::fs::create_dir(&target)).expect("replaced");
    let _ = shop.skep("protect").ok();
    shop.skep("volume backup shop_data").fails("the target has lost the backups of");
    shop.protect_with("").fails("has lost the backups of this swarm");
    assert!(target.read_dir().expect("listed").next().is_none());
    let _ = shop.bed.sh("manager", "sleep 1").ok();
    let _ = shop.protect_with("--yes").ok();
    shop.bed.await_text("manager", &format!("ls {}", target.display()), "shop_data");
    let _ = shop.skep("volume backup shop_data").ok();

    let _ = shop.skep("protect --off --yes").ok();
    assert_eq!(shop.up(&file, "").ok(), "Stack shop is up to date");
    let _ = shop.skep("volume backup shop_data").ok();
    let new = "service create --name new --mount src=new,dst=/d -l skep.backup=@daily busybox:1.28 sleep 9999";
    shop.skep(new).fails("skep protect --to");
}

#[test]
fn scaling_asks_before_a_volume_with_backups_starts_empty() {
    needs!();
    let shop = Project::on(1);
    let _ = shop.up(DATABASE, "").ok();
    let _ = shop.inside("shop_db", "touch /d/row").ok();
    shop.protect();
    shop.await_why("Backup of shop_data: the last one");
    for replicas in [0, 1, 0] {
        let _ = shop.skep(&format!("service scale shop_db={replicas}")).ok();
    }
    wait("the removal", || that(shop.skep("volume rm --force shop_data").code == 0, "it is in use"));
    wait("the end of its record", || that(shop.skep("volume ls --swarm -q").ok().is_empty(), "it is listed"));
    shop.skep("service scale shop_db=1").fails("has a backup of it from");
    let _ = shop.skep("service scale --yes shop_db=1").ok();
}

#[test]
fn volume_of_an_image_outlasts_updates_by_any_client_once_the_swarm_is_protected() {
    needs!();
    let shop = Project::on(1);
    shop.write("app/Dockerfile", "FROM busybox:1.28\nVOLUME /d\nSTOPSIGNAL KILL\nCMD [\"sleep\", \"9999\"]\n");
    let _ = shop.skep("build -q -t db:1 app").ok();
    let create = |name: &str| shop.skep(&format!("service create --quiet --no-resolve-image --name {name} db:1")).ok();
    create("before");
    shop.protect();
    create("after");
    let deploy = |version: u8| {
        shop.write("stack.yaml", &format!("services: {{db: {{image: 'db:1', environment: [V={version}], volumes: [/own]}}}}"));
        let file = shop.directory.join("stack.yaml");
        shop.bed.d("manager", &format!("stack deploy --resolve-image never --detach=false -c {} shop", file.display())).ok()
    };
    deploy(1);
    let services = ["before", "after", "shop_db"];
    for service in services {
        let _ = shop.inside(service, "touch /d/row").ok();
    }
    let _ = shop.inside("shop_db", "touch /own/anonymous").ok();
    deploy(2);
    assert_eq!(shop.inside("shop_db", "ls /own").ok(), "anonymous");
    for service in ["before", "after"] {
        let _ = shop.bed.d("manager", &format!("service update --quiet --env-add V=2 {service}")).ok();
    }
    assert_eq!(services.map(|service| shop.inside(service, "echo $V $(ls /d)").ok()), ["2", "2 row", "2 row"]);
    shop.await_why("Next backup at");
}
