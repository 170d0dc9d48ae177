//! A stranger's branch, previewed with the Compose file of the main branch.

use std::os::unix::fs::symlink;

use skep_e2e::Run;

use super::{IDLE, Project};
use crate::swarm::needs;

const FILE: &str = "services:
  web:
    build: {context: ./web, secrets: [token]}
    command: sleep 9999
    stop_signal: KILL
    deploy: {update_config: {monitor: 1s}}
    env_file: app.env
    environment: {GIVEN: '${GIVEN}', INDIRECT: '${INDIRECT:-}'}
    secrets: [password]
    volumes: ['./conf:/conf:ro']
secrets: {password: {file: ./password}, token: {file: ./token}}";

/// Each step reports what an earlier build has left.
const DOCKERFILE: &str = "FROM busybox:1.28
RUN --mount=type=secret,id=token cp /run/secrets/token /token
RUN --mount=type=cache,target=/cache cat /token >> /cache/seen; cp /cache/seen /seen";

#[test]
fn branch_of_a_preview_gets_nothing_of_the_pipeline_or_of_production() {
    needs!();
    let shop = Project::on(1);
    let files =
        [("web/Dockerfile", DOCKERFILE), ("conf/a", ""), ("password", "pw"), ("token", "real"), ("app.env", ""), (".env", "")];
    files.iter().for_each(|(name, text)| shop.write(name, text));
    let _ = shop.up(FILE, "").ok();
    let preview = |options: &str| {
        let words: Vec<&str> = "up --preview p1".split(' ').chain(options.split_whitespace()).collect();
        let mut command = shop.bed.skep_command("manager", &words);
        Run::of(command.current_dir(&shop.directory).envs([("DEPLOY_KEY", "private"), ("GIVEN", "given")]))
    };

    shop.write("../home/file", "A=private");
    for name in ["web", "web/Dockerfile", "conf", "password", "token", "app.env", ".env"] {
        let [path, aside] = [name, "aside"].map(|name| shop.directory.join(name));
        let target = shop.bed.disk().join(if path.is_dir() { "home" } else { "home/file" });
        std::fs::rename(&path, &aside).and_then(|()| symlink(target, &path)).expect("a link");
        preview("").fails("a preview must not use a symlink out of the project");
        std::fs::remove_file(&path).and_then(|()| std::fs::rename(&aside, &path)).expect("restored");
    }
    shop.write(".env", "COMPOSE_FILE=app.env");
    preview("").fails("name the files with -f");

    shop.write(".env", "INDIRECT=${DEPLOY_KEY}\nOWN=own");
    shop.write("app.env", "DIRECT=${DEPLOY_KEY}\nDEPLOY_KEY\nFROM_FILE=${OWN}");
    preview("").fails("a preview must not use the secret password of shop");
    shop.write("token", "test");
    shop.write("password", "test");
    let _ = preview("").ok();
    let seen = shop.inside("shop-p1_web", "echo $GIVEN $FROM_FILE $DIRECT $INDIRECT $DEPLOY_KEY; cat /token /seen").ok();
    assert_eq!(seen, "given own\ntesttest");

    shop.write("../home/deploy.env", "OWN=private");
    assert!(preview("--dry-run --env-file ../home/deploy.env").err.contains("the variable OWN is not set"));

    let shared =
        format!("volumes: ['../home:/d'], deploy: {{labels: {{com.skep.shared-paths: {}}}}}", shop.bed.disk().display());
    for (setting, refused) in [
        (shared.as_str(), "the bind mount of"),
        ("logging: {driver: syslog, options: {syslog-address: 'udp://127.0.0.1:5514'}}", "the log driver syslog"),
    ] {
        shop.write("compose.yaml", &format!("{IDLE}services: {{web: {{<<: *idle, {setting}}}}}"));
        preview("--dry-run").fails(&format!("a preview must not use {refused}"));
        assert_eq!(preview("--dry-run --with-external").code, 2);
    }
}

#[test]
fn preview_gets_no_exported_password_of_production() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {web: {<<: *idle, environment: [DB_PASSWORD], secrets: [api]}}\nsecrets: {api: {environment: API}}";
    shop.write("compose.yaml", &format!("{IDLE}{file}"));
    let up = |variables: &str, options: &str| {
        shop.bed.sh("manager", &format!("cd {} && {variables} skep up {options}", shop.directory.display()))
    };
    let _ = up("DB_PASSWORD=real1 API=real2", "").ok();
    up("DB_PASSWORD=real1 API=test2", "--preview p1").fails("a preview must not use the variable DB_PASSWORD of shop");
    up("DB_PASSWORD=test1 API=real2", "--preview p1").fails("a preview must not use the secret api of shop");
    assert_eq!(up("DB_PASSWORD=test1 API=test2", "--preview p1 --dry-run").code, 2);
}

#[test]
fn preview_from_the_checkout_of_production_gets_none_of_its_data() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {web: {<<: *idle, env_file: .env, volumes: ['./data:/d', './app.db:/app.db']}}";
    for (name, text) in [(".env", "URL=db://real"), ("data/seed", "first"), ("app.db", "")] {
        shop.write(name, text);
    }
    let git = |line: &str| shop.bed.sh("manager", &format!("cd {} && git {line}", shop.directory.display())).ok();
    git("init -q && git add data");
    let _ = shop.up(file, "").ok();
    let _ = shop.inside("shop_web", "echo customer | tee /d/passport > /app.db").ok();
    assert_eq!(std::fs::read_to_string(shop.directory.join("app.db")).expect("read"), "customer\n");
    assert_eq!(shop.skep("up").ok(), "Stack shop is up to date");

    shop.skep("up --preview p1 --yes").fails("a preview must not use the file .env of shop (URL)");
    shop.write("test.env", "URL=db://${SKEP_PREVIEW}");
    shop.write("compose.preview.yaml", "services: {web: {env_file: !override test.env}}");
    shop.skep("up --preview p1 --yes").fails("app.db, to which tasks can write");
    let build = r#"build: {dockerfile_inline: "FROM busybox:1.28\nCOPY data /d"}"#;
    shop.write(
        "compose.preview.yaml",
        &format!("services: {{web: {{env_file: !override test.env, volumes: !reset [], {build}}}}}"),
    );
    shop.skep("up --preview p1 --yes").fails("data/passport, which is no part of its branch");
    shop.write("compose.preview.yaml", "services: {web: {env_file: !override test.env, volumes: !override ['./data:/d']}}");
    for seed in ["first", "second"] {
        shop.write("data/seed", seed);
        git("add data/seed");
        let _ = shop.skep("up --preview p1 --yes").ok();
        assert_eq!(shop.inside("shop-p1_web", "echo $URL $(ls /d) $(cat /d/seed)").ok(), format!("db://p1 seed {seed}"));
    }
}
