//! `SOURCE_DATE_EPOCH` with a name instead of a number: the time of a source becomes that of the image.

use crate::dockerfile::{Dockerfile, Stage};
use crate::fault::Fault;
use crate::instruction::{InstructionKind, SourceText};
use crate::request::{BuildRequest, NamedContext};
use crate::stages::globals;
use crate::words::{Lexer, Spent, Variables};

/// Name of the build argument.
const NAME: &str = "SOURCE_DATE_EPOCH";

/// The source whose time becomes that of the image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Epoch {
    /// The main context.
    Context,
    /// A download or a Git repository.
    Address(String),
    /// A source without a time, such as a directory of the client. The image gets the time of the build.
    Timeless,
}

impl Dockerfile {
    /// Returns the source that `SOURCE_DATE_EPOCH` names, or `None` if the value is a number or missing.
    ///
    /// # Errors
    /// There is no such source, or it consists of more than one download.
    pub fn epoch(&self, request: &BuildRequest) -> Result<Option<Epoch>, Fault> {
        let variables = globals(self, Variables::default(), &request.args, &Spent::default())?;
        let given = request.args.get(NAME).and_then(Option::as_deref).or_else(|| variables.get(NAME));
        let Some(name) = given.filter(|value| !value.is_empty() && value.parse::<i64>().is_err()) else { return Ok(None) };
        if name == "context" {
            return Ok(Some(Epoch::Context));
        }
        if let Some((_, context)) = request.contexts.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)) {
            return Ok(Some(match context {
                NamedContext::Url(url) => Epoch::Address(url.clone()),
                _ => Epoch::Timeless,
            }));
        }
        let stage = self.stages.iter().find(|stage| !stage.name.is_empty() && stage.name.eq_ignore_ascii_case(name));
        let stage = stage.ok_or_else(|| Fault::new(format!("invalid {NAME}: {name}")))?;
        let address = self.only_download(stage, request, variables);
        address.map(|address| Some(Epoch::Address(address))).map_err(|fault| fault.at(stage.start.lines))
    }

    /// Returns the address in a stage that consists of a single download.
    fn only_download(&self, stage: &Stage, request: &BuildRequest, mut variables: Variables) -> Result<String, Fault> {
        let (lexer, spent) = (Lexer::new(self.directives.escape), Spent::default());
        let several = || Fault::new(format!("{NAME} stage must contain exactly one remote ADD"));
        if stage.from.base != "scratch" {
            return Err(Fault::new(format!("{NAME} stage must use FROM scratch")));
        }
        let mut found = None;
        for instruction in &stage.instructions {
            match &instruction.kind {
                InstructionKind::Arg(list) => {
                    for (name, default) in list {
                        let value = match (request.args.get(name), default) {
                            (Some(Some(given)), _) => given.clone(),
                            (_, Some(text)) => lexer.expand(text, &variables, &spent)?.text,
                            _ => continue,
                        };
                        variables.set(name, &value);
                    }
                }
                InstructionKind::Copy(copy) if copy.is_add && found.is_none() => match &copy.sources[..] {
                    [SourceText::Path(text)] => found = Some(lexer.expand(text, &variables, &spent)?.text),
                    _ => return Err(several()),
                },
                InstructionKind::Copy(_) => return Err(several()),
                _ => return Err(Fault::new(format!("unsupported {} instruction in the {NAME} stage", instruction.name))),
            }
        }
        found.filter(|address| address.contains("://") || crate::plan::is_git(address)).ok_or_else(several)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::dockerfile::parse;

    fn epoch(value: &str) -> Result<Option<Epoch>, String> {
        let text = "FROM scratch AS Src\nARG V=1\nADD https://a.org/$V.tar /\nFROM a AS two\nRUN x\n";
        let contexts = BTreeMap::from([
            ("docs".to_owned(), NamedContext::Url("https://a.org/docs.git".to_owned())),
            ("here".to_owned(), NamedContext::Local("here".to_owned())),
        ]);
        let args = BTreeMap::from([(NAME.to_owned(), Some(value.to_owned()))]);
        let request = BuildRequest { args, contexts, ..BuildRequest::default() };
        parse(text.as_bytes()).expect("valid").epoch(&request).map_err(|fault| fault.message)
    }

    #[test]
    fn names_stand_for_sources() {
        let address = |text: &str| Ok(Some(Epoch::Address(text.to_owned())));
        assert_eq!((epoch(""), epoch("1700000000"), epoch("context")), (Ok(None), Ok(None), Ok(Some(Epoch::Context))));
        assert_eq!((epoch("docs"), epoch("src")), (address("https://a.org/docs.git"), address("https://a.org/1.tar")));
        assert_eq!(epoch("here"), Ok(Some(Epoch::Timeless)));
        assert_eq!(epoch("x"), Err("invalid SOURCE_DATE_EPOCH: x".to_owned()));
        assert_eq!(epoch("two"), Err("SOURCE_DATE_EPOCH stage must use FROM scratch".to_owned()));
    }
}
