//! Bodies of requests and responses. They are passed on in pieces as they arrive, and never collected.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::Request;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use skep_types::TaskId;
use tokio::sync::oneshot;

use crate::client::CurrentRequest;
use crate::tasks::BusyTask;

/// A request on its way to a task. It is boxed because each level of a future would contain another copy of it.
pub(crate) type ClientRequest = Box<Request<RequestBody>>;

/// Body of a request for a task.
#[derive(Debug)]
pub(crate) struct RequestBody {
    /// `None` if the body is empty, so that the request can be copied.
    body: Option<Incoming>,
    /// Dropped with the body, as soon as all of it has been sent.
    _end: Option<oneshot::Sender<Infallible>>,
}

impl RequestBody {
    pub(crate) const EMPTY: Self = Self { body: None, _end: None };

    pub(crate) fn new(body: Incoming) -> Self {
        Self { body: (!body.is_end_stream()).then_some(body), _end: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.body.is_none()
    }

    /// Returns a channel that is closed when the whole body has been sent. `None` if there is nothing to send.
    pub(crate) fn end(&mut self) -> Option<oneshot::Receiver<Infallible>> {
        self.body.as_ref()?;
        let (sender, end) = oneshot::channel();
        self._end = Some(sender);
        Some(end)
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        match &mut self.get_mut().body {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Body::size_hint)
    }
}

/// Source of a response.
#[derive(Debug)]
enum Source {
    /// A text of the entry itself.
    Text(Option<Bytes>),
    /// The response of a task, which counts as busy until the end.
    Task { body: Incoming, _busy: BusyTask },
}

/// Body of a response for a client.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    source: Source,
    /// The task that got the request, for the log.
    pub(crate) task: Option<TaskId>,
    /// Set by [`Self::during`].
    _request: Option<CurrentRequest>,
}

impl ResponseBody {
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self { source: Source::Text(Some(text.into()).filter(|text| !text.is_empty())), task: None, _request: None }
    }

    pub(crate) fn of_task(body: Incoming, task: BusyTask) -> Self {
        Self { source: Source::Task { body, _busy: task }, task: None, _request: None }
    }

    /// Keeps the client's request current until the body has been sent.
    pub(crate) fn during(self, request: CurrentRequest) -> Self {
        Self { _request: Some(request), ..self }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        match &mut self.get_mut().source {
            Source::Text(text) => Poll::Ready(text.take().map(|text| Ok(Frame::data(text)))),
            Source::Task { body, .. } => Pin::new(body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Text(text) => text.is_none(),
            Source::Task { body, .. } => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Text(text) => SizeHint::with_exact(text.as_ref().map_or(0, |text| text.len() as u64)),
            Source::Task { body, .. } => body.size_hint(),
        }
    }
}
