//! `entry`: the host names of services, and the certificates that the swarm requests for them.

mod way_in;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;

use serde::de::DeserializeOwned;
use serde_json::Value;
use skep_own_api::entry::{EntrySettings, EntryView, HostView, RenewalBody};
use skep_units::date::{parse, span};

use super::entry_logs;
use super::swarm::pem;
use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::grammar::{Arity, Command, Matches};
use crate::options::read_text;
use crate::output::table::columns;
use crate::output::{print, time::now};

const SET: &str = "
    --address-hook string URL that gets the addresses of the nodes that work, for DNS or a cloud's floating address (\"\" for none)
    --ca string Address of another certificate authority's ACME directory (\"\" for Let's Encrypt)
    --ca-root pem-file Root certificate for the connection to this authority (\"\" for those that this host trusts)
    --dns-hook string Address of a server that changes DNS records, for certificates of wildcards (\"\" for none)
    --eab-key-file string File with the key for external account binding (- for standard input)
    --eab-key-id string ID of this key, from the certificate authority (\"\" for none)
    --email string Address to which the authority may write (\"\" for none)
    --floating-address string Free address in the nodes' subnet, which a node that works takes (\"\" for none)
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
            "entry set --floating-address 192.168.1.50",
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

/// Returns the state of the host names, after a change of the settings if there is one.
async fn call<T: DeserializeOwned>(app: &App, change: Option<&EntrySettings>) -> Result<T, Failure> {
    let (client, path) = (app.unversioned(), "/skep/v1/entry");
    let response = match change {
        Some(change) => client.post_as(path, change).await,
        None => client.get_as(path).await,
    };
    response.map_err(|e| match e {
        ClientError::Refused { status: 404, .. } => {
            Failure::new("this daemon does not support host names of services: use a manager with Skep")
        }
        e => e.into(),
    })
}

/// Reads the key for external account binding. It is no argument, because all users of a host can read those.
fn read_key(path: &str) -> Result<String, Failure> {
    let read = match path {
        "-" => read_text(std::io::stdin().take(MAX_KEY_FILE)),
        _ => File::open(path).and_then(|file| read_text(file.take(MAX_KEY_FILE))),
    };
    // The error does not repeat the path: it may be the key, given by mistake.
    let text = read.map_err(|e| Failure::new(format!("read the file of --eab-key-file: {e}")))?;
    Ok(text.trim().to_owned())
}

/// Returns the request for the flags that were given.
fn request(matches: &Matches) -> Result<EntrySettings, Failure> {
    let given = |flag| matches.text(flag).map(str::to_owned);
    let mut body = EntrySettings {
        email: given("email"),
        ca: given("ca"),
        dns_hook: given("dns-hook"),
        eab_key_id: given("eab-key-id"),
        node_constraints: given("nodes"),
        trusted_proxies: given("trusted-proxies"),
        floating_address: given("floating-address"),
        address_hook: given("address-hook"),
        read_traefik: matches.switch("read-traefik"),
        ..EntrySettings::default()
    };
    if let Some(path) = matches.text("ca-root") {
        body.root = Some(if path.is_empty() { String::new() } else { pem(path).map_err(Failure::new)? });
    }
    match (matches.text_or_empty("eab-key-id").is_empty(), matches.text("eab-key-file")) {
        (true, None) => {}
        (false, Some(path)) => body.eab_key = Some(read_key(path)?),
        _ => return Err(Failure::new("external account binding needs both --eab-key-id and --eab-key-file")),
    }
    if body == EntrySettings::default() {
        return Err(Failure::new("nothing to set: to get certificates from Let's Encrypt, use --email ADDRESS"));
    }
    Ok(body)
}

async fn set(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let request = request(matches)?;
    if request.floating_address.is_some() || request.address_hook.is_some() {
        return way_in::change(app, &request).await;
    }
    let status = call(app, Some(&request)).await?;
    print(&summary(&request, &status))?;
    Ok(0)
}

async fn renew(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (is_all, hosts) = (matches.on("all"), matches.args());
    if is_all != hosts.is_empty() {
        return Err(Failure::new("renew certificates: give either host names or --all"));
    }
    let body = RenewalBody { all: is_all, hosts: hosts.to_vec() };
    let status = app.unversioned().post_as("/skep/v1/entry/renew", &body).await?;
    print(&renewals(&status, hosts))?;
    Ok(0)
}

/// Describes the effect of a renewal on the given host names, or on all.
fn renewals(status: &EntryView, given: &[String]) -> String {
    let mut lines: Vec<String> = Vec::new();
    for host in &status.hosts {
        let name = host.host.as_str();
        if !given.is_empty() && !given.iter().any(|given| given.eq_ignore_ascii_case(name)) {
            continue;
        }
        lines.push(match (host.own_certificate, host.expires_at.is_none()) {
            (true, _) => format!("{name} keeps your own certificate: replace its secret yourself\n"),
            (false, true) => format!("{name} has no certificate yet\n"),
            (false, false) => match (host.error.as_str(), host.wildcard.as_str()) {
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
fn summary(request: &EntrySettings, status: &EntryView) -> String {
    let mut out = match status.ca.as_str() {
        "" => String::new(),
        authority => format!("Certificates come from {authority}.\n"),
    };
    if request.eab_key_id.is_some() {
        out += &match status.eab_key_id.as_str() {
            "" => "New accounts are not bound to an external one.\n".to_owned(),
            id => format!("The account is bound to the key {id}: skep entry ls shows whether the authority accepts it.\n"),
        };
    }
    if request.dns_hook.is_some() {
        out += match status.dns_hook {
            true => "Wildcards get certificates through the DNS hook.\n",
            false => "Wildcards need certificates of your own.\n",
        };
    }
    if request.read_traefik.is_some() {
        out += match status.read_traefik {
            true => {
                "Services get the host names of Traefik's labels when they are created or updated: deploy existing ones again.\n"
            }
            false => {
                "Traefik's labels are ignored when services are created or updated. Until then, existing host names stay.\n"
            }
        };
    }
    if request.trusted_proxies.is_some() {
        let proxies = &status.trusted_proxies;
        out += &match proxies.as_slice() {
            [] => "No proxy is trusted.\n".to_owned(),
            proxies => format!("Trusted proxies: {}\n", proxies.join(", ")),
        };
    }
    if request.node_constraints.is_some() {
        let nodes: Vec<&str> = status.nodes.iter().map(|node| node.hostname.as_str()).collect();
        out += &match status.node_constraints.as_slice() {
            [] => "All nodes accept requests for host names.\n".to_owned(),
            _ => format!(
                "Nodes that accept requests for host names: {}\nTo replace private keys that other nodes had: skep entry renew --all\n",
                nodes.join(", ")
            ),
        };
    }
    out
}

/// Returns the time until a moment, such as `58 days`. `None` if it has passed or is unknown.
fn until(at: Option<&str>, now: i128) -> Option<String> {
    parse(at?).map(|at| at - now).filter(|left| *left > 0).map(|left| span(left).to_lowercase())
}

/// Returns the state of a host name's certificate.
fn certificate(host: &HostView, has_authority: bool, now: i128) -> String {
    let is_own = host.own_certificate;
    if host.expires_at.is_some() {
        let Some(left) = until(host.expires_at.as_deref(), now) else { return "expired".to_owned() };
        return match until(host.renews_at.as_deref(), now) {
            _ if is_own => format!("own, expires in {left}"),
            Some(renewal) => format!("valid, renews in {renewal}"),
            None => format!("valid for {left}, is being renewed"),
        };
    }
    if is_own {
        "own, cannot be read".to_owned()
    } else if !has_authority || !host.error.is_empty() {
        "waits: see below".to_owned()
    } else {
        "requested".to_owned()
    }
}

/// Returns the problems of the routes, each once.
fn warnings(status: &EntryView) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for warning in status.hosts.iter().flat_map(|host| &host.warnings) {
        if !all.contains(warning) {
            all.push(warning.to_owned());
        }
    }
    all
}

/// Returns the problems of the routes and certificates of all services, one in each line, and the advice if no authority is set.
pub(super) async fn all_warnings(app: &App) -> (String, Option<String>) {
    // The rest of the explanation does not depend on it.
    let status = call::<EntryView>(app, None).await.unwrap_or_default();
    let plain: BTreeSet<String> =
        status.hosts.iter().filter(|host| host.expires_at.is_none()).map(|host| host.host.clone()).collect();
    let advice = match missing_authority(&status) {
        Some(next_step) if !plain.is_empty() => {
            let names = skep_explain::listed(&Vec::from_iter(plain));
            Some(format!("Host names without a certificate, and so without HTTPS: {names}. {next_step}"))
        }
        _ => None,
    };
    (faults(&status, now()).into_iter().map(|line| line + "\n").collect(), advice)
}

/// Returns the names of the services that answer for a host name, which may be given as a URL.
pub(super) async fn services_of_host(app: &App, address: &str) -> Result<Vec<String>, Failure> {
    let name = address.rsplit("://").next().and_then(|rest| rest.split(['/', ':']).next()).unwrap_or_default().to_lowercase();
    let Some((_, parent)) = name.split_once('.') else { return Ok(Vec::new()) };
    let status = call::<EntryView>(app, None).await?;
    let own = status.hosts.iter().filter(|host| host.host == name || host.host == format!("*.{parent}"));
    Ok(own.map(|host| host.service.clone()).collect())
}

/// Explains the problems of the routes, and what the certificates wait for.
fn problems(status: &EntryView, now: i128) -> Vec<String> {
    faults(status, now).into_iter().chain(missing_authority(status)).collect()
}

/// Returns the problems of the routes, the floating address and the certificates.
fn faults(status: &EntryView, now: i128) -> Vec<String> {
    warnings(status).into_iter().chain(way_in::problem(status)).chain(certificate_errors(status, now)).collect()
}

/// Returns the next step if a host name needs a certificate, and no authority is set.
fn missing_authority(status: &EntryView) -> Option<String> {
    let is_missing = status.ca.is_empty() && status.hosts.iter().any(|host| !host.own_certificate);
    let advice = "To get certificates from Let's Encrypt and accept its terms of service: skep entry set --email ADDRESS";
    is_missing.then(|| advice.to_owned())
}

/// Returns the errors of the authority and of the last orders.
fn certificate_errors(status: &EntryView, now: i128) -> Vec<String> {
    let mut notes = Vec::new();
    if !status.error.is_empty() {
        notes.push(format!("{}: {}", status.ca, status.error));
    }
    for host in status.hosts.iter().filter(|host| !host.error.is_empty()) {
        let name = Some(host.wildcard.as_str()).filter(|name| !name.is_empty()).unwrap_or(host.host.as_str());
        let error = host.error.trim_end_matches('.');
        // A period would become part of a link when it is copied.
        let end = if error.rsplit(' ').next().is_some_and(|word| word.contains("://")) { " " } else { ". " };
        let next = until(host.next_attempt.as_deref(), now).map(|left| format!("Next attempt in {left}.")).unwrap_or_default();
        let note = format!("{name}: {error}{end}{next}").trim_end().to_owned();
        // A host name with several paths has one certificate.
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
    notes
}

/// Explains the problems of the routes and certificates of a service. Empty if it has no host name, or no problem.
pub(super) async fn problems_of(app: &App, service: &str) -> String {
    // The rest of the explanation does not depend on it.
    let Ok(mut status) = call::<EntryView>(app, None).await else { return String::new() };
    status.hosts.retain(|host| host.service == service);
    if status.hosts.is_empty() {
        return String::new();
    }
    problems(&status, now()).into_iter().map(|line| line + "\n").collect()
}

/// Formats the host names with explanations of all problems.
fn table(status: &EntryView, now: i128) -> String {
    let (hosts, nodes) = (&status.hosts, &status.nodes);
    if hosts.is_empty() {
        let add = "skep service update --label-add skep.host=app.example.com SERVICE";
        let notes: String = way_in::state(status).into_iter().chain(way_in::problem(status)).map(|note| note + "\n").collect();
        return format!("No service has a host name. To add one: {add}\n{notes}");
    }
    let has_authority = !status.ca.is_empty();
    let ready = nodes.iter().filter(|node| node.error.is_empty()).count();
    let mut rows = "HOST\tSERVICE\tTASKS\tCERTIFICATE\tNODES\n".to_owned();
    for host in hosts {
        let path = Some(host.path.as_str()).filter(|path| *path != "/").unwrap_or_default();
        let state = certificate(host, has_authority, now);
        let name = host.host.as_str();
        let service = host.service.as_str();
        let tasks = &host.tasks;
        let target = host.redirects_to.as_ref().map(|target| format!(" -> {target}")).unwrap_or_default();
        rows += &format!("{name}{path}{target}\t{service}\t{tasks}\t{state}\t{ready} of {}\n", nodes.len());
    }
    let mut notes = problems(status, now);
    notes.extend(way_in::state(status));
    let constraints = &status.node_constraints;
    if !constraints.is_empty() {
        let who = if nodes.is_empty() { "No node accepts requests: none has" } else { "Requests are accepted by nodes with" };
        notes.push(format!("{who} {}", constraints.join(", ")));
    }
    let failed = nodes.iter().filter(|node| !node.error.is_empty());
    notes.extend(failed.map(|node| format!("{}: {}", node.hostname, node.error)));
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
    let out = match format {
        // Fields of a newer daemon are printed, too.
        "json" => format!("{}\n", call::<Value>(app, None).await?),
        _ => table(&call(app, None).await?, now()),
    };
    print(&out)?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::tests::{read, sample};

    const DAY: i128 = 24 * 3600 * 1_000_000_000;

    fn table(status: &Value, now: i128) -> String {
        super::table(&sample(status), now)
    }

    fn summary(request: &Value, status: &Value) -> String {
        super::summary(&sample(request), &sample(status))
    }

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
        let request = |line: &str| request(&read(&format!("entry set {line}"))).map(|body| json!(body));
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
        let request = |line: &str| request(&read(&format!("entry set {line}"))).map(|body| json!(body));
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
        assert_eq!(problems(&sample(&status), 10 * DAY), [format!("*.w.test: {error} Next attempt in 4 minutes.")]);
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
        let dns = "DNS gives 203.0.113.9, which is not a node of this swarm. Point it to 198.51.100.1";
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
        let all = renewals(&sample(&status), &[]);
        assert!(all.starts_with("a.test gets a new certificate\nnew.test has no certificate yet\nown.test keeps"), "{all}");
        assert!(renewals(&sample(&status), &["A.test".to_owned()]).starts_with("a.test gets a new certificate\nskep entry ls"));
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
