//! Stacks as objects of the managers: their plans, and the versions that their history lists.

use std::process::Command;

use serde_json::json;
use skep_e2e::Run;

use super::Project;
use crate::swarm::needs;

/// Without tasks, a deploy takes no time.
fn file(version: u32, network: &str) -> String {
    format!(
        "services:\n  web: {{<<: *idle, scale: 0, environment: [V={version}], networks: [{network}], configs: [site]}}\n  \
         db: {{<<: *idle, scale: 0}}\nnetworks: {{{network}: }}\nconfigs: {{site: {{content: v{version}}}}}"
    )
}

fn history(shop: &Project, format: &str) -> Vec<String> {
    shop.skep(&format!("stack history --format {format} shop")).ok().lines().map(str::to_owned).collect()
}

#[test]
fn each_listed_version_keeps_its_number_and_can_be_deployed() {
    needs!();
    let shop = Project::on(1);
    for version in 1..=13 {
        let _ = shop.up(&file(version, if version < 8 { "old" } else { "new" }), "").ok();
    }
    for number in 0..8 {
        let _ = shop.skep(&format!("service update --detach --label-add by=hand{number} shop_db")).ok();
    }
    let listed = history(&shop, "{{.Deploy}}={{.Services}}={{.Changed}}");
    let expected = (4..=13).rev().map(|number| format!("{number}=2=shop_web"));
    assert_eq!(listed, Vec::from_iter(["14=2=shop_db".to_owned()].into_iter().chain(expected)));
    assert_eq!(
        shop.skep("config ls -q").ok().lines().count(),
        11,
        "those of the versions before the last deploy, and the new one"
    );

    let _ = shop.skep("network rm shop_old").ok();
    assert!(shop.skep("stack rollback --wait shop 4").ok().contains("Creating network shop_old"));
    let shown = |format: &str, service: &str| shop.skep(&format!("service inspect --format {format} {service}")).ok();
    assert_eq!(shown("{{.Spec.TaskTemplate.ContainerSpec.Env}}", "shop_web"), "[V=4]");
    assert!(!shown("{{.Spec.Labels}}", "shop_db").contains("hand"));
    assert_eq!(shop.up(&file(4, "old"), "").ok(), "Stack shop is up to date");
    assert_eq!(history(&shop, "{{.Deploy}}"), Vec::from_iter((6..=15).rev().map(|number| number.to_string())));
    assert_eq!(history(&shop, "{{.Deploy}}={{.RollbackTo}}")[..2], ["15=4", "14="]);

    let _ = shop.skep("down").ok();
    let _ = shop.up(&file(1, "new"), "").ok();
    assert_eq!(history(&shop, "{{.Deploy}}"), ["1"]);
}

#[test]
fn stack_of_another_client_is_adopted_and_versions_name_their_commit() {
    needs!();
    let shop = Project::on(1);
    let service = "services:\n  web: {image: 'busybox:1.28', command: sleep 9999, stop_signal: KILL}\n";
    shop.write("compose.yaml", service);
    let _ = shop.skep("stack deploy --resolve-image never -c compose.yaml shop").ok();
    let task = || shop.bed.await_running("manager", "shop_web", 1);
    let before = task();
    let git = |line: &str| {
        let identity = ["-c", "user.name=a", "-c", "user.email=a@example.com"];
        Run::of(Command::new("git").args(identity).args(line.split(' ')).current_dir(&shop.directory)).ok()
    };
    for line in ["init", "add .", "commit -m first"] {
        git(line);
    }
    let mut up = shop.bed.skep_command("manager", &["up", "--pull", "never"]);
    let _ = Run::of(up.current_dir(&shop.directory).env("SUDO_USER", "ann")).ok();
    assert_eq!(task(), before);
    let commit = git("rev-parse --short=12 HEAD");
    for command in ["stop", "start"] {
        let _ = shop.skep(&format!("stack {command} shop")).ok();
    }
    assert_eq!(history(&shop, "{{.Deploy}}={{.Author}}={{.Commit}}"), [format!("2=ann={commit}"), "1==".to_owned()]);

    shop.write("compose.yaml", &service.replace("KILL}", "KILL, volumes: ['data:/data']}\nvolumes: {data: {}}"));
    git("commit -a -m second");
    let _ = shop.skep("up --pull never --yes").ok();
    let _ = shop.skep("protect").ok();
    let commit = git("rev-parse --short=12 HEAD");
    assert_eq!(history(&shop, "{{.Deploy}}={{.Commit}}")[0], format!("3={commit}"));
    let why = shop.skep("why").ok();
    assert!(why.contains("without the standby that they should have: shop_web"), "{why}");
}

#[test]
fn refused_file_changes_nothing_and_fails_its_dry_run() {
    needs!();
    let shop = Project::on(1);
    let with = |labels: &str, second: &str| {
        format!(
            "services: {{web: {{<<: *idle, networks: [a, b], secrets: [users], labels: {{{labels}}}}}}}\n\
             networks: {{a: {{ipam: {{config: [subnet: 10.9.0.0/24]}}}}, b: {{{second}}}}}\nsecrets: {{users: {{file: users}}}}"
        )
    };
    shop.write("users", "not a list of users");
    let login = "skep.host: a.test, skep.host.port: 80, skep.host.auth: users";
    for (file, object) in
        [(with("", "ipam: {config: [subnet: 10.9.0.0/30]}"), "network shop_b"), (with(login, ""), "service shop_web")]
    {
        for options in ["--dry-run", "--yes"] {
            let run = shop.up(&file, options);
            assert!(run.code == 1 && run.err.contains(object), "{run:?}");
        }
    }
    assert_eq!(shop.skep("network ls -q --filter name=shop").ok() + &shop.skep("secret ls -q").ok(), "");
}

#[test]
fn deploy_is_refused_if_it_has_a_question_that_its_plan_lacked() {
    needs!();
    let shop = Project::on(1);
    let _ = shop.up(&file(1, "new"), "").ok();
    let body = json!({"Keep": ["shop_web"], "Accepted": []});
    let (status, text) = shop.bed.refused("manager", "POST", "/skep/v1/stacks/shop/apply", Some(&body));
    assert!(status == 409 && text.contains("shop_db is no longer in the file"), "{status} {text}");
    assert_eq!(shop.skep("service ls -q").ok().lines().count(), 2);
}

#[test]
fn secret_stays_while_a_rollback_may_need_it() {
    needs!();
    let shop = Project::on(1);
    shop.write("key", "one");
    let _ = shop.skep("secret create key key").ok();
    let options = "--no-resolve-image --detach --stop-signal KILL --update-failure-action rollback --update-monitor 1h";
    let _ = shop.skep(&format!("service create --name web --secret key {options} busybox:1.28 sleep 9999")).ok();
    shop.bed.await_running("manager", "web", 1);
    let _ = shop.skep("service update --detach --no-resolve-image --secret-rm key web").ok();
    shop.skep("secret rm key").fails("is in use by service web, which may still get it");
    let _ = shop.skep("service rm web").ok();
    let _ = shop.skep("secret rm key").ok();
}
