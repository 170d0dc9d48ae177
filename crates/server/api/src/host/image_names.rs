//! Short and full names of images.

use skep_types::host::ImageInfo;

/// Finds the image that a name with an optional tag, a digest, or a prefix of an ID refers to.
pub(crate) fn find<'a>(images: &'a [ImageInfo], reference: &str) -> Option<&'a ImageInfo> {
    let name = familiar(reference);
    let has_tag = name.contains('@') || name.rsplit('/').next().is_some_and(|n| n.contains(':'));
    let name = if has_tag { name.to_owned() } else { format!("{name}:latest") };
    let by_name = images.iter().find(|i| i.repo_tags.iter().chain(&i.repo_digests).any(|n| familiar(n) == name));
    let id = reference.trim_start_matches("sha256:");
    by_name.or_else(|| images.iter().find(|i| !id.is_empty() && i.id.trim_start_matches("sha256:").starts_with(id)))
}

/// Adds Docker Hub's default domain and namespace to a name without them.
pub(crate) fn canonical(name: &str) -> String {
    match name.split_once('/') {
        Some((domain, _)) if domain.contains(['.', ':']) || domain == "localhost" => name.to_owned(),
        Some(_) => format!("docker.io/{name}"),
        None => format!("docker.io/library/{name}"),
    }
}

/// Removes Docker Hub's default domain and namespace.
pub(crate) fn familiar(name: &str) -> &str {
    let name = name.strip_prefix("docker.io/").unwrap_or(name);
    name.strip_prefix("library/").unwrap_or(name)
}
