//! `entry`: the host names of services, and the certificates that the swarm requests for them.

use std::fs::File;
use std::io::Read;

use serde_json::{Value, json};
use skep_options::hosts;
use skep_units::date::{parse, span};

use super::entry_logs;
use super::swarm::pem;
use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::grammar::{Arity, Command, Matches};
use crate::output::table::columns;
use crate::output::{print, time::now};

const SET: &str = "
    --ca string Address of another certificate authority's ACME directory (\"\" for Let's Encrypt)
    --ca-root pem-file Root certificate for the connection to this authority (\"\" for those that this host trusts)
    --dns-hook string Address of a server that changes DNS records, for certificates of wildcards (\"\" for none)
    --eab-key-file string File with the key for external account binding (- for standard input)
    --eab-key-id string ID of this key, from the certificate authority (\"\" for none)
    --email string Address to which the authority may write (\"\" for none)
    --nodes string Constraints for the nodes that accept requests and get the private keys (\"\" for all)
    --read-traefik bool Read Traefik's labels when services are created or updated
    --trusted-proxies string Addresses and ranges of proxies in front of the nodes, which describe their clients (\"\" for none)";
const RENEW: &str = "--all bool Replace the certificates of all host names";
const LS: &str = "--format string Output format: table or json (default table)";
/// Max size of the file with the key for external account binding. Keys have less than 100 characters.
const MAX_KEY_FILE: u64 = 4096;

/// The command group.
pub(super) const GROUP: Command = Command::group(
    "entry",
    "Manage host names of services and their certificates",
    &[
        Command::new(
            "ls",
            "[OPTIONS]",
            "List the host names of services, and what their certificates wait for",
            Arity::None,
            &[LS],
            |a, m| Box::pin(ls(a, m)),
        )
        .with_examples(&["entry ls"]),
        Command::new(
            "set",
            "[OPTIONS]",
            "Choose the certificate authority and accept its terms, and change other settings",
            Arity::None,
            &[SET],
            |a, m| Box::pin(set(a, m)),
        )
        .with_examples(&[
            "entry set --email admin@example.com",
            "entry set --ca https://ca.internal/acme/directory --ca-root ca.pem",
            "entry set --ca https://ca.example/directory --eab-key-id ID --eab-key-file - < key",
            "entry set --dns-hook https://user:password@dns.internal:8080",
            "entry set --read-traefik",
            "entry set --trusted-proxies 192.0.2.7,10.0.0.0/8",
            "entry set --nodes node.labels.edge==true",
        ]),
        Command::new(
            "renew",
            "[OPTIONS] [HOST...]",
            "Replace certificates and their private keys now",
            Arity::Any,
            &[RENEW],
            |a, m| Box::pin(renew(a, m)),
        )
        .with_examples(&["entry renew app.example.com", "entry renew --all"]),
        Command::new(
            "logs",
            "[OPTIONS] [HOST]",
            "Show the requests for host names that all nodes have accepted",
            Arity::AtMost(1),
            &[entry_logs::LOGS],
            |a, m| Box::pin(entry_logs::logs(a, m)),
        )
        .with_examples(&["entry logs -f", "entry logs --tail 20 app.example.com"]),
    ],
);

async fn call(app: &App, method: &str, body: Option<&Value>) -> Result<Value, Failure> {
    app.unversioned().call(method, "/skep/v1/entry", body).await.map_err(|e| match e {
        ClientError::Refused { status: 404, .. } => {
            Failure::new("this daemon does not support host names of services: update Skep on its host")
        }
        e => e.into(),
    })
}

/// Reads the key for external account binding. It is no argument, because all users of a host can read those.
fn read_key(path: &str) -> Result<String, Failure> {
    let mut text = String::new();
    let read = match path {
        "-" => std::io::stdin().take(MAX_KEY_FILE).read_to_string(&mut text),
        _ => File::open(path).and_then(|file| file.take(MAX_KEY_FILE).read_to_string(&mut text)),
    };
    // The error does not repeat the path: it may be the key, given by mistake.
    read.map_err(|e| Failure::new(format!("read the file of --eab-key-file: {e}")))?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

/// Returns the request for the flags that were given.
fn request(matches: &Matches) -> Result<Value, Failure> {
    let mut body = json!({});
    for (flag, field) in [
        ("email", "Email"),
        ("ca", "CA"),
        ("dns-hook", "DNSHook"),
        ("eab-key-id", "EABKeyID"),
        ("nodes", "NodeConstraints"),
        ("trusted-proxies", "TrustedProxies"),
    ] {
        if let Some(text) = matches.text(flag) {
            body[field] = text.into();
        }
    }
    if let Some(path) = matches.text("ca-root") {
        body["Root"] = if path.is_empty() { String::new() } else { pem(path).map_err(Failure::new)? }.into();
    }
    match (matches.text_or_empty("eab-key-id").is_empty(), matches.text("eab-key-file")) {
        (true, None) => {}
        (false, Some(path)) => body["EABKey"] = read_key(path)?.into(),
        _ => return Err(Failure::new("external account binding needs both --eab-key-id and --eab-key-file")),
    }
    if let Some(is_on) = matches.switch("read-traefik") {
        body["ReadTraefik"] = is_on.into();
    }
    if body.as_object().is_some_and(serde_json::Map::is_empty) {
        return Err(Failure::new("nothing to set: to get certificates from Let's Encrypt, use --email ADDRESS"));
    }
    Ok(body)
}

async fn set(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let request = request(matches)?;
    let status = call(app, "POST", Some(&request)).await?;
    print(&summary(&request, &status))?;
    Ok(0)
}

async fn renew(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (is_all, hosts) = (matches.on("all"), matches.args());
    if is_all != hosts.is_empty() {
        return Err(Failure::new("renew certificates: give either host names or --all"));
    }
    let body = json!({"All": is_all, "Hosts": hosts.to_vec()});
    let status = app.unversioned().call("POST", "/skep/v1/entry/renew", Some(&body)).await?;
    print(&renewals(&status, hosts))?;
    Ok(0)
}

/// Describes the effect of a renewal on the given host names, or on all.
fn renewals(status: &Value, given: &[String]) -> String {
    let mut lines: Vec<String> = Vec::new();
    for host in list(status, "Hosts") {
        let name = text(&host["Host"]);
        if !given.is_empty() && !given.iter().any(|given| given.eq_ignore_ascii_case(name)) {
            continue;
        }
        lines.push(match (host["OwnCertificate"] == true, host["ExpiresAt"].is_null()) {
            (true, _) => format!("{name} keeps your own certificate: replace its secret yourself\n"),
            (false, true) => format!("{name} has no certificate yet\n"),
            (false, false) => match (text(&host["Error"]), text(&host["Wildcard"])) {
                ("", "") => format!("{name} gets a new certificate\n"),
                ("", wildcard) => format!("{name} gets the new certificate of {wildcard}\n"),
                (error, _) => format!("{name} gets a new certificate later: {error}\n"),
            },
        });
    }
    if lines.is_empty() {
        return "No service has a host name.\n".to_owned();
    }
    // A host name with several paths has one certificate.
    lines.dedup();
    lines.concat() + "skep entry ls shows the progress. The former certificates are not revoked.\n"
}

/// Describes what applies after a change.
fn summary(request: &Value, status: &Value) -> String {
    let mut out = match text(&status["CA"]) {
        "" => String::new(),
        authority => format!("Certificates come from {authority}.\n"),
    };
    if !request["EABKeyID"].is_null() {
        out += &match text(&status["EABKeyID"]) {
            "" => "New accounts are not bound to an external one.\n".to_owned(),
            id => format!("The account is bound to the key {id}: skep entry ls shows whether the authority accepts it.\n"),
        };
    }
    if !request["DNSHook"].is_null() {
        out += match status["DNSHook"] == true {
            true => "Wildcards get certificates through the DNS hook.\n",
            false => "Wildcards need certificates of your own.\n",
        };
    }
    if !request["ReadTraefik"].is_null() {
        out += match status["ReadTraefik"] == true {
            true => {
                "Services get the host names of Traefik's labels when they are created or updated: deploy existing ones again.\n"
            }
            false => {
                "Traefik's labels are ignored when services are created or updated. Until then, existing host names stay.\n"
            }
        };
    }
    if !request["TrustedProxies"].is_null() {
        let proxies: Vec<&str> = list(status, "TrustedProxies").iter().map(text).collect();
        out += &match proxies.as_slice() {
            [] => "No proxy is trusted.\n".to_owned(),
            proxies => format!("Trusted proxies: {}\n", proxies.join(", ")),
        };
    }
    if !request["NodeConstraints"].is_null() {
        let nodes: Vec<&str> = list(status, "Nodes").iter().map(|node| text(&node["Hostname"])).collect();
        out += &match list(status, "NodeConstraints") {
            [] => "All nodes accept requests for host names.\n".to_owned(),
            _ => format!(
                "Nodes that accept requests for host names: {}\nTo replace private keys that other nodes had: skep entry renew --all\n",
                nodes.join(", ")
            ),
        };
    }
    out
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the time until a moment, such as `58 days`. `None` if it has passed or is unknown.
fn until(at: &Value, now: i128) -> Option<String> {
    parse(text(at)).map(|at| at - now).filter(|left| *left > 0).map(|left| span(left).to_lowercase())
}

/// Returns the state of a host name's certificate.
fn certificate(host: &Value, has_authority: bool, now: i128) -> String {
    let is_own = host["OwnCertificate"] == true;
    if !host["ExpiresAt"].is_null() {
        let Some(left) = until(&host["ExpiresAt"], now) else { return "expired".to_owned() };
        return match until(&host["RenewsAt"], now) {
            _ if is_own => format!("own, expires in {left}"),
            Some(renewal) => format!("valid, renews in {renewal}"),
            None => format!("valid for {left}, is being renewed"),
        };
    }
    if is_own {
        "own, cannot be read".to_owned()
    } else if !has_authority || !text(&host["Error"]).is_empty() {
        "waits: see below".to_owned()
    } else {
        "requested".to_owned()
    }
}

fn list<'a>(status: &'a Value, key: &str) -> &'a [Value] {
    status[key].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the problems of the routes, each once.
fn warnings(status: &Value) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for warning in list(status, "Hosts").iter().flat_map(|host| list(host, "Warnings")).map(text) {
        if !all.iter().any(|known| known == warning) {
            all.push(warning.to_owned());
        }
    }
    all
}

/// Returns the problems of the routes of all services, one in each line.
pub(super) async fn all_warnings(app: &App) -> String {
    // The rest of the explanation does not depend on it.
    let status = call(app, "GET", None).await.unwrap_or_default();
    warnings(&status).into_iter().map(|line| line + "\n").collect()
}

/// Returns the names of the services that answer for a host name, which may be given as a URL.
pub(super) async fn services_of_host(app: &App, address: &str) -> Result<Vec<Value>, Failure> {
    let name = address.rsplit("://").next().and_then(|rest| rest.split(['/', ':']).next()).unwrap_or_default().to_lowercase();
    let Some((_, parent)) = name.split_once('.') else { return Ok(Vec::new()) };
    let status = call(app, "GET", None).await?;
    let own = list(&status, "Hosts").iter().filter(|host| host["Host"] == name || host["Host"] == format!("*.{parent}"));
    Ok(own.map(|host| host["Service"].clone()).collect())
}

/// Explains the problems of the routes, and what the certificates wait for.
fn problems(status: &Value, now: i128) -> Vec<String> {
    let (hosts, authority) = (list(status, "Hosts"), text(&status["CA"]));
    let mut notes = warnings(status);
    if authority.is_empty() && hosts.iter().any(|host| host["OwnCertificate"] != true) {
        let accept = "skep entry set --email ADDRESS";
        notes.push(format!("To get certificates from Let's Encrypt and accept its terms of service: {accept}"));
    }
    if !text(&status["Error"]).is_empty() {
        notes.push(format!("{authority}: {}", text(&status["Error"])));
    }
    for host in hosts.iter().filter(|host| !text(&host["Error"]).is_empty()) {
        let name = Some(text(&host["Wildcard"])).filter(|name| !name.is_empty()).unwrap_or(text(&host["Host"]));
        let error = text(&host["Error"]).trim_end_matches('.');
        // A period would become part of a link when it is copied.
        let end = if error.rsplit(' ').next().is_some_and(|word| word.contains("://")) { " " } else { ". " };
        let next = until(&host["NextAttempt"], now).map(|left| format!("Next attempt in {left}.")).unwrap_or_default();
        let note = format!("{name}: {error}{end}{next}").trim_end().to_owned();
        // A host name with several paths has one certificate.
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
    notes
}

/// Explains the problems of the routes and certificates of a service. Empty if it has no host name, or no problem.
pub(super) async fn problems_of(app: &App, service: &Value) -> String {
    let spec = &service["Spec"];
    let mut labels = spec["Labels"].as_object().into_iter().flat_map(|labels| labels.keys());
    if !labels.any(|key| key == hosts::HOST || key.to_ascii_lowercase().starts_with("traefik.")) {
        return String::new();
    }
    // The rest of the explanation does not depend on it.
    let Ok(mut status) = call(app, "GET", None).await else { return String::new() };
    if let Some(hosts) = status["Hosts"].as_array_mut() {
        hosts.retain(|host| host["Service"] == spec["Name"]);
        if hosts.is_empty() {
            return String::new();
        }
    }
    problems(&status, now()).into_iter().map(|line| line + "\n").collect()
}

/// Formats the host names with explanations of all problems.
fn table(status: &Value, now: i128) -> String {
    let (hosts, nodes) = (list(status, "Hosts"), list(status, "Nodes"));
    if hosts.is_empty() {
        let add = "skep service update --label-add skep.host=app.example.com SERVICE";
        return format!("No service has a host name. To add one: {add}\n");
    }
    let has_authority = !text(&status["CA"]).is_empty();
    let ready = nodes.iter().filter(|node| text(&node["Error"]).is_empty()).count();
    let mut rows = "HOST\tSERVICE\tTASKS\tCERTIFICATE\tNODES\n".to_owned();
    for host in hosts {
        let path = Some(text(&host["Path"])).filter(|path| *path != "/").unwrap_or_default();
        let state = certificate(host, has_authority, now);
        let (name, service, tasks) = (text(&host["Host"]), text(&host["Service"]), &host["Tasks"]);
        let target = host["RedirectsTo"].as_str().map(|target| format!(" -> {target}")).unwrap_or_default();
        rows += &format!("{name}{path}{target}\t{service}\t{tasks}\t{state}\t{ready} of {}\n", nodes.len());
    }
    let mut notes = problems(status, now);
    let constraints: Vec<&str> = list(status, "NodeConstraints").iter().map(text).collect();
    if !constraints.is_empty() {
        let who = if nodes.is_empty() { "No node accepts requests: none has" } else { "Requests are accepted by nodes with" };
        notes.push(format!("{who} {}", constraints.join(", ")));
    }
    let failed = nodes.iter().filter(|node| !text(&node["Error"]).is_empty());
    notes.extend(failed.map(|node| format!("{}: {}", text(&node["Hostname"]), text(&node["Error"]))));
    let mut out = columns(&rows);
    if !notes.is_empty() {
        out += &format!("\n{}\n", notes.join("\n"));
    }
    out
}

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let format = matches.text("format").unwrap_or("table");
    if !matches!(format, "table" | "json") {
        return Err(Failure::new(format!("invalid --format {format:?}: must be table or json")));
    }
    let status = call(app, "GET", None).await?;
    print(&if format == "json" { format!("{status}\n") } else { table(&status, now()) })?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::commands::tests::read;

    const DAY: i128 = 24 * 3600 * 1_000_000_000;

    fn host(name: &str, expires: Option<&str>, renews: Option<&str>, error: &str) -> Value {
        json!({
            "Host": name, "Path": "/", "Service": "web", "Tasks": 3, "OwnCertificate": false, "ExpiresAt": expires,
            "RenewsAt": renews, "Error": error, "NextAttempt": if error.is_empty() { None } else { Some("1970-01-11T00:04:00Z") },
        })
    }

    #[test]
    fn redirects_and_warnings_are_listed() {
        let mut www = host("www.a.test", None, None, "");
        (www["RedirectsTo"], www["Warnings"]) = ("a.test".into(), json!(["web: a warning"]));
        let listed = table(&json!({"CA": "https://ca.test", "Hosts": [www.clone(), www], "Nodes": []}), 0);
        assert!(listed.contains("\nwww.a.test -> a.test   web") && listed.ends_with("0 of 0\n\nweb: a warning\n"), "{listed}");
    }

    #[test]
    fn flags_become_a_request_without_the_others() {
        let request = |line: &str| request(&read(&format!("entry set {line}")));
        assert_eq!(request("--email a@b.c").unwrap(), json!({"Email": "a@b.c"}));
        assert_eq!(request("--ca= --ca-root=").unwrap(), json!({"CA": "", "Root": ""}));
        assert_eq!(request("--read-traefik --dns-hook=").unwrap(), json!({"DNSHook": "", "ReadTraefik": true}));
        assert_eq!(request("--read-traefik=false").unwrap(), json!({"ReadTraefik": false}));
        let off = summary(&json!({"ReadTraefik": false}), &json!({"CA": "", "ReadTraefik": false}));
        assert!(off.starts_with("Traefik's labels are ignored"), "{off}");
        assert_eq!(request("--trusted-proxies 10.0.0.0/8").unwrap(), json!({"TrustedProxies": "10.0.0.0/8"}));
        assert!(request("").unwrap_err().message.contains("use --email ADDRESS"));
    }

    #[test]
    fn binding_key_comes_from_a_file_and_needs_its_id() {
        let request = |line: &str| request(&read(&format!("entry set {line}")));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "c2VjcmV0\r\n").unwrap();
        let flag = format!("--eab-key-file {}", file.path().display());
        assert_eq!(request(&format!("--eab-key-id k1 {flag}")).unwrap(), json!({"EABKeyID": "k1", "EABKey": "c2VjcmV0"}));
        assert_eq!(request("--eab-key-id=").unwrap(), json!({"EABKeyID": ""}));
        for line in ["--eab-key-id k1", &flag] {
            assert!(request(line).unwrap_err().message.contains("needs both"), "{line}");
        }
        assert!(!request("--eab-key-id k1 --eab-key-file c2VjcmV0").unwrap_err().message.contains("c2VjcmV0"));
    }

    #[test]
    fn error_of_a_wildcard_appears_once_and_its_link_can_be_copied() {
        let error = "visit https://ca/unpause?jwt=a.b";
        let mut covered = host("pr1.w.test", None, None, error);
        covered["Wildcard"] = "*.w.test".into();
        let status = json!({"CA": "https://ca/dir", "Hosts": [host("*.w.test", None, None, error), covered]});
        assert_eq!(problems(&status, 10 * DAY), [format!("*.w.test: {error} Next attempt in 4 minutes.")]);
    }

    #[test]
    fn settings_are_confirmed() {
        let status = json!({"CA": "https://ca/dir", "TrustedProxies": ["10.0.0.0/8", "192.0.2.7/32"]});
        let request = json!({"TrustedProxies": "10.0.0.0/8,192.0.2.7"});
        let shown = summary(&request, &status);
        assert_eq!(shown, "Certificates come from https://ca/dir.\nTrusted proxies: 10.0.0.0/8, 192.0.2.7/32\n");
        assert_eq!(summary(&request, &json!({"CA": "", "TrustedProxies": []})), "No proxy is trusted.\n");
    }

    #[test]
    fn host_names_are_listed_with_what_their_certificates_wait_for() {
        let dns = "DNS gives 203.0.113.9, which is no node of this swarm. Point it to 198.51.100.1";
        let status = json!({
            "CA": "https://ca/dir", "Error": "", "Hosts": [
                host("a.example.com", Some("1970-03-11T00:00:00Z"), Some("1970-02-10T00:00:00Z"), ""),
                host("b.example.com", None, None, dns),
                host("c.example.com", None, None, ""),
            ],
            "Nodes": [{"Hostname": "n1", "Error": ""}, {"Hostname": "n2", "Error": "port 443 is in use by nginx (pid 812)"}],
        });
        let shown = table(&status, 10 * DAY);
        let lines: Vec<&str> = shown.lines().collect();
        assert!(
            lines[0].starts_with("HOST") && lines[1].contains("valid, renews in 4 weeks") && lines[1].ends_with("1 of 2"),
            "{shown}"
        );
        assert!(lines[2].contains("waits: see below") && lines[3].contains("requested"), "{shown}");
        assert_eq!(lines[5], format!("b.example.com: {dns}. Next attempt in 4 minutes."));
        assert_eq!(lines[6], "n2: port 443 is in use by nginx (pid 812)");
    }

    #[test]
    fn selected_nodes_and_renewals_are_described() {
        let mut own = host("own.test", Some("1970-03-11T00:00:00Z"), None, "");
        own["OwnCertificate"] = true.into();
        let valid = host("a.test", Some("1970-03-11T00:00:00Z"), None, "");
        let hosts = vec![valid.clone(), valid, host("new.test", None, None, ""), own];
        let status = json!({"CA": "https://ca/dir", "Hosts": hosts, "NodeConstraints": ["node.role==manager"], "Nodes": []});
        assert!(table(&status, 0).ends_with("No node accepts requests: none has node.role==manager\n"));
        let all = renewals(&status, &[]);
        assert!(all.starts_with("a.test gets a new certificate\nnew.test has no certificate yet\nown.test keeps"), "{all}");
        assert!(renewals(&status, &["A.test".to_owned()]).starts_with("a.test gets a new certificate\nskep entry ls"));
    }

    #[test]
    fn user_is_asked_to_choose_an_authority() {
        let status = |host: Value| json!({"CA": "", "Error": "", "Hosts": [host], "Nodes": []});
        assert!(table(&status(host("a.b", None, None, "")), 0).contains("skep entry set --email ADDRESS"));
        let mut own = host("a.b", Some("1970-01-11T00:00:00Z"), None, "");
        own["OwnCertificate"] = true.into();
        let shown = table(&status(own), 0);
        assert!(shown.contains("own, expires in 10 days") && !shown.contains("entry set"), "{shown}");
        assert!(table(&json!({"Hosts": []}), 0).contains("--label-add skep.host="));
    }
}
