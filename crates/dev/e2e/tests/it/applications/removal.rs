//! `skep down`: what ends with a stack, and what outlives it.

use super::Project;
use crate::swarm::needs;

#[test]
fn objects_that_others_use_are_named_and_stay() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {web: {<<: *idle, networks: [own, shared], configs: [site]}}
networks: {own: , shared: }
configs: {site: {content: a}}";
    let _ = shop.up(file, "").ok();
    let _ = shop.skep("service create --detach --name blog --replicas 0 --network shop_shared busybox:1.28").ok();
    let warning = "network shop_shared stays, because the service blog uses it";
    let dry = shop.skep("down --dry-run");
    let listed = "Stack shop:\n  - service shop_web\n  - config shop_site\n  - network shop_own\nIts volumes stay";
    assert!(dry.code == 2 && dry.out.trim() == listed && dry.err.contains(warning), "{dry:?}");

    let removed = shop.skep("down");
    assert!(removed.err.contains(warning), "{removed:?}");
    assert_eq!(removed.ok(), "Removing service shop_web\nRemoving config shop_site\nRemoving network shop_own");
    assert_eq!(shop.skep("ps -q").ok(), "");
    let _ = shop.skep("service rm blog").ok();
    assert_eq!(shop.skep("down").ok(), "Removing network shop_shared");
    assert!(shop.skep("down").err.contains("Nothing found in stack: shop"));
}

#[test]
fn latest_backup_of_a_volume_outlives_its_stack() {
    needs!();
    let shop = Project::on(1);
    shop.write("key", &"0123456789abcdef".repeat(4));
    shop.write("backups/.keep", "");
    let file = format!(
        "services:
  db:
    <<: *idle
    volumes: ['data:/data']
    labels: {{skep.backup: '0 3 1 1 *', skep.backup.to: {}, skep.backup.secret: key}}
volumes: {{data: }}
secrets: {{key: {{file: key}}}}",
        shop.directory.join("backups").display()
    );
    let _ = shop.up(&file, "").ok();
    let _ = shop.inside("shop_db", "touch /data/row").ok();
    let _ = shop.skep("volume backup shop_data").ok();
    let shown = || shop.skep("volume ls --swarm --format {{.Backup}}").ok();
    let _ = shop.skep("down").ok();
    assert!(shown().ends_with(" ago, ended"), "{}", shown());
    assert!(shop.skep("swarm status").ok().contains("only manager has volumes that no task uses now: shop_data"));
    let _ = shop.up(&file, "").ok();
    assert!(shown().ends_with(" ago"), "{}", shown());
}
