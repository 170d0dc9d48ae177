//! `service scale --try`: what autoscaling would have done with other settings, from the load of the last day.

use skep_own_api::scale::{Trial, Usage};
use skep_units::date::{Moment, parse, span};

use crate::app::{App, Failure};
use crate::client::escape;
use crate::grammar::Matches;
use crate::output::time::now;
use crate::output::{print, table};

/// Max changes that are listed.
const MAX_CHANGES: usize = 10;

pub(super) async fn trial(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let settings: Vec<&str> = matches.list("try").iter().map(String::as_str).collect();
    let mut parameters = Vec::new();
    for setting in &settings {
        let Some((name, value)) = setting.split_once('=').filter(|(name, _)| !name.is_empty()) else {
            return Err(Failure::invalid_flag("--try", setting, "expected a setting and its value, such as cpu=60%"));
        };
        parameters.push(format!("{}={}", escape(name), escape(value)));
    }
    if let Some(target) = matches.args().iter().find(|target| target.contains('=')) {
        let name = target.split('=').next().unwrap_or_default();
        return Err(Failure::new(format!("{target}: --try changes no number of tasks: use only the name, {name}")));
    }
    let client = app.client().await?;
    let mut failed = Vec::new();
    for name in matches.args() {
        let path = format!("/skep/v1/services/{}/scale-trial?{}", escape(name), parameters.join("&"));
        match client.get_as(&path).await {
            Ok(found) => print(&describe(name, &settings, &found, now()))?,
            Err(e) => failed.push(Failure::from(e)),
        }
    }
    Failure::all(failed)
}

/// Formats seconds as hours with one decimal place.
fn hours(seconds: u64) -> String {
    format!("{:.1}", seconds as f64 / 3600.0)
}

fn describe(name: &str, settings: &[&str], found: &Trial, now: Moment) -> String {
    let time = |text: &str| parse(text).unwrap_or_default();
    let period = span(time(&found.until) - time(&found.since)).to_lowercase();
    let mut out = format!("{name} with {}, and the load of the last {period}:\n", settings.join(", "));
    let row = |title: &str, usage: &Usage| {
        let above = usage.seconds_above_target;
        let above = if above == 0 { "never".to_owned() } else { span(i128::from(above) * 1_000_000_000).to_lowercase() };
        format!("{title}\t{} to {}\t{}\t{above}\n", usage.min, usage.max, hours(usage.task_seconds))
    };
    let rows = [row("now", &found.real), row("with these settings", &found.simulated)];
    out += &table::columns(&format!("\tTASKS\tTASK HOURS\tABOVE TARGET\n{}", rows.concat()));
    let changes = skep_explain::scale_changes(&found.changes, now);
    let all = found.number_of_changes;
    let shown = changes.len().min(MAX_CHANGES);
    out += &match all {
        0 => "The number of tasks would not have changed.\n".to_owned(),
        _ if all > shown as u64 => format!("{all} changes, the latest:\n"),
        _ => "Changes:\n".to_owned(),
    };
    changes.iter().take(shown).for_each(|line| out += &format!("{line}\n"));
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::tests::sample;

    #[test]
    fn trial_is_compared_with_reality() {
        let usage = |max, seconds, above| json!({"Min": 2, "Max": max, "TaskSeconds": seconds, "SecondsAboveTarget": above});
        let change = json!({"At": "2026-11-01T12:01:00Z", "From": 5, "To": 7, "Cause": "cpu 96 % of 60 %"});
        let found = json!({
            "Since": "2026-10-31T12:04:00Z", "Until": "2026-11-01T12:04:00Z", "NumberOfChanges": 1, "Changes": [change.clone()],
            "Real": usage(10, 346_320, 4_400), "Simulated": usage(7, 291_600, 0),
        });
        let now = parse("2026-11-01T12:04:00Z").unwrap_or_default();
        assert_eq!(
            describe("web", &["cpu=60%", "max=7"], &sample(&found), now),
            "web with cpu=60%, max=7, and the load of the last 24 hours:\n\
             \x20                     TASKS     TASK HOURS   ABOVE TARGET\n\
             now                   2 to 10   96.2         about an hour\n\
             with these settings   2 to 7    81.0         never\n\
             Changes:\n  12:01 UTC: 5 → 7 tasks, cpu 96 % of 60 %\n"
        );
        let none = json!({"NumberOfChanges": 0, "Changes": []});
        assert!(describe("web", &["cpu=60%"], &sample(&none), now).ends_with("The number of tasks would not have changed.\n"));
        let many = json!({"NumberOfChanges": 90, "Changes": vec![change; 50]});
        assert_eq!(
            describe("web", &["cpu=60%"], &sample(&many), now)
                .split_once("90 changes, the latest:\n")
                .map(|(_, l)| l.lines().count()),
            Some(10)
        );
    }
}
