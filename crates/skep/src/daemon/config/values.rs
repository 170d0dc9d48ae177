//! The values that flags and `daemon.json` give to the settings, in one form: the JSON of the file.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Map, Value};

use super::ConfigError;
use super::table::{ConfigOption, Effect, SETTINGS, ValueForm};

/// Max characters of a value in an error text.
const SHOWN: usize = 80;

/// A value and where it was given.
#[derive(Debug)]
struct GivenValue {
    setting: &'static ConfigOption,
    value: Value,
    is_flag: bool,
}

impl GivenValue {
    /// Returns the name that the user wrote.
    fn name(&self) -> String {
        if self.is_flag { format!("--{}", self.setting.flag) } else { self.setting.key.to_owned() }
    }

    /// True if the value is dockerd's default.
    fn is_default(&self) -> bool {
        let default = self.setting.default;
        !default.is_empty() && from_flag(self.setting.kind, &[default.to_owned()]).is_ok_and(|v| v == self.value)
    }

    /// True for storage options that only override the check of the kernel. Many servers have them from an old guide.
    fn is_kernel_check(&self) -> bool {
        let overrides =
            |option: &Value| option.as_str().is_some_and(|text| text.starts_with("overlay2.override_kernel_check="));
        self.setting.key == "storage-opts" && self.value.as_array().is_some_and(|options| options.iter().all(overrides))
    }
}

/// All given values, by key. Settings without a key are stored under their flag.
#[derive(Debug, Default)]
pub(super) struct Values {
    given: BTreeMap<&'static str, GivenValue>,
    /// The configuration file, for error texts.
    file: PathBuf,
}

/// True for the values that count as absent in Docker's file.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Replaces name and password in a URL, as dockerd does.
pub(crate) fn masked(text: &str) -> String {
    match (text.find("://"), text.rfind('@')) {
        (Some(scheme), Some(at)) if scheme < at => format!("{}xxxxx:xxxxx{}", &text[..scheme + 3], &text[at..]),
        _ => text.to_owned(),
    }
}

