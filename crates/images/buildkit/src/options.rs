//! Reads the options of a build. An unknown option is an error, because ignoring it could change the result.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde_json::Value;
use skep_build::{Order, ProvenanceOptions, unbuilt_target};
use skep_dockerfile::{BaseImage, Fresh, NamedContext, Platform, is_git};
use skep_types::reference::Reference;
use tonic::Status;

use crate::failure::{rejected, unsupported};
use crate::message::{CacheOptions, Definition, GraphOperation};
use crate::sources::{self, GraphFiles};

/// Scheme of the graph by which builds refer to the result of another one.
pub(crate) const BUILD_SCHEME: &str = "skep-build://";
/// Address of an archive that the client sends on its session.
const UPLOAD: &str = "http://buildkit-session/";
/// Names of the graphs for the main context and the Dockerfile. The second is also the name under which the client offers the directory
/// of the Dockerfile.
const CONTEXT: &str = "context";
const DOCKERFILE: &str = "dockerfile";

/// Limits of steps: the option, and its name in an order.
const LIMITS: [(&str, &str); 9] = [
    ("shm-size", "shm-size"),
    ("cgroup-parent", "cgroup-parent"),
    ("memory", "memory"),
    ("memswap", "memory-swap"),
    ("cpushares", "cpu-shares"),
    ("cpuperiod", "cpu-period"),
    ("cpuquota", "cpu-quota"),
    ("cpusetcpus", "cpuset-cpus"),
    ("cpusetmems", "cpuset-mems"),
];

/// The provenance that buildx requests if the user names none. Its times would give each build another digest, and it would need an index.
const DEFAULT_PROVENANCE: &str = "mode=min,inline-only=true";

/// Max platforms of a build. The official images have up to ten.
const MAX_PLATFORMS: usize = 32;

/// True for a frontend that is built in.
pub(crate) fn is_own_frontend(image: &str) -> bool {
    let own = ["docker.io/docker/dockerfile", "docker.io/docker/dockerfile-upstream"];
    image == "dockerfile.v0" || Reference::parse(image).is_ok_and(|reference| own.contains(&reference.name().as_str()))
}

/// The options of a build, after they have been checked.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct SolveOptions {
    /// The build.
    pub(crate) order: Order,
    /// The requested platforms. The order has the first.
    platforms: Vec<Platform>,
    /// Sessions for single directories, by the name of the directory.
    pub(crate) sessions: BTreeMap<String, String>,
    /// ID of the main context, if the client sends it as an archive.
    pub(crate) upload: Option<String>,
    /// Request for information about the Dockerfile instead of a build, such as `frontend.lint`.
    pub(crate) question: String,
    /// Warnings about options without an effect.
    pub(crate) warnings: Vec<String>,
}

impl SolveOptions {
    /// Reads the options of `dockerfile.v0`. `inputs` are the results of other builds, `host` is the platform of this host.
    pub(crate) fn read(
        options: &BTreeMap<String, String>,
        inputs: &BTreeMap<String, Definition>,
        entitlements: &[String],
        host: &Platform,
    ) -> Result<Self, Status> {
        let mut out = Self::default();
        out.order.request.build_platform = host.clone();
        // The client offers the directory of the Dockerfile under this name, unless the context is elsewhere.
        DOCKERFILE.clone_into(&mut out.order.dockerfile_context);
        "Dockerfile".clone_into(&mut out.order.dockerfile);
        if options.get("context").is_some_and(|c| !c.is_empty()) {
            out.order.dockerfile_context.clear();
        }
        out.read_inputs(options, inputs)?;
        for (key, value) in options {
            match key.split_once(':') {
                Some(("context", name)) => {
                    let context = out.context(name, value, options, inputs)?;
                    out.order.request.contexts.insert(name.to_owned(), context);
                }
                Some(("attest", kind)) => out.attest(kind, value, options)?,
                Some((prefix, name)) => out.named(prefix, name, value)?,
                None => out.single(key, value)?,
            }
        }
        for name in entitlements {
            match name.as_str() {
                "network.host" => out.order.request.allows_host_network = true,
                other => return Err(unsupported(format_args!("the entitlement {other}"))),
            }
        }
        Ok(out)
    }

