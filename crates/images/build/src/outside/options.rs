//! Reads `--cache-from` and `--cache-to`. Pure.

use std::collections::BTreeMap;

use skep_types::build_cache::CacheSpec;
use skep_types::reference::Reference;

use crate::order::BuildFailure;

/// Max caches of each direction. Each costs requests to a registry, and pipelines name two or three.
const MAX_CACHES: usize = 32;
/// Options that the client applies, and values that are true of each cache.
const APPLIED: [(&str, Option<&str>); 5] = [
    ("tag", None),
    ("reset", None),
    ("oci-mediatypes", Some("true")),
    ("image-manifest", Some("true")),
    ("compression", Some("gzip")),
];

/// Where a cache is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CachePlace {
    /// In a registry. An import may also name an image.
    Registry(String),
    /// In a directory of the client. An import has the digest of the manifest.
    Directory { path: String, digest: String },
    /// In the image that is built.
    Inline,
}

impl std::fmt::Display for CachePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Registry(name) | Self::Directory { path: name, .. } => f.write_str(name),
            Self::Inline => f.write_str("the image"),
        }
    }
}

/// A cache to write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CacheExport {
    pub(crate) place: CachePlace,
    /// It also gets the steps whose layers are not in the image (`mode=max`). These may have sources that the image does not show.
    pub(crate) has_all_stages: bool,
    pub(crate) ignores_errors: bool,
}

/// The caches of a build outside of this host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CacheOptions {
    pub(crate) imports: Vec<CachePlace>,
    pub(crate) exports: Vec<CacheExport>,
    /// About options without an effect.
    pub(crate) warnings: Vec<String>,
}

type Attributes = BTreeMap<String, String>;

fn read_spec(text: &str) -> Result<CacheSpec, BuildFailure> {
    CacheSpec::parse(text)
        .ok_or_else(|| BuildFailure::invalid(format!("invalid cache {text:?}: use NAME, or type=registry,ref=NAME")))
}

/// Takes the place out of the attributes. Returns `None` for an unknown kind.
fn place(kind: &str, directory: &str, attributes: &mut Attributes) -> Result<Option<CachePlace>, BuildFailure> {
    let mut take = |key: &str| {
        let value = attributes.remove(key).filter(|value| !value.is_empty());
        value.ok_or_else(|| BuildFailure::invalid(format!("a cache of the type {kind} needs {key}=…")))
    };
    Ok(match kind {
        "registry" => {
            let name = take("ref")?;
            Reference::parse(&name).map_err(|e| BuildFailure::invalid(format!("invalid name of the cache {name:?}: {e}")))?;
            Some(CachePlace::Registry(name))
        }
        "local" => Some(CachePlace::Directory { path: take(directory)?, digest: take("digest").unwrap_or_default() }),
        "inline" => Some(CachePlace::Inline),
        _ => None,
    })
}

impl CacheOptions {
    /// Reads the values of `--cache-from` and `--cache-to`.
    ///
    /// # Errors
    /// As for [`Self::export`].
    pub fn parse(from: &[String], to: &[String]) -> Result<Self, BuildFailure> {
        let mut options = Self::default();
        for text in from.iter().filter(|text| !text.is_empty()) {
            match read_spec(text) {
                Ok(CacheSpec { kind, attributes }) => options.import(&kind, attributes),
                Err(failure) => options.warnings.push(format!("CacheImport: {failure}")),
            }
        }
        for text in to.iter().filter(|text| !text.is_empty()) {
            read_spec(text).and_then(|CacheSpec { kind, attributes }| options.export(&kind, attributes))?;
        }
        Ok(options)
    }

