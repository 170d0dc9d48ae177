//! Parser: converts tokens to a syntax tree.

use serde_json::{Number, Value};

use super::FormatError;
use super::funcs;
use super::lex::{PlacedToken, TemplatePiece, TemplateToken, error, pieces};

/// Maximum depth of blocks and parentheses. Parser and evaluation are recursive.
const MAX_DEPTH: usize = 64;

/// Node of the syntax tree.
#[derive(Debug, Clone)]
pub(super) enum SyntaxNode {
    Text(String),
    Show(Pipe),
    /// Branches with their conditions, followed by the `else` block. `with` sets the dot.
    If {
        branches: Vec<(Pipe, Vec<SyntaxNode>)>,
        otherwise: Vec<SyntaxNode>,
        with: bool,
    },
    Range {
        over: Pipe,
        body: Vec<SyntaxNode>,
        otherwise: Vec<SyntaxNode>,
    },
    Break,
    Continue,
}

/// Sequence of commands in which each receives the result of the previous one, and the variables that are assigned the
/// last result.
#[derive(Debug, Clone, Default)]
pub(super) struct Pipe {
    pub(super) declares: Vec<String>,
    pub(super) assigns: bool,
    pub(super) commands: Vec<Vec<Operand>>,
}

/// Value in a command.
#[derive(Debug, Clone)]
pub(super) struct Operand {
    pub(super) base: OperandBase,
    /// Fields to look up in the value.
    pub(super) fields: Vec<String>,
    /// Start and end of the operand in the template, for error texts.
    pub(super) at: usize,
    pub(super) end: usize,
}

#[derive(Debug, Clone)]
pub(super) enum OperandBase {
    Dot,
    Variable(String),
    Function(String),
    Constant(Value),
    Pipe(Pipe),
}

/// Parses a template.
pub(super) fn parse(text: &str) -> Result<Vec<SyntaxNode>, FormatError> {
    let pieces = pieces(text)?;
    let mut parser = Parser { text, pieces: pieces.into_iter(), depth: 0, loops: 0, variables: vec!["".to_owned()] };
    let (nodes, end) = parser.block()?;
    match end {
        Closing::File => Ok(nodes),
        Closing::End(at) => Err(error(text, at, "unexpected {{end}}")),
        Closing::Else(at, _) => Err(error(text, at, "unexpected {{else}}")),
    }
}

/// End of a block.
enum Closing {
    File,
    End(usize),
    Else(usize, Vec<PlacedToken>),
}

struct Parser<'a> {
    text: &'a str,
    pieces: std::vec::IntoIter<TemplatePiece>,
    depth: usize,
    loops: usize,
    /// Names of the variables in scope; the empty name is `$`.
    variables: Vec<String>,
}

