//! Registry credentials, from the configuration file or from credential helpers (`docker-credential-NAME get`, `store`,
//! `erase`).

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde_json::{Value, json};

use super::{ClientConfig, change};

/// Docker Hub, the registry of images without a host name, as it is named in stored credentials.
pub const DOCKER_HUB: &str = "https://index.docker.io/v1/";
/// Maximum size of a helper's output: a token and a few names.
const MAX_ANSWER: usize = 1 << 20;

/// Returns the registry of an image, as it is named in stored credentials.
#[must_use]
pub fn registry_of(image: &str) -> String {
    let first = image.split_once('/').map(|(host, _)| host);
    match first {
        Some(host)
            if host != "docker.io" && host != "index.docker.io" && (host.contains(['.', ':']) || host == "localhost") =>
        {
            host.to_owned()
        }
        _ => DOCKER_HUB.to_owned(),
    }
}

/// Returns the host of a registry address, without scheme and path.
pub fn host_of(server: &str) -> &str {
    let server = server.strip_prefix("https://").or_else(|| server.strip_prefix("http://")).unwrap_or(server);
    server.split('/').next().unwrap_or_default()
}

/// Returns the value of the header `X-Registry-Auth` for an image; an empty object if there are no credentials.
#[must_use]
pub fn header(config: &ClientConfig, image: &str) -> String {
    let found = lookup(config, &registry_of(image)).unwrap_or_else(|| json!({}));
    URL_SAFE.encode(found.to_string())
}

/// Returns the registries for which there may be credentials.
pub fn known_registries(config: &ClientConfig) -> BTreeSet<String> {
    let keys = ["auths", "credHelpers"].into_iter().filter_map(|key| config.file[key].as_object());
    keys.flat_map(|entries| entries.keys().cloned()).collect()
}

/// Returns the value of the header `X-Registry-ClientConfig` with the credentials of several registries.
pub fn header_for_all(config: &ClientConfig, registries: &BTreeSet<String>) -> String {
    let found = registries.iter().filter_map(|registry| Some((registry.clone(), lookup(config, registry)?)));
    URL_SAFE.encode(Value::Object(found.collect()).to_string())
}

/// Returns the credential helper that is configured for a registry. An empty name in `credHelpers` stands for the
/// configuration file, even if there is a `credsStore` for other registries.
fn helper<'a>(config: &'a ClientConfig, registry: &str) -> Option<&'a str> {
    match config.file["credHelpers"][registry].as_str() {
        Some(helper) => Some(helper).filter(|name| !name.is_empty()),
        None => config.text("credsStore"),
    }
}

/// Looks up the credentials of a registry.
pub fn lookup(config: &ClientConfig, registry: &str) -> Option<Value> {
    if let Some(found) = helper(config, registry).and_then(|helper| get_from_helper(helper, registry)) {
        return Some(found);
    }
    let auths = config.file["auths"].as_object()?;
    let entry =
        auths.get(registry).or_else(|| auths.iter().find(|(key, _)| host_of(key) == host_of(registry)).map(|(_, v)| v))?;
    let token = entry["identitytoken"].as_str().unwrap_or_default();
    let decoded =
        entry["auth"].as_str().and_then(|a| STANDARD.decode(a.trim()).ok()).and_then(|text| String::from_utf8(text).ok());
    let (user, password) = match decoded.as_deref().and_then(|text| text.split_once(':')) {
        Some((user, password)) => (user.to_owned(), password.trim_end_matches('\0').to_owned()),
        None => {
            let text = |key: &str| entry[key].as_str().unwrap_or_default().to_owned();
            (text("username"), text("password"))
        }
    };
    Some(json!({"username": user, "password": password, "identitytoken": token, "serveraddress": registry}))
}

/// Stores credentials with the registry's helper, or in the configuration file if there is none. Returns true if they
/// were stored unencrypted.
///
/// # Errors
/// Fails if the helper fails or the file cannot be written.
pub fn store(config: &ClientConfig, registry: &str, user: &str, secret: &str, is_token: bool) -> Result<bool, String> {
    if let Some(helper) = helper(config, registry) {
        let name = if is_token { "<token>" } else { user };
        let text = json!({"ServerURL": registry, "Username": name, "Secret": secret}).to_string();
        return run_helper(helper, "store", &text).map(|_| false);
    }
    let entry = if is_token {
        json!({"auth": STANDARD.encode(format!("{user}:")), "identitytoken": secret})
    } else {
        json!({"auth": STANDARD.encode(format!("{user}:{secret}"))})
    };
    change(&config.dir, |all| {
        let auths = all.entry("auths").or_insert_with(|| json!({}));
        if !auths.is_object() {
            *auths = json!({});
        }
        auths[registry] = entry;
    })?;
    Ok(true)
}

/// Removes a registry's credentials from its helper and from the file, under every spelling of the registry's address.
///
/// # Errors
/// Fails if the helper fails or the file cannot be written.
pub fn erase(config: &ClientConfig, registry: &str) -> Result<(), String> {
    if let Some(helper) = helper(config, registry) {
        run_helper(helper, "erase", registry)?;
    }
    let same = |key: &str| key == registry || registry != DOCKER_HUB && host_of(key) == host_of(registry);
    if config.file["auths"].as_object().is_none_or(|auths| !auths.keys().any(|k| same(k))) {
        return Ok(());
    }
    change(&config.dir, |all| {
        if let Some(auths) = all.get_mut("auths").and_then(Value::as_object_mut) {
            auths.retain(|key, _| !same(key));
        }
    })
}