    /// Reads the main context and the Dockerfile, if the client describes them with graphs.
    fn read_inputs(&mut self, options: &BTreeMap<String, String>, inputs: &BTreeMap<String, Definition>) -> Result<(), Status> {
        if let Some(context) = inputs.get(CONTEXT) {
            self.source("", context)?;
        }
        match inputs.get(DOCKERFILE) {
            // The client has the Dockerfile.
            _ if options.contains_key("dockerfilekey") => {}
            // Most clients send the same graph twice.
            Some(dockerfile) if inputs.get(CONTEXT) == Some(dockerfile) => self.order.dockerfile_context.clear(),
            Some(dockerfile) => self.source(DOCKERFILE, dockerfile)?,
            None => {}
        }
        Ok(())
    }

    /// Adds a context that a graph describes.
    fn source(&mut self, name: &str, definition: &Definition) -> Result<(), Status> {
        let GraphFiles { origin, sessions } = sources::read(definition)?;
        self.order.sources.insert(name.to_owned(), origin);
        self.sessions.extend(sessions);
        Ok(())
    }

    /// Reads an option without a name.
    fn single(&mut self, key: &str, value: &str) -> Result<(), Status> {
        let order = &mut self.order;
        if let Some((_, name)) = LIMITS.iter().find(|(known, _)| *known == key) {
            order.limits.push(((*name).to_owned(), value.to_owned()));
            return Ok(());
        }
        match key {
            "filename" if !value.is_empty() => value.clone_into(&mut order.dockerfile),
            "dockerfilekey" => value.clone_into(&mut order.dockerfile_context),
            "context" => match value.strip_prefix(UPLOAD) {
                Some(id) => self.upload = Some(id.to_owned()),
                None => value.clone_into(&mut order.remote),
            },
            "target" => value.clone_into(&mut order.request.target),
            "platform" if !value.is_empty() => {
                self.platforms = platforms(value)?;
                order.request.platform = self.platforms.first().cloned();
            }
            "no-cache" if value.is_empty() => order.request.fresh = Fresh::All,
            // Names of stages are case-insensitive.
            "no-cache" => order.request.fresh = Fresh::Stages(value.split(',').map(str::to_lowercase).collect::<BTreeSet<_>>()),
            "image-resolve-mode" => match value {
                "pull" => order.pull = true,
                "local" | "default" | "" => {}
                other => return Err(rejected(format!("invalid image-resolve-mode: {other}"))),
            },
            "force-network-mode" => match value {
                "host" | "none" => value.clone_into(&mut order.request.network),
                "sandbox" | "default" | "" => {}
                other => return Err(rejected(format!("invalid netmode {other}"))),
            },
            "add-hosts" => order.request.hosts = hosts(value)?,
            "ulimit" => {
                let limits = value.split(',').filter(|limit| !limit.is_empty());
                order.limits.extend(limits.map(|limit| (key.to_owned(), limit.to_owned())));
            }
            "requestid" => value.clone_into(&mut self.question),
            "cache-from" => {
                let names = value.split(',').filter(|name| !name.is_empty());
                names.for_each(|name| order.caches.import("registry", [("ref".to_owned(), name.to_owned())].into()));
            }
            // Empty values are defaults. `Control/Solve` has the same imports. Builds do not depend on the features that frontends name.
            "filename" | "platform" | "cache-imports" | "frontend.caps" => {}
            "multi-platform" if !matches!(value, "true" | "1") => {}
            // The image of the frontend (`BUILDKIT_SYNTAX`), and the complete value.
            "source" if is_own_frontend(value) => {}
            "cmdline" => {}
            _ => return Err(unsupported(format_args!("the build option {key}"))),
        }
        Ok(())
    }

    fn attest(&mut self, kind: &str, value: &str, options: &BTreeMap<String, String>) -> Result<(), Status> {
        match kind {
            "provenance" if value == DEFAULT_PROVENANCE => {}
            "provenance" => {
                self.order.provenance = ProvenanceOptions::parse(value, options).map_err(|e| rejected(e.message))?
            }
            _ if value.split(',').any(|part| part == "disabled=true") => {}
            "sbom" => {
                let advice = "leave it out, and scan the image with a tool such as syft";
                return Err(rejected(format!("--sbom (attest:sbom) is not supported by Skep: {advice}")));
            }
            _ => return Err(unsupported(format_args!("the attestation {kind}"))),
        }
        Ok(())
    }

    /// Reads an option with a name, such as `build-arg:NAME`.
    fn named(&mut self, prefix: &str, name: &str, value: &str) -> Result<(), Status> {
        let request = &mut self.order.request;
        match prefix {
            "build-arg" => {
                request.args.insert(name.to_owned(), Some(value.to_owned()));
            }
            "label" => {
                request.labels.insert(name.to_owned(), value.to_owned());
            }
            "local-sessionid" => {
                self.sessions.insert(name.to_owned(), value.to_owned());
            }
            // The first is read together with its context. The facts about version control are for provenance only, and the shared keys
            // for the reuse of files from earlier builds.
            "input-metadata" | "vcs" | "sharedkey" => {}
            _ => return Err(unsupported(format_args!("the build option {prefix}:{name}"))),
        }
        Ok(())
    }

