//! Suggestions for misspelt commands and flags.

use skep_units::typos;

/// Returns the words that `typed` is a prefix of or a misspelling of, in their original order. Short words may differ
/// in one letter, longer ones in two.
#[must_use]
pub fn similar<'a>(typed: &str, words: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    if typed.is_empty() {
        return Vec::new();
    }
    let letters = |w: &str| w.chars().count();
    let allowed = |w: &str| if letters(typed).min(letters(w)) < 4 { 1 } else { 2 };
    words.into_iter().filter(|w| w.starts_with(typed) || typos(typed, w) <= allowed(w)).collect()
}

/// Commands that users of Docker may look for, each with its group and Skep's command for the same purpose.
const RELATED: [(&str, &str, &str); 10] = [
    ("", "compose", "stack deploy"),
    ("", "docker-compose", "stack deploy"),
    ("", "deploy", "stack deploy"),
    ("", "scale", "service scale"),
    ("", "nodes", "node ls"),
    ("", "services", "service ls"),
    ("service", "deploy", "stack deploy"),
    ("swarm", "ls", "node ls"),
    ("swarm", "ps", "node ps"),
    ("node", "drain", "node update --availability drain"),
];

/// Returns the command for the purpose of an unknown one. `group` is the group that the user has typed.
pub fn related(group: &str, typed: &str) -> Option<&'static str> {
    let found = RELATED.iter().find(|(g, name, _)| *g == group.trim() && *name == typed);
    found.map(|(.., command)| *command)
}

#[cfg(test)]
mod tests {
    use super::{RELATED, similar};
    use crate::grammar::{Body, find};

    #[test]
    fn related_commands_exist() {
        for (group, name, command) in RELATED {
            let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
            let (found, ..) = find(crate::commands::TREE, &words(command)).unwrap_or_else(|| panic!("{command}"));
            assert!(matches!(found.body, Body::Run(_)), "{command}");
            assert!(find(crate::commands::TREE, &words(&format!("{group} {name}"))).is_none(), "{group} {name} exists");
        }
    }

    #[test]
    fn misspelt_words_and_prefixes_are_matched() {
        assert_eq!(similar("servce", ["service", "secret", "run"]), ["service"]);
        assert_eq!(similar("sw", ["swarm", "ps"]), ["swarm"]);
        assert_eq!(similar("pss", ["ps", "run"]), ["ps"]);
        assert_eq!(similar("wbe", ["web", "db"]), ["web"]);
        assert_eq!(similar("Wbe1", ["web1", "web", "api"]), ["web1"]);
        assert!(similar("frobnicate", ["service", "ps"]).is_empty());
        assert!(similar("", ["ps"]).is_empty());
    }
}
