//! Labels as people write them in stack files.

#![allow(clippy::unwrap_used)]
use std::fmt::Write;

use super::*;
use crate::hosts::TIMEOUT;
use crate::hosts::rules::default_timeout;
use skep_types::spec::PublishMode;

/// Made with `openssl passwd -apr1`.
const HASH: &str = "$apr1$89eqM5Ro$CxaFELthUKV21DpI3UTQO.";

pub(super) fn compile(regex: &str, replacement: &str) -> Option<Replace> {
    let (regex, replacement) = (regex::Regex::new(regex).ok()?, replacement.to_owned());
    Some(Box::new(move |text| regex.replace_all(text, replacement.as_str()).into_owned()))
}

/// Returns the labels of a service that is enabled, unless the text has another value.
fn labels(text: &str) -> Labels {
    let lines = std::iter::once("enable=true").chain(text.lines()).map(str::trim).filter(|line| !line.is_empty());
    lines.map(|line| line.split_once('=').unwrap()).map(|(key, value)| (format!("traefik.{key}"), value.to_owned())).collect()
}

/// Describes the host names in a line for each group: names, port and rules.
fn shown(found: &[TraefikHosts]) -> String {
    let mut text = String::new();
    for TraefikHosts { options, users } in found {
        let names: Vec<String> = options.names.iter().map(ToString::to_string).collect();
        write!(text, "{} :{}", names.join(" "), options.port.unwrap()).unwrap();
        for (is_set, word) in [
            (options.protocol == BackendProtocol::H2c, " h2c"),
            (!options.redirects, " plain"),
            (options.rules.sticky, " sticky"),
            (options.rules.strip, " strip"),
            (!options.rules.allow.is_empty(), " allow"),
            (users.is_some(), " users"),
            (options.rules.log == LoggedRequests::Off, " silent"),
            (options.rules.forward.is_some(), " forward"),
            (options.rules.claims_https, " https"),
        ] {
            text += if is_set { word } else { "" };
        }
        if let Some(redirect) = &options.rules.redirect {
            write!(text, " to {}", redirect.host).unwrap();
        }
        text.push('\n');
    }
    text.trim_end().to_owned()
}

fn read_with(text: &str, others: &str) -> Result<String, String> {
    let mut middlewares = Middlewares::new(compile);
    others.split("---").for_each(|service| middlewares.add(&labels(service)));
    read(&labels(text), &[], &middlewares).map(|found| shown(&found))
}

fn read_all(text: &str) -> Result<String, String> {
    read_with(text, "")
}

#[track_caller]
fn rejects(text: &str, expected: &str) {
    let error = read_all(text).expect_err(expected);
    assert!(error.contains(expected), "{error}");
}

#[test]
fn routers_for_both_ports_become_one_host_name() {
    let text = format!(
        "enable=true
        docker.network=traefik-public
        constraint-label=traefik-public
        http.routers.prometheus-http.rule=Host(`prometheus.test`)
        http.routers.prometheus-http.entrypoints=http
        http.routers.prometheus-http.middlewares=https-redirect
        http.routers.prometheus-https.rule=Host(`prometheus.test`)
        http.routers.prometheus-https.entrypoints=https
        http.routers.prometheus-https.tls=true
        http.routers.prometheus-https.tls.certresolver=le
        http.services.prometheus.loadbalancer.server.port=9090
        http.middlewares.prometheus-auth.basicauth.users=admin:{HASH}
        http.routers.prometheus-https.middlewares=prometheus-auth"
    );
    assert_eq!(read_all(&text), Ok("prometheus.test/ :9090 users".to_owned()));
    let found = read(&labels(&text), &[], &Middlewares::new(compile)).unwrap();
    assert_eq!(found[0].users.as_deref(), Some(format!("admin:{HASH}\n").as_str()));
    assert_eq!(found[0].options.rules.timeout, default_timeout(BackendProtocol::Http));
    assert_eq!(read_all(&text.replace("enable=true", "enable=false")), Ok(String::new()));
}