impl Parser<'_> {
    fn fail<T>(&self, at: usize, why: &str) -> Result<T, FormatError> {
        Err(error(self.text, at, why))
    }

    fn deeper(&mut self, at: usize) -> Result<(), FormatError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH { self.fail(at, "nested too deeply") } else { Ok(()) }
    }

    fn block(&mut self) -> Result<(Vec<SyntaxNode>, Closing), FormatError> {
        let mut nodes = Vec::new();
        while let Some(piece) = self.pieces.next() {
            let (tokens, at) = match piece {
                TemplatePiece::Text(text) => {
                    nodes.push(SyntaxNode::Text(text));
                    continue;
                }
                TemplatePiece::Action(tokens, at) => (tokens, at),
            };
            let keyword = match tokens.first().map(|s| &s.token) {
                Some(TemplateToken::Word(w)) => w.clone(),
                None => return self.fail(at, "missing value for command"),
                _ => String::new(),
            };
            match keyword.as_str() {
                "end" if tokens.len() == 1 => return Ok((nodes, Closing::End(at))),
                "end" => return self.fail(at, "unexpected text in end"),
                "else" => return Ok((nodes, Closing::Else(at, tokens[1..].to_vec()))),
                "if" | "with" => nodes.push(self.branches(&tokens[1..], at, &keyword)?),
                "range" => nodes.push(self.range(&tokens[1..], at)?),
                "break" | "continue" if self.loops == 0 => {
                    return self.fail(at, &format!("{{{{{keyword}}}}} outside {{{{range}}}}"));
                }
                "break" => nodes.push(SyntaxNode::Break),
                "continue" => nodes.push(SyntaxNode::Continue),
                "define" | "template" | "block" => return self.fail(at, &format!("{{{{{keyword}}}}} is not supported here")),
                _ => nodes.push(SyntaxNode::Show(self.pipeline(&tokens, at, "command")?)),
            }
        }
        Ok((nodes, Closing::File))
    }

    fn branches(&mut self, tokens: &[PlacedToken], at: usize, keyword: &str) -> Result<SyntaxNode, FormatError> {
        self.deeper(at)?;
        let seen = self.variables.len();
        let mut branches = Vec::new();
        let mut condition = self.pipeline(tokens, at, keyword)?;
        let with = keyword == "with";
        let otherwise = loop {
            let (body, end) = self.block()?;
            branches.push((std::mem::take(&mut condition), body));
            match end {
                Closing::End(_) => break Vec::new(),
                Closing::File => return self.fail(self.text.len(), "unexpected EOF"),
                Closing::Else(at, tokens) => match tokens.first().map(|s| &s.token) {
                    None => {
                        let (body, end) = self.block()?;
                        match end {
                            Closing::End(_) => break body,
                            Closing::File => return self.fail(self.text.len(), "unexpected EOF"),
                            Closing::Else(at, _) => return self.fail(at, "expected end; found {{else}}"),
                        }
                    }
                    Some(TemplateToken::Word(w)) if w == keyword => condition = self.pipeline(&tokens[1..], at, keyword)?,
                    Some(_) => return self.fail(at, "unexpected words in {{else}}"),
                },
            }
        };
        self.variables.truncate(seen);
        self.depth -= 1;
        Ok(SyntaxNode::If { branches, otherwise, with })
    }

    fn range(&mut self, tokens: &[PlacedToken], at: usize) -> Result<SyntaxNode, FormatError> {
        self.deeper(at)?;
        let seen = self.variables.len();
        let over = self.pipeline(tokens, at, "range")?;
        self.loops += 1;
        let (body, end) = self.block()?;
        self.loops -= 1;
        let otherwise = match end {
            Closing::End(_) => Vec::new(),
            Closing::File => return self.fail(self.text.len(), "unexpected EOF"),
            Closing::Else(..) => match self.block()? {
                (nodes, Closing::End(_)) => nodes,
                _ => return self.fail(self.text.len(), "unexpected EOF"),
            },
        };
        self.variables.truncate(seen);
        self.depth -= 1;
        Ok(SyntaxNode::Range { over, body, otherwise })
    }

    /// Parses `$a, $b := command | command`.
    fn pipeline(&mut self, tokens: &[PlacedToken], at: usize, context: &str) -> Result<Pipe, FormatError> {
        let mut pipe = Pipe::default();
        let mut rest = tokens;
        let sets = tokens.iter().position(|s| matches!(s.token, TemplateToken::Declare | TemplateToken::Assign));
        if let Some(sets) = sets {
            pipe.assigns = tokens[sets].token == TemplateToken::Assign;
            for (i, token) in tokens[..sets].iter().enumerate() {
                match &token.token {
                    TemplateToken::Variable(name) if i % 2 == 0 => pipe.declares.push(name.clone()),
                    TemplateToken::Comma if i % 2 == 1 => {}
                    _ => return self.fail(token.at, "unexpected \":=\" in operand"),
                }
            }
            if pipe.declares.is_empty() || pipe.declares.len() > if context == "range" { 2 } else { 1 } {
                return self.fail(at, &format!("too many declarations in {context}"));
            }
            for name in pipe.declares.iter().filter(|_| pipe.assigns) {
                if !self.variables.contains(name) {
                    return self.fail(at, &format!("undefined variable \"${name}\""));
                }
            }
            rest = &tokens[sets + 1..];
        }
        let mut start = 0;
        let mut open = 0_usize;
        for i in 0..=rest.len() {
            match rest.get(i).map(|s| &s.token) {
                Some(TemplateToken::Open) => open += 1,
                Some(TemplateToken::Close) if open == 0 => return self.fail(rest[i].at, "unexpected right paren"),
                Some(TemplateToken::Close) => open -= 1,
                Some(TemplateToken::Pipe) if open > 0 => {}
                None if open > 0 => return self.fail(at, "unclosed left paren"),
                Some(TemplateToken::Pipe) | None => {
                    pipe.commands.push(self.command(&rest[start..i], at, context)?);
                    start = i + 1;
                }
                _ => {}
            }
        }
        for later in pipe.commands.iter().skip(1) {
            let callable = later.first().is_some_and(|o| !matches!(o.base, OperandBase::Constant(_)));
            if !callable {
                return self.fail(at, "non executable command in pipeline");
            }
        }
        if !pipe.assigns {
            self.variables.extend(pipe.declares.iter().cloned());
        }
        Ok(pipe)
    }

    fn command(&mut self, tokens: &[PlacedToken], at: usize, context: &str) -> Result<Vec<Operand>, FormatError> {
        let mut operands: Vec<Operand> = Vec::new();
        let mut i = 0;
        while let Some(token) = tokens.get(i) {
            i += 1;
            // A field directly after a value belongs to that value: `$x.A.B`, `(f).A`.
            if let (TemplateToken::Field(name), true, Some(last)) = (&token.token, token.glued, operands.last_mut()) {
                if name.is_empty() || matches!(last.base, OperandBase::Constant(_) | OperandBase::Function(_)) {
                    return self.fail(token.at, "unexpected . after term");
                }
                last.fields.push(name.clone());
                last.end = token.at + 1 + name.len();
                continue;
            }
            let constant = |v: Value| OperandBase::Constant(v);
            let mut fields = Vec::new();
            let mut end = token.at;
            let base = match &token.token {
                TemplateToken::Field(name) => {
                    end += 1 + name.len();
                    if !name.is_empty() {
                        fields.push(name.clone());
                    }
                    OperandBase::Dot
                }
                TemplateToken::Variable(name) => {
                    end += 1 + name.len();
                    if !self.variables.contains(name) {
                        return self.fail(token.at, &format!("undefined variable \"${name}\""));
                    }
                    OperandBase::Variable(name.clone())
                }
                TemplateToken::Text(text) => constant(Value::String(text.clone())),
                TemplateToken::Number(n) => constant(Value::Number(Number::clone(n))),
                TemplateToken::Word(w) => match w.as_str() {
                    "true" => constant(Value::Bool(true)),
                    "false" => constant(Value::Bool(false)),
                    "nil" => constant(Value::Null),
                    name if funcs::exists(name) => {
                        end += name.len();
                        OperandBase::Function(name.to_owned())
                    }
                    name => return self.fail(token.at, &format!("function {name:?} not defined")),
                },
                TemplateToken::Open => {
                    let close = closing(&tokens[i..]).map(|n| n + i);
                    let Some(close) = close else { return self.fail(token.at, "unclosed left paren") };
                    self.deeper(token.at)?;
                    let inner = self.pipeline(&tokens[i..close], token.at, "parenthesized pipeline")?;
                    self.depth -= 1;
                    end = tokens[close].at + 1;
                    i = close + 1;
                    OperandBase::Pipe(inner)
                }
                TemplateToken::Close => return self.fail(token.at, "unexpected right paren"),
                TemplateToken::Comma => return self.fail(token.at, "unexpected \",\" in operand"),
                TemplateToken::Pipe | TemplateToken::Declare | TemplateToken::Assign => {
                    return self.fail(token.at, "unexpected operator in operand");
                }
            };
            operands.push(Operand { base, fields, at: token.at, end });
        }
        if operands.is_empty() { self.fail(at, &format!("missing value for {context}")) } else { Ok(operands) }
    }
}

/// Returns the position of the parenthesis that closes the one before `spots`.
fn closing(tokens: &[PlacedToken]) -> Option<usize> {
    let mut open = 1_usize;
    tokens.iter().position(|s| {
        match s.token {
            TemplateToken::Open => open += 1,
            TemplateToken::Close => open -= 1,
            _ => {}
        }
        open == 0
    })
}
