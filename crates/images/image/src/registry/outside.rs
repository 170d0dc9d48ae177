//! Keeps the downloads of other owners than the administrator away from the loopback addresses of this host. The daemon makes them in the
//! host's network, where programs expect only local clients.

use std::net::{IpAddr, SocketAddr};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Url};

use crate::error::{ImageError, Result};
use crate::store::ImageStore;

const REFUSAL: &str = "only the administrator can download from a loopback address of the host: use another address. The swarm socket \
                       gets this right with --swarm-host-allow privileged";
/// Max redirects, as for other downloads.
const MAX_REDIRECTS: usize = 10;

fn is_own(address: IpAddr) -> bool {
    address.to_canonical().is_loopback() || address.to_canonical().is_unspecified()
}

fn host_of(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

/// True if a URL contains such an address, for which the HTTP client calls no resolver.
pub(super) fn has_own_address(url: &Url) -> bool {
    host_of(url).parse().is_ok_and(is_own)
}

pub(super) fn refusal(url: &str) -> ImageError {
    ImageError::Rejected(format!("download {url}: {REFUSAL}"))
}

struct OutsideResolver;

impl Resolve for OutsideResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found: Vec<SocketAddr> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            if found.iter().any(|address| is_own(address.ip())) {
                return Err(REFUSAL.into());
            }
            Ok(Box::new(found.into_iter()) as Addrs)
        })
    }
}

/// Lets a client check each name that it resolves, and each redirect.
pub(super) fn restrict(client: ClientBuilder) -> ClientBuilder {
    client.dns_resolver(OutsideResolver).redirect(Policy::custom(|attempt| {
        if has_own_address(attempt.url()) { attempt.error(REFUSAL) } else { Policy::limited(MAX_REDIRECTS).redirect(attempt) }
    }))
}

impl ImageStore {
    pub(super) fn may_use_loopback(&self) -> bool {
        self.owner.as_ref().is_none_or(|owner| owner.may_use_loopback)
    }

    /// Checks the server of a download that another program makes. The address can also have the form `user@host:path`.
    ///
    /// # Errors
    /// The owner must not use the server.
    pub async fn check_server(&self, address: &str) -> Result<()> {
        if self.may_use_loopback() {
            return Ok(());
        }
        let url = if address.contains("://") { address.to_owned() } else { format!("ssh://{}", address.replacen(':', "/", 1)) };
        let url = Url::parse(&url).map_err(|error| ImageError::invalid("URL", format!("{address}: {error}")))?;
        // The program reports a name that does not resolve.
        let mut found = tokio::net::lookup_host((host_of(&url), 0)).await.into_iter().flatten();
        if found.any(|one| is_own(one.ip())) { Err(refusal(address)) } else { Ok(()) }
    }
}