#[test]
fn labels_of_version_1_are_read_unless_there_are_later_ones() {
    let text = format!(
        "frontend.rule=Host:unsee.test
        enable=true
        port=8080
        tags=traefik-public
        docker.network=traefik-public
        redirectorservice.frontend.entryPoints=http
        redirectorservice.frontend.redirect.entryPoint=https
        webservice.frontend.entryPoints=https
        frontend.auth.basic.users=admin:{HASH}"
    );
    assert_eq!(read_all(&text), Ok("unsee.test/ :8080 users".to_owned()));
    assert_eq!(read_all("frontend.rule=Host:a.test;PathPrefixStrip:/x\nport=80"), Ok("a.test/x :80 strip".to_owned()));
    let both = format!("{text}\nhttp.routers.a.rule=Host(`a.test`)\nhttp.services.a.loadbalancer.server.port=81");
    assert_eq!(read_all(&both), Ok("a.test/ :81".to_owned()));
    assert_eq!(read_all("port=80\ntags=x"), Ok(String::new()));
    rejects("frontend.rule=Host:a.test", "traefik.frontend: it needs the port of the containers: add the label traefik.port");
    rejects("frontend.rule=Host:a.test\nport=80\nfrontend.headers.SSLRedirect=true", "let the containers set the headers");
}

#[test]
fn each_router_has_its_own_service_and_middlewares() {
    let text = "http.routers.api.rule=Host(`s3.test`)
        http.routers.api.service=api
        http.services.api.loadbalancer.server.port=9000
        http.services.api.loadbalancer.server.scheme=h2c
        HTTP.Routers.Console.Rule=Host(`console.test`) || Host(`s3.test`) && PathPrefix(`/ui`)
        http.routers.console.service=Console@docker
        http.routers.console.middlewares=office@docker, strip
        http.routers.console.observability.accesslogs=false
        http.services.console.loadBalancer.server.port=9001
        http.services.console.loadbalancer.sticky.cookie.name=lb
        http.middlewares.office.ipWhiteList.sourceRange=192.0.2.0/24, 2001:db8::1
        http.middlewares.strip.stripprefix.prefixes=/ui";
    let expected = "console.test/ :9001 sticky allow silent
console.test/ui :9001 sticky strip allow silent
s3.test/ :9000 h2c
s3.test/ui :9001 sticky strip allow silent";
    assert_eq!(read_all(text), Ok(expected.to_owned()));
}

#[test]
fn requests_without_encryption_are_answered_only_if_a_router_accepts_them() {
    let router = "http.routers.a.rule=Host(`a.test`)\nhttp.services.a.loadbalancer.server.port=80\n";
    let redirect = "http.middlewares.r.redirectscheme.scheme=https\nhttp.routers.a.middlewares=r\n";
    for (more, expected) in [
        (String::new(), "a.test/ :80"),
        ("http.routers.a.entrypoints=web".to_owned(), "a.test/ :80 plain"),
        ("http.routers.a.entrypoints=web,websecure".to_owned(), "a.test/ :80 plain"),
        (format!("{redirect}http.routers.a.entrypoints=web,websecure"), "a.test/ :80"),
        ("http.routers.a.entrypoints=web\nhttp.routers.a.tls=true".to_owned(), "a.test/ :80"),
        // It only leads to another router, which does not exist.
        (format!("{redirect}http.routers.a.entrypoints=web"), ""),
    ] {
        assert_eq!(read_all(&format!("{router}{more}")), Ok(expected.to_owned()), "{more}");
    }
    rejects(&format!("{router}http.routers.a.entrypoints=metrics"), "the entry point metrics is not supported");
}

#[test]
fn middlewares_of_other_services_are_found() {
    let text =
        "http.routers.a.rule=Host(`a.test`)\nhttp.routers.a.middlewares=all\nhttp.services.a.loadbalancer.server.port=80";
    let users = format!("http.middlewares.all.chain.middlewares=auth\nhttp.middlewares.auth.basicauth.users=admin:{HASH}");
    assert_eq!(read_with(text, &users), Ok("a.test/ :80 users".to_owned()));
    assert_eq!(read_with(text, &format!("{users}---{users}")), Ok("a.test/ :80 users".to_owned()));
    let other = "http.middlewares.all.ipallowlist.sourcerange=10.0.0.0/8";
    let error = read_with(text, &format!("{users}---{other}")).unwrap_err();
    assert_eq!(error, "Traefik's router a: several services define the middleware all differently");
    assert_eq!(read_with(&format!("{text}\n{other}"), &users), Ok("a.test/ :80 allow".to_owned()), "its own has precedence");
    let cycle = "http.middlewares.all.chain.middlewares=all,all";
    assert!(read_with(text, cycle).unwrap_err().ends_with("a router can have at most 50 middlewares"));
}

