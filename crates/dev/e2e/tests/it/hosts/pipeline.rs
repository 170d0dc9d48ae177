//! The guide from `git push` to production: `act` runs its workflow on one host, against the SSH server of another.

use skep_e2e::{testbed, that, wait};
use skep_testkit::{images, skip};

use crate::docs::servers::Testbed;
use crate::hosts::{fails, ok, ssh};

const GUIDE: &str = include_str!("../../../../../../docs/pipelines.md");
const RUNNER: &str = "node1";
const SERVER: &str = "node2";

/// A repository with a secret of production, and the files of the guide.
const REPOSITORY: &str = r#"
export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@a.test GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@a.test
git init -q --bare -b main $DIR/origin && git clone -q $DIR/origin $DIR/shop && cd $DIR/shop
mkdir -p ci web .github/workflows && install $DIR/script ci/skep && cp $DIR/workflow .github/workflows/deploy.yml
cat > compose.yaml <<'END'
services:
  web:
    build: web
    secrets: [password]
    volumes: [data:/data, ./motd:/site/motd:ro]
    stop_signal: KILL
    deploy:
      update_config: {monitor: 1s}
      rollback_config: {monitor: 1s}
      labels: {skep.host: shop.test, skep.host.port: '8000', skep.host.plain: allow}
volumes: {data: {}}
secrets: {password: {external: true}}
END
echo 'secrets: {password: !override {file: test-password}}' > compose.preview.yaml
echo test > test-password; echo hello > motd
page() { printf 'FROM busybox:1.28\nRUN mkdir /site && echo %s > /site/index.html\nCMD httpd -f -p 8000 -h /site\n' $1 > web/Dockerfile; }
commit() { git add -A && git commit -q -m change && git push -q -f origin HEAD:$1; }
page one; commit main
"#;

/// `pipeline EVENT ACTION [fork]` runs the workflow for the pull request 7.
const PIPELINE: &str = r#"
export SKEP_SERVER=ssh://root@192.0.2.12 SKEP_KNOWN_HOSTS=$(ssh-keyscan 192.0.2.12) SKEP_URL=file://$program
export SKEP_SHA256=$(sha256sum < $program | cut -d' ' -f1)
pipeline() {
    printf '{"action": "%s", "number": 7, "ref": "refs/heads/main", "repository": {"full_name": "own/shop"},
        "pull_request": {"head": {"repo": {"full_name": "%s/shop"}}}}' "$2" "${3:-own}" > $DIR/event
    PATH=$clients/py/bin:$PATH PYTHONPATH=$clients/py act $1 -e $DIR/event -P ubuntu-latest=-self-hosted --no-cache-server \
        --var SKEP_SERVER="$SKEP_SERVER" --var SKEP_KNOWN_HOSTS="$SKEP_KNOWN_HOSTS" --var SKEP_URL="$SKEP_URL" \
        --var SKEP_SHA256="$SKEP_SHA256" -s SKEP_DEPLOY_KEY="$(cat $DIR/deploy-key)" -s SKEP_PREVIEW_KEY="$(cat $DIR/preview-key)" < /dev/null
}
"#;

