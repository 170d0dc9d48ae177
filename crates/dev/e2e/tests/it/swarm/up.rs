//! `skep up`, from a Compose file to running services, previews, and what would be lost with each host.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images;

use crate::swarm::needs;

/// The swarm has one manager. The database stays there, with its volume.
const FILE: &str = r#"
name: shop
services:
  web:
    build: {context: ./web, args: {PAGE: one}}
    command: httpd -f -p 8000 -h /site
    ports: ["8080:8000"]
    deploy: {replicas: 2, placement: {constraints: [node.role == manager]}}
  db:
    image: busybox:1.28
    command: sleep 100000
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.role == manager]}}
volumes: {data: {}}
"#;
/// Services that never run for long.
const NEVER: &str = "services:
  crash: {image: 'busybox:1.28', command: sh -c 'echo no start; exit 3'}
  nowhere: {image: 'busybox:1.28', deploy: {placement: {constraints: [node.labels.none == 1]}}}
  once: {image: 'busybox:1.28', command: 'true', deploy: {restart_policy: {condition: none}}}
";
const DOCKERFILE: &str = "FROM busybox:1.28\nARG PAGE\nCOPY index.html /site/\nRUN echo $PAGE >> /site/index.html\n";

/// Runs `skep up` in the directory of the Compose file.
pub(crate) fn up(bed: &Testbed, directory: &Path, options: &[&str]) -> Run {
    Run::of(bed.skep_command("manager", &[&["up"], options].concat()).current_dir(directory))
}

/// Scenarios U1 to U5, and U13 with one manager.
#[test]
fn up_builds_and_deploys_and_status_names_the_host_that_must_not_fail() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 1);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:1.28"));
    let shop = bed.scratch().join("shop");
    let write = |name: &str, text: &str| std::fs::write(shop.join(name), text).expect("written");
    std::fs::create_dir_all(shop.join("web")).expect("a directory");
    up(&bed, &shop, &[]).fails("no compose.yaml in ");
    write("compose.yaml", FILE);
    write("web/Dockerfile", DOCKERFILE);
    write("web/index.html", "hello ");

    // Nothing exists yet, and `--dry-run` changes nothing.
    let dry = up(&bed, &shop, &["--dry-run"]);
    assert!(dry.code == 2 && dry.out.contains("+ service shop_web") && dry.out.contains("+ network shop_default"), "{dry:?}");
    assert_eq!(bed.api("manager", "GET", "/services", None), Ok(Value::Array(Vec::new())));
    assert!(!bed.log("manager").contains("fetch manifest"), "the image that up builds was looked up in a registry");

    // Only files that the Dockerfile copies are worth a question.
    write("web/.env", "PASSWORD=1");
    let first = up(&bed, &shop, &[]);
    assert!(first.err.contains("WARNING: if manager fails, shop_db waits: ") && !first.err.contains(".env"), "{first:?}");
    let first = first.ok();
    for output in [&first, &dry.out] {
        assert!(output.contains("+ service shop_db    on manager\n"), "{output}");
    }
    let address = format!("http://{}:8080", bed.address("manager"));
    assert!(first.contains(&format!("shop_web: {address}   200 in ")), "{first}");
    assert!(first.contains("For HTTPS, add the label skep.host with a host name to shop_web"), "{first}");
    assert_eq!(bed.running("manager", "shop_web").len(), 2);

    // A second run finds nothing to do. A changed file replaces only its service.
    let (web, database) = (bed.running("manager", "shop_web"), bed.running("manager", "shop_db"));
    for (options, verdict) in [(&["--dry-run"][..], "Stack shop is unchanged"), (&[], "Stack shop is up to date")] {
        let again = up(&bed, &shop, options).ok();
        assert!(again.contains(verdict), "{again}");
    }
    assert_eq!(bed.running("manager", "shop_web"), web);
    write("compose.yaml", &FILE.replace("PAGE: one", "PAGE: two"));
    let argument = up(&bed, &shop, &["--dry-run"]);
    assert!(argument.code == 2 && argument.out.contains("~ service shop_web   build arguments"), "{argument:?}");
    write("compose.yaml", FILE);
    write("web/index.html", "goodbye ");
    write("web/Dockerfile", &DOCKERFILE.replace("COPY index.html", "COPY ."));
    up(&bed, &shop, &[]).fails("shop_web: web/.env may become part of its image");
    let load = Load::start(&[bed.address("manager")], 8080, 2, Duration::from_millis(20));
    let changed = up(&bed, &shop, &["--yes"]);
    let tally = load.stop();
    assert!(tally.answered > 0 && tally.failed == 0, "{:#?}", tally.failures);
    assert!(changed.err.contains("web/.env may become part of its image") && !changed.err.contains("fails"), "{changed:?}");
    let changed = changed.ok();
    assert!(changed.contains("~ service shop_web   image, 2 tasks are replaced"), "{changed}");
    assert_eq!(bed.running("manager", "shop_db"), database);

    // A program that crashes is rolled back, and its log is shown.
    write("compose.yaml", &FILE.replace("sleep 100000", "sh -c 'echo no luck; exit 1'"));
    let crashed = up(&bed, &shop, &[]);
    assert!(crashed.code == 1 && crashed.err.contains("Last lines of shop_db"), "{crashed:?}");
    assert!(format!("{}{}", crashed.out, crashed.err).contains("no luck"), "{crashed:?}");
    crashed.fails("shop_db was rolled back and runs its previous version: task: non-zero exit (1)");
    let database = bed.await_running("manager", "shop_db", 1);

    // Removing a service needs an answer, and here is no terminal.
    write("compose.yaml", &FILE.replace("  db:\n", "  other:\n"));
    up(&bed, &shop, &[]).fails("shop_db is no longer in the file and will be removed");
    write("web/Dockerfile", "FROM busybox:1.28\nRUN false\n");
    up(&bed, &shop, &["--yes"]).fails("service web cannot be built. Nothing was deployed");
    assert_eq!(bed.running("manager", "shop_db"), database);

    // The only manager, and the only node that can run the database.
    let status = bed.skep("manager", &["swarm", "status"]).ok();
    for expected in [
        "manager   the swarm can no longer be changed: it is the only manager",
        "→ skep swarm join-token manager",
        "shop_db waits: ",
        "no volume is lost",
    ] {
        assert!(status.contains(expected), "{expected}: {status}");
    }

    // New services that cannot start end the command. One that only has a single job to do is no failure.
    write("web/Dockerfile", DOCKERFILE);
    write("compose.yaml", &FILE.replace("services:\n", NEVER));
    let never = up(&bed, &shop, &["--yes"]);
    assert!(never.err.contains("shop_nowhere does not start: no suitable node"), "{never:?}");
    assert!(never.err.contains("shop_crash does not start: ") && never.out.contains("no start"), "{never:?}");
    assert!(!never.err.contains("shop_once does not start"), "{never:?}");
    never.fails("tasks ended: task: non-zero exit (3)");

    up(&bed, &shop, &["--down"]).ok();
    assert_eq!(up(&bed, &shop, &["--down", "--dry-run"]).ok(), "Stack shop has nothing to remove");
    wait("no service", || {
        let services = bed.api("manager", "GET", "/services", None)?;
        that(services.as_array().is_some_and(Vec::is_empty), services)
    });
}

