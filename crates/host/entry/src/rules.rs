//! Requests that the entry answers itself because of the service's rules: clients without permission, and maintenance.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::{HeaderMap, Response, StatusCode};
use skep_types::FileId;
use skep_types::entry::{LoggedRequests, PathMatch, Route, Rules};
use skep_types::file::Bytes as FileBytes;
use skep_types::list::List;
use tokio::sync::{Mutex, Semaphore};

use crate::body::ResponseBody;
use crate::passwords::Passwords;
use crate::proxy::{Answer, text};
use crate::trusted::is_in;

/// Max passwords that are checked at the same time. Each occupies a processor, which the other requests also need.
const MAX_CHECKS: usize = 2;
/// Max passwords that are checked or wait for it. With the default cost of `htpasswd`, this takes less than a second.
const MAX_WAITING: usize = 64;

/// Content of the files that the rules name.
#[derive(Debug, Default)]
pub(crate) struct RuleFiles {
    users: BTreeMap<FileId, Arc<Passwords>>,
    pages: BTreeMap<FileId, Bytes>,
}

impl RuleFiles {
    /// Reads the files for all routes. Those that are missing in `files` are taken from `former`, which has them from an earlier
    /// configuration. Returns an error for each file that cannot be used.
    pub(crate) fn load(routes: &List<Route>, files: &BTreeMap<FileId, FileBytes>, former: &Self) -> (Self, Vec<String>) {
        let (mut loaded, mut errors) = (Self::default(), Vec::new());
        for route in routes {
            if let Some(id) = route.rules.auth.filter(|id| !loaded.users.contains_key(id)) {
                let read = |file: &FileBytes| Passwords::read(&file.0).map(Arc::new);
                // The content of a file never changes, and the former one knows which passwords are right.
                match former.users.get(&id).cloned().map(Ok).or_else(|| files.get(&id).map(read)) {
                    Some(Ok(users)) => drop(loaded.users.insert(id, users)),
                    Some(Err(e)) => errors.push(format!("users of {}: {e}", route.host)),
                    None => {}
                }
            }
            if let Some(id) = route.rules.pause.filter(|id| !loaded.pages.contains_key(id)) {
                let page =
                    former.pages.get(&id).cloned().or_else(|| files.get(&id).map(|file| Bytes::copy_from_slice(&file.0)));
                loaded.pages.extend(page.map(|page| (id, page)));
            }
        }
        (loaded, errors)
    }

    /// Returns the IDs of the files that have been loaded.
    pub(crate) fn ids(&self) -> impl Iterator<Item = FileId> {
        self.users.keys().chain(self.pages.keys()).copied()
    }

    /// Returns the users that a route permits. `None` if it permits everybody, `Some(None)` if the file has not arrived.
    pub(crate) fn users(&self, rules: &Rules) -> Option<Option<&Arc<Passwords>>> {
        rules.auth.map(|id| self.users.get(&id))
    }

    /// Returns the answer to all requests for a service that is paused.
    pub(crate) fn pause(&self, rules: &Rules) -> Option<Answer> {
        let Some(page) = self.pages.get(&rules.page()?).cloned() else {
            return Some(text(StatusCode::SERVICE_UNAVAILABLE, "The service is paused."));
        };
        let is_html = page.trim_ascii_start().starts_with(b"<");
        let kind = if is_html { "text/html; charset=utf-8" } else { "text/plain; charset=utf-8" };
        let mut response = Response::new(ResponseBody::text(page));
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Some(response)
    }
}

/// Returns an error for a client whose address is not permitted.
pub(crate) fn check_address(rules: &Rules, client: IpAddr) -> Option<Answer> {
    let is_permitted = rules.allow.is_empty() || is_in(&rules.allow, client);
    (!is_permitted).then(|| text(StatusCode::FORBIDDEN, &format!("Your address {} has no access.", client.to_canonical())))
}

