//! Flags of `service update` that add or remove list items of a spec. Pure; the order of the remaining items is kept.

use serde_json::{Value, json};

use super::create::{capabilities, parse_each};
use super::spec::{CONTAINER, container};
use crate::app::Failure;
use crate::grammar::Matches;
use crate::options::{environment, map, mount, port, put, refs};

/// Returns the list at a path, or an empty one.
fn get(spec: &Value, path: &[&str]) -> Vec<Value> {
    let found = path.iter().try_fold(spec, |v, key| v.get(key));
    found.and_then(Value::as_array).cloned().unwrap_or_default()
}

/// Replaces the list at a path if it has changed.
fn replace(spec: &mut Value, path: &[&str], list: Vec<Value>) {
    if list != get(spec, path) {
        put(spec, path, list);
    }
}

/// Updates a list of strings: removes items, then adds those that are missing. `is` compares an item with a value to
/// remove.
fn texts(spec: &mut Value, path: &[&str], remove: &[String], add: Vec<String>, is: impl Fn(&str, &str) -> bool) {
    let mut list = get(spec, path);
    list.retain(|v| !remove.iter().any(|r| is(v.as_str().unwrap_or_default(), r)));
    for one in add {
        if !list.iter().any(|v| v == one.as_str()) {
            list.push(one.into());
        }
    }
    replace(spec, path, list);
}

/// Updates a list of objects: removes items by key, then adds new ones or replaces those with the same key.
fn keyed(spec: &mut Value, path: &[&str], remove: &[String], add: Vec<Value>, key: impl Fn(&Value) -> String) {
    let mut list = get(spec, path);
    list.retain(|v| !remove.contains(&key(v)));
    for one in add {
        match list.iter_mut().find(|v| key(v) == key(&one)) {
            Some(old) => *old = one,
            None => list.push(one),
        }
    }
    replace(spec, path, list);
}

/// Updates a map of labels or settings.
fn pairs(spec: &mut Value, path: &[&str], remove: &[String], add: &[String]) {
    if remove.is_empty() && add.is_empty() {
        return;
    }
    let found = path.iter().try_fold(&*spec, |v, key| v.get(key));
    let mut all = found.and_then(Value::as_object).cloned().unwrap_or_default();
    all.retain(|k, _| !remove.contains(k));
    if let Value::Object(added) = map(add) {
        all.extend(added);
    }
    put(spec, path, Value::Object(all));
}

fn text(v: &Value) -> String {
    v.as_str().unwrap_or_default().to_owned()
}

