//! Loads random and damaged files. Loading must end without a panic, and errors must have positions.

use crate::common::{errors_of, stack};
use proptest::prelude::*;

const SEEDS: &[&str] = &[
    include_str!("../data/wordpress.yml"),
    include_str!("../data/wordpress-secret.yml"),
    include_str!("../data/calculator.yml"),
    "x-a: &a {image: i}\nservices:\n  web:\n    <<: *a\n    extends: {service: b}\n    ports: ['80-81:${P:-80}-81/udp', {target: 5}]\n  b: *a\n",
];

fn has_positions(errors: &str) -> bool {
    errors.is_empty()
        || errors.lines().all(|l| l.starts_with('(') || l.split(':').nth(2).is_some_and(|c| c.parse::<u32>().is_ok()))
}

/// Texts with all characters that variables, YAML and shells treat specially.
fn special_text() -> impl Strategy<Value = String> {
    "([$]{1,3}|[{}]|TAG|EMPTY|[-:?+#'\"\\\\ a0,&*|>%@!\n\tü\u{2028}]){0,10}"
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 500,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// The output of `stack config` describes the same stack, regardless of the contents of its values.
    #[test]
    fn printed_file_is_read_as_the_same_stack(texts in prop::collection::vec(special_text(), 5), has_version in any::<bool>()) {
        // Configs cannot be empty.
        let content = if texts[0].is_empty() { "$" } else { &texts[0] };
        let mut file = serde_json::json!({
            "services": {"web": {
                "image": "i", "command": [texts[0]], "environment": {"TAG": texts[1], "A": texts[2]}, "labels": {"l": texts[3]},
                "healthcheck": {"test": ["CMD", texts[4]]},
            }},
            "configs": {"c": {"content": content}},
        });
        if has_version {
            file["version"] = "3.8".into();
        }
        let text = file.to_string().replace('$', "$$");
        let first = stack(&text);
        prop_assert!(first.is_ok(), "{} {}", text, first.unwrap_err());
        let (first, printed) = (first.unwrap(), crate::common::project(&[("a.yml", &text)], &["a.yml"]).unwrap().yaml());
        if !has_version {
            let container = &first.services[0].body["TaskTemplate"]["ContainerSpec"];
            prop_assert_eq!(&container["Args"][0], &texts[0]);
        }
        match crate::common::reloaded(&printed) {
            Ok(again) => {
                prop_assert_eq!(&first.services[0].body, &again.services[0].body, "{}", printed);
                let data = |stack: &skep_compose::Stack| stack.configs[0].data.as_ref().map(|data| data.bytes.clone());
                prop_assert_eq!(data(&first), data(&again), "{}", printed);
            }
            Err(errors) => prop_assert!(false, "{}\n{}\n{}", text, printed, errors),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_text(text in "[-a-z0-9 \\n\\t:{}\\[\\],&*!|>'\"%@`?#$<~.=]{0,80}") {
        let errors = errors_of(&text);
        prop_assert!(has_positions(&errors), "{}", errors);
    }

    #[test]
    fn random_unicode(text in "\\PC{0,60}") {
        prop_assert!(has_positions(&errors_of(&text)));
    }

    #[test]
    fn random_values_of_keys(key in "[a-z_]{2,12}", value in "[-a-z0-9 :{}\\[\\],/.$']{0,40}") {
        let text = format!("services:\n  web:\n    image: i\n    {key}: {value}\n");
        prop_assert!(has_positions(&errors_of(&text)));
    }

    #[test]
    fn random_specs(ports in "[0-9:/a-z-]{0,16}", mount in "[a-z:/.,~]{0,16}", line in "[a-z'\"\\\\ #]{0,16}") {
        let quoted = |t: &str| t.replace('\'', "''");
        let text = format!(
            "services: {{web: {{image: i, ports: ['{}'], volumes: ['{}'], command: '{}'}}}}",
            quoted(&ports), quoted(&mount), quoted(&line)
        );
        prop_assert!(has_positions(&errors_of(&text)));
    }

    #[test]
    fn damaged_files(
        seed in 0..SEEDS.len(),
        cuts in prop::collection::vec((any::<prop::sample::Index>(), 0_usize..12, "[-a-z0-9 \\n:{}\\[\\],&*!'\"$]{0,6}"), 1..5),
    ) {
        let mut chars: Vec<char> = SEEDS[seed].chars().collect();
        for (at, length, put) in cuts {
            let at = at.index(chars.len() + 1);
            let end = (at + length).min(chars.len());
            chars.splice(at..end, put.chars());
        }
        let text: String = chars.into_iter().collect();
        prop_assert!(has_positions(&errors_of(&text)), "{}", text);
        // Converting the same text again gives the same stack, and so does its printed form.
        if let Ok(first) = stack(&text) {
            let bodies = |stack: &skep_compose::Stack| stack.services.iter().map(|s| s.body.to_string()).collect::<Vec<_>>();
            let printed = crate::common::project(&[("a.yml", &text)], &["a.yml"]).unwrap().yaml();
            match crate::common::reloaded(&printed) {
                Ok(again) => prop_assert_eq!(bodies(&first), bodies(&again), "{}", printed),
                Err(errors) => prop_assert!(false, "{}\n{}\n{}", text, printed, errors),
            }
        }
    }
}
