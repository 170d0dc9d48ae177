//! `skep host add` on a computer without a daemon: fresh servers become a swarm, and the computer gets a context for it.

use skep_e2e::{testbed, that, wait};
use skep_testkit::{program, skip};

use super::laptop::{AUTHORITY, SHOP};
use super::{WRONG_CLOCK, fails, ok, ssh};
use crate::docs::mirror::{self, HUB};
use crate::docs::servers::Testbed;

const LAPTOP: &str = "node1";
const SERVERS: [&str; 3] = ["node2", "node3", "node4"];
const LOGINS: &str = "root@192.0.2.12 root@192.0.2.13 root@192.0.2.14";
const ROLES: &str =
    "skep node ls -q | xargs skep node inspect --format '{{.Description.Hostname}}:{{.Spec.Role}}' | sort | xargs";

/// Creates a user who may use `sudo`. The stand-in for that program gets the rights of root from a copy of `setpriv`, in a
/// file system that only this host has.
const ADMIN: &str = r#"
useradd --no-create-home --home-dir / --password '*' admin
chmod 755 $DIR $DIR/operator $DIR/operator/.ssh
install -m 4755 "$(command -v setpriv)" /run/as-root
printf '#!/bin/sh\nshift\nexec /run/as-root --reuid 0 --regid 0 --clear-groups env SUDO_USER=admin "$@"\n' > $DIR/bin/sudo
"#;

/// Starts the SSH servers, and gives the laptop only the program. `None` if this machine has no SSH server.
fn prepare(w: &mut Testbed, servers: &[&str]) -> Option<()> {
    ssh::start(w, LAPTOP, servers)?;
    ok(w, LAPTOP, &format!("mkdir bin; ln -s {} bin/skep; PATH=$PWD/bin:$PATH", testbed::binary().display()));
    Some(())
}

#[test]
fn computer_without_a_daemon_starts_a_swarm_as_a_user_with_sudo() {
    if let Some(why) = skep_e2e::missing() {
        return skip(why);
    }
    let w = &mut Testbed::new("new-swarm", 3);
    if prepare(w, &SERVERS[..2]).is_none() {
        return skip("needs openssh-server");
    }
    ok(w, "node2", ADMIN);
    let added = ok(w, LAPTOP, "skep host add admin@192.0.2.12 root@192.0.2.13");
    assert!(added.contains("user admin may use its daemon"), "{added}");
    assert_eq!(ok(w, LAPTOP, ROLES).trim(), "node2:manager node3:worker");
    fails(w, LAPTOP, "skep host rm --force node2", &["the manager that this command uses"]);
}

mod long {
    use super::*;

    #[test]
    fn three_fresh_hosts_serve_https_with_a_protected_database_after_four_commands() {
        if let Some(why) = skep_e2e::missing() {
            return skip(why);
        }
        let w = &mut Testbed::new("new-swarm", 4);
        let world = mirror::start(w, &["busybox:1.28", "redis:7"]).and(prepare(w, &SERVERS)).and(program("pebble"));
        let Some(rclone) = world.and_then(|_| skep_e2e::from_conda("rclone")) else {
            return skip("needs rclone of conda-forge, redis-server, docker-registry, pebble and openssh-server");
        };
        let serve = "serve s3 --addr 192.0.2.10:9000 --auth-key keeper,honey $DIR/store";
        ok(w, HUB, &format!("mkdir -p $DIR/store/backups; {} {serve} > rclone.log 2>&1 &", rclone.display()));
        ok(
            w,
            LAPTOP,
            "cargo xtask package && cp target/package/*.xz . && sha256sum *.xz > SHA256SUMS && package=$(ls $PWD/*.xz)",
        );
        ok(w, LAPTOP, AUTHORITY);
        ok(w, LAPTOP, SHOP);
        ok(w, LAPTOP, "export AWS_ACCESS_KEY_ID=keeper AWS_SECRET_ACCESS_KEY=honey");

        let added = ok(w, LAPTOP, &format!("skep host add --package $package {LOGINS}"));
        // Real servers would reach Let's Encrypt without this one.
        ok(w, LAPTOP, "skep entry set --ca https://192.0.2.11:14000/dir --ca-root ../ca.pem");
        ok(w, LAPTOP, "skep protect --to s3://backups/prod --endpoint http://192.0.2.10:9000");
        ok(w, LAPTOP, "skep up");

        assert!(added.contains("The current context is now swarm (ssh://root@192.0.2.12)"), "{added}");
        assert_eq!(ok(w, LAPTOP, ROLES).trim(), "node2:manager node3:manager node4:manager");
        for server in 12..=14 {
            let curl = format!(
                "curl -sS -m 5 --cacert ../root.pem --resolve shop.test:443:192.0.2.{server} https://shop.test/cgi-bin/page"
            );
            wait("the page", || {
                let (_, page) = w.run(LAPTOP, &curl);
                that(page.starts_with("first +PONG"), page)
            });
        }
        wait("a standby and a backup of the database", || {
            let (_, status) = w.run(LAPTOP, "skep swarm status; skep volume backups shop_data --format '{{.Volume}} is saved'");
            that(status.contains("keeps every commit") && status.contains("shop_data is saved"), status)
        });
        ok(w, LAPTOP, "[ ! -e /var/lib/skep ] && [ ! -e /run/skep ]");
    }

