//! Service labels for what happens to requests before a task gets them: `skep.host.allow` and others.

use std::net::IpAddr;
use std::time::Duration;

use skep_types::hosts::{ForwardAuth, HostPath, HostRules, IDENTITY_HEADERS};

use super::forward::{self, header_names};
use super::{HOST, wrong};
use skep_types::IpNet;
use skep_types::entry::{BackendProtocol, HostRedirect, LoggedRequests, PathMatch};
use skep_types::spec::Labels;

/// Service option: with the value `true`, tasks get the path without its start that belongs to the host name.
pub const STRIP: &str = "skep.host.strip";
/// Service option: with the value `true`, the requests of a client go to the same task.
pub const STICKY: &str = "skep.host.sticky";
/// Service option: time until a response begins.
pub const TIMEOUT: &str = "skep.host.timeout";
/// Service option: addresses of the clients that are permitted.
pub const ALLOW: &str = "skep.host.allow";
/// Service option: secret with the users and their passwords, or the address of a service that permits each request.
pub const AUTH: &str = "skep.host.auth";
/// Service option: headers in the answer of that service that the tasks get.
pub const AUTH_HEADERS: &str = "skep.host.auth.headers";
/// Service option: the host name to which all others of the service redirect.
pub const REDIRECT: &str = "skep.host.redirect";
/// Service option: config with a page that replaces the service.
pub const PAUSE: &str = "skep.host.pause";
/// Service option: requests that the entries log.
pub const LOG: &str = "skep.host.log";

/// Name that no config has. In object format 15, stored rules with a redirect or forward auth are paused with it. Without it, managers
/// would report that the meaning of the labels has changed.
pub const NO_CONFIG: &str = "/";

/// Time until a response begins, unless the user sets another one. Browsers stop waiting after a few minutes, and a request that
/// waits occupies a connection of the entry.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// Max number of address ranges. They are sent to every node with each host name, and compared with every request.
const MAX_RANGES: usize = 100;

/// Reads the rules of a service with these host names.
///
/// # Errors
/// Returns a text that names the first invalid option.
pub(super) fn read(labels: &Labels, names: &[HostPath], protocol: BackendProtocol) -> Result<HostRules, String> {
    let flag = |key: &str| match labels.get(key).map_or("false", String::as_str) {
        "true" => Ok(true),
        "false" => Ok(false),
        other => Err(wrong(key, other, "true or false")),
    };
    let strip = flag(STRIP)?;
    if strip && names.iter().all(|name| name.path == "/") {
        let example = &names[0].host;
        return Err(format!("label {STRIP}=true has no effect: no host name has a path, such as {example}/api"));
    }
    let timeout = timeout(labels, protocol)?;
    let log = match labels.get(LOG).map_or("errors", String::as_str) {
        "errors" => LoggedRequests::Errors,
        "all" => LoggedRequests::All,
        "off" => LoggedRequests::Off,
        other => return Err(wrong(LOG, other, "errors, all or off")),
    };
    let forward = read_forward(labels)?;
    Ok(HostRules {
        strip,
        sticky: flag(STICKY)?,
        timeout,
        allow: labels.get(ALLOW).map_or(Ok(Vec::new()), |text| read_ranges(text))?,
        auth: if forward.is_some() { None } else { read_file(labels, AUTH, "the name of a secret")? },
        pause: read_file(labels, PAUSE, "the name of a config")?,
        log,
        path_match: PathMatch::Segments,
        redirect: labels.get(REDIRECT).map(|target| read_redirect(target, names)).transpose()?,
        forward,
        claims_https: false,
    })
}

/// Reads the name of a secret or config.
pub(super) fn read_file(labels: &Labels, key: &str, expected: &str) -> Result<Option<String>, String> {
    match labels.get(key) {
        Some(name) if name.is_empty() => Err(wrong(key, "", expected)),
        name => Ok(name.cloned()),
    }
}

