//! Evaluation of a template's syntax tree.

use serde_json::Value;

use super::parse::{Operand, OperandBase, Pipe, SyntaxNode};
use super::print::plain;
use super::{FormatError, Methods, Types, funcs};

/// Maximum size of the output. Inspecting a large swarm needs less, and endless loops cannot exhaust the memory.
const MAX_OUTPUT: usize = 64 << 20;
/// Maximum number of steps, which ends nested loops over long lists.
const MAX_STEPS: usize = 10_000_000;

/// Fields that the API omits if they are empty. In Docker's client, they always exist and are nil or empty.
const MAY_BE_ABSENT: &[&str] = &[
    "UpdateStatus",
    "PreviousSpec",
    "ServiceStatus",
    "JobStatus",
    "ManagerStatus",
    "UpdateConfig",
    "RollbackConfig",
    "Labels",
    "Health",
    "Healthcheck",
    "Slot",
    "Err",
    "Message",
    "ContainerStatus",
    "Command",
    "Args",
    "Env",
    "Mounts",
    "Networks",
    "Constraints",
    "Preferences",
    "Platforms",
    "Ports",
    "VirtualIPs",
    "Secrets",
    "Configs",
    "Limits",
    "Reservations",
    "RestartPolicy",
    "Placement",
    "MaxAttempts",
    "Window",
    "Delay",
    "Hostname",
    "User",
    "Dir",
    "Options",
    "Containers",
    "Peers",
    "Services",
    "Leader",
    "Addr",
    "ForceUpdate",
    "Resources",
    "LogDriver",
    "DNSConfig",
    "Hosts",
    "Init",
    "StopSignal",
    "NetworksAttachments",
    "GenericResources",
    "PublishedPort",
    "Error",
    "Cluster",
    "RemoteManagers",
    "StopTimeout",
    "ExposedPorts",
    "Entrypoint",
    "Volumes",
    "Data",
];

/// Reason why evaluation stopped early.
enum Interrupt {
    Break,
    Continue,
    Failed(FormatError),
}

impl From<FormatError> for Interrupt {
    fn from(e: FormatError) -> Self {
        Self::Failed(e)
    }
}

struct Run<'a> {
    text: &'a str,
    methods: &'a Methods<'a>,
    types: Option<&'a dyn Types>,
    heading: bool,
    root: &'a Value,
    variables: Vec<(String, Value)>,
    out: String,
    steps: usize,
}

/// Evaluates nodes with `value` as the dot. `heading` is true for the heading row of a table.
pub(super) fn run(
    nodes: &[SyntaxNode],
    text: &str,
    value: &Value,
    methods: &Methods<'_>,
    types: Option<&dyn Types>,
    heading: bool,
) -> Result<String, FormatError> {
    let variables = vec![(String::new(), value.clone())];
    let mut run = Run { text, methods, types, heading, root: value, variables, out: String::new(), steps: 0 };
    match run.nodes(nodes, value) {
        // The parser accepts `break` and `continue` only inside loops.
        Ok(()) | Err(Interrupt::Break | Interrupt::Continue) => Ok(run.out),
        Err(Interrupt::Failed(e)) => Err(e),
    }
}

