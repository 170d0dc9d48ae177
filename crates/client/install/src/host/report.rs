//! Reports of `host add`: one result for each host, as text or as JSON.

use std::time::Duration;

use serde_json::{Value, json};

/// Result for one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HostOutcome {
    /// The host was changed; the text describes the change.
    Changed(String),
    /// Nothing was left to do; the text describes the state.
    Unchanged(String),
    /// With `--dry-run`: the remaining steps.
    Planned(Vec<&'static str>),
    /// The reasons why the host could not be changed.
    Failed(Vec<String>),
}

/// Report about one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HostReport {
    /// Name or address of the host as the user typed it, without the user, and without the port if that is not needed.
    pub(super) host: String,
    /// Node ID, once the host is a member of the swarm.
    pub(super) node: Option<String>,
    pub(super) outcome: HostOutcome,
    /// Faults that do not prevent the host from joining, such as blocked ports.
    pub(super) faults: Vec<String>,
    pub(super) duration: Duration,
}

impl HostReport {
    /// True if the user has to do something.
    pub(super) fn has_problems(&self) -> bool {
        matches!(self.outcome, HostOutcome::Failed(_)) || !self.faults.is_empty()
    }

    /// Formats the report. The host is padded to `width` characters; further lines are indented.
    fn text(&self, width: usize) -> String {
        let seconds = self.duration.as_secs_f64();
        let (mark, mut lines) = match &self.outcome {
            HostOutcome::Changed(text) => ("✓", vec![format!("{text} in {seconds:.1} s")]),
            HostOutcome::Unchanged(text) => ("✓", vec![text.clone()]),
            HostOutcome::Planned(steps) if steps.is_empty() => ("✓", vec!["nothing to do".to_owned()]),
            HostOutcome::Planned(steps) => ("✓", vec![format!("can be added: {}", steps.join(", "))]),
            HostOutcome::Failed(problems) => ("✗", problems.clone()),
        };
        let mark = if mark == "✓" && !self.faults.is_empty() { "!" } else { mark };
        lines.extend(self.faults.iter().cloned());
        let indent = " ".repeat(width + 4);
        format!("{:<width$}  {mark} {}\n", self.host, lines.join(&format!("\n{indent}")))
    }

    /// Returns the report as a JSON object.
    fn json(&self) -> Value {
        let (status, text, problems): (_, _, &[String]) = match &self.outcome {
            HostOutcome::Changed(text) => ("changed", text.clone(), &[]),
            HostOutcome::Unchanged(text) => ("unchanged", text.clone(), &[]),
            HostOutcome::Planned(steps) => ("planned", steps.join(", "), &[]),
            HostOutcome::Failed(problems) => ("failed", String::new(), problems),
        };
        let problems = [problems, &self.faults].concat();
        let seconds = (self.duration.as_secs_f64() * 10.0).round() / 10.0;
        json!({"Host": self.host, "NodeID": self.node, "Status": status, "Description": text, "Problems": problems, "Seconds": seconds})
    }
}

/// Formats all reports as JSON, one object on each line.
pub(super) fn json_lines(reports: &[HostReport]) -> String {
    reports.iter().map(|report| format!("{}\n", report.json())).collect()
}

/// Formats all reports of `host add` as text, with a summary.
pub(super) fn text(reports: &[HostReport]) -> String {
    let width = reports.iter().map(|r| r.host.chars().count()).max().unwrap_or(0);
    let mut out: String = reports.iter().map(|report| report.text(width)).collect();
    let failed = reports.iter().filter(|r| matches!(r.outcome, HostOutcome::Failed(_))).count();
    if failed > 0 {
        let hosts = if reports.len() == 1 { "1 host is".to_owned() } else { format!("{} hosts are", reports.len()) };
        out += &format!("{} of {hosts} ready. Run the same command again to continue.\n", reports.len() - failed);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(host: &str, outcome: HostOutcome, faults: &[&str]) -> HostReport {
        let faults = faults.iter().map(|f| (*f).to_owned()).collect();
        HostReport { host: host.to_owned(), node: None, outcome, faults, duration: Duration::from_millis(4230) }
    }

    #[test]
    fn reports_are_aligned_and_summarized() {
        let all = [
            report("10.0.0.2", HostOutcome::Changed("joined as worker".to_owned()), &[]),
            report("10.0.0.13", HostOutcome::Failed(vec!["one".to_owned(), "two".to_owned()]), &[]),
            report("10.0.0.4", HostOutcome::Unchanged("is a worker".to_owned()), &["UDP port 4789 is blocked"]),
        ];
        let expected = "10.0.0.2   ✓ joined as worker in 4.2 s\n\
                        10.0.0.13  ✗ one\n             two\n\
                        10.0.0.4   ! is a worker\n             UDP port 4789 is blocked\n\
                        2 of 3 hosts are ready. Run the same command again to continue.\n";
        assert_eq!(text(&all), expected);
        let ready: Vec<bool> = all.iter().map(|r| !r.has_problems()).collect();
        assert_eq!(ready, [true, false, false]);
        assert!(text(&all[..1]).ends_with("in 4.2 s\n"));
    }

    #[test]
    fn json_has_one_object_for_each_host() {
        let all = [
            report("a", HostOutcome::Failed(vec!["one".to_owned()]), &["two"]),
            report("b", HostOutcome::Planned(vec!["join"]), &[]),
        ];
        let text = json_lines(&all);
        let lines: Vec<Value> = text.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
        assert_eq!((&lines[0]["Problems"], &lines[0]["Seconds"]), (&json!(["one", "two"]), &json!(4.2)));
        assert_eq!((&lines[1]["Status"], &lines[1]["Description"]), (&json!("planned"), &json!("join")));
    }
}
