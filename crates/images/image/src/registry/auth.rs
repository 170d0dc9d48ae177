//! Authentication at registries: challenges, and tokens from the servers that they name.

use reqwest::header::{HeaderMap, USER_AGENT, WWW_AUTHENTICATE};
use reqwest::{Client, Response, StatusCode};
use skep_types::host::RegistryAuth;

use super::client::{body, explain, registry_message, user_agent};
use super::connect::READ_TIMEOUT;
use crate::error::{ImageError, Result};

/// Name by which token servers know this client. Some accept only Docker's.
const CLIENT_ID: &str = "docker";

/// Authentication scheme that a registry requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Challenge {
    /// User name and password.
    Basic,
    /// A token from the server `realm` for `service`.
    Bearer {
        realm: String,
        service: String,
        /// Access that the registry asks for; may be empty.
        scope: String,
    },
}

impl Challenge {
    /// Returns the challenge to answer. A registry may send several, in one header or in many; a token is preferred.
    pub(super) fn choose(headers: &HeaderMap) -> Option<Self> {
        let all = headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let mut found: Vec<Self> = all.flat_map(Self::parse).collect();
        let token = found.iter().position(|c| *c != Self::Basic).unwrap_or(0);
        (!found.is_empty()).then(|| found.swap_remove(token))
    }

    /// Parses the challenges of a header, such as `Basic realm="…", Bearer realm="…",service="…"`. Unknown schemes are
    /// skipped.
    fn parse(header: &str) -> Vec<Self> {
        let mut schemes: Vec<(String, Vec<(String, String)>)> = Vec::new();
        let mut rest = header;
        loop {
            rest = rest.trim_start_matches([',', ' ', '\t']);
            let end = rest.find([',', ' ', '\t', '=']).unwrap_or(rest.len());
            if end == 0 {
                break;
            }
            let (word, after) = rest.split_at(end);
            match (after.trim_start().strip_prefix('='), schemes.last_mut()) {
                (Some(value), Some((_, parameters))) => {
                    let value = value.trim_start();
                    let (text, after) = match value.strip_prefix('"') {
                        // A value without its closing quote is malformed.
                        Some(quoted) => match quoted.split_once('"') {
                            Some(split) => split,
                            None => break,
                        },
                        None => value.split_at(value.find([',', ' ']).unwrap_or(value.len())),
                    };
                    parameters.push((word.to_ascii_lowercase(), text.to_owned()));
                    rest = after;
                }
                (Some(_), None) => break,
                (None, _) => {
                    schemes.push((word.to_ascii_lowercase(), Vec::new()));
                    rest = after;
                }
            }
        }
        schemes.into_iter().filter_map(|(scheme, parameters)| Self::from_parts(&scheme, &parameters)).collect()
    }

    fn from_parts(scheme: &str, parameters: &[(String, String)]) -> Option<Self> {
        let value = |key: &str| parameters.iter().find(|(k, _)| k == key).map(|(_, v)| v.clone()).unwrap_or_default();
        match scheme {
            "basic" => Some(Self::Basic),
            "bearer" if !value("realm").is_empty() => {
                Some(Self::Bearer { realm: value("realm"), service: value("service"), scope: value("scope") })
            }
            _ => None,
        }
    }
}

/// Tokens of a registry.
#[derive(Debug)]
pub(super) struct Tokens {
    /// Token for requests.
    pub(super) access: String,
    /// Token that replaces the user's password from now on. Empty if the server does not offer one.
    pub(super) identity: String,
}

