//! Describes Rust types as the JSON that serde makes of them. An attribute of serde that is not understood is an error.

use std::collections::{BTreeMap, BTreeSet};

use syn::ext::IdentExt;
use syn::{Attribute, Fields, Item, ItemEnum, LitStr, Token, Type};

use super::source::{Module, Source, generic, name_of, paragraphs, segments, text_of};
use crate::house::anchor_of;

const INTEGERS: [&str; 10] = ["u8", "u16", "u32", "u64", "usize", "i8", "i16", "i32", "i64", "isize"];

/// The message that a type is part of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    Request,
    Response,
}

/// The attributes of serde on a type, variant or field.
#[derive(Default)]
struct Serde {
    rename: Option<String>,
    rename_all: Option<String>,
    tag: Option<String>,
    has_default: bool,
    is_flattened: bool,
    may_be_omitted: bool,
    /// Never written: the variant for values of later releases, or a skipped field.
    is_hidden: bool,
}

impl Serde {
    fn of(attributes: &[Attribute]) -> Result<Self, String> {
        let mut found = Self::default();
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("serde")) {
            let result = attribute.parse_nested_meta(|meta| {
                let value = if meta.input.peek(Token![=]) { Some(meta.value()?.parse::<LitStr>()?.value()) } else { None };
                match segments(&meta.path).concat().as_str() {
                    "rename" => found.rename = value,
                    "rename_all" => found.rename_all = value,
                    "tag" => found.tag = value,
                    "default" if value.is_none() => found.has_default = true,
                    "flatten" => found.is_flattened = true,
                    "skip_serializing_if" => found.may_be_omitted = true,
                    "other" | "skip" => found.is_hidden = true,
                    // Its effect depends on the handler, so the head of the page names the routes that refuse such fields.
                    "deny_unknown_fields" => {}
                    other => {
                        return Err(meta.error(format!("serde's `{other}` is not supported in xtask/src/tables/api/types.rs")));
                    }
                }
                Ok(())
            });
            result.map_err(|e| e.to_string())?;
        }
        Ok(found)
    }

    /// Returns the name in JSON of a field or variant with these attributes.
    fn name(&self, name: &str, container: &Self) -> Result<String, String> {
        if let Some(name) = &self.rename {
            return Ok(name.clone());
        }
        let mut snake = String::new();
        for letter in name.chars() {
            if letter.is_uppercase() && !snake.is_empty() {
                snake.push('_');
            }
            snake.push(letter.to_ascii_lowercase());
        }
        let capital = |word: &str| word.chars().take(1).flat_map(char::to_uppercase).chain(word.chars().skip(1)).collect();
        match container.rename_all.as_deref() {
            None => Ok(name.to_owned()),
            Some("lowercase") => Ok(name.to_lowercase()),
            Some("snake_case") => Ok(snake),
            Some("kebab-case") => Ok(snake.replace('_', "-")),
            Some("PascalCase") => Ok(snake.split('_').map(capital).collect::<Vec<String>>().concat()),
            Some(other) => Err(format!("rename_all = {other:?} is not supported in xtask/src/tables/api/types.rs")),
        }
    }
}

/// A field as clients see it.
struct Field {
    name: String,
    /// Its JSON type, without `null`.
    kind: String,
    meaning: String,
    is_option: bool,
    has_default: bool,
    may_be_omitted: bool,
}

impl Field {
    fn is_required(&self) -> bool {
        !self.is_option && !self.has_default
    }

    fn row(&self, directions: &BTreeSet<Direction>) -> String {
        let mut kind = self.kind.clone();
        if directions.contains(&Direction::Response) && self.may_be_omitted {
            kind += ", may be missing";
        } else if self.is_option {
            kind += " or null";
        }
        if directions.contains(&Direction::Request) && self.is_required() {
            kind += ", required";
        }
        format!("| `{}` | {kind} | {} |\n", self.name, cell(&self.meaning))
    }
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

/// A struct or enum that has a section.
#[derive(Clone)]
struct Published {
    module: Module,
    item: Item,
    directions: BTreeSet<Direction>,
}

/// Collects the types that routes refer to.
pub(super) struct Types<'a> {
    source: &'a Source,
    published: BTreeMap<String, Published>,
}

impl<'a> Types<'a> {
    pub(super) fn new(source: &'a Source) -> Self {
        Self { source, published: BTreeMap::new() }
    }

