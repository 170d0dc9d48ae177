//! The routes below `/skep/v1` for `docs/reference/api.md`, read from the source of the daemon.
//!
//! The router names the handlers, and the router of keys and the list of viewers' calls give the rights. The parameter `QueryFields`
//! of a handler is its query. Its doc comment has the rest, and paragraphs after the list are not published:
//!
//! ```text
//! /// Purpose in one sentence. Further sentences.
//! ///
//! /// - Request: [`RenewBody`]
//! /// - Response: an array of [`Session`]
//! ```

mod source;
mod types;

use std::collections::BTreeSet;
use std::path::Path;

use syn::{Expr, FnArg, Item, ItemFn};

use self::source::{Module, Source, generic, segments, text_of};
use self::types::{Direction, Types};
use crate::house::anchor_of;

const PREFIX: &str = "/skep/v1/";
/// Functions of axum that add a handler to a route.
const METHODS: [&str; 6] = ["get", "head", "post", "put", "patch", "delete"];

/// A method and a path pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Call {
    path: String,
    /// Position in [`METHODS`].
    method: usize,
}

impl Call {
    fn new(method: &str, path: &str) -> Option<Self> {
        Some(Self { path: path.to_owned(), method: METHODS.iter().position(|known| known.eq_ignore_ascii_case(method))? })
    }

    fn title(&self) -> String {
        format!("`{} {}`", METHODS[self.method].to_uppercase(), self.path.replace("{*", "{"))
    }
}

/// Returns the index of all routes, a section for each of them, and a section for each of their types.
pub(super) fn routes(root: &Path) -> Result<String, String> {
    let source = Source::new(root);
    let api = Module::of_crate("api");
    let router = api.child("router");
    let of_keys: BTreeSet<Call> =
        calls(&source, &api.child("keys").child("routes"))?.into_iter().map(|(call, _)| call).collect();
    let of_viewers = viewer_calls(&source, &api.child("server").child("viewer"))?;
    let mut types = Types::new(&source);
    let mut index = "| Route | Callers | Purpose |\n|---|---|---|\n".to_owned();
    let mut sections = String::new();
    for (call, handler) in calls(&source, &router)? {
        let title = call.title();
        let Some((module, Item::Fn(function))) = source.find(&router, &handler)? else {
            return Err(format!("{title}: the handler {} was not found", handler.join("::")));
        };
        let roles = [("admin", true), ("key", of_keys.contains(&call)), ("viewer", of_viewers.contains(&call))];
        let callers = Vec::from_iter(roles.iter().filter(|(_, may)| *may).map(|(role, _)| *role)).join(", ");
        let (description, details) =
            describe(&mut types, &module, &function).map_err(|e| format!("{title}: {}: {e}", handler.join("::")))?;
        let purpose = description.split(". ").next().unwrap_or_default().trim_end_matches('.');
        index += &format!("| [{title}](#{}) | {callers} | {purpose} |\n", anchor_of(&title));
        sections += &format!("\n### {title}\n\n{description}\n\n- Callers: {callers}\n{details}");
    }
    // The body of each error can have this type.
    types.link(&Module::of_crate("types").child("reason"), &["Reason".to_owned()], Direction::Response)?;
    Ok(format!("## Index\n\n{index}\n## Routes\n{sections}\n## Types\n{}", types.sections()?))
}

/// Returns the description of a handler, and the lines about its query, request and response.
fn describe(types: &mut Types, module: &Module, handler: &ItemFn) -> Result<(String, String), String> {
    let paragraphs = source::paragraphs(&handler.attrs);
    let item = |start: &str| paragraphs.iter().find_map(|paragraph| paragraph.strip_prefix(start));
    let (Some(description), Some(response)) =
        (paragraphs.first().filter(|first| !first.starts_with("- ")), item("- Response: "))
    else {
        return Err("its doc comment needs a description and an item `- Response: …`: see xtask/src/tables/api.rs".to_owned());
    };
    let parameters = handler.sig.inputs.iter().filter_map(|input| match input {
        FnArg::Typed(typed) => generic(&typed.ty),
        FnArg::Receiver(_) => None,
    });
    let mut details = String::new();
    let mut query = String::new();
    for (name, arguments) in parameters {
        match (name.as_str(), arguments.as_slice()) {
            ("JsonBody" | "Body", _) if item("- Request: ").is_none() => {
                return Err("it reads a body, so its doc comment needs an item `- Request: …`".to_owned());
            }
            ("QueryFields", [fields]) if item("- Query: ").is_none() => query = types.query(module, fields)?,
            ("Query", _) if item("- Query: ").is_none() => {
                return Err("its query has no fields, so its doc comment needs an item `- Query: …`".to_owned());
            }
            _ => {}
        }
    }
    for (start, direction) in [("- Query: ", Direction::Request), ("- Request: ", Direction::Request)] {
        if let Some(text) = item(start) {
            details += &format!("{start}{}\n", types.linked(module, text, direction)?);
        }
    }
    details += &format!("- Response: {}\n{query}", types.linked(module, response, Direction::Response)?);
    Ok((types.plain(module, description)?, details))
}

