//! `ps`.

use serde_json::{Value, json};

use crate::app::{App, Failure};
use crate::client::query;
use crate::grammar::Matches;
use crate::options::filters;
use crate::output::human::{ago, ellipsis, short_id, size};
use crate::output::list::{self, List};
use crate::output::time::plain;

const TABLE: &str = "{{.ID}}\t{{.Image}}\t{{.Command}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}\t{{.Names}}";
const TABLE_SIZE: &str = "{{.ID}}\t{{.Image}}\t{{.Command}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}\t{{.Names}}\t{{.Size}}";
const RAW: &str = "container_id: {{.ID}}\nimage: {{.Image}}\ncommand: {{.Command}}\ncreated_at: {{.CreatedAt}}\n\
                   state: {{- pad .State 1 0}}\nstatus: {{- pad .Status 1 0}}\nnames: {{.Names}}\n\
                   labels: {{- pad .Labels 1 0}}\nports: {{- pad .Ports 1 0}}\n";
const COLUMNS: &[list::Column] = &[
    ("ID", "CONTAINER ID"),
    ("Image", "IMAGE"),
    ("Command", "COMMAND"),
    ("CreatedAt", "CREATED AT"),
    ("RunningFor", "CREATED"),
    ("Status", "STATUS"),
    ("State", "STATE"),
    ("Ports", "PORTS"),
    ("Names", "NAMES"),
    ("Size", "SIZE"),
    ("Labels", "LABELS"),
    ("Mounts", "MOUNTS"),
    ("LocalVolumes", "LOCAL VOLUMES"),
    ("Networks", "NETWORKS"),
    ("Platform", "PLATFORM"),
];
/// Maximum length of a command in a table.
const MAX_COMMAND: usize = 20;

/// Range of consecutive ports with the same address and protocol: first and last private port, first and last public
/// port.
type Run = (String, String, (u64, u64), (u64, u64));

