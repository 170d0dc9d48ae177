//! Platforms that this host can run, and the choice among several.

use skep_dockerfile::Platform;

use crate::config::Descriptor;
use crate::error::Result;

/// Architectures that this host can run, each with its variant, best first.
#[cfg(target_arch = "x86_64")]
const SUPPORTED: [(&str, &str); 2] = [("amd64", ""), ("386", "")];
#[cfg(target_arch = "aarch64")]
const SUPPORTED: [(&str, &str); 5] = [("arm64", ""), ("arm", "v8"), ("arm", "v7"), ("arm", "v6"), ("arm", "v5")];

/// Returns the platform of this host.
#[must_use]
pub fn host_platform() -> Platform {
    let (architecture, variant) = SUPPORTED[0];
    Platform { architecture: architecture.to_owned(), os: "linux".to_owned(), variant: variant.to_owned() }
}

/// Parses `os/architecture[/variant]`. A known operating system or architecture may stand alone.
///
/// # Errors
/// The text has another form. The error is Docker's.
pub fn parse_platform(text: &str) -> Result<Platform> {
    Ok(Platform::parse(text, &host_platform())?)
}

/// Returns how well this host can run a platform: 0 is best, `None` means not at all.
pub(crate) fn rank(platform: &Platform) -> Option<usize> {
    let platform = platform.normalised();
    let known = SUPPORTED.iter().position(|s| *s == (platform.architecture.as_str(), platform.variant.as_str()));
    known.filter(|_| platform.os == "linux")
}

/// True if this host can run the platform.
pub(crate) fn is_native(platform: &Platform) -> bool {
    rank(platform).is_some()
}

/// Returns the manifest of an index for a platform, or the one that suits this host best. Manifests without a platform are
/// chosen last.
pub(crate) fn choose<'a>(manifests: &'a [Descriptor], requested: Option<&Platform>) -> Option<&'a Descriptor> {
    let rank_of = |manifest: &Descriptor| match (&manifest.platform, requested) {
        (Some(platform), _) if platform.os.is_empty() && platform.architecture.is_empty() => Some(SUPPORTED.len()),
        // The requested variant is better than another one.
        (Some(platform), Some(requested)) => requested.accepts(platform).then(|| usize::from(!platform.accepts(requested))),
        (Some(platform), None) => rank(platform),
        (None, _) => Some(SUPPORTED.len()),
    };
    let ranked = manifests.iter().filter_map(|manifest| Some((rank_of(manifest)?, manifest)));
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, manifest)| manifest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn index_offers_the_best_supported_variant() {
        let chosen = |platforms: serde_json::Value| {
            let list = platforms.as_array().expect("a list").iter().enumerate();
            let entries = list.map(|(n, p)| json!({"mediaType": "m", "size": 1, "digest": n.to_string(), "platform": p}));
            let manifests: Vec<Descriptor> = serde_json::from_value(entries.collect()).expect("descriptors");
            choose(&manifests, None).map(|m| m.digest.clone())
        };
        let platform =
            |architecture: &str, variant: &str| json!({"os": "linux", "architecture": architecture, "variant": variant});
        assert_eq!(chosen(json!([platform("amd64", "v3"), platform("386", ""), platform("amd64", "")])).as_deref(), Some("2"));
        assert_eq!(chosen(json!([platform("arm64", ""), null])).as_deref(), Some("1"), "without a platform");
        assert_eq!(chosen(json!([platform("arm64", ""), platform("amd64", "v3")])), None);
        assert_eq!(chosen(json!([{"os": "windows", "architecture": "amd64"}])), None);
    }

    #[test]
    fn requested_platform_is_chosen_whatever_the_host_runs() {
        let entry = |digest: &str, platform: &str| Descriptor {
            platform: Some(parse_platform(platform).expect(platform)),
            ..crate::archive::descriptor("m", digest.to_owned(), 1)
        };
        let all = [
            entry("x", "linux/amd64/v3"),
            entry("a", "linux/amd64"),
            entry("b", "linux/arm/v6"),
            entry("c", "linux/arm/v7"),
            entry("d", "linux/arm64/v8"),
        ];
        let chosen =
            |requested: &str| choose(&all, Some(&parse_platform(requested).expect(requested))).map(|m| m.digest.as_str());
        assert_eq!((chosen("linux/arm/v6"), chosen("linux/arm64"), chosen("linux/s390x")), (Some("b"), Some("d"), None));
        assert_eq!((chosen("linux/amd64"), chosen("linux/amd64/v3")), (Some("a"), Some("x")));
    }
}
