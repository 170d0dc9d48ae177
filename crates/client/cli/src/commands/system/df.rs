//! `system df`: disk usage, and how much of it can be freed.

use serde_json::{Value, json};

use crate::app::{App, Failure};
use crate::commands::volume;
use crate::grammar::Matches;
use crate::output::human::{size, unsigned_size};
use crate::output::list::{Column, List};
use crate::output::print;

const COLUMNS: &[Column] =
    &[("Type", "TYPE"), ("TotalCount", "TOTAL"), ("Active", "ACTIVE"), ("Size", "SIZE"), ("Reclaimable", "RECLAIMABLE")];
const TABLE: &str = "{{.Type}}\t{{.TotalCount}}\t{{.Active}}\t{{.Size}}\t{{.Reclaimable}}";

pub(super) async fn df(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let found = app.client().await?.call("GET", "/system/df", None).await?;
    let list = List { table: TABLE, quiet: "", columns: COLUMNS, rows: rows(&found) };
    list.show(app.format(matches.text("format"), "", false), false)?;
    if app.program != "docker" && !matches.given("format") {
        let kept = volume::place::kept(app.unversioned(), "").await?;
        if !kept.is_empty() {
            let sum: Option<u64> = kept.iter().map(|files| files.size).sum();
            let sum = sum.map_or_else(|| "more space".to_owned(), unsigned_size);
            print(&format!(
                "Replaced files of volumes use {sum} for up to a day. To delete them: skep volume rm --kept all VOLUME\n"
            ))?;
        }
    }
    Ok(0)
}

/// Returns a row for each type of object.
fn rows(found: &Value) -> Vec<Value> {
    let list = |key: &str| found[key].as_array().map(Vec::as_slice).unwrap_or_default();
    let number = |v: &Value, path: &str| v.pointer(path).and_then(Value::as_i64).unwrap_or(0);
    let row = |kind: &str, total: usize, active: usize, whole: i64, free: i64| {
        let part = if whole > 0 { format!(" ({}%)", free * 100 / whole) } else { String::new() };
        json!({
            "Type": kind, "TotalCount": total.to_string(), "Active": active.to_string(), "Size": size(whole),
            "Reclaimable": format!("{}{part}", size(free)),
        })
    };
    let separate = |kind: &str, key: &str, path: &str, is_used: &dyn Fn(&Value) -> bool| {
        let (used, unused): (Vec<&Value>, Vec<&Value>) = list(key).iter().partition(|v| is_used(v));
        // Parts of the build cache that images share count as part of the images.
        let sum = |all: &[&Value]| all.iter().filter(|v| v["Shared"] != true).map(|v| number(v, path)).sum::<i64>();
        row(kind, used.len() + unused.len(), used.len(), sum(&used) + sum(&unused), sum(&unused))
    };
    let used: Vec<&Value> = list("Images").iter().filter(|i| number(i, "/Containers") > 0).collect();
    let in_use: i64 = used.iter().map(|i| number(i, "/Size") - number(i, "/SharedSize").max(0)).sum();
    let layers = number(found, "/LayersSize");
    let is_running = |c: &Value| matches!(c["State"].as_str(), Some("running" | "paused" | "restarting"));
    vec![
        row("Images", list("Images").len(), used.len(), layers, layers - in_use),
        separate("Containers", "Containers", "/SizeRw", &is_running),
        separate("Local Volumes", "Volumes", "/UsageData/Size", &|v| number(v, "/UsageData/RefCount") > 0),
        separate("Build Cache", "BuildCache", "/Size", &|record| record["InUse"] == true),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_objects_are_reclaimable() {
        let found = json!({
            "LayersSize": 3000, "Images": [{"Size": 1000, "SharedSize": 0, "Containers": 1}, {"Size": 2000, "SharedSize": 0, "Containers": 0}],
            "Containers": [{"State": "running", "SizeRw": 10}, {"State": "exited", "SizeRw": 30}],
            "Volumes": [{"UsageData": {"Size": 5, "RefCount": 0}}], "BuildCache": [
                {"Size": 4, "InUse": true, "Shared": false}, {"Size": 6, "InUse": false, "Shared": false},
                {"Size": 7, "InUse": false, "Shared": true},
            ],
        });
        let rows = rows(&found);
        let of = |i: usize| {
            ["TotalCount", "Active", "Size", "Reclaimable"]
                .map(|k| rows[i][k].as_str().unwrap_or_default().to_owned())
                .join("|")
        };
        assert_eq!(of(0), "2|1|3kB|2kB (66%)");
        assert_eq!(of(1), "2|1|40B|30B (75%)");
        assert_eq!(of(2), "1|0|5B|5B (100%)");
        assert_eq!(of(3), "3|1|10B|6B (60%)");
    }
}
