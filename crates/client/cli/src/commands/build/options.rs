//! Options of `build`, converted to the parameters of the API. Options that Skep does not support are rejected by name.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_dockerfile::{BuildRequest, NamedContext, Platform, is_git};
use skep_types::build_cache::CacheSpec;

use crate::app::Failure;
use crate::grammar::Matches;
use crate::options::refs;

pub(super) const FLAGS: &str = "
    --add-host list* Add a custom host-to-IP mapping (format: \"host:ip\")
    --allow list* Allow extra privileges for the build: network.host
    --annotation list* Add annotation to the image (not supported)
    --attest list* Attestation parameters (not supported)
    --build-arg list* Set build-time variables
    --build-context list* Additional build contexts (e.g., name=path)
    --builder string Builder instance: only \"default\"
    --cache-from list* External cache sources: an image, or \"type=registry,ref=NAME\"
    --cache-to list* Cache export destinations: \"type=registry,ref=NAME[,mode=max]\" or \"type=inline\"
    --call string Set method for evaluating build (\"build\", \"check\", \"outline\", \"targets\")
    --cgroup-parent string Set the parent cgroup for the RUN instructions during build
    --check bool Check the Dockerfile for problems without a build
    --compress bool Compress the build context using gzip (no effect in Skep)
    --cpu-period int Limit the CPU CFS (Completely Fair Scheduler) period
    --cpu-quota int Limit the CPU CFS (Completely Fair Scheduler) quota
    -c --cpu-shares int CPU shares (relative weight)
    --cpuset-cpus string CPUs in which to allow execution (0-3, 0,1)
    --cpuset-mems string MEMs in which to allow execution (0-3, 0,1)
    --disable-content-trust bool Skip image verification (no effect in Skep)
    -f --file string Name of the Dockerfile (default: \"PATH/Dockerfile\")
    --force-rm bool Always remove intermediate containers (no effect in Skep)
    --iidfile string Write the image ID to a file
    --isolation string Container isolation technology: only \"default\"
    --label list* Set metadata for an image
    --load bool Store the image in the daemon (default true)
    -m --memory bytes Memory limit
    --memory-swap string Swap limit equal to memory plus swap: -1 to enable unlimited swap
    --metadata-file string Write build result metadata to a file
    --network string Set the networking mode for the RUN instructions during build: default, none, host or a network
    --no-cache bool Do not use cache when building the image
    --no-cache-filter list* Do not cache specified stages
    -o --output list* Output destination (format: \"type=local,dest=path\")
    --platform list* Set target platform for build
    --progress string Set type of progress output (\"auto\", \"plain\", \"tty\", \"quiet\") (default auto)
    --provenance string Provenance attestation: only \"false\"
    --pull bool Always attempt to pull all referenced images
    --push bool Push the image to its registry
    -q --quiet bool Suppress the build output and print image ID on success
    --rm bool Remove intermediate containers after a successful build (no effect in Skep)
    --sbom string SBOM attestation: only \"false\"
    --secret list* Secret to expose to the build (format: \"id=mysecret[,src=/local/secret]\")
    --security-opt list* Security options (not supported)
    --shm-size bytes Shared memory size for build containers
    --squash bool Squash newly built layers into a single new layer (not supported)
    --ssh list* SSH agent socket or keys to expose to the build (not supported)
    -t --tag list* Name and optionally a tag (format: \"name:tag\")
    --target string Set the target build stage to build
    --ulimit ulimit* Ulimit options";

/// Options that change the result, but are not supported.
const UNSUPPORTED: [&str; 6] = ["annotation", "attest", "security-opt", "squash", "ssh", "isolation"];
/// Flags whose value is a parameter of the same meaning.
const SAME: [(&str, &str); 9] = [
    ("target", "target"),
    ("memory-swap", "memswap"),
    ("cpu-shares", "cpushares"),
    ("cpu-period", "cpuperiod"),
    ("cpu-quota", "cpuquota"),
    ("cpuset-cpus", "cpusetcpus"),
    ("cpuset-mems", "cpusetmems"),
    ("cgroup-parent", "cgroupparent"),
    ("network", "networkmode"),
];

fn unsupported(option: &str) -> Failure {
    Failure::new(format!("{option} is not supported by this command. `docker buildx build` may support it"))
}

/// Rejects options that have no counterpart in Skep.
pub(super) fn check(matches: &Matches) -> Result<(), Failure> {
    let is_default = |name: &str, value: &str| match name {
        "isolation" => matches!(value, "default" | ""),
        "squash" => value == "false",
        _ => value.is_empty(),
    };
    for name in UNSUPPORTED {
        if matches.list(name).iter().any(|value| !is_default(name, value)) {
            return Err(unsupported(&format!("--{name}")));
        }
    }
    // The daemon cannot reach the directories of this client.
    let is_local = |cache: &str| CacheSpec::parse(cache).is_some_and(|cache| cache.kind == "local");
    if let Some(cache) = matches.list("cache-to").iter().find(|cache| is_local(cache)) {
        return Err(unsupported(&format!("--cache-to {cache}")));
    }
    for name in ["provenance", "sbom"] {
        if let Some(value) = matches.text(name).filter(|value| !matches!(*value, "false" | "0" | "disabled=true")) {
            return Err(unsupported(&format!("--{name}={value}")));
        }
    }
    match matches.text("builder") {
        None | Some("default" | "") => Ok(()),
        Some(other) => Err(unsupported(&format!("--builder {other}"))),
    }
}

/// Returns build arguments or labels by name. An argument without a value takes it from the environment.
fn arguments(matches: &Matches, environment: impl Fn(&str) -> Option<String>) -> BTreeMap<String, Option<String>> {
    let one = |text: &String| match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
        None => (text.clone(), environment(text)),
    };
    matches.list("build-arg").iter().map(one).collect()
}

/// Returns the additional contexts by name. Those of this host have the path of their directory.
fn contexts(matches: &Matches) -> Result<BTreeMap<String, NamedContext>, Failure> {
    let one = |text: &String| {
        let invalid = |why: &str| Failure::invalid_flag("--build-context", text, why);
        let (name, value) = text.split_once('=').ok_or_else(|| invalid("expected key=value"))?;
        if name.is_empty() || value.is_empty() {
            return Err(invalid("expected key=value"));
        }
        let source = match value.split_once("://") {
            Some(("docker-image", image)) => NamedContext::Image(image.to_owned()),
            Some(("http" | "https", _)) => NamedContext::Url(value.to_owned()),
            _ if is_git(value) => NamedContext::Url(value.to_owned()),
            Some((scheme, _)) => return Err(unsupported(&format!("--build-context with {scheme}://"))),
            None => NamedContext::Local(value.to_owned()),
        };
        Ok((name.to_owned(), source))
    };
    matches.list("build-context").iter().map(one).collect()
}

/// Parameters of a request to the daemon.
pub(super) type QueryParameters = Vec<(&'static str, String)>;

/// Returns the names of the caches in registries.
pub(super) fn cache_names(parameters: &QueryParameters) -> Vec<String> {
    let lists = parameters.iter().filter(|(name, _)| matches!(*name, "cachefrom" | "cacheto"));
    let caches = lists.flat_map(|(_, list)| serde_json::from_str::<Vec<String>>(list).unwrap_or_default());
    caches.filter_map(|cache| CacheSpec::parse(&cache)?.attributes.remove("ref")).collect()
}

/// The options of a build.
#[derive(Debug, Default)]
pub(super) struct BuildOptions {
    /// Options that influence the steps.
    pub(super) request: BuildRequest,
    /// All parameters of the API except those for the contexts.
    pub(super) parameters: QueryParameters,
}

/// Reads the options. `proxies` are build arguments that an explicit `--build-arg` replaces.
pub(super) fn read(
    matches: &Matches,
    proxies: Vec<(String, String)>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<BuildOptions, Failure> {
    let mut parameters = QueryParameters::new();
    let mut args: BTreeMap<String, Option<String>> = proxies.into_iter().map(|(name, value)| (name, Some(value))).collect();
    args.extend(arguments(matches, &environment));
    let labels: BTreeMap<String, String> = matches
        .list("label")
        .iter()
        .map(|label| label.split_once('=').map_or((label.clone(), String::new()), |(k, v)| (k.to_owned(), v.to_owned())))
        .collect();
    let platform = match matches.list("platform") {
        [] => environment("DOCKER_DEFAULT_PLATFORM").unwrap_or_default(),
        [one] if !one.contains(',') => one.clone(),
        _ => {
            return Err(Failure::new(
                "multi-platform builds need docker buildx: use it, or give one --platform for each build",
            ));
        }
    };
    parameters.extend(matches.list("tag").iter().map(|tag| ("t", tag.clone())));
    parameters.extend(SAME.iter().map(|(flag, name)| (*name, matches.text_or_empty(flag).to_owned())));
    for (flag, name) in [("memory", "memory"), ("shm-size", "shmsize")] {
        parameters.extend(matches.bytes(flag).map(|bytes| (name, bytes.to_string())));
    }
    for (flag, name) in [("no-cache", "nocache"), ("pull", "pull")] {
        parameters.extend(matches.on(flag).then(|| (name, "1".to_owned())));
    }
    for (flag, name) in [("no-cache-filter", "nocachefilter"), ("allow", "allow")] {
        let all = matches.list(flag).iter().flat_map(|list| list.split(',')).filter(|value| !value.is_empty());
        parameters.extend(all.map(|value| (name, value.to_owned())));
    }
    for (flag, name) in [("cache-from", "cachefrom"), ("cache-to", "cacheto")] {
        let caches = matches.list(flag);
        parameters.extend((!caches.is_empty()).then(|| (name, serde_json::json!(caches).to_string())));
    }
    for text in matches.list("add-host") {
        let host = refs::host(text).map_err(|why| Failure::invalid_flag("--add-host", text, &why))?;
        // Service specs have the reverse order.
        let (address, name) = host.split_once(' ').unwrap_or_default();
        parameters.push(("extrahosts", format!("{name}:{address}")));
    }
    let limit = |text: &String| refs::ulimit(text).map_err(|why| Failure::invalid_flag("--ulimit", text, &why));
    let limits = matches.list("ulimit").iter().map(limit).collect::<Result<Vec<Value>, _>>()?;
    if !limits.is_empty() {
        parameters.push(("ulimits", Value::from(limits).to_string()));
    }
    let architecture = skep_units::architecture(std::env::consts::ARCH).to_owned();
    let host = Platform { os: "linux".to_owned(), architecture, variant: String::new() };
    let request = BuildRequest {
        target: matches.text_or_empty("target").to_owned(),
        // The daemon reports an invalid platform.
        platform: Platform::parse(&platform, &host).ok().filter(|_| !platform.is_empty()),
        build_platform: host,
        contexts: contexts(matches)?,
        args,
        labels,
        ..BuildRequest::default()
    };
    let object =
        |value: Value| if value.as_object().is_some_and(|all| all.is_empty()) { String::new() } else { value.to_string() };
    parameters.push(("platform", platform));
    parameters.push(("buildargs", object(serde_json::json!(request.args))));
    parameters.push(("labels", object(serde_json::json!(request.labels))));
    Ok(BuildOptions { request, parameters })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read as matches;

    fn parameters(line: &str) -> Result<String, String> {
        let matches = matches(line);
        check(&matches).map_err(|e| e.message)?;
        let environment = |name: &str| (name == "FROM_ENV").then(|| "e".to_owned());
        let proxies = vec![("HTTP_PROXY".to_owned(), "p".to_owned()), ("A".to_owned(), "p".to_owned())];
        let options = read(&matches, proxies, environment).map_err(|e| e.message)?;
        let given = options.parameters.iter().filter(|(_, value)| !value.is_empty());
        Ok(given.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn options_become_parameters() {
        let proxies = r#"{"A":"p","HTTP_PROXY":"p"}"#;
        for (line, expected) in [
            ("-t a -t b:1 --target x", format!("t=a t=b:1 target=x buildargs={proxies}")),
            (
                "--build-arg A=1=2 --build-arg FROM_ENV --build-arg NONE",
                r#"buildargs={"A":"1=2","FROM_ENV":"e","HTTP_PROXY":"p","NONE":null}"#.to_owned(),
            ),
            (
                "--no-cache --pull -m 1k --memory-swap -1 --add-host a=[::1] --network none",
                format!("memswap=-1 networkmode=none memory=1024 nocache=1 pull=1 extrahosts=a:::1 buildargs={proxies}"),
            ),
            (
                "--ulimit nofile=1:2 --no-cache-filter a,b --label l --platform linux/arm64 --provenance=false --rm",
                format!(
                    "nocachefilter=a nocachefilter=b ulimits=[{}] platform=linux/arm64 buildargs={proxies} labels={}",
                    r#"{"Hard":2,"Name":"nofile","Soft":1}"#, r#"{"l":""}"#
                ),
            ),
        ] {
            assert_eq!(parameters(&format!("build {line} .")), Ok(expected), "{line}");
        }
    }

    #[test]
    fn registries_of_caches_get_credentials() {
        let line = "build --cache-from a.test/c --cache-to type=inline --cache-to type=registry,ref=b.test/c,mode=max .";
        let options = read(&matches(line), Vec::new(), |_| None).expect("valid");
        assert_eq!(cache_names(&options.parameters), ["a.test/c", "b.test/c"]);
    }

    #[test]
    fn unsupported_options_are_rejected_by_name() {
        for (line, name) in [
            ("--ssh default", "--ssh"),
            ("--cache-to type=local,dest=x", "--cache-to"),
            ("--squash", "--squash"),
            ("--provenance=mode=max", "--provenance=mode=max"),
            ("--builder mine", "--builder mine"),
            ("--build-context a=oci-layout://x", "oci-layout://"),
            ("--build-context a", "expected key=value"),
            ("--platform linux/amd64,linux/arm64", "multi-platform"),
            ("--add-host x", "bad format for add-host"),
        ] {
            let error = parameters(&format!("build {line} .")).expect_err(line);
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn contexts_are_directories_images_or_addresses() {
        let found = contexts(&matches(
            "build --build-context a=docker-image://b:1 --build-context src=../x --build-context \
             g=https://host/r.git#v1 .",
        ));
        let expected = [
            ("a", NamedContext::Image("b:1".to_owned())),
            ("g", NamedContext::Url("https://host/r.git#v1".to_owned())),
            ("src", NamedContext::Local("../x".to_owned())),
        ];
        assert_eq!(found, Ok(expected.map(|(name, source)| (name.to_owned(), source)).into()));
    }
}