/// Returns the calls below [`PREFIX`] that the function `router` of a module adds, each with the path of its handler.
fn calls(source: &Source, module: &Module) -> Result<Vec<(Call, Vec<String>)>, String> {
    let unexpected =
        |what: &str| format!("{module}: {what}: expected a chain of `.route(\"PATH\", get(HANDLER))` in `fn router`");
    let Some((_, Item::Fn(router))) = source.find(module, &["router".to_owned()])? else { return Err(unexpected("no router")) };
    let Some(syn::Stmt::Expr(chain, None)) = router.block.stmts.last() else { return Err(unexpected("no chain")) };
    let mut found = Vec::new();
    for (_, arguments) in links(chain).into_iter().filter(|(name, _)| name == "route") {
        let [path, handlers] = arguments[..] else { return Err(unexpected("a route")) };
        let path = text_of(path).ok_or_else(|| unexpected("a path"))?;
        if !path.starts_with(PREFIX) {
            continue;
        }
        for (method, arguments) in links(handlers) {
            let (Some(call), [Expr::Path(handler)]) = (Call::new(&method, &path), &arguments[..]) else {
                return Err(unexpected(&path));
            };
            found.push((call, segments(&handler.path)));
        }
    }
    // Routes that are added in another way, such as `nest` or `merge`, would be missing from the page.
    let paths: BTreeSet<&str> = found.iter().map(|(call, _)| call.path.as_str()).collect();
    let text = source.text(module)?;
    let mut literals = text.split('"').skip(1).step_by(2).filter(|literal| literal.starts_with(PREFIX.trim_end_matches('/')));
    if let Some(missing) = literals.find(|literal| !paths.contains(literal)) {
        return Err(unexpected(missing));
    }
    found.sort();
    Ok(found)
}

/// Returns the name and the arguments of each call in a chain such as `a(1).b(2)`.
fn links(chain: &Expr) -> Vec<(String, Vec<&Expr>)> {
    match chain {
        Expr::MethodCall(call) => {
            let mut all = links(&call.receiver);
            all.push((call.method.to_string(), call.args.iter().collect()));
            all
        }
        Expr::Call(call) => vec![(last_name(&call.func).unwrap_or_default(), call.args.iter().collect())],
        _ => vec![(String::new(), Vec::new())],
    }
}

fn last_name(expression: &Expr) -> Option<String> {
    let Expr::Path(path) = expression else { return None };
    segments(&path.path).pop()
}