    #[test]
    fn repeated_command_completes_the_swarm_and_no_other_one_is_replaced() {
        if let Some(why) = skep_e2e::missing() {
            return skip(why);
        }
        let w = &mut Testbed::new("new-swarm", 4);
        if prepare(w, &SERVERS).is_none() {
            return skip("needs openssh-server");
        }
        // Another binary than the running one.
        ok(w, LAPTOP, "mkdir site; cp bin/skep site/; echo new >> site/skep; busybox httpd -p 8000 -h site");
        let digest = ok(w, LAPTOP, "sha256sum < site/skep")[..64].to_owned();
        let package = "--package http://192.0.2.11:8000/skep";
        let add = format!("skep host add --new prod {package} --sha256 {digest} {LOGINS}");
        fails(w, LAPTOP, &add.replace(&digest, &"0".repeat(64)), &[&format!("digest is {digest}")]);
        fails(w, LAPTOP, &add.replace("8000/skep", "8000/none"), &["download http://192.0.2.11:8000/none", "404"]);
        fails(w, LAPTOP, &format!("skep -H unix:///absent host add {LOGINS}"), &["Cannot connect"]);
        let planned = ok(w, LAPTOP, &format!("{add} --dry-run"));
        assert!(
            planned.matches("install Skep, create the swarm").count() == 1 && planned.matches("join the").count() == 2,
            "{planned}"
        );

        ok(w, "node2", WRONG_CLOCK);
        fails(w, LAPTOP, &add, &["120 minutes ahead", "the first host has not created the swarm", "0 of 3"]);
        assert_eq!(ok(w, LAPTOP, "skep context ls -q").trim(), "default");
        ok(w, "node2", "rm /usr/local/bin/date");
        ok(w, "node4", WRONG_CLOCK);
        fails(w, LAPTOP, &add, &["✓ created the swarm as manager", "2 of 3"]);
        assert_eq!(ok(w, LAPTOP, "skep context show").trim(), "default");
        ok(w, "node4", "rm /usr/local/bin/date");
        assert_eq!(ok(w, LAPTOP, &add).matches("is already a manager").count(), 2);
        assert_eq!(ok(w, LAPTOP, ROLES).trim(), "node2:manager node3:manager node4:manager");
        assert!(ok(w, "node4", "sha256sum < /usr/local/bin/skep").starts_with(&digest));

        fails(w, LAPTOP, "skep host add --new prod root@192.0.2.13", &["it exists, and leads to ssh://root@192.0.2.12"]);
        fails(w, LAPTOP, "skep host add --new other root@192.0.2.13", &["it already belongs to another swarm"]);
        ok(w, LAPTOP, "echo newer >> site/skep; (cd site; sha256sum skep > SHA256SUMS)");
        assert!(ok(w, LAPTOP, "skep host upgrade --package site/skep node4").contains("node4: upgraded"));
        assert_eq!(ok(w, "node4", "sha256sum < /usr/local/bin/skep"), ok(w, LAPTOP, "sha256sum < site/skep"));

        let witness = "skep host add --role witness --package site/skep root@192.0.2.14";
        fails(w, LAPTOP, witness, &["is already a manager with tasks"]);
        ok(w, LAPTOP, "skep host rm --force --delete-data node4");
        assert!(ok(w, LAPTOP, witness).contains("joined as witness"));
        assert_eq!(ok(w, LAPTOP, "skep node inspect -f '{{.Spec.Role}} {{.Spec.Availability}}' node4").trim(), "manager drain");
    }
}
