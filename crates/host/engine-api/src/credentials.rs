//! Registry credentials as clients send them in headers, and as the specs of services contain them: base64url JSON.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use serde::Deserialize;
use skep_types::host::RegistryAuth;

#[derive(Deserialize, Default)]
#[serde(default)]
struct LoginRequest {
    username: String,
    password: String,
    identitytoken: String,
    registrytoken: String,
}

impl From<LoginRequest> for RegistryAuth {
    fn from(raw: LoginRequest) -> Self {
        Self {
            username: raw.username,
            password: raw.password,
            identity_token: raw.identitytoken,
            registry_token: raw.registrytoken,
            client: String::new(),
        }
    }
}

fn bytes(text: &str) -> Vec<u8> {
    let engines = [&URL_SAFE, &URL_SAFE_NO_PAD, &STANDARD, &STANDARD_NO_PAD];
    engines.iter().find_map(|e| e.decode(text).ok()).unwrap_or_default()
}

/// Decodes an `X-Registry-Auth` value. Like in Docker, a malformed value gives anonymous credentials.
#[must_use]
pub fn decode_auth(text: &str) -> RegistryAuth {
    serde_json::from_slice::<LoginRequest>(&bytes(text)).unwrap_or_default().into()
}

/// Decodes an `X-Registry-Config` value: credentials by the address under which the client stores them.
#[must_use]
pub fn decode_auths(text: &str) -> BTreeMap<String, RegistryAuth> {
    let all: BTreeMap<String, LoginRequest> = serde_json::from_slice(&bytes(text)).unwrap_or_default();
    all.into_iter().map(|(address, raw)| (address, raw.into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_credentials_are_anonymous() {
        let text = r#"{"username":"a","password":"b"}"#;
        for encoded in [URL_SAFE.encode(text), STANDARD_NO_PAD.encode(text)] {
            assert_eq!(decode_auth(&encoded).username, "a");
        }
        for malformed in ["", "?", "e30", "bm8"] {
            assert_eq!(decode_auth(malformed), RegistryAuth::default(), "{malformed}");
        }
    }
}
