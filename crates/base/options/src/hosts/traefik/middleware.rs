//! Traefik's middlewares: what they do with the requests of a router.

use std::collections::BTreeMap;

use skep_types::IpNet;
use skep_types::hosts::ForwardAuth;
use skep_types::spec::Labels;

use super::redirect::{CompileRegex, RedirectRule};
use super::{Options, PREFIX, flag, is_enabled, normalized, unsupported};
use crate::hosts::forward::header_names;
use crate::hosts::ranges;

/// Max middlewares of a router, including those to which others refer. It ends lists that contain themselves.
const MAX_USED: usize = 50;
/// Options without which a middleware would have no effect here, although Traefik refuses all clients.
const REQUIRED: [(&str, &str); 3] =
    [("basicauth", "basicauth.users"), ("redirectscheme", "redirectscheme.scheme"), ("stripprefix", "stripprefix.prefixes")];
/// Start of the labels that define middlewares.
const DEFINITIONS: &str = "http.middlewares.";

/// The middlewares that the labels of services define. A router can use those of any service.
#[derive(Debug, Clone)]
pub struct Middlewares {
    /// Options by the name of the middleware. `None` if services define it differently.
    known: BTreeMap<String, Option<Options>>,
    compile: CompileRegex,
}

impl Middlewares {
    /// Returns an empty list.
    #[must_use]
    pub fn new(compile: CompileRegex) -> Self {
        Self { known: BTreeMap::new(), compile }
    }

    /// Adds those that a service defines. Traefik ignores those of services that are not enabled.
    pub fn add(&mut self, labels: &Labels) {
        let Some(options) = normalized(labels).ok().filter(|options| is_enabled(options) == Ok(Some(true))) else { return };
        for (name, options) in defined(&options) {
            self.known
                .entry(name)
                .and_modify(|known| *known = known.take().filter(|known| *known == options))
                .or_insert(Some(options));
        }
    }

    /// Gives precedence to those of the service itself.
    pub(super) fn with_own(&self, labels: &Options) -> Self {
        let mut all = self.clone();
        all.known.extend(defined(labels).into_iter().map(|(name, options)| (name, Some(options))));
        all
    }
}

fn defined(labels: &Options) -> BTreeMap<String, Options> {
    let mut all: BTreeMap<String, Options> = BTreeMap::new();
    for (key, value) in labels {
        if let Some((name, option)) = key.strip_prefix(DEFINITIONS).and_then(|key| key.split_once('.')) {
            all.entry(name.to_owned()).or_default().insert(option.to_owned(), value.clone());
        }
    }
    all
}

/// The combined effects of a router's middlewares.
#[derive(Default)]
pub(super) struct Effects {
    /// Requests without encryption are redirected.
    pub(super) redirects: bool,
    /// Users with the hashes of their passwords, as in a file of `htpasswd`.
    pub(super) users: Option<String>,
    /// Permitted clients. Empty if all are permitted.
    pub(super) allow: Vec<IpNet>,
    /// Starts of paths that the containers do not get.
    pub(super) strip: Vec<String>,
    /// Redirects to other host names.
    pub(super) redirect: Option<RedirectRule>,
    /// Another service must permit each request.
    pub(super) forward: Option<ForwardAuth>,
    /// Tasks always get `X-Forwarded-Proto: https`.
    pub(super) claims_https: bool,
    /// The first middleware that no label defines.
    pub(super) undefined: Option<String>,
    /// Number of middlewares until now.
    used: usize,
}

impl Effects {
    /// Returns the effects of the middlewares with these names, separated by commas.
    pub(super) fn of(names: &str, middlewares: &Middlewares) -> Result<Self, String> {
        let mut effects = Self::default();
        effects.add(names, middlewares)?;
        Ok(effects)
    }

    fn add(&mut self, names: &str, middlewares: &Middlewares) -> Result<(), String> {
        for name in names.to_ascii_lowercase().split(',').map(str::trim).filter(|name| !name.is_empty()) {
            self.used += 1;
            if self.used > MAX_USED {
                return Err(format!("a router can have at most {MAX_USED} middlewares"));
            }
            let (plain, provider) = name.split_once('@').unwrap_or((name, "swarm"));
            // Other providers are files and servers that only Traefik reads.
            let known = middlewares.known.get(plain).filter(|_| matches!(provider, "swarm" | "docker"));
            match known {
                Some(Some(options)) => {
                    self.apply(options, middlewares).map_err(|why| format!("middleware {name}: {why}"))?;
                }
                Some(None) => return Err(format!("several services define the middleware {name} differently")),
                None if self.undefined.is_none() => self.undefined = Some(name.to_owned()),
                None => {}
            }
        }
        Ok(())
    }

