//! HTTP/2 connections of clients, with `h2`, which hyper uses as well.
//!
//! One request at a time runs in the task of its connection, and only further ones get tasks of their own. hyper would start a task for
//! each, and two tasks would wake each other several times.

use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use h2::server::{Builder, SendResponse};
use h2::{Reason, RecvStream, SendStream};
use hyper::body::Body;
use hyper::header::{CONTENT_LENGTH, DATE, HeaderValue};
use hyper::{Method, Request, Response};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Sleep, sleep, timeout};

use crate::body::{ClientRequest, RequestBody, ResponseBody};
use crate::client::{ClientConnection, HEADERS_TIMEOUT, MAX_HEADERS};
use crate::proxy;
use crate::serving::Serving;
use crate::wakers::WokenParts;

/// Max requests at the same time on a connection. The standard advises against less (RFC 9113, 6.5.2). More would let a single client start
/// thousands of requests.
const MAX_STREAMS: u32 = 100;
/// Max bytes of uploads that a client may send ahead. With 50 ms to the client, this permits 20 MB/s.
const WINDOW: u32 = 1 << 20;
/// Max rounds of a connection before others get their turn. A request needs two or three.
const ROUNDS: usize = 32;

/// Parts of a connection's task.
const FRAMES: u8 = 1;
const REQUEST: u8 = 2;
const TIMERS: u8 = 4;

/// Serves a connection until it ends. When `last_moment` returns, the client is asked to leave, and gets that much time for its requests.
pub(crate) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    serving: Arc<Serving>,
    client: Arc<ClientConnection>,
    last_moment: impl Future<Output = Duration>,
) {
    let mut builder = Builder::new();
    builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW).max_concurrent_streams(MAX_STREAMS);
    builder.max_header_list_size(u32::try_from(MAX_HEADERS).unwrap_or(u32::MAX));
    // Here and below, errors are those of the client.
    let Ok(Ok(mut connection)) = timeout(HEADERS_TIMEOUT, builder.handshake(stream)).await else { return };
    let (mut current, mut last_moment, mut end) = (pin!(None), pin!(last_moment), pin!(None::<Sleep>));
    let parts = WokenParts::of_current_task().await;
    let [frames, request, timers] = [FRAMES, REQUEST, TIMERS].map(|part| parts.waker(part));
    poll_fn(|_| {
        for _ in 0..ROUNDS {
            let Some(woken) = parts.take() else { return Poll::Pending };
            if woken & TIMERS != 0 {
                let cx = &mut Context::from_waker(&timers);
                if end.is_none()
                    && let Poll::Ready(limit) = last_moment.as_mut().poll(cx)
                {
                    connection.graceful_shutdown();
                    end.set(Some(sleep(limit)));
                    parts.wake(FRAMES);
                }
                if has_ended(end.as_mut(), cx) {
                    return Poll::Ready(());
                }
            }
            if woken & REQUEST != 0 && has_ended(current.as_mut(), &mut Context::from_waker(&request)) {
                current.set(None);
            }
            while woken & FRAMES != 0
                && let Poll::Ready(next) = connection.poll_accept(&mut Context::from_waker(&frames))
            {
                let Some(Ok((new, reply))) = next else { return Poll::Ready(()) };
                let new = convert(new);
                if current.is_none() {
                    current.set(Some(respond(&serving, &client, new, reply)));
                    parts.wake(REQUEST);
                } else {
                    let (serving, client) = (Arc::clone(&serving), Arc::clone(&client));
                    tokio::spawn(async move { respond(&serving, &client, new, reply).await });
                }
            }
        }
        parts.pause();
        Poll::Pending
    })
    .await;
}

/// Polls a future, if there is one.
fn has_ended(future: Pin<&mut Option<impl Future<Output = ()>>>, cx: &mut Context<'_>) -> bool {
    future.as_pin_mut().is_some_and(|future| future.poll(cx).is_ready())
}

fn convert(request: Request<RecvStream>) -> ClientRequest {
    // `h2` has checked the value, and compares it with the body.
    let length = || request.headers().get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    let length = if request.body().is_end_stream() { Some(0) } else { length() };
    Box::new(request.map(|body| RequestBody::http2(body, length)))
}

/// Answers a request, unless the client cancels it.
async fn respond(serving: &Serving, client: &Arc<ClientConnection>, request: ClientRequest, mut reply: SendResponse<Bytes>) {
    let is_head = request.method() == Method::HEAD;
    let (mut head, body) = tokio::select! {
        biased;
        answer = proxy::answer(serving, client, request) => answer.into_parts(),
        _ = poll_fn(|cx| reply.poll_reset(cx)) => return,
    };
    if !head.headers.contains_key(DATE) {
        head.headers.extend(HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())).map(|now| (DATE, now)));
    }
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        head.headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    let is_complete = is_head || body.is_end_stream();
    match reply.send_response(Response::from_parts(head, ()), is_complete) {
        Ok(_) if is_complete => {}
        Ok(mut stream) => {
            if let Err(error) = send_body(body, &mut stream).await {
                // gRPC clients interpret the reason that their task has given.
                let mut causes = std::iter::successors(Some(&*error as &(dyn Error + 'static)), |cause| (*cause).source());
                let reason = causes.find_map(|cause| cause.downcast_ref::<h2::Error>()?.reason());
                stream.send_reset(reason.unwrap_or(Reason::INTERNAL_ERROR));
            }
        }
        Err(_) => reply.send_reset(Reason::INTERNAL_ERROR),
    }
}

/// Sends a body as fast as the client reads it.
async fn send_body(mut body: ResponseBody, stream: &mut SendStream<Bytes>) -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut is_first = true;
    loop {
        let frame = tokio::select! {
            biased;
            frame = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)) => frame,
            _ = poll_fn(|cx| stream.poll_reset(cx)) => return Ok(()),
        };
        let Some(frame) = frame.transpose()? else { return Ok(stream.send_data(Bytes::new(), true)?) };
        let data = match frame.into_data() {
            Ok(data) => data,
            Err(frame) => return Ok(stream.send_trailers(frame.into_trailers().unwrap_or_default())?),
        };
        // `h2` would buffer any amount. Room is reserved only for data that is here, because other streams cannot use it.
        if !std::mem::take(&mut is_first) && !data.is_empty() {
            stream.reserve_capacity(data.len());
            while stream.capacity() == 0 {
                let Some(Ok(_)) = poll_fn(|cx| stream.poll_capacity(cx)).await else { return Ok(()) };
            }
        }
        let is_last = body.is_end_stream();
        stream.send_data(data, is_last)?;
        if is_last {
            return Ok(());
        }
    }
}
