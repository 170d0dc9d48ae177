//! The body of a request. It is passed on in pieces as they arrive, and never collected.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::Request;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::sync::watch;

use crate::body::{BodyError, poll_incoming};
use crate::headers::{is_permitted_trailer, retain};
use crate::shares::RequestShare;
use crate::stall::StallTimer;

/// A request on its way to a task.
pub(crate) type ClientRequest = Request<RequestBody>;

/// State of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UploadState {
    Running,
    Complete,
    /// The framing is invalid, or the client has cancelled the request.
    Broken,
    /// The client has sent nothing for too long.
    Stalled,
}

/// Body of a request for a task. The default is empty.
#[derive(Debug, Default)]
pub(crate) struct RequestBody(Option<Box<Upload>>);

#[derive(Debug)]
struct Upload {
    body: Incoming,
    is_http2: bool,
    permits_trailers: bool,
    /// The piece that [`RequestBody::begin`] has waited for.
    first: Option<Frame<Bytes>>,
    /// `None` if the client may pause for any time.
    timer: Option<StallTimer>,
    state: watch::Sender<UploadState>,
    /// An upload can continue after its response.
    _share: Option<Arc<RequestShare>>,
}

impl RequestBody {
    pub(crate) fn new(body: Incoming, is_http2: bool, share: Option<Arc<RequestShare>>) -> Self {
        if body.is_end_stream() || body.size_hint().exact() == Some(0) {
            return Self(None);
        }
        let state = watch::Sender::new(UploadState::Running);
        Self(Some(Box::new(Upload {
            body,
            is_http2,
            permits_trailers: true,
            first: None,
            timer: Some(StallTimer::default()),
            state,
            _share: share,
        })))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns a channel with the state, which is closed when the body is dropped. `None` if there is nothing to send.
    pub(crate) fn state(&self) -> Option<watch::Receiver<UploadState>> {
        self.0.as_ref().map(|upload| upload.state.subscribe())
    }

    /// Removes the time limit for pauses if the body has no length, because such a body can be a stream of messages.
    pub(crate) fn permit_stream(&mut self) {
        if let Some(upload) = self.0.as_mut().filter(|upload| upload.body.size_hint().exact().is_none()) {
            upload.timer = None;
        }
    }

    /// Removes all headers after the body.
    pub(crate) fn withhold_trailers(&mut self) {
        if let Some(upload) = &mut self.0 {
            upload.permits_trailers = false;
        }
    }

    /// Waits for the first piece, so that [`Self::is_empty`] is also right for a body without a length.
    pub(crate) async fn begin(&mut self) -> Result<(), UploadState> {
        while let Some(upload) = self.0.as_mut().filter(|upload| upload.first.is_none()) {
            match poll_fn(|cx| upload.poll_next(cx)).await {
                None => self.0 = None,
                Some(Ok(frame)) if frame.data_ref().is_some_and(Bytes::is_empty) => {}
                Some(Ok(frame)) => upload.first = Some(frame),
                Some(Err(_)) => return Err(*upload.state.borrow()),
            }
        }
        Ok(())
    }
}

impl Upload {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let polled = poll_incoming(&mut self.body, self.is_http2, cx);
        if let Some(timer) = &mut self.timer {
            if polled.is_ready() {
                timer.reset();
            } else if timer.has_expired(cx) {
                self.state.send_replace(UploadState::Stalled);
                return Poll::Ready(Some(Err("the upload has stalled".into())));
            }
        }
        let mut next = ready!(polled);
        if let Some(trailers) = next.as_mut().and_then(|frame| frame.as_mut().ok()?.trailers_mut()) {
            retain(trailers, if self.permits_trailers { is_permitted_trailer } else { |_| false });
        }
        // hyper does not request more after the last byte.
        let has_more = !self.body.is_end_stream() && self.body.size_hint().exact() != Some(0);
        match &next {
            Some(Ok(frame)) if frame.is_data() && has_more => {}
            Some(Err(_)) => _ = self.state.send_replace(UploadState::Broken),
            _ => _ = self.state.send_replace(UploadState::Complete),
        }
        Poll::Ready(next)
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Some(upload) = &mut self.get_mut().0 else { return Poll::Ready(None) };
        match upload.first.take() {
            Some(frame) => Poll::Ready(Some(Ok(frame))),
            None => upload.poll_next(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|upload| upload.first.is_none() && upload.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let Some(upload) = &self.0 else { return SizeHint::with_exact(0) };
        let first = upload.first.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len) as u64;
        upload.body.size_hint().exact().map_or_else(SizeHint::new, |rest| SizeHint::with_exact(first + rest))
    }
}
