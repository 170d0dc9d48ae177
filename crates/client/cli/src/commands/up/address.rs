//! The addresses of a stack's services. `up` requests each of them once, on the manager.

use std::collections::BTreeSet;

use futures_util::stream::{StreamExt, iter};
use serde_json::Value;
use skep_options::hosts;
use skep_own_api::entry::{CheckBody, CheckResult, EntryView};
use skep_types::answers::Answer;

use super::text;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, query};
use crate::commands::stack::plan::NAMESPACE;
use crate::options::filter;
use crate::output::warn;

/// Max requests for an address that does not answer. The nodes learn within a moment where a new service runs.
const ATTEMPTS: usize = 5;
/// The same for an application that is starting. With `PAUSE`, these are the two minutes that an update has.
const ATTEMPTS_AT_START: usize = 120;
/// Max requests at the same time. Over SSH, each is a connection of its own.
const PARALLEL: usize = 8;
/// Time between two requests for an address.
const PAUSE: std::time::Duration = std::time::Duration::from_secs(1);

/// An address at which a service answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceAddress {
    pub(crate) service: String,
    pub(crate) url: String,
    /// The host name, if the address has one.
    host: Option<String>,
    /// The service keeps running, and has no port at which it cannot be requested. So it is of no use if all its addresses refuse.
    must_listen: bool,
}

/// The result of a request.
#[derive(Debug, PartialEq)]
pub(super) struct CheckedAddress {
    address: ServiceAddress,
    /// Empty if the manager cannot request addresses, or if there is nothing to request.
    response: CheckResult,
}

/// Returns the addresses of services: their host names, and their published ports at a node with the address `node`.
pub(crate) fn addresses(services: &[Value], node: &str) -> Vec<ServiceAddress> {
    let node = if node.contains(':') { format!("[{node}]") } else { node.to_owned() };
    let mut all = Vec::new();
    for service in services {
        let name = text(&service["Spec"]["Name"]);
        let hosts = text(&service["Spec"]["Labels"][hosts::HOST]);
        let ports = || service["Endpoint"]["Ports"].as_array().into_iter().flatten();
        let is_job = ["ReplicatedJob", "GlobalJob"].iter().any(|mode| !service["Spec"]["Mode"][mode].is_null());
        let must_listen = !is_job && ports().all(|port| port["PublishMode"] != "host" && port["HostIP"].is_null());
        for host in hosts.split(',').map(str::trim).filter(|host| !host.is_empty()) {
            let url = format!("https://{}", host.trim_end_matches('/'));
            let host = host.split('/').next().map(str::to_owned);
            all.push(ServiceAddress { service: name.to_owned(), url, host, must_listen: false });
        }
        for port in ports() {
            let published = port["PublishedPort"].as_u64().unwrap_or(0);
            let is_loopback = text(&port["HostIP"]).parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
            if published == 0 || port["PublishMode"] == "host" || is_loopback {
                continue;
            }
            let protocol = text(&port["Protocol"]);
            let url = match (protocol, published) {
                ("tcp", 80) => format!("http://{node}"),
                ("tcp", 443) => format!("https://{node}"),
                ("tcp", _) => format!("http://{node}:{published}"),
                _ => format!("{protocol}://{node}:{published}"),
            };
            all.push(ServiceAddress { service: name.to_owned(), url, host: None, must_listen });
        }
    }
    all
}

/// Returns the services of a stack.
pub(crate) async fn services(client: &Client, stack: &str) -> Result<Vec<Value>, Failure> {
    let filters = filter("label", &[&format!("{NAMESPACE}={stack}")]);
    let services = client.call("GET", &query("/services", &[("filters", &filters)]), None).await?;
    Ok(services.as_array().cloned().unwrap_or_default())
}

/// Gives services the label `skep.host` with the host names that the managers have found in their labels for Traefik.
pub(crate) async fn add_traefik_hosts(app: &App, services: &mut [Value]) {
    let uses_traefik = |service: &&mut Value| {
        let labels = &service["Spec"]["Labels"];
        let mut keys = labels.as_object().into_iter().flatten().map(|(key, _)| key.to_ascii_lowercase());
        labels[hosts::HOST].is_null() && keys.any(|key| key.starts_with("traefik."))
    };
    let services: Vec<&mut Value> = services.iter_mut().filter(uses_traefik).collect();
    if services.is_empty() {
        return;
    }
    // Docker has no host names.
    let Ok(entry) = app.unversioned().get_as::<EntryView>("/skep/v1/entry").await else { return };
    for service in services {
        let own = entry.hosts.iter().filter(|host| host.service == service["Spec"]["Name"]);
        let hosts: Vec<String> = own.map(|host| format!("{}{}", host.host, host.path)).collect();
        if !hosts.is_empty() {
            service["Spec"]["Labels"][hosts::HOST] = hosts.join(",").into();
        }
    }
}

