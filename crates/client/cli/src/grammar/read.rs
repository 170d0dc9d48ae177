//! Parser of the command line, with the rules of Go's `pflag`: `--name value`, `--name=value`, `-n value`, `-nvalue`,
//! `-it` and switches with `=false`. `--` ends the flags, and the last of several values counts. Error texts are those
//! of Docker's client.

use std::collections::BTreeMap;

use super::flags::{Flag, FlagKind};
use super::{Arity, Command, values};

/// Parsed flags and arguments of a command.
#[derive(Debug, Clone, Default)]
pub struct Matches {
    /// Path of the command: `service create`.
    pub path: String,
    flags: Vec<Flag>,
    given: BTreeMap<&'static str, Vec<String>>,
    args: Vec<String>,
}

/// Reason why a command line cannot be run.
#[derive(Debug, PartialEq, Eq)]
pub enum ParseError {
    /// The user asked for `--help`.
    Help,
    /// Invalid flag; exit code 125.
    Flag(String),
    /// A flag of this type has an invalid value. Contains the error text; the exit code is 125.
    Value(String, FlagKind),
    /// Unknown flag: the error text and the flag's name, which is needed for suggestions.
    UnknownFlag(String, String),
    /// Wrong number of arguments: the requirement that was not met; exit code 1.
    Arity(String),
}

impl Matches {
    /// True if the flag was given.
    #[must_use]
    pub fn given(&self, name: &str) -> bool {
        self.known(name);
        self.given.contains_key(name)
    }

    /// True if the switch is on.
    #[must_use]
    pub fn on(&self, name: &str) -> bool {
        self.switch(name).unwrap_or(false)
    }

    /// Value of a switch, or `None` if it was not given.
    #[must_use]
    pub fn switch(&self, name: &str) -> Option<bool> {
        self.text(name).and_then(|v| values::boolean(v).ok())
    }

    /// Last value of a flag.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        self.known(name);
        self.given.get(name).and_then(|v| v.last()).map(String::as_str)
    }

    /// Last value of a flag, or an empty string.
    #[must_use]
    pub fn text_or_empty(&self, name: &str) -> &str {
        self.text(name).unwrap_or_default()
    }

    /// All values of a flag that can be repeated.
    #[must_use]
    pub fn list(&self, name: &str) -> &[String] {
        self.known(name);
        self.given.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Value of a signed integer flag. The parser has already validated it, as for all typed values below.
    #[must_use]
    pub fn int(&self, name: &str) -> Option<i64> {
        self.text(name).and_then(|v| v.parse().ok())
    }

    /// Value of an unsigned integer flag.
    #[must_use]
    pub fn uint(&self, name: &str) -> Option<u64> {
        self.text(name).and_then(|v| v.parse().ok())
    }

    /// Value of a decimal flag.
    #[must_use]
    pub fn float(&self, name: &str) -> Option<f64> {
        self.text(name).and_then(|v| v.parse().ok())
    }

    /// Value of a duration flag in nanoseconds.
    #[must_use]
    pub fn duration(&self, name: &str) -> Option<i64> {
        self.text(name).and_then(|v| skep_units::duration::parse(v).ok())
    }

    /// Value of a size flag in bytes.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Option<i64> {
        self.text(name).and_then(|v| skep_units::size::parse(v).ok())
    }

    /// Value of a CPU flag in units of 10⁻⁹ CPUs.
    #[must_use]
    pub fn nano_cpus(&self, name: &str) -> Option<i64> {
        self.text(name).and_then(|v| skep_units::parse_cpus(v).ok())
    }

    /// Positional arguments.
    #[must_use]
    pub fn args(&self) -> &[String] {
        &self.args
    }

    /// Positional argument at `index`, or an empty string.
    #[must_use]
    pub fn arg(&self, index: usize) -> &str {
        self.args.get(index).map_or("", String::as_str)
    }

    /// Names of all flags that were given.
    pub fn all_given(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.given.keys().copied()
    }

    /// True if the command has this flag. Commands that share code differ in their flags.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.flags.iter().any(|f| f.name == name)
    }

    /// Panics in debug builds if the command's tables do not define the flag, so that tests find misspelt names.
    fn known(&self, name: &str) {
        debug_assert!(self.has(name), "{} has no flag --{name}", self.path);
    }
}

