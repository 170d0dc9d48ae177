//! Parses YAML text into a tree: anchors, aliases, merge keys (`<<`), tags and scalars. A budget limits the size of the
//! expanded aliases.
//!
//! Scalars are resolved like in Docker's YAML library: YAML 1.2 with the octal numbers of YAML 1.1. `mode: 0440` is
//! 288, and `yes` is a string. Duplicate keys are errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span, Tag};

use crate::check::UNINDENTED;
use crate::encoding::decode;
use crate::node::{Map, MappingEntry, Merge, Value, YamlNode};
use crate::report::{FileError, SourcePosition};
use crate::schema::is_service_key;
use crate::{limits, strict};

/// Remaining number of nodes and bytes that all files of a load may use together.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    nodes: usize,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new() -> Self {
        Self { nodes: limits::NODES, bytes: limits::TEXT_BYTES }
    }

    /// Subtracts nodes and bytes. Returns false if the budget is exceeded.
    pub(crate) fn spend(&mut self, nodes: usize, bytes: usize) -> bool {
        let enough = nodes <= self.nodes && bytes <= self.bytes;
        self.nodes = self.nodes.saturating_sub(nodes);
        self.bytes = self.bytes.saturating_sub(bytes);
        enough
    }

    /// Subtracts the size of a tree that an expansion creates, and reports it if the budget is exceeded.
    pub(crate) fn allows(&mut self, node: &YamlNode, report: &mut crate::report::ProblemReport) -> bool {
        let is_enough = self.spend_tree(node);
        if !is_enough {
            report.error(&node.at, TOO_LARGE);
        }
        is_enough
    }

    /// Subtracts the size of a tree that is going to be copied.
    pub(crate) fn spend_tree(&mut self, node: &YamlNode) -> bool {
        let size = TreeSize::of(node);
        self.spend(size.nodes, size.bytes)
    }
}

/// Error text for an exceeded budget.
pub(crate) const TOO_LARGE: &str = "the files exceed 400000 values or 32 MiB of text after expanding aliases, extends, includes \
                                    and variables";

/// Size and height of a tree.
#[derive(Debug, Clone, Copy, Default)]
struct TreeSize {
    nodes: usize,
    bytes: usize,
    height: usize,
}

impl TreeSize {
    /// Recursion is safe because the parser limits the height of trees.
    fn of(node: &YamlNode) -> Self {
        let mut size = Self { nodes: 1, bytes: 0, height: 0 };
        let mut add = |child: &YamlNode, key: usize| {
            let inner = Self::of(child);
            size.nodes = size.nodes.saturating_add(inner.nodes);
            size.bytes = size.bytes.saturating_add(inner.bytes).saturating_add(key);
            size.height = size.height.max(inner.height + 1);
        };
        match &node.value {
            Value::List(list) => list.iter().for_each(|n| add(n, 0)),
            Value::Map(map) => map.iter().for_each(|(k, e)| add(&e.node, k.len())),
            Value::Str(text) => size.bytes = text.len(),
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => {}
        }
        size
    }
}

/// Key of a mapping whose value has not been read yet. Only an unquoted `<<` is a merge key.
enum Key {
    Merge,
    Name(String),
}

/// A list or mapping that has not been read completely.
enum OpenCollection {
    List { at: SourcePosition, anchor: usize, merge: Merge, items: Vec<YamlNode> },
    Map { at: SourcePosition, anchor: usize, merge: Merge, map: Map, key: Option<(Key, SourcePosition)>, merges: Vec<YamlNode> },
}

/// Builds trees from the events of the YAML parser.
struct TreeBuilder<'a> {
    file: Arc<str>,
    budget: &'a mut Budget,
    /// Number of spaces that were inserted at the beginning of lines, by line number.
    inserted: BTreeMap<usize, usize>,
    anchors: BTreeMap<usize, (YamlNode, TreeSize)>,
    open: Vec<OpenCollection>,
    documents: Vec<YamlNode>,
    /// Errors that do not affect the structure of the file.
    errors: Vec<FileError>,
}

/// Errors of an attempt to parse a file.
struct ParseFailure {
    errors: Vec<FileError>,
    /// The last error is a syntax error.
    is_syntax: bool,
}

