//! A connection to a task, with HTTP/1.1 or HTTP/2.
//!
//! Both carry one request at a time. On a shared HTTP/2 connection, clients could block each other by using up its windows or its
//! number of streams, some of which only the task controls.

use hyper::body::{Body, Incoming};
use hyper::client::conn::{TrySendError, http1, http2};
use hyper::header::{CONNECTION, CONTENT_LENGTH, HeaderValue, TRANSFER_ENCODING};
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use skep_types::entry::BackendProtocol;

use crate::headers::items;
use crate::task_stream::{StreamHandle, TaskStream};
use crate::upload::{ClientRequest, RequestBody, UploadState};

/// Max size of a response's headers in bytes. Chrome accepts 256 KiB, and other clients a little more.
const MAX_HEAD: u32 = 512 << 10;
/// Max number of a response's headers or trailers with HTTP/1.1.
const MAX_HEADERS: usize = 256;
/// Max bytes of a response that a task with HTTP/2 may send ahead. With 2 ms to the task, this permits 128 MB/s.
const WINDOW: u32 = 256 << 10;

/// A connection that carries one request after the other. It is closed if it is dropped before [`Self::finish`].
#[derive(Debug)]
pub(crate) struct Link {
    sender: Sender,
    pub(crate) stream: StreamHandle,
    /// The response to the last request has not ended.
    is_in_use: bool,
    /// The last request and its response leave no doubt about where the next ones begin.
    is_reusable: bool,
}

#[derive(Debug)]
enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

/// A request without a valid response.
#[derive(Debug)]
pub(crate) struct LinkError {
    /// The request, if no part of it was sent.
    pub(crate) unsent: Option<Box<ClientRequest>>,
    pub(crate) cause: String,
}

impl From<TrySendError<ClientRequest>> for LinkError {
    fn from(mut error: TrySendError<ClientRequest>) -> Self {
        let cause = match error.error() {
            error if error.is_parse_too_large() => {
                format!("its response has more than {MAX_HEADERS} headers or {} KiB of them", MAX_HEAD >> 10)
            }
            error if error.is_parse() => {
                format!("its response is invalid: {error}. Check the labels skep.host.port and skep.host.protocol")
            }
            error => chain(error),
        };
        Self { unsent: error.take_message().map(Box::new), cause }
    }
}

impl Link {
    /// Starts HTTP on a new connection.
    pub(crate) async fn open(stream: TaskStream, protocol: BackendProtocol) -> hyper::Result<Self> {
        let (handle, stream) = (stream.handle(), TokioIo::new(stream));
        // The errors of a connection also reach its request.
        let sender = match protocol {
            BackendProtocol::Http => {
                let mut builder = http1::Builder::new();
                builder.preserve_header_case(true).max_headers(MAX_HEADERS).max_buf_size(MAX_HEAD as usize);
                let (sender, connection) = builder.handshake(stream).await?;
                tokio::spawn(connection.with_upgrades());
                Sender::Http1(sender)
            }
            BackendProtocol::H2c => {
                // No pings: TCP probes detect a lost node, and gRPC servers disconnect clients that ping often.
                let mut builder = http2::Builder::new(TokioExecutor::new());
                builder.initial_stream_window_size(WINDOW).max_header_list_size(MAX_HEAD).max_send_buf_size(WINDOW as usize);
                let (sender, connection) = builder.handshake(stream).await?;
                tokio::spawn(connection);
                Sender::Http2(sender)
            }
        };
        Ok(Self { sender, stream: handle, is_in_use: false, is_reusable: false })
    }

    pub(crate) fn is_http2(&self) -> bool {
        matches!(self.sender, Sender::Http2(_))
    }