/// Returns the calls in the constant `CALLS` of a module.
fn viewer_calls(source: &Source, module: &Module) -> Result<BTreeSet<Call>, String> {
    let unexpected = || format!("{module}: expected `const CALLS` with a slice of `(Method::GET, \"PATH\", …)`");
    let Some((_, Item::Const(constant))) = source.find(module, &["CALLS".to_owned()])? else { return Err(unexpected()) };
    let Expr::Reference(reference) = *constant.expr else { return Err(unexpected()) };
    let Expr::Array(rows) = *reference.expr else { return Err(unexpected()) };
    let call = |row: &Expr| {
        let Expr::Tuple(row) = row else { return None };
        Call::new(&last_name(row.elems.first()?)?, &text_of(row.elems.get(1)?)?)
    };
    rows.elems.iter().map(|row| call(row).ok_or_else(unexpected)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::write;

    const HANDLERS: &str = r#"
        use skep_own_api::{Body as Order, View};
        const MAX: usize = 1_000;
        #[derive(Deserialize)] #[serde(rename_all = "kebab-case")]
        struct Filter { /** Its node. */ node_name: Option<String>, stack: String }
        /// Lists things. At most [`MAX`].
        ///
        /// - Response: an array
        ///   of [`View`]
        ///
        /// Not published.
        fn list(QueryFields(query): QueryFields<Filter>) {}
        /// Adds a thing.
        ///
        /// - Request: [`Order`]
        /// - Response: empty
        fn add(body: JsonBody) {}"#;
    const TYPES: &str = r#"
        #[serde(rename_all = "PascalCase")]
        pub struct Body { name: String, #[serde(default)] host_names: Vec<String> }
        #[serde(rename_all = "PascalCase", default)]
        pub struct View {
            /// `None` | a text.
            #[serde(rename = "ID")] id: Option<String>,
            #[serde(flatten)] times: Times,
            #[serde(skip_serializing_if = "Option::is_none")] last: Option<Line>,
        }
        pub struct Times { since: BTreeMap<String, (u32, f64)> }
        #[serde(tag = "event", rename_all = "lowercase")]
        pub enum Line { /** Began. */ StepStarted { step: u64 }, #[serde(other)] Unknown }"#;

    /// Returns the page for a small workspace, after a text in its files is replaced.
    fn page(old: &str, new: &str) -> Result<String, String> {
        let root = tempfile::tempdir().unwrap();
        let router = r#"use crate::things; fn router() -> Router {
            Router::new().route("/info", get(|| ())).route("/skep/v1/things", get(things::list).post(things::add)).with_state(app) }"#;
        for (file, text) in [
            ("api/src/lib.rs", "mod things;"),
            ("api/src/router.rs", router),
            ("api/src/things.rs", HANDLERS),
            ("types/src/reason.rs", r#"#[serde(rename_all = "kebab-case")] enum Reason { NoLeader, Status(u16) }"#),
            ("api/src/keys/routes.rs", r#"fn router() -> Router { Router::new().route("/skep/v1/things", post(add)) }"#),
            ("api/src/server/viewer.rs", r#"const CALLS: &[Row] = &[(Method::GET, "/skep/v1/things", Hidden)];"#),
            ("own-api/src/lib.rs", TYPES),
        ] {
            let path = root.path().join("crates/server").join(file);
            write(&path, &text.replace(old, new)).unwrap();
        }
        routes(root.path())
    }

    #[test]
    fn page_has_rights_queries_and_the_names_of_serde() {
        let page = page("", "").unwrap();
        for line in [
            "| [`GET /skep/v1/things`](#get-skepv1things) | admin, viewer | Lists things |",
            "| [`POST /skep/v1/things`](#post-skepv1things) | admin, key | Adds a thing |",
            "Lists things. At most 1000.",
            "- Response: an array of [View](#view)",
            "- Request: [Body](#body)",
            "| `node-name` | Its node. |",
            "| `stack` (required) |  |",
            "| `Name` | string, required |  |",
            "| `HostNames` | array of string |  |",
            "| `ID` | string or null | `null` \\| a text. |",
            "| `since` | map of [integer, number] |  |",
            "| `Last` | [Line](#line), may be missing |  |",
            "`\"event\": \"stepstarted\"`: Began.",
            "| `\"no-leader\"` |  |",
            "| `{\"status\": …}` with integer |  |",
        ] {
            assert!(page.lines().any(|found| found == line), "{line}\n{page}");
        }
        assert!(["Not published", "unknown", "Times", "/info"].iter().all(|text| !page.contains(text)), "{page}");
    }

    #[test]
    fn routes_and_types_that_cannot_be_described_are_errors() {
        for (old, new, error) in [
            ("- Response: empty", "", "POST /skep/v1/things`: things::add: its doc comment needs"),
            ("- Request: [`Order`]", "", "it reads a body"),
            ("[`View`]", "[`Gone`]", "Gone"),
            (".with_state(app)", ".nest(\"/skep/v1/more\", more())", "/skep/v1/more"),
            ("#[serde(flatten)]", "#[serde(with = \"other\")]", "`with`"),
        ] {
            let result = page(old, new);
            assert!(result.as_ref().is_err_and(|e| e.contains(error)), "{error}: {result:?}");
        }
    }
}
