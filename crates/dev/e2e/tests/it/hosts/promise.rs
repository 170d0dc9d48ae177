//! "Keep your Compose file, add servers, survive the loss of one", with the real programs of `examples`: WordPress with MariaDB in named
//! volumes, Gitea with PostgreSQL in directories, rclone as the object store. The test prints its times.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use skep_e2e::{testbed, that, wait};

use super::laptop::AUTHORITY;
use crate::docs::examples;
use crate::docs::mirror::{self, HUB};
use crate::docs::servers::Testbed;
use crate::docs::ssh;
use crate::hosts::ok;

const SERVERS: [&str; 3] = ["node1", "node2", "node3"];
/// The host of the rehearsal, and the one that replaces all servers.
const SPARES: [&str; 2] = ["node4", "node5"];
/// Time for which visitors write before each loss.
const BUSY: Duration = Duration::from_secs(10);

/// Additions to the examples: a host name, a built image with a page for the visitors, and a password. Neither project has a setting for
/// standbys or backups.
const ADDITIONS: &str = r#"
echo 'services: {wordpress: {image: blog, build: ., labels: {skep.host: blog.test}}}' > /srv/blog/compose.override.yaml
printf 'FROM wordpress:6\nCOPY rows.php /var/www/html/\nRUN mkdir -m 777 /var/www/html/wp-content/uploads\n' > /srv/blog/Dockerfile
cat > /srv/blog/rows.php <<'END'
<?php require 'wp-load.php';
if (isset($_POST['title']) && !wp_insert_post(['post_title' => $_POST['title']])) http_response_code(500);
if (isset($_GET['all'])) echo implode(' ', $wpdb->get_col("SELECT post_title FROM $wpdb->posts"));
END
printf smoke-and-honey > /srv/git/password
"#;

const CURL: &str = "curl --silent --show-error --fail --max-time 3 --user keeper:smoke-and-honey";
const JSON: &str = "-H 'Content-Type: application/json'";

fn address(host: &str) -> String {
    format!("192.0.2.1{}", host.trim_start_matches("node"))
}

#[derive(Debug, Clone, Copy)]
enum Application {
    WordPress,
    Gitea,
}

impl Application {
    /// Returns the command that writes a row through a host.
    fn write(self, host: &str, row: &str) -> String {
        match self {
            Self::WordPress => format!("{CURL} -d title={row} {}:8081/rows.php", address(host)),
            Self::Gitea => {
                let label = format!(r#"{{"name": "{row}", "color": "ffcc00"}}"#);
                format!("{CURL} {JSON} -d '{label}' {}:3000/api/v1/repos/keeper/hive/labels", address(host))
            }
        }
    }

    fn rows(self, w: &mut Testbed, host: &str) -> BTreeSet<String> {
        let url = match self {
            Self::WordPress => "8081/rows.php?all",
            Self::Gitea => "3000/api/v1/repos/keeper/hive/labels",
        };
        let text = answer(w, &format!("{CURL} '{}:{url}'", address(host)));
        text.split(|c: char| !c.is_alphanumeric()).filter(|word| word.starts_with("row")).map(str::to_owned).collect()
    }
}

/// Repeats a visitor's command until it succeeds.
fn answer(w: &mut Testbed, command: &str) -> String {
    wait(command, || {
        let (code, output) = w.run(HUB, command);
        that(code == 0, &output).map(|()| output)
    })
}

/// A client of one application, which remembers its acknowledged rows.
struct Visitor {
    application: Application,
    tries: u32,
    rows: Vec<(String, Instant)>,
}

impl Visitor {
    fn write(&mut self, w: &mut Testbed, host: &str) {
        self.tries += 1;
        let row = format!("row{}", self.tries);
        if w.run(HUB, &self.application.write(host, &row)).0 == 0 {
            self.rows.push((row, Instant::now()));
        }
    }

