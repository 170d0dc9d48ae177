//! Common part of all `inspect` commands: requests every name, prints all objects that were found as a JSON list or
//! with a template, then reports the missing ones.

use serde_json::Value;

use super::INSPECT_FORMAT;
use crate::app::{App, Failure};
use crate::client::{ClientError, escape, query};
use crate::grammar::{Arity, Command, Matches};
use crate::output::indent::indent;
use crate::output::typed::Typed;
use crate::output::{list, print};

const FLAGS: &str = "
    -s --size bool Display total file sizes if the type is container
    --type string Only inspect objects of the given type";
/// Object types in the order in which they are tried, with the parts of the API path before and after the name.
const KINDS: &[(&str, &str, &str)] = &[
    ("container", "/containers/", "/json"),
    ("image", "/images/", "/json"),
    ("volume", "/volumes/", ""),
    ("network", "/networks/", ""),
    ("node", "/nodes/", ""),
    ("service", "/services/", ""),
    ("task", "/tasks/", ""),
    ("plugin", "/plugins/", "/json"),
    ("secret", "/secrets/", ""),
    ("config", "/configs/", ""),
];

/// `inspect`.
pub const INSPECT: Command = Command::new(
    "inspect",
    "[OPTIONS] NAME|ID [NAME|ID...]",
    "Return low-level information on Docker objects",
    Arity::AtLeast(1),
    &[INSPECT_FORMAT, FLAGS],
    |a, m| Box::pin(inspect_any(a, m)),
);

/// Inspects objects of any type: the first type with an object of this name is used.
async fn inspect_any(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let requested = matches.text("type");
    if let Some(kind) = requested
        && !KINDS.iter().any(|(k, ..)| *k == kind)
    {
        let mut known: Vec<String> = KINDS.iter().map(|(k, ..)| format!("{k:?}")).collect();
        known.sort();
        return Err(Failure::new(format!("unknown type: {kind:?}: must be one of {}", known.join(", "))));
    }
    let size = if matches.on("size") { "1" } else { "" };
    let fetch = async |name: &str| {
        for (kind, before, after) in KINDS.iter().filter(|(k, ..)| requested.is_none_or(|w| w == *k)) {
            let name = if *kind == "image" { super::image::pull::path(name) } else { escape(name) };
            let sized = if *kind == "container" { size } else { "" };
            match client.text(&query(&format!("{before}{name}{after}"), &[("size", sized)])).await {
                Ok(text) => return Ok(text),
                // Nodes outside a swarm have no swarm objects, and a daemon may not support every type.
                Err(ClientError::Refused { status: 404 | 406 | 501 | 503, .. }) => {}
                // The swarm socket refuses the objects of the swarm.
                Err(ClientError::Refused { status: 403, .. })
                    if requested.is_none() && !matches!(*kind, "container" | "image" | "volume" | "network") => {}
                Err(ClientError::Refused { status: 400 | 500, .. }) if requested.is_none() && *kind == "plugin" => {}
                Err(e) => return Err(e.into()),
            }
        }
        Err(Failure::new(match requested {
            Some(kind) => format!("Error: No such {kind}: {name}"),
            None => format!("Error: No such object: {name}"),
        }))
    };
    show(matches.args(), matches.text("format"), fetch).await
}

/// Returns the error for a missing object in the wording of Docker's client.
pub(crate) fn missing(kind: &str, name: &str, e: ClientError) -> Failure {
    match e {
        ClientError::Refused { status: 404, .. } => Failure::new(format!("Error: no such {kind}: {name}")),
        other => other.into(),
    }
}

/// Requests each name with `fetch`, which returns unmodified JSON, and prints the objects.
///
/// # Errors
/// Returns the objects that could not be fetched or formatted, after all others have been printed.
pub async fn show(
    names: &[String],
    format: Option<&str>,
    fetch: impl AsyncFn(&str) -> Result<String, Failure>,
) -> Result<u8, Failure> {
    let mut found = Vec::new();
    let mut failed = Vec::new();
    for name in names {
        match fetch(name).await {
            Ok(text) => found.push(text),
            Err(failure) => failed.push(failure),
        }
    }
    let (output, template_failure) = text(&found, format)?;
    print(&output)?;
    // Errors of the template are reported after those of the requests.
    failed.extend(template_failure);
    Failure::all(failed)
}

/// Formats the objects. If the template fails for one of them, the output ends there.
fn text(found: &[String], format: Option<&str>) -> Result<(String, Option<Failure>), Failure> {
    let whole = |text: String| Ok((text, None));
    let Some(format) = format.filter(|f| !f.is_empty()) else {
        return whole(
            indent(&format!("[{}]", found.iter().map(|f| f.trim()).collect::<Vec<_>>().join(",")), "", "    ") + "\n",
        );
    };
    if format == "json" {
        // One line, with the fields in the order of the API response.
        return whole(format!("[{}]\n", found.iter().map(|f| f.trim()).collect::<Vec<_>>().join(",")));
    }
    let template = list::parse(format)?;
    let (mut out, mut failed) = (String::new(), None);
    for one in found {
        let value: Value =
            serde_json::from_str(one).map_err(|e| Failure::new(format!("the response is not valid JSON: {e}")))?;
        match list::apply_typed(&template, &value, &Typed::of(one, &value)) {
            Ok(text) => out += &format!("{text}\n"),
            Err(failure) => {
                failed = Some(failure);
                break;
            }
        }
    }
    // Like Docker's client, print an empty line if there is no output.
    Ok((if out.is_empty() { "\n".to_owned() } else { out }, failed))
}

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn inspect_prints_json_list_or_template() {
        let found = ["{\"b\":1,\"a\":[]}\n".to_owned()];
        let text = |found: &[String], format| text(found, format).map(|(shown, failed)| (shown, failed.map(|f| f.message)));
        let whole = |text: &str| Ok((text.to_owned(), None));
        assert_eq!(text(&found, None), whole("[\n    {\n        \"b\": 1,\n        \"a\": []\n    }\n]\n"));
        assert_eq!(text(&[], None), whole("[]\n"));
        assert_eq!(text(&found, Some("{{.b}}")), whole("1\n"));
        assert_eq!(text(&found, Some("json")), whole("[{\"b\":1,\"a\":[]}]\n"));
        assert_eq!(text(&[], Some("{{.b}}")), whole("\n"));
        // Earlier output is kept, and an empty result still ends with a line break.
        let two = [found[0].clone(), "{\"c\":1}".to_owned()];
        let (shown, failed) = text(&two, Some("{{.b}}")).unwrap();
        assert!(shown == "1\n" && failed.is_some_and(|why| why.starts_with("template parsing error: template: :1:2:")));
        assert!(text(&two, Some("{{.b")).is_err());
    }
}