#[test]
fn unknown_middleware_never_opens_a_host_name() {
    let plain = "http.routers.a.rule=Host(`a.test`)
        http.routers.a.entrypoints=web
        http.routers.a.middlewares=auth
        http.services.a.loadbalancer.server.port=80";
    let expected = "Traefik's router a: no service defines the middleware auth: add its definition to this service, such as the label \
                    traefik.http.middlewares.auth.basicauth.users";
    rejects(plain, expected);
    // The other router has the same name, so requests are redirected to it.
    let other = "http.routers.b.rule=Host(`a.test`)\nhttp.routers.b.tls=true";
    assert_eq!(read_all(&format!("{plain}\n{other}")), Ok("a.test/ :80".to_owned()));
    rejects(&format!("{plain}\n{}", other.replace("a.test", "b.test")), "no service defines the middleware auth");
    rejects(
        &format!("{plain}\n{other}\nhttp.routers.b.middlewares=x@file"),
        "router b: no service defines the middleware x@file",
    );
}

#[test]
fn paths_are_removed_as_traefik_does_it() {
    let read = |path: &str, prefixes: &str| {
        read_all(&format!(
            "http.routers.a.rule=Host(`a.test`) && PathPrefix(`{path}`)
            http.routers.a.middlewares=s
            http.middlewares.s.stripprefix.prefixes={prefixes}
            http.services.a.loadbalancer.server.port=80"
        ))
    };
    assert_eq!(read("/api", "/api/"), Ok("a.test/api :80 strip".to_owned()));
    assert_eq!(read("/", "/x,/x/y"), Ok("a.test/ :80\na.test/x :80 strip".to_owned()), "the first one counts");
    assert_eq!(read("/", "/x/y,/x"), Ok("a.test/ :80\na.test/x a.test/x/y :80 strip".to_owned()));
    assert_eq!(read("/api", "/other"), Ok("a.test/api :80".to_owned()));
    assert!(read("/api/v1", "/api").unwrap_err().contains("stripprefix can only remove the whole path /api/v1, not /api"));
}

#[test]
fn everything_else_is_rejected_by_name() {
    let router = "http.routers.web.rule=Host(`a.test`)\nhttp.services.web.loadbalancer.server.port=80\n";
    for (more, expected) in [
        (
            "http.middlewares.gzip.compress=true\nhttp.routers.web.middlewares=gzip",
            "Traefik's router web: middleware gzip: compress is not supported: let the containers compress their responses",
        ),
        ("http.middlewares.m.headers.stsseconds=9\nhttp.routers.web.middlewares=m", "headers.stsseconds is not supported"),
        (
            "http.middlewares.m.basicauth.usersfile=/users\nhttp.routers.web.middlewares=m",
            "basicauth.usersfile is not supported",
        ),
        (
            "http.middlewares.m.basicauth.users=a:secret\nhttp.routers.web.middlewares=m",
            "user a (line 1): a password in plain text",
        ),
        ("http.middlewares.m.ipallowlist.sourcerange=x\nhttp.routers.web.middlewares=m", "\"x\" must be addresses or ranges"),
        ("http.middlewares.m.basicauth.realm=x\nhttp.routers.web.middlewares=m", "the option basicauth.users is missing"),
        ("http.routers.web.tls.options=mtls@file", "tls.options is not supported"),
        ("http.routers.web.tls=yes", "label traefik.http.routers.web.tls=yes: the value must be true or false"),
        ("http.routers.web.service=api@internal", "api@internal is a part of Traefik: remove the router"),
        ("http.routers.web.service=other", "this service does not define other"),
        ("http.services.x.loadbalancer.server.port=81", "there are several services (web, x): choose one"),
        ("http.services.web.loadbalancer.healthcheck.path=/", "use the health check of the containers"),
        ("http.services.web.loadbalancer.server.scheme=https", "https between nodes and containers is not supported"),
        ("http.services.web.loadbalancer.server.port=0", "must be a port from 1 to 65535"),
        ("http.routers.other.priority=1", "Traefik's router other: it has no rule: add the label"),
        ("http.router.web.rule=Host(`a.test`)", "label traefik.http.router is not supported: use http.routers"),
        ("tcp.routers.db.rule=HostSNI(`*`)", "label traefik.tcp.routers.db is not supported: publish the port"),
        ("enable=yes", "label traefik.enable=yes: the value must be true or false"),
        (
            "http.routers.b.rule=Host(`a.test`)\nhttp.routers.b.middlewares=m\nhttp.middlewares.m.ipallowlist.sourcerange=10.0.0.1",
            "Traefik's router b and Traefik's router web have the same host name and path",
        ),
    ] {
        rejects(&format!("{router}{more}"), expected);
    }
    let both = "http.routers.a.rule=Path(`/`)\nhttp.routers.b.rule=Host(";
    rejects(
        both,
        "router a: Path is not supported in a rule: use PathPrefix, which also includes longer paths; Traefik's router b",
    );
}

