//! Converts the mounts of a service: `volumes`, and the short form `tmpfs`.

use std::collections::BTreeSet;

use serde_json::Value as JsonValue;
use serde_json::json;

use super::{JsonObject, StackBuilder, flag, mode, pairs, text};
use crate::mode::MAX;
use crate::node::{Value, YamlNode};
use crate::report::{ComposeWarning, WarningKind};

impl StackBuilder<'_> {
    pub(super) fn mounts(&mut self, node: &YamlNode, path: &str) -> Vec<JsonValue> {
        let mut made: Vec<JsonValue> = Vec::new();
        let mut targets = BTreeSet::new();
        for (n, mount) in node.get("volumes").map(YamlNode::items).unwrap_or_default().iter().enumerate() {
            let path = format!("{path}.volumes.{n}");
            let target = text(mount, "target").unwrap_or_default();
            if !targets.insert(target.to_owned()) {
                self.report.error(&mount.at, format!("{path}: duplicate mount point: {target}"));
            }
            made.extend(self.mount(mount, target, &path));
        }
        for (n, item) in node.get("tmpfs").map(YamlNode::items).unwrap_or_default().iter().enumerate() {
            let path = format!("{path}.tmpfs.{n}");
            let (target, options) = item.str().and_then(|t| t.split_once(':')).unwrap_or((item.str().unwrap_or_default(), ""));
            if !target.starts_with('/') {
                self.report.error(&item.at, format!("{path}: invalid mount target, must be an absolute path: {target}"));
            }
            if !targets.insert(target.to_owned()) {
                self.report.error(&item.at, format!("{path}: duplicate mount point: {target}"));
            }
            made.push(self.tmpfs(item, target, options, &path));
        }
        made.sort_by(|a, b| a["Target"].as_str().cmp(&b["Target"].as_str()));
        made
    }

    fn tmpfs(&mut self, item: &YamlNode, target: &str, options: &str, path: &str) -> JsonValue {
        let (mut settings, mut others) = (JsonObject::default(), Vec::new());
        for option in options.split(',').filter(|o| !o.is_empty()) {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let number = match key {
                "size" if !(self.project.is_compose && value.ends_with('%')) => skep_units::size::parse(value).ok(),
                "mode" => i64::from_str_radix(value, 8).ok().filter(|mode| (0..=MAX).contains(mode)),
                _ if self.project.is_compose => {
                    others.push(option.splitn(2, '=').collect::<Vec<_>>());
                    continue;
                }
                _ => {
                    self.report.warn(ComposeWarning {
                        position: item.at.clone(),
                        kind: WarningKind::Note,
                        key: "tmpfs".to_owned(),
                        path: path.to_owned(),
                        text: format!("option {option:?} is ignored for tmpfs mounts of a service"),
                    });
                    continue;
                }
            };
            match number {
                Some(number) => settings.put(if key == "size" { "SizeBytes" } else { "Mode" }, number),
                None => {
                    self.report.error(&item.at, format!("{path}: invalid {key}: {value:?}"));
                    continue;
                }
            };
        }
        settings.filled("Options", others);
        let mut body = JsonObject::default();
        body.put("Type", "tmpfs").put("Target", target).filled("TmpfsOptions", settings.done());
        body.done()
    }

    fn mount(&mut self, mount: &YamlNode, target: &str, path: &str) -> Option<JsonValue> {
        let kind = text(mount, "type").unwrap_or("volume");
        let source = text(mount, "source").unwrap_or_default();
        let mut body = JsonObject::default();
        body.put("Type", kind).put("Target", target);
        body.non_default("ReadOnly", flag(mount, "read_only")).non_default("Consistency", text(mount, "consistency"));
        match kind {
            "bind" => {
                body.put("Source", source);
                let mut options = bind_options(mount);
                if self.project.is_compose {
                    // `skep up` creates the path unless the file forbids it.
                    options.maybe("CreateMountpoint", mount.get("bind").and_then(|bind| flag(bind, "create_host_path")));
                }
                body.filled("BindOptions", options.done());
            }
            "image" => {
                body.put("Source", source);
                let mut options = JsonObject::default();
                options.non_default("Subpath", mount.get("image").and_then(|own| text(own, "subpath")));
                body.filled("ImageOptions", options.done());
            }
            "tmpfs" => {
                body.filled("TmpfsOptions", self.tmpfs_options(mount, path));
            }
            // Volumes of a cluster driver keep their name, which may also be that of a volume group.
            "cluster" => {
                body.put("Source", source).put("ClusterOptions", json!({}));
            }
            _ => self.named_volume(mount, source, path, &mut body)?,
        }
        Some(body.done())
    }

    fn tmpfs_options(&mut self, mount: &YamlNode, path: &str) -> JsonValue {
        let mut options = JsonObject::default();
        if let Some(given) = mount.get("tmpfs") {
            let path = format!("{path}.tmpfs");
            options.non_default("SizeBytes", self.bytes(given, "size", &path)).maybe("Mode", mode(given));
        }
        options.done()
    }

    fn named_volume(&mut self, mount: &YamlNode, source: &str, path: &str, body: &mut JsonObject) -> Option<()> {
        let none = YamlNode::new(&mount.at, Value::Null);
        let own = mount.get("volume").unwrap_or(&none);
        let mut options = JsonObject::default();
        options.non_default("NoCopy", flag(own, "nocopy")).non_default("Subpath", text(own, "subpath"));
        if source.is_empty() {
            // An anonymous volume is removed together with its container.
            let labels = pairs(own, "labels");
            options.filled("Labels", labels);
            body.filled("VolumeOptions", options.done());
            return Some(());
        }
        let Some(entry) = self.project.root.get("volumes").and_then(|v| v.map()?.get(source)) else {
            let at = mount.get("source").map_or(&mount.at, |n| &n.at);
            self.report.error(at, format!("{path}: undefined volume {source:?}"));
            return None;
        };
        let volume = &entry.node;
        let external = flag(volume, "external") == Some(true);
        let name = text(volume, "name").map(str::to_owned);
        body.put("Source", name.unwrap_or_else(|| if external { source.to_owned() } else { self.scoped(source) }));
        if !external {
            let mut labels = self.labels(volume);
            labels.extend(pairs(own, "labels"));
            options.put("Labels", labels);
            let mut driver = JsonObject::default();
            driver.maybe("Name", text(volume, "driver")).filled("Options", pairs(volume, "driver_opts"));
            options.filled("DriverConfig", driver.done());
        }
        body.filled("VolumeOptions", options.done());
        Some(())
    }
}

fn bind_options(mount: &YamlNode) -> JsonObject {
    let mut options = JsonObject::default();
    if let Some(given) = mount.get("bind") {
        options.maybe("Propagation", text(given, "propagation").filter(|p| !p.is_empty()));
        match text(given, "recursive") {
            Some("disabled") => options.put("NonRecursive", true),
            Some("writable") => options.put("ReadOnlyNonRecursive", true),
            Some("readonly") => options.put("ReadOnlyForceRecursive", true),
            _ => &mut options,
        };
        options.non_default("CreateMountpoint", flag(given, "create_host_path"));
    }
    options
}
