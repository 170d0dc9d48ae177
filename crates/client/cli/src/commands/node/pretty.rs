//! `node inspect --pretty`.

use serde_json::Value;

use crate::output::human::{binary_size, title};
use crate::output::time::{parse, pretty};

/// Formats a node in human-readable form.
pub(super) fn node(node: &Value) -> String {
    let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let description = &node["Description"];
    let mut out = format!("ID:\t\t\t{}\n", text(&node["ID"]));
    if let Some(name) = node["Spec"]["Name"].as_str().filter(|node| !node.is_empty()) {
        out += &format!("Name:\t\t\t{name}\n");
    }
    let labels = |title: &str, v: &Value| match v.as_object().filter(|l| !l.is_empty()) {
        Some(all) => all.iter().fold(format!("{title}:\n"), |out, (k, v)| {
            let value = v.as_str().unwrap_or_default();
            if value.is_empty() { format!("{out} - {k}\n") } else { format!("{out} - {k}={value}\n") }
        }),
        None => String::new(),
    };
    out += &labels("Labels", &node["Spec"]["Labels"]);
    let at = |v: &Value| v.as_str().and_then(parse).map(pretty).unwrap_or_default();
    out += &format!("Hostname:              \t{}\n", text(&description["Hostname"]));
    out += &format!("Joined at:             \t{}\n", at(&node["CreatedAt"]));
    out += "Status:\n";
    out += &format!(" State:\t\t\t{}\n", title(&text(&node["Status"]["State"])));
    if let Some(message) = node["Status"]["Message"].as_str().filter(|m| !m.is_empty()) {
        out += &format!(" Message:\t\t{}\n", title(message));
    }
    out += &format!(" Availability:         \t{}\n", title(&text(&node["Spec"]["Availability"])));
    if let Some(addr) = node["Status"]["Addr"].as_str().filter(|a| !a.is_empty()) {
        out += &format!(" Address:\t\t{addr}\n");
    }
    if let Some(router) = node["Status"]["Router"].as_str() {
        out += &format!(" Behind router:\t\t{router}\n");
    }
    if node["ManagerStatus"].is_object() {
        out += "Manager Status:\n";
        out += &format!(" Address:\t\t{}\n", text(&node["ManagerStatus"]["Addr"]));
        out += &format!(" Raft Status:\t\t{}\n", title(&text(&node["ManagerStatus"]["Reachability"])));
        out += &format!(" Leader:\t\t{}\n", if node["ManagerStatus"]["Leader"] == true { "Yes" } else { "No" });
    }
    out += "Platform:\n";
    out += &format!(" Operating System:\t{}\n", text(&description["Platform"]["OS"]));
    out += &format!(" Architecture:\t\t{}\n", text(&description["Platform"]["Architecture"]));
    out += "Resources:\n";
    out += &format!(" CPUs:\t\t\t{}\n", description["Resources"]["NanoCPUs"].as_i64().unwrap_or(0) / 1_000_000_000);
    out += &format!(" Memory:\t\t{}\n", binary_size(description["Resources"]["MemoryBytes"].as_i64().unwrap_or(0)));
    let plugins = description["Engine"]["Plugins"].as_array().cloned().unwrap_or_default();
    if !plugins.is_empty() {
        out += "Plugins:\n";
        let mut kinds: Vec<String> = plugins.iter().map(|p| text(&p["Type"])).collect();
        kinds.sort();
        kinds.dedup();
        for kind in kinds {
            let names: Vec<String> = plugins.iter().filter(|p| p["Type"] == kind.as_str()).map(|p| text(&p["Name"])).collect();
            out += &format!(" {kind}:\t\t{}\n", names.join(", "));
        }
    }
    out += &format!("Engine Version:\t\t{}\n", text(&description["Engine"]["EngineVersion"]));
    out += &labels("Engine Labels", &description["Engine"]["Labels"]);
    let tls = &description["TLSInfo"];
    if let Some(root) = tls["TrustRoot"].as_str().filter(|r| !r.is_empty()) {
        out += &format!("TLS Info:\n TrustRoot:\n{root}\n");
        out += &format!(" Issuer Subject:\t{}\n", text(&tls["CertIssuerSubject"]));
        out += &format!(" Issuer Public Key:\t{}\n", text(&tls["CertIssuerPublicKey"]));
    }
    out
}