const WEB: &str = "http.routers.web.rule=Host(`a.test`)\nhttp.services.web.loadbalancer.server.port=80\n";

#[test]
fn host_names_need_the_label_enable() {
    let mut all = labels(WEB);
    all.remove("traefik.enable");
    let expected =
        "the label traefik.enable is missing: set traefik.enable=true to make a.test public, or traefik.enable=false";
    assert_eq!(read(&all, &[], &Middlewares::new(compile)), Err(expected.to_owned()));
    assert_eq!(read_all(&format!("{WEB}enable=1")), Ok("a.test/ :80".to_owned()));
    assert_eq!(read_all(&format!("{WEB}enable=0")), Ok(String::new()));
    let disabled = "enable=false\nhttp.middlewares.m.ipallowlist.sourcerange=0.0.0.0/0";
    let error = read_with(&format!("{WEB}http.routers.web.middlewares=m"), disabled).unwrap_err();
    assert!(error.contains("no service defines the middleware m"), "{error}");
}

#[test]
fn labels_that_change_no_access_are_accepted() {
    let text = format!(
        "{WEB}http.routers.web.entrypoints=web-secured
        http.routers.web.tls.options=default@file
        http.routers.web.observability.metrics=false
        http.routers.web.middlewares=proto
        http.middlewares.proto.headers.customRequestHeaders.X-Forwarded-Proto=https"
    );
    assert_eq!(read_all(&text), Ok("a.test/ :80 https".to_owned()));
    let mut all = labels(WEB);
    all.insert(TIMEOUT.to_owned(), "0".to_owned());
    assert_eq!(crate::hosts::check(&all), Ok(()));
    assert_eq!(read(&all, &[], &Middlewares::new(compile)).unwrap()[0].options.rules.timeout, None);
}

#[test]
fn labels_that_would_give_more_access_are_rejected() {
    let admin = "http.routers.admin.rule=Host(`a.test`) && PathPrefix(`/admin`)\n";
    let office = "http.routers.web.middlewares=m\nhttp.middlewares.m.ipallowlist.sourcerange=10.0.0.1\n";
    let plain = "http.routers.web.entrypoints=web\nhttp.routers.admin.entrypoints=web\nhttp.routers.admin.middlewares=x\n";
    let strip = |name: &str| format!("http.middlewares.{name}.stripprefix.prefixes=/admin/x\n");
    for (more, expected) in [
        ("http.routers.web.tls.options=default-mtls@file".to_owned(), "tls.options is not supported"),
        (
            format!("{admin}{office}http.routers.web.priority=100\nhttp.routers.admin.priority=1"),
            "Skep gives the requests for a.test/admin to its router with priority 1, but Traefik to that for a.test/ with priority 100",
        ),
        (
            format!("{admin}{office}http.routers.web.rule=Host(`a.test`) || Host(`a-name-that-makes-the-rule-longer.test`)"),
            "with priority 38, but Traefik to that for a.test/ with priority 64",
        ),
        (
            format!("{admin}{}{}http.routers.web.middlewares=s", office.replace(".web.", ".admin."), strip("s")),
            "Skep gives the requests for a.test/admin/x to its router with priority 14",
        ),
        (format!("{admin}{plain}"), "router admin: no service defines the middleware x"),
        (format!("{admin}{plain}http.middlewares.x.redirectscheme.scheme=https"), "redirects a.test/admin to HTTPS, but"),
        (format!("{office}{}", strip("m")), "a middleware cannot be both ipallowlist and stripprefix"),
        (format!("{}{}http.routers.web.middlewares=s,t", strip("s"), strip("t")), "only one stripprefix"),
        (format!("{office}http.routers.web.Middlewares="), "exists twice"),
        ("http.routers.web.priority=high".to_owned(), "the priority high is not a number"),
        ("http.routers.web.service=noop@internal".to_owned(), "noop@internal needs a redirect from a.test"),
    ] {
        rejects(&format!("{WEB}{more}"), expected);
    }
    assert_eq!(read_all(&format!("{WEB}{admin}{office}")), Ok("a.test/ :80 allow\na.test/admin :80".to_owned()));
    let version1 = "frontend.rule=Host:a.test\nport=80\nfrontend.whitelist.sourcerange=10.0.0.1\n";
    rejects(&format!("{version1}frontend.whitelistsourcerange=0.0.0.0/0"), "only one list of addresses");
}

