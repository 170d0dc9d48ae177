//! Requests to a bucket: its address, signatures, retries, and the meaning of errors.
//!
//! Signatures are in a header and cover the body. Those of `rusty_s3` are in the URL, which proxies and servers write to their logs.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine as _;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Method, Request, StatusCode};
use instant_xml::FromXml;
use jiff::Timestamp;
use md5::{Digest, Md5};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use rusty_s3::{Bucket, UrlStyle};
use skep_backup::MAX_OBJECT;
use skep_engine_api::S3Access;
use skep_http::aws::{self, AccessKeys};
use skep_http::tls::TlsSettings;
use skep_http::{HttpClient, HttpResponse, Url};
use skep_types::sync::lock;

/// Time limit for a request. A pack has 16 MiB, which a connection with 1 Mbit/s sends in this time.
const LIMIT: Duration = Duration::from_secs(180);
/// Waits between the attempts of a request. A backup takes hours, so one lost connection must not end it.
const RETRIES: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(3), Duration::from_secs(15)];
/// Max changes of the address for one request: the style and the region. Servers that contradict each other must not cause a loop.
const MAX_CORRECTIONS: usize = 2;
/// Codes of errors below 500 after which the same request may succeed.
const TEMPORARY: [&str; 7] = [
    "BadDigest",
    "ConditionalRequestConflict",
    "IncompleteBody",
    "OperationAborted",
    "RequestTimeout",
    "RequestTimeoutException",
    "XAmzContentSHA256Mismatch",
];
/// Codes of stores that accept the bucket only in the host name.
const VIRTUAL_HOST_ONLY: [&str; 3] = ["VirtualHostDomainRequired", "SecondLevelDomainForbidden", "PathStyleDomainForbidden"];
const DEFAULT_REGION: &str = "us-east-1";

/// A request. The key is that of an object, or `None` for the bucket.
pub(super) struct Call<'a> {
    pub(super) method: Method,
    pub(super) key: Option<&'a str>,
    /// Encoded, and in the order of the names.
    pub(super) query: &'a str,
    pub(super) header: Option<(&'static str, &'a str)>,
    pub(super) body: Bytes,
}

impl<'a> Call<'a> {
    pub(super) fn new(method: Method, key: Option<&'a str>) -> Self {
        Self { method, key, query: "", header: None, body: Bytes::new() }
    }
}

/// Where requests go.
#[derive(Clone)]
pub(super) struct Address {
    /// `None` for AWS, whose URL depends on the region.
    pub(super) endpoint: Option<reqwest::Url>,
    pub(super) style: UrlStyle,
    region: String,
}

/// An address with its connections.
struct Route {
    address: Address,
    bucket: Bucket,
    client: HttpClient,
}

/// A client for one bucket.
pub(super) struct BucketClient {
    name: String,
    keys: AccessKeys,
    tls: TlsSettings,
    route: Mutex<Arc<Route>>,
    pub(super) retries: [Duration; 3],
}

pub(super) fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

/// Reads certificate authorities: PEM, or the path of a file with it.
fn authorities(bundle: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = match bundle {
        "" => return Ok(Vec::new()),
        path if path.starts_with('/') => CertificateDer::pem_file_iter(path).and_then(Iterator::collect),
        text => CertificateDer::pem_slice_iter(text.as_bytes()).collect(),
    };
    let cause = match found {
        Ok(found) if !found.is_empty() => return Ok(found),
        Ok(_) => "it has no certificate".to_owned(),
        Err(e) => e.to_string(),
    };
    Err(invalid(format!("AWS_CA_BUNDLE: {cause}: use the absolute path of a file with certificates in PEM")))
}

