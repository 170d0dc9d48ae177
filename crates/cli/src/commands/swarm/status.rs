//! Output of `swarm status`: quorum, Raft log, managers and certificates.

use serde_json::Value;

/// Max certificates in the table. More would push the managers off the screen.
const MAX_CERTIFICATES: usize = 20;

fn text(v: &Value) -> String {
    match v {
        Value::Null => "-".to_owned(),
        Value::String(s) => s.clone(),
        other => other.to_string(),
    }
}

/// Formats a duration in its largest suitable unit: `3d`, `5h`, `7m`, `9s`.
fn short(seconds: u64) -> String {
    match seconds {
        s if s >= 2 * 86_400 => format!("{}d", s / 86_400),
        s if s >= 2 * 3600 => format!("{}h", s / 3600),
        s if s >= 120 => format!("{}m", s / 60),
        s => format!("{s}s"),
    }
}

/// Aligns rows in columns.
pub(super) fn columns(rows: &[Vec<String>]) -> String {
    let width = |i: usize| rows.iter().filter_map(|r| r.get(i)).map(|c| c.chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len)).map(width).collect();
    let line = |r: &Vec<String>| {
        let cells = r.iter().zip(&widths).map(|(c, w)| format!("{c:<w$}"));
        cells.collect::<Vec<_>>().join("   ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// Formats the status.
pub(super) fn table(status: &Value) -> String {
    let quorum = &status["Quorum"];
    let mut out = format!("Swarm:     {}\n", text(&status["ClusterID"]));
    let reachable = format!(
        "{} of {} managers reachable, {} needed",
        text(&quorum["Reachable"]),
        text(&quorum["Managers"]),
        text(&quorum["Needed"])
    );
    out += &match quorum["MayFail"].as_u64() {
        Some(n) => format!("Quorum:    {reachable}, {n} more may fail\n"),
        None => format!("Quorum:    no leader: {reachable} (the data below is from this manager only)\n"),
    };
    out += &format!(
        "Log:       term {}, last entry {}, committed {}, {} bytes\n",
        text(&status["Term"]),
        text(&status["LastLog"]),
        text(&status["Committed"]),
        text(&status["LogBytes"])
    );
    let snapshot = &status["Snapshot"];
    out += &match (snapshot["Index"].as_u64(), snapshot["AgeSeconds"].as_u64()) {
        (Some(0) | None, _) => "Snapshot:  none yet\n".to_owned(),
        (Some(i), Some(age)) => format!("Snapshot:  up to entry {i}, {} old, {} bytes\n", short(age), text(&snapshot["Bytes"])),
        (Some(i), None) => format!("Snapshot:  up to entry {i}, {} bytes\n", text(&snapshot["Bytes"])),
    };
    let heads = |h: &[&str]| h.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>();
    let mut rows = vec![heads(&["MANAGER", "HOSTNAME", "ADDRESS", "STATUS", "ENTRY", "LAG"])];
    for manager in status["Managers"].as_array().into_iter().flatten() {
        let status = match (manager["Leader"] == true, manager["Voter"] == true, manager["Reachable"].as_bool()) {
            (true, ..) => "Leader",
            (_, _, Some(false)) => "Unreachable",
            (_, false, _) if manager["Observer"] == true => "Observer",
            (_, false, _) => "Learning",
            (_, _, Some(true)) => "Reachable",
            _ => "Unknown",
        };
        let cell = |k: &str| text(&manager[k]);
        rows.push(vec![cell("NodeID"), cell("Hostname"), cell("Addr"), status.to_owned(), cell("Matched"), cell("Lag")]);
    }
    out += "\n";
    out += &columns(&rows);
    let mut rows = vec![heads(&["NODE", "HOSTNAME", "CERTIFICATE UNTIL", "LEFT"])];
    let mut certificates: Vec<&Value> = status["Certificates"].as_array().into_iter().flatten().collect();
    certificates.sort_by_key(|certificate| certificate["SecondsLeft"].as_u64());
    for certificate in certificates.iter().take(MAX_CERTIFICATES) {
        let left = certificate["SecondsLeft"].as_u64().filter(|n| *n > 0).map_or_else(|| "expired".to_owned(), short);
        rows.push(vec![text(&certificate["NodeID"]), text(&certificate["Hostname"]), text(&certificate["NotAfter"]), left]);
    }
    if rows.len() > 1 {
        out += "\n";
        out += &columns(&rows);
    }
    if certificates.len() > MAX_CERTIFICATES {
        out += &format!("and {} more that expire later\n", certificates.len() - MAX_CERTIFICATES);
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn status_shows_quorum_snapshot_and_managers() {
        let status = json!({
            "ClusterID": "c", "Term": 3, "LastLog": 90, "Committed": 88, "LogBytes": 4096,
            "Quorum": {"Managers": 3, "Needed": 2, "Reachable": 2, "MayFail": 0},
            "Snapshot": {"Index": 50, "AgeSeconds": 7200, "Bytes": 10},
            "Managers": [
                {"NodeID": "a", "Hostname": "one", "Addr": "10.0.0.1:2377", "Leader": true, "Voter": true, "Reachable": true,
                 "Matched": 90, "Lag": 0},
                {"NodeID": "b", "Hostname": "two", "Addr": "10.0.0.2:2377", "Leader": false, "Voter": true, "Reachable": false,
                 "Matched": 60, "Lag": 30},
            ],
            "Certificates": [{"NodeID": "a", "Hostname": "one", "NotAfter": "2030", "SecondsLeft": 900}],
        });
        let t = table(&status);
        assert!(t.contains("2 of 3 managers reachable, 2 needed, 0 more may fail"), "{t}");
        assert!(t.contains("up to entry 50, 2h old"), "{t}");
        assert!(t.lines().any(|l| l.starts_with("a ") && l.contains("Leader")), "{t}");
        assert!(t.lines().any(|l| l.starts_with("b ") && l.contains("Unreachable") && l.ends_with("30")), "{t}");
        assert!(t.contains("15m"), "{t}");
        let alone = table(&json!({"Quorum": {"Managers": 3, "Needed": 2, "Reachable": 1, "MayFail": null}}));
        assert!(alone.contains("no leader: 1 of 3 managers reachable, 2 needed"), "{alone}");
    }
}