/// Returns a value for an error text: without passwords in URLs, and not too long.
pub(super) fn shown(value: &Value) -> String {
    let text = match value {
        Value::String(text) => masked(text),
        other => masked(&other.to_string()),
    };
    match text.char_indices().nth(SHOWN) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

/// Reads a boolean in the spellings of Go's flags.
fn switch(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Ok(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

/// Converts the texts of a flag, of which there is at least one. Where a flag has a single value, the last one counts.
pub(super) fn from_flag(kind: ValueForm, texts: &[String]) -> Result<Value, String> {
    let last = texts.last().map(String::as_str).unwrap_or_default();
    Ok(match kind {
        ValueForm::Switch => Value::Bool(switch(last)?),
        ValueForm::Number => Value::from(last.parse::<i64>().map_err(|_| "expected a whole number")?),
        ValueForm::Size => Value::from(skep_units::size::parse(last)?),
        ValueForm::Text => Value::from(last),
        ValueForm::List | ValueForm::Object | ValueForm::Objects => texts.iter().map(String::as_str).collect(),
        ValueForm::Pairs => {
            let pair = |text: &String| {
                let (name, value) = text.split_once('=').ok_or("expected key=value")?;
                Ok((name.to_owned(), Value::from(value)))
            };
            Value::Object(texts.iter().map(pair).collect::<Result<Map<_, _>, String>>()?)
        }
        ValueForm::Switches => {
            let named = |text: &String| {
                let (name, value) = text.split_once('=').unwrap_or((text.as_str(), "true"));
                Ok((name.to_owned(), Value::Bool(switch(value)?)))
            };
            Value::Object(texts.iter().map(named).collect::<Result<Map<_, _>, String>>()?)
        }
    })
}

impl Values {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { given: BTreeMap::new(), file }
    }

    /// Adds the value of a flag.
    pub(super) fn add_flag(&mut self, setting: &'static ConfigOption, texts: &[String]) -> Result<(), ConfigError> {
        let value = from_flag(setting.kind, texts)
            .map_err(|why| ConfigError(format!("--{} {}: {why}", setting.flag, texts.join(" "))))?;
        self.given.insert(setting.id(), GivenValue { setting, value, is_flag: true });
        Ok(())
    }

    /// Adds the values of the file.
    ///
    /// # Errors
    /// Returns dockerd's text if a setting is also given as a flag.
    pub(super) fn add_file(&mut self, list: Vec<(&'static ConfigOption, Value)>) -> Result<(), ConfigError> {
        let mut twice = Vec::new();
        for (setting, value) in list {
            match self.given.get_mut(setting.id()) {
                // dockerd combines the runtimes of both.
                Some(GivenValue { value: Value::Array(flags), .. }) if setting.key == "runtimes" => flags.push(value),
                Some(flag) => {
                    let (flag, file) = (shown(&flag.value), shown(&value));
                    twice.push(format!("{}: (from flag: {flag}, from file: {file})", setting.key));
                }
                None => {
                    self.given.insert(setting.id(), GivenValue { setting, value, is_flag: false });
                }
            }
        }
        if twice.is_empty() {
            return Ok(());
        }
        let text = "the following directives are specified both as a flag and in the configuration file";
        Err(self.in_file(&format!("{text}: {}", twice.join(", "))))
    }

    /// Returns an error about the configuration file.
    pub(super) fn in_file(&self, why: &str) -> ConfigError {
        ConfigError(format!("unable to configure the Docker daemon with file {}: {why}", self.file.display()))
    }

    /// Rejects the settings that are not supported. Returns messages about those without effect.
    pub(super) fn check_effects(&self) -> Result<Vec<String>, ConfigError> {
        let (mut notes, mut refused) = (Vec::new(), Vec::new());
        for given in self.given.values().filter(|g| !is_unset(&g.value)) {
            let (name, value) = (given.name(), shown(&given.value));
            match given.setting.effect {
                Effect::Works => {}
                Effect::Needless(_) | Effect::Unbuilt(_) if given.is_default() => {}
                Effect::Unbuilt(_) if given.is_kernel_check() => {
                    notes.push(format!("{name} has no effect: Skep does not check the kernel's version for overlayfs"));
                }
                Effect::Needless(why) => notes.push(format!("{name} has no effect: {why}")),
                Effect::Unbuilt(hint) => {
                    refused.push((given.is_flag, format!("{name} = {value} is not built yet in Skep: {hint}")));
                }
                Effect::Removed(hint) => {
                    refused.push((given.is_flag, format!("{name} = {value} is no longer an option of dockerd: {hint}")));
                }
            }
        }
        if refused.is_empty() {
            return Ok(notes);
        }
        let texts: Vec<&str> = refused.iter().map(|(_, text)| text.as_str()).collect();
        let text = texts.join("; ");
        Err(if refused.iter().all(|(is_flag, _)| *is_flag) { ConfigError(text) } else { self.in_file(&text) })
    }

    /// Returns the error for an invalid value of a setting.
    pub(super) fn refuse(&self, key: &str, why: impl std::fmt::Display) -> ConfigError {
        match self.given.get(key) {
            // The reason names the entry of a list or object.
            Some(given) if given.value.is_array() || given.value.is_object() => {
                let text = format!("{}: {why}", given.name());
                if given.is_flag { ConfigError(text) } else { self.in_file(&text) }
            }
            Some(given) if given.is_flag => ConfigError(format!("--{} {}: {why}", given.setting.flag, shown(&given.value))),
            Some(given) => self.in_file(&format!("{key} = {}: {why}", shown(&given.value))),
            None => ConfigError(format!("{key}: {why}")),
        }
    }

    /// Returns the given values by key.
    pub(super) fn all(&self) -> BTreeMap<&'static str, Value> {
        let given = self.given.iter().filter(|(_, g)| !is_unset(&g.value));
        given.map(|(key, given)| (*key, given.value.clone())).collect()
    }

    /// Returns the value of a setting, or `None` if it is absent, null or empty.
    pub(super) fn get(&self, key: &str) -> Option<&Value> {
        debug_assert!(SETTINGS.iter().any(|s| s.id() == key), "the table lacks {key}");
        self.given.get(key).map(|g| &g.value).filter(|v| !is_unset(v))
    }

    /// True if the file sets a list to `[]`, which [`Self::get`] does not distinguish from an absent one.
    pub(super) fn is_empty_list(&self, key: &str) -> bool {
        self.given.get(key).and_then(|given| given.value.as_array()).is_some_and(Vec::is_empty)
    }

    /// Returns a string.
    pub(super) fn text(&self, key: &str) -> Option<String> {
        self.get(key)?.as_str().map(str::to_owned)
    }

    /// Returns a switch.
    pub(super) fn switch(&self, key: &str) -> Option<bool> {
        self.get(key)?.as_bool()
    }

    /// Returns a number. 0 counts as absent, as in Docker's file.
    pub(super) fn number<T: TryFrom<i64>>(&self, key: &str) -> Result<Option<T>, ConfigError> {
        match self.get(key).and_then(Value::as_i64) {
            None | Some(0) => Ok(None),
            Some(n) => T::try_from(n).map(Some).map_err(|_| self.refuse(key, "the number is out of range")),
        }
    }

    /// Returns a list of strings. It is empty if the setting is absent.
    pub(super) fn list(&self, key: &str) -> Vec<String> {
        let list = self.get(key).and_then(Value::as_array);
        list.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    /// Returns switches by name. The map is empty if the setting is absent.
    pub(super) fn switches(&self, key: &str) -> BTreeMap<String, bool> {
        let map = self.get(key).and_then(Value::as_object);
        map.into_iter().flatten().filter_map(|(name, value)| Some((name.clone(), value.as_bool()?))).collect()
    }

    /// Returns strings by name. The map is empty if the setting is absent.
    pub(super) fn pairs(&self, key: &str) -> BTreeMap<String, String> {
        let map = self.get(key).and_then(Value::as_object);
        map.into_iter().flatten().filter_map(|(k, v)| Some((k.clone(), v.as_str()?.to_owned()))).collect()
    }
}
