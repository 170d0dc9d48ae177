//! The filters of `GET /containers/json`.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use skep_types::Time;
use skep_types::container::{ContainerInfo, TASK_LABEL};
use skep_types::host::ImageInfo;

use super::inspect_json::{network_names, word};
use crate::error::{ApiError, Handled};
use crate::filters::{Filters, Patterns};

const KEYS: [&str; 16] = [
    "ancestor",
    "annotation",
    "before",
    "exited",
    "expose",
    "health",
    "id",
    "is-task",
    "isolation",
    "label",
    "name",
    "network",
    "publish",
    "since",
    "status",
    "volume",
];
const STATES: [&str; 7] = ["created", "dead", "exited", "paused", "removing", "restarting", "running"];
const HEALTH: [&str; 4] = ["healthy", "none", "starting", "unhealthy"];

/// A range of ports with their protocol.
type Ports = (RangeInclusive<u16>, String);

/// Parsed filters.
pub(crate) struct ContainerFilters {
    filters: Filters,
    names: Patterns,
    ids: Patterns,
    /// IDs of the images that match `ancestor`, or `None` if the filter is not used.
    images: Option<BTreeSet<String>>,
    exit_codes: Vec<i32>,
    published: Vec<Ports>,
    exposed: Vec<Ports>,
    before: Option<Time>,
    since: Option<Time>,
    is_task: Option<bool>,
}

impl ContainerFilters {
    /// Parses the parameter. `containers` and `images` are those that filter values can refer to.
    pub(crate) fn parse(text: Option<&str>, containers: &[ContainerInfo], images: &[ImageInfo]) -> Handled<Self> {
        let filters = Filters::parse(text, &KEYS)?;
        if let Some(state) = filters.values("status").find(|v| !STATES.contains(v)) {
            return Err(ApiError::invalid(format!("invalid filter 'status={state}'")));
        }
        if let Some(health) = filters.values("health").find(|v| !HEALTH.contains(v)) {
            return Err(ApiError::invalid(format!("Unrecognised filter value for health: {health}")));
        }
        let exit_code = |v: &str| {
            v.parse().map_err(|_| {
                ApiError::invalid(format!("invalid filter 'exited={v}': strconv.Atoi: parsing {v:?}: invalid syntax"))
            })
        };
        // If several containers match, the newest one is the limit for `since`, and the oldest one for `before`.
        let created = |key: &str| -> Handled<Vec<Time>> {
            filters.values(key).map(|target| find(containers, target).map(|c| c.created)).collect()
        };
        let before = created("before")?.into_iter().min();
        let since = created("since")?.into_iter().max();
        Ok(Self {
            names: filters.patterns("name"),
            ids: filters.patterns("id"),
            images: filters
                .contains("ancestor")
                .then(|| filters.values("ancestor").flat_map(|a| descendants(images, a)).collect()),
            exit_codes: filters.values("exited").map(exit_code).collect::<Handled<_>>()?,
            published: filters.values("publish").map(|v| ports("publish", v)).collect::<Handled<_>>()?,
            exposed: filters.values("expose").map(|v| ports("expose", v)).collect::<Handled<_>>()?,
            before,
            since,
            is_task: filters.flag("is-task")?,
            filters,
        })
    }

    /// True if the filters can match stopped containers, which are then listed without `all=1`.
    pub(crate) fn include_stopped(&self) -> bool {
        self.filters.contains("status") || self.filters.contains("exited")
    }

