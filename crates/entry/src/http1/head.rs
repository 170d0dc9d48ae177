//! Reads the status and the headers of a response, and determines where its body ends (RFC 9112, 6.3).

use std::io;
use std::mem::MaybeUninit;

use bytes::{Buf, Bytes, BytesMut};
use hyper::ext::ReasonPhrase;
use hyper::header::{CONNECTION, CONTENT_LENGTH, HeaderName, HeaderValue, TRANSFER_ENCODING};
use hyper::{HeaderMap, Response, StatusCode};

use super::download::Decoder;
use super::invalid;

/// Max size of a response's headers in bytes. Chrome accepts 256 KiB, and other clients a little more.
pub(super) const MAX_HEAD: usize = 512 << 10;
/// Max number of headers or trailers. Their positions are kept on the stack.
pub(super) const MAX_HEADERS: usize = 256;
/// Start of every response.
const START: &[u8] = b"HTTP/1.";

/// The beginning of a response.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) response: Response<()>,
    pub(super) body: Decoder,
    /// The task permits another request on the connection.
    pub(super) is_reusable: bool,
}

/// Waits for the headers of one response.
#[derive(Debug)]
pub(super) struct HeadReader {
    /// The request has the method `HEAD`.
    is_head: bool,
    /// Number of bytes that are known not to contain the end of the headers.
    searched: usize,
}

impl HeadReader {
    pub(super) fn new(is_head: bool) -> Self {
        Self { is_head, searched: 0 }
    }

    /// Removes the headers from `input` if they are complete, and skips interim responses. The final response takes the memory of `spare`,
    /// which is unchanged as long as `input` is empty.
    pub(super) fn read(&mut self, input: &mut BytesMut, spare: &mut HeaderMap) -> io::Result<Option<Head>> {
        loop {
            // Some servers end a body with a line break that its length does not include.
            input.advance(input.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count());
            if !input.starts_with(START) && !START.starts_with(input) {
                return Err(invalid("it is not HTTP/1.1. Check the labels skep.host.port and skep.host.protocol"));
            }
            let Some(text) = take_lines(input, &mut self.searched, MAX_HEAD)? else { return Ok(None) };
            let head = parse(&text, self.is_head, std::mem::take(spare))?;
            let status = head.response.status();
            if !status.is_informational() || status == StatusCode::SWITCHING_PROTOCOLS {
                return Ok(Some(head));
            }
        }
    }
}

/// Removes lines from `input` up to an empty one, if that has arrived. `searched` keeps the cost linear if the bytes arrive in pieces.
pub(super) fn take_lines(input: &mut BytesMut, searched: &mut usize, limit: usize) -> io::Result<Option<Bytes>> {
    let start = std::mem::take(searched).saturating_sub(2);
    let mut lines = memchr::memchr_iter(b'\n', &input[start..]).map(|position| start + position + 1);
    let end = lines.find_map(|line| match input[line..] {
        [b'\n', ..] => Some(line + 1),
        [b'\r', b'\n', ..] => Some(line + 2),
        _ => None,
    });
    if end.unwrap_or(input.len()) > limit {
        return Err(invalid(format_args!("the headers have more than {} KiB", limit >> 10)));
    }
    let Some(end) = end else {
        *searched = input.len();
        return Ok(None);
    };
    // A copy, because each HTTP/2 connection keeps dozens of header values for compression, which would each keep a whole buffer.
    let text = Bytes::copy_from_slice(&input[..end]);
    input.advance(end);
    Ok(Some(text))
}

/// Converts a header whose value is a part of `text`, without copying the value.
pub(super) fn header(text: &Bytes, parsed: &httparse::Header<'_>) -> io::Result<(HeaderName, HeaderValue)> {
    let name = HeaderName::from_bytes(parsed.name.as_bytes()).map_err(invalid)?;
    Ok((name, HeaderValue::from_maybe_shared(text.slice_ref(parsed.value)).map_err(invalid)?))
}