    /// Returns a link to the section of a type, which is published with the types in it. An alias is described in place.
    pub(super) fn link(&mut self, from: &Module, path: &[String], direction: Direction) -> Result<String, String> {
        let missing = || format!("{from}: {} is not a struct, enum or alias of the workspace", path.join("::"));
        let (module, item) = self.source.find(from, path)?.ok_or_else(missing)?;
        let name = match &item {
            Item::Type(alias) => return self.kind(&module, &alias.ty, direction),
            Item::Struct(_) | Item::Enum(_) => name_of(&item).unwrap_or_default(),
            _ => return Err(missing()),
        };
        let new = Published { module: module.clone(), item, directions: BTreeSet::new() };
        let entry = self.published.entry(name.clone()).or_insert(new);
        if entry.module != module {
            return Err(format!("{module} and {} both have a type {name}: rename one", entry.module));
        }
        if entry.directions.insert(direction) {
            let entry = entry.clone();
            self.section(&entry, direction).map_err(|e| format!("{name}: {e}"))?;
        }
        Ok(format!("[{name}](#{})", anchor_of(&name)))
    }

    /// Returns a text whose links of rustdoc lead to the sections of their types.
    pub(super) fn linked(&mut self, module: &Module, text: &str, direction: Direction) -> Result<String, String> {
        replace_links(text, |path| self.constant(module, path)?.map_or_else(|| self.link(module, path, direction), Ok))
    }

    /// Returns a description without links of rustdoc, which may lead to items that clients do not see.
    pub(super) fn plain(&self, module: &Module, text: &str) -> Result<String, String> {
        let name = |path: &[String]| format!("`{}`", path.last().map_or("", String::as_str));
        let mut text = replace_links(text, |path| Ok(self.constant(module, path)?.unwrap_or_else(|| name(path))))?;
        while let Some((before, rest)) = text.split_once("](")
            && let (Some((before, label)), Some((_, after))) = (before.rsplit_once('['), rest.split_once(')'))
        {
            text = format!("{before}{label}{after}");
        }
        Ok(text.replace("`None`", "`null`"))
    }

    /// Returns the value of a constant with a literal.
    fn constant(&self, module: &Module, path: &[String]) -> Result<Option<String>, String> {
        let Some((_, Item::Const(constant))) = self.source.find(module, path)? else { return Ok(None) };
        Ok(text_of(&constant.expr))
    }

    /// Returns the table of the parameters in a struct.
    pub(super) fn query(&mut self, from: &Module, of: &Type) -> Result<String, String> {
        let (module, item) =
            self.structure(from, of).map_err(|e| format!("{e}: describe the query in an item `- Query: …`"))?;
        let mut table = "\n| Query parameter | Meaning |\n|---|---|\n".to_owned();
        for field in self.fields(&module, &item.fields, &Serde::of(&item.attrs)?, Direction::Request)? {
            let mark = if field.is_required() { " (required)" } else { "" };
            table += &format!("| `{}`{mark} | {} |\n", field.name, cell(&field.meaning));
        }
        Ok(table)
    }

    /// Returns the sections of all published types.
    pub(super) fn sections(&mut self) -> Result<String, String> {
        let mut out = String::new();
        for (name, published) in self.published.clone() {
            if let Some(direction) = published.directions.first() {
                out += &format!("\n### {name}\n{}", self.section(&published, *direction)?);
            }
        }
        Ok(out)
    }

    fn section(&mut self, published: &Published, direction: Direction) -> Result<String, String> {
        let (attributes, body) = match &published.item {
            Item::Struct(item) => (&item.attrs, self.table(published, &item.fields, &Serde::of(&item.attrs)?, direction)?),
            Item::Enum(item) => (&item.attrs, self.variants(published, item, direction)?),
            _ => return Err("it is neither a struct nor an enum".to_owned()),
        };
        Ok(format!("\n{}\n{body}", self.meaning(&published.module, attributes)?))
    }

    fn table(&mut self, of: &Published, fields: &Fields, container: &Serde, direction: Direction) -> Result<String, String> {
        let rows: String =
            self.fields(&of.module, fields, container, direction)?.iter().map(|f| f.row(&of.directions)).collect();
        Ok(if rows.is_empty() { rows } else { format!("\n| Field | Type | Meaning |\n|---|---|---|\n{rows}") })
    }

    fn variants(&mut self, of: &Published, item: &ItemEnum, direction: Direction) -> Result<String, String> {
        let container = Serde::of(&item.attrs)?;
        let mut out = if container.tag.is_some() { String::new() } else { "\n| Value | Meaning |\n|---|---|\n".to_owned() };
        for variant in &item.variants {
            let serde = Serde::of(&variant.attrs)?;
            if serde.is_hidden {
                continue;
            }
            let name = serde.name(&variant.ident.to_string(), &container)?;
            let meaning = self.meaning(&of.module, &variant.attrs)?;
            out += &match (&container.tag, &variant.fields) {
                (Some(tag), fields) => {
                    format!("\n`\"{tag}\": \"{name}\"`: {meaning}\n{}", self.table(of, fields, &serde, direction)?)
                }
                (None, Fields::Unit) => format!("| `\"{name}\"` | {} |\n", cell(&meaning)),
                (None, fields) => {
                    let content = self.content(&of.module, fields, &serde, direction)?;
                    format!("| `{{\"{name}\": …}}` with {content} | {} |\n", cell(&meaning))
                }
            };
        }
        Ok(out)
    }

