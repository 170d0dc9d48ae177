//! Certificates for host names while the leader changes all the time: each name gets one certificate, from one order.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};

use async_trait::async_trait;
use skep_manager::{AuthorityError, CertificateAuthority, Misdirected, PlacedOrder, RenewalAdvice};
use skep_types::Secret;
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::entry::ChallengeAnswer;
use skep_types::site::{EntryRequest, Issuer, SiteOrder};
use skep_types::spec::{ServiceMode, ServiceSpec, TaskSpec};
use skep_types::sync::lock;
use tokio::time::Instant;

use crate::alerts::{call, change_leaders};
use crate::run::{form, simulated};
use crate::schedule::Size;
use crate::world::World;

/// Time until a request arrives at the authority, and the same for its response. A leader is often lost in between.
const LATENCY: Duration = Duration::from_millis(700);
/// Number of host names.
const NAMES: usize = 12;
/// Begin of the validity. The simulated clocks are a few days later, and the certificates are valid for two years.
const VALID_FROM: Duration = Duration::from_secs(1_798_000_000);

/// The state of the authority.
#[derive(Debug, Default)]
struct Orders {
    /// The name of each order.
    names: Vec<String>,
    /// Orders that were answered.
    answered: Vec<String>,
    /// The certificate for each private key.
    chains: BTreeMap<String, String>,
}

/// A certificate authority that every host can reach.
#[derive(Debug, Default)]
pub(crate) struct Authority(Mutex<Orders>);

impl Authority {
    fn lock(&self) -> MutexGuard<'_, Orders> {
        lock(&self.0)
    }
}

/// Requests certificates from one host until its daemon is killed.
pub(crate) struct SimAuthority {
    pub(crate) world: Arc<World>,
    pub(crate) host: usize,
    pub(crate) incarnation: u64,
}

impl SimAuthority {
    /// Performs a request. It may have an effect although the host never gets the response.
    async fn ask<T>(&self, request: impl FnOnce(&mut Orders) -> T) -> T {
        let is_alive = || self.world.hosts[self.host].incarnation() == self.incarnation;
        tokio::time::sleep(LATENCY).await;
        if !is_alive() {
            return std::future::pending().await;
        }
        let result = request(&mut self.world.authority.lock());
        tokio::time::sleep(LATENCY).await;
        if is_alive() { result } else { std::future::pending().await }
    }
}

#[async_trait]
impl CertificateAuthority for SimAuthority {
    async fn check(&self, _: &str, _: &ChallengeAnswer) -> Result<(), Misdirected> {
        self.ask(|_| Ok(())).await
    }

    async fn create_account(&self, _: &Issuer) -> Result<Secret, AuthorityError> {
        self.ask(|_| Ok(Secret("account".to_owned()))).await
    }

    async fn order(&self, _: &Issuer, name: &str, _: bool, _: Option<&str>) -> Result<PlacedOrder, AuthorityError> {
        let made = skep_pki::self_signed(&[name.to_owned()], UNIX_EPOCH + VALID_FROM);
        let (chain, key) = made.map_err(|error| AuthorityError::Rejected(error.to_string()))?;
        self.ask(|orders| {
            orders.chains.insert(key.clone(), chain);
            // Real authorities also return the open order of an account for the same name.
            let open = orders.names.iter().position(|known| known == name);
            let number = open.filter(|number| !orders.answered.contains(&number.to_string())).unwrap_or_else(|| {
                orders.names.push(name.to_owned());
                orders.names.len() - 1
            });
            let answers = vec![ChallengeAnswer { token: format!("t{number}"), answer: format!("t{number}.account") }];
            Ok(PlacedOrder { url: number.to_string(), key: Secret(key), answers, record: String::new() })
        })
        .await
    }

    async fn create_record(&self, _: &Issuer, _: &str, _: &str) -> Result<(), AuthorityError> {
        Ok(())
    }

    async fn remove_record(&self, _: &Issuer, _: &str, _: &str) -> Result<(), AuthorityError> {
        Ok(())
    }

    async fn answer(&self, _: &Issuer, order: &SiteOrder) -> Result<(), AuthorityError> {
        self.ask(|orders| {
            orders.answered.push(order.url.clone());
            Ok(())
        })
        .await
    }

    async fn finish(&self, _: &Issuer, _: &str, order: &SiteOrder) -> Result<Option<String>, AuthorityError> {
        self.ask(|orders| {
            if !orders.answered.contains(&order.url) {
                return Err(AuthorityError::Rejected("the order was not answered".to_owned()));
            }
            Ok(orders.chains.get(&*order.key).cloned())
        })
        .await
    }

    async fn inquire(&self, _: &Issuer, _: &str) -> Result<RenewalAdvice, AuthorityError> {
        self.ask(|_| Ok(RenewalAdvice::default())).await
    }
}

fn service(number: usize) -> Box<ServiceSpec> {
    let labels = [("skep.host".to_owned(), format!("h{number}.test")), ("skep.host.port".to_owned(), "80".to_owned())].into();
    let mut task = TaskSpec::default();
    task.container.image = "sim:1".to_owned();
    let name = format!("web{number}");
    let mode = ServiceMode::Replicated { replicas: 1 };
    Box::new(ServiceSpec { name, labels, mode, task, ..ServiceSpec::default() })
}

/// Simulates services with host names while the leader changes.
///
/// # Errors
/// A description of missing certificates, or of orders that were placed twice.
///
/// # Panics
/// If the runtime cannot be created.
pub fn certificates_with_changing_leaders(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: 4, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let email = Some("admin@example.com".to_owned());
        let url = Some("https://ca.sim/directory".to_owned());
        let settings = EntryRequest::Configure {
            email,
            url,
            root: None,
            reads_traefik: None,
            dns_hook: None,
            trusted_proxies: None,
            nodes: None,
            binding: None,
        };
        call(&world, ControlRequest::Entry(settings)).await?;
        let create = async {
            for number in 0..NAMES {
                call(&world, ControlRequest::CreateService { spec: service(number) }).await?;
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
            Ok::<_, String>(())
        };
        let (created, ()) = tokio::join!(create, change_leaders(&world, seed));
        created?;
        // The last steps of a lost leader are repeated by the next one.
        tokio::time::sleep(Duration::from_secs(30)).await;
        let status = match call(&world, ControlRequest::Entry(EntryRequest::Get)).await? {
            ControlResponse::Entry(status) => status,
            other => return Err(format!("unexpected response {other:?}")),
        };
        let orders = std::mem::take(&mut *world.authority.lock());
        let violation = world.check.violation();
        world.hosts.iter().for_each(|h| h.kill(true));
        if let Some(violation) = violation {
            return Err(format!("{violation:?}"));
        }
        if status.hosts.len() != NAMES || status.hosts.iter().any(|host| host.expires.is_none()) {
            return Err(format!("certificates are missing: {:?}", status.hosts));
        }
        if orders.names.len() != NAMES {
            return Err(format!("{} orders for {NAMES} names: {:?}", orders.names.len(), orders.names));
        }
        Ok(())
    })
}