/// Formats the ports of a container: `0.0.0.0:80->80/tcp, 443/tcp`. Consecutive ports are combined into ranges.
#[must_use]
pub(super) fn ports(all: &Value) -> String {
    // (address, protocol, private port, public port)
    let mut list: Vec<(String, String, u64, u64)> = all
        .as_array()
        .into_iter()
        .flatten()
        .map(|p| {
            let text = |k: &str| p[k].as_str().unwrap_or_default().to_owned();
            (text("IP"), text("Type"), p["PrivatePort"].as_u64().unwrap_or(0), p["PublicPort"].as_u64().unwrap_or(0))
        })
        .collect();
    list.sort_by(|a, b| (a.3 == 0, a.2, &a.1, &a.0, a.3).cmp(&(b.3 == 0, b.2, &b.1, &b.0, b.3)));
    let mut runs: Vec<Run> = Vec::new();
    for (ip, kind, private, public) in list {
        let found = runs.iter_mut().find(|(i, k, pr, pu)| {
            *i == ip && *k == kind && pr.1 + 1 == private && (public == 0 && pu.1 == 0 || public != 0 && pu.1 + 1 == public)
        });
        match found {
            Some((_, _, pr, pu)) => {
                pr.1 = private;
                pu.1 = public;
            }
            None => runs.push((ip, kind, (private, private), (public, public))),
        }
    }
    let range = |(a, b): (u64, u64)| if a == b { a.to_string() } else { format!("{a}-{b}") };
    let one = |(ip, kind, private, public): &Run| match (public.0, ip.contains(':')) {
        (0, _) => format!("{}/{kind}", range(*private)),
        (_, true) => format!("[{ip}]:{}->{}/{kind}", range(*public), range(*private)),
        (_, false) => format!("{ip}:{}->{}/{kind}", range(*public), range(*private)),
    };
    runs.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// Returns the names of a container. Names of links, which contain a slash, are omitted if `hide_links` is set.
fn names(container: &Value, hide_links: bool) -> String {
    let all = container["Names"].as_array().into_iter().flatten().filter_map(Value::as_str).map(|n| n.trim_start_matches('/'));
    all.filter(|n| !hide_links || !n.contains('/')).collect::<Vec<_>>().join(",")
}

/// Returns the rows of `ps`.
fn rows(containers: &[Value], no_trunc: bool) -> Vec<Value> {
    let row = |container: &Value| {
        let text = |k: &str| container[k].as_str().unwrap_or_default().to_owned();
        let created = i128::from(container["Created"].as_i64().unwrap_or(0)) * 1_000_000_000;
        let command = if no_trunc { text("Command") } else { ellipsis(&text("Command"), MAX_COMMAND) };
        let image = text("Image");
        let image = match () {
            () if image.is_empty() => "<no image>".to_owned(),
            () if !no_trunc && image.starts_with("sha256:") => short_id(&image).to_owned(),
            () => image,
        };
        let mounts: Vec<String> = container["Mounts"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|m| m["Name"].as_str().filter(|n| !n.is_empty()).or_else(|| m["Source"].as_str()).unwrap_or_default())
            .map(|n| if no_trunc { n.to_owned() } else { ellipsis(n, 15) })
            .collect();
        let local = container["Mounts"].as_array().into_iter().flatten().filter(|m| m["Driver"] == "local").count();
        let networks =
            container["NetworkSettings"]["Networks"].as_object().map(|n| n.keys().cloned().collect::<Vec<_>>().join(","));
        let rw = container["SizeRw"].as_i64().unwrap_or(0);
        let virt = container["SizeRootFs"].as_i64().unwrap_or(0);
        let sizes = if virt > 0 { format!("{} (virtual {})", size(rw), size(virt)) } else { size(rw) };
        json!({
            "ID": if no_trunc { text("Id") } else { short_id(&text("Id")).to_owned() },
            "Image": image, "Command": format!("\"{command}\""), "CreatedAt": plain(created), "RunningFor": ago(created),
            "Status": text("Status"), "State": text("State"), "Ports": ports(&container["Ports"]), "Names": names(container, !no_trunc), "Size": sizes,
            "Labels": list::labels(&container["Labels"]), "Mounts": mounts.join(","), "LocalVolumes": local.to_string(),
            "Networks": networks.unwrap_or_default(), "Platform": container["ImageManifestDescriptor"]["platform"],
        })
    };
    containers.iter().map(row).collect()
}

pub(super) async fn ps(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let quiet = matches.on("quiet");
    let format = app.format(matches.text("format"), "psFormat", quiet);
    // Docker's client validates the format before it contacts the daemon, and reports errors with a different text.
    if matches.given("format") {
        list::parse_template(format).map_err(|e| Failure::new(format!("failed to parse template: {e}")))?;
    }
    let last = if matches.on("latest") { 1 } else { matches.int("last").unwrap_or(-1) };
    let limit = if last > 0 { last.to_string() } else { String::new() };
    let sized = matches.on("size") || format.contains(".Size");
    let filters = filters(matches.list("filter"))?;
    let yes = |on: bool| if on { "1" } else { "" };
    let path = query(
        "/containers/json",
        &[("all", yes(matches.on("all") || last > 0)), ("limit", &limit), ("size", yes(sized)), ("filters", &filters)],
    );
    let found = app.client().await?.call("GET", &path, None).await?;
    let rows = rows(found.as_array().map(Vec::as_slice).unwrap_or_default(), matches.on("no-trunc"));
    let table = if matches.on("size") { TABLE_SIZE } else { TABLE };
    let all = if matches.on("size") { format!("{RAW}size: {{{{.Size}}}}\n") } else { RAW.to_owned() };
    let format = list::raw(format, quiet, "container_id: {{.ID}}", &all);
    List { table, quiet: "{{.ID}}", columns: COLUMNS, rows }.show(format, quiet)?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ps_table_matches_docker() {
        let c = json!({
            "Id": "0123456789abcdef", "Image": "nginx:1", "Command": "/docker-entrypoint.sh nginx -g daemon", "Created": 0,
            "Status": "Up 2 minutes (healthy)", "State": "running", "Names": ["/web"],
            "Ports": [
                {"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"},
                {"IP": "0.0.0.0", "PrivatePort": 81, "PublicPort": 8081, "Type": "tcp"},
                {"PrivatePort": 443, "Type": "tcp"},
            ],
        });
        let list = List { table: TABLE, quiet: "{{.ID}}", columns: COLUMNS, rows: rows(&[c], false) };
        let text = list.render("", false).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("CONTAINER ID   IMAGE     COMMAND                  CREATED"), "{text}");
        assert!(lines[1].starts_with("0123456789ab   nginx:1   \"/docker-entrypoint.…\""), "{text}");
        assert!(lines[1].ends_with("Up 2 minutes (healthy)   0.0.0.0:8080-8081->80-81/tcp, 443/tcp   web"), "{text}");
    }
}