    /// Adds a cache to read. A build has the same result without it, so mistakes are warnings.
    pub fn import(&mut self, kind: &str, mut attributes: Attributes) {
        let why = match place(kind, "src", &mut attributes) {
            Ok(Some(CachePlace::Inline) | None) => format!("Skep reads no cache of the type {kind}: use registry or local"),
            Ok(Some(place)) if self.imports.contains(&place) => return,
            Ok(Some(_)) if self.imports.len() == MAX_CACHES => format!("only the first {MAX_CACHES} caches are read"),
            Ok(Some(place)) => {
                self.imports.push(place);
                return self.warn_of(&attributes);
            }
            Err(failure) => failure.message,
        };
        self.warnings.push(format!("CacheImport: {why}"));
    }

    /// Adds a cache to write.
    ///
    /// # Errors
    /// Its type is unknown or its place is missing, unless it has `ignore-error=true`.
    pub fn export(&mut self, kind: &str, mut attributes: Attributes) -> Result<(), BuildFailure> {
        let ignores_errors = attributes.remove("ignore-error").is_some_and(|value| matches!(value.as_str(), "true" | "1"));
        let mut read = || {
            let unknown =
                || BuildFailure::invalid(format!("Skep writes no cache of the type {kind}: use registry, local or inline"));
            let place = place(kind, "dest", &mut attributes)?.ok_or_else(unknown)?;
            let has_all_stages = match attributes.remove("mode").as_deref() {
                None | Some("min") => false,
                Some("max") => true,
                Some(other) => return Err(BuildFailure::invalid(format!("invalid mode {other:?} of a cache: use min or max"))),
            };
            if self.exports.len() == MAX_CACHES {
                return Err(BuildFailure::invalid(format!("a build can write at most {MAX_CACHES} caches")));
            }
            Ok(CacheExport { place, has_all_stages, ignores_errors })
        };
        match read() {
            Ok(export) => {
                if export.has_all_stages && export.place == CachePlace::Inline {
                    self.warnings
                        .push("CacheExport: an image has only its own layers: use type=registry for mode=max".to_owned());
                }
                self.exports.push(export);
                self.warn_of(&attributes);
            }
            Err(failure) if ignores_errors => self.warnings.push(format!("CacheExport: {failure}")),
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    fn warn_of(&mut self, attributes: &Attributes) {
        let is_applied =
            |key: &str, value: &str| APPLIED.iter().any(|(known, only)| *known == key && only.is_none_or(|only| only == value));
        let others = attributes.iter().filter(|(key, value)| !is_applied(key, value));
        self.warnings.extend(others.map(|(key, value)| format!("CacheOption: {key}={value} has no effect")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(from: &str, to: &str) -> Result<CacheOptions, String> {
        CacheOptions::parse(&[from.to_owned()], &[to.to_owned()]).map_err(|failure| failure.message)
    }

    #[test]
    fn name_alone_is_a_registry_with_the_layers_of_the_image() {
        let place = CachePlace::Registry("a.test/c:1".to_owned());
        let export = CacheExport { place: place.clone(), has_all_stages: false, ignores_errors: false };
        let expected = CacheOptions { imports: vec![place], exports: vec![export], warnings: Vec::new() };
        assert_eq!(read("a.test/c:1", "a.test/c:1").as_ref(), Ok(&expected));
        assert_eq!(read("type=registry, ref=a.test/c:1", "TYPE=registry,ref=a.test/c:1,image-manifest=true"), Ok(expected));
        assert!(read("", "type=local,dest=x,mode=max").expect("valid").exports[0].has_all_stages);
    }

    #[test]
    fn mistakes_end_only_builds_that_must_write_the_cache() {
        for text in ["type=gha", "type=registry", "type=registry,ref=A B", "type=local,mode=all,dest=x"] {
            assert!(read("", text).is_err(), "{text}");
            for options in [read(text, ""), read("", &format!("{text},ignore-error=true"))] {
                let CacheOptions { imports, exports, warnings } = options.expect(text);
                assert_eq!((imports.len(), exports.len(), warnings.len()), (0, 0, 1), "{text}");
            }
        }
        assert_eq!(
            read("", "type=inline,compression=zstd").expect("valid").warnings,
            ["CacheOption: compression=zstd has no effect"]
        );
    }
}
