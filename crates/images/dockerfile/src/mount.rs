//! Mounts of `RUN --mount`, as text.

use skep_units::size;

use crate::fault::Fault;
use crate::graph::CacheSharing;
use crate::suggest::suggest;

const KEYS: [&str; 18] = [
    "type",
    "from",
    "source",
    "target",
    "readonly",
    "id",
    "sharing",
    "required",
    "size",
    "mode",
    "uid",
    "gid",
    "src",
    "dst",
    "destination",
    "ro",
    "rw",
    "env",
];

/// Kind of a mount.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MountType {
    #[default]
    Bind,
    Cache,
    Tmpfs,
    Secret,
    Ssh,
}

const KINDS: [(&str, MountType); 5] = [
    ("bind", MountType::Bind),
    ("cache", MountType::Cache),
    ("tmpfs", MountType::Tmpfs),
    ("secret", MountType::Secret),
    ("ssh", MountType::Ssh),
];
const SHARINGS: [(&str, CacheSharing); 3] =
    [("shared", CacheSharing::Shared), ("private", CacheSharing::Private), ("locked", CacheSharing::Locked)];

/// The options of a mount.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MountText {
    pub(crate) kind: MountType,
    pub(crate) from: String,
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) readonly: bool,
    pub(crate) required: bool,
    pub(crate) size: u64,
    pub(crate) id: String,
    pub(crate) sharing: Option<CacheSharing>,
    pub(crate) mode: Option<u32>,
    pub(crate) uid: Option<u32>,
    pub(crate) gid: Option<u32>,
    pub(crate) env: Option<String>,
}

/// Splits fields at commas. Quotes protect commas.
fn fields(text: &str) -> Vec<String> {
    let (mut out, mut quoted) = (vec![String::new()], false);
    for c in text.chars() {
        match (c, out.last_mut()) {
            ('"', _) => quoted = !quoted,
            (',', _) if !quoted => out.push(String::new()),
            (c, Some(last)) => last.push(c),
            (_, None) => {}
        }
    }
    out
}

/// Returns the stage or image of a mount, or an empty text.
pub(crate) fn origin(text: &str) -> Result<String, Fault> {
    let fields = fields(text);
    let mut from = fields.iter().filter_map(|field| field.split_once('=')).filter(|(key, _)| key.eq_ignore_ascii_case("from"));
    let from = from.next_back().map(|(_, value)| value.to_owned()).unwrap_or_default();
    if from.contains('$') {
        return Err(Fault::new("'from' doesn't support variable expansion, define alias stage instead"));
    }
    Ok(from)
}

fn boolean(key: &str, value: &str) -> Result<bool, Fault> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(Fault::new(format!("invalid value for {key}: {value}"))),
    }
}

impl MountText {
    /// Reads the value of `--mount`. `expand` replaces variables.
    pub(crate) fn read(text: &str, mut expand: impl FnMut(&str) -> Result<String, Fault>) -> Result<Self, Fault> {
        let mut out = Self::default();
        let mut readonly = None;
        for field in fields(text) {
            let (key, value) = field.split_once('=').map_or((field.as_str(), None), |(key, value)| (key, Some(value)));
            let key = key.to_ascii_lowercase();
            let Some(value) = value else {
                match key.as_str() {
                    "readonly" | "ro" => readonly = Some(true),
                    "readwrite" | "rw" => readonly = Some(false),
                    "required" if matches!(out.kind, MountType::Secret | MountType::Ssh) => out.required = true,
                    "required" => return Err(out.unexpected(&key)),
                    _ => return Err(Fault::new(format!("invalid field '{field}' must be a key=value pair"))),
                }
                continue;
            };
            let value = expand(value)?;
            let number =
                |radix| u32::from_str_radix(&value, radix).map_err(|_| Fault::new(format!("invalid value {value} for {key}")));
            match key.as_str() {
                "type" => {
                    let lower = value.to_ascii_lowercase();
                    let known = KINDS.iter().find(|(name, _)| *name == lower);
                    let unknown = || suggest(format!("unsupported mount type {value:?}"), &value, KINDS.map(|(name, _)| name));
                    out.kind = known.ok_or_else(unknown)?.1;
                }
                "from" => out.from = value,
                "source" | "src" => out.source = value,
                "target" | "dst" | "destination" => out.target = value,
                "readonly" | "ro" => readonly = Some(boolean(&key, &value)?),
                "readwrite" | "rw" => readonly = Some(!boolean(&key, &value)?),
                "required" if matches!(out.kind, MountType::Secret | MountType::Ssh) => out.required = boolean(&key, &value)?,
                "size" if out.kind == MountType::Tmpfs => {
                    let bytes = size::parse(&value).ok().and_then(|bytes| u64::try_from(bytes).ok());
                    out.size = bytes.ok_or_else(|| Fault::new(format!("invalid value for size: {value}")))?;
                }
                "required" | "size" => return Err(out.unexpected(&key)),
                "id" => out.id = value,
                "sharing" => {
                    let lower = value.to_ascii_lowercase();
                    let known = SHARINGS.iter().find(|(name, _)| *name == lower);
                    let unknown =
                        || suggest(format!("unsupported sharing value {value:?}"), &value, SHARINGS.map(|(name, _)| name));
                    out.sharing = Some(known.ok_or_else(unknown)?.1);
                }
                "mode" => out.mode = Some(number(8)?),
                "uid" => out.uid = Some(number(10)?),
                "gid" => out.gid = Some(number(10)?),
                "env" => out.env = Some(value),
                _ => return Err(suggest(format!("unexpected key '{key}' in '{field}'"), &key, KEYS)),
            }
        }
        out.readonly = readonly.unwrap_or(!matches!(out.kind, MountType::Cache | MountType::Tmpfs));
        out.check()?;
        Ok(out)
    }