/// Returns the services whose errors fail the command. As for the checks of the managers, `failure_action` turns this off.
pub(super) fn judged(services: &[Value], deployed: &BTreeSet<String>) -> BTreeSet<String> {
    let specs = || services.iter().map(|service| &service["Spec"]).filter(|spec| deployed.contains(text(&spec["Name"])));
    if specs().any(|spec| matches!(text(&spec["UpdateConfig"]["FailureAction"]), "continue" | "pause")) {
        return BTreeSet::new();
    }
    specs().filter(|spec| spec["Mode"]["Replicated"]["Replicas"] != 0).map(|spec| text(&spec["Name"]).to_owned()).collect()
}

/// Requests all addresses, several at a time. Those of `starting` services get the time of a first start.
pub(super) async fn check_all(app: &App, addresses: Vec<ServiceAddress>, starting: &BTreeSet<String>) -> Vec<CheckedAddress> {
    let check = |address: ServiceAddress| async move {
        let response = check(app, &address.url, starting.contains(&address.service)).await;
        CheckedAddress { address, response }
    };
    iter(addresses).map(check).buffered(PARALLEL).collect().await
}

/// Returns the `judged` services that refuse connections at all their addresses. One such port among others is common, as for a debugger.
fn closed_services(all: &[CheckedAddress], judged: &BTreeSet<String>) -> BTreeSet<String> {
    let is_closed = |one: &CheckedAddress| one.address.must_listen && one.response.is_refused;
    let mut closed: BTreeSet<String> =
        all.iter().map(|one| &one.address.service).filter(|name| judged.contains(*name)).cloned().collect();
    for one in all.iter().filter(|one| !is_closed(one)) {
        closed.remove(&one.address.service);
    }
    closed
}

/// Gives closed services the time of a start. Without a health check, a task counts as running before its program listens.
pub(super) async fn await_ports(app: &App, all: &mut [CheckedAddress], judged: &BTreeSet<String>) {
    for service in closed_services(all, judged) {
        warn(&format!("Waiting until {service} accepts connections"));
    }
    for _ in ATTEMPTS..ATTEMPTS_AT_START {
        let closed = closed_services(all, judged);
        if closed.is_empty() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
        for one in all.iter_mut().filter(|one| closed.contains(&one.address.service)) {
            if !request(app, &one.address.url).await.is_refused {
                one.response = check(app, &one.address.url, true).await;
            }
        }
    }
}

/// Describes the failures of the `judged` services.
pub(super) fn errors(all: &[CheckedAddress], judged: &BTreeSet<String>) -> Vec<String> {
    let closed = closed_services(all, judged).into_iter().map(|service| {
        format!(
            "{service} is deployed, but refuses connections at all its published ports. Its program must listen on 0.0.0.0, at the \
             port after the colon in ports"
        )
    });
    all.iter().filter_map(|one| one.error(judged)).chain(closed).collect()
}

async fn request(app: &App, url: &str) -> CheckResult {
    match app.unversioned().post_as("/skep/v1/entry/check", &CheckBody { url: url.to_owned() }).await {
        Ok(response) => response,
        // Docker cannot do it.
        Err(ClientError::Refused { status: 404 | 501, .. }) => CheckResult::default(),
        Err(e) => CheckResult { error: Some(Failure::from(e).message), ..CheckResult::default() },
    }
}

async fn check(app: &App, url: &str, is_starting: bool) -> CheckResult {
    // Other protocols have no requests, and a wildcard stands for many names.
    if !url.starts_with("http") || url.contains('*') {
        return CheckResult::default();
    }
    let mut response = request(app, url).await;
    for attempt in 1..ATTEMPTS_AT_START {
        let is_awaited = is_starting && response.status.map(Answer::Status).is_some_and(Answer::is_of_start);
        if !has_failed(&response) || (attempt >= ATTEMPTS && !is_awaited) {
            break;
        }
        tokio::time::sleep(PAUSE).await;
        response = request(app, url).await;
    }
    response
}

