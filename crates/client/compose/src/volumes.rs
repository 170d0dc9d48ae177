//! Mounts: converts the short form to the long form, and paths of the caller's machine to absolute paths.

use std::path::{Component, Path, PathBuf, is_separator};

use crate::node::{Value, YamlNode, mapping};
use crate::report::{ComposeWarning, ProblemReport, SourcePosition, WarningKind};

/// Settings for resolving paths.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Paths<'a> {
    /// Directory in which relative paths start, as an absolute path.
    pub(crate) base: &'a Path,
    /// Home directory of the caller, which replaces `~`.
    pub(crate) home: Option<&'a str>,
    /// Keep values that contain variables as they are (`stack config --skip-interpolation`).
    pub(crate) raw: bool,
}

impl Paths<'_> {
    /// Returns an absolute path without `.` and `..`.
    pub(crate) fn absolute(&self, text: &str) -> PathBuf {
        // It may be a path of a node, so it must get neither a drive nor backslashes.
        if cfg!(windows) && text.starts_with('/') {
            return skep_types::path::clean(text).into();
        }
        let joined = match (text.strip_prefix('~'), self.home) {
            (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with(is_separator) => {
                Path::new(home).join(rest.trim_start_matches(is_separator))
            }
            _ => self.base.join(text),
        };
        let mut clean = PathBuf::new();
        for part in joined.components() {
            match part {
                Component::CurDir => {}
                Component::ParentDir => {
                    clean.pop();
                }
                part => clean.push(part),
            }
        }
        clean
    }

    pub(crate) fn absolute_text(&self, text: &str) -> String {
        self.absolute(text).to_string_lossy().into_owned()
    }
}

/// Key of the warnings about labels of SELinux, which have no effect on a host without it.
pub(crate) const SELINUX: &str = "selinux";
const PROPAGATIONS: &[&str] = &["rprivate", "private", "rshared", "shared", "rslave", "slave"];

/// Converts the items of `volumes`.
pub(crate) fn expand(list: &[YamlNode], path: &str, paths: Paths<'_>, report: &mut ProblemReport) -> Vec<YamlNode> {
    let mut made = Vec::new();
    for (n, item) in list.iter().enumerate() {
        let path = format!("{path}.{n}");
        let mount = match &item.value {
            Value::Str(text) if paths.raw && text.contains('$') => Ok(item.clone()),
            Value::Str(text) => short(&item.at, text, &path, paths, report),
            _ => long(item, paths),
        };
        match mount {
            Ok(mount) => made.push(mount),
            Err(cause) => report.error(&item.at, format!("{path}: {cause}")),
        }
    }
    made
}

fn is_path(source: &str) -> bool {
    source.starts_with(['.', '~']) || source.starts_with(is_separator) || Path::new(source).is_absolute()
}

/// Splits the short form at its colons. On Windows, the colon of a drive belongs to the source: `C:/a:/b` has a drive, but `c:/a:ro` has a
/// volume named `c`.
fn sections(text: &str) -> Vec<&str> {
    let has_drive = |rest: &str| rest.starts_with('\\') || rest.contains(":/");
    let mut parts: Vec<&str> = text.splitn(5, ':').collect();
    if cfg!(windows) && parts[0].len() == 1 && Path::new(text).is_absolute() && text.get(2..).is_some_and(has_drive) {
        parts[0] = &text[..2 + parts.remove(1).len()];
    }
    parts
}

fn bind_source(at: &SourcePosition, source: &str, paths: Paths<'_>) -> YamlNode {
    YamlNode { was_relative: !source.starts_with('/'), ..YamlNode::text(at, paths.absolute_text(source)) }
}

