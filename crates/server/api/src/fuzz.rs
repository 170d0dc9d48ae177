//! Entry points for the fuzzer: parsers of untrusted input that are private to this crate.

use std::io::Cursor;

use tokio::io::AsyncReadExt;

use crate::fields::JsonFields;
use crate::filters::Filters;
use crate::schema::SERVICE_SPEC;
use crate::server::messages::{self, Message};
use crate::server::websocket::plain_stream;

/// Parses filters and applies them to an object with a name and a label.
pub fn filters(text: &str) {
    let known = ["name", "label", "label!", "dangling", "until"];
    if let Ok(filters) = Filters::parse(Some(text), &known) {
        let labels = [("a".to_owned(), "b".to_owned())].into();
        let _ = (filters.any("name", |n| n == "web"), filters.labels("label", &labels), filters.labels("label!", &labels));
        let _ = filters.flag("dangling");
    }
}

/// Parses the body of `POST /services/create`.
pub fn service(text: &[u8]) {
    if let Ok(value) = serde_json::from_slice::<serde_json::Value>(text) {
        let _ = JsonFields::new(value, &SERVICE_SPEC).and_then(crate::swarm::spec_read::service);
    }
}

/// Reads the frames of a browser in both kinds of WebSockets. Returns the stream of bytes, and the contents of all messages.
#[must_use]
pub fn websocket(frames: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let socket = || tokio::io::join(Cursor::new(frames.to_vec()), tokio::io::sink());
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_time().build() else { return Default::default() };
    runtime.block_on(async {
        let (mut stream, mut contents) = (Vec::new(), Vec::new());
        // A stream in memory has no errors.
        let _ = plain_stream(socket()).read_to_end(&mut stream).await;
        let mut connection = messages::start(socket());
        while let Some(message) = connection.incoming.recv().await {
            contents.extend(match message {
                Message::Text(text) => text.into_bytes(),
                Message::Binary(bytes) => bytes,
            });
        }
        (stream, contents)
    })
}