/// Returns the status if it is an error of the server.
fn bad_status(response: &CheckResult) -> Option<u16> {
    response.status.filter(|status| !Answer::Status(*status).is_good())
}

/// True if the service itself may have a problem. One that does not use HTTP, or waits for its certificate, has none.
fn has_failed(response: &CheckResult) -> bool {
    bad_status(response).is_some() || response.problem.as_deref() == Some("connection")
}

impl CheckedAddress {
    pub(super) fn into_view(self) -> skep_own_api::plan::AddressView {
        skep_own_api::plan::AddressView { service: self.address.service, url: self.address.url, response: self.response }
    }

    /// Returns `SERVICE: URL   RESULT`.
    fn line(&self, width: usize) -> String {
        let response = &self.response;
        let result = match (response.status, &response.error) {
            (Some(status), _) => format!("{status} in {} ms", response.duration),
            (None, Some(_)) if response.problem.as_deref() == Some("protocol") => "open, but not with HTTP".to_owned(),
            (None, Some(error)) => format!("does not answer: {error}"),
            (None, None) => String::new(),
        };
        let start = format!("{}: {}", self.address.service, self.address.url);
        format!("{start:<width$}   {result}").trim_end().to_owned() + "\n"
    }

    /// Returns the service if its log may explain why the address does not work.
    pub(super) fn failed_service(&self) -> Option<&str> {
        has_failed(&self.response).then_some(self.address.service.as_str())
    }

    /// Describes an error status, if the address belongs to one of the `judged` services.
    fn error(&self, judged: &BTreeSet<String>) -> Option<String> {
        let ServiceAddress { service, url, .. } = &self.address;
        let status = bad_status(&self.response)?;
        judged.contains(service).then(|| format!("{service} is deployed, but {url} answers with status {status}"))
    }

    /// Returns the service if its host name has no certificate yet.
    pub(super) fn uncertified_service(&self) -> Option<&str> {
        (self.response.problem.as_deref() == Some("certificate")).then_some(self.address.service.as_str())
    }

    /// Returns the host name if DNS has no address for it.
    fn unknown_host(&self) -> Option<&str> {
        self.address.host.as_deref().filter(|_| self.response.dns_error.is_some())
    }

    /// True for a web server without a host name.
    fn needs_host(&self) -> bool {
        self.address.host.is_none() && self.response.status.is_some()
    }
}

