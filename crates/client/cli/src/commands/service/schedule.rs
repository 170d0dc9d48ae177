//! Flags for the schedule of a job. They set labels of the service, so that every client can read and change them.

use serde_json::Value;
use skep_options::{
    SCHEDULE, SCHEDULE_AFTER, SCHEDULE_LATE, SCHEDULE_OVERLAP, SCHEDULE_PAUSE, SCHEDULE_SPREAD, SCHEDULE_TIMEOUT, SCHEDULE_ZONE,
};

use crate::grammar::Matches;

/// Each flag with its label.
const FLAGS: &[(&str, &str)] = &[
    ("schedule", SCHEDULE),
    ("zone", SCHEDULE_ZONE),
    ("late", SCHEDULE_LATE),
    ("spread", SCHEDULE_SPREAD),
    ("after", SCHEDULE_AFTER),
    ("overlap", SCHEDULE_OVERLAP),
    ("run-timeout", SCHEDULE_TIMEOUT),
];

/// Applies the flags to a service spec. An empty value removes a label.
pub(super) fn apply(spec: &mut Value, matches: &Matches) {
    let mut labels = spec["Labels"].as_object().cloned().unwrap_or_default();
    let is_set = |flag: &str| matches.text(flag).is_some_and(|value| !value.is_empty());
    // A job runs at certain times or after other jobs. The flag for one replaces the settings of the other.
    let replaced: &[&str] = match () {
        () if is_set("after") => &[SCHEDULE, SCHEDULE_ZONE, SCHEDULE_LATE, SCHEDULE_SPREAD],
        () if is_set("schedule") => &[SCHEDULE_AFTER],
        () => &[],
    };
    labels.retain(|label, _| !replaced.contains(&label.as_str()));
    for (flag, label) in FLAGS {
        match matches.text(flag) {
            Some("") => drop(labels.remove(*label)),
            Some(value) => drop(labels.insert((*label).to_owned(), value.into())),
            None => {}
        }
    }
    match matches.switch("pause") {
        Some(true) => drop(labels.insert(SCHEDULE_PAUSE.to_owned(), "true".into())),
        Some(false) => drop(labels.remove(SCHEDULE_PAUSE)),
        None => {}
    }
    if !labels.is_empty() || spec["Labels"].is_object() {
        spec["Labels"] = labels.into();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::tests::words;

    fn applied(labels: Value, line: &[&str]) -> Value {
        let mut spec = json!({"Labels": labels});
        let line: Vec<String> =
            ["service", "update"].iter().chain(line).chain(&["job"]).map(|word| (*word).to_owned()).collect();
        apply(&mut spec, &words(&line));
        spec["Labels"].take()
    }

    #[test]
    fn flags_set_and_remove_labels() {
        let given = applied(json!({"a": "1"}), &["--schedule", "0 3 * * *", "--zone", "Europe/Berlin", "--pause"]);
        let labels = json!({"a": "1", "skep.schedule": "0 3 * * *", "skep.schedule.zone": "Europe/Berlin", "skep.schedule.pause": "true"});
        assert_eq!(given, labels);
        assert_eq!(applied(labels.clone(), &["--pause=false", "--zone", ""]), json!({"a": "1", "skep.schedule": "0 3 * * *"}));
        let after = applied(labels, &["--after", "export", "--overlap=wait"]);
        assert_eq!(
            after,
            json!({"a": "1", "skep.schedule.after": "export", "skep.schedule.overlap": "wait", "skep.schedule.pause": "true"})
        );
        assert_eq!(
            applied(json!({"skep.schedule.after": "export"}), &["--schedule=@daily"]),
            json!({"skep.schedule": "@daily"})
        );
        assert_eq!(applied(json!({}), &[]), json!({}));
    }
}
