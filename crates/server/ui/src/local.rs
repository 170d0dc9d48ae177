//! Sessions of one process, for `skep ui`: links that work once within a minute, and sessions that end with the process.

use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use skep_types::sync::lock;
use tokio::time::Instant;

use crate::{BrowserSession, BrowserSessions, Digest, LinkError, SessionCredentials, SessionKey, SessionRole};

/// Time in which a link must be opened. The command opens it at once, or the user copies it from the terminal.
pub(crate) const LINK_LIFETIME: Duration = Duration::from_secs(60);
/// Max links that have not been opened. A user needs one for each browser.
const MAX_LINKS: usize = 4;
/// Max sessions, one for each browser. A new one replaces the oldest.
const MAX_SESSIONS: usize = 16;

#[derive(Debug, Default)]
struct LinkState {
    links: Vec<(Digest, Instant)>,
    sessions: Vec<[Digest; 2]>,
}

/// Adds an element and removes the oldest ones beyond the limit.
fn push<T>(list: &mut Vec<T>, element: T, max: usize) {
    list.push(element);
    let extra = list.len().saturating_sub(max);
    list.drain(..extra);
}

/// Links and sessions of this process. All of them have the role [`SessionRole::Admin`], because the user who started the process
/// has access to the API anyway.
#[derive(Debug, Default)]
pub struct LocalSessions(Mutex<LinkState>);

impl LocalSessions {
    fn state(&self) -> MutexGuard<'_, LinkState> {
        lock(&self.0)
    }

    /// Creates the key of a link.
    ///
    /// # Errors
    /// Fails as [`SessionKey::random`] does.
    pub fn create_link(&self) -> Result<SessionKey, String> {
        let key = SessionKey::random()?;
        push(&mut self.state().links, (key.digest(), Instant::now() + LINK_LIFETIME), MAX_LINKS);
        Ok(key)
    }
}

/// All sessions of this process.
const ADMIN: BrowserSession = BrowserSession { id: String::new(), role: SessionRole::Admin, until: None };

#[async_trait]
impl BrowserSessions for LocalSessions {
    async fn open(&self, key: &SessionKey, _: IpAddr) -> Result<(SessionCredentials, BrowserSession), LinkError> {
        let (digest, now) = (key.digest(), Instant::now());
        let credentials = SessionCredentials::random().map_err(LinkError::Unavailable)?;
        let mut state = self.state();
        state.links.retain(|(_, end)| *end > now);
        let found = state.links.iter().position(|(link, _)| *link == digest).ok_or(LinkError::Invalid)?;
        state.links.remove(found);
        push(&mut state.sessions, credentials.digests(), MAX_SESSIONS);
        Ok((credentials, ADMIN))
    }

    async fn find(&self, credentials: &SessionCredentials) -> Option<BrowserSession> {
        let digests = credentials.digests();
        self.state().sessions.contains(&digests).then_some(ADMIN)
    }

    async fn close(&self, credentials: &SessionCredentials) -> Result<(), String> {
        let digests = credentials.digests();
        self.state().sessions.retain(|session| *session != digests);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[tokio::test(start_paused = true)]
    async fn link_works_once_within_a_minute() {
        let sessions = LocalSessions::default();
        let link = sessions.create_link().unwrap();
        let (credentials, _) = sessions.open(&link, CLIENT).await.unwrap();
        assert_eq!(sessions.open(&link, CLIENT).await.unwrap_err(), LinkError::Invalid, "used twice");
        assert_eq!(sessions.find(&credentials).await, Some(ADMIN));
        let old = sessions.create_link().unwrap();
        tokio::time::advance(LINK_LIFETIME).await;
        assert_eq!(sessions.open(&old, CLIENT).await.unwrap_err(), LinkError::Invalid, "too old");
        assert_eq!(sessions.find(&credentials).await, Some(ADMIN), "sessions stay");
    }

    #[tokio::test]
    async fn session_needs_both_keys_of_the_same_session() {
        let sessions = LocalSessions::default();
        let open = async || sessions.open(&sessions.create_link().unwrap(), CLIENT).await.unwrap().0;
        let (first, second) = (open().await, open().await);
        let mixed = SessionCredentials { cookie: first.cookie.clone(), page: second.page.clone() };
        assert_eq!(sessions.find(&mixed).await, None);
        sessions.close(&first).await.unwrap();
        assert_eq!(sessions.find(&first).await, None);
        assert_eq!(sessions.find(&second).await, Some(ADMIN));
    }

    #[tokio::test]
    async fn number_of_links_and_sessions_is_limited() {
        let sessions = LocalSessions::default();
        let links: Vec<SessionKey> = (0..=MAX_LINKS).map(|_| sessions.create_link().unwrap()).collect();
        assert_eq!(sessions.open(&links[0], CLIENT).await.unwrap_err(), LinkError::Invalid);
        let first = sessions.open(&links[1], CLIENT).await.unwrap().0;
        for _ in 0..MAX_SESSIONS {
            sessions.open(&sessions.create_link().unwrap(), CLIENT).await.unwrap();
        }
        assert_eq!(sessions.find(&first).await, None);
        assert_eq!(sessions.state().sessions.len(), MAX_SESSIONS);
    }
}