/// Applies all list flags.
pub(super) fn change(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    const T: &str = "TaskTemplate";
    let same = |a: &str, b: &str| a == b;
    let dns = |key: &'static str| [CONTAINER, &["DNSConfig", key]].concat();
    for (flag, path) in [
        ("dns", dns("Nameservers")),
        ("dns-search", dns("Search")),
        ("dns-option", dns("Options")),
        ("group", container("Groups")),
        ("constraint", vec![T, "Placement", "Constraints"]),
    ] {
        texts(spec, &path, matches.list(&format!("{flag}-rm")), matches.list(&format!("{flag}-add")).to_vec(), same);
    }
    for (flag, path) in [("label", vec!["Labels"]), ("container-label", container("Labels")), ("sysctl", container("Sysctls"))]
    {
        pairs(spec, &path, matches.list(&format!("{flag}-rm")), matches.list(&format!("{flag}-add")));
    }
    let env: Vec<Value> = environment(&[], matches.list("env-add"))?.into_iter().map(Value::from).collect();
    let name = |v: &Value| text(v).split('=').next().unwrap_or_default().to_owned();
    keyed(spec, &container("Env"), matches.list("env-rm"), env, name);
    let hosts = parse_each(matches, "host-add", refs::host)?;
    // `name:ip` removes one entry, `name` all entries with this name.
    texts(spec, &container("Hosts"), matches.list("host-rm"), hosts, |have, gone| {
        let (ip, names) = have.split_once(' ').unwrap_or((have, ""));
        let (name, of) = gone.split_once(':').unwrap_or((gone, ""));
        names.split(' ').any(|n| n == name) && (of.is_empty() || of == ip)
    });
    keyed(spec, &container("Mounts"), matches.list("mount-rm"), parse_each(matches, "mount-add", mount::parse)?, |v| {
        text(&v["Target"])
    });
    keyed(spec, &container("Ulimits"), matches.list("ulimit-rm"), parse_each(matches, "ulimit-add", refs::ulimit)?, |v| {
        text(&v["Name"])
    });
    keyed(
        spec,
        &[T, "Resources", "Reservations", "GenericResources"],
        matches.list("generic-resource-rm"),
        parse_each(matches, "generic-resource-add", refs::generic)?,
        |v| text(&v["DiscreteResourceSpec"]["Kind"]) + &text(&v["NamedResourceSpec"]["Kind"]),
    );
    for (kind, flag) in [("Secret", "secret"), ("Config", "config")] {
        let path = container(if kind == "Secret" { "Secrets" } else { "Configs" });
        let add = parse_each(matches, &format!("{flag}-add"), |v| refs::file(kind, v))?;
        let mut list = get(spec, &path);
        list.retain(|v| !matches.list(&format!("{flag}-rm")).contains(&text(&v[format!("{kind}Name")])));
        // Adding an existing reference replaces it.
        list.retain(|v| {
            !add.iter().any(|a| a[format!("{kind}Name")] == v[format!("{kind}Name")] && a["File"]["Name"] == v["File"]["Name"])
        });
        list.extend(add);
        replace(spec, &path, list);
    }
    let mut preferences = get(spec, &[T, "Placement", "Preferences"]);
    let gone = parse_each(matches, "placement-pref-rm", refs::preference)?;
    preferences.retain(|p| !gone.contains(p));
    preferences.extend(parse_each(matches, "placement-pref-add", refs::preference)?);
    replace(spec, &[T, "Placement", "Preferences"], preferences);
    capability(spec, matches);
    ports(spec, matches)
}

/// Updates the capabilities. Adding a capability removes it from the dropped ones and vice versa.
fn capability(spec: &mut Value, matches: &Matches) {
    let add = capabilities(matches.list("cap-add"));
    let drop = capabilities(matches.list("cap-drop"));
    for (path, more, less) in [("CapabilityAdd", &add, &drop), ("CapabilityDrop", &drop, &add)] {
        let path = container(path);
        let mut list = get(spec, &path);
        list.retain(|c| !less.contains(c));
        list.extend(more.iter().filter(|c| !list.contains(c)).cloned().collect::<Vec<_>>());
        replace(spec, &path, list);
    }
}

fn ports(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    let mut list = get(spec, &["EndpointSpec", "Ports"]);
    for gone in parse_each(matches, "publish-rm", port::short)?.into_iter().flatten() {
        let published: Option<u64> = gone.published.parse().ok();
        list.retain(|p| {
            let fits = p["TargetPort"] == gone.target && p["Protocol"].as_str().unwrap_or("tcp") == gone.protocol;
            !(fits && published.is_none_or(|n| p["PublishedPort"] == n))
        });
    }
    let key = |p: &Value| json!([p["TargetPort"], p["Protocol"], p["PublishMode"], p["PublishedPort"]]);
    for one in parse_each(matches, "publish-add", port::service)?.into_iter().flatten() {
        match list.iter_mut().find(|p| key(p) == key(&one)) {
            Some(old) if one.get("HostIP").is_some() => old["HostIP"] = one["HostIP"].clone(),
            Some(_) => {}
            None => list.push(one),
        }
    }
    replace(spec, &["EndpointSpec", "Ports"], list);
    Ok(())
}
