//! Images that services build (`build`), as options of the command `build`.
//!
//! A swarm does not build images, so a stack only refers to the result.

use std::collections::BTreeMap;
use std::path::Path;

use skep_types::build_cache::CacheSpec;

use crate::dependencies::{self, Dependency};
use crate::load::Project;
use crate::node::{Value, YamlNode};
use crate::report::{FileErrors, ProblemReport, SourcePosition};
use crate::volumes::Paths;

/// Settings with the option of the same meaning.
const OPTIONS: [(&str, &str); 5] = [
    ("target", "--target"),
    ("network", "--network"),
    ("shm_size", "--shm-size"),
    ("isolation", "--isolation"),
    ("provenance", "--provenance"),
];
/// Lists with the option for each of their items.
const LISTS: [(&str, &str); 3] = [("no_cache_filter", "--no-cache-filter"), ("tags", "--tag"), ("entitlements", "--allow")];
/// Settings that have no counterpart.
const UNSUPPORTED: [&str; 2] = ["privileged", "ssh"];

/// Key of a service in a preview, with the names that its image has outside of the preview.
pub(crate) const FORMER_NAMES: &str = "x-skep-former-names";

/// An image that is built for a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceBuild {
    /// Key of the service.
    pub service: String,
    /// Name of the image.
    pub image: String,
    /// Position of `build` in the file.
    pub position: SourcePosition,
    /// Directory or address of the files.
    pub context: String,
    /// Options for the command `build`, without the context.
    pub options: Vec<String>,
    /// Values of `--cache-to`. They are separate from `options`, because previews must not write them.
    pub cache_to: Vec<String>,
    /// Further names of the image. `options` has them, too.
    pub tags: Vec<String>,
    /// The platforms that the file lists, such as `linux/arm64`.
    pub platforms: Vec<String>,
    /// Text of the Dockerfile, if the Compose file contains it.
    pub dockerfile: Option<String>,
}

impl Project {
    /// Removes `build` from all services and returns what to build, in order. A service without `image` gets the name `STACK-SERVICE:latest`,
    /// as in Docker Compose. Relative paths start in `directory`.
    ///
    /// # Errors
    /// Returns settings that are not supported.
    pub fn take_builds(&mut self, stack: &str, directory: &Path) -> Result<Vec<ServiceBuild>, FileErrors> {
        let mut report = ProblemReport::default();
        let mut builds = Vec::new();
        let mut former_names = BTreeMap::new();
        let secrets = self.root.get("secrets").cloned();
        let (images, stages) = (self.images(stack), self.build_stages(&mut report));
        let services = self.root.map_mut().and_then(|root| root.get_mut("services"));
        for (key, entry) in services.and_then(|entry| entry.node.map_mut()).into_iter().flatten() {
            let service = &mut entry.node;
            if let Some(image) = service.take(crate::adapt::IMAGE_OF).and_then(|other| images.get(other.str()?)) {
                service.set("image", YamlNode::text(&service.at, image.clone()));
            }
            former_names.extend(service.take(FORMER_NAMES).and_then(|names| Some((key.clone(), names.scalar()?))));
            let Some(build) = service.map_mut().and_then(|map| map.remove("build")) else { continue };
            let image = images.get(key).cloned().unwrap_or_default();
            service.set("image", YamlNode::text(&build.key_at, image.clone()));
            let reader = BuildReader {
                build: &build.node,
                path: format!("services.{key}.build"),
                directory,
                secrets: secrets.as_ref(),
                images: &images,
            };
            let options = reader.options(&image, &mut report);
            let text = |name: &str| build.node.get(name).and_then(YamlNode::str).map(str::to_owned);
            let list = |name| build.node.get(name).into_iter().flat_map(YamlNode::items).filter_map(YamlNode::scalar).collect();
            builds.push(ServiceBuild {
                service: key.clone(),
                image,
                position: build.key_at.clone(),
                context: reader.place(text("context").as_deref().unwrap_or(".")),
                options,
                cache_to: reader.caches("cache_to").map(|cache| ignoring_errors(&cache)).collect(),
                tags: list("tags"),
                platforms: list("platforms"),
                dockerfile: text("dockerfile_inline"),
            });
        }
        self.warnings.retain(|warning| warning.key != "build");
        builds.sort_by_key(|build| stages.get(&build.service).copied());
        let mut contexts = Vec::new();
        for build in &mut builds {
            // Those of the file come later, and replace these.
            build.options.splice(2..2, contexts.iter().cloned());
            for name in former_names.get(&build.service).into_iter().flat_map(|names| names.split(' ')) {
                contexts.extend(["--build-context".to_owned(), format!("{name}=docker-image://{}", build.image)]);
            }
        }
        report.finish().map(|_| builds)
    }

