//! Writes a request. Its framing never comes from the client's headers, so the task and the entry agree on where it ends.

use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use hyper::header::{CONTENT_LENGTH, HeaderName, HeaderValue, TRANSFER_ENCODING};
use hyper::http::uri::PathAndQuery;
use hyper::{HeaderMap, Method, Request};

use super::LARGE_BUFFER;
use crate::body::RequestBody;
use crate::headers::is_permitted_trailer;
use crate::task_stream::TaskStream;

/// The side that has ended an upload early.
#[derive(Debug)]
pub(super) enum UploadError {
    Client(io::Error),
    Task,
}

/// Framing of the rest of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoder {
    /// Rest of a body with a known length.
    Length(u64),
    Chunked,
    /// `GET` or `HEAD` with a body of unknown length, whose headers are not ended yet. With HTTP/2, the body is usually empty, and many
    /// servers reject chunks with these methods.
    Undecided,
    Done,
}

impl Encoder {
    /// Writes the request line and the headers. `length` is that of the body.
    pub(super) fn begin<B>(request: &Request<B>, length: Option<u64>, output: &mut Vec<u8>) -> Self {
        let target = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
        for part in [request.method().as_str(), " ", target, " HTTP/1.1\r\n"] {
            output.extend_from_slice(part.as_bytes());
        }
        let mut has_length = false;
        for (name, value) in request.headers() {
            if name == CONTENT_LENGTH {
                has_length = true;
            } else if name != TRANSFER_ENCODING {
                write_header(name, value, output);
            }
        }
        match length {
            Some(0) if !has_length => Self::end_head(output),
            Some(length) => {
                // Writing to a vector cannot fail.
                let _ = write!(output, "content-length: {length}\r\n\r\n");
                if length == 0 { Self::Done } else { Self::Length(length) }
            }
            None if matches!(*request.method(), Method::GET | Method::HEAD) => Self::Undecided,
            None => Self::begin_chunks(output),
        }
    }

    fn end_head(output: &mut Vec<u8>) -> Self {
        output.extend_from_slice(b"\r\n");
        Self::Done
    }

    fn begin_chunks(output: &mut Vec<u8>) -> Self {
        output.extend_from_slice(b"transfer-encoding: chunked\r\n\r\n");
        Self::Chunked
    }

    /// Writes the next piece of the body, or its end.
    pub(super) fn write(&mut self, frame: Option<Frame<Bytes>>, output: &mut Vec<u8>) -> io::Result<()> {
        match frame.map(Frame::into_data) {
            // An empty chunk would end the body.
            Some(Ok(data)) if data.is_empty() => Ok(()),
            Some(Ok(data)) => self.write_data(&data, output),
            Some(Err(frame)) => self.write_end(frame.trailers_ref(), output),
            None => self.write_end(None, output),
        }
    }

    fn write_data(&mut self, data: &[u8], output: &mut Vec<u8>) -> io::Result<()> {
        if *self == Self::Undecided {
            *self = Self::begin_chunks(output);
        }
        if *self == Self::Chunked {
            write!(output, "{:x}\r\n", data.len())?;
            output.extend_from_slice(data);
            output.extend_from_slice(b"\r\n");
            return Ok(());
        }
        let left = if let Self::Length(left) = *self { left } else { 0 };
        let left = left.checked_sub(data.len() as u64).ok_or_else(|| wrong_length("longer"))?;
        output.extend_from_slice(data);
        *self = if left > 0 { Self::Length(left) } else { Self::Done };
        Ok(())
    }

    fn write_end(&mut self, trailers: Option<&HeaderMap>, output: &mut Vec<u8>) -> io::Result<()> {
        match *self {
            Self::Length(_) => return Err(wrong_length("shorter")),
            Self::Done => return Ok(()),
            Self::Undecided => {}
            Self::Chunked => {
                output.extend_from_slice(b"0\r\n");
                for (name, value) in trailers.into_iter().flatten().filter(|(name, _)| is_permitted_trailer(name.as_str())) {
                    write_header(name, value, output);
                }
            }
        }
        *self = Self::end_head(output);
        Ok(())
    }
}

/// Writes a header. Neither type can contain a line break.
fn write_header(name: &HeaderName, value: &HeaderValue, output: &mut Vec<u8>) {
    output.extend_from_slice(name.as_str().as_bytes());
    output.extend_from_slice(b": ");
    output.extend_from_slice(value.as_bytes());
    output.extend_from_slice(b"\r\n");
}

fn wrong_length(difference: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, format!("the body of the request is {difference} than its Content-Length"))
}

/// A request on its way to the task.
#[derive(Debug)]
pub(super) struct Upload {
    body: RequestBody,
    encoder: Encoder,
    output: Vec<u8>,
    /// Bytes of `output` that have been sent.
    sent: usize,
}

impl Upload {
    /// Takes the body of a request. `output` is an empty buffer.
    pub(super) fn begin(request: &mut Request<RequestBody>, mut output: Vec<u8>) -> Self {
        let body = std::mem::take(request.body_mut());
        let encoder = Encoder::begin(request, body.size_hint().exact(), &mut output);
        Self { body, encoder, output, sent: 0 }
    }

    /// Sends as much as possible. Returns the empty buffer at the end.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, stream: &TaskStream) -> Poll<Result<Vec<u8>, UploadError>> {
        loop {
            while self.encoder != Encoder::Done
                && self.output.len() < LARGE_BUFFER
                && let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx)
            {
                let frame = frame.transpose().map_err(|e| io::Error::other(format!("the upload has failed: {e}")));
                frame.and_then(|frame| self.encoder.write(frame, &mut self.output)).map_err(UploadError::Client)?;
            }
            if self.output.is_empty() {
                return Poll::Pending;
            }
            while self.sent < self.output.len() {
                self.sent += ready!(stream.poll_send(cx, &self.output[self.sent..])).map_err(|_| UploadError::Task)?;
            }
            self.output.clear();
            self.sent = 0;
            if self.encoder == Encoder::Done {
                return Poll::Ready(Ok(std::mem::take(&mut self.output)));
            }
        }
    }

    /// Sends the rest. It ends at the latest with the connection of the client, or when the task accepts no data for 30 s.
    pub(super) async fn finish(mut self, stream: TaskStream) {
        if poll_fn(|cx| self.poll(cx, &stream)).await.is_err() {
            // The task must not wait for the rest. This fails only if the connection has already ended.
            let _ = stream.end_writing();
        }
    }
}
