//! The commands of `docs/postgres.md`, with two major versions of PostgreSQL.

use skep_e2e::{database, from_conda, that, wait};
use skep_testkit::images::{self, gitea, with_program};
use skep_testkit::skip;

use super::super::Project;
use crate::swarm::needs;

const SHOP: &str = "services:
  web: {<<: *idle, environment: {DATABASE: db}, depends_on: [db]}
  db:
    image: postgres:old
    pull_policy: never
    environment: {POSTGRES_USER: shop}
    healthcheck: {test: psql -h 127.0.0.1 -U shop -c '', interval: 500ms}
    volumes: ['pgdata:/var/lib/postgresql/data']
volumes: {pgdata: {}}";
const NEW: &str = "  db18:
    image: postgres:18
    pull_policy: never
    environment: {POSTGRES_USER: shop, PGHOST: /tmp}
    healthcheck: {test: psql -h 127.0.0.1 -U shop -c '', interval: 500ms}
    volumes: ['pg18:/var/lib/postgresql/data']
volumes: {pgdata: {}, pg18: {}}";

#[test]
fn table_is_rescued_and_a_major_upgrade_is_rehearsed_as_in_the_guide() {
    needs!();
    let Some((old, new)) = database::programs().zip(from_conda("postgres")) else {
        return skip("needs PostgreSQL of Debian and of conda-forge");
    };
    let shop = Project::on(1);
    let client =
        |image, name| with_program(image, &old.join(name)).link(&format!("/bin/{name}"), &old.join(name).to_string_lossy());
    let image = ["psql", "pg_dump"].into_iter().fold(gitea::postgres(&old).expect("busybox"), client).env("PGHOST", "/tmp");
    shop.bed.load(images::archive(&image, "postgres:old"));
    shop.bed
        .load(images::archive(&gitea::postgres_of_conda(new.parent().expect("a folder")).expect("its files"), "postgres:18"));
    let guide = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/postgres.md")).expect("the guide");
    let blocks = Vec::from_iter(guide.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()));
    let [rescue, rehearsal, upgrade] = blocks[..] else { panic!("{blocks:?}") };
    let follow = |block: &str| shop.bed.sh("manager", &format!("set -e; cd {}\n{block}", shop.directory.display())).ok();
    let sql = |service: &str, query: &str| shop.inside(service, &format!("psql -U shop -qAt -c \"{query}\"")).ok();

    shop.protect();
    let _ = shop.up(SHOP, "").ok();
    wait("the history", || Ok(shop.skep("why shop").out).and_then(|why| that(why.contains("any second since"), why)));
    sql("shop_db", "CREATE TABLE orders (id serial PRIMARY KEY); INSERT INTO orders SELECT FROM generate_series(1, 1500)");
    let before = shop.bed.sh("manager", "sleep 1; date -u +%FT%TZ; sleep 1").ok();
    sql("shop_db", "DELETE FROM orders; INSERT INTO orders DEFAULT VALUES");
    follow(&rescue.replace("10 minutes ago", &before));
    let state = "SELECT count(*), max(id), current_setting('server_version_num')::int >= 180000 FROM orders";
    assert_eq!(sql("shop_db", &format!("INSERT INTO orders DEFAULT VALUES; {state}")), "1502|1502|f");

    let file = SHOP
        .replace("volumes: {pgdata: {}}", NEW)
        .replace("DATABASE: db}, depends_on: [db]", "DATABASE: db18}, depends_on: [db18]");
    let _ = shop.up(&file, "--dry-run");
    follow(rehearsal);
    assert_eq!([sql("shop-try_db18", state), shop.inside("shop_web", "echo $DATABASE").ok()], ["1502|1502|t", "db"]);
    sql("shop_db", "INSERT INTO orders DEFAULT VALUES");
    follow(upgrade);
    assert_eq!([sql("shop_db18", state), shop.inside("shop_web", "echo $DATABASE").ok()], ["1503|1503|t", "db18"]);
    let _ = shop.skep("volume backup shop_pg18").ok();
    assert_eq!(shop.skep("volume prove shop_pg18").ok().matches("its service starts from it").count(), 2);
}