    /// True if a container matches all filters.
    pub(crate) fn matches(&self, info: &ContainerInfo) -> bool {
        let is_task = info.config.labels.contains_key(TASK_LABEL);
        let health = info.health.as_ref().map_or("none", |h| h.status.as_str());
        let has_ended = info.pid == 0 && info.started_at != Time::default();
        let has_volume = |v: &str| {
            info.mounts.iter().any(|m| m.destination == v || if m.name.is_empty() { m.source == v } else { m.name == v })
        };
        let has_network =
            |v: &str| network_names(info).any(|name| name == v) || info.endpoints.iter().any(|e| e.network_id.starts_with(v));
        let mut names = std::iter::once(&info.name).chain(&info.linked_as);
        names.any(|name| self.names.matches(name) || self.names.matches(&format!("/{name}")))
            && self.ids.matches(&info.id)
            && self.filters.exact("status", word(info))
            && self.filters.exact("health", health)
            && self.filters.any("volume", has_volume)
            && self.filters.any("network", has_network)
            && self.filters.labels("label", &info.config.labels)
            && self.filters.labels("annotation", &info.host.runtime.annotations)
            && self.images.as_ref().is_none_or(|images| images.contains(&info.image_id))
            && (self.exit_codes.is_empty() || has_ended && self.exit_codes.contains(&info.exit_code))
            && self.matches_ports(info)
            && self.before.is_none_or(|before| info.created < before)
            && self.since.is_none_or(|since| info.created > since)
            && self.is_task.is_none_or(|requested| requested == is_task)
    }

    /// As in Docker, one matching port is enough.
    fn matches_ports(&self, info: &ContainerInfo) -> bool {
        if self.published.is_empty() && self.exposed.is_empty() {
            return true;
        }
        let contains =
            |ranges: &[Ports], port: u16, protocol: &str| ranges.iter().any(|(r, p)| r.contains(&port) && p == protocol);
        let exposed = info.config.exposed_ports.iter().filter_map(|text| {
            let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
            Some((port.parse().ok()?, protocol))
        });
        let own = info.ports.iter().map(|p| (p.container_port, p.protocol.as_str()));
        info.ports.iter().any(|p| contains(&self.published, p.host_port, p.protocol.as_str()))
            || own.chain(exposed).any(|(port, protocol)| contains(&self.exposed, port, protocol))
    }
}

fn find<'a>(containers: &'a [ContainerInfo], target: &str) -> Handled<&'a ContainerInfo> {
    let name = target.trim_start_matches('/');
    let found = containers.iter().find(|c| c.name == name || c.id == target);
    let found = found.or_else(|| containers.iter().find(|c| !target.is_empty() && c.id.starts_with(target)));
    found.ok_or_else(|| ApiError::new(skep_types::control::Code::NotFound, format!("No such container: {target}")))
}

/// Returns the IDs of an image and of all images that are based on it. A name refers to the image that currently has it.
fn descendants(images: &[ImageInfo], ancestor: &str) -> Vec<String> {
    let Some(image) = super::image_names::find(images, ancestor) else { return Vec::new() };
    // With the same layers, either image may be based on the other one. The parent is known only for images that were built here.
    let has_more = |other: &ImageInfo| {
        !image.layers.is_empty() && other.layers.len() > image.layers.len() && other.layers.starts_with(&image.layers)
    };
    // An ID is the digest of a configuration that contains the parent's ID, so parents form no cycle.
    let descends = |other: &ImageInfo| {
        let mut line = std::iter::successors(Some(other), |child| images.iter().find(|parent| parent.id == child.parent));
        line.any(|member| member.id == image.id)
    };
    let is_based = |other: &&ImageInfo| descends(other) || has_more(other);
    images.iter().filter(is_based).map(|i| i.id.clone()).collect()
}

/// Parses a port or a range such as `8000-8010/udp`.
fn ports(key: &str, text: &str) -> Handled<Ports> {
    if text.contains(':') {
        return Err(ApiError::invalid(format!("filter for '{key}' should not contain ':': {text}")));
    }
    let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first), Ok(last)) if first <= last => Ok((first..=last, protocol.to_owned())),
        _ => Err(ApiError::invalid(format!("error while looking up for {key} {text}: invalid port range"))),
    }
}

#[cfg(test)]
mod tests {
    use skep_types::container::{EndpointInfo, MountPoint, PortMap};
    use skep_types::spec::Protocol;

    use super::*;

    fn container(name: &str, created: i64) -> ContainerInfo {
        ContainerInfo {
            id: format!("{created:064x}"),
            name: name.to_owned(),
            created: Time(created),
            ..ContainerInfo::default()
        }
    }

