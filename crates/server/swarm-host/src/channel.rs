//! Many calls in one tunnel. Each is a stream of HTTP/2 with its own flow control, so a client that stops reading delays no other one.
//!
//! A stream carries values in both directions: four bytes of length, then MessagePack. The caller ends a call by dropping it.

use std::future::poll_fn;

use bytes::{Buf, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use skep_engine_api::Result;
use skep_types::control::{Code, ControlError};
use tokio::io::DuplexStream;
use tokio::task::JoinHandle;

/// Max open calls between a manager and a node: a few for each of a thousand containers. Further calls wait.
const MAX_CALLS: u32 = 8000;
/// Max unread bytes of a call, in each direction.
const WINDOW: u32 = 256 << 10;
/// Max size of a value: several times the largest request of the API.
const MAX_VALUE: usize = 32 << 20;

fn broken(cause: impl std::fmt::Display) -> ControlError {
    let text =
        format!("the connection to the container's node was lost ({cause}): skep node ls shows whether the node is down");
    ControlError::new(Code::Unavailable, text)
}

fn unreadable(cause: impl std::fmt::Display) -> ControlError {
    ControlError::new(Code::Internal, format!("invalid message between manager and node: {cause}"))
}

/// The sending half of a call.
pub(crate) struct Sender(SendStream<Bytes>);

impl Sender {
    pub(crate) async fn send(&mut self, value: impl Serialize) -> Result<()> {
        self.send_encoded(encode(&value)?).await
    }

    /// Sends values from [`encode`].
    pub(crate) async fn send_encoded(&mut self, bytes: Vec<u8>) -> Result<()> {
        let mut rest = Bytes::from(bytes);
        while !rest.is_empty() {
            self.0.reserve_capacity(rest.len());
            while self.0.capacity() == 0 {
                poll_fn(|cx| self.0.poll_capacity(cx)).await.ok_or_else(|| broken("closed"))?.map_err(broken)?;
            }
            let length = self.0.capacity().min(rest.len());
            self.0.send_data(rest.split_to(length), false).map_err(broken)?;
        }
        Ok(())
    }

    /// Waits until the other side has dropped the call, or is lost.
    pub(crate) async fn closed(&mut self) {
        let _ = poll_fn(|cx| self.0.poll_reset(cx)).await;
    }

    /// Ends the node's direction, and keeps the call until the manager drops it. Dropping it would discard unsent data.
    pub(crate) async fn finish(mut self) {
        if self.0.send_data(Bytes::new(), true).is_ok() {
            self.closed().await;
        }
    }

    /// Waits for work as long as the call is open.
    pub(crate) async fn while_open<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.closed() => Err(broken("closed")),
        }
    }

    /// Sends the result of work.
    pub(crate) async fn answer<T: Serialize>(&mut self, work: impl Future<Output = Result<T>>) -> Result<()> {
        let result = self.while_open(work).await?;
        self.send(result).await
    }

    /// Sends whether work has succeeded, and keeps its result, from which a stream follows.
    pub(crate) async fn confirm<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let result = self.while_open(work).await?;
        let outcome = result.as_ref().map(drop).map_err(ControlError::clone);
        self.send(outcome).await?;
        result
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    let bytes = skep_msgpack::to_vec(value).map_err(unreadable)?;
    let length = u32::try_from(bytes.len()).map_err(unreadable)?;
    Ok([&length.to_be_bytes()[..], &bytes].concat())
}

enum Incoming {
    Awaited(ResponseFuture),
    Open(RecvStream),
}

/// The receiving half of a call.
pub(crate) struct Receiver {
    incoming: Incoming,
    buffer: BytesMut,
}

impl Receiver {
    fn new(incoming: Incoming) -> Self {
        Self { incoming, buffer: BytesMut::new() }
    }

