//! A user with a laptop and three fresh servers, which the laptop reaches over SSH: `skep up`, `--build-here` and `image send`.

use std::time::Instant;

use skep_e2e::{testbed, that, wait};
use skep_testkit::{images, program, skip};

use crate::docs::servers::Testbed;
use crate::hosts::{fails, ok, ssh};

const LAPTOP: &str = "node1";
/// The server of the context `prod`.
const SERVER: &str = "node2";

/// Starts a certificate authority on the laptop. For its name server, all names lead to the second server.
pub(super) const AUTHORITY: &str = r#"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key -out ca.pem -subj /CN=pebble \
    -addext subjectAltName=IP:192.0.2.11 -addext basicConstraints=CA:FALSE
echo '{"pebble": {"listenAddress": "192.0.2.11:14000", "managementListenAddress": "192.0.2.11:15000", "certificate": "ca.pem",
    "privateKey": "ca.key", "httpPort": 80, "tlsPort": 443}}' > pebble.json
pebble-challtestsrv -defaultIPv4 192.0.2.13 -defaultIPv6 '' -dns01 127.0.0.1:8053 -management 127.0.0.1:8055 \
    -http01 '' -https01 '' -tlsalpn01 '' > dns.log 2>&1 &
PEBBLE_VA_NOSLEEP=1 pebble -config pebble.json -dnsserver 127.0.0.1:8053 > pebble.log 2>&1 &
curl -sS --retry 60 --retry-connrefused --retry-delay 1 --cacert ca.pem -o root.pem https://192.0.2.11:15000/roots/0
"#;

/// A web application whose page comes from its database.
pub(super) const SHOP: &str = r#"
mkdir -p shop/web && cd shop
cat > compose.yaml <<'END'
services:
  web:
    build: ./web
    deploy: {replicas: 3, update_config: {parallelism: 0, monitor: 1s}, labels: {skep.host: shop.test}}
  db:
    image: redis:7
    volumes: ["data:/data"]
volumes: {data: {}}
END
cat > web/Dockerfile <<'END'
FROM busybox:1.28
COPY --chmod=755 page /site/cgi-bin/page
EXPOSE 8000
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8000", "-h", "/site"]
END
cat > web/page <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\nfirst '
printf 'PING\r\nQUIT\r\n' | nc db 6379
END
"#;

/// More services than one login has sessions.
const MANY_SERVICES: &str = "{ echo services:; for n in $(seq 14); do echo \"  idle$n: {image: 'redis:7', scale: 0, deploy: {update_config: {monitor: 1s}}}\"; done; } \
     > compose.override.yaml";

/// Replaces the rule for the laptop's packets to the SSH server, and returns after it has started to count.
fn watch(bed: &mut Testbed, rule: &str) {
    let chain =
        "add table inet ssh; add chain inet ssh input { type filter hook input priority 0; }; flush chain inet ssh input";
    ok(bed, SERVER, &format!("nft '{chain}; add rule inet ssh input ip saddr 192.0.2.11 tcp dport 22 {rule}'"));
}

/// Returns the `packets` or `bytes` of the rule's counter.
fn counted(bed: &mut Testbed, unit: &str) -> u64 {
    let list = ok(bed, SERVER, "nft list chain inet ssh input");
    let number = list.split_whitespace().skip_while(|word| *word != unit).nth(1);
    number.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{list}"))
}

/// Runs a command that must log in exactly once, and must not leave its login open.
fn with_one_login(bed: &mut Testbed, command: &str) -> String {
    watch(bed, "tcp flags & (syn | ack) == syn counter");
    let output = ok(bed, LAPTOP, command);
    assert_eq!(counted(bed, "packets"), 1, "logins of {command}\n{output}");
    await_no_login(bed);
    output
}

fn await_no_login(bed: &mut Testbed) {
    wait("the end of the login", || {
        let (_, left) = bed.run(LAPTOP, "ls $TMPDIR; ss -Htn state established dport = :22");
        that(left.trim().is_empty(), left)
    });
}

/// Waits until all servers answer with a valid certificate.
fn await_page(bed: &mut Testbed, text: &str) {
    for server in 12..=14 {
        let curl = format!(
            "curl -sS -m 5 --cacert ../root.pem --resolve shop.test:443:192.0.2.{server} https://shop.test/cgi-bin/page"
        );
        wait("the page", || {
            let (_, page) = bed.run(LAPTOP, &curl);
            that(page.starts_with(&format!("{text} +PONG")), page)
        });
    }
}

