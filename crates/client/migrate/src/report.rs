//! Texts for the user: the plan, and the steps after the migration.

use serde_json::Value;
use skep_cli::output::human::short_id;
use skep_cli::output::natural;

use super::container::is_started;
use super::inventory::{Inventory, text};
use super::plan::{ImportItem, ImportKind, ImportPlan, Status, is_generated};

/// Returns a number with its noun.
pub(super) fn count(number: usize, kind: ImportKind) -> String {
    format!("{number} {}{}", kind.as_str(), if number == 1 { "" } else { "s" })
}

/// Lists names. Generated ones are shortened.
fn listed(names: &[String]) -> String {
    let mut names: Vec<&str> =
        names.iter().map(|name| if is_generated(name) { short_id(name) } else { name.as_str() }).collect();
    names.sort_by(|a, b| natural::compare(a, b));
    names.join(", ")
}

fn names(items: &[&ImportItem]) -> String {
    listed(&items.iter().map(|item| item.name.clone()).collect::<Vec<_>>())
}

fn section(title: &str, lines: impl IntoIterator<Item = String>) -> String {
    let lines: String = lines.into_iter().map(|line| format!("  {line}\n")).collect();
    if lines.is_empty() { lines } else { format!("{title}\n{lines}\n") }
}

/// Returns the services and containers that only Docker can run.
fn lost(plan: &ImportPlan) -> String {
    let is_lost = |object: &&str| match object.strip_prefix("container ") {
        // Otherwise, only a setting is unsupported.
        Some(name) => plan.status(ImportKind::Container, name).is_none(),
        None => object.starts_with("service"),
    };
    let objects = plan.obstacles.iter().map(|obstacle| obstacle.object.as_str());
    objects.filter(is_lost).collect::<Vec<_>>().join(", ")
}

/// Prompt before the migration.
pub(super) fn warning(is_replaced: bool, moved: &[String]) -> String {
    let mut out = Vec::new();
    if is_replaced {
        out.push(
            "WARNING! This stops Docker's containers during the copy, and then Docker itself, also at each boot.".to_owned(),
        );
    }
    out.push(match moved.len() {
        0 => "Docker's data is only read and stays as it is.".to_owned(),
        number => format!("WARNING! Docker will lack the files of {}.", count(number, ImportKind::Volume)),
    });
    out.join("\n")
}

/// Describes what will be migrated, what exists already and what cannot be migrated.
pub(super) fn plan(plan: &ImportPlan, moved: &[String], is_replaced: bool) -> String {
    let missing = ImportKind::ALL.iter().map(|kind| (*kind, plan.missing(*kind))).filter(|(_, items)| !items.is_empty());
    let missing = missing.map(|(kind, items)| format!("{}: {}", count(items.len(), kind), names(&items)));
    let equal = ImportKind::ALL.iter().filter_map(|kind| {
        let equal = plan.items.iter().filter(|item| item.kind == *kind && item.status == Status::Equal).count();
        (equal > 0).then(|| count(equal, *kind))
    });
    let equal = equal.collect::<Vec<_>>().join(", ");
    let different = plan.items.iter().filter_map(|item| match &item.status {
        Status::Different(difference) => Some(format!("{} {}: {difference}", item.kind.as_str(), item.name)),
        _ => None,
    });
    let lost = lost(plan);
    // `--replace` stops the containers itself.
    let is_copied = |volume: &String| !is_replaced && plan.status(ImportKind::Volume, volume) == Some(&Status::Missing);
    let in_use = plan.in_use.iter().filter(|(volume, _)| is_copied(volume));
    let in_use = in_use.map(|(volume, users)| format!("volume {}: {}", listed(std::slice::from_ref(volume)), users.join(", ")));
    [
        section("To migrate:", missing),
        section("Volumes whose files are moved, so that Docker lacks them:", (!moved.is_empty()).then(|| listed(moved))),
        section("Already equal in Skep:", (!equal.is_empty()).then_some(equal)),
        section("Different in Skep, not changed:", different),
        section("Volumes that running containers use; stop these containers first for a consistent copy:", in_use),
        section(
            "Cannot be migrated:",
            plan.obstacles.iter().map(|obstacle| format!("{}: {}", obstacle.object, obstacle.reason)),
        ),
        section("These will not run any more, because Docker is stopped:", (is_replaced && !lost.is_empty()).then_some(lost)),
    ]
    .concat()
}

/// Returns the name of the bridge that Docker has created for a network. Skep also uses bridges whose names the user has
/// chosen.
pub(super) fn bridge(network: &Value) -> Option<String> {
    let is_named = network["Options"].get("com.docker.network.bridge.name").is_some();
    (network["Driver"] == "bridge" && !is_named).then(|| format!("br-{}", short_id(text(&network["Id"]))))
}

/// Summarizes the migration, with the commands that replace Docker's containers by the new ones.
pub(super) fn done(plan: &ImportPlan, is_started_already: bool, is_stopped: bool) -> String {
    let migrated = ImportKind::ALL.iter().map(|kind| (*kind, plan.missing(*kind).len())).filter(|(_, number)| *number > 0);
    let migrated = migrated.map(|(kind, number)| count(number, kind)).collect::<Vec<_>>().join(", ");
    let mut out = format!("Migrated and compared: {migrated}\n");
    let containers = plan.missing(ImportKind::Container);
    let started: Vec<&str> =
        containers.iter().filter(|item| is_started(&item.original)).map(|item| item.name.as_str()).collect();
    if is_started_already || started.is_empty() {
        return out;
    }
    out += "\nThe containers use the same ports and addresses as Docker's. To switch:\n";
    out += if is_stopped {
        "  systemctl disable docker.socket docker\n"
    } else {
        "  systemctl disable --now docker.socket docker\n"
    };
    let networks = plan.items.iter().filter(|item| item.kind == ImportKind::Network);
    for bridge in networks.filter_map(|item| bridge(&item.original)) {
        out += &format!("  ip link delete {bridge}\n");
    }
    out += &format!("  skep start {}\n", started.join(" "));
    out + "  skep network doctor    # names rules of Docker's firewall that still have an effect\n"
}

/// Explains how to return the files of moved volumes to Docker.
pub(super) fn way_back(moved: &[String], docker: &Inventory, skep: &Inventory) -> String {
    if moved.is_empty() {
        return String::new();
    }
    let [docker, skep] = [docker, skep].map(|engine| text(&engine.info["DockerRootDir"]).to_owned());
    let names = moved.join(" ");
    format!(
        "Docker lacks the files of {}. To give them back, remove Skep's containers, then:\n  for name in {names}; do \
         mv --no-target-directory {skep}/volumes/$name/_data {docker}/volumes/$name/_data; done\n",
        count(moved.len(), ImportKind::Volume)
    )
}