/// Parses the documents of a file. Empty documents are omitted.
///
/// # Errors
/// Returns all duplicate keys, and the first error of any other kind, because it makes everything after it unreliable.
pub(crate) fn parse(file: &Arc<str>, bytes: &[u8], budget: &mut Budget) -> Result<Vec<YamlNode>, Vec<FileError>> {
    let text = decode(file, bytes).map_err(|error| vec![error])?;
    let full_budget = budget.clone();
    let failure = match TreeBuilder::new(file, budget, BTreeMap::new()).build(&text) {
        Err(failure) if failure.is_syntax => failure,
        result => return result.map_err(|failure| failure.errors),
    };
    // Docker's parser is less strict about white space, so try again with the white space of the specification.
    *budget = full_budget;
    let (indented, inserted) = strict::rewrite(&text);
    match TreeBuilder::new(file, budget, inserted).build(&indented) {
        Err(second) if second.is_syntax => {
            let mut errors = failure.errors;
            if let Some(error) = errors.last_mut() {
                error.text += &hint(&text, error.position.line);
            }
            Err(errors)
        }
        result => result.map_err(|second| second.errors),
    }
}

/// Returns a hint for a syntax error that is caused by text copied from a web page or a Markdown file. Otherwise it is empty.
fn hint(text: &str, error_line: u32) -> String {
    // Some errors are only found in the following line.
    let near = text.lines().zip(1_u32..).filter(|(_, line)| (error_line.saturating_sub(1)..=error_line).contains(line));
    for (content, line) in near {
        if content.trim_start().starts_with("```") {
            return format!("; remove line {line}, which belongs to Markdown");
        }
        if let Some((column, c)) = (1..).zip(content.chars()).find(|(_, c)| c.is_whitespace() && !c.is_ascii()) {
            return format!("; replace the special space (U+{:04X}) in line {line}, column {column}", u32::from(c));
        }
    }
    String::new()
}

