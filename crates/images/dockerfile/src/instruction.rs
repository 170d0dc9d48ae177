//! Instructions with their arguments and flags. Variables have not been expanded.

use skep_units::duration;

use crate::fault::Fault;
use crate::flags::{Flags, Takes, separate};
use crate::graph::StepNetwork;
use crate::image::Healthcheck;
use crate::json::{ArgumentForm, form};
use crate::lines::{Heredoc, Statement, name_and_arguments, statements};
use crate::mount;
use crate::suggest::suggest;
use crate::text::decode;
use crate::words::split;

/// All instructions.
const NAMES: [&str; 18] = [
    "ADD",
    "ARG",
    "CMD",
    "COPY",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "FROM",
    "HEALTHCHECK",
    "LABEL",
    "MAINTAINER",
    "ONBUILD",
    "RUN",
    "SHELL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

/// An instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Instruction {
    /// Name as written, such as `copy`.
    pub(crate) name: String,
    /// The whole instruction as written, in one line.
    pub(crate) text: String,
    pub(crate) lines: (u32, u32),
    /// Comments directly above.
    pub(crate) comments: Vec<String>,
    pub(crate) kind: InstructionKind,
}

/// The arguments of an instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InstructionKind {
    From(FromText),
    /// Names and defaults.
    Arg(Vec<(String, Option<String>)>),
    Env(Pairs),
    Label(Pairs),
    Run(RunText),
    Copy(Box<CopyText>),
    Cmd(CommandForm),
    Entrypoint(CommandForm),
    Shell(Vec<String>),
    Workdir(String),
    User(String),
    StopSignal(String),
    Maintainer(String),
    Expose(Vec<String>),
    Volume(Vec<String>),
    Healthcheck(Box<Healthcheck>),
    /// An instruction for builds on top of the image.
    OnBuild(String),
}

/// The arguments of `FROM`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FromText {
    pub(crate) base: String,
    /// `AS`, as written.
    pub(crate) keyword: String,
    /// Name of the stage, as written; may be empty.
    pub(crate) stage: String,
    pub(crate) platform: Option<String>,
}

/// The arguments of `ENV` and `LABEL`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Pairs {
    pub(crate) pairs: Vec<(String, String)>,
    /// The old form `ENV name value`.
    pub(crate) is_old: bool,
}

/// A command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommandForm {
    /// A line for the shell.
    Shell(String),
    /// A program with its arguments.
    Exec(Vec<String>),
}

/// The arguments of `RUN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RunText {
    pub(crate) command: CommandForm,
    pub(crate) heredocs: Vec<Heredoc>,
    /// Values of `--mount`, and the stage or image that each one names.
    pub(crate) mounts: Vec<(String, String)>,
    /// `None` means the network of the build.
    pub(crate) network: Option<StepNetwork>,
}

/// The arguments of `COPY` and `ADD`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CopyText {
    pub(crate) is_add: bool,
    pub(crate) sources: Vec<SourceText>,
    pub(crate) target: String,
    pub(crate) from: String,
    pub(crate) owner: String,
    pub(crate) mode: String,
    pub(crate) checksum: String,
    pub(crate) excluded: Vec<String>,
    pub(crate) parents: bool,
    pub(crate) keep_git_dir: bool,
    pub(crate) unpack: Option<bool>,
}

/// A source of `COPY` or `ADD`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SourceText {
    /// A path, pattern or address.
    Path(String),
    Inline(Heredoc),
}

fn at_least_one(name: &str) -> Fault {
    Fault::new(format!("{name} requires at least one argument"))
}

/// Returns the arguments of an instruction that takes a single text.
fn exactly_one(name: &str, rest: &str) -> Result<String, Fault> {
    if rest.is_empty() { Err(Fault::new(format!("{name} requires exactly one argument"))) } else { Ok(rest.to_owned()) }
}

fn not_strings() -> Fault {
    Fault::new("when using JSON array syntax, arrays must be comprised of strings only")
}

