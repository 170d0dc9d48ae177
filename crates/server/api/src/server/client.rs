//! The name of the client whose request is being handled, for the timeline of the swarm. It belongs to the asynchronous task of the request.

use axum::http::{HeaderMap, header};

use super::authorize::ClientIdentity;
use super::origin::ConnectionOrigin;

tokio::task_local! {
    static CLIENT: String;
}

/// Returns the name of the client whose request the current task handles. Empty outside of requests.
#[must_use]
pub fn current_client() -> String {
    CLIENT.try_with(Clone::clone).unwrap_or_default()
}

/// Handles a request for a client.
pub(crate) async fn on_behalf<T>(client: String, work: impl Future<Output = T>) -> T {
    CLIENT.scope(client, work).await
}

/// Returns the user if the client has identified itself, or else the name of the program.
pub(crate) fn name(peer: &ClientIdentity, headers: &HeaderMap) -> String {
    match peer.way {
        ConnectionOrigin::Page => return format!("page {}", peer.user),
        _ if !peer.user.is_empty() => return peer.user.clone(),
        _ => {}
    }
    let program = headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    // `Docker-Client/27.0.1 (linux)`
    match program.split(['/', ' ']).next().unwrap_or_default() {
        "" => "unknown".to_owned(),
        "Docker-Client" => "docker".to_owned(),
        // Every browser has this name.
        "Mozilla" => "page".to_owned(),
        other => other.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn clients_have_the_name_of_their_user_or_program() {
        let name = |way, user: &str, program: &'static str| {
            let headers = [(header::USER_AGENT, HeaderValue::from_static(program))].into_iter().collect();
            super::name(&ClientIdentity { way, user: user.to_owned(), ..ClientIdentity::default() }, &headers)
        };
        assert_eq!(name(ConnectionOrigin::Certificate, "ann", "Docker-Client/27.0.1 (linux)"), "ann");
        assert_eq!(name(ConnectionOrigin::Page, "0a1b", "Mozilla/5.0 (X11)"), "page 0a1b");
        assert_eq!(name(ConnectionOrigin::Local, "", "Docker-Client/27.0.1 (linux)"), "docker");
        assert_eq!(name(ConnectionOrigin::Local, "", "docker-sdk-python/7.1.0"), "docker-sdk-python");
        assert_eq!(name(ConnectionOrigin::Local, "", "Mozilla/5.0 (X11)"), "page");
        assert_eq!(name(ConnectionOrigin::Local, "", ""), "unknown");
    }

    #[tokio::test]
    async fn name_is_known_only_during_the_request() {
        assert_eq!(on_behalf("ann".to_owned(), async { current_client() }).await, "ann");
        assert_eq!(current_client(), "");
    }
}