#[test]
fn redirectregex_leads_to_another_host_name() {
    let www = "http.middlewares.www.redirectregex.regex=^https?://www\\.(.+)
        http.middlewares.www.redirectregex.replacement=https://${1}\n";
    let one = format!("{WEB}{www}http.routers.web.rule=Host(`a.test`) || Host(`www.a.test`)\nhttp.routers.web.middlewares=www");
    let two = format!(
        "{WEB}{www}http.routers.www.rule=Host(`www.a.test`)
        http.routers.www.middlewares=www
        http.routers.www.service=noop@internal"
    );
    for text in [one, two] {
        assert_eq!(read_all(&text), Ok("a.test/ :80\nwww.a.test/ :80 to a.test".to_owned()));
        let found = read(&labels(&text), &[], &Middlewares::new(compile)).unwrap();
        let pauses: Vec<_> = found.iter().map(|hosts| hosts.options.rules.pause.as_deref()).collect();
        assert_eq!(pauses, [None, Some(NO_CONFIG)], "as version 0.2.0 stores it");
    }
}

#[test]
fn forwardauth_is_read_with_its_usual_options() {
    let text = format!(
        "{WEB}http.routers.web.middlewares=sso
        http.middlewares.sso.forwardAuth.address=http://authelia:9091/api/authz/forward-auth
        http.middlewares.sso.forwardAuth.trustForwardHeader=true
        http.middlewares.sso.forwardAuth.maxResponseBodySize=8192
        http.middlewares.sso.forwardAuth.authRequestHeaders=Cookie
        http.middlewares.sso.forwardAuth.authResponseHeaders=Remote-User, Remote-Groups\n"
    );
    let rules = read(&labels(&text), &[], &Middlewares::new(compile)).unwrap().remove(0).options.rules;
    assert_eq!(rules.pause.as_deref(), Some(NO_CONFIG), "as version 0.2.0 stores it");
    let forward = rules.forward.unwrap();
    assert_eq!((forward.authority().as_str(), forward.trusts_proxies, forward.max_answer), ("authelia:9091", true, 8192));
    assert_eq!(
        [forward.request_headers.join(","), forward.response_headers.join(",")],
        ["cookie", "remote-user,remote-groups"]
    );
    for (more, expected) in [
        ("http.middlewares.sso.forwardAuth.forwardBody=true", "forwardauth.forwardbody is not supported"),
        (
            "http.middlewares.sso.forwardAuth.authResponseHeadersRegex=^X-",
            "forwardauth.authresponseheadersregex is not supported",
        ),
        ("http.middlewares.sso.forwardAuth.maxResponseBodySize=-1", "must be from 0 to 65536"),
        ("http.middlewares.sso.forwardAuth.address=http://192.0.2.1/", "must name a service of the swarm"),
        ("http.routers.web.middlewares=sso,sso", "only one forwardauth"),
        ("http.routers.web.middlewares=s,sso\nhttp.middlewares.s.stripprefix.prefixes=/x", "list it before stripprefix"),
    ] {
        rejects(&format!("{text}{more}"), expected);
    }
}

#[test]
fn only_published_port_is_the_default() {
    let port = |target| PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target,
        published: 0,
        mode: PublishMode::Ingress,
        host_ip: None,
    };
    let with = |ports: &[PortConfig]| {
        read(&labels("http.routers.a.rule=Host(`a.test`)"), ports, &Middlewares::new(compile)).map(|found| shown(&found))
    };
    assert_eq!(with(&[port(8080)]), Ok("a.test/ :8080".to_owned()));
    let expected = "add the label traefik.http.services.a.loadbalancer.server.port=8080";
    for ports in [vec![], vec![port(80), port(81)]] {
        assert!(with(&ports).unwrap_err().ends_with(expected));
    }
    let upper = [("Traefik.enable".to_owned(), "true".to_owned())].into();
    assert!(has_labels(&upper) && !has_labels(&[("ä".to_owned(), "traefik.".to_owned())].into()));
}