/// Reads a command, in JSON form or for the shell.
fn command(name: &str, rest: &str) -> Result<CommandForm, Fault> {
    match form(rest) {
        _ if rest.is_empty() => Err(at_least_one(name)),
        ArgumentForm::Strings(words) => Ok(CommandForm::Exec(words)),
        ArgumentForm::Others => Err(not_strings()),
        ArgumentForm::Text => Ok(CommandForm::Shell(rest.to_owned())),
    }
}

/// Reads words in JSON form or separated by spaces. Quotes have no meaning.
fn list(rest: &str) -> Result<Vec<String>, Fault> {
    match form(rest) {
        ArgumentForm::Strings(words) => Ok(words),
        ArgumentForm::Others => Err(not_strings()),
        ArgumentForm::Text => Ok(rest.split_whitespace().map(str::to_owned).collect()),
    }
}

/// Reads `name=value …`, or the old form `name value`.
fn pairs(name: &str, rest: &str, escape: char) -> Result<Pairs, Fault> {
    let words = split(rest, escape);
    let Some(first) = words.first() else { return Err(at_least_one(name)) };
    let is_old = !first.contains('=');
    let pairs = if is_old {
        let (key, value) =
            rest.split_once(char::is_whitespace).ok_or_else(|| Fault::new(format!("{name} must have two arguments")))?;
        vec![(key.to_owned(), value.trim_start().to_owned())]
    } else {
        let pair = |word: &&str| {
            let missing = || Fault::new(format!("Syntax error - can't find = in {word:?}. Must be of the form: name=value"));
            word.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or_else(missing)
        };
        words.iter().map(pair).collect::<Result<_, _>>()?
    };
    if pairs.iter().any(|(key, _)| key.is_empty()) {
        return Err(Fault::new(format!("{name} names can not be blank")));
    }
    Ok(Pairs { pairs, is_old })
}

fn arg(rest: &str, escape: char) -> Result<InstructionKind, Fault> {
    let words = split(rest, escape);
    if words.is_empty() {
        return Err(at_least_one("ARG"));
    }
    let read = |word: &&str| match word.split_once('=') {
        Some(("", _)) => Err(Fault::new("ARG names can not be blank")),
        Some((name, value)) => Ok((name.to_owned(), Some(value.to_owned()))),
        None => Ok(((*word).to_owned(), None)),
    };
    Ok(InstructionKind::Arg(words.iter().map(read).collect::<Result<_, _>>()?))
}

fn from(rest: &str, flags: &[String]) -> Result<InstructionKind, Fault> {
    let words: Vec<&str> = rest.split_whitespace().collect();
    let (base, keyword, stage) = match words[..] {
        [base] => (base, "", ""),
        [base, keyword, stage] if keyword.eq_ignore_ascii_case("as") => (base, keyword, stage),
        _ => return Err(Fault::new("FROM requires either one or three arguments")),
    };
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_name = stage.starts_with(|c: char| c.is_ascii_alphabetic()) && stage.chars().all(valid);
    if !stage.is_empty() && !is_name {
        let why = "name can't start with a number or contain symbols";
        return Err(Fault::new(format!("invalid name for build stage: {stage:?}, {why}")));
    }
    let flags = Flags::read(flags, &[("platform", Takes::Text)])?;
    let platform = flags.text("platform").map(str::to_owned);
    Ok(InstructionKind::From(FromText {
        base: base.to_owned(),
        keyword: keyword.to_owned(),
        stage: stage.to_owned(),
        platform,
    }))
}

fn run(rest: &str, flags: &[String], heredocs: &[Heredoc]) -> Result<InstructionKind, Fault> {
    let flags = Flags::read(flags, &[("mount", Takes::Texts), ("network", Takes::Text)])?;
    let network = match flags.text("network") {
        None => None,
        Some("default") => Some(StepNetwork::Default),
        Some("none") => Some(StepNetwork::None),
        Some("host") => Some(StepNetwork::Host),
        Some(other) => return Err(Fault::new(format!("network mode {other:?} is not valid"))),
    };
    let mounts = flags.texts("mount").map(|text| Ok((text.to_owned(), mount::origin(text)?)));
    let mounts = mounts.collect::<Result<_, Fault>>()?;
    Ok(InstructionKind::Run(RunText { command: command("RUN", rest)?, heredocs: heredocs.to_vec(), mounts, network }))
}

