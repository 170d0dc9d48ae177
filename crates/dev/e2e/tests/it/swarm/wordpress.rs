//! Real applications with both clients: WordPress with MariaDB, installed through the routing mesh, whose data survives
//! failures of the database's host; the same applications as stacks; and a calculator with redis.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use skep_e2e::client::Client;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_testkit::images;

use crate::swarm::needs;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];

/// Starts a swarm whose hosts have the images, or returns `None` if the software is not installed.
fn with_software() -> Option<Testbed> {
    let Some((mysql, wordpress)) = images::wordpress::mysql().zip(images::wordpress::wordpress()) else {
        skep_testkit::skip("needs mariadb-server-core, wordpress and its theme");
        return None;
    };
    let bed = Testbed::swarm(3, 1);
    bed.load(images::archive(&mysql, "mysql:5.7"));
    bed.load(images::archive(&wordpress, "wordpress:latest"));
    Some(bed)
}

/// A browser: curl with its own cookies.
struct Browser(PathBuf);

impl Browser {
    fn new(dir: &Path, name: &str) -> Self {
        let jar = dir.join(format!("{name}.cookies"));
        // Removes the cookies of an earlier browser.
        let _ = std::fs::remove_file(&jar);
        Self(jar)
    }

    fn get(&self, url: &str, more: &[&str]) -> Result<String, String> {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "-g", "-L", "--noproxy", "*", "--max-time", "30", "-b"]).arg(&self.0).arg("-c").arg(&self.0);
        let done = Run::of(curl.args(more).arg(url));
        if done.code == 0 { Ok(done.out) } else { Err(format!("{url}: {}", done.err)) }
    }

    /// Submits a form and expects a page that contains `text`.
    fn post(&self, url: &str, form: &[(&str, &str)], header: &str, text: &str) -> Result<String, String> {
        let fields: Vec<String> = form.iter().map(|(k, v)| format!("{k}={v}")).collect();
        let mut more = vec!["-H", header];
        fields.iter().for_each(|f| more.extend(["--data-urlencode", f]));
        let page = self.get(url, &more)?;
        that(page.contains(text), format!("{url} has no {text}: {page}"))?;
        Ok(page)
    }

    fn shows(&self, url: &str, text: &str) {
        wait(&format!("{url} to show {text:?}"), || {
            let page = self.get(url, &[])?;
            that(page.contains(text), page)
        });
    }
}

/// Runs WordPress's installer on one host once every host responds, and writes a post. Returns the post's path.
fn install(bed: &Testbed, browser: &Browser, service: &str, port: &str) -> String {
    for host in HOSTS {
        browser.shows(&format!("http://{}{port}/", bed.address(host)), "action=\"install.php?step=2\"");
    }
    let post = write_post(browser, &format!("http://{}{port}", bed.address("worker1")));
    let post = post.unwrap_or_else(|e| panic!("{e}\n{}", bed.docker("manager", &["service", "logs", "--raw", service]).err));
    format!("{port}/?rest_route=/wp/v2/posts/{post}")
}

/// Writes a post on a newly installed site and returns its ID.
fn write_post(browser: &Browser, site: &str) -> Result<Value, String> {
    let admin = [("user_name", "keeper"), ("admin_password", "smoke-and-honey"), ("admin_password2", "smoke-and-honey")];
    let rest = [("weblog_title", "The apiary"), ("admin_email", "keeper@example.org"), ("blog_public", "0")];
    browser.post(
        &format!("{site}/wp-admin/install.php?step=2"),
        &[&admin[..], &rest[..]].concat(),
        "Accept: */*",
        "Success!",
    )?;
    browser.shows(&format!("{site}/wp-login.php"), "The apiary");
    let login = [("log", "keeper"), ("pwd", "smoke-and-honey"), ("testcookie", "1")];
    browser.post(&format!("{site}/wp-login.php"), &login, "Accept: */*", "Dashboard")?;
    let nonce = browser.get(&format!("{site}/wp-admin/admin-ajax.php?action=rest-nonce"), &[])?;
    let post = [("title", "Swarming season"), ("content", "Two hives today."), ("status", "publish")];
    let made = browser.post(&format!("{site}/?rest_route=/wp/v2/posts"), &post, &format!("X-WP-Nonce: {nonce}"), "\"id\":")?;
    let made: Value = serde_json::from_str(&made).map_err(|e| format!("{e}: {made}"))?;
    browser.shows(&format!("{site}/?p={}", made["id"]), "Two hives today.");
    Ok(made["id"].clone())
}