    /// Returns the image of each service.
    fn images(&self, stack: &str) -> BTreeMap<String, String> {
        let image = |key: &str, service: &YamlNode| {
            let own = service.get("image").and_then(YamlNode::str).filter(|image| !image.is_empty());
            own.map_or_else(|| format!("{}-{key}:latest", stack.to_lowercase()), str::to_owned)
        };
        let services = self.root.get("services").into_iter().flat_map(YamlNode::entries);
        services.map(|(key, entry)| (key.clone(), image(key, &entry.node))).collect()
    }

    /// Returns the order of the builds. An image may be based on that of a service which it depends on, or which is one of its contexts.
    fn build_stages(&self, report: &mut ProblemReport) -> BTreeMap<String, usize> {
        let mut graph = dependencies::graph(&self.root, report);
        for (key, entry) in self.root.get("services").into_iter().flat_map(YamlNode::entries) {
            let Some(build) = entry.node.get("build") else { continue };
            for (_, context) in pairs(build.get("additional_contexts")) {
                if let Some(other) = context.strip_prefix("service:").filter(|other| graph.contains_key(*other)) {
                    graph.entry(key.clone()).or_default().push(Dependency::started(other, &build.at));
                }
            }
        }
        dependencies::stages(&graph, report)
    }
}

struct BuildReader<'a> {
    build: &'a YamlNode,
    path: String,
    directory: &'a Path,
    /// The section `secrets` of the file.
    secrets: Option<&'a YamlNode>,
    /// Images of all services.
    images: &'a BTreeMap<String, String>,
}

/// True for addresses, which the daemon fetches.
pub(crate) fn is_address(place: &str) -> bool {
    place.contains("://") || place.starts_with("git@") || place.starts_with("github.com/")
}

/// A deploy does not depend on a cache.
fn ignoring_errors(cache: &str) -> String {
    let Some(mut spec) = CacheSpec::parse(cache) else { return cache.to_owned() };
    spec.attributes.entry("ignore-error".to_owned()).or_insert_with(|| "true".to_owned());
    spec.to_string()
}

