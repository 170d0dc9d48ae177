//! Checks a user's credentials with a registry. They are not stored: clients send them with each request.

use async_recursion::async_recursion as boxed;
use reqwest::StatusCode;
use reqwest::header::USER_AGENT;
use skep_types::host::RegistryAuth;

use super::auth::{Challenge, token};
use super::client::{explain, host, user_agent};
use super::connect::RegistryTimeout;
use crate::error::{ImageError, Result};
use crate::store::ImageStore;

/// Returns the registry that credentials name as `https://index.docker.io/v1/` or `registry.example:5000`.
fn registry(server: &str) -> &str {
    let server = server.split_once("://").map_or(server, |(_, rest)| rest);
    match server.split('/').next().unwrap_or_default() {
        "" | "index.docker.io" => "docker.io",
        host => host,
    }
}

impl ImageStore {
    /// Checks credentials with a registry. Returns a token that replaces the password from now on, if the registry offers
    /// one, or an empty text.
    ///
    /// # Errors
    /// [`ImageError::Unauthorized`] with Docker's text if the credentials are rejected; another error if the
    /// registry cannot be reached or requests an unknown scheme.
    #[boxed]
    pub async fn login(&self, server: &str, auth: &RegistryAuth) -> Result<String> {
        let host = host(registry(server));
        let (client, scheme) = self.clients()?.route(&self.options(), host, RegistryTimeout::Normal).await?;
        let base = format!("{scheme}://{host}/v2/");
        let unreachable = |e| ImageError::registry("reach registry", host, explain(host, &e));
        let get = || client.get(&base).header(USER_AGENT, user_agent(auth));
        let response = get().send().await.map_err(unreachable)?;
        if response.status().is_success() {
            return Ok(String::new());
        }
        if auth.username.is_empty() && auth.identity_token.is_empty() {
            return Err(ImageError::Unauthorized(format!("login attempt to {base} failed: no user name specified")));
        }
        let (request, identity) = match Challenge::choose(response.headers()) {
            Some(Challenge::Basic) if auth.username.is_empty() => {
                let why = "the registry accepts only user names and passwords, not identity tokens";
                return Err(ImageError::Unauthorized(format!("login attempt to {base} failed: {why}")));
            }
            Some(Challenge::Basic) => (get().basic_auth(&auth.username, Some(&auth.password)), String::new()),
            Some(Challenge::Bearer { realm, service, .. }) => {
                let tokens = token(&client, (realm.as_str(), service.as_str()), &[], auth).await?;
                (get().bearer_auth(tokens.access), tokens.identity)
            }
            None => return Err(rejected(&base, response.status())),
        };
        let status = request.send().await.map_err(unreachable)?.status();
        if status.is_success() { Ok(identity) } else { Err(rejected(&base, status)) }
    }
}

fn rejected(url: &str, status: StatusCode) -> ImageError {
    ImageError::Unauthorized(format!("login attempt to {url} failed with status: {status}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credential_server_names_map_to_registries() {
        assert_eq!(registry("https://index.docker.io/v1/"), "docker.io");
        assert_eq!(registry("registry.example:5000"), "registry.example:5000");
        assert_eq!(registry("http://registry.example/v2/"), "registry.example");
    }
}
