//! Names of containers: generated names, and the rules for valid ones.

const ADJECTIVES: &[&str] = &[
    "amber", "bold", "brave", "bright", "brisk", "calm", "clever", "cosy", "daring", "eager", "earnest", "fair", "fleet",
    "fond", "gentle", "glad", "golden", "happy", "hardy", "humble", "jolly", "keen", "kind", "lively", "loyal", "lucid",
    "mellow", "merry", "modest", "neat", "nimble", "noble", "patient", "placid", "polite", "proud", "quick", "quiet", "ready",
    "serene", "sharp", "shy", "smart", "snug", "solid", "spry", "steady", "sunny", "swift", "tidy", "tranquil", "trusty",
    "vivid", "warm", "wise", "witty", "zesty",
];
const NOUNS: &[&str] = &[
    "acacia",
    "alder",
    "aster",
    "bee",
    "beech",
    "birch",
    "borage",
    "bramble",
    "brood",
    "buckwheat",
    "carder",
    "cell",
    "clover",
    "cluster",
    "colony",
    "comb",
    "crocus",
    "daisy",
    "dandelion",
    "drone",
    "fern",
    "field",
    "foxglove",
    "frame",
    "gorse",
    "hazel",
    "heather",
    "hive",
    "honey",
    "hornbeam",
    "ivy",
    "keeper",
    "larch",
    "lavender",
    "linden",
    "maple",
    "meadow",
    "mint",
    "nectar",
    "oak",
    "orchard",
    "pollen",
    "poppy",
    "queen",
    "rowan",
    "sage",
    "scout",
    "sedge",
    "skep",
    "smoker",
    "swarm",
    "thistle",
    "thyme",
    "veil",
    "violet",
    "wax",
    "willow",
    "worker",
];

/// Returns a generated name such as `quiet_clover`. If `attempt` is above 0, the number is appended, to find a name
/// that is not in use.
#[must_use]
pub fn random_name(random: [u8; 4], attempt: u32) -> String {
    let pick = |list: &[&'static str], a: u8, b: u8| list[usize::from(u16::from_le_bytes([a, b])) % list.len()];
    let name = format!("{}_{}", pick(ADJECTIVES, random[0], random[1]), pick(NOUNS, random[2], random[3]));
    if attempt == 0 { name } else { format!("{name}{attempt}") }
}

/// Returns true if the name is valid for a container.
#[must_use]
pub fn is_valid(name: &str) -> bool {
    let mut chars = name.chars();
    chars.next().is_some_and(|c| c.is_ascii_alphanumeric())
        && name.len() >= 2
        && name.len() <= 255
        && chars.all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'))
}

/// Returns Docker's text for an invalid name of a container.
#[must_use]
pub fn invalid_text(name: &str) -> String {
    format!("Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed")
}

/// Returns Docker's text for a name that the container with the ID `holder` has.
#[must_use]
pub fn conflict_text(name: &str, holder: &str) -> String {
    format!(
        "Conflict. The container name \"/{name}\" is already in use by container \"{holder}\". You have to remove (or rename) that \
         container to be able to reuse that name."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_are_valid() {
        assert!(is_valid(&random_name([1, 2, 3, 4], 0)) && is_valid(&random_name([255; 4], 7)));
        for bad in ["", "a", "-x", "a b", "ü1", "a/b"] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}
