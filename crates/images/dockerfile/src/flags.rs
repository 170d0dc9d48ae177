//! Flags of instructions, such as `COPY --from=build`.

use crate::fault::Fault;
use crate::suggest::suggest;

/// Values that a flag accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takes {
    /// Nothing, `true` or `false`.
    Bool,
    /// A value.
    Text,
    /// A value; the flag may be repeated.
    Texts,
}

/// The flags of an instruction, as name and value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Flags(Vec<(String, String)>);

/// Separates the flags from the arguments that follow them. Quotes and backslashes are removed from the flags.
pub(crate) fn separate(arguments: &str) -> (Vec<String>, &str) {
    let mut flags = Vec::new();
    let mut rest = arguments.trim_start();
    while rest.starts_with("--") {
        let (mut word, mut quote, mut escaped) = (String::new(), None, false);
        let end = rest.char_indices().find(|(_, c)| {
            match *c {
                c if escaped => {
                    word.push(c);
                    escaped = false;
                }
                '\\' => escaped = true,
                c if quote == Some(c) => quote = None,
                c @ ('"' | '\'') if quote.is_none() => quote = Some(c),
                c if c.is_whitespace() && quote.is_none() => return true,
                c => word.push(c),
            }
            false
        });
        rest = end.map_or("", |(at, _)| &rest[at..]).trim_start();
        // Two dashes alone end the flags.
        if word == "--" {
            break;
        }
        flags.push(word);
    }
    (flags, rest)
}

impl Flags {
    /// Checks the flags of an instruction.
    pub(crate) fn read(words: &[String], known: &[(&str, Takes)]) -> Result<Self, Fault> {
        let mut out = Self::default();
        for word in words {
            let (flag, value) = word.split_once('=').map_or((word.as_str(), None), |(flag, value)| (flag, Some(value)));
            let name = flag.trim_start_matches("--");
            let Some((_, takes)) = known.iter().find(|(known, _)| *known == name) else {
                return Err(suggest(format!("unknown flag: {flag}"), name, known.iter().map(|(known, _)| *known)));
            };
            if *takes != Takes::Texts && out.text(name).is_some() {
                return Err(Fault::new(format!("duplicate flag specified: {flag}")));
            }
            let value = match (takes, value.map(str::to_ascii_lowercase).as_deref()) {
                (Takes::Bool, None) => "true".to_owned(),
                (Takes::Bool, Some("true" | "false")) => value.unwrap_or_default().to_ascii_lowercase(),
                (_, None) | (Takes::Bool, Some("")) => return Err(Fault::new(format!("missing a value on flag: {flag}"))),
                (Takes::Bool, Some(_)) => {
                    let value = value.unwrap_or_default();
                    return Err(Fault::new(format!("expecting boolean value for flag {flag}, not: {value}")));
                }
                (_, Some(_)) => value.unwrap_or_default().to_owned(),
            };
            out.0.push((name.to_owned(), value));
        }
        Ok(out)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.texts(name).next()
    }

    /// Returns the value of a flag that may be repeated.
    pub(crate) fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(flag, _)| flag == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn bool(&self, name: &str) -> Option<bool> {
        self.text(name).map(|value| value == "true")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [(&str, Takes); 3] = [("link", Takes::Bool), ("from", Takes::Text), ("exclude", Takes::Texts)];

    #[test]
    fn flags_end_at_the_first_argument() {
        let (flags, rest) = separate(r#" --from="a b"  --link --x=a\ b c --from=d"#);
        assert_eq!((flags, rest), (vec!["--from=a b".to_owned(), "--link".to_owned(), "--x=a b".to_owned()], "c --from=d"));
        assert_eq!(separate("-- --x"), (vec![], "--x"));
        assert_eq!(separate("-x"), (vec![], "-x"));
        assert_eq!(separate("--é=ü"), (vec!["--é=ü".to_owned()], ""));
    }

    #[test]
    fn values_are_checked() {
        let read = |words: &[&str]| Flags::read(&words.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>(), &KNOWN);
        let flags = read(&["--link", "--from=a=b", "--exclude=x", "--exclude=y"]).expect("valid");
        assert_eq!((flags.bool("link"), flags.text("from"), flags.texts("exclude").count()), (Some(true), Some("a=b"), 2));
        assert_eq!(read(&["--link=False"]).expect("valid").bool("link"), Some(false));
        for (words, why) in [
            (&["--parents"][..], "unknown flag: --parents"),
            (&["--form=x"], "unknown flag: --form (did you mean from?)"),
            (&["--from"], "missing a value on flag: --from"),
            (&["--link="], "missing a value on flag: --link"),
            (&["--link=yes"], "expecting boolean value for flag --link, not: yes"),
            (&["--from=a", "--from=b"], "duplicate flag specified: --from"),
        ] {
            assert_eq!(read(words).expect_err(why).message, why);
        }
    }
}
