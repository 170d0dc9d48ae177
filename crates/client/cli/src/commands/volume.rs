//! The `volume` commands.

pub(in crate::commands) mod backup;
mod copies;
mod copy;
mod directories;
mod files;
mod list;
pub(in crate::commands) mod moving;
mod old_copies;
pub(in crate::commands) mod place;
mod prove;
pub(in crate::commands) mod restore;
mod swarm;

use serde_json::{Value, json};

use self::directories::suggesting;
use super::container::FILTER_LONG;
use super::each::each;
use super::prune::PruneKind;
use super::{FILTER, FORMAT, INSPECT_FORMAT, inspect};
use crate::app::{App, Failure};
use crate::client::{escape, query};
use crate::grammar::{Arity, Command, Matches};
use crate::options::{filters, map};
use crate::output::list::{Column, List, labels, raw};
use crate::output::{natural, print, warn};
use crate::response::optional;
use place::{Place, Swarm};

const CREATE: &str = "
    --availability string Cluster Volume availability (active, pause, drain)
    -d --driver string Specify volume driver name (default local)
    --group string Cluster Volume group (cluster volumes)
    --label list* Set metadata for a volume
    --limit-bytes bytes Maximum size of the Cluster Volume in bytes
    --name string Specify volume name
    -o --opt map* Set driver specific options
    --required-bytes bytes Minimum size of the Cluster Volume in bytes
    --scope string Cluster Volume access scope (single, multi)
    --secret map* Cluster Volume secrets
    --sharing string Cluster Volume access sharing (none, readonly, onewriter, all)
    --topology-preferred list* A topology that the Cluster Volume would be preferred in
    --topology-required list* A topology that the Cluster Volume must be accessible from
    --type string Cluster Volume access type (mount, block)";
const LS: &str = "
    -a --all bool With --swarm: show a row for each standby and old copy
    --cluster bool Display only cluster volumes, and use cluster volume list formatting
    -q --quiet bool Only display volume names
    --swarm bool List the volumes of all nodes with their sizes and services";
const RM: &str = "
    -f --force bool Force the removal of one or more volumes
    --kept string Delete the replaced files with this ID, or \"all\", instead of the volume";
const NODE: &str = "--node string Use the volume on this node of the swarm";
const USE: &str = "
    --accept-age string Use the copy of a standby if it is not older than this, such as 2h or any
    --empty bool Start with empty volumes where the node has none";
const MOVE: &str = "
    --cancel bool Cancel the move of the volume
    -d --detach bool Do not wait until the volume has moved
    --from string Node with the volume, if several nodes have one with this name
    --repin bool Bind the service to the other node if a constraint binds it to the present one
    --replace bool Put a volume of the same name on the other node aside for a day";
/// Options for the place of backups.
const TARGET: &str = "
    --endpoint string URL of an S3 server other than that of AWS
    --key string File with the key of the backups";
const BACKUP: &str = "
    --keep string Numbers of hourly, daily, weekly, monthly and yearly backups to keep after a week, such as \"7d 4w 12m\"
    --to string Directory, or s3://BUCKET/PREFIX (default: the target of the scheduled backups)";
const FROM: &str = "--from string Directory, or s3://BUCKET/PREFIX (default: the target of the scheduled backups)";
const BACKUPS: &str = "
    --check bool Read all of the backups, and fail if any is damaged
    --origin string With --prune: delete the backups with this origin
    --prune bool Free the space that no backup needs
    --until string With --prune: delete the backups until this time
    -y --yes bool Do not prompt for confirmation";
const MOMENT: &str = "
    --at string Use the files of this time, such as '10 minutes ago' (default: the last backup)
    --origin string Use a backup with this origin";
const RESTORE: &str = "
    --alone bool Leave the other volumes of its services as they are
    --kept string Restore the replaced files with this ID instead of a backup
    --path list* Restore only this file or directory, while the services keep running
    --repin bool Bind the services to the node if a constraint binds them to the previous one
    --to string Restore to an empty directory instead of the volume
    -y --yes bool Do not prompt for confirmation";
const PRUNE: &str = "
    -a --all bool Remove all unused volumes, not just anonymous ones
    --copies bool Remove instead the old copies that failovers, moves and restores have left on all nodes
    -f --force bool Do not prompt for confirmation";