/// Parses the short form `[SOURCE:]TARGET[:OPTIONS]`.
fn short(
    at: &SourcePosition,
    text: &str,
    path: &str,
    paths: Paths<'_>,
    report: &mut ProblemReport,
) -> Result<YamlNode, String> {
    let parts = sections(text);
    if parts.iter().any(|p| p.trim().is_empty()) {
        return Err(format!("invalid spec: {text}: empty section between colons"));
    }
    let (source, target, options) = match parts.as_slice() {
        [target] => (None, *target, ""),
        [source, target] => (Some(*source), *target, ""),
        [source, target, options] => (Some(*source), *target, *options),
        _ => return Err(format!("invalid spec: {text}: too many colons")),
    };
    let bind = source.is_some_and(is_path);
    let mut fields = vec![("type".to_owned(), YamlNode::text(at, if bind { "bind" } else { "volume" }))];
    if let Some(source) = source {
        fields.push(("source".to_owned(), if bind { bind_source(at, source, paths) } else { YamlNode::text(at, source) }));
    }
    fields.push(("target".to_owned(), YamlNode::text(at, absolute_target(target)?)));
    let truth = |value| YamlNode::new(at, Value::Bool(value));
    for option in options.split(',').filter(|o| !o.is_empty()) {
        match option {
            "ro" => fields.push(("read_only".to_owned(), truth(true))),
            "rw" => {
                fields.retain(|(key, _)| key != "read_only");
                fields.iter_mut().filter(|(key, _)| key == "source").for_each(|(_, source)| source.was_writable = bind);
            }
            "cached" | "delegated" | "consistent" => {}
            "nocopy" if !bind => fields.push(("volume".to_owned(), mapping(at, [("nocopy".to_owned(), truth(true))]))),
            _ if bind && PROPAGATIONS.contains(&option) => {
                let propagation = mapping(at, [("propagation".to_owned(), YamlNode::text(at, option))]);
                fields.push(("bind".to_owned(), propagation));
            }
            _ => report.warn(ComposeWarning {
                position: at.clone(),
                kind: WarningKind::Note,
                key: match option {
                    "z" | "Z" => SELINUX,
                    // Published files lack this comma, and Compose ignores both halves.
                    "rwz" | "roz" => "mount options",
                    _ => "volumes",
                }
                .to_owned(),
                path: path.to_owned(),
                text: format!("option {option:?} is ignored for {} mounts of a service", if bind { "bind" } else { "volume" }),
            }),
        }
    }
    Ok(mapping(at, fields))
}

fn absolute_target(target: &str) -> Result<&str, String> {
    if target.starts_with('/') { Ok(target) } else { Err(format!("invalid mount target, must be an absolute path: {target}")) }
}

/// Validates a mount in long form and makes its paths absolute.
fn long(item: &YamlNode, paths: Paths<'_>) -> Result<YamlNode, String> {
    let mut made = item.clone();
    let kind = item.get("type").and_then(YamlNode::str).unwrap_or_default();
    let source = item.get("source").and_then(YamlNode::str).unwrap_or_default();
    let target = item.get("target").and_then(YamlNode::str).ok_or("target is required")?;
    absolute_target(target)?;
    match kind {
        "bind" if source.is_empty() => return Err("invalid bind source, source cannot be empty".to_owned()),
        "bind" => {
            let was_writable = item.get("read_only").is_some_and(|flag| matches!(flag.value, Value::Bool(false)));
            made.set("source", YamlNode { was_writable, ..bind_source(&item.at, source, paths) });
        }
        "tmpfs" if !source.is_empty() => return Err("invalid tmpfs source, source must be empty".to_owned()),
        "volume" if source.starts_with('/') => {
            return Err(format!("invalid volume mount source, must not be an absolute path: {source}"));
        }
        "image" if source.is_empty() => return Err("invalid image source, source cannot be empty".to_owned()),
        "npipe" => return Err(format!("mounts of type {kind} are not supported")),
        _ => {}
    }
    for options in ["bind", "volume", "tmpfs", "image"] {
        if options != kind && item.get(options).is_some() {
            return Err(format!("{options} options are incompatible with type {kind}"));
        }
    }
    let propagation = item.get("bind").and_then(|b| b.get("propagation")).and_then(YamlNode::str);
    if let Some(other) = propagation.filter(|p| !p.is_empty() && !PROPAGATIONS.contains(p)) {
        return Err(format!("invalid propagation {other:?}: it must be one of {}", PROPAGATIONS.join(", ")));
    }
    Ok(made)
}
