//! Describes the health check that made a container unhealthy. Its results are otherwise only in `inspect` on the task's node.

use skep_types::container::ContainerInfo;
use skep_types::mask::program;

/// Max characters of the program, and of its output. The managers store the text with each failed task.
const MAX_PART: usize = 200;

/// Returns the beginning of a text as one line.
pub(crate) fn line(text: &str) -> String {
    let words: Vec<&str> = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty()).collect();
    let mut line = words.join(" ");
    if let Some((end, _)) = line.char_indices().nth(MAX_PART) {
        line.replace_range(end.., "…");
    }
    line
}

/// Returns the program of the health check and its last output, if it has failed too often in a row.
pub(crate) fn cause(info: &ContainerInfo) -> Option<String> {
    let (check, health) = (info.config.health.as_ref()?, info.health.as_ref()?);
    if health.failing_streak < check.max_failures() {
        return None;
    }
    let command = line(program(check.test.get(1)?));
    // Probes after the decisive one may have failed only because of the stop. The log has just the latest ones.
    let later = usize::try_from(health.failing_streak - check.max_failures()).unwrap_or(usize::MAX);
    let failures =
        health.log.iter().rev().skip(later.min(health.log.len().saturating_sub(1))).take_while(|probe| !probe.has_passed());
    Some(match failures.map(|probe| line(&probe.output)).find(|output| !output.is_empty()) {
        Some(output) => format!("health check `{command}` failed with `{output}`"),
        None => format!("health check `{command}` failed without output"),
    })
}

#[cfg(test)]
mod tests {
    use skep_types::health::{Health, HealthConfig, Probe};

    use super::*;

    fn after(outputs: &[&str]) -> Option<String> {
        let check =
            HealthConfig { test: ["CMD", "curl", "-f"].map(str::to_owned).into(), retries: 2, ..HealthConfig::default() };
        let mut health = Health::default();
        for output in outputs {
            health.record(&check, Probe { exit_code: 1, output: (*output).to_owned(), ..Probe::default() }, false);
        }
        let mut info = ContainerInfo { health: Some(health), ..ContainerInfo::default() };
        info.config.health = Some(check);
        cause(&info)
    }

    #[test]
    fn cause_has_the_program_and_its_last_output_in_one_line() {
        assert_eq!(after(&["one failure is tolerated"]), None);
        let failed = after(&["refused", "500 Internal\nServer Error\n", ""]);
        assert_eq!(failed.as_deref(), Some("health check `curl` failed with `500 Internal Server Error`"));
        assert_eq!(after(&["refused", "500 Internal Server Error", "the container has ended"]), failed);
        assert_eq!(after(&["", ""]).as_deref(), Some("health check `curl` failed without output"));
        assert_eq!(line(&"ä".repeat(500)), "ä".repeat(MAX_PART) + "…");
    }
}