/// Parses the words that follow a command's name.
///
/// # Errors
/// Returns [`ParseError`] if the command cannot be run with these words.
pub fn read(command: &Command, path: &str, words: &[String]) -> Result<Matches, ParseError> {
    let mut reader = FlagReader {
        matches: Matches { path: path.to_owned(), flags: super::flags::of(command.flags), ..Matches::default() },
        words,
        next: 0,
    };
    reader.run(command.flags_first)?;
    arity(command.arity, reader.matches.args.len())?;
    Ok(reader.matches)
}

/// Parses the flags before the command's name. Returns them with the number of words that they use.
///
/// # Errors
/// Returns [`ParseError`] if a flag is invalid or help was requested.
pub fn leading(tables: &'static [&'static str], words: &[String]) -> Result<(Matches, usize), ParseError> {
    let matches = Matches { flags: super::flags::of(tables), ..Matches::default() };
    let mut reader = FlagReader { matches, words, next: 0 };
    reader.run(true)?;
    let remaining = reader.matches.args.len();
    Ok((reader.matches, words.len() - remaining))
}

struct FlagReader<'a> {
    matches: Matches,
    words: &'a [String],
    next: usize,
}

impl FlagReader<'_> {
    fn run(&mut self, flags_first: bool) -> Result<(), ParseError> {
        while let Some(word) = self.words.get(self.next) {
            self.next += 1;
            if word == "--" {
                break;
            }
            if let Some(long) = word.strip_prefix("--") {
                self.long(long)?;
            } else if word.len() > 1 && word.starts_with('-') {
                self.letters(&word[1..])?;
            } else {
                self.matches.args.push(word.clone());
                if flags_first {
                    break;
                }
            }
        }
        self.matches.args.extend(self.words[self.next.min(self.words.len())..].iter().cloned());
        Ok(())
    }

    fn long(&mut self, text: &str) -> Result<(), ParseError> {
        let (name, value) = text.split_once('=').map_or((text, None), |(n, v)| (n, Some(v)));
        if name.is_empty() || name.starts_with('-') {
            return Err(ParseError::Flag(format!("bad flag syntax: --{text}")));
        }
        let Some(flag) = self.matches.flags.iter().find(|f| f.name == name).cloned() else {
            return Err(if name == "help" {
                ParseError::Help
            } else {
                ParseError::UnknownFlag(format!("unknown flag: --{name}"), name.to_owned())
            });
        };
        match value {
            Some(value) => self.set(&flag, value),
            None if flag.kind == FlagKind::Bool => self.set(&flag, "true"),
            None => {
                let value = self.take().ok_or_else(|| ParseError::Flag(format!("flag needs an argument: --{name}")))?;
                self.set(&flag, &value)
            }
        }
    }

    fn letters(&mut self, text: &str) -> Result<(), ParseError> {
        let mut rest = text;
        while let Some(letter) = rest.chars().next() {
            rest = &rest[letter.len_utf8()..];
            let Some(flag) = self.matches.flags.iter().find(|f| f.letter == Some(letter)).cloned() else {
                return Err(if letter == 'h' {
                    ParseError::Help
                } else {
                    ParseError::Flag(format!("unknown shorthand flag: '{letter}' in -{text}"))
                });
            };
            if flag.kind == FlagKind::Bool {
                match rest.strip_prefix('=') {
                    Some(value) => return self.set(&flag, value),
                    None => self.set(&flag, "true")?,
                }
                continue;
            }
            let value = if rest.is_empty() {
                self.take().ok_or_else(|| ParseError::Flag(format!("flag needs an argument: '{letter}' in -{text}")))?
            } else {
                rest.strip_prefix('=').unwrap_or(rest).to_owned()
            };
            return self.set(&flag, &value);
        }
        Ok(())
    }

    fn take(&mut self) -> Option<String> {
        let value = self.words.get(self.next).cloned();
        self.next += 1;
        value
    }

    fn set(&mut self, flag: &Flag, value: &str) -> Result<(), ParseError> {
        values::check(flag.kind, value)
            .map_err(|cause| ParseError::Value(values::invalid_argument(&flag.display_name(), value, &cause), flag.kind))?;
        let values = self.matches.given.entry(flag.name).or_default();
        if !flag.repeatable {
            values.clear();
        }
        values.push(value.to_owned());
        Ok(())
    }
}