    fn name(&self) -> &'static str {
        KINDS.iter().find(|(_, kind)| *kind == self.kind).map_or("bind", |(name, _)| name)
    }

    fn unexpected(&self, key: &str) -> Fault {
        Fault::new(format!("unexpected key '{key}' for mount type '{}'", self.name()))
    }

    /// Rejects combinations that have no meaning.
    fn check(&self) -> Result<(), Fault> {
        let name = self.name();
        if matches!(self.kind, MountType::Bind | MountType::Tmpfs) {
            for (key, is_set) in [("mode", self.mode.is_some()), ("uid", self.uid.is_some()), ("gid", self.gid.is_some())] {
                if is_set {
                    return Err(Fault::new(format!("{key} not allowed for {name:?} type mounts")));
                }
            }
        }
        let problem = match self.kind {
            MountType::Secret if !self.from.is_empty() => "secret mount should not have a from",
            MountType::Secret if self.sharing.is_some() => "secret mount should not define sharing",
            MountType::Secret if self.source.is_empty() && self.target.is_empty() && self.id.is_empty() => {
                "invalid secret mount. one of source, target required"
            }
            MountType::Secret if !self.source.is_empty() && !self.id.is_empty() => "both source and id can't be set",
            MountType::Ssh if !self.source.is_empty() => "ssh does not support source",
            MountType::Cache | MountType::Secret => "",
            _ if self.sharing.is_some() => return Err(Fault::new(format!("invalid cache sharing set for {name} mount"))),
            _ if self.env.is_some() => return Err(self.unexpected("env")),
            _ => "",
        };
        if problem.is_empty() { Ok(()) } else { Err(Fault::new(problem)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<MountText, String> {
        MountText::read(text, |value| Ok(value.replace("$T", "/t"))).map_err(|fault| fault.message)
    }

    #[test]
    fn options_have_defaults_and_aliases() {
        let mount = read("target=$T,src=a,\"from=x,y\"").expect("valid");
        assert_eq!(
            (mount.kind, mount.target.as_str(), mount.from.as_str(), mount.readonly),
            (MountType::Bind, "/t", "x,y", true)
        );
        assert!(!read("type=cache,dst=/c").expect("valid").readonly && read("type=cache,dst=/c,ro").expect("valid").readonly);
        assert!(!read("type=bind,dst=/c,rw").expect("valid").readonly);
        assert_eq!(read("type=tmpfs,dst=/c,size=1m").expect("valid").size, 1 << 20);
        let secret = read("TYPE=secret,id=a,env=A,required=true,mode=0440,uid=5").expect("valid");
        assert_eq!((secret.required, secret.mode, secret.uid, secret.env.as_deref()), (true, Some(0o440), Some(5), Some("A")));
        assert_eq!(read("type=cache,dst=/c,sharing=locked").expect("valid").sharing, Some(CacheSharing::Locked));
    }

    #[test]
    fn invalid_options_get_dockers_errors() {
        for (text, why) in [
            ("type=cach,dst=/c", "unsupported mount type \"cach\" (did you mean cache?)"),
            ("target", "invalid field 'target' must be a key=value pair"),
            ("tarret=/c", "unexpected key 'tarret' in 'tarret=/c' (did you mean target?)"),
            ("dst=/c,ro=maybe", "invalid value for ro: maybe"),
            ("dst=/c,mode=1", "mode not allowed for \"bind\" type mounts"),
            ("dst=/c,sharing=locked", "invalid cache sharing set for bind mount"),
            ("type=cache,dst=/c,sharing=x", "unsupported sharing value \"x\""),
            ("type=cache,dst=/c,mode=9", "invalid value 9 for mode"),
            ("type=bind,dst=/c,required", "unexpected key 'required' for mount type 'bind'"),
            ("type=secret", "invalid secret mount. one of source, target required"),
            ("type=secret,id=a,source=b", "both source and id can't be set"),
            ("type=secret,id=a,from=b", "secret mount should not have a from"),
        ] {
            assert_eq!(read(text).expect_err(text), why);
        }
    }

    #[test]
    fn origins_are_known_before_variables() {
        assert_eq!(origin("type=bind,from=a,target=/x").as_deref(), Ok("a"));
        assert_eq!(origin("type=tmpfs,target=$x").as_deref(), Ok(""));
        assert!(origin("from=$a").expect_err("variable").message.contains("doesn't support variable expansion"));
    }
}
