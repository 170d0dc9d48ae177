//! The labels that give a service host names: Skep's own, and Traefik's.

use std::collections::BTreeSet;

use skep_options::hosts::{order, traefik};
use skep_types::hosts::HostOptions;
use skep_types::spec::Labels;

use crate::Target;

/// Reads one label from each line.
pub(crate) const LABELS: Target = Target {
    name: "labels",
    run,
    seeds: &[
        b"skep.host=a.test,www.a.test/api,*.b.test\nskep.host.port=80\nskep.host.redirect=a.test\nskep.host.strip=true\nskep.host.timeout=1m\n\
          skep.host.allow=10.0.0.0/8,2001:db8::1\nskep.host.auth=http://auth:9091/verify?a=b\nskep.host.auth.headers=Remote-User",
        b"traefik.enable=1\ntraefik.http.services.s.loadbalancer.server.port=80\ntraefik.http.routers.a.rule=Host(`a.test`) || Host(`www.a.test`)\n\
          traefik.http.routers.a.middlewares=www\ntraefik.http.middlewares.www.redirectregex.regex=^https?://www\\.(.+)\n\
          traefik.http.middlewares.www.redirectregex.replacement=https://${1}",
        b"traefik.enable=true\ntraefik.http.services.s.loadbalancer.server.port=80\ntraefik.http.routers.a.rule=Host(`a.test`)\n\
          traefik.http.routers.b.rule=Host(`a.test`) && (PathPrefix(`/x`) || PathPrefix(`/y/`))\ntraefik.http.routers.b.priority=90\n\
          traefik.http.routers.b.middlewares=all\ntraefik.http.middlewares.all.chain.middlewares=f,u,s\n\
          traefik.http.middlewares.f.forwardauth.address=http://auth:4180\ntraefik.http.middlewares.s.stripprefix.prefixes=/x/z,/x\n\
          traefik.http.middlewares.u.basicauth.users=a:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=",
        b"traefik.enable=true\ntraefik.port=80\ntraefik.frontend.rule=Host:a.test;PathPrefixStrip:/x\ntraefik.r.frontend.entryPoints=http\n\
          traefik.r.frontend.redirect.entryPoint=https\ntraefik.w.frontend.whiteList.sourceRange=10.0.0.1",
    ],
    words: &[
        "\n", "=", ",", "/", "//", "/../", "*.", "`", "(", ")", "&&", "||", "Host(`a.test`)", " && PathPrefix(`/x`)", "@file", "https://", "(.*)",
        "${1}", "ä", "\nskep.host.timeout=0", "\ntraefik.http.routers.a.priority=", "\ntraefik.http.routers.a.entrypoints=web",
        "\ntraefik.http.routers.b.entrypoints=web", "\ntraefik.http.routers.a.tls=true", "\ntraefik.http.routers.a.service=noop@internal",
    ],
};

fn compile(regex: &str, replacement: &str) -> Option<traefik::Replace> {
    let regex = regex::Regex::new(regex).ok()?;
    let replacement = replacement.to_owned();
    Some(Box::new(move |text| regex.replace_all(text, replacement.as_str()).into_owned()))
}

fn run(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let labels: Labels = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let own = skep_options::hosts::read(&labels);
    assert!(own.is_ok() || skep_options::hosts::check(&labels).is_err(), "accepted labels must stay readable");
    check(own.ok().flatten().as_slice());

    let mut middlewares = traefik::Middlewares::new(compile);
    middlewares.add(&labels);
    let found = traefik::read(&labels, &[], &middlewares).unwrap_or_default();
    let with_users = |traefik::TraefikHosts { mut options, users }| {
        options.rules.auth = users;
        options
    };
    let groups: Vec<HostOptions> = found.into_iter().map(with_users).collect();
    check(&groups);
    for options in &groups {
        assert!(options.priority.is_some() && options.port.is_some(), "{options:?}");
        assert!(
            options.rules.pause.is_some() || !options.rules.needs_recent_nodes(),
            "not as version 0.2.0 stores it: {options:?}"
        );
    }
}

/// Checks what the managers and the entries assume about the host names of a service.
fn check(groups: &[HostOptions]) {
    let routes: Vec<_> = groups.iter().flat_map(|options| options.names.iter().map(move |name| (name, options))).collect();
    assert_eq!(routes.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len(), routes.len(), "a route exists twice");
    for route @ (name, _) in &routes {
        assert!(name.to_string().bytes().all(|b| b.is_ascii_graphic()) && name.path.starts_with('/'), "{name:?}");
        assert_eq!(routes.iter().find_map(|other| order::conflict(*route, *other, true)), None);
    }
    for options in groups {
        let stored = skep_msgpack::to_vec(options).ok().and_then(|bytes| skep_msgpack::from_slice(&bytes).ok());
        assert_eq!(stored.as_ref(), Some(options));
        assert!(!options.names.is_empty());
        // Both become part of a request or a response.
        let target = options.rules.redirect.iter().map(|to| to.host.clone());
        let address = options.rules.forward.iter().map(|forward| forward.authority() + &forward.path);
        assert!(target.chain(address).all(|text| text.bytes().all(|b| b.is_ascii_graphic())), "{options:?}");
    }
}
