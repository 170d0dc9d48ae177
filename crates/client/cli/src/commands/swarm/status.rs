//! Output of `swarm status`: quorum, Raft log, managers and certificates.

use skep_own_api::data::{DataReport, Verdict};
use skep_own_api::recovery::RecoveryReport;
use skep_own_api::swarm::{Encryption, Status};

use crate::output::human::ago_text;

/// Max certificates in the table. More would push the managers off the screen.
const MAX_CERTIFICATES: usize = 20;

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
pub(in crate::commands) fn columns(rows: &[Vec<String>]) -> String {
    let width = |i: usize| rows.iter().filter_map(|r| r.get(i)).map(|c| c.chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len)).map(width).collect();
    let line = |r: &Vec<String>| {
        let cells = r.iter().zip(&widths).map(|(c, w)| format!("{c:<w$}"));
        cells.collect::<Vec<_>>().join("   ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// Names the volumes whose protection does not work, or whose node is away. Empty if there are none.
pub(super) fn failed_data(data: &DataReport) -> String {
    let failed = data.volumes.iter().filter(|volume| matches!(volume.verdict, Verdict::Failed | Verdict::Lost));
    let (names, users): (Vec<String>, Vec<_>) = failed.map(|volume| (volume.name.clone(), volume.services.first())).unzip();
    let Some(service) = users.into_iter().flatten().next() else { return String::new() };
    format!(
        "\nVolumes whose node, backups or standby have failed: {}. For the cause: skep why {service}\n",
        skep_explain::listed(&names)
    )
}

/// Describes the backup of the stacks. Empty for a swarm without a target.
pub(super) fn recovery(report: &RecoveryReport) -> String {
    let last = report.time.as_ref().map(|time| ago_text(time).to_lowercase());
    match (&report.target, &report.error, last) {
        _ if report.is_rehearsal => {
            "\nThis swarm is a rehearsal, or skep recover --replace has not ended. It has no backups, new certificates or scheduled jobs.\n".to_owned()
        }
        (None, ..) => String::new(),
        (Some(_), Some(error), _) => format!("\nThe backup of the stacks has failed: {error}\n"),
        (Some(to), None, Some(last)) if report.is_current => format!("\nThe backup of the stacks in {to} is up to date ({last}).\n"),
        (Some(_), None, None) if report.is_current => String::new(),
        (Some(to), None, _) => format!("\nThe backup of the stacks in {to} lacks the latest changes, which follow.\n"),
    }
}

/// Formats the status.
pub(super) fn table(status: &Status) -> String {
    let quorum = &status.quorum;
    let mut out = format!("Swarm:     {}\n", status.cluster_id);
    let reachable = format!("{} of {} managers reachable, {} needed", quorum.reachable, quorum.managers, quorum.needed);
    out += &match quorum.may_fail {
        Some(n) => format!("Quorum:    {reachable}, {n} more may fail\n"),
        None => format!("Quorum:    no leader: {reachable} (the data below is from this manager only)\n"),
    };
    out += &format!(
        "Log:       term {}, last entry {}, committed {}, {} bytes\n",
        status.term, status.last_log, status.committed, status.log_bytes
    );
    let snapshot = &status.snapshot;
    out += &match (snapshot.index, snapshot.age_seconds) {
        (0, _) => "Snapshot:  none yet\n".to_owned(),
        (i, Some(age)) => format!("Snapshot:  up to entry {i}, {} old, {} bytes\n", short(age), snapshot.bytes),
        (i, None) => format!("Snapshot:  up to entry {i}, {} bytes\n", snapshot.bytes),
    };
    out += match status.encryption {
        Some(Encryption::On) => "Network:   all traffic between nodes is encrypted\n",
        Some(Encryption::Starting) => {
            "Network:   not encrypted yet; if that lasts, skep why names the node that it waits for\n"
        }
        Some(Encryption::Stopping) => "Network:   the nodes are turning encryption off\n",
        Some(Encryption::Off) => "Network:   traffic between nodes is not encrypted\n",
        None => "",
    };
    let heads = |h: &[&str]| h.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>();
    let mut rows = vec![heads(&["MANAGER", "HOSTNAME", "ADDRESS", "STATUS", "ENTRY", "LAG"])];
    for manager in &status.managers {
        let status = match (manager.leader, manager.voter, manager.reachable) {
            (true, ..) => "Leader",
            (_, false, Some(false)) if manager.observer => "Observer, unreachable",
            (_, _, Some(false)) => "Unreachable",
            (_, false, _) if manager.observer => "Observer",
            (_, false, _) => "Learning",
            (_, _, Some(true)) => "Reachable",
            _ => "Unknown",
        };
        let [matched, lag] = [manager.matched, manager.lag].map(|n| n.map_or_else(|| "-".to_owned(), |n| n.to_string()));
        rows.push(vec![
            manager.node_id.clone(),
            manager.hostname.clone(),
            manager.addr.clone(),
            status.to_owned(),
            matched,
            lag,
        ]);
    }
    out += "\n";
    out += &columns(&rows);
    let mut rows = vec![heads(&["NODE", "HOSTNAME", "CERTIFICATE UNTIL", "LEFT"])];
    let mut certificates: Vec<_> = status.certificates.iter().collect();
    certificates.sort_by_key(|certificate| certificate.seconds_left);
    for certificate in certificates.iter().take(MAX_CERTIFICATES) {
        let left = if certificate.seconds_left == 0 { "expired".to_owned() } else { short(certificate.seconds_left) };
        rows.push(vec![certificate.node_id.clone(), certificate.hostname.clone(), certificate.not_after.clone(), left]);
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
    use serde_json::{Value, json};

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
        let table = |status: &Value| table(&crate::commands::tests::sample(status));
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