    /// Reads a named context. For builds, the client has already resolved names of other targets.
    fn context(
        &mut self,
        name: &str,
        value: &str,
        options: &BTreeMap<String, String>,
        inputs: &BTreeMap<String, Definition>,
    ) -> Result<NamedContext, Status> {
        if let Some(directory) = value.strip_prefix("local:") {
            return Ok(NamedContext::Local(directory.to_owned()));
        }
        if let Some(image) = value.strip_prefix("docker-image://") {
            return Ok(NamedContext::Image(image.to_owned()));
        }
        if let Some(target) = value.strip_prefix("target:")
            && options.get("requestid").is_some_and(|question| !question.is_empty())
        {
            return Ok(unbuilt_target(target));
        }
        if let Some(input) = value.strip_prefix("input:") {
            let missing = || rejected(format!("the content of the build context {name} is missing"));
            let definition = inputs.get(input).ok_or_else(missing)?;
            let Some(id) = build_of(definition) else {
                let source = format!("input:{input}");
                self.source(&source, definition)?;
                return Ok(NamedContext::Local(source));
            };
            let metadata = options.get(&format!("input-metadata:{input}"));
            let image = metadata.and_then(|text| image_of(text)).unwrap_or_default();
            return Ok(NamedContext::Build { image: Box::new(BaseImage { id: id.clone(), ..image }), id });
        }
        if value.starts_with("http://") || value.starts_with("https://") || is_git(value) {
            Ok(NamedContext::Url(value.to_owned()))
        } else {
            Err(unsupported(format_args!("the build context {name}={value}")))
        }
    }

    /// Adds the caches outside of this host.
    pub(crate) fn read_cache(&mut self, cache: Option<&CacheOptions>) -> Result<(), Status> {
        let Some(CacheOptions { exports, imports }) = cache else { return Ok(()) };
        let caches = &mut self.order.caches;
        imports.iter().for_each(|entry| caches.import(&entry.kind, entry.attrs.clone()));
        exports.iter().try_for_each(|entry| caches.export(&entry.kind, entry.attrs.clone())).map_err(|e| rejected(e.message))
    }

    /// Returns the build for each platform. A context with the name `NAME::PLATFORM` belongs to one of them.
    pub(crate) fn orders(&self) -> Vec<(Platform, Order)> {
        let order_for = |requested: Option<&Platform>| {
            let mut order = self.order.clone();
            let own = requested.unwrap_or(&order.request.build_platform).clone();
            order.request.platform = requested.cloned();
            for (key, context) in &self.order.request.contexts {
                let Some((name, only)) = key.split_once("::") else { continue };
                order.request.contexts.remove(key);
                if platform(only).is_ok_and(|only| only == own) {
                    order.request.contexts.insert(name.to_owned(), context.clone());
                }
            }
            (own, order)
        };
        if self.platforms.is_empty() { vec![order_for(None)] } else { self.platforms.iter().map(Some).map(order_for).collect() }
    }
}

/// Reads the configuration of another build's image. The client has it from the answer to `LLBBridge/Solve`.
fn image_of(metadata: &str) -> Option<BaseImage> {
    let metadata: Value = serde_json::from_str(metadata).ok()?;
    let config = STANDARD.decode(metadata["containerimage.config"].as_str()?).ok()?;
    let config: Value = serde_json::from_slice(&config).ok()?;
    let text = |name: &str| config[name].as_str().unwrap_or_default().to_owned();
    let platform = Platform { os: text("os"), architecture: text("architecture"), variant: text("variant") };
    Some(BaseImage { id: String::new(), platform, config: serde_json::from_value(config["config"].clone()).ok()? })
}

/// Returns the ID of the build whose result a graph refers to.
fn build_of(definition: &Definition) -> Option<String> {
    let source = |bytes: &Vec<u8>| GraphOperation::decode(bytes.as_slice()).ok()?.source;
    let mut sources = definition.operations.iter().filter_map(source);
    match (sources.next(), sources.next()) {
        (Some(only), None) => only.identifier.strip_prefix(BUILD_SCHEME).map(str::to_owned),
        _ => None,
    }
}