fn read_forward(labels: &Labels) -> Result<Option<ForwardAuth>, String> {
    let headers = labels.get(AUTH_HEADERS);
    // Names of secrets have no colon.
    let Some(address) = labels.get(AUTH).filter(|value| value.contains(':')) else {
        let error =
            || format!("label {AUTH_HEADERS} has no effect without an address such as {AUTH}=http://authelia:9091/path");
        return headers.map_or(Ok(None), |_| Err(error()));
    };
    // The value is left out, because it may contain a password.
    let forward = forward::parse(address).map_err(|why| format!("label {AUTH}: {why}"))?;
    let response_headers = match headers {
        Some(text) => header_names(text).map_err(|why| format!("label {AUTH_HEADERS}: {why}"))?,
        None => IDENTITY_HEADERS.map(str::to_owned).to_vec(),
    };
    Ok(Some(ForwardAuth { response_headers, trusts_proxies: true, ..forward }))
}

fn read_redirect(target: &str, names: &[HostPath]) -> Result<HostRedirect, String> {
    let host = target.trim().to_ascii_lowercase();
    if !names.iter().any(|name| name.host == host && !name.is_wildcard()) {
        let example = format!("{HOST}=example.com,www.example.com with {REDIRECT}=example.com");
        return Err(wrong(
            REDIRECT,
            target,
            &format!("the host name of this service to which its others lead, as in {example}"),
        ));
    }
    if names.iter().all(|name| name.host == host) {
        return Err(format!("label {REDIRECT}={target} has no effect: add the names that lead there to {HOST}"));
    }
    Ok(HostRedirect { host, is_permanent: true, to_https: false })
}

/// Reads the time limit for the beginning of a response.
pub(super) fn timeout(labels: &Labels, protocol: BackendProtocol) -> Result<Option<Duration>, String> {
    match crate::value(labels, TIMEOUT) {
        Some(text) => read_timeout(&text).ok_or_else(|| wrong(TIMEOUT, &text, "a duration such as 90s, or 0 for no limit")),
        None => Ok(default_timeout(protocol)),
    }
}

/// Returns the time limit for the beginning of a response, unless the user sets one.
pub(super) fn default_timeout(protocol: BackendProtocol) -> Option<Duration> {
    // A gRPC stream can begin with its first message, which may come much later.
    (protocol == BackendProtocol::Http).then_some(DEFAULT_TIMEOUT)
}

/// Reads a duration. `Some(None)` stands for no limit.
fn read_timeout(text: &str) -> Option<Option<Duration>> {
    match skep_units::duration::parse_positive(text).ok()? {
        Duration::ZERO => Some(None),
        // The time is sent in milliseconds, in which a shorter one would have no limit.
        time => (time >= Duration::from_millis(1)).then_some(Some(time)),
    }
}

fn read_ranges(text: &str) -> Result<Vec<IpNet>, String> {
    ranges(text).map_err(|why| format!("label {ALLOW}: {why}"))
}

