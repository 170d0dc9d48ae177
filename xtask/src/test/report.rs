//! Reads nextest's results, and writes the summary of a run.

use std::collections::{BTreeMap, BTreeSet};

/// How a test has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    /// With its output.
    Failed(String),
    /// Failed with this output, and then passed twice alone.
    Race(String),
}

/// One run of a test.
#[derive(Debug)]
pub(super) struct TestResult {
    pub(super) program: String,
    pub(super) name: String,
    pub(super) seconds: f64,
    pub(super) outcome: Outcome,
}

/// Reads a JUnit file.
pub(super) fn read(junit: &str) -> Result<Vec<TestResult>, String> {
    let document = roxmltree::Document::parse(junit).map_err(|e| format!("nextest ended without results: {e}"))?;
    let result = |case: roxmltree::Node<'_, '_>| {
        let attribute = |name| case.attribute(name).unwrap_or_default().to_owned();
        let children = |names: [&'static str; 2]| case.children().filter(move |child| names.contains(&child.tag_name().name()));
        let outcome = match children(["failure", "error"]).next() {
            Some(_) => Outcome::Failed(children(["system-out", "system-err"]).filter_map(|child| child.text()).collect()),
            None => Outcome::Passed,
        };
        let seconds = attribute("time").parse().unwrap_or_default();
        TestResult { program: attribute("classname"), name: attribute("name"), seconds, outcome }
    };
    Ok(document.descendants().filter(|node| node.has_tag_name("testcase")).map(result).collect())
}

/// The results of all stages.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) results: Vec<TestResult>,
    /// Number of tests that were to run.
    pub(super) selected: usize,
    /// Number of scenarios that were left out.
    pub(super) scenarios: usize,
    /// Number of long tests that fit the selection, and were left out.
    pub(super) long: usize,
}

impl Report {
    /// Returns the last lines of a run. `skipped` has lines with a test, a tab and the reason why it did not run.
    pub(super) fn summary(&self, skipped: &str) -> String {
        let mut text = String::new();
        let mut failed = 0;
        for TestResult { name, outcome, .. } in &self.results {
            match outcome {
                Outcome::Passed => {}
                Outcome::Failed(_) => {
                    failed += 1;
                    text += &format!("FAILED: {name}\n");
                }
                Outcome::Race(output) => {
                    text += &format!("{output}\nRACE: {name} failed with the output above, and then passed twice alone. ");
                    text += &format!("To find the cause: cargo xtask test --stress {name}\n");
                }
            }
        }
        let reasons: BTreeMap<&str, &str> = skipped.lines().filter_map(|line| line.split_once('\t')).collect();
        for reason in reasons.values().collect::<BTreeSet<_>>() {
            text +=
                &format!("Left out: {} tests, of which each {reason}\n", reasons.values().filter(|of| *of == reason).count());
        }
        if self.selected > self.results.len() {
            text += &format!("Left out: {} tests after the failures\n", self.selected - self.results.len());
        }
        if self.scenarios > 0 {
            text += &format!("Left out: {} scenarios, which `cargo xtask long scenarios` runs\n", self.scenarios);
        }
        if self.long > 0 {
            text += &format!("Left out: {} long tests, which `cargo xtask test --long` runs\n", self.long);
        }
        let passed = self.results.len().saturating_sub(failed + reasons.len());
        text + &format!("{passed} passed, {failed} failed, {} skipped\n", reasons.len())
    }

    /// Returns the seconds of each test, the slowest first.
    pub(super) fn times(&self) -> String {
        let mut results: Vec<&TestResult> = self.results.iter().collect();
        results.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
        results.iter().map(|result| format!("{:7.1} {} {}\n", result.seconds, result.program, result.name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JUNIT: &str = r#"<testsuites><testsuite>
        <testcase name="a" classname="it" time="0.5"/><testcase name="b" classname="it" time="0"/>
        <testcase name="c" classname="it" time="2"><failure/><system-err>1 &lt; 2</system-err></testcase>
    </testsuite></testsuites>"#;

    #[test]
    fn summary_counts_each_test_once_and_names_what_was_left_out() {
        let report = Report { results: read(JUNIT).unwrap(), selected: 5, scenarios: 3, long: 4 };
        assert_eq!(report.results[2].outcome, Outcome::Failed("1 < 2".to_owned()));
        assert_eq!(
            report.summary("b\tneeds root\nb\tneeds root\n"),
            "FAILED: c\nLeft out: 1 tests, of which each needs root\nLeft out: 2 tests after the failures\n\
             Left out: 3 scenarios, which `cargo xtask long scenarios` runs\n\
             Left out: 4 long tests, which `cargo xtask test --long` runs\n1 passed, 1 failed, 1 skipped\n"
        );
        assert!(report.times().starts_with("    2.0 it c\n"));
    }

    #[test]
    fn missing_results_are_an_error() {
        assert!(read("").is_err());
    }
}
