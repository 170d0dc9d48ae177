//! Finds items in the source of the workspace by their path, through `mod` and `use`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use syn::{Attribute, Expr, GenericArgument, Item, Lit, Meta, PathArguments, Type, UseTree};

use crate::workspace::{crate_dir, read};

/// A module with a file of its own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Module {
    /// Its crate, without the prefix `skep-`.
    package: String,
    names: Vec<String>,
}

impl Module {
    pub(super) fn of_crate(package: &str) -> Self {
        Self { package: package.to_owned(), names: Vec::new() }
    }

    pub(super) fn child(&self, name: &str) -> Self {
        let mut child = self.clone();
        child.names.push(name.to_owned());
        child
    }

    /// Returns the path of its file in its crate.
    fn file(&self) -> String {
        format!("src/{}.rs", if self.names.is_empty() { "lib".to_owned() } else { self.names.join("/") })
    }

    fn parent(&self) -> Self {
        let mut parent = self.clone();
        parent.names.pop();
        parent
    }
}

/// Shows the path of its file.
impl std::fmt::Display for Module {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.package, self.file())
    }
}

/// The files of the workspace. Each is parsed when it is first needed.
pub(super) struct Source {
    root: PathBuf,
    parsed: RefCell<BTreeMap<Module, Rc<syn::File>>>,
}

impl Source {
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), parsed: RefCell::default() }
    }

    pub(super) fn text(&self, module: &Module) -> Result<String, String> {
        let dir = crate_dir(&self.root, &module.package).ok_or_else(|| format!("read {module}: there is no such crate"))?;
        read(&dir.join(module.file()))
    }

    fn file(&self, module: &Module) -> Result<Rc<syn::File>, String> {
        if let Some(file) = self.parsed.borrow().get(module) {
            return Ok(Rc::clone(file));
        }
        let file = Rc::new(syn::parse_file(&self.text(module)?).map_err(|e| format!("parse {module}: {e}"))?);
        self.parsed.borrow_mut().insert(module.clone(), Rc::clone(&file));
        Ok(file)
    }

    /// Returns the item that a path names in a module, and the module that defines it. Items of libraries are not found.
    pub(super) fn find(&self, module: &Module, path: &[String]) -> Result<Option<(Module, Item)>, String> {
        let Some((first, rest)) = path.split_first() else { return Ok(None) };
        match first.as_str() {
            "crate" => return self.find(&Module::of_crate(&module.package), rest),
            "super" => return self.find(&module.parent(), rest),
            "self" => return self.find(module, rest),
            name if !rest.is_empty() && name.starts_with("skep_") => {
                return self.find(&Module::of_crate(&name["skep_".len()..].replace('_', "-")), rest);
            }
            _ => {}
        }
        for item in &self.file(module)?.items {
            let found = match item {
                Item::Mod(child) if child.ident == first && !rest.is_empty() => self.find(&module.child(first), rest)?,
                // `use a::a` would lead back to itself.
                Item::Use(import) => match imported(&import.tree, first).filter(|full| full.first() != Some(first)) {
                    Some(full) => self.find(module, &[&full, rest].concat())?,
                    None => None,
                },
                _ if rest.is_empty() && name_of(item).as_ref() == Some(first) => Some((module.clone(), item.clone())),
                _ => None,
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Returns the name of a function, constant or type.
pub(super) fn name_of(item: &Item) -> Option<String> {
    let name = match item {
        Item::Fn(item) => &item.sig.ident,
        Item::Const(item) => &item.ident,
        Item::Struct(item) => &item.ident,
        Item::Enum(item) => &item.ident,
        Item::Type(item) => &item.ident,
        _ => return None,
    };
    Some(name.to_string())
}

/// Returns the path that a `use` gives to a name.
fn imported(tree: &UseTree, name: &str) -> Option<Vec<String>> {
    match tree {
        UseTree::Path(path) => Some([vec![path.ident.to_string()], imported(&path.tree, name)?].concat()),
        UseTree::Name(leaf) if leaf.ident == name => Some(vec![name.to_owned()]),
        UseTree::Rename(leaf) if leaf.rename == name => Some(vec![leaf.ident.to_string()]),
        UseTree::Group(group) => group.items.iter().find_map(|tree| imported(tree, name)),
        _ => None,
    }
}

pub(super) fn segments(path: &syn::Path) -> Vec<String> {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

/// Returns the name of a type without its module, and its arguments.
pub(super) fn generic(of: &Type) -> Option<(String, Vec<&Type>)> {
    let Type::Path(of) = of else { return None };
    let last = of.path.segments.last()?;
    let mut arguments = Vec::new();
    if let PathArguments::AngleBracketed(list) = &last.arguments {
        for argument in &list.args {
            if let GenericArgument::Type(argument) = argument {
                arguments.push(argument);
            }
        }
    }
    Some((last.ident.to_string(), arguments))
}

/// Returns the value of a literal text or integer.
pub(super) fn text_of(expression: &Expr) -> Option<String> {
    let Expr::Lit(literal) = expression else { return None };
    match &literal.lit {
        Lit::Str(text) => Some(text.value()),
        Lit::Int(number) => Some(number.base10_digits().to_owned()),
        _ => None,
    }
}

/// Returns the paragraphs and list items of a doc comment, each as one line.
pub(super) fn paragraphs(attributes: &[Attribute]) -> Vec<String> {
    let mut all = vec![String::new()];
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("doc")) {
        let Meta::NameValue(pair) = &attribute.meta else { continue };
        let Some(line) = text_of(&pair.value) else { continue };
        let line = line.trim();
        match all.last_mut() {
            Some(last) if !last.is_empty() && !line.is_empty() && !line.starts_with("- ") => *last += &format!(" {line}"),
            _ => all.push(line.to_owned()),
        }
    }
    all.retain(|paragraph| !paragraph.is_empty());
    all
}
