//! The part of `swarm status` about hosts that may fail.

use skep_own_api::swarm::Failures;

/// Max hosts whose problems are listed. In a large swarm, the others usually have the same ones.
const MAX_HOSTS: usize = 20;

/// Formats the response of `GET /skep/v1/swarm/failures`. Returns an empty text if it has no nodes.
pub(super) fn table(failures: &Failures) -> String {
    let (harmless, critical): (Vec<_>, Vec<_>) =
        failures.nodes.iter().partition(|node| node.problems.is_empty() && node.failovers.is_empty());
    let mut lines: Vec<(String, String)> = Vec::new();
    for node in critical.iter().take(MAX_HOSTS) {
        let mut name = node.hostname.as_str();
        lines.extend(node.failovers.iter().map(|text| (std::mem::take(&mut name).to_owned(), text.clone())));
        for problem in &node.problems {
            lines.push((std::mem::take(&mut name).to_owned(), problem.text.to_owned()));
            let advice = problem.advice.as_str();
            if !advice.is_empty() {
                lines.push((String::new(), format!("  → {advice}")));
            }
        }
    }
    if critical.len() > MAX_HOSTS {
        lines.push((format!("{} more", critical.len() - MAX_HOSTS), "also cause losses: the web page lists them".to_owned()));
    }
    // Files outside of volumes stay on the lost host.
    let nothing = "no volume is lost".to_owned();
    match harmless.as_slice() {
        [] => {}
        [node] => lines.push((node.hostname.to_owned(), nothing)),
        // A long list would hide the hosts above.
        nodes if critical.is_empty() => lines.push((format!("any of {} hosts", nodes.len()), nothing)),
        nodes => lines.push((format!("{} others", nodes.len()), nothing)),
    }
    if failures.unchecked > 0 {
        lines.push((format!("{} more", failures.unchecked), "not checked: only 100 hosts are, managers first".to_owned()));
    }
    if lines.is_empty() {
        return String::new();
    }
    let width = lines.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
    let row = |(name, what): &(String, String)| format!("  {name:<width$}   {what}\n");
    format!("\nIf one host fails:\n{}", lines.iter().map(row).collect::<String>())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn hosts_with_problems_come_first() {
        let node = |name: &str, problems: Value| json!({"Hostname": name, "Problems": problems});
        let table = |failures: &Value| table(&crate::commands::tests::sample(failures));
        let shown = table(&json!({"Unchecked": 0, "Nodes": [
            node("node2", json!([])),
            node("node1", json!([{"Text": "it is the only manager", "Advice": "skep node promote node2"}, {"Text": "db waits", "Advice": ""}])),
        ]}));
        let expected = "\nIf one host fails:\n  node1   it is the only manager\n            → skep node promote node2\n          db waits\n  node2   no volume is lost\n";
        assert_eq!(shown, expected);
        assert_eq!(table(&json!({})), "");
        let safe = json!({"Nodes": [node("a", json!([])), node("b", json!([]))], "Unchecked": 3});
        assert_eq!(
            table(&safe),
            "\nIf one host fails:\n  any of 2 hosts   no volume is lost\n  3 more           not checked: only 100 hosts are, managers first\n"
        );
    }
}