impl BuildReader<'_> {
    /// Returns the caches in registries and images. As the specification says, those of other types are left out.
    fn caches(&self, key: &str) -> impl Iterator<Item = String> {
        let is_known =
            |cache: &String| CacheSpec::parse(cache).is_some_and(|cache| matches!(cache.kind.as_str(), "registry" | "inline"));
        self.build.get(key).map(YamlNode::items).unwrap_or_default().iter().filter_map(YamlNode::scalar).filter(is_known)
    }

    /// Returns an absolute path, or an address unchanged.
    fn place(&self, text: &str) -> String {
        let paths = Paths { base: self.directory, home: None, raw: false };
        if is_address(text) { text.to_owned() } else { paths.absolute_text(text) }
    }

    fn options(&self, image: &str, report: &mut ProblemReport) -> Vec<String> {
        let mut options = vec!["--tag".to_owned(), image.to_owned()];
        let mut add = |flag: &str, value: String| options.extend([flag.to_owned(), value]);
        let scalar = |key: &str| self.build.get(key).and_then(YamlNode::scalar);
        for (key, flag) in OPTIONS {
            scalar(key).into_iter().for_each(|value| add(flag, value));
        }
        for (key, flag) in LISTS {
            let items = self.build.get(key).map(YamlNode::items).unwrap_or_default();
            items.iter().filter_map(YamlNode::scalar).for_each(|value| add(flag, value));
        }
        self.caches("cache_from").for_each(|cache| add("--cache-from", cache));
        if let Some(file) = scalar("dockerfile") {
            let context = scalar("context").unwrap_or_else(|| ".".to_owned());
            // The daemon looks for the file if it fetches the context.
            let file =
                if is_address(&context) { file } else { Path::new(&self.place(&context)).join(file).display().to_string() };
            add("--file", file);
        }
        for (key, flag) in [("args", "--build-arg"), ("labels", "--label")] {
            for (name, entry) in self.build.get(key).into_iter().flat_map(YamlNode::entries) {
                // An argument without a value comes from the environment.
                add(flag, entry.node.scalar().map_or_else(|| name.clone(), |value| format!("{name}={value}")));
            }
        }
        for (name, value) in pairs(self.build.get("additional_contexts")) {
            match value.strip_prefix("service:").map(|other| self.images.get(other)) {
                None => add("--build-context", format!("{name}={}", self.place(&value))),
                Some(Some(image)) => add("--build-context", format!("{name}=docker-image://{image}")),
                Some(None) => {
                    let text = format!("{}.additional_contexts.{name}: {value} is not a service of the file", self.path);
                    report.error(&self.build.at, text);
                }
            }
        }
        for (name, value) in pairs(self.build.get("extra_hosts")) {
            add("--add-host", format!("{name}:{value}"));
        }
        for (name, entry) in self.build.get("ulimits").into_iter().flat_map(YamlNode::entries) {
            let side = |key: &str| entry.node.get(key).and_then(YamlNode::scalar).unwrap_or_default();
            let limit = entry.node.scalar().unwrap_or_else(|| format!("{}:{}", side("soft"), side("hard")));
            add("--ulimit", format!("{name}={limit}"));
        }
        self.secrets(&mut add, report);
        for (key, flag) in [("no_cache", "--no-cache"), ("pull", "--pull")] {
            if matches!(self.build.get(key).map(|node| &node.value), Some(Value::Bool(true))) {
                options.push(flag.to_owned());
            }
        }
        for key in UNSUPPORTED {
            let value = self.build.get(key).filter(|node| !matches!(node.value, Value::Bool(false)));
            if let Some(node) = value {
                report.error(&node.at, format!("{}.{key} is not supported", self.path));
            }
        }
        options
    }

    /// Adds the secrets of the build, whose contents the section `secrets` describes.
    fn secrets(&self, add: &mut impl FnMut(&str, String), report: &mut ProblemReport) {
        for item in self.build.get("secrets").map(YamlNode::items).unwrap_or_default() {
            let text = |key: &str| item.get(key).and_then(YamlNode::str);
            let Some(source) = item.str().or_else(|| text("source")) else { continue };
            let id = text("target").unwrap_or(source);
            let secret = self.secrets.and_then(|secrets| secrets.get(source));
            let field = |key: &str| secret.and_then(|secret| secret.get(key)).and_then(YamlNode::str);
            match (field("file"), field("environment")) {
                (Some(file), _) => add("--secret", format!("id={id},src={file}")),
                (None, Some(variable)) => add("--secret", format!("id={id},env={variable}")),
                (None, None) => {
                    let text = format!("{}.secrets: {source} needs a file or environment in the section secrets", self.path);
                    report.error(&item.at, text);
                }
            }
        }
    }
}

/// Returns the entries of a mapping, or of a list with items such as `name=value` or `name:value`.
fn pairs(node: Option<&YamlNode>) -> Vec<(String, String)> {
    let Some(node) = node else { return Vec::new() };
    let listed = node.items().iter().filter_map(|item| {
        let (name, value) = item.str()?.split_once(['=', ':'])?;
        Some((name.to_owned(), value.to_owned()))
    });
    let values = |entry: &YamlNode| match &entry.value {
        Value::List(items) => items.iter().filter_map(YamlNode::scalar).collect(),
        _ => entry.scalar().into_iter().collect::<Vec<_>>(),
    };
    let named = node.entries().flat_map(|(name, entry)| values(&entry.node).into_iter().map(|value| (name.clone(), value)));
    listed.chain(named).collect()
}