/// Scenarios U8 and I19.
#[test]
fn laptop_deploys_to_fresh_servers_with_one_login_for_each_command() {
    if let Some(why) = skep_e2e::missing() {
        return skip(why);
    }
    let (Some(busybox), Some(redis), Some(_)) = (images::busybox(), images::redis(), program("pebble")) else {
        return skip("needs busybox, redis-server and pebble");
    };
    let mut bed = Testbed::new("laptop", 4);
    if ssh::start(&mut bed, LAPTOP, &[SERVER, "node3", "node4"]).is_none() {
        return skip("needs openssh-server");
    }
    let (w, binary) = (&mut bed, testbed::binary());
    ok(w, LAPTOP, &format!("export TMPDIR=$DIR/tmp; mkdir $TMPDIR; {} install", binary.display()));
    for (file, image, name) in [("busybox.tar", &busybox, "busybox:1.28"), ("redis.tar", &redis, "redis:7")] {
        std::fs::write(w.dir.join(file), images::archive(image, name)).expect("written");
        ok(w, LAPTOP, &format!("skep load -i $DIR/{file}"));
    }
    ok(w, LAPTOP, AUTHORITY);
    ok(w, LAPTOP, SHOP);

    let begin = Instant::now();
    let install = "cat > skep && chmod +x skep && ./skep install && skep swarm init --advertise-addr 192.0.2.12";
    ok(w, LAPTOP, &format!("ssh root@192.0.2.12 '{install}' < {}", binary.display()));
    ok(w, LAPTOP, "skep context create prod --docker host=ssh://root@192.0.2.12");
    ok(w, LAPTOP, "skep --context prod host add --role manager root@192.0.2.13 root@192.0.2.14");
    ok(w, LAPTOP, "skep --context prod entry set --ca https://192.0.2.11:14000/dir --ca-root ../ca.pem");
    ok(w, LAPTOP, "skep --context prod image send busybox:1.28 && skep --context prod image send redis:7");
    let up = Instant::now();
    let first = with_one_login(w, "skep --context prod up");
    let up = up.elapsed();
    assert!(first.contains("shop_web: https://shop.test"), "{first}");
    await_page(w, "first");
    println!("From the first command to valid HTTPS on three hosts: {:.1?}, of which skep up: {up:.1?}", begin.elapsed());

    private_port_comes_to_the_laptop(w);
    build_on_the_laptop(w);
    interrupted_transfer_continues(w);
    mistakes_name_the_next_step(w);
}

fn private_port_comes_to_the_laptop(w: &mut Testbed) {
    fails(w, LAPTOP, "skep -c prod service forward shop_db 5432", &["no program listens on it: use 6379"]);
    ok(w, LAPTOP, "skep -c prod service forward shop_db 16379:6379 > ../forward.log 2>&1 & forward=$!");
    let await_answer = |w: &mut Testbed| {
        wait("the database", || {
            let (_, answer) = w.run(LAPTOP, "redis-cli -p 16379 ping; cat ../forward.log");
            that(answer.starts_with("PONG"), answer)
        });
    };
    await_answer(w);
    ok(w, LAPTOP, "head -c 3000000 /dev/urandom > ../value && redis-cli -p 16379 -x set big < ../value");
    ok(w, LAPTOP, "redis-cli -p 16379 --raw get big | cmp -n 3000000 - ../value && redis-cli -p 16379 del big");
    // Redis only ends a connection when its client has.
    wait("the end of the earlier connections", || {
        let (_, clients) = w.run(LAPTOP, "redis-cli -p 16379 client list | wc -l");
        that(clients.trim() == "1", clients)
    });
    fails(w, LAPTOP, "skep -c prod service forward shop_db 16379:6379", &["choose another port"]);
    ok(w, SERVER, "skep service update -q --force shop_db");
    await_answer(w);
    ok(w, LAPTOP, "kill $forward");
    await_no_login(w);
}

fn build_on_the_laptop(w: &mut Testbed) {
    ok(w, LAPTOP, &format!("sed -i s/first/second/ web/page; {MANY_SERVICES}"));
    let output = with_one_login(w, "skep --context prod up --build-here");
    // The server has compressed the base layer in the meantime.
    assert!(output.contains(": 1 of 2 layers, ") && output.contains("Image shop-web:latest is new"), "{output}");
    await_page(w, "second");
    let again = with_one_login(w, "skep --context prod up --build-here");
    assert!(again.contains("already has shop-web:latest") && again.contains("Stack shop is up to date"), "{again}");
}

/// The connection is cut after three fifths of an image that cannot be compressed.
fn interrupted_transfer_continues(w: &mut Testbed) {
    // The benchmark uses a larger image.
    let megabytes: u64 = std::env::var("SKEP_SEND_MB").ok().and_then(|size| size.parse().ok()).unwrap_or(40);
    let (size, cut) = (megabytes * 1_000_000, megabytes * 600_000);
    ok(w, LAPTOP, &format!("head -c {size} /dev/urandom > ../noise && tar -C .. -c noise | skep import - big:1"));
    watch(w, &format!("quota over {cut} bytes reject with tcp reset"));
    fails(w, LAPTOP, "skep --context prod image send big:1", &["The same command continues where it stopped"]);
    await_no_login(w);
    fails(w, SERVER, "skep image inspect big:1", &["No such image"]);
    watch(w, "counter");
    let output = ok(w, LAPTOP, "skep --context prod image send big:1");
    let sent = counted(w, "bytes");
    println!("Image of {megabytes} MB, cut at {} MB: {:.1} MB the second time", cut / 1_000_000, sent as f64 / 1e6);
    assert!(output.contains("continued after") && sent <= size - cut + 10_000_000, "{sent} bytes: {output}");
    let id = "skep image inspect --format '{{.Id}}' big:1";
    assert_eq!(ok(w, SERVER, id), ok(w, LAPTOP, id));
}

fn mistakes_name_the_next_step(w: &mut Testbed) {
    ok(w, LAPTOP, "tar -c compose.yaml | skep import --platform linux/s390x - other:1");
    for (command, expected) in [
        ("skep image send big:1", "is both the source and the target"),
        ("skep -c prod image send none", "has no image none:latest"),
        ("skep -c prod image send --from $DIR/none.sock big:1", "start Docker or Skep on this computer"),
        ("skep -c prod image send other:1", "other:1 is for linux/s390x, and no node has this platform"),
        ("skep -c prod up --from $DIR/none.sock", "--from needs --build-here"),
        ("skep -c prod up --build-here --no-build", "conflicting options"),
    ] {
        fails(w, LAPTOP, command, &[expected]);
    }
    ok(w, SERVER, "skep service create -d --no-resolve-image --name api api:1");
    wait("the advice for an image that is only on the laptop", || {
        let (_, why) = w.run(SERVER, "skep why api");
        that(why.contains("run 'skep image send api:1'"), why)
    });
}
