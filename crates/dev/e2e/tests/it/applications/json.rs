//! `--format json` of `up`, `why` and `swarm status`.

use serde_json::{Value, json};
use skep_e2e::{that, wait};

use super::Project;
use crate::swarm::needs;

const FILE: &str = "
services:
  db: {<<: *idle, command: httpd -f -h /etc, ports: ['8080:80'], volumes: ['pg:/pg'], environment: {PW: hunter2}}
volumes: {pg: }";

fn document(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[test]
fn up_prints_one_document_and_its_progress_on_standard_error() {
    needs!();
    let shop = Project::on(1);
    let dry = shop.up(FILE, "--dry-run --format json");
    let plan = document(&dry.out);
    assert_eq!((dry.code, &plan["Plan"]["Services"][0]["Name"], &plan["Deploy"]), (2, &json!("shop_db"), &Value::Null));
    let run = shop.up(FILE, "--format json");
    let done = document(&run.out);
    assert!(run.code == 0 && run.err.contains("Creating service shop_db"), "{run:?}");
    assert_eq!((&done["Stack"], &done["Deploy"]["State"]), (&json!("shop"), &json!("succeeded")));
    assert_eq!(done["Addresses"][0]["Service"], "shop_db");
    let same = document(&shop.up(FILE, "--format json").ok());
    assert_eq!((&same["HasChanges"], &same["Deploy"]), (&json!(false), &Value::Null));
    let changed = shop.up(&FILE.replace("hunter2", "hunter3"), "--dry-run --format json");
    assert!(document(&changed.out)["HasChanges"] == true && !changed.out.contains("hunter"), "{changed:?}");
    let invalid = shop.up("services: 7", "--format json");
    assert!(invalid.code == 1 && document(&invalid.out)["Error"].is_string(), "{invalid:?}");
    shop.skep("up --format yaml").fails("must be table or json");
}

#[test]
fn why_and_the_status_agree_about_the_data() {
    needs!();
    let shop = Project::on(1);
    let _ = shop.up(FILE, "").ok();
    let get = |line: &str| document(&shop.skep(&format!("{line} --format json")).ok());
    let reasons = || [get("why shop_db")["Data"][0].take(), get("swarm status")["Data"]["Volumes"][0]["Problems"][0].take()];
    assert_eq!(reasons().map(|problem| problem["Reason"].clone()), ["no-backup"; 2]);
    assert_eq!((&get("why")["Kind"], &get("why shop")["Parts"][0]["Name"]), (&json!("swarm"), &json!("shop_db")));

    let _ = shop.protect();
    shop.await_why("the last one is from");
    // The directory is on the disk of the only host.
    assert_eq!(reasons().map(|problem| problem["Reason"].clone()), ["backup-unconfirmed"; 2]);
    std::fs::remove_dir_all(shop.bed.scratch().join("target")).expect("the target is removed");
    wait("the loss of the backups", || {
        let listed = shop.skep("volume backups shop_pg");
        that(reasons().iter().all(|problem| problem["Reason"] == "backup-unusable"), format!("{listed:?}"))
    });
    assert!(shop.skep("swarm status").ok().contains("have failed: shop_pg. For the cause: skep why shop_db"));
}