impl Route {
    fn new(address: Address, name: &str, tls: &TlsSettings) -> io::Result<Self> {
        let wrong = |e: &dyn std::fmt::Display| invalid(format!("address of the bucket {name}: {e}"));
        let Address { endpoint, style, region } = address.clone();
        let of_aws = || format!("https://s3.{region}.{}", aws::domain(&region)).parse::<reqwest::Url>().map_err(|e| wrong(&e));
        let endpoint = endpoint.map_or_else(of_aws, Ok)?;
        let bucket = Bucket::new(endpoint, style, name.to_owned(), region).map_err(|e| wrong(&e))?;
        let url = Url::read(bucket.base_url().as_str()).map_err(|e| wrong(&e))?;
        let client = HttpClient::new(url, tls.clone()).through_proxy().within(LIMIT).at_most(MAX_OBJECT);
        Ok(Self { address, bucket, client })
    }

    fn host(&self) -> &str {
        self.bucket.base_url().authority()
    }

    fn request(&self, call: &Call<'_>, keys: &AccessKeys) -> io::Result<Request<Full<Bytes>>> {
        let url = call.key.map_or_else(|| self.bucket.base_url().clone(), |key| self.bucket.object_url(key));
        let time = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let digest = aws::sha256(&call.body);
        // Buckets with Object Lock accept no object without this checksum.
        let md5 = base64::engine::general_purpose::STANDARD.encode(Md5::digest(&call.body));
        let mut headers = vec![("host", self.host()), ("x-amz-content-sha256", &digest), ("x-amz-date", &time)];
        if call.method == Method::PUT {
            headers.push(("content-md5", &md5));
        }
        headers.extend(keys.token.as_deref().map(|token| ("x-amz-security-token", token)));
        headers.sort_unstable();
        let signed = aws::Signed {
            method: call.method.as_str(),
            path: url.path(),
            query: call.query,
            headers: &headers,
            digest: &digest,
            region: self.bucket.region(),
            service: "s3",
            time: &time,
        };
        let uri = if call.query.is_empty() { url.path().to_owned() } else { format!("{}?{}", url.path(), call.query) };
        let mut request = Request::builder().method(call.method.clone()).uri(uri);
        for (name, value) in headers.iter().copied().filter(|(name, _)| *name != "host").chain(call.header) {
            request = request.header(name, value);
        }
        let request = request.header("authorization", aws::authorization(keys, &signed));
        request.body(Full::new(call.body.clone())).map_err(io::Error::other)
    }

    /// Returns the address that a store requires according to its error.
    fn corrected(&self, answer: &HttpResponse) -> Option<Address> {
        if !answer.status.is_redirection() && !matches!(answer.status, StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN) {
            return None;
        }
        if matches!(self.address.style, UrlStyle::Path) && VIRTUAL_HOST_ONLY.contains(&code(answer).as_str()) {
            return Some(Address { style: UrlStyle::VirtualHost, ..self.address.clone() });
        }
        let region = answer.header("x-amz-bucket-region").map(str::to_owned).or_else(|| element(answer, "Region"))?;
        (region != self.address.region && aws::is_region(&region)).then(|| Address { region, ..self.address.clone() })
    }
}

/// Returns a field of a store's error. Pages of proxies have none.
fn element(answer: &HttpResponse, name: &str) -> Option<String> {
    let xml = std::str::from_utf8(&answer.body).ok().filter(|_| !answer.status.is_success())?;
    let (_, error) = xml.split_once("<Error")?;
    let (text, _) = error.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?;
    Some(instant_xml::from_str::<Text>(&format!("<Text>{text}</Text>")).ok()?.text)
}

/// Text with the entities of XML.
#[derive(FromXml)]
struct Text {
    #[xml(direct)]
    text: String,
}

/// Returns the code of a store's error, or an empty text.
pub(super) fn code(answer: &HttpResponse) -> String {
    element(answer, "Code").unwrap_or_default()
}

fn is_temporary(answer: &io::Result<HttpResponse>) -> bool {
    let Ok(answer) = answer else { return answer.as_ref().is_err_and(|e| !is_about_certificate(e)) };
    match answer.status {
        StatusCode::NOT_IMPLEMENTED | StatusCode::INSUFFICIENT_STORAGE => false,
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => true,
        // A proxy that has no route to the store at present.
        StatusCode::NOT_FOUND => code(answer).is_empty(),
        status => status.is_server_error() || TEMPORARY.contains(&code(answer).as_str()),
    }
}