/// The command group.
pub const GROUP: Command = Command::group(
    "volume",
    "Manage volumes",
    &[
        Command::new("create", "[OPTIONS] [VOLUME]", "Create a volume", Arity::AtMost(1), &[CREATE], |a, m| {
            Box::pin(create(a, m))
        }),
        Command::new("ls", "[OPTIONS]", "List volumes", Arity::None, &[FILTER, FORMAT, LS], |a, m| Box::pin(ls(a, m)))
            .alias(&["list"]),
        Command::new(
            "inspect",
            "[OPTIONS] VOLUME [VOLUME...]",
            "Display detailed information on one or more volumes",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT, NODE],
            |a, m| Box::pin(inspect_volumes(a, m)),
        ),
        Command::new(
            "rm",
            "[OPTIONS] VOLUME [VOLUME...]",
            "Remove one or more volumes",
            Arity::AtLeast(1),
            &[RM, NODE],
            |a, m| Box::pin(rm(a, m)),
        )
        .alias(&["remove"]),
        Command::new(
            "use",
            "[OPTIONS] VOLUME NODE",
            "Run the task that uses a volume on another node, with the files there",
            Arity::Exactly(2),
            &[USE],
            |a, m| Box::pin(swarm::choose(a, m)),
        )
        .with_examples(&["volume use shop_pgdata node1", "volume use shop_pgdata node3 --accept-age 2h"]),
        Command::new(
            "move",
            "[OPTIONS] VOLUME [NODE]",
            "Move a volume to another node, together with the task that uses it",
            Arity::Between(1, 2),
            &[MOVE],
            |a, m| Box::pin(suggesting(a, m, moving::run(a, m))),
        )
        .with_examples(&["volume move shop_pgdata node3", "volume move --cancel shop_pgdata"]),
        Command::new(
            "copy",
            "[OPTIONS] SOURCE VOLUME",
            "Copy a volume, or the directory of a stack, into a new volume",
            Arity::Exactly(2),
            &[NODE],
            |a, m| Box::pin(copy::run(a, m)),
        )
        .with_examples(&["volume copy ./data shop_data", "volume copy shop_data shop_pgdata"]),
        Command::new("backup", "[OPTIONS] VOLUME", "Back up a volume", Arity::Exactly(1), &[BACKUP, NODE, TARGET], |a, m| {
            Box::pin(suggesting(a, m, backup::back_up(a, m)))
        })
        .with_examples(&[
            "volume backup shop_pgdata",
            "volume backup pgdata --to /mnt/nas/backups --key backup.key --keep \"7d 4w 12m\"",
        ]),
        Command::new(
            "backups",
            "[OPTIONS] [VOLUME]",
            "List the backups of volumes",
            Arity::AtMost(1),
            &[BACKUPS, FORMAT, FROM, NODE, TARGET],
            |a, m| Box::pin(suggesting(a, m, backup::ls(a, m))),
        )
        .with_examples(&[
            "volume backups shop_pgdata",
            "volume backups --from /mnt/nas/backups --key backup.key",
            "volume backups --prune --until 2026-06-30 shop_pgdata",
        ]),
        Command::new(
            "files",
            "[OPTIONS] VOLUME [PATH]",
            "List files in the backups of a volume",
            Arity::Between(1, 2),
            &[FORMAT, FROM, MOMENT, NODE, TARGET],
            |a, m| Box::pin(suggesting(a, m, files::ls(a, m))),
        )
        .with_examples(&["volume files shop_uploads 2027 --at '1 hour ago'"]),
        Command::new(
            "prove",
            "VOLUME",
            "Restore the last backups of a volume's stack, and start its services on them",
            Arity::Exactly(1),
            &[],
            |a, m| Box::pin(suggesting(a, m, prove::prove(a, m))),
        )
        .with_examples(&["volume prove shop_pgdata"]),
        Command::new(
            "restore",
            "[OPTIONS] [VOLUME]",
            "Restore a volume, or a directory, from a backup",
            Arity::AtMost(1),
            &[FROM, MOMENT, NODE, RESTORE, TARGET],
            |a, m| Box::pin(suggesting(a, m, restore::run(a, m))),
        )
        .with_examples(&[
            "volume restore shop_pgdata --at '10 minutes ago'",
            "volume restore shop_uploads --path 2027/a.jpg",
            "volume restore pgdata --from /mnt/nas/backups --key backup.key --at 2026-12-19",
        ]),
        Command::new("prune", "[OPTIONS]", "Remove unused local volumes", Arity::None, &[FILTER_LONG, PRUNE], |a, m| {
            Box::pin(prune(a, m))
        }),
    ],
);