/// Returns the blocks of the guide in a language.
fn blocks(language: &str) -> Vec<&'static str> {
    GUIDE.split("```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

fn await_page(bed: &mut Testbed, host: &str, text: &str) {
    wait(&format!("{text} at {host}"), || {
        let (_, page) = bed.run(RUNNER, &format!("curl -sS -m 5 --resolve {host}:80:192.0.2.12 http://{host}/"));
        that(page.trim() == text, page)
    });
}

fn only_own_branches_get_a_preview(w: &mut Testbed) {
    ok(w, RUNNER, "echo c4nary > $DIR/of-runner");
    let branch = |change: &str| format!("git checkout -q --detach main && {{ {change}; }} && commit refs/pull/7/head");
    let stacks = |w: &mut Testbed| ok(w, SERVER, "skep stack ls --format '{{.Name}}'").trim().to_owned();
    ok(w, RUNNER, &branch("page stranger; sed -i '1a touch $DIR/has-run' ci/skep"));
    // The result of a workflow without any job differs between the versions of `act`.
    ok(w, RUNNER, "pipeline pull_request opened fork; ! test -e $DIR/has-run");
    assert_eq!(stacks(w), "shop");

    ok(w, RUNNER, &branch("page colleague"));
    ok(w, RUNNER, "pipeline pull_request opened");
    await_page(w, "pr-7.shop.test", "colleague");
    let seen = ok(w, SERVER, "skep service exec shop-pr-7_web sh -c 'env; cat /run/secrets/* /data/*; echo end'");
    assert!(seen.contains("test") && !seen.contains("c4nary") && !seen.contains("PRIVATE KEY"), "{seen}");

    for (change, cause) in [
        ("ln -sf $DIR/of-runner motd", "motd"),
        ("ln -sf $DIR/of-runner test-password", "test-password"),
        ("echo 'COPY --from=shop-web / /stolen' >> web/Dockerfile", "shop-web"),
    ] {
        ok(w, RUNNER, &branch(change));
        fails(w, RUNNER, "pipeline pull_request synchronize", &[cause]);
    }
    ok(w, RUNNER, "git checkout -q main && pipeline pull_request closed");
    assert_eq!(stacks(w), "shop");
}

/// GitLab protects and masks new variables by default. No test runs GitLab, so this one compares the guide's text with its jobs.
#[test]
fn guide_gives_previews_in_gitlab_all_variables_except_the_deploy_key() {
    let advice = GUIDE.split("\n\n").find(|paragraph| paragraph.starts_with("For GitLab")).expect("a paragraph on GitLab");
    let advice = advice.replace('\n', " ");
    let variables_after = |words: &str| {
        let (_, rest) = advice.split_once(words).unwrap_or_else(|| panic!("the guide lacks {words:?}: {advice}"));
        let clause = rest.split([',', '.']).next().unwrap_or_default();
        Vec::from_iter(clause.split('`').skip(1).step_by(2))
    };
    assert_eq!(variables_after("clear **Protect** for all except"), ["SKEP_DEPLOY_KEY"]);
    assert_eq!(variables_after("**Visible** for the keys"), ["SKEP_KNOWN_HOSTS"]);

    let (_, job) = blocks("yaml")[1].split_once("\npreview:").expect("a job for previews");
    assert!(!job.contains("SKEP_DEPLOY_KEY"), "merge requests get no protected variable: {job}");
}

mod long {
    use super::*;

    #[test]
    fn workflow_of_the_guide_deploys_and_previews_without_root() {
        if let Some(why) = skep_e2e::missing() {
            return skip(why);
        }
        let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
        let Ok(clients) = std::env::var("SKEP_CLIENTS") else {
            return skip("needs the clients that `cargo xtask test` installs");
        };
        let mut bed = Testbed::new("pipelines", 2);
        if ssh::start(&mut bed, RUNNER, &[SERVER]).is_none() {
            return skip("needs openssh-server");
        }
        let [keys, script] = blocks("sh")[..] else { panic!("the guide has other scripts") };
        let [workflow, gitlab] = blocks("yaml")[..] else { panic!("the guide has other workflows") };
        let w = &mut bed;
        let binary = testbed::binary().display().to_string();
        let archive = images::archive(&busybox, "busybox:1.28");
        for (name, content) in [("script", script.as_bytes()), ("workflow", workflow.as_bytes()), ("busybox.tar", &archive)] {
            std::fs::write(w.dir.join(name), content).expect("written");
        }
        ok(w, RUNNER, &format!("program={binary} clients={clients}\n{REPOSITORY}\n{PIPELINE}"));
        ok(
            w,
            SERVER,
            &format!("{binary} install && skep swarm init --advertise-addr 192.0.2.12 && skep load -i $DIR/busybox.tar"),
        );
        ok(w, SERVER, "echo c4nary | skep secret create password - && cd $DIR/shop && skep up && cd $DIR");
        ok(w, SERVER, "skep service exec shop_web sh -c 'echo c4nary > /data/row'");
        ok(w, SERVER, &keys.trim().replace('\n', " && "));
        ok(w, RUNNER, "rm ~/.ssh/id_ed25519 ~/.ssh/config");

        ok(w, RUNNER, "page two; commit main; pipeline push");
        await_page(w, "shop.test", "two");
        let commit = ok(w, RUNNER, "git rev-parse --short=7 HEAD");
        let history = ok(w, SERVER, "skep stack history shop");
        assert!(history.contains("(deploy)") && history.contains(commit.trim()), "{history}");
        fails(w, RUNNER, "echo 'CMD exit 1' >> web/Dockerfile; commit main; pipeline push", &["Job failed"]);
        await_page(w, "shop.test", "two");
        ok(w, RUNNER, "page three; commit main");
        only_own_branches_get_a_preview(w);

        let variables =
            "SKEP_DEPLOY_KEY=$(cat $DIR/deploy-key) SKEP_PREVIEW_KEY=$(cat $DIR/preview-key) CI_MERGE_REQUEST_IID=8";
        for command in gitlab.lines().filter_map(|line| line.strip_prefix("    - ")) {
            ok(w, RUNNER, &format!("{variables}; {command}"));
        }
        ["shop.test", "pr-8.shop.test"].into_iter().for_each(|host| await_page(w, host, "three"));
        ok(w, RUNNER, "SKEP_KEY=$SKEP_DEPLOY_KEY ci/skep stack rollback --wait shop");
        await_page(w, "shop.test", "two");
        assert_eq!(ok(w, SERVER, "skep service exec shop_web cat /data/row").trim(), "c4nary");

        let ssh = "ssh -i $DIR/deploy-key root@192.0.2.12";
        ok(w, RUNNER, &format!("{ssh} 'touch $DIR/has-run {}/has-run' < /dev/null; ! test -e $DIR/has-run", w.dir.display()));
        ok(w, RUNNER, &format!("{ssh} -W 127.0.0.1:22 < /dev/null 2>&1 | cat > $DIR/log; grep prohibited $DIR/log"));
        ok(w, SERVER, "skep stack key rm $(skep stack key ls -q)");
        fails(w, RUNNER, "SKEP_KEY=$SKEP_DEPLOY_KEY ci/skep stack ls", &[]);
    }
}