    fn first_answer_after(&self, time: Instant) -> Option<Duration> {
        self.rows.iter().find_map(|(_, at)| at.checked_duration_since(time))
    }
}

/// Lets the visitors write through a host until a condition holds.
fn visit_until(
    w: &mut Testbed,
    visitors: &mut [Visitor],
    host: &str,
    condition: impl Fn(&mut Testbed, &[Visitor]) -> Result<(), String>,
) {
    wait("a condition, while visitors write", || {
        visitors.iter_mut().for_each(|visitor| visitor.write(w, host));
        std::thread::sleep(Duration::from_millis(300));
        condition(w, visitors)
    });
}

/// Starts the object store, the registry and the certificate authority. Returns `None` if a program is missing.
fn start_world() -> Option<Testbed> {
    let rclone = skep_e2e::from_conda("rclone")?;
    skep_testkit::program("pebble")?;
    let mut bed = Testbed::new("promise", 5);
    let w = &mut bed;
    mirror::start(w, &examples::APPLICATION_IMAGES)?;
    ssh::start(w, SERVERS[0], &SERVERS[1..])?;
    let serve = "serve s3 --addr 192.0.2.10:9000 --auth-key keeper,honey $DIR/store";
    ok(w, HUB, &format!("mkdir -p $DIR/store/backups; {} {serve} > rclone.log 2>&1 &", rclone.display()));
    ok(w, HUB, &AUTHORITY.replace("192.0.2.11", "192.0.2.10"));
    for host in [SERVERS[0], SPARES[0], SPARES[1]] {
        ok(w, host, &format!("{} install", testbed::binary().display()));
    }
    ok(w, SERVERS[0], &format!("cp -r '{0}/wordpress' /srv/blog && cp -r '{0}/gitea' /srv/git", examples::DIRECTORY));
    ok(w, SERVERS[0], ADDITIONS);
    Some(bed)
}

fn four_commands(w: &mut Testbed) {
    let first = SERVERS[0];
    ok(w, first, "export AWS_ACCESS_KEY_ID=keeper AWS_SECRET_ACCESS_KEY=honey");
    ok(w, first, "skep swarm init");
    // Real servers would reach Let's Encrypt.
    ok(w, first, "skep entry set --ca https://192.0.2.10:14000/dir --ca-root $DIR/hub/source/ca.pem");
    ok(w, first, "skep host add --role manager root@192.0.2.12 root@192.0.2.13");
    ok(w, first, "skep protect --to s3://backups/prod --endpoint http://192.0.2.10:9000 --key $DIR/skep-recovery.key");
    ok(w, first, "(cd /srv/blog && skep up)");
    ok(w, first, "(cd /srv/git && skep up)");

    let form = "weblog_title=Apiary&user_name=keeper&admin_password=honey&admin_password2=honey&admin_email=keeper@example.org";
    answer(w, &format!("{CURL} --max-time 60 -d '{form}' '192.0.2.11:8081/wp-admin/install.php?step=2' | grep Success"));
    let repository = r#"{"name": "hive", "auto_init": true, "readme": "Default", "default_branch": "main"}"#;
    answer(w, &format!("{CURL} --max-time 60 {JSON} -d '{repository}' 192.0.2.11:3000/api/v1/user/repos"));
    ok(w, first, "skep service exec blog_wordpress sh -c 'echo picture > /var/www/html/wp-content/uploads/bee'");
}

/// Checks that all four services would fail over, and that the directories have the live files.
fn is_protected(w: &mut Testbed) -> Result<(), String> {
    let (_, status) = w.run(SERVERS[0], "skep swarm status");
    that(status.matches("keeps every commit").count() == 4, status)?;
    for service in ["git_server", "git_db"] {
        let (_, node) =
            w.run(SERVERS[0], &format!("skep service ps -f desired-state=running --format '{{{{.Node}}}}' {service}"));
        that(node.trim() == SERVERS[0], format!("{service} is on {node}"))?;
    }
    Ok(())
}

fn host_loses_power(w: &mut Testbed, visitors: &mut [Visitor], host: &str, survivor: &str) {
    visit_until(w, visitors, survivor, |w, _| is_protected(w));
    let protected = Instant::now();
    visit_until(w, visitors, survivor, |_, _| that(protected.elapsed() > BUSY, "too early"));
    let off = Instant::now();
    w.power_off(host);
    visit_until(w, visitors, survivor, |_, all| that(all.iter().all(|one| one.first_answer_after(off).is_some()), "no answer"));
    for visitor in visitors.iter_mut() {
        let stored = visitor.application.rows(w, survivor);
        let gap = visitor.first_answer_after(off);
        println!("Without {host}, {:?} writes again after {gap:.1?}", visitor.application);
        assert!(visitor.rows.iter().all(|(row, _)| stored.contains(row)), "rows are lost: {:?}", visitor.application);
    }
    ok(w, survivor, &format!("skep service exec git_server touch /data/without-{host}"));
    let on = Instant::now();
    w.power_on(host);
    visit_until(w, visitors, survivor, |w, _| is_protected(w));
    println!("All is protected and in its directory {:.1?} after the return of {host}", on.elapsed());
    ok(w, SERVERS[0], &format!("test -e /srv/git/gitea/without-{host}"));
    for visitor in visitors {
        let stored = visitor.application.rows(w, survivor);
        assert!(
            visitor.rows.iter().all(|(row, _)| stored.contains(row)),
            "the return has lost rows: {:?}",
            visitor.application
        );
    }
}

/// Returns rows, files, a secret and a certificate.
fn contents(w: &mut Testbed, host: &str) -> Vec<String> {
    let at = address(host);
    let page = "https://blog.test/rows.php";
    vec![
        format!("{:?}", Application::WordPress.rows(w, host)),
        format!("{:?}", Application::Gitea.rows(w, host)),
        answer(w, &format!("{CURL} {at}:8081/wp-content/uploads/bee")),
        answer(w, &format!("{CURL} {at}:3000/api/v1/repos/keeper/hive/raw/README.md")),
        ok(w, host, "skep service exec git_server cat /run/secrets/password"),
        answer(
            w,
            &format!("{CURL} --cacert root.pem --resolve blog.test:443:{at} -w '%{{certs}}' {page} | grep 'Serial Number'"),
        ),
    ]
}

fn all_hosts_are_lost(w: &mut Testbed) {
    let first = SERVERS[0];
    let before = contents(w, first);
    ok(w, first, "skep volume ls --swarm -q | xargs -n 1 skep volume backup");
    for host in SERVERS {
        w.power_off(host);
    }
    let target = "find $DIR/store -type f -printf '%p %T@ ' -exec md5sum {} ';' | sort";
    let stored = ok(w, HUB, target);
    ok(w, SPARES[0], "skep recover --key $DIR/skep-recovery.key --rehearse --yes");
    assert_eq!(contents(w, SPARES[0]), before);
    w.power_off(SPARES[0]);
    assert_eq!(ok(w, HUB, target), stored, "the rehearsal has changed the target");
    ok(w, SPARES[1], "skep recover --key $DIR/skep-recovery.key --replace --yes");
    assert_eq!(contents(w, SPARES[1]), before);
    ok(w, SPARES[1], "test -e /srv/git/gitea/without-node3");
}

mod long {
    use super::*;

    #[test]
    fn wordpress_and_gitea_survive_the_loss_of_each_host_and_of_all() {
        if let Some(why) = skep_e2e::missing() {
            return skep_testkit::skip(why);
        }
        let Some(mut bed) = start_world() else {
            return skep_testkit::skip(
                "needs Gitea and rclone of conda-forge, WordPress, PostgreSQL, pebble and openssh-server",
            );
        };
        four_commands(&mut bed);
        let mut visitors =
            [Application::WordPress, Application::Gitea].map(|application| Visitor { application, tries: 0, rows: Vec::new() });
        for (host, survivor) in SERVERS.iter().zip(SERVERS.iter().cycle().skip(1)) {
            host_loses_power(&mut bed, &mut visitors, host, survivor);
        }
        all_hosts_are_lost(&mut bed);
    }
}
