//! The name of the client for whom this manager carries out a request. It is part of the request's transactions, from which the timeline of the
//! swarm follows. The name belongs to the asynchronous task, so functions that decide about changes need not pass it on.

use skep_types::control::ControlRequest;
use skep_wire::ControlCall;

use crate::control::writes;

/// Max length of a name in characters.
const MAX_NAME: usize = 100;

tokio::task_local! {
    static CLIENT: String;
}

/// Carries out a request of a client. The name is empty for requests of managers.
pub(crate) async fn on_behalf<T>(client: String, work: impl Future<Output = T>) -> T {
    CLIENT.scope(client, work).await
}

/// Returns the name of the client. Empty if there is none.
pub(crate) fn name() -> String {
    CLIENT.try_with(Clone::clone).unwrap_or_default()
}

/// Returns the call for a request. `host` is the manager that has received it.
pub(crate) fn call(request: ControlRequest, client: &str, host: &str) -> ControlCall {
    let request = Box::new(request);
    if client.is_empty() || !writes(&request) {
        return ControlCall::Request(request);
    }
    let name = client.chars().filter(|c| !c.is_control()).take(MAX_NAME);
    ControlCall::ClientRequest { client: name.chain(['@']).chain(host.chars()).collect(), request }
}