/// Requests tokens for the `scopes` from the server that a registry names. That server checks the credentials.
pub(super) async fn token(
    client: &Client,
    (realm, service): (&str, &str),
    scopes: &[&str],
    auth: &RegistryAuth,
) -> Result<Tokens> {
    let failed = |e: reqwest::Error| ImageError::registry("get a token from", realm, explain(host_of(realm), &e));
    let request = if auth.identity_token.is_empty() {
        let mut query = vec![("service", service)];
        query.extend(scopes.iter().map(|scope| ("scope", *scope)));
        if auth.username.is_empty() {
            client.get(realm).query(&query)
        } else {
            query.extend([("account", auth.username.as_str()), ("client_id", CLIENT_ID)]);
            // A login is the only request without a scope.
            query.extend(scopes.is_empty().then_some(("offline_token", "true")));
            client.get(realm).query(&query).basic_auth(&auth.username, Some(&auth.password))
        }
    } else {
        let scopes = scopes.join(" ");
        client.post(realm).form(&[
            ("grant_type", "refresh_token"),
            ("refresh_token", auth.identity_token.as_str()),
            ("service", service),
            ("client_id", CLIENT_ID),
            ("scope", scopes.as_str()),
        ])
    };
    let request = request.header(USER_AGENT, user_agent(auth)).timeout(READ_TIMEOUT);
    let response = request.send().await.map_err(failed)?;
    if !response.status().is_success() {
        return Err(rejected(realm, response).await);
    }
    let bytes = body(response).await?;
    let answer: serde_json::Value = serde_json::from_slice(&bytes).map_err(|e| ImageError::invalid("token", e))?;
    let text = |key: &str| answer[key].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let access = text("token").or_else(|| text("access_token"));
    let access = access.ok_or_else(|| ImageError::invalid("token", format!("the response of {realm} contains none")))?;
    Ok(Tokens { access, identity: text("refresh_token").unwrap_or_default() })
}

/// Returns the host in a URL.
fn host_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split('/').next().unwrap_or_default()
}

/// Returns the error for a rejected token request. Only rejected credentials are the user's fault.
async fn rejected(realm: &str, response: Response) -> ImageError {
    let status = response.status();
    let message = registry_message(response).await;
    match status {
        StatusCode::UNAUTHORIZED => {
            let why = if message.is_empty() { "incorrect username or password" } else { &message };
            ImageError::Unauthorized(format!("Get {realm:?}: unauthorized: {why}"))
        }
        StatusCode::FORBIDDEN => ImageError::Unauthorized(format!("Get {realm:?}: denied: {message}")),
        _ => ImageError::registry("get a token from", realm, format!("unexpected status {status}: {message}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bearer(realm: &str, service: &str, scope: &str) -> Challenge {
        Challenge::Bearer { realm: realm.into(), service: service.into(), scope: scope.into() }
    }

    #[test]
    fn challenge_parses_basic_and_bearer() {
        assert_eq!(Challenge::parse("Basic realm=\"Registry\""), [Challenge::Basic]);
        assert_eq!(
            Challenge::parse("Bearer realm=\"https://auth.example/token\",service=\"registry, the\",scope=\"x\""),
            [bearer("https://auth.example/token", "registry, the", "x")]
        );
        assert_eq!(Challenge::parse("bearer realm=r, Basic realm=\"b\""), [bearer("r", "", ""), Challenge::Basic]);
        for bad in ["", "Bearer", "Bearer realm=\"", "Bearer service=\"x\"", "Negotiate", "=x", "Negotiate abc=="] {
            assert_eq!(Challenge::parse(bad), [], "{bad}");
        }
    }

    #[test]
    fn challenge_prefers_a_token_among_several_headers() {
        let mut headers = HeaderMap::new();
        assert_eq!(Challenge::choose(&headers), None);
        headers.append(WWW_AUTHENTICATE, "Negotiate".parse().expect("a header"));
        headers.append(WWW_AUTHENTICATE, "Basic realm=\"b\"".parse().expect("a header"));
        assert_eq!(Challenge::choose(&headers), Some(Challenge::Basic));
        headers.append(WWW_AUTHENTICATE, "Bearer realm=\"r\"".parse().expect("a header"));
        assert_eq!(Challenge::choose(&headers), Some(bearer("r", "", "")));
    }
}