/// The secret of the real stack is external, and previews have another one.
const SHOP: &str = r#"
name: shop
services:
  web:
    image: web:1
    ports: ["8080:8000"]
    volumes: ["data:/data"]
    secrets: [password]
    deploy:
      replicas: 2
      labels: {skep.host: shop.test, skep.host.port: "8000"}
      placement: {constraints: [node.role == manager]}
volumes: {data: {}}
secrets: {password: {external: true}}
"#;
const PREVIEW: &str = "
services: {web: {deploy: {placement: !override {constraints: [node.role == worker]}}}}
secrets: {password: !override {file: ./test-password}}
";

/// Scenario U10: a node returns after the end of a preview, and deletes its volume when the daemon's clock has run for a day.
fn check_volume_after_return(bed: &Testbed, host: &str, volume: &str) {
    let dirs = std::fs::read_dir("/usr/lib").into_iter().flatten().flatten();
    let Some(library) = dirs.map(|dir| dir.path().join("faketime/libfaketimeMT.so.1")).find(|path| path.exists()) else {
        return skep_testkit::skip("needs libfaketime");
    };
    bed.power_on(host);
    wait("no container of the preview", || {
        let containers = bed.d(host, "ps -aq").ok();
        that(containers.is_empty(), containers)
    });
    let _ = bed.d(host, &format!("volume create --label com.docker.stack.namespace=shop {volume}-kept")).ok();
    let (clock, next) = (bed.scratch().join("clock"), bed.scratch().join("next-clock"));
    let set_clock = |hours: u32| {
        std::fs::write(&next, format!("+{hours}h")).and_then(|()| std::fs::rename(&next, &clock)).expect("written");
    };
    set_clock(0);
    bed.stop_daemon(host);
    let (library, file) = (library.to_string_lossy(), clock.to_string_lossy());
    let environment = [("LD_PRELOAD", &*library), ("FAKETIME_TIMESTAMP_FILE", &*file), ("FAKETIME_NO_CACHE", "1")];
    bed.host(host).spawn_daemon_with(&bed.playground.place, &environment).expect("started");
    wait("the daemon", || bed.api(host, "GET", &format!("/volumes/{volume}"), None));
    // The daemon may miss some of these hours, because it starts to wait for the next one a moment later.
    let mut hours = 0;
    wait("the end of the volume", || {
        hours += 1;
        set_clock(hours);
        let volumes = bed.d(host, "volume ls -q").out;
        that(volumes.trim() == format!("{volume}-kept"), volumes)
    });
    assert!(hours >= 24, "deleted after {hours} hours");
}