/// Runs a credential helper with an action (`get`, `store`, `erase`) and returns its output.
fn run_helper(helper: &str, action: &str, input: &str) -> Result<Vec<u8>, String> {
    // A name with a slash would run a program outside `PATH`.
    if helper.contains('/') {
        return Err(format!("credential helper {helper:?}: names must not contain slashes"));
    }
    let program = format!("docker-credential-{helper}");
    let fail = |e: std::io::Error| format!("run {program} {action}: {e}");
    let mut child = Command::new(&program)
        .arg(action)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(fail)?;
    if let Some(mut pipe) = child.stdin.take() {
        // A helper that does not read its input reports the problem in its exit status.
        let _ = pipe.write_all(input.as_bytes());
    }
    let done = child.wait_with_output().map_err(fail)?;
    if !done.status.success() || done.stdout.len() > MAX_ANSWER {
        let output = String::from_utf8_lossy(&done.stdout[..done.stdout.len().min(1000)]).trim().to_owned();
        return Err(format!("{program} {action}: {}: {output}", done.status));
    }
    Ok(done.stdout)
}

/// Gets credentials from a helper, or `None` if it has none.
fn get_from_helper(helper: &str, registry: &str) -> Option<Value> {
    let response: Value = serde_json::from_slice(&run_helper(helper, "get", registry).ok()?).ok()?;
    let user = response["Username"].as_str()?;
    let secret = response["Secret"].as_str()?;
    Some(if user == "<token>" {
        json!({"identitytoken": secret, "serveraddress": registry})
    } else {
        json!({"username": user, "password": secret, "serveraddress": registry})
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_is_derived_from_image_name() {
        assert_eq!(registry_of("nginx"), DOCKER_HUB);
        assert_eq!(registry_of("me/app:1"), DOCKER_HUB);
        assert_eq!(registry_of("docker.io/library/nginx"), DOCKER_HUB);
        assert_eq!(registry_of("localhost:5000/a"), "localhost:5000");
        assert_eq!(registry_of("reg.example/a/b@sha256:0"), "reg.example");
    }

    #[test]
    fn credentials_are_stored_found_and_erased() {
        let dir = tempfile::tempdir().unwrap();
        let read = || ClientConfig::load(dir.path().to_owned()).0;
        assert_eq!(store(&read(), "reg.example", "me", "se:cret", false), Ok(true));
        assert_eq!(store(&read(), DOCKER_HUB, "me", "t0ken", true), Ok(true));
        let found = lookup(&read(), "reg.example").unwrap();
        assert_eq!((found["username"].as_str(), found["password"].as_str()), (Some("me"), Some("se:cret")));
        let found = lookup(&read(), DOCKER_HUB).unwrap();
        assert_eq!((found["username"].as_str(), found["identitytoken"].as_str()), (Some("me"), Some("t0ken")));
        erase(&read(), "https://reg.example/v2/").unwrap();
        assert!(lookup(&read(), "reg.example").is_none() && lookup(&read(), DOCKER_HUB).is_some());
        erase(&read(), DOCKER_HUB).unwrap();
        assert_eq!(read().file, json!({"auths": {}}));
        // A missing helper must not cause the password to be stored in the file.
        let config = ClientConfig { dir: dir.path().to_owned(), file: json!({"credsStore": "no-such-helper"}) };
        assert!(store(&config, DOCKER_HUB, "me", "x", false).unwrap_err().contains("docker-credential-no-such-helper"));
        assert_eq!(read().file, json!({"auths": {}}));
    }

    #[test]
    fn empty_credential_helper_selects_the_file() {
        let auths = json!({"reg.example": {"auth": STANDARD.encode("me:secret")}});
        let file = json!({"auths": auths, "credHelpers": {"reg.example": ""}, "credsStore": "no-such-helper"});
        let config = ClientConfig { file, ..ClientConfig::default() };
        assert_eq!((helper(&config, "reg.example"), helper(&config, "other.example")), (None, Some("no-such-helper")));
        assert_eq!(lookup(&config, "reg.example").unwrap()["password"], "secret");
    }

    #[test]
    fn registry_auth_header_contains_stored_credentials() {
        let file = json!({"auths": {"https://reg.example/v2/": {"auth": STANDARD.encode("me:se:cret")}}});
        let config = ClientConfig { file, ..ClientConfig::default() };
        let text = URL_SAFE.decode(header(&config, "reg.example/a")).unwrap();
        let found: Value = serde_json::from_slice(&text).unwrap();
        assert_eq!((found["username"].as_str(), found["password"].as_str()), (Some("me"), Some("se:cret")));
        assert_eq!(URL_SAFE.decode(header(&config, "other.example/a")).unwrap(), b"{}");
        let text = URL_SAFE.decode(header_for_all(&config, &known_registries(&config))).unwrap();
        let found: Value = serde_json::from_slice(&text).unwrap();
        assert_eq!(found["https://reg.example/v2/"]["username"], "me");
    }
}