fn copy(is_add: bool, rest: &str, flags: &[String], heredocs: &[Heredoc]) -> Result<InstructionKind, Fault> {
    let name = if is_add { "ADD" } else { "COPY" };
    let mut words = list(rest)?;
    let target = words.pop().filter(|_| !words.is_empty()).ok_or_else(|| {
        let why = "requires at least two arguments, but only one was provided. Destination could not be determined";
        Fault::new(format!("{name} {why}"))
    })?;
    let shared = [("chown", Takes::Text), ("chmod", Takes::Text), ("link", Takes::Bool), ("exclude", Takes::Texts)];
    let own: &[_] = if is_add {
        &[("keep-git-dir", Takes::Bool), ("checksum", Takes::Text), ("unpack", Takes::Bool)]
    } else {
        &[("from", Takes::Text), ("parents", Takes::Bool)]
    };
    let flags = Flags::read(flags, &[&shared[..], own].concat())?;
    if !heredocs.is_empty() && Heredoc::of(&target).is_some() {
        return Err(Fault::new(format!("{name} cannot accept a heredoc as a destination")));
    }
    let source = |word: String| {
        let named = Heredoc::of(&word).and_then(|heredoc| heredocs.iter().find(|h| h.name == heredoc.name));
        named.map_or(SourceText::Path(word), |heredoc| SourceText::Inline(heredoc.clone()))
    };
    let text = |name: &str| flags.text(name).unwrap_or_default().to_owned();
    Ok(InstructionKind::Copy(Box::new(CopyText {
        is_add,
        sources: words.into_iter().map(source).collect(),
        target,
        from: text("from"),
        owner: text("chown"),
        mode: text("chmod"),
        checksum: text("checksum"),
        excluded: flags.texts("exclude").map(str::to_owned).collect(),
        parents: flags.bool("parents") == Some(true),
        keep_git_dir: flags.bool("keep-git-dir") == Some(true),
        unpack: flags.bool("unpack"),
    })))
}

fn healthcheck(rest: &str, flags: &[String]) -> Result<Healthcheck, Fault> {
    let (kind, line) = name_and_arguments(rest);
    let upper = kind.to_ascii_uppercase();
    if upper == "NONE" {
        if !line.is_empty() {
            return Err(Fault::new("HEALTHCHECK NONE takes no arguments"));
        }
        return Ok(Healthcheck { test: vec![upper], ..Healthcheck::default() });
    }
    let known = ["interval", "timeout", "start-period", "start-interval", "retries"].map(|name| (name, Takes::Text));
    let flags = Flags::read(flags, &known)?;
    let test = match (upper.as_str(), form(line)) {
        ("", _) => return Err(at_least_one("HEALTHCHECK")),
        ("CMD", ArgumentForm::Strings(words)) if !words.is_empty() => ["CMD".to_owned()].into_iter().chain(words).collect(),
        ("CMD", ArgumentForm::Text) if !line.is_empty() => vec!["CMD-SHELL".to_owned(), line.to_owned()],
        ("CMD", ArgumentForm::Others) => return Err(not_strings()),
        ("CMD", _) => return Err(Fault::new("Missing command after HEALTHCHECK CMD")),
        _ => return Err(Fault::new(format!("Unknown type {upper:?} in HEALTHCHECK (try CMD)"))),
    };
    let time = |name: &str| {
        let nanos = flags.text(name).filter(|text| !text.is_empty()).map_or(Ok(0), duration::parse).map_err(Fault::new)?;
        match u64::try_from(nanos) {
            Ok(nanos @ (0 | 1_000_000..)) => Ok(nanos),
            _ => Err(Fault::new(format!("Interval {name:?} cannot be less than 1ms"))),
        }
    };
    let retries = match flags.text("retries").unwrap_or("0").parse::<i32>() {
        Ok(number) => u32::try_from(number).map_err(|_| Fault::new(format!("--retries cannot be negative ({number})")))?,
        Err(why) => return Err(Fault::new(format!("invalid value for flag --retries: {why}"))),
    };
    Ok(Healthcheck {
        test,
        interval: time("interval")?,
        timeout: time("timeout")?,
        start_period: time("start-period")?,
        start_interval: time("start-interval")?,
        retries,
    })
}

