//! The body of a response. It is passed on in pieces as they arrive, and never collected.

use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use skep_types::TaskId;

use crate::client::CurrentRequest;
use crate::headers::{is_permitted_in_response_trailers, retain};
use crate::link::Link;
use crate::shares::RequestShare;
use crate::stall;
use crate::tasks::BusyTask;

/// The cause for which a body is incomplete.
pub(crate) type BodyError = Box<dyn Error + Send + Sync>;

/// Returns the next piece of a body. hyper reports an HTTP/2 stream that is reset with `NO_ERROR` as complete, so this checks its end.
pub(crate) fn poll_incoming(
    body: &mut Incoming,
    is_http2: bool,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
    Poll::Ready(match ready!(Pin::new(&mut *body).poll_frame(cx)) {
        None if is_http2 && !body.is_end_stream() => Some(Err("the stream was reset before its end".into())),
        next => next.map(|frame| frame.map_err(Into::into)),
    })
}

/// The body of a task's response, with the connection on which it arrives.
#[derive(Debug)]
pub(crate) struct Download {
    pub(crate) body: Incoming,
    pub(crate) link: Link,
}

/// Body of a response for a client.
#[derive(Debug, Default)]
pub(crate) struct ResponseBody {
    /// A text of the entry itself.
    text: Bytes,
    /// The rest of a task's response. The task counts as busy until the end.
    download: Option<(Download, BusyTask)>,
    /// The task that got the request, for the log.
    pub(crate) task: Option<TaskId>,
    _request: Option<CurrentRequest>,
    share: Option<Arc<RequestShare>>,
}

/// A piece of a response. Its request counts until the piece has left the buffers of hyper, which can be long after the body has ended.
struct CountedPiece {
    data: Bytes,
    _share: Option<Arc<RequestShare>>,
}

impl AsRef<[u8]> for CountedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl ResponseBody {
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    pub(crate) fn of_task(download: Download, task: BusyTask) -> Self {
        let is_empty = download.body.is_end_stream();
        let mut body = Self { download: Some((download, task)), ..Self::default() };
        if is_empty {
            body.release_link();
        }
        body
    }

    /// Keeps the client's request current until the body has been sent.
    pub(crate) fn during(self, request: CurrentRequest, share: Option<Arc<RequestShare>>) -> Self {
        Self { _request: Some(request), share, ..self }
    }

    /// Discards the content.
    pub(crate) fn clear(&mut self) {
        self.text.clear();
        self.download = None;
    }

    /// Returns the connection to its task after the end of the body.
    fn release_link(&mut self) {
        if let Some((download, busy)) = self.download.take() {
            busy.task().keep(download.link);
        }
    }

    /// Returns the next piece without recording it as progress of the client's download.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Some((Download { body, link }, _)) = &mut self.download else {
            return Poll::Ready((!self.text.is_empty()).then(|| Ok(Frame::data(std::mem::take(&mut self.text)))));
        };
        let mut frame = ready!(poll_incoming(body, link.is_http2(), cx)).transpose()?;
        if let Some(trailers) = frame.as_mut().and_then(Frame::trailers_mut) {
            retain(trailers, is_permitted_in_response_trailers);
        }
        // hyper does not request more after the last byte or the trailers.
        if body.is_end_stream() || frame.as_ref().is_none_or(Frame::is_trailers) {
            self.release_link();
        }
        Poll::Ready(frame.map(Ok))
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        let polled = this.poll_next(cx);
        stall::record_piece(polled.is_ready());
        polled.map_ok(|frame| frame.map_data(|data| Bytes::from_owner(CountedPiece { data, _share: this.share.clone() })))
    }

    fn is_end_stream(&self) -> bool {
        self.download.is_none() && self.text.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        match &self.download {
            Some((download, _)) => download.body.size_hint(),
            None => SizeHint::with_exact(self.text.len() as u64),
        }
    }
}