/// Describes all addresses, and what the user can improve. `node` is the address of a node. The host names of a preview begin with
/// `prefix`.
pub(super) fn report(all: &[CheckedAddress], node: &str, prefix: Option<&str>) -> String {
    let length = |checked: &CheckedAddress| checked.address.service.chars().count() + 2 + checked.address.url.chars().count();
    let width = all.iter().map(length).max().unwrap_or(0);
    let mut out: String = all.iter().map(|checked| checked.line(width)).collect();
    let mut notes: Vec<String> = Vec::new();
    for host in all.iter().filter_map(CheckedAddress::unknown_host) {
        // One record serves all previews.
        let parent = prefix.and_then(|prefix| host.strip_prefix(prefix)?.strip_prefix('.'));
        let record = parent.map_or_else(|| host.to_owned(), |parent| format!("*.{parent}"));
        notes.push(format!("DNS has no address for {host}: add a record for {record} that points to {node}\n"));
    }
    let has_host = |name: &str| all.iter().any(|other| other.address.service == name && other.address.host.is_some());
    for checked in all.iter().filter(|checked| checked.needs_host() && !has_host(&checked.address.service)) {
        notes.push(format!("For HTTPS, add the label skep.host with a host name to {}\n", checked.address.service));
    }
    notes.dedup();
    out.extend(notes);
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(name: &str, hosts: &str, ports: &[(u64, &str, &str)]) -> Value {
        let port = |(published, protocol, mode): &(u64, &str, &str)| json!({"PublishedPort": published, "Protocol": protocol, "PublishMode": mode});
        let ports: Vec<Value> = ports.iter().map(port).collect();
        json!({"Spec": {"Name": name, "Labels": {"skep.host": hosts}}, "Endpoint": {"Ports": ports}})
    }

    fn urls(services: &[Value], node: &str) -> Vec<String> {
        addresses(services, node).into_iter().map(|address| address.url).collect()
    }

    #[test]
    fn addresses_are_host_names_and_ports_of_the_routing_mesh() {
        let ports = [(80, "tcp", "ingress"), (8080, "tcp", "ingress"), (53, "udp", "ingress"), (9, "tcp", "host")];
        let web = service("web", "a.test/, b.test/api", &ports);
        let expected = ["https://a.test", "https://b.test/api", "http://10.0.0.1", "http://10.0.0.1:8080", "udp://10.0.0.1:53"];
        assert_eq!(urls(std::slice::from_ref(&web), "10.0.0.1"), expected);
        assert!(urls(&[web], "fd00::1").contains(&"http://[fd00::1]:8080".to_owned()));
    }

    #[test]
    fn service_fails_only_if_all_its_ports_refuse() {
        let mut services = [
            service("closed", "", &[(1, "tcp", "ingress"), (2, "tcp", "ingress")]),
            service("debugger", "", &[(3, "tcp", "ingress"), (80, "tcp", "ingress")]),
            service("bound", "", &[(4, "tcp", "ingress")]),
            service("job", "", &[(5, "tcp", "ingress")]),
        ];
        services[2]["Endpoint"]["Ports"][0]["HostIP"] = json!("127.0.0.1");
        assert!(addresses(&services[2..3], "n").is_empty(), "no other computer reaches a loopback address");
        services[2]["Endpoint"]["Ports"][0]["HostIP"] = json!("10.0.0.1");
        services[3]["Spec"]["Mode"] = json!({"ReplicatedJob": {}});
        let checked = |address: ServiceAddress| {
            let response = CheckResult { is_refused: address.url != "http://n", ..CheckResult::default() };
            CheckedAddress { address, response }
        };
        let all: Vec<CheckedAddress> = addresses(&services, "n").into_iter().map(checked).collect();
        let found = errors(&all, &all.iter().map(|one| one.address.service.clone()).collect());
        assert!(matches!(&found[..], [one] if one.starts_with("closed is deployed, but refuses")), "{found:?}");
        assert!(errors(&all, &BTreeSet::new()).is_empty());
    }

    #[test]
    fn report_shows_the_responses_and_the_next_steps() {
        let services = [
            service("web", "pr-1.a.test", &[]),
            service("mail", "", &[(25, "tcp", "ingress"), (8025, "tcp", "ingress")]),
            service("api", "", &[(81, "tcp", "ingress")]),
        ];
        let responses = [
            json!({"Error": "no certificate yet", "Problem": "certificate", "DNSError": "not known"}),
            json!({"Error": "x", "Problem": "protocol"}),
            json!({"Status": 200, "Duration": 38}),
            json!({"Status": 502, "Duration": 3}),
        ];
        let all: Vec<CheckedAddress> = addresses(&services, "10.0.0.1")
            .into_iter()
            .zip(responses.iter().map(crate::commands::tests::sample))
            .map(|(address, response)| CheckedAddress { address, response })
            .collect();
        let expected = "\
web: https://pr-1.a.test     does not answer: no certificate yet
mail: http://10.0.0.1:25     open, but not with HTTP
mail: http://10.0.0.1:8025   200 in 38 ms
api: http://10.0.0.1:81      502 in 3 ms
DNS has no address for pr-1.a.test: add a record for *.a.test that points to 10.0.0.1
For HTTPS, add the label skep.host with a host name to mail
For HTTPS, add the label skep.host with a host name to api
";
        assert_eq!(report(&all, "10.0.0.1", Some("pr-1")), expected);
        assert!(report(&all, "10.0.0.1", None).contains("add a record for pr-1.a.test that"));
        assert_eq!(all.iter().filter_map(CheckedAddress::failed_service).collect::<Vec<_>>(), ["api"]);
        assert_eq!(all.iter().filter_map(CheckedAddress::uncertified_service).collect::<Vec<_>>(), ["web"]);

        let deployed = ["web", "mail", "api"].map(str::to_owned).into();
        let errors = |services: &[Value]| Vec::from_iter(all.iter().filter_map(|one| one.error(&judged(services, &deployed))));
        assert_eq!(errors(&services), ["api is deployed, but http://10.0.0.1:81 answers with status 502"]);
        let (mut stopped, mut unchecked) = (services.clone(), services);
        stopped[2]["Spec"]["Mode"] = json!({"Replicated": {"Replicas": 0}});
        unchecked[0]["Spec"]["UpdateConfig"] = json!({"FailureAction": "continue"});
        assert!(errors(&stopped).is_empty() && errors(&unchecked).is_empty());
    }
}