fn shell(rest: &str) -> Result<Vec<String>, Fault> {
    match form(rest) {
        ArgumentForm::Strings(words) if !words.is_empty() => Ok(words),
        ArgumentForm::Text if !rest.is_empty() => Err(Fault::new("SHELL requires the arguments to be in JSON form")),
        ArgumentForm::Others => Err(not_strings()),
        _ => Err(at_least_one("SHELL")),
    }
}

fn on_build(rest: &str, heredocs: &[Heredoc]) -> Result<String, Fault> {
    let name = name_and_arguments(rest).0.to_ascii_uppercase();
    match name.as_str() {
        "" => return Err(at_least_one("ONBUILD")),
        "ONBUILD" => return Err(Fault::new("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")),
        "FROM" | "MAINTAINER" => return Err(Fault::new(format!("{name} isn't allowed as an ONBUILD trigger"))),
        _ => {}
    }
    let texts = heredocs.iter().map(|heredoc| format!("\n{}{}", heredoc.text, heredoc.name));
    let trigger: String = [rest.to_owned()].into_iter().chain(texts).collect();
    // An invalid instruction would only be noticed by the users of the image.
    triggered(&trigger)?;
    Ok(trigger)
}

/// Parses a text with a single instruction.
pub(crate) fn single(text: &str) -> Result<Instruction, Fault> {
    let (_, found) = statements(&decode(text.as_bytes())?)?;
    let [statement] = &found[..] else { return Err(Fault::new(format!("{text:?} is not a single instruction"))) };
    Instruction::parse(statement, '\\')
}

/// Parses an instruction that an image defines for builds on top of it (`ONBUILD`).
pub(crate) fn triggered(text: &str) -> Result<Instruction, Fault> {
    let parsed = single(text)?;
    if matches!(parsed.kind, InstructionKind::From(_) | InstructionKind::OnBuild(_) | InstructionKind::Maintainer(_)) {
        return Err(Fault::new(format!("{} isn't allowed as an ONBUILD trigger", parsed.name.to_ascii_uppercase())));
    }
    Ok(parsed)
}