fn plural(count: usize) -> String {
    format!("{count} argument{}", if count == 1 { "" } else { "s" })
}

fn arity(expected: Arity, given: usize) -> Result<(), ParseError> {
    let why = match expected {
        Arity::None if given > 0 => "accepts no arguments".to_owned(),
        Arity::Exactly(count) if given != count => format!("requires {}", plural(count)),
        Arity::AtLeast(count) if given < count => format!("requires at least {}", plural(count)),
        Arity::AtMost(count) if given > count => format!("requires at most {}", plural(count)),
        Arity::Between(min, max) if given < min || given > max => {
            format!("requires at least {min} and at most {}", plural(max))
        }
        _ => return Ok(()),
    };
    Err(ParseError::Arity(why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grammar::Body;

    const FLAGS: &str = "
        -d --detach bool Do not wait
        -i --interactive bool Keep input
        -t --tty bool Terminal
        -e --env list* Variable
        --name string Name
        --replicas uint Number";
    const RUN: Command = Command {
        name: "run",
        aliases: &[],
        usage: "",
        description: "",
        arity: Arity::AtLeast(1),
        flags: &[FLAGS],
        flags_first: true,
        examples: &[],
        body: Body::External,
    };

    fn try_run(words: &str) -> Result<Matches, ParseError> {
        let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
        read(&RUN, "run", &words)
    }

    #[test]
    fn flags_follow_pflag_syntax() {
        let m = try_run("-itd -eA=1 -e B=2 --env=C= --name a --name=b img -it --help").unwrap();
        assert!(m.on("interactive") && m.on("tty") && m.on("detach"));
        assert_eq!(m.list("env"), ["A=1", "B=2", "C="]);
        assert_eq!(m.text("name"), Some("b"));
        assert_eq!(m.args(), ["img", "-it", "--help"]);
        assert!(!try_run("--tty=false img").unwrap().on("tty"));
        assert_eq!(try_run("img -- a").unwrap().args(), ["img", "--", "a"]);
        assert_eq!(try_run("-- --name").unwrap().args(), ["--name"]);
        assert_eq!(try_run("-e --name img").unwrap().list("env"), ["--name"]);
    }

    #[test]
    fn invalid_flags_return_docker_error_texts() {
        let flag = |w: &str| match try_run(w).unwrap_err() {
            ParseError::Flag(text)
            | ParseError::Value(text, _)
            | ParseError::UnknownFlag(text, _)
            | ParseError::Arity(text) => text,
            ParseError::Help => "help".to_owned(),
        };
        assert_eq!(flag("--foo img"), "unknown flag: --foo");
        assert_eq!(flag("-x img"), "unknown shorthand flag: 'x' in -x");
        assert_eq!(flag("--name"), "flag needs an argument: --name");
        assert_eq!(flag("-te"), "flag needs an argument: 'e' in -te");
        assert_eq!(
            flag("--replicas x img"),
            "invalid argument \"x\" for \"--replicas\" flag: strconv.ParseUint: parsing \"x\": invalid syntax"
        );
        assert_eq!(
            flag("-t=x img"),
            "invalid argument \"x\" for \"-t, --tty\" flag: strconv.ParseBool: parsing \"x\": invalid syntax"
        );
        assert_eq!(flag("-d"), "requires at least 1 argument");
        assert_eq!(flag("--help"), "help");
        assert_eq!(flag("--=x"), "bad flag syntax: --=x");
    }

    #[test]
    fn global_flags_end_at_the_command() {
        let words: Vec<String> = ["--name", "a", "run", "-t"].map(str::to_owned).to_vec();
        let (m, used) = leading(&[FLAGS], &words).unwrap();
        assert_eq!((m.text("name"), used), (Some("a"), 2));
    }
}
