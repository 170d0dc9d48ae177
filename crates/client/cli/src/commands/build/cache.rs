//! `builder prune` and `builder du`: the build cache.

use serde_json::{Value, json};

use crate::app::{App, Failure};
use crate::commands::prune::{PruneKind, reclaimed};
use crate::grammar::Matches;
use crate::output::human::{ago_text, size};
use crate::output::list::{Column, List};
use crate::output::print;
use crate::terminal::confirm;

const COLUMNS: &[Column] = &[
    ("ID", "ID"),
    ("Reclaimable", "RECLAIMABLE"),
    ("Size", "SIZE"),
    ("LastUsed", "LAST ACCESSED"),
    ("Type", "TYPE"),
    ("Description", "DESCRIPTION"),
];
const TABLE: &str = "{{.ID}}\t{{.Reclaimable}}\t{{.Size}}\t{{.LastUsed}}\t{{.Description}}";

pub(super) async fn prune(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let all = matches.on("all");
    let what = if all { "all build cache" } else { "all dangling build cache" };
    if !confirm(matches.on("force"), &format!("WARNING! This will remove {what}."))? {
        return Ok(0);
    }
    let limits = ["keep-storage", "reserved-space", "max-used-space", "min-free-space"];
    let limits = limits.map(|name| (name, matches.bytes(name).map(|bytes| bytes.to_string()).unwrap_or_default()));
    let limits = limits.iter().map(|(name, bytes)| (*name, bytes.as_str()));
    let more: Vec<(&str, &str)> = [("all", if all { "1" } else { "" })].into_iter().chain(limits).collect();
    let (text, bytes) = PruneKind::BuildCache.prune(app, matches.list("filter"), &more).await?;
    print(&format!("{text}{}", reclaimed(bytes)))?;
    Ok(0)
}

/// Returns the rows of the records, and a summary.
fn rows(records: &[Value]) -> (Vec<Value>, String) {
    let bytes = |record: &Value| record["Size"].as_i64().unwrap_or(0);
    let is_free = |record: &&Value| record["InUse"] != true;
    let row = |record: &Value| {
        let text = |key: &str| record[key].as_str().unwrap_or_default();
        json!({
            "ID": text("ID"), "Reclaimable": is_free(&record).to_string(), "Size": size(bytes(record)),
            "LastUsed": ago_text(text("LastUsedAt")), "Type": text("Type"), "Description": text("Description"),
        })
    };
    let is_shared = |record: &&Value| record["Shared"] == true;
    let sum = |chosen: &dyn Fn(&&Value) -> bool| size(records.iter().filter(chosen).map(bytes).sum());
    let summary = format!(
        "Shared:\t\t{}\nPrivate:\t{}\nReclaimable:\t{}\nTotal:\t\t{}\n",
        sum(&is_shared),
        sum(&|record| !is_shared(record)),
        // Files of images take no space of their own.
        sum(&|record| !is_shared(record) && is_free(record)),
        sum(&|_| true),
    );
    (records.iter().map(row).collect(), summary)
}

pub(super) async fn du(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let found = app.client().await?.call("GET", "/system/df?type=build-cache", None).await?;
    let (rows, summary) = rows(found["BuildCache"].as_array().map(Vec::as_slice).unwrap_or_default());
    let format = matches.text_or_empty("format");
    List { table: TABLE, quiet: "{{.ID}}", columns: COLUMNS, rows }.show(format, false)?;
    if format.is_empty() {
        print(&summary)?;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_images_take_no_space_of_their_own() {
        let records = [
            json!({"ID": "a", "Size": 1000, "InUse": false, "Shared": false, "Description": "[1/1] RUN x"}),
            json!({"ID": "b", "Size": 500, "InUse": true, "Shared": false}),
            json!({"ID": "c", "Size": 9000, "InUse": false, "Shared": true}),
        ];
        let (rows, summary) = rows(&records);
        assert_eq!(summary, "Shared:\t\t9kB\nPrivate:\t1.5kB\nReclaimable:\t1kB\nTotal:\t\t10.5kB\n");
        assert_eq!((&rows[0]["Size"], &rows[1]["Reclaimable"]), (&json!("1kB"), &json!("false")));
    }
}
