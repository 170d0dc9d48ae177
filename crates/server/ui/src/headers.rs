//! Response headers that restrict what browsers do with the page.

use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderMap, HeaderName, HeaderValue, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};

/// Kind of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseKind {
    /// The page and its files. Browsers may cache them, but must check each time whether they have changed.
    Page,
    /// The document of the terminal. Its library inserts `<style>` elements, and the page shows it in a frame.
    Terminal,
    /// Data of the API, which is never a document.
    Data,
}

/// Rules of all documents. The page has no inline scripts, and text never becomes HTML.
macro_rules! document {
    ($style:literal, $ancestors:literal) => {
        concat!(
            "default-src 'none'; script-src 'self'; style-src 'self'",
            $style,
            "; connect-src 'self'; img-src 'self'; frame-src 'self'; base-uri 'none'; form-action 'none'; ",
            "require-trusted-types-for 'script'; frame-ancestors ",
            $ancestors
        )
    };
}

/// Sets the headers, and replaces those of the API.
pub(crate) fn protect(headers: &mut HeaderMap, kind: ResponseKind) {
    let (policy, cache) = match kind {
        ResponseKind::Page => (document!("", "'none'"), "no-cache"),
        ResponseKind::Terminal => (document!(" 'unsafe-inline'", "'self'"), "no-cache"),
        ResponseKind::Data => ("default-src 'none'; frame-ancestors 'none'", "no-store"),
    };
    let all = [
        (CONTENT_SECURITY_POLICY, policy),
        (CACHE_CONTROL, cache),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ];
    for (name, value) in all {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