    fn apply(&mut self, options: &Options, middlewares: &Middlewares) -> Result<(), String> {
        let kind = options.keys().next().map_or("", |key| kind_of(key));
        if let Some(other) = options.keys().map(|key| kind_of(key)).find(|other| *other != kind) {
            return Err(format!("a middleware cannot be both {kind} and {other}: define two"));
        }
        match kind {
            "forwardauth" => return self.set_forward(options),
            "redirectregex" => return self.set_redirect(options, middlewares.compile),
            // Traefik would remove one prefix after the other.
            "stripprefix" if !self.strip.is_empty() => return Err("a router can have only one stripprefix".to_owned()),
            _ => {}
        }
        for (key, value) in options {
            match key.as_str() {
                "chain.middlewares" => self.add(value, middlewares)?,
                "redirectscheme.scheme" if value.eq_ignore_ascii_case("https") => self.redirects = true,
                "basicauth.users" => self.set_users(value)?,
                "stripprefix.prefixes" => self.strip.extend(value.split(',').map(|path| path.trim().to_owned())),
                "ipallowlist.sourcerange" | "ipwhitelist.sourcerange" => self.set_allowed(value)?,
                "headers.customrequestheaders.x-forwarded-proto" if value == "https" => self.claims_https = true,
                // The entries do the same without them.
                "redirectscheme.permanent" | "basicauth.realm" | "basicauth.removeheader" => {}
                "redirectscheme.port" if value == "443" => {}
                "stripprefix.forceslash" if flag(key, value)? => {}
                // It affects only other options of this middleware, which are rejected.
                "headers.sslproxyheaders.x-forwarded-proto" => {}
                _ => return Err(unsupported(key, instead_of(key))),
            }
        }
        REQUIRED.iter().filter(|(of, _)| *of == kind).try_for_each(|(_, option)| required(options, option).map(drop))
    }

    fn set_forward(&mut self, options: &Options) -> Result<(), String> {
        if !self.strip.is_empty() {
            return Err("forwardauth always gets the whole path: list it before stripprefix".to_owned());
        }
        let mut forward = crate::hosts::forward::parse(required(options, "forwardauth.address")?)?;
        for (key, value) in options {
            match key.as_str() {
                "forwardauth.address" => {}
                "forwardauth.authrequestheaders" => forward.request_headers = header_names(value)?,
                "forwardauth.authresponseheaders" => forward.response_headers = header_names(value)?,
                "forwardauth.trustforwardheader" => forward.trusts_proxies = flag(key, value)?,
                "forwardauth.maxresponsebodysize" => {
                    let size = value.parse().ok().filter(|size| *size <= forward.max_answer);
                    forward.max_answer = size.ok_or_else(|| format!("{key} must be from 0 to {}", forward.max_answer))?;
                }
                _ => return Err(unsupported(key, instead_of(key))),
            }
        }
        match self.forward.replace(forward) {
            Some(_) => Err("a router can have only one forwardauth".to_owned()),
            None => Ok(()),
        }
    }

    fn set_redirect(&mut self, options: &Options, compile: CompileRegex) -> Result<(), String> {
        const KNOWN: [&str; 3] = ["redirectregex.regex", "redirectregex.replacement", "redirectregex.permanent"];
        if let Some(key) = options.keys().find(|key| !KNOWN.contains(&key.as_str())) {
            return Err(unsupported(key, "use regex, replacement and permanent"));
        }
        let [regex, replacement, permanent] = KNOWN;
        let is_permanent = options.get(permanent).map_or(Ok(false), |value| flag(permanent, value))?;
        let rule = RedirectRule::new(compile, required(options, regex)?, required(options, replacement)?, is_permanent)?;
        match self.redirect.replace(rule) {
            Some(_) => Err("a router can have only one redirectregex".to_owned()),
            None => Ok(()),
        }
    }

    /// Sets the permitted clients.
    pub(super) fn set_allowed(&mut self, text: &str) -> Result<(), String> {
        if !self.allow.is_empty() {
            return Err("a router can have only one list of addresses".to_owned());
        }
        self.allow = ranges(text)?;
        Ok(())
    }

    /// Adds users in Traefik's format: `user:hash,user:hash`.
    pub(super) fn set_users(&mut self, users: &str) -> Result<(), String> {
        let lines: String = users.split(',').map(|user| format!("{}\n", user.trim())).collect();
        skep_types::htpasswd::read(lines.as_bytes())?;
        match self.users.replace(lines) {
            Some(_) => Err("a router can have only one list of users".to_owned()),
            None => Ok(()),
        }
    }
}

/// Returns the kind of middleware to which an option belongs.
fn kind_of(option: &str) -> &str {
    option.split_once('.').map_or(option, |(kind, _)| kind)
}

fn required<'a>(options: &'a Options, option: &str) -> Result<&'a str, String> {
    options.get(option).map(String::as_str).ok_or_else(|| format!("the option {option} is missing"))
}

/// Returns what to use instead of an option that is not supported.
fn instead_of(option: &str) -> &'static str {
    match kind_of(option) {
        "redirectscheme" => "let a container answer with the redirect",
        "headers" | "contenttype" => "let the containers set the headers",
        "compress" => "let the containers compress their responses",
        "basicauth" | "digestauth" => "use basicauth.users or forwardauth",
        "forwardauth" => "use address, authRequestHeaders, authResponseHeaders, trustForwardHeader and maxResponseBodySize",
        "ipallowlist" | "ipwhitelist" => "use ipallowlist.sourcerange, which compares the address that connects to the node",
        "ratelimit" | "inflightreq" | "buffering" => "let the containers limit their requests",
        "retry" | "circuitbreaker" => "remove it, because failed requests are repeated on another task",
        "stripprefix" | "stripprefixregex" => "use stripprefix.prefixes",
        "addprefix" | "replacepath" | "replacepathregex" => "let the containers answer at the paths that clients request",
        _ => "remove the middleware from the router",
    }
}

/// Returns the label with which a service defines users.
pub(super) fn example(name: &str) -> String {
    let name = name.split_once('@').map_or(name, |(name, _)| name);
    format!("{PREFIX}{DEFINITIONS}{name}.basicauth.users")
}
