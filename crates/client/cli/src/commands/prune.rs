//! Removal of unused objects: of one kind (`container prune` and similar commands) or of all kinds (`system prune`).

use serde_json::Value;

use crate::app::{App, Failure};
use crate::client::query;
use crate::grammar::Matches;
use crate::options;
use crate::output::human::size;
use crate::output::print;
use crate::terminal::confirm;

/// Kind of object that can be pruned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PruneKind {
    /// Stopped containers.
    Containers,
    /// Networks without containers.
    Networks,
    /// Volumes that no container uses.
    Volumes,
    /// Images that no container uses.
    Images,
    /// Build cache.
    BuildCache,
}

impl PruneKind {
    /// Returns the API path, the field of the response that lists the removed objects, and the heading of this list.
    fn api(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Containers => ("/containers/prune", "ContainersDeleted", "Deleted Containers:\n"),
            Self::Networks => ("/networks/prune", "NetworksDeleted", "Deleted Networks:\n"),
            Self::Volumes => ("/volumes/prune", "VolumesDeleted", "Deleted Volumes:\n"),
            Self::Images => ("/images/prune", "ImagesDeleted", "Deleted Images:\n"),
            Self::BuildCache => ("/build/prune", "CachesDeleted", "Deleted build cache objects:\n"),
        }
    }

    /// Removes the unused objects that match the filters. `more` are parameters of this kind. Returns a list of the objects as text
    /// and the number of bytes freed.
    pub(crate) async fn prune(self, app: &App, given: &[String], more: &[(&str, &str)]) -> Result<(String, i64), Failure> {
        let (path, key, heading) = self.api();
        let filters = options::filters(given)?;
        let parameters = [&[("filters", filters.as_str())][..], more].concat();
        let done = app.client().await?.call("POST", &query(path, &parameters), None).await?;
        let removed = match self {
            Self::Images => super::image::removed(&done[key]).to_lowercase(),
            _ => done[key].as_array().into_iter().flatten().filter_map(Value::as_str).map(|n| format!("{n}\n")).collect(),
        };
        let text = if removed.is_empty() { removed } else { format!("{heading}{removed}\n") };
        Ok((text, done["SpaceReclaimed"].as_i64().unwrap_or(0)))
    }

    /// Runs the `prune` command of one kind: asks for confirmation, removes the objects and prints the result.
    pub(crate) async fn command(self, app: &App, matches: &Matches, what: &str, more: &[String]) -> Result<u8, Failure> {
        if !confirm(matches.on("force"), &format!("WARNING! This will remove {what}."))? {
            return Ok(0);
        }
        let given: Vec<String> = matches.list("filter").iter().chain(more).cloned().collect();
        let (text, bytes) = self.prune(app, &given, &[]).await?;
        let total = if self == Self::Networks { String::new() } else { reclaimed(bytes) };
        print(&format!("{text}{total}"))?;
        Ok(0)
    }
}

pub(crate) fn reclaimed(bytes: i64) -> String {
    format!("Total reclaimed space: {}\n", size(bytes))
}

/// Returns the warning that `system prune` prints before it asks for confirmation.
fn warning(all: bool, volumes: bool, filters: &[String]) -> String {
    let mut objects = vec!["all stopped containers", "all networks not used by at least one container"];
    if volumes {
        objects.push("all anonymous volumes not used by at least one container");
    }
    objects.extend(if all {
        ["all images without at least one container associated to them", "all build cache"]
    } else {
        ["all dangling images", "unused build cache"]
    });
    let list = |items: &[&str]| items.iter().map(|i| format!("\n  - {i}")).collect::<String>();
    let mut text = format!("WARNING! This will remove:{}\n", list(&objects));
    if !filters.is_empty() {
        let mut shown: Vec<&str> = filters.iter().map(String::as_str).collect();
        shown.sort_unstable();
        text += &format!("\n  Items to be pruned will be filtered with:{}\n", list(&shown));
    }
    text
}

/// `system prune`.
pub(super) async fn system(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let all = matches.on("all");
    let volumes = matches.on("volumes");
    let filters = matches.list("filter");
    let of_time = |f: &String| f.starts_with("until=");
    if volumes && filters.iter().any(of_time) {
        return Err(Failure::new("ERROR: The \"until\" filter is not supported with \"--volumes\""));
    }
    if !confirm(matches.on("force"), &warning(all, volumes, filters))? {
        return Ok(0);
    }
    let mut kinds = vec![PruneKind::Containers, PruneKind::Networks];
    kinds.extend(volumes.then_some(PruneKind::Volumes));
    kinds.extend([PruneKind::Images, PruneKind::BuildCache]);
    let mut bytes = 0;
    for kind in kinds {
        let mut given = filters.to_vec();
        match kind {
            PruneKind::Images => given.push(format!("dangling={}", !all)),
            // The build cache has no labels.
            PruneKind::BuildCache => given.retain(of_time),
            _ => {}
        }
        let parameters: &[(&str, &str)] = if all && kind == PruneKind::BuildCache { &[("all", "1")] } else { &[] };
        let (text, more) = kind.prune(app, &given, parameters).await?;
        print(&text)?;
        bytes += more;
    }
    print(&reclaimed(bytes))?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_prune_warning_matches_docker() {
        let texts = |all: &[&str]| all.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>();
        assert_eq!(
            warning(false, false, &[]),
            "WARNING! This will remove:\n  - all stopped containers\n  - all networks not used by at least one container\n  - \
             all dangling images\n  - unused build cache\n"
        );
        let whole = warning(true, true, &texts(&["until=24h", "label=a"]));
        assert!(whole.contains("\n  - all anonymous volumes not used by at least one container\n  - all images without"));
        assert!(
            whole.ends_with(
                "\n  - all build cache\n\n  Items to be pruned will be filtered with:\n  - label=a\n  - until=24h\n"
            )
        );
    }
}