/// Parses a list of platforms, and leaves out repeated ones.
fn platforms(text: &str) -> Result<Vec<Platform>, Status> {
    let mut all = Vec::new();
    for one in text.split(',').map(platform) {
        let one = one?;
        if !all.contains(&one) {
            all.push(one);
        }
        if all.len() > MAX_PLATFORMS {
            return Err(rejected(format!("a build can have at most {MAX_PLATFORMS} platforms")));
        }
    }
    Ok(all)
}

/// Parses a platform such as `linux/arm64/v8`.
pub(crate) fn platform(text: &str) -> Result<Platform, Status> {
    let invalid = || rejected(format!("{text:?} is an invalid platform: use OS/ARCH, such as linux/amd64"));
    let mut parts = text.split('/');
    let first = parts.next().unwrap_or_default();
    let second = parts.next();
    let variant = parts.next().unwrap_or_default();
    // `linux` alone would need the architecture of the host, which clients always send.
    let (os, architecture) = second.map_or(("linux", first), |second| (first, second));
    if os.is_empty() || architecture.is_empty() || parts.next().is_some() {
        return Err(invalid());
    }
    let (architecture, variant) = match (architecture, variant) {
        ("x86_64" | "x86-64", "" | "v1") | ("amd64", "v1") => ("amd64", ""),
        ("aarch64", "" | "v8") | ("arm64", "v8") => ("arm64", ""),
        ("i386" | "i686", _) => ("386", ""),
        ("armhf", _) | ("arm", "") => ("arm", "v7"),
        other => other,
    };
    Ok(Platform { os: os.to_owned(), architecture: architecture.to_owned(), variant: variant.to_owned() })
}