fn number(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

impl<'a> TreeBuilder<'a> {
    fn new(file: &Arc<str>, budget: &'a mut Budget, inserted: BTreeMap<usize, usize>) -> Self {
        Self {
            file: Arc::clone(file),
            budget,
            inserted,
            anchors: BTreeMap::new(),
            open: Vec::new(),
            documents: Vec::new(),
            errors: Vec::new(),
        }
    }

    fn build(mut self, text: &str) -> Result<Vec<YamlNode>, ParseFailure> {
        let fail = |mut errors: Vec<FileError>, error, is_syntax| {
            errors.push(error);
            Err(ParseFailure { errors, is_syntax })
        };
        for event in Parser::new_from_str(text) {
            match event {
                Ok((event, span)) => {
                    if let Err(error) = self.event(event, span) {
                        return fail(self.errors, error, false);
                    }
                }
                Err(e) => {
                    let error = FileError { position: self.position(e.marker()), text: format!("yaml: {}", e.info()) };
                    return fail(self.errors, error, true);
                }
            }
        }
        if !self.errors.is_empty() {
            return Err(ParseFailure { errors: self.errors, is_syntax: false });
        }
        if self.documents.is_empty() {
            let position = SourcePosition { file: self.file, line: 1, column: 1 };
            let text = "Top-level object must be a mapping: the file is empty".to_owned();
            return fail(self.errors, FileError { position, text }, false);
        }
        Ok(self.documents)
    }

    fn position(&self, mark: &Marker) -> SourcePosition {
        let inserted = self.inserted.get(&mark.line()).copied().unwrap_or(0);
        // The parser counts lines from 1 and columns from 0.
        let column = mark.col().saturating_sub(inserted) + 1;
        SourcePosition { file: Arc::clone(&self.file), line: number(mark.line().max(1)), column: number(column) }
    }

    fn event(&mut self, event: Event<'_>, span: Span) -> Result<(), FileError> {
        let at = self.position(&span.start);
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                self.spend(&at, 1, text.len())?;
                let (merge, value) = scalar(&text, style, tag.as_deref(), &at)?;
                let plain_key = style == ScalarStyle::Plain && text == "<<";
                let has_prefix = matches!(value, Value::Int(_)) && text.trim_start_matches(['+', '-']).starts_with('0');
                self.finish(
                    YamlNode { at, value, merge, has_prefix, was_relative: false, was_writable: false, was_list: false },
                    anchor,
                    plain_key,
                )
            }
            Event::SequenceStart(anchor, tag) => {
                let merge = collection_tag(tag.as_deref(), "seq", &at)?;
                self.enter(OpenCollection::List { at, anchor, merge, items: Vec::new() })
            }
            Event::MappingStart(anchor, tag) => {
                let merge = collection_tag(tag.as_deref(), "map", &at)?;
                self.enter(OpenCollection::Map { at, anchor, merge, map: Map::new(), key: None, merges: Vec::new() })
            }
            Event::SequenceEnd | Event::MappingEnd => self.leave(),
            Event::Alias(id) => {
                let Some((node, size)) = self.anchors.get(&id) else {
                    let text = "yaml: alias inside its own anchor".to_owned();
                    return Err(FileError { position: at, text });
                };
                let (mut node, size) = (node.clone(), *size);
                if self.open.len() + size.height > limits::DEPTH {
                    return Err(too_deep(at));
                }
                self.spend(&at, size.nodes, size.bytes)?;
                node.merge = Merge::Default;
                self.finish(node, 0, false)
            }
            _ => Ok(()),
        }
    }

    fn spend(&mut self, at: &SourcePosition, nodes: usize, bytes: usize) -> Result<(), FileError> {
        if self.budget.spend(nodes, bytes) {
            Ok(())
        } else {
            Err(FileError { position: at.clone(), text: TOO_LARGE.to_owned() })
        }
    }

    fn enter(&mut self, open: OpenCollection) -> Result<(), FileError> {
        let (OpenCollection::List { at, .. } | OpenCollection::Map { at, .. }) = &open;
        let at = at.clone();
        if self.open.len() >= limits::DEPTH {
            return Err(too_deep(at));
        }
        self.spend(&at, 1, 0)?;
        self.open.push(open);
        Ok(())
    }

    fn leave(&mut self) -> Result<(), FileError> {
        match self.open.pop() {
            Some(OpenCollection::List { at, anchor, merge, items }) => {
                self.finish(YamlNode { merge, ..YamlNode::new(&at, Value::List(items)) }, anchor, false)
            }
            Some(OpenCollection::Map { at, anchor, merge, mut map, merges, .. }) => {
                // Earlier merge sources take precedence over later ones, and the mapping's own keys over all of them.
                for source in merges {
                    if let Value::Map(source) = source.value {
                        for (key, entry) in source {
                            map.entry(key).or_insert(entry);
                        }
                    }
                }
                self.finish(YamlNode { merge, ..YamlNode::new(&at, Value::Map(map)) }, anchor, false)
            }
            None => Ok(()),
        }
    }

    /// Stores a complete node: under its anchor, if it has one, and in the list or mapping that contains it.
    fn finish(&mut self, node: YamlNode, anchor: usize, merge_key: bool) -> Result<(), FileError> {
        if anchor > 0 {
            let mut kept = node.clone();
            kept.merge = Merge::Default;
            let size = TreeSize::of(&kept);
            self.spend(&node.at, size.nodes, size.bytes)?;
            self.anchors.insert(anchor, (kept, size));
        }
        let is_top_level = self.open.len() == 1;
        match self.open.last_mut() {
            None => {
                if !matches!(node.value, Value::Null) {
                    self.documents.push(node);
                }
            }
            Some(OpenCollection::List { items, .. }) => items.push(node),
            Some(OpenCollection::Map { map, key, merges, .. }) => match key.take() {
                None if merge_key => *key = Some((Key::Merge, node.at)),
                None => {
                    let Some(text) = node.scalar() else {
                        return Err(FileError { position: node.at, text: "yaml: a key must be text".to_owned() });
                    };
                    if let Some(first) = map.get(&text) {
                        let hint = if is_top_level && is_service_key(&text) { UNINDENTED } else { "" };
                        let text = format!("yaml: mapping key {text:?} already defined at line {}{hint}", first.key_at.line);
                        self.errors.push(FileError { position: node.at.clone(), text });
                    }
                    *key = Some((Key::Name(text), node.at));
                }
                Some((Key::Merge, _)) => merges.extend(merge_sources(node)?),
                Some((Key::Name(name), position)) => {
                    map.entry(name).or_insert(MappingEntry { key_at: position, node });
                }
            },
        }
        Ok(())
    }
}

fn too_deep(position: SourcePosition) -> FileError {
    FileError { position, text: format!("yaml: nested deeper than {} levels", limits::DEPTH) }
}

/// Returns the mappings that a merge key refers to.
fn merge_sources(node: YamlNode) -> Result<Vec<YamlNode>, FileError> {
    let wrong = |position: &SourcePosition| FileError {
        position: position.clone(),
        text: "yaml: map merge requires map or sequence of maps as the value".to_owned(),
    };
    match node.value {
        Value::Map(_) => Ok(vec![node]),
        Value::List(list) => match list.iter().find(|n| n.map().is_none()) {
            Some(other) => Err(wrong(&other.at)),
            None => Ok(list),
        },
        _ => Err(wrong(&node.at)),
    }
}