/// Reads addresses and ranges of addresses, separated by commas.
///
/// # Errors
/// If the text contains something else or too many of them.
pub fn ranges(text: &str) -> Result<Vec<IpNet>, String> {
    let read = |part: &str| match part.parse::<IpAddr>() {
        Ok(addr) => Some(IpNet { addr, prefix: if addr.is_ipv4() { 32 } else { 128 } }),
        Err(_) => part.parse::<IpNet>().ok().map(|range| range.network()),
    };
    let ranges: Option<Vec<IpNet>> = text.split(',').map(|part| read(part.trim())).collect();
    match ranges {
        Some(ranges) if ranges.len() <= MAX_RANGES => Ok(ranges),
        Some(_) => Err(format!("there can be at most {MAX_RANGES} ranges of addresses")),
        None => Err(format!("{text:?} must be addresses or ranges such as 192.0.2.7,10.0.0.0/8,2001:db8::/32")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::PROTOCOL;
    use super::*;

    fn read(host: &str, pairs: &[(&str, &str)]) -> Result<HostRules, String> {
        let host = [(HOST, host)];
        let labels = pairs.iter().chain(&host).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        super::super::read(&labels).map(|options| options.unwrap().rules)
    }

    #[test]
    fn rules_are_read_with_their_defaults() {
        let default = HostRules { timeout: Some(DEFAULT_TIMEOUT), ..HostRules::default() };
        assert_eq!(read("a.test", &[]), Ok(default));
        assert_eq!(read("a.test", &[(PROTOCOL, "h2c")]), Ok(HostRules::default()), "streams may begin late");
        let all = [
            (STRIP, "true"),
            (STICKY, "true"),
            (TIMEOUT, "1m30s"),
            (ALLOW, "192.0.2.7, 10.1.2.3/8,2001:db8::1,2001:db8::/32"),
            (AUTH, "users"),
            (PAUSE, "page"),
            (LOG, "all"),
        ];
        let rules = read("a.test,a.test/api", &all).unwrap();
        let ranges: Vec<String> = rules.allow.iter().map(|range| format!("{}/{}", range.addr, range.prefix)).collect();
        assert_eq!(ranges, ["192.0.2.7/32", "10.0.0.0/8", "2001:db8::1/128", "2001:db8::/32"]);
        assert!(rules.strip && rules.sticky && rules.timeout == Some(Duration::from_secs(90)), "{rules:?}");
        assert_eq!((rules.auth.as_deref(), rules.pause.as_deref()), (Some("users"), Some("page")));
        assert_eq!(rules.log, LoggedRequests::All);
        assert_eq!(read("a.test", &[(TIMEOUT, "0")]).unwrap().timeout, None);
    }

    #[test]
    fn address_instead_of_a_secret_means_forward_auth() {
        let address = (AUTH, "http://auth:9091/verify");
        let rules = read("a.test", &[address]).unwrap();
        assert!(rules.auth.is_none() && rules.limits_access() && rules.needs_recent_nodes(), "{rules:?}");
        assert_eq!(rules.forward.unwrap().response_headers, IDENTITY_HEADERS);
        assert_eq!(read("a.test", &[address, (AUTH_HEADERS, "X-Id")]).unwrap().forward.unwrap().response_headers, ["x-id"]);
        let redirect = read("a.test,www.a.test", &[(REDIRECT, "A.test")]).unwrap().redirect.unwrap();
        assert_eq!((redirect.host.as_str(), redirect.is_permanent), ("a.test", true));
    }

    #[test]
    fn invalid_rules_are_rejected_with_advice() {
        let many = vec!["10.0.0.1"; MAX_RANGES + 1].join(",");
        for (key, value, expected) in [
            (STRIP, "maybe", "label skep.host.strip=maybe: the value must be true or false"),
            (STRIP, "true", "label skep.host.strip=true has no effect: no host name has a path, such as a.test/api"),
            (STICKY, "", "must be true or false"),
            (TIMEOUT, "60", "must be a duration such as 90s, or 0 for no limit"),
            (TIMEOUT, "-1s", "must be a duration"),
            (TIMEOUT, "1us", "must be a duration"),
            (ALLOW, "", "must be addresses or ranges"),
            (ALLOW, "10.0.0.0/33", "must be addresses or ranges"),
            (ALLOW, "localhost", "must be addresses or ranges"),
            (ALLOW, &many, "at most 100 ranges"),
            (AUTH, "", "must be the name of a secret"),
            (AUTH, "auth:9091", "label skep.host.auth: the address has no scheme"),
            (AUTH_HEADERS, "X-Id", "label skep.host.auth.headers has no effect without an address"),
            (REDIRECT, "b.test", "must be the host name of this service to which its others lead"),
            (REDIRECT, "a.test", "has no effect: add the names that lead there to skep.host"),
            (PAUSE, "", "must be the name of a config"),
            (LOG, "on", "label skep.host.log=on: the value must be errors, all or off"),
        ] {
            let error = read("a.test", &[(key, value)]).expect_err(expected);
            assert!(error.contains(expected), "{key}={value}: {error}");
        }
    }
}