impl Instruction {
    /// Parses an instruction.
    pub(crate) fn parse(statement: &Statement, escape: char) -> Result<Self, Fault> {
        let (name, arguments) = name_and_arguments(&statement.text);
        let (flags, rest) = separate(arguments);
        let (rest, heredocs) = (rest.trim_end(), &statement.heredocs[..]);
        let upper = name.to_ascii_uppercase();
        let kind = match upper.as_str() {
            "ADD" | "COPY" => copy(upper == "ADD", rest, &flags, heredocs)?,
            "FROM" => from(rest, &flags)?,
            "HEALTHCHECK" => InstructionKind::Healthcheck(Box::new(healthcheck(rest, &flags)?)),
            "RUN" => run(rest, &flags, heredocs)?,
            other => {
                // The remaining instructions have no flags.
                let without_flags = Flags::read(&flags, &[]).map(drop);
                let kind = match other {
                    "ARG" => arg(rest, escape),
                    "CMD" => command("CMD", rest).map(InstructionKind::Cmd),
                    "ENTRYPOINT" => command("ENTRYPOINT", rest).map(InstructionKind::Entrypoint),
                    "ENV" => pairs("ENV", rest, escape).map(InstructionKind::Env),
                    "LABEL" => pairs("LABEL", rest, escape).map(InstructionKind::Label),
                    "MAINTAINER" => exactly_one("MAINTAINER", rest).map(InstructionKind::Maintainer),
                    "ONBUILD" => on_build(rest, heredocs).map(InstructionKind::OnBuild),
                    "SHELL" => shell(rest).map(InstructionKind::Shell),
                    "STOPSIGNAL" => exactly_one("STOPSIGNAL", rest).map(InstructionKind::StopSignal),
                    "USER" => exactly_one("USER", rest).map(InstructionKind::User),
                    "WORKDIR" => exactly_one("WORKDIR", rest).map(InstructionKind::Workdir),
                    "EXPOSE" | "VOLUME" if rest.is_empty() => Err(at_least_one(other)),
                    "EXPOSE" => Ok(InstructionKind::Expose(rest.split_whitespace().map(str::to_owned).collect())),
                    "VOLUME" => match list(rest)? {
                        volumes if volumes.iter().any(|volume| volume.trim().is_empty()) => {
                            Err(Fault::new("VOLUME specified can not be an empty string"))
                        }
                        volumes => Ok(InstructionKind::Volume(volumes)),
                    },
                    _ => return Err(suggest(format!("unknown instruction: {name}"), &upper, NAMES)),
                };
                without_flags.and(kind)?
            }
        };
        let text = statement.text.trim().to_owned();
        let comments = statement.comments.clone();
        Ok(Self { name: name.to_owned(), text, lines: statement.lines, comments, kind })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<InstructionKind, String> {
        let (directives, found) = statements(&decode(text.as_bytes()).expect("decodes")).expect("statements");
        Instruction::parse(&found[0], directives.escape).map(|i| i.kind).map_err(|fault| fault.message)
    }

    #[test]
    fn names_are_case_insensitive() {
        assert_eq!(parse("user me "), Ok(InstructionKind::User("me".to_owned())));
        assert_eq!(parse("WorkDir a b"), Ok(InstructionKind::Workdir("a b".to_owned())));
    }

    #[test]
    fn pairs_have_an_old_and_a_new_form() {
        let pairs = |text: &str| match parse(text) {
            Ok(InstructionKind::Env(Pairs { pairs, is_old }) | InstructionKind::Label(Pairs { pairs, is_old })) => {
                (pairs.iter().map(|(key, value)| format!("{key}|{value}")).collect::<Vec<_>>(), is_old)
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(pairs("ENV a  b c=d"), (vec!["a|b c=d".to_owned()], true));
        assert_eq!(
            pairs("LABEL a=1 \"b c\"=\"2 3\" d="),
            (vec!["a|1".to_owned(), "\"b c\"|\"2 3\"".to_owned(), "d|".to_owned()], false)
        );
    }

    #[test]
    fn copy_accepts_paths_and_heredocs() {
        let Ok(InstructionKind::Copy(copy)) =
            parse("ADD --chown=a:b --exclude=x --exclude=y --unpack=false a <<E <<x b/\ntext\nE\nx\n")
        else {
            panic!("not parsed")
        };
        assert_eq!(
            (copy.owner.as_str(), copy.excluded.len(), copy.unpack, copy.target.as_str()),
            ("a:b", 2, Some(false), "b/")
        );
        assert!(matches!(&copy.sources[..], [SourceText::Path(a), SourceText::Inline(e), _] if a == "a" && e.text == "text\n"));
        let Ok(InstructionKind::Copy(copy)) = parse(r#"COPY --parents --from=x ["a b", "c"]"#) else { panic!("not parsed") };
        assert_eq!(
            (&copy.sources[..], copy.parents, copy.from.as_str()),
            (&[SourceText::Path("a b".to_owned())][..], true, "x")
        );
    }

    #[test]
    fn commands_are_lists_or_lines() {
        assert_eq!(
            parse("CMD [\"a\", \"b\"]"),
            Ok(InstructionKind::Cmd(CommandForm::Exec(vec!["a".to_owned(), "b".to_owned()])))
        );
        assert_eq!(parse("CMD ['a']"), Ok(InstructionKind::Cmd(CommandForm::Shell("['a']".to_owned()))));
        assert_eq!(parse("ENTRYPOINT []"), Ok(InstructionKind::Entrypoint(CommandForm::Exec(vec![]))));
        let Ok(InstructionKind::Run(run)) =
            parse("RUN --network=none --mount=type=cache,target=/a --mount=from=b,target=/c x  y")
        else {
            panic!("not parsed")
        };
        assert_eq!((run.command, run.network), (CommandForm::Shell("x  y".to_owned()), Some(StepNetwork::None)));
        assert_eq!(run.mounts.iter().map(|(_, from)| from.as_str()).collect::<Vec<_>>(), ["", "b"]);
    }

    #[test]
    fn healthchecks_have_options() {
        let Ok(InstructionKind::Healthcheck(health)) =
            parse("HEALTHCHECK --interval=5s --retries=2 --start-interval=1ms CMD curl x")
        else {
            panic!("not parsed")
        };
        assert_eq!((health.interval, health.retries, health.start_interval), (5_000_000_000, 2, 1_000_000));
        assert_eq!(health.test, ["CMD-SHELL", "curl x"]);
        assert!(matches!(parse("HEALTHCHECK none"), Ok(InstructionKind::Healthcheck(h)) if h.test == ["NONE"]));
        assert!(matches!(parse("HEALTHCHECK CMD [\"a\"]"), Ok(InstructionKind::Healthcheck(h)) if h.test == ["CMD", "a"]));
    }

    #[test]
    fn triggers_contain_their_heredocs() {
        let Ok(InstructionKind::OnBuild(trigger)) = parse("ONBUILD COPY <<-\"E\" /x\n\ta\n\tE\n") else { panic!("not parsed") };
        assert_eq!(trigger, "COPY <<-\"E\" /x\n\ta\nE");
        assert!(matches!(triggered(&trigger).expect("valid").kind, InstructionKind::Copy(_)));
        assert_eq!(triggered("FROM x").expect_err("not allowed").message, "FROM isn't allowed as an ONBUILD trigger");
        assert!(triggered("RUN a\nRUN b").is_err() && triggered("").is_err());
    }

    #[test]
    fn errors_have_dockers_texts() {
        for (text, why) in [
            ("BOGUS x", "unknown instruction: BOGUS"),
            ("copi x", "unknown instruction: copi (did you mean COPY?)"),
            ("FROM a b", "FROM requires either one or three arguments"),
            ("FROM a AS 1b", "invalid name for build stage: \"1b\", name can't start with a number or contain symbols"),
            ("FROM --x=1 a", "unknown flag: --x"),
            ("COPY a", "COPY requires at least two arguments, but only one was provided. Destination could not be determined"),
            ("COPY a <<E\nE", "COPY cannot accept a heredoc as a destination"),
            ("COPY --parent a b", "unknown flag: --parent (did you mean parents?)"),
            ("ADD --from=x a b", "unknown flag: --from"),
            ("ENV a", "ENV must have two arguments"),
            ("ENV a=1 b", "Syntax error - can't find = in \"b\". Must be of the form: name=value"),
            ("ENV =1", "ENV names can not be blank"),
            ("ENV --a=1", "unknown flag: --a"),
            ("ARG =x", "ARG names can not be blank"),
            ("ARG", "ARG requires at least one argument"),
            ("RUN", "RUN requires at least one argument"),
            ("RUN [1]", "when using JSON array syntax, arrays must be comprised of strings only"),
            ("RUN --security=insecure x", "unknown flag: --security"),
            ("RUN --network=x y", "network mode \"x\" is not valid"),
            ("SHELL bash", "SHELL requires the arguments to be in JSON form"),
            ("SHELL []", "SHELL requires at least one argument"),
            ("USER", "USER requires exactly one argument"),
            ("VOLUME [\" \"]", "VOLUME specified can not be an empty string"),
            ("HEALTHCHECK", "HEALTHCHECK requires at least one argument"),
            ("HEALTHCHECK CMD", "Missing command after HEALTHCHECK CMD"),
            ("HEALTHCHECK X y", "Unknown type \"X\" in HEALTHCHECK (try CMD)"),
            ("HEALTHCHECK NONE x", "HEALTHCHECK NONE takes no arguments"),
            ("HEALTHCHECK --interval=1us CMD x", "Interval \"interval\" cannot be less than 1ms"),
            ("HEALTHCHECK --timeout=5 CMD x", "time: missing unit in duration \"5\""),
            ("HEALTHCHECK --retries=-1 CMD x", "--retries cannot be negative (-1)"),
            ("ONBUILD ONBUILD RUN x", "Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed"),
            ("ONBUILD FROM x", "FROM isn't allowed as an ONBUILD trigger"),
            ("ONBUILD RUM x", "unknown instruction: RUM (did you mean RUN?)"),
        ] {
            assert_eq!(parse(text).expect_err(text), why);
        }
    }
}
