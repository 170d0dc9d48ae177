//! The registry credentials in the headers of requests.

use std::collections::BTreeMap;

use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use skep_engine_api::{decode_auth, decode_auths};
use skep_types::host::RegistryAuth;

/// Returns the raw header, or `None` if it is missing or empty.
pub(crate) fn header(headers: &HeaderMap) -> Option<String> {
    headers.get("X-Registry-Auth").and_then(|v| v.to_str().ok()).filter(|v| !v.is_empty()).map(str::to_owned)
}

/// Decodes the credentials in the header. Like Docker, treats a missing or malformed header as anonymous access.
pub(crate) fn credentials(headers: &HeaderMap) -> RegistryAuth {
    let auth = header(headers).map(|h| decode_auth(&h)).unwrap_or_default();
    RegistryAuth { client: user_agent(headers), ..auth }
}

/// Returns the program that sent a request.
pub(crate) fn user_agent(headers: &HeaderMap) -> String {
    headers.get(USER_AGENT).and_then(|v| v.to_str().ok()).unwrap_or_default().to_owned()
}

/// Decodes the header `X-Registry-Config` of builds: credentials by registry.
pub(crate) fn of_registries(headers: &HeaderMap) -> BTreeMap<String, RegistryAuth> {
    let text = headers.get("X-Registry-Config").and_then(|v| v.to_str().ok()).unwrap_or_default();
    let client = user_agent(headers);
    decode_auths(text)
        .into_iter()
        .map(|(key, auth)| (registry(&key).to_owned(), RegistryAuth { client: client.clone(), ..auth }))
        .collect()
}

/// Returns the registry to which credentials belong. Clients store those for Docker Hub under an old address.
fn registry(key: &str) -> &str {
    let host = key.split_once("://").map_or(key, |(_, rest)| rest).split('/').next().unwrap_or_default();
    if matches!(host, "index.docker.io" | "registry-1.docker.io") { "docker.io" } else { host }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE;

    use super::*;

    #[test]
    fn credentials_of_builds_are_found_by_registry() {
        let config = r#"{"https://index.docker.io/v1/":{"username":"a"},"localhost:5000":{"identitytoken":"t"}}"#;
        let mut headers = HeaderMap::new();
        headers.insert("X-Registry-Config", URL_SAFE.encode(config).parse().expect("ASCII"));
        let all = of_registries(&headers);
        assert_eq!((all["docker.io"].username.as_str(), all["localhost:5000"].identity_token.as_str()), ("a", "t"));
        assert!(of_registries(&HeaderMap::new()).is_empty());
    }
}
