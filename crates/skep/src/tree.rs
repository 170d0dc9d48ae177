//! All commands of the client, from the crates that implement them.

use std::sync::LazyLock;

use skep_cli::grammar::Command;

#[cfg(target_os = "linux")]
const IMPORT: Command = skep_migrate::DOCKER;
#[cfg(not(target_os = "linux"))]
const IMPORT: Command =
    Command::external("import docker", "Migrate images, volumes, networks, containers and services from Docker");

pub(crate) static TREE: LazyLock<Vec<Command>> =
    LazyLock::new(|| [skep_cli::commands::TREE, skep_install::COMMANDS, &[IMPORT]].concat());

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use skep_cli::grammar::flags::{Flag, of};
    use skep_cli::grammar::{Body, complete, find};

    use super::*;

    #[test]
    fn all_commands_have_valid_flag_tables() {
        fn walk(commands: &'static [Command]) {
            for c in commands {
                for table in c.flags {
                    let lines = table.lines().filter(|l| !l.trim().is_empty()).count();
                    assert_eq!(Flag::table(table).len(), lines, "{}: invalid flag definition", c.name);
                }
                let all = of(c.flags);
                for pair in all.windows(2) {
                    assert_ne!(pair[0].name, pair[1].name, "{}", c.name);
                }
                let mut letters: Vec<char> = all.iter().filter_map(|f| f.letter).collect();
                letters.sort_unstable();
                assert!(letters.windows(2).all(|w| w[0] != w[1]), "{}: duplicate shorthand: {letters:?}", c.name);
                if let Body::Group(members) = c.body {
                    walk(members);
                }
            }
        }
        walk(&TREE);
    }

    #[test]
    fn next_steps_name_existing_commands() {
        for command in skep_cli::NEXT_STEPS.iter().flat_map(|(_, step)| step.split('`').skip(1).step_by(2)) {
            let words: Vec<String> = command.split(' ').skip(1).map(str::to_owned).collect();
            assert!(find(&TREE, &words).is_some(), "{command}");
        }
    }

    /// Returns a row for each group of commands, with its notes from the `old` table.
    fn table(old: &str) -> String {
        let mut groups: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for command in TREE.iter() {
            match command.body {
                Body::Group(members) => {
                    groups.entry(command.name).or_default().extend(members.iter().map(|member| member.name))
                }
                _ => {
                    let (group, name) = command.name.split_once(' ').unwrap_or(("", command.name));
                    groups.entry(group).or_default().insert(name);
                }
            }
        }
        let mut out = "| Group | Commands | Notes |\n|---|---|---|\n".to_owned();
        for (group, names) in groups {
            let start = format!("| `{}` |", format!("skep {group}").trim_end());
            let notes = old.lines().find_map(|line| line.strip_prefix(&start)?.split('|').nth(1)).unwrap_or(" ");
            out += &format!("{start} `{}` |{notes}|\n", Vec::from_iter(names).join(" "));
        }
        out
    }

    #[test]
    fn reference_lists_all_commands() {
        let written = std::env::var("SKEP_WRITE_REFERENCE").ok();
        let path = written.as_deref().unwrap_or(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md"));
        let page = std::fs::read_to_string(path).unwrap();
        let (_, rest) = page.split_once("<!-- commands: written by `cargo xtask commands` -->\n").unwrap();
        let old = &rest[..rest.find("<!-- end of commands -->").unwrap()];
        if written.is_some() {
            std::fs::write(path, [&page[..page.len() - rest.len()], &table(old), &rest[old.len()..]].concat()).unwrap();
        } else {
            assert_eq!(old, table(old), "run `cargo xtask commands`");
        }
    }

    #[test]
    fn import_is_completed_with_files() {
        assert!(complete::words(&TREE, &[], &["import".to_owned(), String::new()]).is_empty());
    }
}