/// True if `rules` may refuse a request that `others` permit.
pub(crate) fn protects_more(rules: &Rules, others: &Rules) -> bool {
    // A field that is not listed here counts as a protection.
    let protections = |rules: &Rules| Rules {
        strip: false,
        sticky: false,
        timeout: None,
        log: LoggedRequests::default(),
        wakes: None,
        path_match: PathMatch::default(),
        identity: Vec::new(),
        claims_https: false,
        ..rules.clone()
    };
    let own = protections(rules);
    own != Rules::default() && own != protections(others)
}

/// Limits the processor time for passwords.
#[derive(Debug)]
pub(crate) struct SignIn {
    checks: Arc<Semaphore>,
    waiting: Semaphore,
}

impl Default for SignIn {
    fn default() -> Self {
        Self { checks: Arc::new(Semaphore::new(MAX_CHECKS)), waiting: Semaphore::new(MAX_WAITING) }
    }
}

impl SignIn {
    /// Returns the user of a request, or an answer that asks for a name and a password.
    /// `turn` is shared by the requests of an address, so that they occupy only one place in the queue.
    pub(crate) async fn user(
        &self,
        users: &Arc<Passwords>,
        headers: &HeaderMap,
        host: &str,
        turn: &Mutex<()>,
    ) -> Result<String, Box<Answer>> {
        let Some((user, password)) = credentials(headers) else { return Err(Box::new(unauthorized(host))) };
        if users.is_known(&user, &password) {
            return Ok(user);
        }
        let _turn = turn.lock().await;
        // Browsers send many requests with the same password at once.
        if users.is_known(&user, &password) {
            return Ok(user);
        }
        let Ok(_waiting) = self.waiting.try_acquire() else {
            let mut busy = text(StatusCode::SERVICE_UNAVAILABLE, "Too many users are signing in at the moment.");
            busy.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
            return Err(Box::new(busy));
        };
        // The semaphore is never closed. The check continues if the client disconnects.
        let permit = Arc::clone(&self.checks).acquire_owned().await;
        let users = Arc::clone(users);
        let checked = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            users.verify(&user, &password).then_some(user)
        });
        checked.await.ok().flatten().ok_or_else(|| Box::new(unauthorized(host)))
    }
}

/// Returns the user and the password of a request.
fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (user, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

fn unauthorized(host: &str) -> Answer {
    let mut response = text(StatusCode::UNAUTHORIZED, "This page needs a user and a password.");
    // Names of hosts contain no quotes.
    if let Ok(value) = HeaderValue::try_from(format!("Basic realm=\"{host}\", charset=\"UTF-8\"")) {
        response.headers_mut().insert(WWW_AUTHENTICATE, value);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_permitted_addresses_have_access() {
        let allow = ["10.0.0.0/8", "2001:db8::/32"].map(|range| range.parse().unwrap()).to_vec();
        let rules = Rules { allow, ..Rules::default() };
        let is_permitted = |rules: &Rules, client: &str| check_address(rules, client.parse().unwrap()).is_none();
        for (client, expected) in [
            ("10.1.2.3", true),
            ("::ffff:10.1.2.3", true),
            ("2001:db8::7", true),
            ("11.0.0.1", false),
            ("::ffff:11.0.0.1", false),
            ("2001:db9::7", false),
        ] {
            assert_eq!(is_permitted(&rules, client), expected, "{client}");
            assert!(is_permitted(&Rules::default(), client), "{client}");
        }
    }

    #[test]
    fn credentials_are_read_only_from_the_basic_scheme() {
        let read = |text: &str| credentials(&[(AUTHORIZATION, text.parse().unwrap())].into_iter().collect());
        assert_eq!(read("basic YTpiOmM="), Some(("a".to_owned(), "b:c".to_owned())));
        for text in ["", "Basic", "Basic YQ==", "Basic /w==", "Basic #", "Bearer YTpiOmM="] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
