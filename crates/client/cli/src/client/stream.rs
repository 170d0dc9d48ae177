//! Streamed responses, and connections that were upgraded to raw streams.

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::Incoming;
use hyper::header;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::Value;

use super::ClientError;

/// Maximum length of a JSON value in a stream. The longest are events that contain all labels of an object.
const MAX_LINE: usize = 16 << 20;

/// Request that a response belongs to, for error texts.
#[derive(Debug, Clone)]
pub(super) struct RequestSource {
    pub(super) operation: String,
    pub(super) socket: String,
}

impl RequestSource {
    pub(super) fn error(&self, cause: &str) -> ClientError {
        ClientError::Connection { operation: self.operation.clone(), socket: self.socket.clone(), cause: cause.to_owned() }
    }
}

/// Raw connection to a process in a container.
#[derive(Debug)]
pub struct RawConnection {
    /// Both directions. Shutting down the write side signals the end of the input.
    pub io: TokioIo<Upgraded>,
    /// True if output is divided into frames, which is the case without a terminal.
    pub multiplexed: bool,
}

/// Streamed response.
#[derive(Debug)]
pub struct ResponseStream {
    body: Incoming,
    headers: hyper::HeaderMap,
    source: RequestSource,
    buffer: BytesMut,
    /// True if the response is divided into frames; `None` if its headers do not specify this (API before 1.42).
    pub multiplexed: Option<bool>,
}

impl ResponseStream {
    pub(super) fn new(response: Response<Incoming>, source: RequestSource) -> Self {
        let kind = response.headers().get(header::CONTENT_TYPE).and_then(|t| t.to_str().ok());
        let multiplexed = match kind {
            Some("application/vnd.docker.multiplexed-stream") => Some(true),
            Some("application/vnd.docker.raw-stream") => Some(false),
            _ => None,
        };
        let headers = response.headers().clone();
        Self { body: response.into_body(), headers, source, buffer: BytesMut::new(), multiplexed }
    }

    /// Returns a header of the response.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<String> {
        self.headers.get(name).and_then(|v| v.to_str().ok()).map(str::to_owned)
    }

    /// Returns the next chunk, or `None` at the end.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        if !self.buffer.is_empty() {
            return Ok(Some(self.buffer.split().freeze()));
        }
        self.fetch().await
    }

    /// True if all received data has been consumed, which is the moment to update the display.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.buffer.is_empty()
    }

    async fn fetch(&mut self) -> Result<Option<Bytes>, ClientError> {
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|e| self.source.error(&e.to_string()))?;
            if let Ok(data) = frame.into_data()
                && !data.is_empty()
            {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Returns exactly `length` bytes, or `None` if the stream ends earlier.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn exactly(&mut self, length: usize) -> Result<Option<Bytes>, ClientError> {
        while self.buffer.len() < length {
            match self.fetch().await? {
                Some(data) => self.buffer.extend_from_slice(&data),
                None => return Ok(None),
            }
        }
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Returns the next value of a stream of JSON values, or `None` at the end.
    ///
    /// # Errors
    /// Fails if the connection is lost or the data is not JSON.
    pub async fn json(&mut self) -> Result<Option<Value>, ClientError> {
        loop {
            let mut values = serde_json::Deserializer::from_slice(&self.buffer).into_iter::<Value>();
            match values.next() {
                Some(Ok(value)) => {
                    let used = values.byte_offset();
                    self.buffer.advance(used);
                    return Ok(Some(value));
                }
                Some(Err(e)) if !e.is_eof() => return Err(self.source.error(&format!("the response is not valid JSON: {e}"))),
                _ => {}
            }
            if self.buffer.len() > MAX_LINE {
                return Err(self.source.error("the response contains a JSON value of more than 16 MiB"));
            }
            match self.fetch().await? {
                Some(data) => self.buffer.extend_from_slice(&data),
                None => return Ok(None),
            }
        }
    }
}
