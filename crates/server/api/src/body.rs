//! Request and response bodies: JSON with a size limit, uploads and streams.

use std::time::Duration;

use crate::array_text::ArrayText;
use axum::body::Body;
use axum::extract::FromRequest;
use axum::http::{HeaderMap, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use serde_json::Value;
use skep_engine_api::Upload;
use skep_types::control::Code;
use skep_types::host::Progress;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::error::{ApiError, Handled, for_client};
use crate::fields::JsonFields;
use crate::json_error;
use crate::schema::Schema;

/// Max size of a JSON body: twice the largest object that the swarm stores.
const MAX_JSON: usize = 4 << 20;
/// Time that a client has to send a JSON body. It is generous for slow networks.
const JSON_LIMIT: Duration = Duration::from_secs(60);

/// Returns the media type of a message, without its parameters.
fn media_type(headers: &HeaderMap) -> &str {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or_default();
    kind.split(';').next().unwrap_or_default().trim()
}

/// True if a message contains JSON.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    media_type(headers) == "application/json"
}

/// Reads a JSON body.
pub(crate) async fn read_json(body: Body) -> Handled<Bytes> {
    read_up_to(body, MAX_JSON).await
}

async fn read_up_to(body: Body, limit: usize) -> Handled<Bytes> {
    let read = tokio::time::timeout(JSON_LIMIT, axum::body::to_bytes(body, limit)).await;
    let late = |_| ApiError::invalid(format!("the request body was not received within {} s", JSON_LIMIT.as_secs()));
    read.map_err(late)?.map_err(|_| ApiError::invalid(format!("request body too large: the limit is {limit} bytes")))
}

/// A JSON value. A missing body counts as null.
#[derive(Debug)]
pub(crate) struct JsonBody(Value);

impl JsonBody {
    /// Reads a body of at most `limit` bytes.
    pub(crate) async fn read(request: Request<Body>, limit: usize) -> Handled<Self> {
        let (head, body) = request.into_parts();
        let bytes = read_up_to(body, limit).await?;
        if bytes.is_empty() {
            return Ok(Self(Value::Null));
        }
        if !is_json(&head.headers) {
            let kind = media_type(&head.headers);
            return Err(ApiError::invalid(format!("unsupported Content-Type header ({kind}): must be 'application/json'")));
        }
        serde_json::from_slice(&bytes).map(Self).map_err(|e| ApiError::invalid(json_error::text(&bytes, &e)))
    }

    /// Returns the body as it was sent.
    pub(crate) fn value(&self) -> &Value {
        &self.0
    }

    pub(crate) fn into_value(self) -> Value {
        self.0
    }

    /// Returns the fields of the request's object.
    pub(crate) fn fields(self, schema: &'static Schema) -> Handled<JsonFields> {
        JsonFields::new(self.0, schema)
    }
}

impl From<Value> for JsonBody {
    fn from(value: Value) -> Self {
        Self(value)
    }
}

impl<S: Send + Sync> FromRequest<S> for JsonBody {
    type Rejection = ApiError;

    async fn from_request(request: Request<Body>, _: &S) -> Handled<Self> {
        Self::read(request, MAX_JSON).await
    }
}

/// Returns the request body as a reader.
pub(crate) fn upload(body: Body) -> Upload {
    let stream = body.into_data_stream().map_err(std::io::Error::other);
    Box::pin(ReadStream { stream: Box::pin(stream), chunk: Bytes::new() })
}

/// Adapts a stream of chunks to [`tokio::io::AsyncRead`].
struct ReadStream {
    stream: std::pin::Pin<Box<dyn futures_util::Stream<Item = std::io::Result<Bytes>> + Send>>,
    chunk: Bytes,
}

impl tokio::io::AsyncRead for ReadStream {
    fn poll_read(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
        buf: &mut tokio::io::ReadBuf<'_>,
    ) -> std::task::Poll<std::io::Result<()>> {
        use std::task::{Poll, ready};
        while self.chunk.is_empty() {
            match ready!(self.stream.as_mut().poll_next(cx)) {
                None => return Poll::Ready(Ok(())),
                Some(Ok(chunk)) => self.chunk = chunk,
                Some(Err(e)) => return Poll::Ready(Err(e)),
            }
        }
        let n = buf.remaining().min(self.chunk.len());
        let part = self.chunk.split_to(n);
        buf.put_slice(&part);
        Poll::Ready(Ok(()))
    }
}

