//! Services that have no task until a request arrives.

use skep_types::ServiceId;
use skep_types::entry::{BackendProtocol, PathMatch, Route, Rules};
use tokio::task::JoinHandle;

use super::harness::route;
use super::*;

fn rules() -> Rules {
    Rules { wakes: Some(ServiceId(7)), ..Rules::default() }
}

#[tokio::test]
async fn requests_wait_for_the_first_task() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.replace("a.test", &[], rules());
    let mut wanted = entry.server.serving.wanted.subscribe();
    let mut clients = Vec::new();
    for text in ["first", "second"] {
        let mut client = Client::plain(&entry).await;
        clients.push(tokio::spawn(async move { client.send(request(Method::POST, "http://a.test/", text)).await }));
    }
    wanted.wait_for(|all| all.contains_key(&ServiceId(7))).await.unwrap();
    // Another change of the configuration does not end the wait.
    entry.replace("a.test", &[], rules());
    entry.replace("a.test", &[&task], rules());
    for (client, text) in clients.into_iter().zip(["first", "second"]) {
        let (status, answer) = client.await.unwrap();
        assert!(status == StatusCode::OK && answer.ends_with(&format!("body={text}")), "{answer}");
    }
    assert!(wanted.borrow().is_empty(), "the service is no longer needed");
}

#[tokio::test]
async fn wait_ends_with_the_time_limit_or_the_service() {
    let mut entry = Entry::start().await;
    entry.replace("a.test", &[], Rules { timeout: Some(20), ..rules() });
    let mut client = Client::plain(&entry).await;
    let (status, text) = client.send(get("http://a.test/")).await;
    assert!(status == StatusCode::SERVICE_UNAVAILABLE && text.contains("no running task"), "{text}");
    entry.replace("a.test", &[], rules());
    let mut wanted = entry.server.serving.wanted.subscribe();
    let sent = tokio::spawn(async move { client.send(get("http://a.test/")).await });
    wanted.wait_for(|all| !all.is_empty()).await.unwrap();
    // A user stops the service.
    entry.replace("a.test", &[], Rules::default());
    assert_eq!(sent.await.unwrap().0, StatusCode::SERVICE_UNAVAILABLE);
}

/// Sends a request for `a.b.test/api/admin`, and returns as soon as it waits.
async fn waiting(entry: &Entry) -> JoinHandle<StatusCode> {
    let mut wanted = entry.server.serving.wanted.subscribe();
    let mut client = Client::plain(entry).await;
    let sent = tokio::spawn(async move { client.send(get("http://a.b.test/api/admin")).await.0 });
    wanted.wait_for(|all| !all.is_empty()).await.unwrap();
    sent
}

#[tokio::test]
async fn each_kind_of_route_finds_its_first_task() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    for host in ["a.b.test", "*.b.test"] {
        for path_match in [PathMatch::Segments, PathMatch::Text, PathMatch::Below] {
            let mut entry = Entry::start().await;
            entry.route_with(host, "/api", &[], Rules { path_match, ..rules() });
            let sent = waiting(&entry).await;
            entry.route_with(host, "/api", &[&task], Rules { path_match, ..rules() });
            assert_eq!(sent.await.unwrap(), StatusCode::OK, "{host} {path_match:?}");
        }
    }
}

#[tokio::test]
async fn waiting_request_stays_with_the_route_that_permitted_it() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    for (service, host, path) in
        [("other", "*.b.test", "/api"), ("other", "a.b.test", "/api"), ("web", "*.b.test", "/api/admin")]
    {
        let mut entry = Entry::start().await;
        entry.route_with("*.b.test", "/api", &[], rules());
        let sent = waiting(&entry).await;
        // A user stops the service, and the address of the request passes to a route that would refuse its client.
        entry.view.routes = [route("*.b.test", "/api", &[], BackendProtocol::Http)].into();
        let rules = Rules { allow: vec!["192.0.2.0/24".parse().unwrap()], ..Rules::default() };
        entry.put(Route { service: service.to_owned(), rules, ..route(host, path, &[&task], BackendProtocol::Http) });
        assert_eq!(sent.await.unwrap(), StatusCode::SERVICE_UNAVAILABLE, "{service} {host} {path}");
    }
}

#[tokio::test]
async fn refused_clients_start_no_service() {
    let mut entry = Entry::start().await;
    entry.replace("a.test", &[], Rules { allow: vec!["192.0.2.0/24".parse().unwrap()], ..rules() });
    let wanted = entry.server.serving.wanted.subscribe();
    let mut client = Client::plain(&entry).await;
    assert_eq!(client.send(get("http://a.test/")).await.0, StatusCode::FORBIDDEN);
    assert!(!wanted.has_changed().unwrap());
}
