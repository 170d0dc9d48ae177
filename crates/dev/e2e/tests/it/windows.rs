//! The client for Windows under Wine, with a playground as its swarm.

use skep_e2e::{testbed, that, wait};
use skep_testkit::images;

use crate::docs::servers::Testbed;
use crate::hosts::{fails, ok};

const HOST: &str = "node1";

/// Defines `win`, the client for Windows, and lets it reach the playground over TCP.
const WINE: &str = r#"
export WINEPREFIX=$DIR/wine WINEDEBUG=-all
wineboot --init > wine.log 2>&1
win() { DOCKER_HOST=tcp://127.0.0.1:2375 wine "$client" "$@"; }
busybox nc -ll -p 2375 -e $skep --context skep-playground system dial-stdio > relay.log 2>&1 &
mkdir "$WINEPREFIX/drive_c/My Shop" && cd "$WINEPREFIX/drive_c/My Shop"
"#;

/// A project as Git for Windows checks it out.
const PROJECT: &str = r#"
mkdir -p app/web/src/cache conf/site state/data/inner ../shared
cat > compose.yaml <<'END'
name: shop
services:
  web:
    build: {context: .\app\web, dockerfile: src\Dockerfile}
    env_file: conf\web.env
    environment: {FROM_DOTENV: "${WORD}"}
    secrets: [token]
    deploy: {update_config: {monitor: 1s}}
    command: |
      sleep
      1000
    stop_signal: SIGKILL
    volumes:
      - .\conf\site:/site:ro
      - C:\shared:/shared:ro
      - .\state\data:/data
      - .\state\data\inner:/inner
      - /proc:/node:ro
secrets: {token: {file: .\conf\token}}
END
printf 'FROM busybox:1.28\nCOPY src /src\nRUN echo one \\\n  two > /built\n' > app/web/src/Dockerfile
echo src/cache > app/web/.dockerignore
echo WORD=dotenv > .env
echo FROM_FILE=file > conf/web.env
echo text | tee app/web/src/cache/old conf/site/Page.txt ../shared/file state/data/inner/row conf/token
echo '#!/bin/sh' > conf/site/broken.sh
find . ../shared -type f -exec sed -i 's/$/\r/' {} +
printf '#!/bin/sh\necho runs\n' | tee conf/site/run.sh app/web/src/run.sh
"#;

fn in_task(w: &mut Testbed, script: &str) -> String {
    ok(w, HOST, &format!("win service exec shop_web sh -c '{script}' | cat -A")).replace("$\n", " ").trim().to_owned()
}

#[test]
#[ignore = "needs the client for Windows: cargo xtask long client"]
fn project_with_crlf_and_backslashes_is_deployed_to_a_playground() {
    let client = std::env::var("SKEP_WINDOWS_CLIENT").expect("the path of skep.exe");
    let w = &mut Testbed::new("windows", 1);
    let busybox = images::archive(&images::busybox().expect("busybox"), "busybox:1.28");
    std::fs::write(w.dir.join("busybox.tar"), busybox).expect("written");
    ok(w, HOST, &format!("skep={}; client={client}; $skep playground up --hosts 2", testbed::binary().display()));
    ok(w, HOST, WINE);
    ok(w, HOST, PROJECT);
    wait("the relay", || {
        let (code, version) = w.run(HOST, "win version");
        that(code == 0 && version.contains("windows/amd64"), version)
    });
    ok(w, HOST, "win load < $DIR/busybox.tar");
    let up = ok(w, HOST, "win up");
    assert!(up.contains(r"broken.sh has CRLF line ends") && !up.contains("run.sh has"), "{up}");

    assert_eq!(in_task(w, "echo $FROM_DOTENV $FROM_FILE; cat /built; ls /src"), "dotenv file one two Dockerfile run.sh");
    assert_eq!(
        in_task(w, "cat /site/Page.txt /shared/file /data/inner/row /inner/row /run/secrets/token"),
        ["text^M"; 5].join(" ")
    );
    assert_eq!(in_task(w, "/site/run.sh; /src/run.sh; ls -d /node/1"), "runs runs /node/1");
    assert_eq!(in_task(w, "stat -c %u:%g:%a /site /site/Page.txt /site/run.sh"), "0:0:755 0:0:644 0:0:755");
    assert!(ok(w, HOST, "win up").contains("Stack shop is up to date"));

    checkout_on_linux_finds_the_same_volume_and_files(w);
    files_are_copied_in_both_directions(w);
    image_is_sent_from_another_engine(w);
    ok(w, HOST, "win down --yes; wineserver --kill; $skep playground down");
}

fn checkout_on_linux_finds_the_same_volume_and_files(w: &mut Testbed) {
    let show = "$skep -c skep-playground service inspect shop_web --format \
                '{{index .Spec.Labels \"com.skep.up.files\"}} {{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Source}} {{end}}'";
    let from_windows = ok(w, HOST, show);
    ok(
        w,
        HOST,
        r"sed 's|C:|..|; s|\\|/|g' compose.yaml > linux.yaml; chmod -R u=rwX,go=rX . ../shared; chmod 755 conf/site/*.sh",
    );
    // The playground must not have the directory of the project.
    ok(
        w,
        HOST,
        "unshare --mount sh -c \"mount -t tmpfs tmpfs /mnt; cp -a . /mnt/shop; cp -a ../shared /mnt; cd /mnt/shop; $skep -c skep-playground up -f linux.yaml\"",
    );
    assert_eq!(ok(w, HOST, show), from_windows);
}

fn files_are_copied_in_both_directions(w: &mut Testbed) {
    ok(w, HOST, r"win service cp 'C:\shared' shop_web.1:/copied && win service cp shop_web.1:/copied 'conf\back'");
    ok(w, HOST, "cmp conf/back/file ../shared/file");
    in_task(w, "touch /copied/File");
    fails(w, HOST, "win service cp shop_web.1:/copied twins", &["differs only in case"]);
    ok(w, HOST, r"printf 'FROM scratch\nCOPY site /out\n' | win build --quiet --file - --output 'conf\built' conf");
    ok(w, HOST, "diff -r conf/site conf/built/out");
}

fn image_is_sent_from_another_engine(w: &mut Testbed) {
    let worker = "$skep -H unix:///run/skep-playground/worker1.sock";
    ok(w, HOST, &format!("busybox nc -ll -p 2376 -e {worker} system dial-stdio > $DIR/relay.log 2>&1 &"));
    ok(w, HOST, &format!("tar -c compose.yaml | {worker} import - sent:1"));
    ok(w, HOST, "win image send --from tcp://127.0.0.1:2376 sent:1 && win image inspect sent:1");
}