/// Asserts that a new visitor finds the post on every host.
fn the_post_is_there(bed: &Testbed, post: &str) {
    let visitor = Browser::new(bed.scratch(), "visitor");
    for host in HOSTS {
        visitor.shows(&format!("http://{}{post}", bed.address(host)), "Two hives today.");
    }
}

const SITE: &str = r#"
version: "3"
services:
  web:
    image: wordpress
    ports: ["8080:80"]
    environment: {WORDPRESS_DB_HOST: mysql, WORDPRESS_DB_PASSWORD: root}
    depends_on: [mysql]
    networks: [site]
    deploy:
      replicas: 3
      restart_policy: {condition: on-failure, delay: 5s, max_attempts: 3}
      update_config: {parallelism: 1, delay: 10s}
  mysql:
    image: mysql:5.7
    environment: {MYSQL_ROOT_PASSWORD: root, MYSQL_DATABASE: wordpress}
    networks: [site]
    volumes: ["mysql-data:/var/lib/mysql"]
    deploy:
      mode: global
      placement: {constraints: [node.role == manager]}
networks:
  site: {driver: overlay}
volumes:
  mysql-data:
"#;

/// The compose file with the password in an existing secret and an update of all tasks at once.
fn with_secret() -> String {
    SITE.replace("version: \"3\"", "version: \"3.1\"")
        .replace("WORDPRESS_DB_PASSWORD: root}", "WORDPRESS_DB_PASSWORD_FILE: /run/secrets/pw}\n    secrets: [pw]")
        .replace("MYSQL_ROOT_PASSWORD: root,", "MYSQL_ROOT_PASSWORD_FILE: /run/secrets/pw,")
        .replace("    volumes: [\"mysql", "    secrets: [pw]\n    volumes: [\"mysql")
        .replace("parallelism: 1, delay: 10s", "parallelism: 3")
        + "secrets:\n  pw: {external: true}\n"
}

const CALCULATOR: &str = r#"
version: "3"
services:
  calculator:
    image: calculator:1
    ports: ["8881:8080"]
    deploy: {replicas: 3}
  redis:
    image: redis:1
"#;

