//! Bodies of requests and responses. They are passed on in pieces as they arrive, and never collected.

use std::convert::Infallible;
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::RecvStream;
use hyper::Request;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use skep_types::TaskId;
use tokio::sync::oneshot;

use crate::client::CurrentRequest;
use crate::http1::Link;
use crate::tasks::BusyTask;

/// A request on its way to a task. It is boxed because each level of a future would contain another copy of it.
pub(crate) type ClientRequest = Box<Request<RequestBody>>;

/// The connection or stream from which the body of a request comes.
#[derive(Debug)]
enum Source {
    Http1(Incoming),
    /// With the number of remaining bytes, if it is known.
    Http2(RecvStream, Option<u64>),
}

/// Body of a request for a task.
#[derive(Debug, Default)]
pub(crate) struct RequestBody {
    /// `None` if the body is empty.
    body: Option<Source>,
    /// Dropped with the body, as soon as all of it has been sent.
    _end: Option<oneshot::Sender<Infallible>>,
}

impl RequestBody {
    pub(crate) fn http1(body: Incoming) -> Self {
        Self { body: (!body.is_end_stream()).then_some(Source::Http1(body)), _end: None }
    }

    pub(crate) fn http2(body: RecvStream, length: Option<u64>) -> Self {
        Self { body: (length != Some(0)).then_some(Source::Http2(body, length)), _end: None }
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
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        match &mut self.get_mut().body {
            None => Poll::Ready(None),
            Some(Source::Http1(body)) => Pin::new(body).poll_frame(cx).map_err(Into::into),
            Some(Source::Http2(stream, left)) => {
                let Some(data) = ready!(stream.poll_data(cx)).transpose()? else {
                    return Poll::Ready(ready!(stream.poll_trailers(cx))?.map(|trailers| Ok(Frame::trailers(trailers))));
                };
                stream.flow_control().release_capacity(data.len())?;
                *left = left.map(|left| left.saturating_sub(data.len() as u64));
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.body {
            None => true,
            Some(Source::Http1(body)) => body.is_end_stream(),
            Some(Source::Http2(stream, _)) => stream.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.body {
            None => SizeHint::with_exact(0),
            Some(Source::Http1(body)) => body.size_hint(),
            Some(Source::Http2(_, left)) => left.map_or_else(SizeHint::new, SizeHint::with_exact),
        }
    }
}

/// The rest of a response's body.
#[derive(Debug)]
pub(crate) enum Download {
    /// All of it is here.
    Whole(Bytes),
    Http1(Box<Link>),
    Http2(Incoming),
}

/// Body of a response for a client.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    rest: Download,
    /// The task that sends the body, which counts as busy until the end.
    sender: Option<BusyTask>,
    /// The task that got the request, for the log.
    pub(crate) task: Option<TaskId>,
    /// Set by [`Self::during`].
    _request: Option<CurrentRequest>,
}

impl ResponseBody {
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self { rest: Download::Whole(text.into()), sender: None, task: None, _request: None }
    }

    pub(crate) fn of_task(rest: Download, task: BusyTask) -> Self {
        Self { rest, sender: Some(task), task: None, _request: None }
    }

    /// Keeps the client's request current until the body has been sent.
    pub(crate) fn during(self, request: CurrentRequest) -> Self {
        Self { _request: Some(request), ..self }
    }

    /// Returns the connection to its task if the body has ended. hyper does not ask for more after the last byte.
    fn release_link(&mut self) {
        if matches!(&self.rest, Download::Http1(link) if link.remaining() == Some(0))
            && let Download::Http1(link) = std::mem::replace(&mut self.rest, Download::Whole(Bytes::new()))
            && let Some(sender) = &self.sender
        {
            sender.task().keep(link);
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        match &mut this.rest {
            Download::Whole(bytes) => Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes))))),
            Download::Http1(link) => {
                let frame = ready!(link.poll_frame(cx))?;
                this.release_link();
                Poll::Ready(frame.map(Ok))
            }
            Download::Http2(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.rest {
            Download::Whole(bytes) => bytes.is_empty(),
            Download::Http1(_) => false,
            Download::Http2(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.rest {
            Download::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Download::Http1(link) => link.remaining().map_or_else(SizeHint::new, SizeHint::with_exact),
            Download::Http2(body) => body.size_hint(),
        }
    }
}