fn unknown_tag(tag: &Tag, position: &SourcePosition) -> FileError {
    FileError { position: position.clone(), text: format!("yaml: unsupported tag {}{}", tag.handle, tag.suffix) }
}

/// Returns true for tags of the YAML core schema, such as `!!str`.
fn core(tag: &Tag) -> bool {
    tag.handle == "tag:yaml.org,2002:"
}

/// Returns the merge behaviour for the tags `!reset` and `!override`.
fn merge_tag(tag: &Tag) -> Option<Merge> {
    match (tag.handle.as_str(), tag.suffix.as_str()) {
        ("!", "reset") => Some(Merge::Reset),
        ("!", "override") => Some(Merge::Override),
        _ => None,
    }
}

/// Checks the tag of a list or mapping. `own` is the name of its core type.
fn collection_tag(tag: Option<&Tag>, own: &str, position: &SourcePosition) -> Result<Merge, FileError> {
    match tag {
        None => Ok(Merge::Default),
        Some(tag) if core(tag) && tag.suffix == own => Ok(Merge::Default),
        Some(tag) => merge_tag(tag).ok_or_else(|| unknown_tag(tag, position)),
    }
}

/// Converts a scalar to a value, according to its tag and quotes.
fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>, position: &SourcePosition) -> Result<(Merge, Value), FileError> {
    let plain = || if style == ScalarStyle::Plain { resolve(text) } else { Value::Str(text.to_owned()) };
    let Some(tag) = tag else { return Ok((Merge::Default, plain())) };
    if let Some(merge) = merge_tag(tag) {
        return Ok((merge, plain()));
    }
    if !core(tag) {
        // The tag `!` without a name makes a plain scalar a string.
        if tag.handle.is_empty() && tag.suffix == "!" {
            return Ok((Merge::Default, Value::Str(text.to_owned())));
        }
        return Err(unknown_tag(tag, position));
    }
    let value = match (tag.suffix.as_str(), resolve(text)) {
        ("merge", _) if text == "<<" => Value::Str(text.to_owned()),
        ("str", _) => Value::Str(text.to_owned()),
        ("null", value @ Value::Null) | ("bool", value @ Value::Bool(_)) | ("int", value @ Value::Int(_)) => value,
        ("float", value @ Value::Float(_)) => value,
        #[allow(clippy::cast_precision_loss)] // requested by the tag
        ("float", Value::Int(n)) => Value::Float(n as f64),
        ("null" | "bool" | "int" | "float", _) => {
            let text = format!("yaml: cannot decode {text:?} as a !!{}", tag.suffix);
            return Err(FileError { position: position.clone(), text });
        }
        _ => return Err(unknown_tag(tag, position)),
    };
    Ok((Merge::Default, value))
}

/// Returns the value of an unquoted scalar.
pub(crate) fn resolve(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" | "True" | "TRUE" => return Value::Bool(true),
        "false" | "False" | "FALSE" => return Value::Bool(false),
        ".nan" | ".NaN" | ".NAN" | ".inf" | ".Inf" | ".INF" | "+.inf" | "-.inf" => return Value::Str(text.to_owned()),
        _ => {}
    }
    if !text.starts_with(['+', '-', '.', '0', '1', '2', '3', '4', '5', '6', '7', '8', '9']) {
        return Value::Str(text.to_owned());
    }
    if let Some(number) = integer(text) {
        return Value::Int(number);
    }
    // Rust's parser also accepts words such as `inf`, so allow only digits, signs, points and exponents.
    if text.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'.' | b'e' | b'E' | b'+' | b'-'))
        && text.bytes().any(|b| b.is_ascii_digit())
        && let Ok(number) = text.parse::<f64>()
        && number.is_finite()
    {
        return Value::Float(number);
    }
    Value::Str(text.to_owned())
}

/// Parses an integer: decimal, `0x`, `0o`, `0b`, or octal with a leading zero. Underscores may separate digits.
pub(crate) fn integer(text: &str) -> Option<i64> {
    if text.contains('_') && text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-')) {
        return integer(&text.replace('_', ""));
    }
    let (negative, digits) = match text.as_bytes().first()? {
        b'-' => (true, &text[1..]),
        b'+' => (false, &text[1..]),
        _ => (false, text),
    };
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_alphanumeric()) {
        return None;
    }
    let number = i128::from_str_radix(digits, radix).ok()?;
    i64::try_from(if negative { -number } else { number }).ok()
}
