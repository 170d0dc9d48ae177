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
    shop.write("token", "test");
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
