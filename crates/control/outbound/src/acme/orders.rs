//! Finds an open order in the account's list of orders (RFC 8555, 7.1.2.1).
//!
//! The library has no call for this list. It signs a request for any address that it takes for an order, though, so the responses are
//! read from its HTTP client.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use hyper::header::LINK;
use hyper::{HeaderMap, Request};
use instant_acme::{Account, BodyWrapper, BytesResponse, Error, HttpClient, Order};
use serde_json::Value;
use skep_types::site::Issuer;
use skep_types::sync::lock;

use super::{Http, Result, account_with, failed, rejected};

/// Max pages of the list that are read. Authorities list only recent orders, or hundreds on a page.
const MAX_PAGES: usize = 100;
/// Max orders that are read, from the end of the list. A swarm places at most 20 in an hour.
const MAX_ORDERS: usize = 20;

/// A successful response of the authority.
struct Document {
    content: Value,
    /// Address of the next page of a list.
    next: Option<String>,
}

/// The latest response, if it was successful.
type Latest = Arc<Mutex<Option<Document>>>;

/// An HTTP client that keeps its latest response.
struct RecordingHttp(Http, Latest);

impl HttpClient for RecordingHttp {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = std::result::Result<BytesResponse, Error>> + Send>> {
        let latest = Arc::clone(&self.1);
        let keep = move |document| *lock(&latest) = document;
        keep(None);
        let sent = self.0.request(request);
        Box::pin(async move {
            let BytesResponse { parts, mut body } = sent.await?;
            let bytes = body.into_bytes().await.map_err(Error::Other)?;
            if parts.status.is_success() {
                keep(serde_json::from_slice(&bytes).ok().map(|content| Document { content, next: next_page(&parts.headers) }));
            }
            Ok(BytesResponse { parts, body: Box::new(bytes) })
        })
    }
}

/// Returns the address in a header such as `Link: <https://ca/orders/2>;rel="next"`.
fn next_page(headers: &HeaderMap) -> Option<String> {
    let links = headers.get_all(LINK).iter().filter_map(|value| value.to_str().ok()).flat_map(|value| value.split('<'));
    let is_next = |parameters: &str| parameters.split([';', ',']).any(|part| part.trim().replace('"', "") == "rel=next");
    links.filter_map(|link| link.split_once('>')).find(|(_, parameters)| is_next(parameters)).map(|(url, _)| url.to_owned())
}

/// True if an order is for exactly this name, and has not been finalized. A finalized one has a key that is not known.
fn is_open(order: &Value, name: &str) -> bool {
    let has_name = matches!(order["identifiers"].as_array().map(Vec::as_slice), Some([only]) if only["value"] == name);
    has_name && matches!(order["status"].as_str(), Some("pending" | "ready"))
}

/// Reads a document of the account.
async fn read(account: &Account, latest: &Latest, url: &str) -> Result<Document> {
    // The call fails for all documents that are not orders.
    let error = account.order(url.to_owned()).await.err();
    let document = lock(latest).take();
    document.ok_or_else(|| error.map_or_else(|| rejected(format!("{url} is not a JSON document")), failed))
}

/// Returns the latest open order for a host name. `None` if there is none, or if the authority lists no orders.
pub(super) async fn find_open(issuer: &Issuer, name: &str) -> Result<Option<Order>> {
    let latest = Latest::default();
    let account = account_with(issuer, Box::new(RecordingHttp(Http::new(issuer)?, Arc::clone(&latest)))).await?;
    let own = read(&account, &latest, account.id()).await?.content;
    let mut page = own["orders"].as_str().filter(|url| !url.is_empty()).map(str::to_owned);
    let mut orders = VecDeque::new();
    for _ in 0..MAX_PAGES {
        let Some(url) = page else { break };
        let Document { content, next } = read(&account, &latest, &url).await?;
        for url in content["orders"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            orders.push_front(url.to_owned());
            orders.truncate(MAX_ORDERS);
        }
        page = next;
    }
    for url in orders {
        if is_open(&read(&account, &latest, &url).await?.content, name) {
            return account.order(url).await.map(Some).map_err(failed);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn next_page_is_found_among_other_links() {
        let next = |links: &[&str]| next_page(&links.iter().map(|link| (LINK, link.parse().expect("a header"))).collect());
        let (index, second) = (r#"<https://ca/dir>;rel="index""#, Some("https://ca/orders?page=2".to_owned()));
        assert_eq!(next(&[index, r#"<https://ca/orders?page=2>;rel="next""#]), second);
        assert_eq!(next(&[&format!("<https://ca/orders?page=2>; rel=next, {index}")]), second);
        assert_eq!(next(&[index]), None);
    }

    #[test]
    fn only_unfinished_orders_for_the_name_are_open() {
        let is_open = |status: &str, names: &[&str]| {
            let identifiers: Vec<Value> = names.iter().map(|name| json!({"type": "dns", "value": name})).collect();
            is_open(&json!({"status": status, "identifiers": identifiers}), "a.test")
        };
        assert!(is_open("pending", &["a.test"]) && is_open("ready", &["a.test"]));
        assert!(!["processing", "valid", "invalid"].iter().any(|status| is_open(status, &["a.test"])));
        assert!(!is_open("pending", &["*.a.test"]) && !is_open("pending", &["a.test", "b.test"]));
    }
}
