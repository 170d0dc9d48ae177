//! Targets for the entry, which reads bytes from the Internet. `skep_entry::fuzz` contains the checks.

use skep_entry::fuzz;

use crate::Target;

pub(crate) const HTTP1: Target = Target {
    name: "entry-http1",
    run: fuzz::http1_requests,
    seeds: &[
        b"GET /x/../%61?q=1 HTTP/1.1\r\nHost: a.test\r\nX_Forwarded_For: 1\r\nCookie: a\r\nCookie: b\r\n\r\nGET //admin/ HTTP/1.1\r\nHost: a.test\r\n\r\n",
        b"POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 4\r\nExpect: 100-continue\r\n\r\nbodyGET http://a.test?x HTTP/1.0\r\n\r\n",
        b"PUT / HTTP/1.1\r\nHost: a.test\r\nTrailer: a\r\nTransfer-Encoding: chunked\r\n\r\n2;a=b\r\nok\r\n0\r\nA: b\r\n\r\nOPTIONS * HTTP/1.1\r\nHost: a.test\r\n\r\n",
        b"GET /public HTTP/1.1\r\nHost: b.test:80\r\nConnection: upgrade, host\r\nUpgrade: h2c, websocket\r\n\r\n",
    ],
    words: &[
        "\r\n", "\n", " ", "\t", ":", ",", "0", "0000000000000000000000000000000000000000000000000000000000000000", "Content-Length: 3\r\n",
        "Transfer-Encoding: chunked\r\n", "Connection: ", "X-Real-IP: 1\r\n", "Host: a.test\r\n", "0\r\n\r\n", "/admin", "/..", "%2f", "\"", "?",
    ],
};

pub(crate) const HTTP2: Target = Target {
    name: "entry-http2",
    run: fuzz::http2_requests,
    seeds: &[
        b"\0\0\x1c\x01\x05\0\0\0\x01\x82\x87\x04\x0a/x/../%61/\x01\x06a.test\0\x01a\x02bc",
        b"\0\0\x0f\x01\x04\0\0\0\x01\x83\x87\x84\x01\x06a.test\x0f\x0d\x012\0\0\x02\0\x01\0\0\0\x01ok",
        b"\0\0\x0b\x01\x04\0\0\0\x01\x82\x87\x84\x01\x06a.test\0\0\x02\0\0\0\0\0\x01ok\0\0\x0d\x01\x05\0\0\0\x01\0\x09x-real-ip\x011",
        b"\0\0\x0b\x01\x04\0\0\0\x01\x83\x87\x84\x01\x06a.test\0\0\x04\x03\0\0\0\0\x01\0\0\0\x08\0\0\x0b\x01\x05\0\0\0\x03\x82\x87\x84\x01\x06a.test",
    ],
    words: &["\0", "\u{1}", "\u{4}", "\u{5}", " ", "\r\n", "\"", "*", "?", "/admin", "\0\0\0\0\u{1}\0\0\0\u{1}"],
};

pub(crate) const RESPONSE: Target = Target {
    name: "entry-response",
    run: fuzz::response,
    seeds: &[
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nSet-Cookie: a\r\nConnection: keep-alive, x\r\nX: y\r\n\r\nok",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\nb;x\r\n0123456789a\r\n0\r\nA: b\r\n\r\n",
        b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 No Content\r\nContent-Length: 0\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nx",
        b"HTTP/1.0 304 Not Modified\r\nConnection: Keep-Alive\r\nContent-Length: 9\r\n\r\n",
    ],
    words: &["\r\n", "\n", " ", ":", ",", "0", "101", "Content-Length: 3\r\n", "Transfer-Encoding: chunked\r\n", "gzip, ", "0\r\n\r\n", "close"],
};

pub(crate) const PROXY_PROTOCOL: Target = Target {
    name: "entry-proxy",
    run: fuzz::proxy_protocol,
    seeds: &[
        b"PROXY TCP4 203.0.113.9 192.0.2.11 50000 443\r\nGET /",
        b"PROXY TCP6 2001:db8::9 2001:db8::1 50000 443\r\n",
        b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xcb\0\x71\x09\xc0\0\x02\x0b\0\x50\x01\xbbGET /",
        b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0",
    ],
    words: &["PROXY ", "UNKNOWN", "TCP4", " ", "\r\n", "\0", "!", "\u{11}", "$"],
};

pub(crate) const PATH: Target = Target {
    name: "entry-path",
    run: fuzz::path,
    seeds: &[b"admin/index.html", b"x/../%61dmin/./", b"public/a%2Fb;v=1", b"public/..%2fadmin", b"x\\..\\ADMIN"],
    words: &["/", ".", "..", "%", "%2e", "%2f", "%5c", "%25", "%00", "%3b", "%36", ";", "\\", "admin", "public"],
};
