//! The files of the page. The binary contains them compressed, as browsers receive them.

use std::io::Read;
use std::sync::OnceLock;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use flate2::read::GzDecoder;
use hyper::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, ETAG, HeaderMap, HeaderName, HeaderValue, IF_NONE_MATCH, VARY,
};
use hyper::{Response, StatusCode};

use crate::headers::{ResponseKind, protect};
use crate::server::{Content, full, message};

// EMBEDDED: names and compressed contents of all files in `dist/`, from build.rs.
include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// A file with its `ETag`, which changes with its content.
struct PageFile {
    name: &'static str,
    gzip: &'static [u8],
    tag: String,
}

fn files() -> &'static [PageFile] {
    static FILES: OnceLock<Vec<PageFile>> = OnceLock::new();
    FILES.get_or_init(|| {
        let tag = |gzip: &[u8]| {
            let digest = digest(&SHA256, gzip);
            let hex = hex::encode(&digest.as_ref()[..16]);
            format!("\"{hex}\"")
        };
        EMBEDDED.iter().map(|(name, gzip)| PageFile { name, gzip, tag: tag(gzip) }).collect()
    })
}

/// Returns the name of the file for a path below `/ui/`. File names contain a dot. Paths of the page's views can also contain
/// one, but then have at least two parts.
fn name(path: &str) -> &str {
    match path.split_once('/') {
        None if path.contains('.') => path,
        _ if path == "terminal" || path.starts_with("terminal/") => "terminal.html",
        _ => "index.html",
    }
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, end)| end) {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("ico") => "image/x-icon",
        Some("json") | Some("webmanifest") => "application/json",
        _ => "application/octet-stream",
    }
}

/// True if a header contains `word` in its list.
fn lists(headers: &HeaderMap, header: HeaderName, word: &str) -> bool {
    let values = headers.get_all(header);
    let mut words = values.iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(','));
    words.any(|w| w.split(';').next().unwrap_or_default().trim().trim_start_matches("W/") == word)
}

/// Returns the response for a path below `/ui/`.
pub(crate) fn answer(path: &str, request: &HeaderMap) -> Response<Content> {
    let name = name(path);
    let Some(file) = files().iter().find(|file| file.name == name) else {
        return message(StatusCode::NOT_FOUND, &format!("the page has no file {name:?}"));
    };
    let mut response = Response::new(full(Bytes::new()));
    protect(response.headers_mut(), if name == "terminal.html" { ResponseKind::Terminal } else { ResponseKind::Page });
    let headers = response.headers_mut();
    headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
    if let Ok(tag) = HeaderValue::from_str(&file.tag) {
        headers.insert(ETAG, tag);
    }
    if lists(request, IF_NONE_MATCH, &file.tag) {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        return response;
    }
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type(name)));
    if lists(request, ACCEPT_ENCODING, "gzip") {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        *response.body_mut() = full(Bytes::from_static(file.gzip));
    } else {
        // All browsers accept gzip; this is for other tools.
        let mut plain = Vec::new();
        if let Err(e) = GzDecoder::new(file.gzip).read_to_end(&mut plain) {
            return message(StatusCode::INTERNAL_SERVER_ERROR, &format!("unpack {name}: {e}"));
        }
        *response.body_mut() = full(Bytes::from(plain));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn views_of_the_page_are_its_document() {
        for view in ["", "services", "services/web", "configs/app.conf", "stacks/shop/", "logs"] {
            assert_eq!(name(view), "index.html", "{view}");
        }
        assert_eq!(name("app.js"), "app.js");
        assert_eq!(name("terminal/abc"), "terminal.html");
        assert_eq!(name("terminals"), "index.html");
    }

    #[test]
    fn unchanged_file_is_not_sent_again() {
        let first = answer("", &HeaderMap::new());
        assert_eq!(first.status(), StatusCode::OK);
        let mut request = HeaderMap::new();
        request.insert(IF_NONE_MATCH, first.headers()[ETAG].clone());
        assert_eq!(answer("services/web", &request).status(), StatusCode::NOT_MODIFIED);
        request.insert(IF_NONE_MATCH, HeaderValue::from_static("\"other\""));
        assert_eq!(answer("", &request).status(), StatusCode::OK);
        assert_eq!(answer("missing.js", &request).status(), StatusCode::NOT_FOUND);
    }
}