    fn matching(filters: &str, containers: &[ContainerInfo], images: &[ImageInfo]) -> String {
        let filters = ContainerFilters::parse(Some(filters), containers, images).expect("valid filters");
        containers.iter().filter(|c| filters.matches(c)).map(|c| c.name.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn container_filters_match_names_times_and_objects() {
        let mut web = container("web", 1);
        web.endpoints =
            vec![EndpointInfo { network: "front".to_owned(), network_id: "ab12".to_owned(), ..EndpointInfo::default() }];
        web.mounts = vec![MountPoint { source: "/tmp".to_owned(), destination: "/data".to_owned(), ..MountPoint::default() }];
        web.ports =
            vec![PortMap { protocol: Protocol::Tcp, container_port: 80, host_ip: None, host_port: 8080, host_port_end: 0 }];
        let mut db = container("web-db", 2);
        db.host.network_mode = "none".to_owned();
        db.config.exposed_ports = vec!["5432/tcp".to_owned()];
        let all = [web, db, container("myweb", 3)];
        for (filters, names) in [
            (r#"{"name":["^web$"]}"#, "web"),
            (r#"{"name":["^/web"]}"#, "web web-db"),
            (r#"{"network":["none"]}"#, "web-db"),
            (r#"{"network":["ab"]}"#, "web"),
            (r#"{"volume":["/tmp"]}"#, "web"),
            (r#"{"volume":["/data"]}"#, "web"),
            (r#"{"publish":["8000-8100"]}"#, "web"),
            (r#"{"expose":["5432","80/tcp"]}"#, "web web-db"),
            (r#"{"since":["web"]}"#, "web-db myweb"),
            (r#"{"before":["web-db"]}"#, "web"),
        ] {
            assert_eq!(matching(filters, &all, &[]), names, "{filters}");
        }
    }

    #[test]
    fn ancestor_is_the_image_that_has_the_name_now() {
        let image = |id: &str, tag: &str, layers: &[&str]| ImageInfo {
            id: format!("sha256:{id}"),
            repo_tags: vec![tag.to_owned()],
            layers: layers.iter().map(|l| (*l).to_owned()).collect(),
            ..ImageInfo::default()
        };
        let images = [image("aa", "app:1", &["x"]), image("bb", "app:latest", &["y"]), image("cc", "child:1", &["y", "z"])];
        let mut all = [container("old", 1), container("new", 2), container("child", 3)];
        for (container, image) in all.iter_mut().zip(&images) {
            container.image_id.clone_from(&image.id);
            container.config.image = "app".to_owned();
        }
        assert_eq!(matching(r#"{"ancestor":["app"]}"#, &all, &images), "new child");
        assert_eq!(matching(r#"{"ancestor":["aa"]}"#, &all, &images), "old");
        // An image that only adds a label has the layers of its base.
        let labelled = ImageInfo { parent: images[1].id.clone(), ..image("dd", "labelled:1", &["y"]) };
        let with = [&images[..], &[labelled]].concat();
        let mut more = [&all[..], &[container("labelled", 4)]].concat();
        more[3].image_id.clone_from(&with[3].id);
        assert_eq!(matching(r#"{"ancestor":["labelled:1"]}"#, &more, &with), "child labelled", "not its base");
        assert_eq!(matching(r#"{"ancestor":["app"]}"#, &more, &with), "new child labelled");
        assert_eq!(matching(r#"{"ancestor":["missing"]}"#, &all, &images), "");
    }

    #[test]
    fn invalid_container_filters_are_rejected() {
        let error = |text: &str| ContainerFilters::parse(Some(text), &[], &[]).err().expect("invalid").0.message;
        assert_eq!(error(r#"{"status":["nope"]}"#), "invalid filter 'status=nope'");
        assert_eq!(error(r#"{"health":["fine"]}"#), "Unrecognised filter value for health: fine");
        assert_eq!(error(r#"{"since":["x"]}"#), "No such container: x");
        assert!(error(r#"{"publish":["1:2"]}"#).contains("should not contain ':'"));
    }
}