/// Builds the request body for creating a volume. Any flag for cluster volumes makes it a cluster volume.
fn body(matches: &Matches) -> Result<Value, Failure> {
    let name = match (matches.arg(0), matches.text_or_empty("name")) {
        (a, b) if !a.is_empty() && !b.is_empty() => {
            return Err(Failure::new(
                "conflicting options: cannot specify a volume name through both --name and as a positional arg",
            ));
        }
        ("", b) => b,
        (a, _) => a,
    };
    let mut out = json!({"Name": name, "Driver": matches.text("driver").unwrap_or("local"), "DriverOpts": map(matches.list("opt")), "Labels": map(matches.list("label"))});
    let cluster = [
        "availability",
        "group",
        "scope",
        "sharing",
        "type",
        "limit-bytes",
        "required-bytes",
        "secret",
        "topology-preferred",
        "topology-required",
    ];
    if cluster.iter().any(|f| matches.given(f)) {
        let mut access =
            json!({"Scope": matches.text("scope").unwrap_or("single"), "Sharing": matches.text("sharing").unwrap_or("none")});
        access[if matches.text("type") == Some("mount") { "MountVolume" } else { "BlockVolume" }] = json!({});
        out["ClusterVolumeSpec"] = json!({
            "Group": matches.text_or_empty("group"), "Availability": matches.text("availability").unwrap_or("active"), "AccessMode": access,
            "CapacityRange": {"RequiredBytes": matches.bytes("required-bytes").unwrap_or(0), "LimitBytes": matches.bytes("limit-bytes").unwrap_or(0)},
        });
    }
    Ok(out)
}

async fn create(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let made = app.client().await?.call("POST", "/volumes/create", Some(&body(matches)?)).await?;
    print(&format!("{}\n", made["Name"].as_str().unwrap_or_default()))?;
    Ok(0)
}

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("swarm") {
        return list::ls(app, matches).await;
    }
    if matches.on("all") {
        return Err(Failure::new("--all has no effect without --swarm"));
    }
    const COLUMNS: &[Column] = &[
        ("Name", "VOLUME NAME"),
        ("Driver", "DRIVER"),
        ("Scope", "SCOPE"),
        ("Mountpoint", "MOUNTPOINT"),
        ("Labels", "LABELS"),
        ("Links", "LINKS"),
        ("Size", "SIZE"),
        ("Availability", "AVAILABILITY"),
        ("Group", "GROUP"),
        ("Status", "STATUS"),
    ];
    let quiet = matches.on("quiet");
    let found =
        app.client().await?.call("GET", &query("/volumes", &[("filters", &filters(matches.list("filter"))?)]), None).await?;
    for warning in found["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        warn(warning);
    }
    let mut all = found["Volumes"].as_array().cloned().unwrap_or_default();
    if matches.on("cluster") {
        all.retain(|v| v["ClusterVolume"].is_object());
    }
    let text = |v: &Value, k: &str| v[k].as_str().unwrap_or_default().to_owned();
    all.sort_by(|a, b| natural::compare(&text(a, "Name"), &text(b, "Name")));
    let row = |v: &Value| {
        let cluster = &v["ClusterVolume"]["Spec"];
        json!({
            "Name": text(v, "Name"), "Driver": text(v, "Driver"), "Scope": text(v, "Scope"), "Mountpoint": text(v, "Mountpoint"),
            "Labels": labels(&v["Labels"]), "Links": "N/A", "Size": "N/A",
            "Availability": cluster["Availability"].as_str().unwrap_or("N/A"), "Group": cluster["Group"].as_str().unwrap_or("N/A"),
            "Status": "N/A",
        })
    };
    let table = if matches.on("cluster") {
        "{{.Name}}\t{{.Group}}\t{{.Driver}}\t{{.Availability}}\t{{.Status}}"
    } else {
        "{{.Driver}}\t{{.Name}}"
    };
    let list = List { table, quiet: "{{.Name}}", columns: COLUMNS, rows: all.iter().map(row).collect() };
    let format = app.format(matches.text("format"), "volumesFormat", quiet);
    list.show(raw(format, quiet, "name: {{.Name}}", "name: {{.Name}}\ndriver: {{.Driver}}\n"), quiet)?;
    Ok(0)
}

