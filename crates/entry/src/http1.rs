//! HTTP/1.1 connections to tasks.
//!
//! A request writes and reads its connection itself. hyper's client would pass each request and each piece of a response through
//! channels to another task of the runtime, and would consume requests that may have to be repeated.

mod download;
mod head;
#[cfg(test)]
mod tests;
mod upload;

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use hyper::body::Frame;
use hyper::{Method, Request, Response, StatusCode};

use self::download::Decoder;
use self::head::HeadReader;
use self::upload::{Upload, UploadError};
use crate::body::RequestBody;
use crate::task_stream::TaskStream;

/// Size of the buffers of an idle connection. Most requests and responses fit into them.
const SMALL_BUFFER: usize = 16 << 10;
/// Size of the buffers during large bodies. Larger ones save few system calls, and each slow client occupies one.
const LARGE_BUFFER: usize = 64 << 10;

/// A connection that carries one request after the other.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) stream: TaskStream,
    /// Bytes from the task that have not been passed on yet.
    input: BytesMut,
    /// The current response arrives in large pieces.
    has_large_input: bool,
    /// Empty buffer for the next request.
    output: Vec<u8>,
    /// State of the current response's body.
    body: Decoder,
    /// Both sides permit another request after the current one.
    is_reusable: bool,
}

impl Link {
    pub(crate) fn new(stream: TaskStream) -> Self {
        Self {
            stream,
            input: BytesMut::new(),
            has_large_input: false,
            output: Vec::new(),
            body: Decoder::Done,
            is_reusable: false,
        }
    }

    /// Sends a request and waits for the headers of the response. After an error, only the request's body is consumed.
    pub(crate) async fn send(&mut self, request: &mut Request<RequestBody>) -> io::Result<Response<()>> {
        let mut upload = Some(Upload::begin(request, std::mem::take(&mut self.output)));
        let (mut reader, mut is_uploaded) = (HeadReader::new(request.method() == Method::HEAD), false);
        let head = poll_fn(|cx| {
            if let Some(current) = &mut upload
                && let Poll::Ready(result) = current.poll(cx, &self.stream)
            {
                match result {
                    Ok(buffer) => (self.output, is_uploaded) = (buffer, true),
                    Err(UploadError::Client(e)) => return Poll::Ready(Err(e)),
                    // The task may have rejected the upload with a response. Otherwise, reading fails as well.
                    Err(UploadError::Task) => {}
                }
                upload = None;
            }
            loop {
                if let Some(head) = reader.read(&mut self.input, request.headers_mut())? {
                    return Poll::Ready(Ok(head));
                }
                if ready!(self.poll_input(cx))? == 0 {
                    return Poll::Ready(Err(closed("before its response")));
                }
            }
        });
        let head = head.await?;
        (self.body, self.is_reusable) = (head.body, head.is_reusable && is_uploaded);
        if let Some(upload) = upload.filter(|_| head.response.status() != StatusCode::SWITCHING_PROTOCOLS) {
            // The response has begun early. The upload continues however fast the client reads it.
            tokio::spawn(upload.finish(self.stream.clone()));
        }
        Ok(head.response)
    }

    fn poll_input(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let size = if self.has_large_input { LARGE_BUFFER } else { SMALL_BUFFER };
        // An empty buffer starts at its beginning again, which is in the processor's cache, unless parts of it are still in use.
        if !(self.input.is_empty() && self.input.try_reclaim(size)) && self.input.capacity() - self.input.len() < size / 4 {
            self.input.reserve(size);
        }
        let count = ready!(self.stream.poll_receive(cx, &mut self.input))?;
        self.has_large_input |= self.input.len() >= SMALL_BUFFER / 2;
        Poll::Ready(Ok(count))
    }

    /// Returns the number of bytes of the response's body that have not been passed on, if it is known.
    pub(crate) fn remaining(&self) -> Option<u64> {
        self.body.remaining()
    }

    /// Returns the body of the response if its length is known and all of it has arrived.
    pub(crate) fn whole_body(&mut self) -> Option<Bytes> {
        let length = usize::try_from(self.remaining()?).ok().filter(|length| *length <= self.input.len())?;
        self.body = Decoder::Done;
        Some(self.input.split_to(length).freeze())
    }

    /// Returns the next piece of the response's body.
    pub(crate) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Frame<Bytes>>>> {
        loop {
            let frame = self.body.next(&mut self.input)?;
            if frame.is_some() || self.body == Decoder::Done {
                return Poll::Ready(Ok(frame));
            }
            if ready!(self.poll_input(cx))? == 0 {
                if self.body != Decoder::UntilClosed {
                    return Poll::Ready(Err(closed("during its response")));
                }
                self.body = Decoder::Done;
            }
        }
    }

    /// Frees large buffers. Returns true if the connection can carry another request.
    pub(crate) fn end_response(&mut self) -> bool {
        // Further bytes would be taken for the next response.
        if !self.is_reusable || self.body != Decoder::Done || !self.input.is_empty() {
            return false;
        }
        if std::mem::take(&mut self.has_large_input) {
            self.input = BytesMut::new();
        }
        self.output.shrink_to(SMALL_BUFFER);
        true
    }

    /// Returns the connection after a switch to another protocol, with the bytes of that protocol that have been read.
    pub(crate) fn into_upgraded(self) -> (Bytes, TaskStream) {
        (self.input.freeze(), self.stream)
    }
}

fn closed(when: &str) -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, format!("it closed the connection {when}"))
}

/// Returns the error for a response that violates the protocol or a limit.
fn invalid(cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("its response is invalid: {cause}"))
}
