//! Syntax of the command line: data types that describe commands. The command tree itself is in [`crate::commands`].
//!
//! The parser, help texts, completions and man pages all use the same tables. Flags follow the rules of Docker's
//! client, which is written in Go (`--x=false`, `-it`, everything after an image belongs to the container), with the
//! same error texts and exit codes. General-purpose argument parsers follow other rules. This module never runs a
//! command or contacts a daemon.

pub mod complete;
pub mod flags;
pub mod help;
pub mod read;
pub mod suggest;
pub mod values;

use std::future::Future;
use std::pin::Pin;

use crate::app::{App, Failure};
pub use read::Matches;

/// Future of a running command; its result is the exit code.
pub type CommandFuture<'a> = Pin<Box<dyn Future<Output = Result<u8, Failure>> + 'a>>;
/// Function that runs a command.
pub type CommandHandler = for<'a> fn(&'a App, &'a Matches) -> CommandFuture<'a>;

/// Number of arguments that a command accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arity {
    /// No arguments.
    None,
    /// Exactly this number.
    Exactly(usize),
    /// This number or more.
    AtLeast(usize),
    /// Up to this number.
    AtMost(usize),
    /// From the first number to the second.
    Between(usize, usize),
    /// Any number.
    Any,
}

/// Action of a command.
#[derive(Clone, Copy)]
pub enum Body {
    /// A group of subcommands.
    Group(&'static [Command]),
    /// A function to run.
    Run(CommandHandler),
    /// A part of the binary that parses its own arguments (`daemon`, `playground`). This crate only lists it in help
    /// and completions.
    External,
}

/// A command or a group of commands.
#[derive(Clone, Copy)]
pub struct Command {
    /// Name on the command line.
    pub name: &'static str,
    /// Other names of the same command.
    pub aliases: &'static [&'static str],
    /// Arguments in the usage line.
    pub usage: &'static str,
    /// One-line description.
    pub description: &'static str,
    /// Number of arguments.
    pub arity: Arity,
    /// Flags, as tables in the format of [`flags::Flag::table`].
    pub flags: &'static [&'static str],
    /// True if the first argument ends the flags, because everything after it belongs to a container.
    pub flags_first: bool,
    /// Example command lines without the program's name.
    pub examples: &'static [&'static str],
    /// Action of the command.
    pub body: Body,
}

impl std::fmt::Debug for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Command").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Command {
    /// A command that runs a function.
    #[must_use]
    pub const fn new(
        name: &'static str,
        usage: &'static str,
        description: &'static str,
        arity: Arity,
        flags: &'static [&'static str],
        handler: CommandHandler,
    ) -> Self {
        Self {
            name,
            aliases: &[],
            usage,
            description,
            arity,
            flags,
            flags_first: false,
            examples: &[],
            body: Body::Run(handler),
        }
    }

    /// A group of commands.
    #[must_use]
    pub const fn group(name: &'static str, description: &'static str, members: &'static [Command]) -> Self {
        let body = Body::Group(members);
        Self {
            name,
            aliases: &[],
            usage: "COMMAND",
            description,
            arity: Arity::Any,
            flags: &[],
            flags_first: false,
            examples: &[],
            body,
        }
    }

    /// A part of the binary that parses its own arguments.
    #[must_use]
    pub const fn external(name: &'static str, description: &'static str) -> Self {
        let body = Body::External;
        Self {
            name,
            aliases: &[],
            usage: "[OPTIONS]",
            description,
            arity: Arity::Any,
            flags: &[],
            flags_first: false,
            examples: &[],
            body,
        }
    }

    /// The same command under another name, without aliases.
    #[must_use]
    pub const fn renamed(mut self, name: &'static str) -> Self {
        self.name = name;
        self.aliases = &[];
        self
    }

    /// Adds other names for the same command.
    #[must_use]
    pub const fn alias(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    /// Adds example command lines.
    #[must_use]
    pub const fn with_examples(mut self, examples: &'static [&'static str]) -> Self {
        self.examples = examples;
        self
    }

    /// Accepts flags only before the first argument.
    #[must_use]
    pub const fn flags_first(mut self) -> Self {
        self.flags_first = true;
        self
    }

    /// True if `word` is a name of this command.
    #[must_use]
    pub fn is(&self, word: &str) -> bool {
        self.name == word || self.aliases.contains(&word)
    }
}

/// Finds the command that `words` name. Returns it with its path (`service create`) and the number of words in that
/// path, or `None` for an unknown word.
#[must_use]
pub fn find(tree: &'static [Command], words: &[String]) -> Option<(&'static Command, String, usize)> {
    let (first, rest) = words.split_first()?;
    // `import docker` is a command beside `import FILE`.
    if let Some(second) = rest.first()
        && let Some(command) = tree.iter().find(|c| c.name.split_once(' ') == Some((first, second)))
    {
        return Some((command, command.name.to_owned(), 2));
    }
    let command = tree.iter().find(|c| c.is(first))?;
    if let (Body::Group(members), Some(next)) = (command.body, rest.first())
        && !next.starts_with('-')
    {
        let (inner, path, length) = find(members, rest)?;
        return Some((inner, format!("{} {path}", command.name), length + 1));
    }
    Some((command, command.name.to_owned(), 1))
}