    /// True if the connection accepts a request now.
    pub(crate) fn is_ready(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) => sender.is_ready(),
            Sender::Http2(sender) => sender.is_ready(),
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) => sender.is_closed(),
            Sender::Http2(sender) => sender.is_closed(),
        }
    }

    /// Sends a request and waits for the headers of the response.
    pub(crate) async fn send(&mut self, mut request: ClientRequest) -> Result<Response<Incoming>, LinkError> {
        self.is_in_use = true;
        let upload = request.body().state();
        let is_last = !self.is_http2() && may_ignore_body(&request);
        set_framing(&mut request, self.is_http2());
        if is_last {
            request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let mut response = match &mut self.sender {
            Sender::Http1(sender) => {
                self.stream.expect_head();
                sender.try_send_request(request).await?
            }
            Sender::Http2(sender) => sender.try_send_request(request).await?,
        };
        let is_clear = check_framing(&mut response).map_err(|cause| LinkError { unsent: None, cause })?;
        let has_both = response.headers().contains_key(TRANSFER_ENCODING) && self.stream.has_length();
        // A task that answers early may take the rest of the body for the next request.
        let is_uploaded = upload.is_none_or(|state| *state.borrow() == UploadState::Complete);
        self.is_reusable = is_clear && !has_both && is_uploaded && !is_last;
        Ok(response)
    }

    /// Records the end of the response. An upload continues. Returns true if the connection can carry another request.
    pub(crate) fn finish(&mut self) -> bool {
        self.is_in_use = false;
        self.is_reusable
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // hyper would keep the connection for as long as the client continues its upload.
        if self.is_in_use {
            self.stream.close();
        }
    }
}

/// True if the request has a body that its method does not define. Many servers take it for the next request (RFC 9110, 9.3.1).
fn may_ignore_body(request: &ClientRequest) -> bool {
    !request.body().is_empty()
        && matches!(*request.method(), Method::GET | Method::HEAD | Method::DELETE | Method::OPTIONS | Method::TRACE)
}

/// Derives the framing of a request from its body instead of the client's headers, so the task and the entry agree on where it ends.
fn set_framing(request: &mut ClientRequest, is_http2: bool) {
    let length = request.body().size_hint().exact();
    let headers = request.headers_mut();
    match length {
        Some(0) if !headers.contains_key(CONTENT_LENGTH) => {}
        Some(length) => _ = headers.insert(CONTENT_LENGTH, length.into()),
        None => {
            headers.remove(CONTENT_LENGTH);
            if !is_http2 {
                // Without this header, hyper drops the body of a `GET`.
                headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
            }
        }
    }
}

/// Removes a length that clients must not get. Returns true if the end of the response is unambiguous, and an error for a coding that the
/// client would not learn about.
fn check_framing(response: &mut Response<Incoming>) -> Result<bool, String> {
    let (status, headers) = (response.status(), response.headers());
    let mut codings = items(headers, TRANSFER_ENCODING).filter(|coding| !coding.eq_ignore_ascii_case(b"identity"));
    let is_chunked = codings.next().map(|coding| coding.eq_ignore_ascii_case(b"chunked"));
    let is_last = items(headers, TRANSFER_ENCODING).last().is_some_and(|coding| coding.eq_ignore_ascii_case(b"chunked"));
    if is_chunked.is_some_and(|is_chunked| !is_chunked || !is_last) || codings.next().is_some() {
        return Err("its response has a Transfer-Encoding other than chunked".to_owned());
    }
    drop(codings);
    let mut lengths = headers.get_all(CONTENT_LENGTH).iter();
    let Some(length) = lengths.next() else { return Ok(!status.is_informational()) };
    let is_single = lengths.next().is_none() && !length.is_empty() && length.as_bytes().iter().all(u8::is_ascii_digit);
    let has_no_body = status.is_informational() || status == StatusCode::NO_CONTENT;
    let is_ambiguous = has_no_body && length != "0";
    if !is_single || has_no_body {
        // hyper adds the length of the body if it is known.
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    Ok(!is_ambiguous && !status.is_informational())
}

/// Formats an error with its causes. hyper names the cause only in the source.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |e| e.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