/// Returns the calculator's result on a host, and whether it came from the cache.
fn sum(bed: &Testbed, host: &str, query: &str) -> Result<(String, bool), String> {
    let request = format!("GET /sum?{query} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    let answer = web::exchange(&bed.address(host), 8881, request.as_bytes(), |_| false)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(|| format!("{answer:?}"))?;
    that(head.starts_with("HTTP/1.1 200"), &answer)?;
    Ok((body.trim().to_owned(), head.contains("Cache: hit")))
}

#[test]
fn application_stacks_work_with_both_clients() {
    needs!();
    let Some(redis) = images::redis() else { return skep_testkit::skip("needs redis-server") };
    let Some(bed) = with_software() else { return };
    bed.load(images::archive(&redis, "redis:1"));
    let program = Path::new(env!("CARGO_BIN_EXE_calculator"));
    let calculator = images::with_program(skep_image::ImageBuilder::new().dir("/etc", 0o755), program);
    bed.load(images::archive(&calculator.entrypoint(&[&program.to_string_lossy()]), "calculator:1"));
    let secret = serde_json::json!({"Name": "pw", "Data": "cm9vdA=="});
    bed.api("manager", "POST", "/secrets/create", Some(&secret)).expect("a secret");
    let dir = bed.playground.place.data.clone();
    let mut post = None;
    for client in Client::BOTH {
        let m = |args: &str| client.line(&bed, "manager", args);
        let deploy = |name: &str, text: &str| {
            let file = dir.join("docker-compose.yml");
            std::fs::write(&file, text).expect("written");
            wait("what was there before to be gone", || {
                let done = m(&format!("stack deploy --resolve-image never --compose-file {} {name}", file.display()));
                if done.code == 0 { Ok(done.out) } else { Err(done.err) }
            })
        };
        let said = deploy("wordpress", SITE);
        assert!(said.contains("Creating network wordpress_site") && said.contains("Creating service wordpress_web"), "{said}");
        bed.await_running("manager", "wordpress_web", 3);
        let database = bed.await_running("manager", "wordpress_mysql", 1);
        assert_eq!(database[0].node, bed.node_id("manager"));
        // The second client finds the volume of the first client's stack.
        let post = post.get_or_insert_with(|| install(&bed, &Browser::new(bed.scratch(), "author"), "wordpress_web", ":8080"));
        the_post_is_there(&bed, post);

        let said = deploy("wordpress", &with_secret());
        assert!(said.contains("Updating service wordpress_web (id: "), "{said}");
        wait("the tasks with the secret", || {
            let (web, mysql) = (bed.running("manager", "wordpress_web"), bed.running("manager", "wordpress_mysql"));
            let state = |s: &str| m(&format!("service inspect --format {{{{.UpdateStatus.State}}}} {s}")).out;
            let states = state("wordpress_web") + &state("wordpress_mysql");
            let moved = mysql.len() == 1 && mysql[0].id != database[0].id && web.len() == 3;
            that(moved && states == "completed\ncompleted\n", states)
        });
        the_post_is_there(&bed, post);

        let _ = deploy("app", CALCULATOR);
        bed.await_running("manager", "app_calculator", 3);
        bed.await_running("manager", "app_redis", 1);
        assert_eq!(m("stack ls --format {{.Name}}={{.Services}}").ok(), "app=2\nwordpress=2");
        let listed = m("stack services app --format {{.Name}}={{.Replicas}}").ok();
        assert_eq!(listed, "app_calculator=3/3\napp_redis=1/1");
        let first = wait("the calculator", || sum(&bed, "worker2", "a=1&b=2"));
        assert_eq!(first, ("3".to_owned(), false));
        for host in HOSTS {
            // Each node receives the port and the address of redis separately.
            assert_eq!(wait(host, || sum(&bed, host, "a=1&b=2")), ("3".to_owned(), true), "{host}");
        }
        let said = m("stack rm app wordpress").ok();
        for line in ["Removing service app_redis", "Removing service wordpress_web", "Removing network wordpress_site"] {
            assert!(said.contains(line), "{line}: {said}");
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn wordpress_survives_database_host_failures() {
        needs!();
        let Some(bed) = with_software() else { return };
        for client in Client::BOTH {
            let m = |args: &str| client.line(&bed, "manager", args);
            let _ = m("network create -d overlay demo").ok();
            let _ =
                m("service create --name mysql --env MYSQL_ROOT_PASSWORD=root --env MYSQL_DATABASE=wordpress --network demo \
                   --mount type=volume,source=mysql-data,destination=/var/lib/mysql mysql:5.7")
                .ok();
            let _ =
                m("service create --name wordpress -p 80:80 --env WORDPRESS_DB_PASSWORD=root --env WORDPRESS_DB_HOST=mysql \
                   --network demo wordpress")
                .ok();
            let post = install(&bed, &Browser::new(bed.scratch(), client.name()), "wordpress", "");
            the_post_is_there(&bed, &post);

            // The data is on the node that the database started on, so the service must stay there.
            let home = bed.running("manager", "mysql")[0].node.clone();
            let hosts = HOSTS.map(|h| (bed.node_id(h), h));
            let host = hosts.iter().find(|(id, _)| *id == home).map(|(_, h)| *h).unwrap_or_else(|| panic!("no host is {home}"));
            let _ = m(&format!("service update --constraint-add node.hostname=={host} mysql")).ok();
            let before = bed.await_running("manager", "mysql", 1)[0].clone();
            assert_eq!(before.node, home);
            let _ = client.line(&bed, host, &format!("kill {}", before.container)).ok();
            wait("the database's next task", || {
                let now = bed.running("manager", "mysql");
                that(now.len() == 1 && now[0].id != before.id && now[0].node == home, format!("{now:?}"))
            });
            the_post_is_there(&bed, &post);

            let _ = m(&format!("node update --availability drain {host}")).ok();
            wait("the database to wait for its node", || {
                let ps = m("service ps --no-trunc --format {{.CurrentState}}|{{.Error}} mysql").out;
                that(ps.contains("Pending") && ps.contains(&format!("waiting for {host}, which has its volume")), ps)
            });
            let site = format!("http://{}/", bed.address(host));
            Browser::new(bed.scratch(), "visitor").shows(&site, "Error establishing a database connection");
            let _ = m(&format!("node update --availability active {host}")).ok();
            bed.await_running("manager", "mysql", 1);
            the_post_is_there(&bed, &post);

            let _ = m("service rm wordpress mysql").ok();
            // A volume can be removed when no container uses it, and a network when it has no tasks.
            for (host, args) in [(host, "volume rm mysql-data"), ("manager", "network rm demo")] {
                wait(args, || {
                    let done = client.line(&bed, host, args);
                    that(done.code == 0, done.err)
                });
            }
        }
    }
}
