//! `volume prune --copies`: deletes the files that failovers, moves and restores have left on all nodes.

use super::copies::{AllCopies, NodeCopy};
use super::list::status;
use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::grammar::Matches;
use crate::options::filters;
use crate::output::human::unsigned_size;
use crate::output::print;
use crate::terminal::confirm;

fn describe(copy: &NodeCopy) -> String {
    let size = copy.volume.size.map(|size| format!(", {}", unsigned_size(size))).unwrap_or_default();
    let state = if copy.volume.kept.is_some() { status(&copy.volume) } else { "former files".to_owned() };
    format!("{} on {} ({state}{size})", copy.volume.name, copy.node)
}

/// Deletes a copy. The node refuses if a failover has made it the holder meanwhile.
async fn delete(app: &App, copy: &NodeCopy) -> Result<(), ClientError> {
    let remote = app.at_node(&copy.node_id);
    let client = remote.unversioned();
    let name = escape(&copy.volume.name);
    if let Some(kept) = &copy.volume.kept {
        return client.call("DELETE", &format!("/skep/v1/kept-volumes/{name}/{}", escape(&kept.id)), None).await.map(drop);
    }
    client.call("DELETE", &format!("/volumes/{name}?tasks=1"), None).await.map(drop)
}

pub(super) async fn prune(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("all") {
        return Err(Failure::new("conflicting options: --all has no effect with --copies"));
    }
    let all = AllCopies::read(app, &filters(matches.list("filter"))?, true).await?;
    // Otherwise a copy may be the last one.
    let safe = all.by_name().filter(|(_, current)| current.is_some()).flat_map(|(copies, _)| copies);
    let old: Vec<&NodeCopy> = safe.filter(|copy| copy.is_old()).collect();
    if old.is_empty() {
        return print("No volume in use has old copies\n").map(|()| 0);
    }
    let lines: String = old.iter().map(|copy| format!("\n  {}", describe(copy))).collect();
    let warning = format!(
        "WARNING! This will remove these copies, and their ended tasks' logs. They can have changes that the current files lack:{lines}"
    );
    if !confirm(matches.on("force"), &warning)? {
        return Err(Failure::new("Nothing was changed"));
    }
    let mut failures = Vec::new();
    let mut reclaimed = 0;
    for copy in old {
        match delete(app, copy).await {
            Ok(()) => {
                reclaimed += copy.volume.size.unwrap_or(0);
                print(&format!("Deleted {}\n", describe(copy)))?;
            }
            // The source of a move puts its files aside a moment after the command has ended.
            Err(ClientError::Refused { status: 404, .. }) => {
                failures.push(Failure::new(format!(
                    "delete {}: it was put aside or deleted meanwhile: repeat the command",
                    describe(copy)
                )));
            }
            Err(error) => failures.push(Failure::new(format!("delete {}: {error}", describe(copy)))),
        }
    }
    print(&format!("Total reclaimed space: {}\n", unsigned_size(reclaimed)))?;
    Failure::all(failures)
}