/// Writes a JSON array row by row, so that a long list never exists as values in memory.
pub(crate) fn rows(rows: impl Iterator<Item = Value>) -> Response {
    let mut text = ArrayText::default();
    rows.for_each(|row| text.push(row));
    array(text)
}

/// Like [`rows`], for lists that grow with the swarm. A long one is converted while the client reads it, so it neither exists as a whole nor
/// holds up other requests.
pub(crate) fn many_rows<T: Send + 'static>(items: Vec<T>, row: impl Fn(&T) -> Value + Send + 'static) -> Response {
    /// Rows that are converted in a few milliseconds.
    const PART: usize = 250;
    /// Size up to which the length of a response is known, so that authorization plugins get its body.
    const WHOLE: usize = 1 << 20;
    let (mut items, mut text) = (items.into_iter(), ArrayText::default());
    while text.size() <= WHOLE
        && let Some(item) = items.next()
    {
        text.push(row(&item));
    }
    if items.as_slice().is_empty() {
        return array(text);
    }
    let parts = futures_util::stream::iter(items).chunks(PART).then(move |part| {
        part.iter().for_each(|item| text.push(row(item)));
        let bytes = text.take();
        async move {
            tokio::task::yield_now().await;
            bytes
        }
    });
    let parts = parts.chain(futures_util::stream::iter([b"]".to_vec()])).map(Ok::<_, std::convert::Infallible>);
    ([(header::CONTENT_TYPE, "application/json")], Body::from_stream(parts)).into_response()
}

/// Returns a JSON response whose computation reads all nodes, which takes longer than other requests should wait for this thread.
pub(crate) async fn computed<T: serde::Serialize>(work: impl FnOnce() -> T + Send + 'static) -> Handled {
    let response = tokio::task::spawn_blocking(move || axum::Json(work()).into_response()).await;
    response.map_err(|e| ApiError::new(Code::Internal, format!("compute the response: {e}")))
}

/// Returns the response for a JSON array.
pub(crate) fn array(text: ArrayText) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], text.end()).into_response()
}

/// Returns a stream of JSON objects, one per line.
pub(crate) fn json_lines(stream: impl futures_util::Stream<Item = Value> + Send + 'static) -> Response {
    let lines = stream.map(|v| Ok::<_, std::convert::Infallible>(Bytes::from(format!("{v}\r\n"))));
    ([(header::CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response()
}

/// Returns the progress of a pull, push or load in the form that Docker's clients display.
pub(crate) fn progress(receiver: mpsc::Receiver<Progress>) -> Response {
    json_lines(ReceiverStream::new(receiver).map(|p| {
        let mut out = serde_json::Map::new();
        if let Some(error) = p.error.as_deref().map(for_client) {
            out.insert("errorDetail".to_owned(), serde_json::json!({"message": error}));
            out.insert("error".to_owned(), Value::String(error));
            return Value::Object(out);
        }
        if let Some(stream) = p.stream {
            out.insert("stream".to_owned(), Value::String(stream));
            return Value::Object(out);
        }
        out.insert("status".to_owned(), Value::String(p.status));
        if !p.id.is_empty() {
            out.insert("id".to_owned(), Value::String(p.id));
        }
        if let Some((current, total)) = p.bytes {
            out.insert("progressDetail".to_owned(), serde_json::json!({"current": current, "total": total}));
        }
        Value::Object(out)
    }))
}

/// Returns an empty response with status 204.
pub(crate) fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn refused(body: Body) -> String {
        let request = Request::builder().header(header::CONTENT_TYPE, "application/json").body(body).expect("a request");
        JsonBody::from_request(request, &()).await.expect_err("refused").0.message
    }

    #[tokio::test(start_paused = true)]
    async fn long_deep_and_slow_bodies_are_refused() {
        assert!(refused(Body::from("[".repeat(10_000))).await.contains("recursion limit exceeded"));
        assert!(refused(Body::from(" ".repeat(MAX_JSON + 1))).await.contains("request body too large"));
        let silent = futures_util::stream::pending::<Result<Bytes, std::io::Error>>();
        assert!(refused(Body::from_stream(silent)).await.contains("was not received within 60 s"));
    }
}