impl Run<'_> {
    fn fail(&self, at: usize, what: &str, why: &str) -> FormatError {
        let before = &self.text[..at.min(self.text.len())];
        let line = before.matches('\n').count() + 1;
        let column = before.len() - before.rfind('\n').map_or(0, |i| i + 1);
        FormatError(format!("template: :{line}:{column}: executing \"\" at <{what}>: {why}"))
    }

    fn source(&self, operand: &Operand) -> &str {
        self.text.get(operand.at..operand.end.max(operand.at)).filter(|t| !t.is_empty()).unwrap_or("value")
    }

    fn nodes(&mut self, nodes: &[SyntaxNode], dot: &Value) -> Result<(), Interrupt> {
        for node in nodes {
            self.steps += 1;
            if self.steps > MAX_STEPS || self.out.len() > MAX_OUTPUT {
                return Err(FormatError("template: too much to do".to_owned()).into());
            }
            match node {
                SyntaxNode::Text(text) => self.out.push_str(text),
                SyntaxNode::Show(pipe) => {
                    let value = self.pipe(pipe, dot)?;
                    if pipe.declares.is_empty() {
                        let value = match pipe.commands.as_slice() {
                            [command] if command.len() == 1 => self.printed(&command[0], value),
                            _ => value,
                        };
                        self.out += &plain(&value);
                    }
                }
                SyntaxNode::If { branches, otherwise, with } => self.branch(branches, otherwise, *with, dot)?,
                SyntaxNode::Range { over, body, otherwise } => self.range(over, body, otherwise, dot)?,
                SyntaxNode::Break => return Err(Interrupt::Break),
                SyntaxNode::Continue => return Err(Interrupt::Continue),
            }
        }
        Ok(())
    }

    fn branch(
        &mut self,
        branches: &[(Pipe, Vec<SyntaxNode>)],
        otherwise: &[SyntaxNode],
        with: bool,
        dot: &Value,
    ) -> Result<(), Interrupt> {
        let seen = self.variables.len();
        let mut selected = None;
        for (condition, body) in branches {
            let value = self.pipe(condition, dot)?;
            if funcs::is_true(&value) {
                selected = Some((value, body));
                break;
            }
        }
        let done = match selected {
            Some((value, body)) => self.nodes(body, if with { &value } else { dot }),
            None => self.nodes(otherwise, dot),
        };
        self.variables.truncate(seen);
        done
    }

    fn range(&mut self, over: &Pipe, body: &[SyntaxNode], otherwise: &[SyntaxNode], dot: &Value) -> Result<(), Interrupt> {
        let seen = self.variables.len();
        // The loop's variables are assigned for each item below.
        let bare = Pipe { declares: Vec::new(), assigns: false, commands: over.commands.clone() };
        let items: Vec<(Value, Value)> = match self.pipe(&bare, dot)? {
            Value::Array(all) => all.into_iter().enumerate().map(|(i, v)| (i.into(), v)).collect(),
            Value::Object(map) => map.into_iter().map(|(k, v)| (k.into(), v)).collect(),
            Value::Null => Vec::new(),
            _ if self.heading => Vec::new(),
            Value::Number(n) if n.is_u64() => {
                let n = usize::try_from(n.as_u64().unwrap_or(0)).unwrap_or(usize::MAX);
                (0..n.min(MAX_STEPS)).map(|i| (i.into(), i.into())).collect()
            }
            other => {
                let at = over.commands.first().and_then(|c| c.first());
                let (at, what) = at.map_or((0, "range"), |o| (o.at, self.source(o)));
                return Err(self.fail(at, what, &format!("range can't iterate over {}", plain(&other))).into());
            }
        };
        if items.is_empty() {
            return self.nodes(otherwise, dot);
        }
        for (key, value) in items {
            match over.declares.as_slice() {
                [one] => self.variables.push((one.clone(), value.clone())),
                [first, second] => {
                    self.variables.push((first.clone(), key));
                    self.variables.push((second.clone(), value.clone()));
                }
                _ => {}
            }
            let done = self.nodes(body, &value);
            self.variables.truncate(seen);
            match done {
                Ok(()) | Err(Interrupt::Continue) => {}
                Err(Interrupt::Break) => break,
                Err(failed) => return Err(failed),
            }
        }
        Ok(())
    }

    fn pipe(&mut self, pipe: &Pipe, dot: &Value) -> Result<Value, FormatError> {
        let mut value: Option<Value> = None;
        for command in &pipe.commands {
            value = Some(self.command(command, dot, value)?);
        }
        let value = value.unwrap_or(Value::Null);
        for name in &pipe.declares {
            match self.variables.iter_mut().rev().find(|(n, _)| n == name).filter(|_| pipe.assigns) {
                Some((_, old)) => *old = value.clone(),
                None => self.variables.push((name.clone(), value.clone())),
            }
        }
        Ok(value)
    }

    fn command(&mut self, operands: &[Operand], dot: &Value, piped: Option<Value>) -> Result<Value, FormatError> {
        let Some((first, rest)) = operands.split_first() else { return Ok(Value::Null) };
        self.steps += 1;
        if let OperandBase::Function(name) = &first.base {
            if name == "and" || name == "or" {
                return self.short_circuit(name == "and", first, rest, dot, piped);
            }
            let mut args = Vec::with_capacity(rest.len() + 1);
            let prints = matches!(name.as_str(), "print" | "printf" | "println");
            for operand in rest {
                let value = self.operand(operand, dot)?;
                args.push(if prints { self.printed(operand, value) } else { value });
            }
            args.extend(piped);
            if let (Some(types), "json", [value]) = (self.types, name.as_str(), args.as_slice()) {
                return Ok(types.json(value).into());
            }
            return funcs::call(name, &args).map_err(|why| self.fail(first.at, name, &format!("error calling {name}: {why}")));
        }
        if rest.is_empty() && piped.is_none() {
            return self.operand(first, dot);
        }
        let mut args = Vec::with_capacity(rest.len() + 1);
        for operand in rest {
            args.push(self.operand(operand, dot)?);
        }
        args.extend(piped);
        let on_root = match &first.base {
            OperandBase::Dot => dot == self.root,
            OperandBase::Variable(name) => name.is_empty(),
            _ => false,
        };
        let method = if on_root && first.fields.len() == 1 { first.fields.first() } else { None };
        let called = method.and_then(|m| (self.methods)(m, &args));
        called.ok_or_else(|| {
            let what = self.source(first);
            self.fail(first.at, what, "can't give argument to non-function")
        })
    }

    /// Returns the printed form of a field.
    fn printed(&self, operand: &Operand, value: Value) -> Value {
        let typed = self.types.zip(operand.fields.last()).and_then(|(types, field)| types.printed(field, &value));
        typed.unwrap_or(value)
    }

    /// Evaluates `and` and `or`, which stop at the first operand that decides the result.
    fn short_circuit(
        &mut self,
        is_and: bool,
        first: &Operand,
        rest: &[Operand],
        dot: &Value,
        piped: Option<Value>,
    ) -> Result<Value, FormatError> {
        let mut last = None;
        for operand in rest {
            let value = self.operand(operand, dot)?;
            if funcs::is_true(&value) != is_and {
                return Ok(value);
            }
            last = Some(value);
        }
        piped.or(last).ok_or_else(|| self.fail(first.at, "and", "wrong number of args: want at least 1 got 0"))
    }

    fn operand(&mut self, operand: &Operand, dot: &Value) -> Result<Value, FormatError> {
        let mut value = match &operand.base {
            OperandBase::Dot if operand.fields.is_empty() => dot.clone(),
            // The fields are looked up below without cloning the dot.
            OperandBase::Dot => Value::Null,
            OperandBase::Variable(name) => {
                let found = self.variables.iter().rev().find(|(n, _)| n == name);
                found.map_or(Value::Null, |(_, v)| v.clone())
            }
            OperandBase::Constant(value) => value.clone(),
            OperandBase::Function(name) => {
                return funcs::call(name, &[])
                    .map_err(|why| self.fail(operand.at, name, &format!("error calling {name}: {why}")));
            }
            OperandBase::Pipe(pipe) => {
                let seen = self.variables.len();
                let value = self.pipe(pipe, dot)?;
                self.variables.truncate(seen);
                value
            }
        };
        let skipped = matches!(operand.base, OperandBase::Dot) && !operand.fields.is_empty();
        for (i, field) in operand.fields.iter().enumerate() {
            let found = if i == 0 && skipped { lookup(dot, field) } else { lookup(&value, field) };
            value = match found {
                FieldLookup::Value(v) => v.clone(),
                FieldLookup::Absent => Value::Null,
                // These are maps in Go, where a missing key is not an error.
                FieldLookup::Unknown(_)
                    if value.is_object() && i > 0 && matches!(operand.fields[i - 1].as_str(), "Attributes" | "Labels") =>
                {
                    Value::Null
                }
                FieldLookup::Nil => {
                    let why = format!("nil pointer evaluating interface {{}}.{field}");
                    return Err(self.fail(operand.at, self.source(operand), &why));
                }
                FieldLookup::Unknown(kind) => {
                    let why = format!("can't evaluate field {field} in type {kind}");
                    return Err(self.fail(operand.at, self.source(operand), &why));
                }
            };
        }
        Ok(value)
    }
}

enum FieldLookup<'a> {
    Value(&'a Value),
    /// Omitted by the API, but known to exist.
    Absent,
    Nil,
    Unknown(&'static str),
}

/// Looks up a field by name. Go's field names and JSON keys may differ in case (`ID` and `Id`).
fn lookup<'a>(value: &'a Value, field: &str) -> FieldLookup<'a> {
    match value {
        Value::Object(map) => {
            let found = map.get(field).or_else(|| map.iter().find(|(k, _)| k.eq_ignore_ascii_case(field)).map(|(_, v)| v));
            match found {
                Some(v) => FieldLookup::Value(v),
                None if MAY_BE_ABSENT.contains(&field) => FieldLookup::Absent,
                None => FieldLookup::Unknown("map[string]interface {}"),
            }
        }
        Value::Null => FieldLookup::Nil,
        other => FieldLookup::Unknown(super::print::kind(other)),
    }
}
