//! Protected volumes return to any second: alone, with their stack, file by file, and after the loss of all hosts.

use std::fs;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;

/// A protected stack. `db` has a named volume in `/rows` and a directory in `/uploads`. Its job notes each run in the former.
struct Shop(Testbed);

impl Shop {
    fn start(hosts: u8) -> Option<Self> {
        let shop = Self(Testbed::swarm_with_defaults(hosts, 1));
        shop.0.load(images::archive(&images::busybox()?, "busybox:latest"));
        let _ = shop.sh("mkdir -p target shop/uploads && skep protect --to $PWD/target --key key --yes").ok();
        shop.deploy(1);
        shop.await_history();
        Some(shop)
    }

    fn sh(&self, line: &str) -> Run {
        self.on("manager", line)
    }

    /// Runs a line outside of `/run`, whose directories become no volumes.
    fn on(&self, host: &str, line: &str) -> Run {
        self.0.sh(host, &format!("cd {} || exit; {line}", self.0.disk().display()))
    }

    fn await_text(&self, line: &str, text: &str) {
        wait(text, || Ok(self.sh(line)).and_then(|run| that(run.out.contains(text), format!("{run:?}"))));
    }

    fn deploy(&self, version: u8) -> String {
        let file = format!(
            "x-all: &all {{image: busybox, pull_policy: never, stop_grace_period: 0s, environment: {{VERSION: {version}}}}}
services:
  migrate: {{<<: *all, command: sh -c 'echo $$VERSION >> /rows/schema', volumes: ['rows:/rows']}}
  db:
    <<: *all
    command: sleep 99999
    volumes: ['rows:/rows', './uploads:/uploads']
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
volumes: {{rows: {{}}}}
"
        );
        fs::write(self.0.disk().join("shop/compose.yaml"), file).expect("written");
        self.sh("cd shop && skep up --yes 2>&1").ok()
    }

    fn await_history(&self) {
        wait("the histories", || {
            let why = self.sh("skep why shop").out;
            that(why.matches("any second since").count() >= 2 && !why.contains("being made"), why)
        });
    }

    fn inside(&self, script: &str) -> String {
        self.0.skep("manager", &["service", "exec", "shop_db", "sh", "-c", script]).ok()
    }

    /// Runs a script, and returns a time after its end.
    fn change(&self, script: &str) -> String {
        self.inside(script);
        self.sh("sleep 1; date -u +%FT%TZ").ok()
    }
}

#[test]
fn single_server_returns_to_any_second_and_back() {
    needs!();
    let Some(shop) = Shop::start(1) else { return skip("needs the static busybox") };
    let first =
        shop.change("echo 1 > /rows/t; mkdir /uploads/2027; echo photo > /uploads/new; mv /uploads/new /uploads/2027/a.jpg");
    // Neither a new task nor a new daemon interrupts the history.
    let _ = shop.sh("skep service update -q --force shop_db").ok();
    shop.0.stop_daemon("manager");
    shop.0.start_daemon("manager");
    // The tables list the task as running before its node has a session again.
    shop.await_text("skep service exec shop_db echo reached", "reached");
    let second = shop.change("echo 2 >> /rows/t; mv /uploads/2027 /uploads/2028");
    let mistake = shop.change("rm -r /uploads/2028; : > /rows/t");
    let all = || shop.inside("cat /rows/t; cd /uploads; find . -type f").replace('\n', " ");
    for (time, expected) in [(&first, "1 ./2027/a.jpg"), (&mistake, ""), (&second, "1 2 ./2028/a.jpg")] {
        let _ = shop.sh(&format!("skep stack restore --yes --at {time} shop")).ok();
        assert_eq!(all(), expected);
    }
    shop.await_history();
    let later = shop.change("echo 3 >> /rows/t");
    shop.inside("echo 4 >> /rows/t");
    let _ = shop.sh(&format!("skep volume restore --yes --at {later} shop_rows")).ok();
    assert_eq!(all(), "1 2 3 ./2028/a.jpg");
    assert!(shop.sh("skep volume backups --check shop_rows 2>&1").ok().contains("ANY SECOND UNTIL"));
}

