//! Flags for autoscaling. They set labels of the service, so that every client can read and change them.

use serde_json::Value;
use skep_options::{
    SCALE, SCALE_ACCEPTS, SCALE_CONNECTIONS, SCALE_CPU, SCALE_EACH, SCALE_HOLD, SCALE_IDLE, SCALE_MAX, SCALE_MEMORY, SCALE_MIN,
    SCALE_MODE, SCALE_VALUE,
};

use crate::app::Failure;
use crate::grammar::Matches;

/// Each other flag with its label.
const FLAGS: &[(&str, &str)] = &[
    ("scale-accepts", SCALE_ACCEPTS),
    ("scale-connections", SCALE_CONNECTIONS),
    ("scale-cpu", SCALE_CPU),
    ("scale-each", SCALE_EACH),
    ("scale-hold", SCALE_HOLD),
    ("scale-idle", SCALE_IDLE),
    ("scale-memory", SCALE_MEMORY),
    ("scale-mode", SCALE_MODE),
    ("scale-value", SCALE_VALUE),
];

/// Applies the flags to a service spec. An empty value removes a label, and an empty range all of them.
pub(super) fn apply(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    let mut labels = spec["Labels"].as_object().cloned().unwrap_or_default();
    match matches.text("scale") {
        Some("") => labels.retain(|label, _| !label.starts_with(SCALE)),
        Some(range) => {
            let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            let Some((min, max)) = range.split_once("..").filter(|(min, max)| is_number(min) && is_number(max)) else {
                return Err(Failure::invalid_flag(
                    "--scale",
                    range,
                    "expected the minimum and the maximum number of tasks, such as 2..10",
                ));
            };
            labels.insert(SCALE_MIN.to_owned(), min.into());
            labels.insert(SCALE_MAX.to_owned(), max.into());
        }
        None => {}
    }
    for (flag, label) in FLAGS {
        match matches.text(flag) {
            Some("") => drop(labels.remove(*label)),
            Some(value) => drop(labels.insert((*label).to_owned(), value.into())),
            None => {}
        }
    }
    if !labels.is_empty() || spec["Labels"].is_object() {
        spec["Labels"] = labels.into();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::tests::words;

    fn applied(labels: &Value, line: &[&str]) -> Result<Value, Failure> {
        let mut spec = json!({"Labels": labels});
        let line: Vec<String> =
            ["service", "update"].iter().chain(line).chain(&["web"]).map(|word| (*word).to_owned()).collect();
        apply(&mut spec, &words(&line))?;
        Ok(spec["Labels"].take())
    }

    #[test]
    fn flags_set_and_remove_labels() {
        let labels =
            json!({"a": "1", "skep.scale.min": "2", "skep.scale.max": "10", "skep.scale.cpu": "70%", "skep.scale.hold": "1m"});
        let given = applied(&json!({"a": "1"}), &["--scale", "2..10", "--scale-cpu=70%", "--scale-hold", "1m"]);
        assert_eq!(given.ok(), Some(labels.clone()));
        let fewer = json!({"a": "1", "skep.scale.min": "2", "skep.scale.max": "10", "skep.scale.memory": "512m"});
        assert_eq!(applied(&labels, &["--scale-cpu=", "--scale-hold=", "--scale-memory=512m"]).ok(), Some(fewer));
        assert_eq!(applied(&labels, &["--scale="]).ok(), Some(json!({"a": "1"})));
        assert_eq!(applied(&json!({}), &[]).ok(), Some(json!({})));
        for invalid in ["10", "2-10", "..10", "2..", "a..b"] {
            assert!(applied(&labels, &["--scale", invalid]).is_err(), "{invalid}");
        }
    }
}