fn is_about_certificate(error: &io::Error) -> bool {
    error.to_string().contains("invalid peer certificate")
}

impl BucketClient {
    pub(super) fn new(name: &str, access: &S3Access) -> io::Result<Self> {
        let S3Access { endpoint, region, id, secret, token, ca_bundle } = access;
        if id.is_empty() || secret.is_empty() {
            return Err(invalid("access keys are missing: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()));
        }
        let region = if region.is_empty() { DEFAULT_REGION } else { region };
        if !aws::is_region(region) {
            return Err(invalid(format!("{region:?} is not a region name")));
        }
        let read = |text| Url::read(text)?.to_string().parse::<reqwest::Url>().map_err(|e| e.to_string());
        let endpoint =
            (!endpoint.is_empty()).then(|| read(endpoint)).transpose().map_err(|e| invalid(format!("endpoint: {e}")))?;
        let tls = TlsSettings { authorities: authorities(ca_bundle)?, ..TlsSettings::default() };
        let route = Route::new(Address { endpoint, style: UrlStyle::Path, region: region.to_owned() }, name, &tls)?;
        let keys = AccessKeys { id: id.clone(), secret: secret.clone(), token: (!token.is_empty()).then(|| token.clone()) };
        Ok(Self { name: name.to_owned(), keys, tls, route: Mutex::new(Arc::new(route)), retries: RETRIES })
    }

    fn route(&self) -> Arc<Route> {
        Arc::clone(&lock(&self.route))
    }

    pub(super) fn address(&self) -> Address {
        self.route().address.clone()
    }

    pub(super) fn set_address(&self, address: Address) -> io::Result<()> {
        *lock(&self.route) = Arc::new(Route::new(address, &self.name, &self.tls)?);
        Ok(())
    }

    /// Sends a request, again after a failure that may be temporary or that names another address.
    pub(super) async fn call(&self, call: &Call<'_>) -> io::Result<HttpResponse> {
        let (mut waits, mut corrections) = (self.retries.iter(), 0);
        loop {
            let route = self.route();
            let answer = route.client.ask(route.request(call, &self.keys)?).await;
            if corrections < MAX_CORRECTIONS
                && let Some(address) = answer.as_ref().ok().and_then(|answer| route.corrected(answer))
            {
                corrections += 1;
                self.set_address(address)?;
            } else if is_temporary(&answer)
                && let Some(wait) = waits.next()
            {
                tokio::time::sleep(*wait).await;
            } else {
                // The kinds of errors of the network must not be taken for those of an object.
                return answer.map_err(|e| match e.to_string() {
                    text if text.contains("UnknownIssuer") => {
                        io::Error::other(format!("{text}: set AWS_CA_BUNDLE to a file with the store's certificate authority"))
                    }
                    text => io::Error::other(text),
                });
            }
        }
    }

    /// Returns the error for an answer that was not expected. `operation` is a verb with its object.
    pub(super) fn refusal(&self, operation: &str, answer: &HttpResponse) -> io::Error {
        let route = self.route();
        let cause = element(answer, "Message").map_or_else(|| answer.words(), |message| format!("{} {message}", answer.status));
        let advice = match code(answer).as_str() {
            "AuthorizationHeaderMalformed" => ": set AWS_REGION to the region of the bucket".to_owned(),
            "InvalidObjectState" => ": objects of backups must not be archived: remove this rule from the bucket".to_owned(),
            "RequestTimeTooSkewed" => ": set the clock of this host".to_owned(),
            _ if answer.status.is_redirection() => {
                format!(": use the endpoint of the bucket's region ({}), and set AWS_REGION", route.address.region)
            }
            _ => String::new(),
        };
        let kind =
            if answer.status == StatusCode::INSUFFICIENT_STORAGE { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
        io::Error::new(kind, format!("{operation}: the object store at {} answers: {}{advice}", route.host(), cause.trim_end()))
    }
}
