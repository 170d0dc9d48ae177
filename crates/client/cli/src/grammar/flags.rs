//! Flags of commands and the text tables that define them.

/// Type of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlagKind {
    /// A switch: no value, `=true` or `=false`.
    Bool,
    /// Any text.
    Text,
    /// A signed integer.
    Int,
    /// An unsigned integer.
    Uint,
    /// A decimal number.
    Float,
    /// A duration in Go's format: `1m30s`.
    Duration,
    /// A size: `512m`, `1g`.
    Bytes,
    /// A number of CPUs: `0.5`.
    Cpus,
}

impl FlagKind {
    /// Describes valid values for error texts.
    #[must_use]
    pub fn expected(self) -> &'static str {
        match self {
            Self::Bool => "true or false",
            Self::Text => "text",
            Self::Int => "a whole number",
            Self::Uint => "a whole number, 0 or more",
            Self::Float => "a number, such as 0.5",
            Self::Duration => "a duration, such as 90s or 1m30s",
            Self::Bytes => "a size, such as 512m or 1g",
            Self::Cpus => "a number of CPUs, such as 0.5",
        }
    }
}

/// One flag of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flag {
    /// Name without dashes.
    pub name: &'static str,
    /// One-letter shorthand.
    pub letter: Option<char>,
    /// Placeholder of the value in help texts; empty for switches.
    pub placeholder: &'static str,
    /// Type of the value.
    pub kind: FlagKind,
    /// True if the flag can be repeated and all values count. Otherwise, the last value counts.
    pub repeatable: bool,
    /// Description in the help text.
    pub description: &'static str,
}

impl Flag {
    /// Parses a table with one flag per line: `[-x] --name TYPE[*] description`. `TYPE` is `bool` for a switch; `*`
    /// marks a flag that can be repeated. Malformed lines are skipped; a unit test checks every table.
    #[must_use]
    pub fn table(text: &'static str) -> Vec<Self> {
        text.lines().filter_map(Self::line).collect()
    }

    /// Parses one line of a table.
    fn line(line: &'static str) -> Option<Self> {
        let mut words = line.trim();
        let mut letter = None;
        if let Some(after) = words.strip_prefix('-').filter(|w| !w.starts_with('-')) {
            letter = after.chars().next();
            words = after.get(1..)?.trim_start();
        }
        let (name, rest) = words.strip_prefix("--")?.split_once(' ')?;
        let (word, description) = rest.trim_start().split_once(' ')?;
        let repeatable = word.ends_with('*');
        let word = word.trim_end_matches('*');
        let kind = match word {
            "bool" => FlagKind::Bool,
            "int" => FlagKind::Int,
            "uint" | "uint32" => FlagKind::Uint,
            "float" => FlagKind::Float,
            "duration" => FlagKind::Duration,
            "bytes" => FlagKind::Bytes,
            "decimal" => FlagKind::Cpus,
            _ => FlagKind::Text,
        };
        let placeholder = if kind == FlagKind::Bool { "" } else { word };
        Some(Self { name, letter, placeholder, kind, repeatable, description: description.trim() })
    }

    /// Name in error texts: `--replicas` or `-t, --timeout`.
    #[must_use]
    pub fn display_name(&self) -> String {
        self.letter.map_or_else(|| format!("--{}", self.name), |letter| format!("-{letter}, --{}", self.name))
    }
}

/// Returns all flags of a command, sorted by name.
#[must_use]
pub fn of(tables: &'static [&'static str]) -> Vec<Flag> {
    let mut all: Vec<Flag> = tables.iter().flat_map(|t| Flag::table(t)).collect();
    all.sort_by_key(|f| f.name);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_table_is_parsed() {
        let all = Flag::table("\n  -d --detach bool Do not wait\n  --env list* Set a variable\n");
        assert_eq!(all.len(), 2);
        assert_eq!((all[0].letter, all[0].kind, all[0].placeholder), (Some('d'), FlagKind::Bool, ""));
        assert_eq!(
            (all[1].name, all[1].repeatable, all[1].placeholder, all[1].description),
            ("env", true, "list", "Set a variable")
        );
        assert_eq!(all[0].display_name(), "-d, --detach");
    }
}
