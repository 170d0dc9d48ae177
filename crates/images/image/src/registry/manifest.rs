//! Manifests in registries: finds the one that a reference names, and reads it.

use reqwest::header::{ACCEPT, HeaderMap, LINK};
use reqwest::{Client, Url};
use serde::Deserialize;
use skep_dockerfile::or_default;
use skep_types::reference::valid_digest;

use super::client::RepositoryClient;
use crate::config::{DOCKER_LIST, DOCKER_MANIFEST, Document, OCI_INDEX, OCI_MANIFEST};
use crate::digest::digest_of;
use crate::error::{ImageError, Result};

/// Media types of the documents that Skep can read.
const ACCEPTED: [&str; 4] = [DOCKER_MANIFEST, DOCKER_LIST, OCI_MANIFEST, OCI_INDEX];
/// Header in which registries send the digest of a manifest.
const DIGEST_HEADER: &str = "docker-content-digest";

/// A manifest or index with its original bytes.
#[derive(Debug, Clone)]
pub(super) struct RawManifest {
    pub(super) bytes: Vec<u8>,
    pub(super) digest: String,
    pub(super) media_type: String,
}

impl RawManifest {
    /// Describes the bytes of a manifest.
    pub(super) fn new(bytes: Vec<u8>, name: &str) -> Result<Self> {
        let media_type = media_type(&bytes, name)?;
        Ok(Self { digest: digest_of(&bytes), bytes, media_type })
    }

    pub(super) fn parse(&self) -> Result<Document> {
        serde_json::from_slice(&self.bytes).map_err(|e| ImageError::invalid("manifest", e))
    }
}

/// Response to a request for the tags of a repository.
#[derive(Debug, Deserialize)]
struct TagList {
    #[serde(default, deserialize_with = "or_default")]
    tags: Vec<String>,
}

/// Returns the media type that a manifest declares, or the one that follows from its fields.
fn media_type(bytes: &[u8], name: &str) -> Result<String> {
    let value: serde_json::Value = serde_json::from_slice(bytes).map_err(|e| ImageError::invalid("manifest", e))?;
    let declared = value["mediaType"].as_str().unwrap_or_default();
    if value["schemaVersion"] == 1 || declared.contains("distribution.manifest.v1") {
        let why = format!(
            "Docker Image Format v1 and Docker Image manifest version 2, schema 1 are not supported. Suggest the author of {name} \
             to upgrade the image to the OCI Format or Docker Image manifest v2, schema 2"
        );
        return Err(ImageError::invalid("manifest", why));
    }
    if value.get("manifests").is_some() && (value.get("layers").is_some() || value.get("config").is_some()) {
        // Different clients could run different images.
        return Err(ImageError::invalid("manifest", "it is both an index and the manifest of an image"));
    }
    Ok(match (declared, value.get("manifests")) {
        ("", Some(_)) => OCI_INDEX.to_owned(),
        ("", None) => OCI_MANIFEST.to_owned(),
        (declared, _) => declared.to_owned(),
    })
}

/// Returns the digest in the headers of a response if Skep supports it.
fn digest_header(headers: &HeaderMap) -> Option<String> {
    let digest = headers.get(DIGEST_HEADER)?.to_str().ok()?;
    valid_digest(digest).then(|| digest.to_owned())
}

/// Max number of tags of a repository that are pulled together. The largest public repositories have several thousand.
const MAX_TAGS: usize = 100_000;

/// Returns the path of the next part of a list, from a header such as `</v2/app/tags/list?last=x&n=100>; rel="next"`.
fn next_part(headers: &HeaderMap) -> Option<&str> {
    let link = headers.get(LINK)?.to_str().ok()?;
    let (path, rest) = link.strip_prefix('<')?.split_once('>')?;
    rest.contains("next").then_some(path)
}

impl RepositoryClient {
    /// Returns all tags of the repository.
    pub(super) async fn tags(&self) -> Result<Vec<String>> {
        let mut url = self.url("tags/list");
        let mut tags: Vec<String> = Vec::new();
        loop {
            let (headers, bytes) = self.document("list the tags of", |client| Ok(client.get(&url))).await?;
            let wrong = |e: &dyn std::fmt::Display| ImageError::invalid("list of tags", e);
            let base = Url::parse(&url).map_err(|e| wrong(&e))?;
            let next = next_part(&headers).map(|path| base.join(path)).transpose().map_err(|e| wrong(&e))?;
            let list: TagList = serde_json::from_slice(&bytes).map_err(|e| wrong(&e))?;
            let is_last = list.tags.is_empty();
            tags.extend(list.tags);
            if tags.len() > MAX_TAGS {
                return Err(ImageError::invalid("list of tags", format!("it has more than {MAX_TAGS} entries")));
            }
            match next {
                Some(next) if !is_last => url = next.to_string(),
                _ => return Ok(tags),
            }
        }
    }

    /// Returns the digest to which the tag of the image refers. Uses HEAD, which does not count against the rate limit
    /// of Docker Hub. Returns `None` if the registry does not send a digest.
    pub(super) async fn find_digest(&self) -> Result<Option<String>> {
        let url = self.url(&format!("manifests/{}", self.name.identifier()));
        let accept = ACCEPTED.join(", ");
        let response = self.send("look up manifest of", |client| Ok(client.head(&url).header(ACCEPT, &accept))).await?;
        // The response to HEAD has no body that explains an error. The GET request that follows has one.
        Ok(if response.status().is_success() { digest_header(response.headers()) } else { None })
    }

    /// Fetches a manifest by digest, or the one to which the reference of the image refers.
    pub(super) async fn manifest(&self, digest: Option<&str>) -> Result<RawManifest> {
        let url = self.url(&format!("manifests/{}", digest.unwrap_or(self.name.identifier())));
        let accept = ACCEPTED.join(", ");
        let request = |client: &Client| Ok(client.get(&url).header(ACCEPT, &accept));
        let (_, bytes) = self.document("fetch manifest of", request).await?;
        let manifest = RawManifest::new(bytes, &self.name.to_string())?;
        match digest.or(self.name.digest.as_deref()) {
            Some(requested) if requested != manifest.digest => {
                let why = format!("content has digest {}, not {requested}", manifest.digest);
                Err(ImageError::invalid("manifest", why))
            }
            _ => Ok(manifest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_continues_at_the_linked_path() {
        let next = |text: &str| next_part(&HeaderMap::from_iter([(LINK, text.parse().expect("a header"))])).map(str::to_owned);
        assert_eq!(next("</v2/a/tags/list?n=2&last=b>; rel=\"next\"").as_deref(), Some("/v2/a/tags/list?n=2&last=b"));
        assert_eq!((next("</x>; rel=\"prev\""), next_part(&HeaderMap::new())), (None, None));
    }

    #[test]
    fn media_type_follows_from_the_fields() {
        let of = |text: &str| media_type(text.as_bytes(), "app:1").map_err(|e| e.to_string());
        assert_eq!(of(r#"{"mediaType": "x"}"#).as_deref(), Ok("x"));
        assert_eq!(of(r#"{"manifests": []}"#).as_deref(), Ok(OCI_INDEX));
        assert_eq!(of("{}").as_deref(), Ok(OCI_MANIFEST));
        assert!(of(r#"{"manifests": [], "layers": []}"#).is_err_and(|e| e.contains("both an index and")));
        assert!(
            of(r#"{"schemaVersion": 1, "name": "x"}"#).is_err_and(|e| e.contains("Suggest the author of app:1 to upgrade"))
        );
    }
}
