//! Connections and their protocols, and the checks before a request reaches its route.

pub(crate) mod admission;
pub(crate) mod authorize;
pub(crate) mod client;
pub(crate) mod framing;
pub(crate) mod hijack;
pub(crate) mod http2;
mod link_names;
pub(crate) mod listen;
pub(crate) mod messages;
pub(crate) mod origin;
pub(crate) mod scope;
pub(crate) mod tls;
pub(crate) mod viewer;
pub(crate) mod websocket;