/// True if a command may use the volumes of other nodes. Scripts for Docker expect those of one host.
fn reaches_nodes(app: &App, matches: &Matches) -> bool {
    app.program != "docker" || matches.given("node")
}

async fn inspect_volumes(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let swarm = if reaches_nodes(app, matches) { Some(Swarm::of(app).await?) } else { None };
    let fetch = async |name: &str| {
        let path = format!("/volumes/{}", escape(name));
        let Some(swarm) = &swarm else { return Ok(client.text(&path).await?) };
        let place = swarm.locate(matches, name).await?;
        if let Some(node) = &place.node {
            warn(&format!("{name} is on {}", place::hostname(node)));
        }
        place.client.text(&path).await.map_err(|e| place.failure(e))
    };
    inspect::show(matches.args(), matches.text("format"), fetch).await
}

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let force = if matches.on("force") { "1" } else { "" };
    // The containers of ended tasks stay for their logs, and no command of this host could remove them.
    let tasks = if matches.given("node") { "1" } else { "" };
    let path = |name: &str| query(&format!("/volumes/{name}"), &[("force", force), ("tasks", tasks)]);
    if !reaches_nodes(app, matches) && !matches.given("kept") {
        return each(app, matches.args(), "DELETE", None, path).await;
    }
    let swarm = Swarm::of(app).await?;
    let remove = async |name: &str| {
        let (place, path) = match matches.text("kept") {
            Some("") => return Err(Failure::invalid_flag("kept", "", "use an ID from skep volume ls --swarm --all, or all")),
            Some(id) => {
                (swarm.locate_kept(matches, name, id).await?, format!("/skep/v1/kept-volumes/{}/{}", escape(name), escape(id)))
            }
            // The holder has no priority here: a user who removes old files of this host must not delete the newest ones.
            None => match swarm.chosen(matches).await? {
                Some(place) => (place, path(&escape(name))),
                None => (swarm.search(name).await?.unwrap_or_else(|| Place::here(app)), path(&escape(name))),
            },
        };
        // With `force`, the daemon also confirms the removal of a volume that it does not have.
        if place.node.is_some() && matches.on("force") && !matches.given("kept") {
            let found = optional(place.client.call("GET", &format!("/volumes/{}", escape(name)), None).await);
            if found.is_ok_and(|volume| volume.is_none()) {
                warn(&format!("WARNING: There is no volume {name}{}, so nothing was removed", place.on()));
                return Ok(());
            }
        }
        place.client.call("DELETE", &path, None).await.map_err(|e| match place.failure(e) {
            // Only their node can remove these containers.
            used if place.node.is_some() && used.message.contains("volume is in use") => Failure::new(format!(
                "{}\nIf these containers have ended, remove them with skep rm{}",
                used.message,
                place.on()
            )),
            other => other,
        })?;
        if place.node.is_some() {
            warn(&format!("Removed{}:", place.on()));
        }
        print(&format!("{name}\n"))
    };
    let mut failed = Vec::new();
    for name in matches.args() {
        failed.extend(remove(name).await.err());
    }
    Failure::all(failed)
}

async fn prune(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("copies") {
        return old_copies::prune(app, matches).await;
    }
    let (which, more) = if matches.on("all") { ("all", &["all=true".to_owned()][..]) } else { ("anonymous", &[][..]) };
    let what = format!("{which} local volumes not used by at least one container");
    PruneKind::Volumes.command(app, matches, &what, more).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    #[test]
    fn volume_create_flags_become_request_body() {
        let of = |line: &str| body(&read(&format!("volume create {line}")));
        assert_eq!(
            of("--label a=b -o type=nfs -o o=addr=x data").unwrap(),
            json!({"Name": "data", "Driver": "local", "DriverOpts": {"type": "nfs", "o": "addr=x"}, "Labels": {"a": "b"}})
        );
        assert!(of("--name a b").is_err());
        assert_eq!(of("--type mount --group g v").unwrap()["ClusterVolumeSpec"]["Group"], "g");
    }
}