    /// Describes the content of a variant in one line.
    fn content(&mut self, module: &Module, fields: &Fields, variant: &Serde, direction: Direction) -> Result<String, String> {
        if let Fields::Unnamed(unnamed) = fields {
            let kinds = self.kinds(module, unnamed.unnamed.iter().map(|field| &field.ty), direction)?;
            return Ok(if fields.len() == 1 { kinds } else { format!("[{kinds}]") });
        }
        let fields = self.fields(module, fields, variant, direction)?;
        Ok(Vec::from_iter(fields.iter().map(|field| format!("`{}` ({})", field.name, field.kind))).join(", "))
    }

    fn fields(&mut self, module: &Module, all: &Fields, container: &Serde, direction: Direction) -> Result<Vec<Field>, String> {
        let mut found = Vec::new();
        for field in all {
            let serde = Serde::of(&field.attrs)?;
            let name = field.ident.as_ref().ok_or("fields without names are not supported here")?.unraw().to_string();
            if serde.is_flattened {
                let (module, inner) = self.structure(module, &field.ty)?;
                found.extend(self.fields(&module, &inner.fields, &Serde::of(&inner.attrs)?, direction)?);
            } else if !serde.is_hidden {
                let inner =
                    generic(&field.ty).filter(|(name, _)| name == "Option").and_then(|(_, inner)| inner.first().copied());
                found.push(Field {
                    name: serde.name(&name, container)?,
                    kind: self.kind(module, inner.unwrap_or(&field.ty), direction)?,
                    meaning: self.meaning(module, &field.attrs)?,
                    is_option: inner.is_some(),
                    has_default: serde.has_default || container.has_default,
                    may_be_omitted: serde.may_be_omitted,
                });
            }
        }
        Ok(found)
    }

    fn meaning(&self, module: &Module, attributes: &[Attribute]) -> Result<String, String> {
        self.plain(module, paragraphs(attributes).first().map_or("", String::as_str))
    }

    fn structure(&self, from: &Module, of: &Type) -> Result<(Module, syn::ItemStruct), String> {
        let Type::Path(of) = of else { return Err(format!("{from}: expected the name of a struct")) };
        let path = segments(&of.path);
        match self.source.find(from, &path)? {
            Some((module, Item::Struct(item))) => Ok((module, item)),
            _ => Err(format!("{from}: {} is not a struct of the workspace", path.join("::"))),
        }
    }

    /// Returns the JSON type of a Rust type.
    fn kind(&mut self, module: &Module, of: &Type, direction: Direction) -> Result<String, String> {
        let path = match of {
            Type::Path(of) => segments(&of.path),
            Type::Tuple(tuple) => return Ok(format!("[{}]", self.kinds(module, tuple.elems.iter(), direction)?)),
            Type::Array(array) => return Ok(format!("array of {}", self.kind(module, &array.elem, direction)?)),
            _ => return Err(format!("{module}: only names, tuples and arrays are supported as types")),
        };
        let (name, arguments) = generic(of).unwrap_or_default();
        Ok(match (name.as_str(), arguments.as_slice()) {
            ("String" | "IpAddr", []) => "string".to_owned(),
            ("bool", []) => "boolean".to_owned(),
            ("f32" | "f64", []) => "number".to_owned(),
            (name, []) if INTEGERS.contains(&name) => "integer".to_owned(),
            ("Value", []) => "JSON".to_owned(),
            ("Duration", []) => "`{secs, nanos}`".to_owned(),
            ("Box", [inner]) => self.kind(module, inner, direction)?,
            ("Option", [inner]) => format!("({} or null)", self.kind(module, inner, direction)?),
            ("Vec" | "BTreeSet", [inner]) => format!("array of {}", self.kind(module, inner, direction)?),
            ("BTreeMap", [_, inner]) => format!("map of {}", self.kind(module, inner, direction)?),
            _ => self.link(module, &path, direction)?,
        })
    }

    fn kinds<'t>(
        &mut self,
        module: &Module,
        all: impl Iterator<Item = &'t Type>,
        direction: Direction,
    ) -> Result<String, String> {
        Ok(all.map(|of| self.kind(module, of, direction)).collect::<Result<Vec<_>, _>>()?.join(", "))
    }
}

/// Replaces each link of rustdoc whose text is its path.
fn replace_links(text: &str, mut replace: impl FnMut(&[String]) -> Result<String, String>) -> Result<String, String> {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, link)) = rest.split_once("[`")
        && let Some((path, after)) = link.split_once("`]")
    {
        out += before;
        out += &replace(&Vec::from_iter(path.split("::").map(str::to_owned)))?;
        rest = after;
    }
    Ok(out + rest)
}