/// Parses entries of `/etc/hosts`: `a=1.2.3.4,b=::1`.
fn hosts(text: &str) -> Result<Vec<(String, String)>, Status> {
    let entry = |entry: &str| match entry.split_once('=') {
        Some((name, address)) if !name.is_empty() && address.parse::<std::net::IpAddr>().is_ok() => {
            Ok((name.to_owned(), address.to_owned()))
        }
        _ => Err(rejected(format!("failed to parse additional hosts: invalid value {entry}"))),
    };
    text.split(',').filter(|e| !e.is_empty()).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::graph;

    fn read(options: &[(&str, &str)]) -> Result<SolveOptions, Status> {
        let options = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let inputs = BTreeMap::from([("0-one".to_owned(), graph::of_build("b-1"))]);
        let host = Platform { os: "linux".to_owned(), architecture: "amd64".to_owned(), variant: String::new() };
        SolveOptions::read(&options, &inputs, &["network.host".to_owned()], &host)
    }

    #[test]
    fn options_of_buildx_become_an_order() {
        let config = STANDARD.encode(r#"{"architecture":"arm64","os":"linux","config":{"Env":["A=1"]}}"#);
        let metadata = format!(r#"{{"containerimage.config":"{config}"}}"#);
        let options = read(&[
            ("filename", "web.Dockerfile"),
            ("target", "test"),
            ("build-arg:A", "1"),
            ("label:l", "x"),
            ("no-cache", "Base,other"),
            ("image-resolve-mode", "pull"),
            ("add-hosts", "a=1.2.3.4,b=::1"),
            ("shm-size", "1024"),
            ("ulimit", "nofile=1:2,nproc=3:4"),
            ("memory", "1073741824"),
            ("memswap", "-1"),
            ("cpuquota", "50000"),
            ("cpusetcpus", "0"),
            ("sharedkey:localdir:files", "files:node"),
            ("context:base", "input:0-one"),
            ("context:files", "local:files"),
            ("context:debian", "docker-image://debian:12"),
            ("input-metadata:0-one", metadata.as_str()),
            ("local-sessionid:context", "s"),
            ("vcs:revision", "1234"),
            ("frontend.caps", "moby.buildkit.frontend.contexts+forward"),
        ])
        .unwrap();
        let order = &options.order;
        assert_eq!((order.dockerfile_context.as_str(), order.dockerfile.as_str()), ("dockerfile", "web.Dockerfile"));
        assert_eq!(order.request.fresh, Fresh::Stages(["base".to_owned(), "other".to_owned()].into()));
        let NamedContext::Build { id, image } = &order.request.contexts["base"] else { panic!("{order:?}") };
        assert_eq!((id.as_str(), image.id.as_str(), image.platform.architecture.as_str()), ("b-1", "b-1", "arm64"));
        assert_eq!(image.config.env, ["A=1"]);
        assert_eq!(order.request.contexts["files"], NamedContext::Local("files".to_owned()));
        assert_eq!(order.request.hosts[1], ("b".to_owned(), "::1".to_owned()));
        let limits: Vec<String> = order.limits.iter().map(|(name, value)| format!("{name} {value}")).collect();
        let expected = "cpu-quota 50000, cpuset-cpus 0, memory-swap -1, memory 1073741824, shm-size 1024, ulimit nofile=1:2, ulimit nproc=3:4";
        assert_eq!(limits.iter().map(String::as_str).collect::<BTreeSet<_>>(), expected.split(", ").collect());
        assert!(order.pull && order.request.allows_host_network);
        assert_eq!(options.sessions["context"], "s");
    }

    #[test]
    fn the_dockerfile_is_in_a_remote_context_unless_the_client_has_it() {
        let options = read(&[("context", "https://example.org/a.git#main:sub")]).unwrap();
        assert_eq!(
            (options.order.remote.as_str(), options.order.dockerfile_context.as_str()),
            ("https://example.org/a.git#main:sub", "")
        );
        let options = read(&[("context", "http://buildkit-session/x1"), ("dockerfilekey", "dockerfile")]).unwrap();
        assert_eq!((options.upload.as_deref(), options.order.dockerfile_context.as_str()), (Some("x1"), "dockerfile"));
        assert_eq!(options.order.remote, "");
    }

    #[test]
    fn contexts_can_be_graphs_of_sources() {
        let source = crate::message::SourceOperation { identifier: "git://a.org/b.git".to_owned(), ..Default::default() };
        let source = GraphOperation { source: Some(source), ..GraphOperation::default() }.encode_to_vec();
        let input = crate::message::Input { digest: graph::digest(&source), index: 0 };
        let last = GraphOperation { inputs: vec![input], ..GraphOperation::default() }.encode_to_vec();
        let definition = Definition { operations: vec![source, last], ..Definition::default() };
        let inputs = ["context", "dockerfile", "docs"].map(|name| (name.to_owned(), definition.clone())).into();
        let options = BTreeMap::from([("context:docs".to_owned(), "input:docs".to_owned())]);
        let order = SolveOptions::read(&options, &inputs, &[], &Platform::default()).unwrap().order;
        assert_eq!(order.sources.keys().collect::<Vec<_>>(), ["", "input:docs"]);
        assert_eq!((order.dockerfile_context.as_str(), order.remote.as_str()), ("", ""));
        assert_eq!(order.request.contexts["docs"], NamedContext::Local("input:docs".to_owned()));
    }

    #[test]
    fn the_built_in_frontend_has_several_names() {
        for name in ["docker/dockerfile:1", "docker.io/docker/dockerfile-upstream:master", "dockerfile.v0"] {
            assert!(read(&[("source", name), ("cmdline", name)]).is_ok(), "{name}");
        }
        assert!(read(&[("source", "docker/dockerfile2")]).is_err());
    }

    #[test]
    fn unknown_options_are_rejected_by_name() {
        for (key, value) in [("novelty", "1"), ("attest:sbom", ""), ("context:a", "oci-layout://b"), ("multi-platform", "true")]
        {
            let error = read(&[(key, value)]).unwrap_err();
            assert!(error.message().contains(key.trim_start_matches("context:")), "{error}");
        }
        assert!(read(&[("add-hosts", "a=b")]).is_err());
    }

    #[test]
    fn each_platform_gets_an_order_with_its_contexts() {
        let options = [("platform", "linux/amd64,linux/arm64,amd64"), ("context:a::linux/arm64", "docker-image://b")];
        let orders = read(&options).unwrap().orders();
        let shown =
            orders.iter().map(|(platform, order)| format!("{platform} {:?}", Vec::from_iter(order.request.contexts.keys())));
        assert_eq!(Vec::from_iter(shown), ["linux/amd64 []", "linux/arm64 [\"a\"]"]);
        assert!(orders.iter().all(|(platform, order)| order.request.platform.as_ref() == Some(platform)));
    }

    #[test]
    fn platforms_are_normalized() {
        let show = |text: &str| platform(text).map(|p| format!("{}/{}/{}", p.os, p.architecture, p.variant)).unwrap();
        assert_eq!(show("linux/x86_64"), "linux/amd64/");
        assert_eq!(show("arm64"), "linux/arm64/");
        assert_eq!(show("linux/arm/v6"), "linux/arm/v6");
        assert!(platform("linux/").is_err() && platform("a/b/c/d").is_err());
    }
}