    /// Returns the next value. Dropping the future loses nothing.
    pub(crate) async fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        self.fill(4).await?;
        let length = (&self.buffer[..]).get_u32() as usize;
        if length > MAX_VALUE {
            return Err(unreadable(format_args!("more than {MAX_VALUE} bytes")));
        }
        self.fill(4 + length).await?;
        skep_msgpack::from_slice(&self.buffer.split_to(4 + length)[4..]).map_err(unreadable)
    }

    /// Returns what the node has sent with [`Sender::answer`] or [`Sender::confirm`].
    pub(crate) async fn answer<T: DeserializeOwned>(&mut self) -> Result<T> {
        self.receive::<Result<T>>().await?
    }

    async fn fill(&mut self, length: usize) -> Result<()> {
        while self.buffer.len() < length {
            match &mut self.incoming {
                Incoming::Awaited(response) => self.incoming = Incoming::Open(response.await.map_err(broken)?.into_body()),
                Incoming::Open(stream) => {
                    let data = stream.data().await.ok_or_else(|| broken("closed"))?.map_err(broken)?;
                    stream.flow_control().release_capacity(data.len()).map_err(broken)?;
                    self.buffer.extend_from_slice(&data);
                }
            }
        }
        Ok(())
    }
}

/// The manager's end of a tunnel.
pub(crate) struct Channel {
    requests: SendRequest<Bytes>,
    connection: JoinHandle<std::result::Result<(), h2::Error>>,
}

impl Drop for Channel {
    /// Ends all calls.
    fn drop(&mut self) {
        self.connection.abort();
    }
}

impl Channel {
    pub(crate) async fn connect(io: DuplexStream) -> Result<Self> {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW * MAX_CALLS).enable_push(false);
        // Data that arrives for a dropped call is normal here, and must not end the connection.
        builder.max_local_error_reset_streams(None);
        let (requests, connection) = builder.handshake(io).await.map_err(broken)?;
        Ok(Self { requests, connection: tokio::spawn(connection) })
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.connection.is_finished()
    }

    /// Begins a call with its first value.
    pub(crate) async fn open(&self, first: impl Serialize) -> Result<(Sender, Receiver)> {
        let request = hyper::Request::post("http://node/").body(()).map_err(unreadable)?;
        let (response, stream) =
            self.requests.clone().ready().await.map_err(broken)?.send_request(request, false).map_err(broken)?;
        let mut sender = Sender(stream);
        sender.send(first).await?;
        Ok((sender, Receiver::new(Incoming::Awaited(response))))
    }
}

/// Passes each call on the node's end of a tunnel to `begin`, until the tunnel closes.
pub(crate) async fn accept(io: DuplexStream, begin: impl Fn(Sender, Receiver)) -> Result<()> {
    let mut builder = h2::server::Builder::new();
    builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW * MAX_CALLS).max_concurrent_streams(MAX_CALLS);
    builder.max_local_error_reset_streams(None).max_pending_accept_reset_streams(MAX_CALLS as usize);
    let mut connection = builder.handshake(io).await.map_err(broken)?;
    while let Some(call) = connection.accept().await {
        let (request, mut respond) = call.map_err(broken)?;
        // Fails if the manager has already dropped the call.
        if let Ok(stream) = respond.send_response(hyper::Response::new(()), false) {
            begin(Sender(stream), Receiver::new(Incoming::Open(request.into_body())));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects to a node that repeats the first value of each call without end.
    async fn repeating() -> (Channel, JoinHandle<Result<()>>) {
        let (near, far) = tokio::io::duplex(4096);
        let node = tokio::spawn(accept(far, |mut sender, mut receiver| {
            tokio::spawn(async move {
                let Ok(text) = receiver.receive::<String>().await else { return };
                while sender.send(&text).await.is_ok() {}
            });
        }));
        (Channel::connect(near).await.unwrap(), node)
    }

    #[tokio::test]
    async fn unread_and_dropped_calls_do_not_affect_others() {
        let (channel, _node) = repeating().await;
        let large = "x".repeat(3 * WINDOW as usize);
        let mut unread = channel.open(&large).await.unwrap();
        for number in 0..1200 {
            let text = format!("{number:>20000}");
            drop(channel.open(&text).await.unwrap());
            assert_eq!(channel.open(&text).await.unwrap().1.receive::<String>().await.unwrap(), text);
        }
        assert_eq!(unread.1.receive::<String>().await.unwrap(), large);
    }

    #[tokio::test]
    async fn calls_fail_when_the_tunnel_ends() {
        let (channel, node) = repeating().await;
        let (mut sender, mut receiver) = channel.open("x".repeat(3 * WINDOW as usize)).await.unwrap();
        node.abort();
        assert_eq!(receiver.receive::<String>().await.unwrap_err().code, Code::Unavailable);
        sender.closed().await;
    }
}