#[test]
fn single_files_come_back_while_the_service_runs() {
    needs!();
    let Some(shop) = Shop::start(1) else { return skip("needs the static busybox") };
    let pid = shop.0.await_running("manager", "shop_db", 1)[0].pid;
    shop.inside("mkdir /rows/old; echo a > /rows/old/a; echo b > /rows/old/b");
    let _ = shop.sh("skep volume backup shop_rows").ok();
    let good = shop.change("cd /rows; mv old 2027; echo more >> 2027/a; chown 7:8 2027/a");
    shop.inside("cd /rows; rm 2027/a; echo new > 2027/b");
    let listed =
        |options: &str| shop.sh(&format!("skep volume files --format '{{{{.Name}}}} {{{{.Size}}}}' shop_rows {options}"));
    assert_eq!([listed("").ok(), listed(&format!("2027 --at {good}")).ok()], ["old/ -\nschema 2B", "a 7B\nb 2B"]);
    listed("2027").fails("there is no \"2027\" in the files of");

    let restore = |options: &str| shop.sh(&format!("skep volume restore shop_rows --at {good} {options}"));
    restore("--path 2027/a").fails("--yes");
    restore("--path ../a --yes").fails("name it from the top of the volume");
    let _ = restore("--path /2027/a --yes").ok();
    assert_eq!(shop.inside("cd /rows/2027; stat -c %u:%g a; cat a b"), "7:8\na\nmore\nnew");
    let _ = restore("--path 2027/b --to part").ok();
    restore("--path 2027 --to part").fails("\"2027/b\" exists");
    let _ = restore("--to whole").ok();
    assert_eq!(
        shop.sh("find part whole -type f | sort; cat part/2027/b").ok(),
        "part/2027/b\nwhole/2027/a\nwhole/2027/b\nwhole/schema\nb"
    );

    // The history also has the file that a restore has replaced.
    let before = shop.change("true");
    let _ = restore("--path 2027 --yes").ok();
    assert_eq!(shop.inside("cat /rows/2027/b"), "b");
    let _ = shop.sh(&format!("skep volume restore shop_rows --yes --at {before} --path 2027/b")).ok();
    assert_eq!((shop.inside("cat /rows/2027/b").as_str(), shop.0.await_running("manager", "shop_db", 1)[0].pid), ("new", pid));

    let _ = shop.sh("for one in target/shop_rows/history/*; do printf x >> $one; done").ok();
    restore("--yes").fails("its history is unusable after");
    shop.sh("skep volume backups --check shop_rows").fails("is damaged");
    assert_eq!(shop.inside("cat /rows/2027/b"), "new");
}

#[test]
fn rollback_with_data_undoes_a_migration_which_the_next_deploy_repeats() {
    needs!();
    let Some(shop) = Shop::start(1) else { return skip("needs the static busybox") };
    shop.sh("skep stack rollback --with-data --yes shop").fails("no deploy to take back");
    shop.inside("echo order > /rows/t");
    shop.deploy(2);
    let state = || shop.inside("echo v$VERSION $(cat /rows/schema /rows/t)");
    assert_eq!(state(), "v2 1 2 order");
    shop.sh("skep stack rollback --with-data shop").fails("shop_rows on manager gets the files of");
    let _ = shop.sh("skep stack rollback --with-data --yes shop").ok();
    assert_eq!(state(), "v1 1 order");
    let deployed = shop.deploy(2);
    assert_eq!(state(), "v2 1 2 order", "{deployed}");
    shop.deploy(2);
    assert_eq!(state(), "v2 1 2 order");
}

#[test]
fn changes_wait_for_their_target_and_outlive_all_hosts() {
    needs!();
    let Some(shop) = Shop::start(2) else { return skip("needs the static busybox") };
    let _ = shop.sh("mv target away && mkdir target").ok();
    shop.inside("echo order > /rows/t; sync /rows/t");
    shop.sh("skep volume files --at '0 seconds ago' shop_rows").fails("there are no backups");
    let _ = shop.sh("rmdir target && mv away target").ok();
    // This command reads only the target, so it does not make the holder send its changes.
    let probe = "rm -rf probe; skep volume restore shop_rows --key key --at 2200-01-01 --to probe; sleep 1; cat probe/t";
    shop.await_text(probe, "order");
    let uploads = "skep volume backups --key key --format '{{.Volume}} {{.Until}}' | grep -c -v -e ' -$'";
    shop.await_text(uploads, "2");
    shop.0.power_off("manager");
    let new = |line: &str| shop.on("worker1", line).ok();
    new("skep swarm leave --force; skep volume prune --all --force; mv shop lost");
    new(&format!("skep swarm init --advertise-addr {}; skep recover --key key --replace --yes", shop.0.address("worker1")));
    assert_eq!(new("skep service exec shop_db cat /rows/t"), "order");
}

#[test]
fn stack_that_runs_before_its_protection_gets_a_history_with_one_restart() {
    needs!();
    let Some(image) = images::busybox() else { return skip("needs the static busybox") };
    let shop = Shop(Testbed::swarm_with_defaults(1, 1));
    shop.0.load(images::archive(&image, "busybox:latest"));
    let _ = shop.sh("mkdir -p target shop/uploads").ok();
    shop.deploy(1);
    let _ = shop.sh("skep protect --to $PWD/target --key key < /dev/null").ok();
    shop.await_text("skep why shop", "History of shop_rows: none, because it gets its journal when");
    assert!(shop.sh("skep protect --yes 2>&1").ok().contains("shop"));
    shop.await_history();
    assert_eq!(shop.deploy(1), "Stack shop is up to date");
}