/// Headers that concern the connection and the end of the body.
#[derive(Debug, Default)]
struct Framing {
    length: Option<u64>,
    /// `Content-Length` is no number, or has different values.
    is_length_invalid: bool,
    /// There is a `Transfer-Encoding`, and whether its last one is `chunked`.
    is_chunked: Option<bool>,
    closes: bool,
    keeps_alive: bool,
}

impl Framing {
    /// Reads a header. Returns false if the client does not need it.
    fn read(&mut self, name: &HeaderName, value: &[u8]) -> bool {
        let items = value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        if name == CONTENT_LENGTH {
            let is_only = self.length.is_none() && !value.contains(&b',');
            for length in items.map(number) {
                self.is_length_invalid |= length.is_none() || self.length.is_some_and(|former| Some(former) != length);
                self.length = length;
            }
            return is_only;
        }
        if name == TRANSFER_ENCODING {
            self.is_chunked = items.rev().map(|coding| coding.eq_ignore_ascii_case(b"chunked")).next();
            return false;
        }
        if name == CONNECTION {
            for item in items {
                self.closes |= item.eq_ignore_ascii_case(b"close");
                self.keeps_alive |= item.eq_ignore_ascii_case(b"keep-alive");
            }
            // Other values name further headers that must be removed.
            return !value.eq_ignore_ascii_case(b"keep-alive");
        }
        true
    }

    fn decoder(&self, is_http10: bool) -> io::Result<Decoder> {
        match (self.is_chunked, self.length) {
            (Some(_), _) if is_http10 => Err(invalid("HTTP/1.0 has no Transfer-Encoding")),
            (Some(true), _) => Ok(Decoder::ChunkSize),
            (None, _) if self.is_length_invalid => Err(invalid("Content-Length is not a single number")),
            (None, Some(0)) => Ok(Decoder::Done),
            (None, Some(length)) => Ok(Decoder::Length(length)),
            (Some(false), _) | (None, None) => Ok(Decoder::UntilClosed),
        }
    }
}

/// Reads a decimal number without a sign.
fn number(text: &[u8]) -> Option<u64> {
    text.first().filter(|first| first.is_ascii_digit())?;
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Parses complete headers into the memory of `headers`.
fn parse(text: &Bytes, is_head: bool, mut headers: HeaderMap) -> io::Result<Head> {
    let (mut parsed, mut slots) = (httparse::Response::new(&mut []), [const { MaybeUninit::uninit() }; MAX_HEADERS]);
    match httparse::ParserConfig::default().parse_response_with_uninit_headers(&mut parsed, text, &mut slots) {
        Ok(httparse::Status::Complete(length)) if length == text.len() => {}
        Ok(_) => return Err(invalid("the headers have no end")),
        Err(httparse::Error::TooManyHeaders) => return Err(invalid(format_args!("it has more than {MAX_HEADERS} headers"))),
        Err(e) => return Err(invalid(e)),
    }
    let status = StatusCode::from_u16(parsed.code.unwrap_or_default()).map_err(invalid)?;
    let mut framing = Framing::default();
    headers.clear();
    for parsed in &*parsed.headers {
        let (name, value) = header(text, parsed)?;
        if framing.read(&name, parsed.value) {
            headers.try_append(name, value).map_err(invalid)?;
        }
    }
    // Programs that disagree about the end of such a body would give its rest to the next client.
    let is_ambiguous = framing.is_length_invalid || (framing.is_chunked.is_some() && framing.length.is_some());
    if is_ambiguous {
        headers.remove(CONTENT_LENGTH);
    }
    let is_http10 = parsed.version == Some(0);
    let is_empty = is_head || status.is_informational() || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    let body = if is_empty { Decoder::Done } else { framing.decoder(is_http10)? };
    let stays_open = !framing.closes && (!is_http10 || framing.keeps_alive) && body != Decoder::UntilClosed;
    let mut response = Response::new(());
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    if let Some(reason) = parsed.reason
        && Some(reason) != status.canonical_reason()
        && let Ok(reason) = ReasonPhrase::try_from(reason.as_bytes())
    {
        response.extensions_mut().insert(reason);
    }
    Ok(Head { response, body, is_reusable: stays_open && !is_ambiguous && !status.is_informational() })
}