/// Scenarios U9 to U12.
#[test]
fn preview_runs_beside_its_stack_and_ends_on_its_own() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load_demo("web:1", "1.0");
    let shop = bed.scratch().join("shop");
    std::fs::create_dir_all(&shop).expect("a directory");
    let write = |name: &str, text: &str| std::fs::write(shop.join(name), text).expect("written");
    write("compose.yaml", SHOP);
    write("test-password", "test");
    let create = Run::of(bed.skep_command("manager", &["secret", "create", "password", "test-password"]).current_dir(&shop));
    let _ = create.ok();
    let _ = up(&bed, &shop, &[]).ok();
    let web = bed.await_running("manager", "shop_web", 2);

    up(&bed, &shop, &["--preview", "pr-1"]).fails("a preview must not use the external secret password");
    write("compose.preview.yaml", PREVIEW);
    let first = up(&bed, &shop, &["--preview", "pr-1", "--for", "1h"]);
    assert!(!first.err.contains("WARNING: if "), "the data of a preview need no protection: {first:?}");
    let first = first.ok();
    assert!(first.contains("shop-pr-1_web: https://pr-1.shop.test"), "{first}");
    assert!(first.contains("Preview shop-pr-1 ends in about an hour"), "{first}");
    assert_eq!(bed.running("manager", "shop-pr-1_web").len(), 1);
    let listed = bed.skep("manager", &["preview", "ls"]).ok();
    assert!(listed.contains("https://pr-1.shop.test") && !listed.contains("shop_web"), "{listed}");

    // The same command extends the time, and replaces no task.
    let task = bed.running("manager", "shop-pr-1_web");
    let _ = up(&bed, &shop, &["--preview", "pr-1", "--for", "5h"]).ok();
    assert!(bed.skep("manager", &["preview", "ls"]).ok().contains("in 5 hours"));
    assert_eq!(bed.running("manager", "shop-pr-1_web"), task);

    // `--dry-run` lists what `--down` would remove.
    let dry = up(&bed, &shop, &["--down", "--dry-run"]);
    let expected = "Stack shop:\n  - service shop_web\n  - network shop_default\nIts volumes stay\n";
    assert_eq!((dry.code, dry.out.as_str()), (2, expected), "{dry:?}");
    let dry = up(&bed, &shop, &["--preview", "pr-1", "--down", "--dry-run"]);
    for line in ["- service shop-pr-1_web\n", "- secret shop-pr-1_password", "- volume shop-pr-1_data on worker1\n"] {
        assert!(dry.code == 2 && dry.out.contains(line) && !dry.out.contains("shop_data"), "{line}: {dry:?}");
    }
    up(&bed, &shop, &["--down", "--no-build"]).fails("--no-build has no effect with --down");
    assert_eq!((bed.running("manager", "shop_web"), bed.running("manager", "shop-pr-1_web")), (web.clone(), task));

    // `--down` also removes the volumes, on every node.
    let volumes = || bed.skep("manager", &["volume", "ls", "--swarm", "--quiet"]).ok();
    assert!(volumes().contains("shop-pr-1_data"));
    let down = up(&bed, &shop, &["--preview", "pr-1", "--down"]);
    assert!(down.code == 0 && !down.err.contains("may stay"), "{down:?}");
    assert!(!volumes().contains("shop-pr-1_data") && volumes().contains("shop_data"));

    // A preview for a minute ends after two.
    let _ = up(&bed, &shop, &["--preview", "pr-2", "--for", "60s"]).ok();
    bed.power_off("worker1");
    wait("the end of the preview", || {
        let left =
            ["/services", "/networks", "/secrets"].map(|path| bed.api("manager", "GET", path, None).map(|all| all.to_string()));
        that(left.iter().all(|all| all.as_ref().is_ok_and(|all| !all.contains("shop-pr-2"))), format!("{left:?}"))
    });
    assert_eq!(bed.running("manager", "shop_web"), web, "the real stack has not noticed anything");
    check_volume_after_return(&bed, "worker1", "shop-pr-2_data");
}
