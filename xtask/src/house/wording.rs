//! Rejects code that decides by the wording of a message. Skep's own causes are types: `skep_types::reason`.

/// Calls that look for a text in another.
const SEARCHES: [&str; 7] = ["contains", "starts_with", "ends_with", "strip_prefix", "strip_suffix", "split_once", "find"];

/// Code below `crates/` that reads texts which Skep cannot change.
const FOREIGN: &[&str] = &[
    // Stored errors, and shims of earlier releases.
    "base/types/src/reason/texts.rs",
    "host/engine/src/leases.rs",
    // Docker's texts, on which clients match.
    "server/api/src/error.rs",
    "server/api/src/host/build_text.rs",
    "images/build/src/builder.rs",
    "client/cli/src/advice.rs",
    "client/cli/src/commands/build.rs",
    "client/cli/src/commands/container/port_owner.rs",
    "client/cli/src/commands/volume.rs",
    "host/host-api/src/shim.rs",
    "host/logdriver/src/tag.rs",
    // The C library and other libraries.
    "server/api/src/json_error.rs",
    "host/engine/src/error.rs",
    "data/volume-data/src/backups/s3/client.rs",
    "images/image/src/registry/client.rs",
    "host/linux/src/shim.rs",
    "control/manager/src/error.rs",
    // ssh, sudo and nft.
    "client/install/src/host/probe.rs",
    "client/install/src/host/session.rs",
    "skep/src/commands/playground/hints.rs",
];

/// Code below `crates/` that tests the texts.
const TESTS: [&str; 3] = ["dev/", "images/buildkit/src/replay.rs", "host/logdriver/src/collectors.rs"];

/// True if a line searches for a literal with several words.
fn searches_words(line: &str) -> bool {
    let has_words = |rest: &str| {
        let literal = rest.split('"').next().unwrap_or_default().as_bytes();
        literal.windows(3).any(|three| {
            three[0].is_ascii_lowercase() && three[1] == b' ' && (three[2].is_ascii_lowercase() || three[2] == b'-')
        })
    };
    line.match_indices("(\"")
        .any(|(at, _)| SEARCHES.iter().any(|call| line[..at].ends_with(call)) && has_words(&line[at + 2..]))
}

/// Returns the findings of a Rust file.
pub(super) fn check(name: &str, text: &str) -> Vec<String> {
    let is_checked = |path: &str| !path.contains("tests") && !FOREIGN.iter().chain(&TESTS).any(|other| path.starts_with(other));
    if !name.strip_prefix("crates/").is_some_and(is_checked) {
        return Vec::new();
    }
    let lines = text.lines().take_while(|line| !line.ends_with("mod tests {")).zip(1..);
    let finding =
        |(_, number)| format!("{name}:{number}: decides by the wording of a message: give it a type in skep_types::reason");
    lines.filter(|(line, _)| searches_words(line)).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_messages_are_found_outside_of_tests() {
        let code = "a.contains(\"has no deploy\");\nb.ends_with(\"add --alone\");\nc.starts_with(\"node:\");\nmod tests {\nd.find(\"a b\");";
        assert_eq!(check("crates/client/cli/src/a.rs", code).len(), 2);
        assert!(check("crates/dev/e2e/src/a.rs", code).is_empty());
    }
}
