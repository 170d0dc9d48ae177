//! Simulates host names, an authority and a clock.

#![allow(clippy::unwrap_used)]
mod authority;
mod crowd;

use std::collections::BTreeMap;
use std::time::Duration;

use skep_state::{Op, Store, Transaction};
use skep_types::file::{FileSpec, StoredFile};
use skep_types::object::Meta;
use skep_types::object::Service;
use skep_types::site::{Issuer, MANAGED, Site, SiteCertificate, SiteOrder};
use skep_types::spec::{Labels, ServiceMode, ServiceSpec};
use skep_types::{FileId, Secret, ServiceId, Time};

use super::limits::MAX_ORDERS;
use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// A swarm whose authority issues certificates with this lifetime.
struct World {
    store: Store,
    now: Time,
    lifetime: Duration,
    /// Times at which orders were placed.
    orders: Vec<(String, Time)>,
    /// The authority's advice on a certificate.
    advice: fn(&SiteCertificate) -> RenewalAdvice,
}

impl World {
    fn new(names: usize, lifetime: Duration) -> Self {
        let mut world = Self {
            store: Store::default(),
            now: Time(1_000_000_000),
            lifetime,
            orders: Vec::new(),
            advice: |_| RenewalAdvice::default(),
        };
        let issuer = Issuer { url: "https://ca/dir".into(), account: Secret("key".into()), ..Issuer::default() };
        world.write(vec![Op::PutIssuer(Box::new(issuer))]);
        let services = (0..names).map(|number| Op::PutService(Box::new(service(number as u128 + 1, &host(number)))));
        world.write(services.collect());
        world.follow();
        world
    }

    fn write(&mut self, ops: Vec<Op>) {
        self.store.apply(self.store.applied() + 1, &Transaction::new(self.now, vec![], ops)).unwrap();
    }

    fn site(&self, name: &str) -> &Site {
        self.store.site(name).unwrap()
    }

    /// Follows the services of the swarm.
    fn follow(&mut self) {
        loop {
            let ops = follow_services(&self.store, self.now);
            if ops.is_empty() {
                break;
            }
            self.write(ops);
        }
    }

    /// Performs all steps that are due, as the leader does. `check` and `order` are the results for a host name.
    fn act(&mut self, check: &dyn Fn(Time) -> Result<(), String>, order: &dyn Fn(Time) -> Result<(), String>) {
        while let Some((name, step)) = due(&self.store, self.now, &BTreeMap::new()).into_iter().next() {
            let check = check(self.now).map_err(CheckError::Misdirected);
            self.perform(&name, step, check, order(self.now).map_err(AuthorityError::Rejected));
        }
    }

    /// Stores the result of a step. `order` is the result of the whole order.
    fn perform(&mut self, name: &str, step: Step, check: Result<(), CheckError>, order: Result<(), AuthorityError>) {
        let (issuer, site, now) = (self.issuer(), self.site(name).clone(), self.now);
        let (issuer, site) = match (step, order) {
            (Step::Check, _) => checked(&issuer, &site, check, now),
            (Step::Order, order) => {
                self.orders.push((name.to_owned(), now));
                let (url, key) = (format!("order of {name}"), Secret("key".into()));
                match order {
                    Ok(()) | Err(AuthorityError::Rejected(_)) => {
                        (issuer, placed(&site, SiteOrder { url, key, ..SiteOrder::default() }, now))
                    }
                    Err(error) => refused(&issuer, &issuer.account, &site, &error, now),
                }
            }
            (Step::Answer, _) => (issuer, answered(&site, now)),
            (Step::Finish, Ok(())) => {
                let (file, until) = (FileId(self.orders.len() as u128), now.after(self.lifetime));
                issued(&issuer, &site, SiteCertificate { file, from: now, until, issuer: issuer.url.clone() }, now)
            }
            (Step::Finish, Err(error)) => refused(&issuer, &issuer.account, &site, &error, now),
            (Step::Inquire, _) => (issuer, advised(&site, &Ok((self.advice)(site.certificate.as_ref().unwrap())), now)),
        };
        self.write(vec![Op::PutIssuer(Box::new(issuer)), Op::PutSite(Box::new(site))]);
    }

    /// Lets time pass in steps of `interval`, with the same results for all names.
    fn pass(&mut self, time: Duration, interval: Duration, check: &Result<(), CheckError>, order: &Result<(), AuthorityError>) {
        let end = self.now.after(time);
        while self.now < end {
            self.follow();
            while let Some((name, step)) = due(&self.store, self.now, &BTreeMap::new()).into_iter().next() {
                self.perform(&name, step, check.clone(), order.clone());
            }
            self.now = self.now.after(interval);
        }
    }

    fn issuer(&self) -> Issuer {
        (**self.store.issuer().unwrap()).clone()
    }

    fn explain(&self, name: &str) -> String {
        explain(&self.issuer(), self.site(name), self.now).0
    }

    fn request_renewal(&mut self, name: &str) {
        self.write(vec![Op::PutSite(Box::new(renewal_requested(self.site(name), self.now)))]);
    }

    fn most_orders_per_hour(&self) -> usize {
        let within = |start: Time| self.orders.iter().filter(|(_, at)| *at >= start && at.since(start) < HOUR).count();
        self.orders.iter().map(|(_, at)| within(*at)).max().unwrap_or(0)
    }
}

fn host(number: usize) -> String {
    format!("h{number}.example.com")
}

fn service(id: u128, host: &str) -> Service {
    let labels: Labels = [(hosts::HOST.to_owned(), host.to_owned()), (hosts::PORT.to_owned(), "80".to_owned())].into();
    let spec = ServiceSpec { name: format!("s{id}"), labels, mode: ServiceMode::Global, ..ServiceSpec::default() };
    Service::new(ServiceId(id), spec, Time(1))
}

/// Scenario H4.
#[test]
fn rejected_orders_are_repeated_at_growing_intervals() {
    let mut world = World::new(1, 90 * DAY);
    let start = world.now;
    while world.now.since(start) < DAY {
        world.act(&|_| Ok(()), &|_| Err("the authority rejects it".into()));
        world.now = world.now.after(MINUTE);
    }
    let minutes: Vec<u64> = world.orders.iter().map(|(_, at)| at.since(start).as_secs() / 60).collect();
    assert_eq!(minutes, [0, 1, 6, 36, 396, 756, 1116]);
    assert_eq!(world.site(&host(0)).error, "the authority rejects it");
}

/// Scenario H3.
#[test]
fn names_that_lead_elsewhere_are_ordered_ever_less_often_and_at_once_after_the_correction() {
    // The correction comes at each point between two checks, and before and after an order.
    for minutes in [1, 2, 3, 4, 5, 6, 7, 60, 61, 62] {
        correct_after(HOUR * 30 + MINUTE * minutes);
    }
}

fn correct_after(time: Duration) {
    let mut world = World::new(1, 90 * DAY);
    let corrected = world.now.after(time);
    let check = |now: Time| if now < corrected { Err("DNS gives 203.0.113.9".to_owned()) } else { Ok(()) };
    while world.now < corrected {
        world.act(&check, &|_| Err("rejected".into()));
        assert_eq!(world.site(&host(0)).error, "DNS gives 203.0.113.9");
        world.now = world.now.after(MINUTE);
    }
    assert_eq!(world.most_orders_per_hour(), 1);
    assert!((5..=6).contains(&world.orders.len()), "{}", world.orders.len());
    while world.site(&host(0)).certificate.is_none() {
        world.act(&check, &|_| Ok(()));
        world.now = world.now.after(MINUTE);
    }
    assert!(world.now.since(corrected) <= 5 * MINUTE);
    assert_eq!(world.site(&host(0)).error, "");
}

/// Scenario H12.
#[test]
fn many_short_certificates_are_renewed_in_time_and_within_the_limit() {
    let mut world = World::new(1000, 6 * DAY);
    let start = world.now;
    let mut known: BTreeMap<String, SiteCertificate> = BTreeMap::new();
    while world.now.since(start) < 30 * DAY {
        loop {
            let mut steps = due(&world.store, world.now, &BTreeMap::new());
            // Inquiries do not depend on the limit, and would take most of the time.
            steps.retain(|(_, step)| *step != Step::Inquire);
            if steps.is_empty() {
                break;
            }
            for (name, step) in steps {
                world.perform(&name, step, Ok(()), Ok(()));
            }
        }
        for site in world.store.sites() {
            match &site.certificate {
                Some(certificate) => {
                    assert!(certificate.until > world.now, "the certificate of {} has expired", site.name);
                    known.insert(site.name.clone(), certificate.clone());
                }
                None => assert!(!known.contains_key(&site.name)),
            }
        }
        world.now = world.now.after(10 * MINUTE);
    }
    assert_eq!(known.len(), 1000);
    assert!(world.most_orders_per_hour() <= MAX_ORDERS);
}

#[test]
fn requested_renewals_replace_each_certificate_once_and_within_the_limit() {
    let mut world = World::new(50, 90 * DAY);
    let pass_a_day = |world: &mut World| {
        for _ in 0..48 {
            world.act(&|_| Ok(()), &|_| Ok(()));
            world.now = world.now.after(30 * MINUTE);
        }
    };
    pass_a_day(&mut world);
    let requested = world.now;
    world.write(world.store.sites().map(|site| Op::PutSite(Box::new(renewal_requested(site, requested)))).collect());
    pass_a_day(&mut world);
    assert!(world.store.sites().all(|site| site.certificate.as_ref().is_some_and(|new| new.from >= requested)));
    assert_eq!((world.orders.len(), world.most_orders_per_hour()), (100, MAX_ORDERS));
}

#[test]
fn requested_renewal_is_tried_at_once_although_the_check_fails() {
    let mut world = World::new(1, 90 * DAY);
    world.act(&|_| Ok(()), &|_| Ok(()));
    world.write(vec![Op::PutSite(Box::new(renewal_requested(world.site(&host(0)), world.now)))]);
    for _ in 0..50 {
        world.act(&|_| Err("no answer".to_owned()), &|_| Err("rejected".to_owned()));
        assert_eq!(world.orders.len(), 2, "after a rejection, not within an hour");
        world.now = world.now.after(MINUTE);
    }
}

#[test]
fn dns_records_prove_wildcards_and_names_that_lead_elsewhere() {
    let (now, check) = (Time(1).after(DAY), || Err(CheckError::Misdirected("DNS gives 203.0.113.9".to_owned())));
    let without = Issuer { url: "https://ca/dir".into(), ..Issuer::default() };
    let with = Issuer { dns_hook: Secret("http://hook".into()), ..without.clone() };
    let by_dns = |issuer: &Issuer, site: &Site, result| checked(issuer, site, result, now).1.order.map(|order| order.by_dns);
    let wildcard = Site { name: "*.example.com".into(), ..Site::default() };
    assert_eq!(by_dns(&without, &wildcard, Ok(())), Some(true));
    let site = Site { name: "a.example.com".into(), ..Site::default() };
    assert_eq!((by_dns(&with, &site, Ok(())), by_dns(&with, &site, check())), (Some(false), None));
    let (_, again) = checked(&with, &site, check(), now);
    assert_eq!((by_dns(&with, &again, check()), by_dns(&without, &again, check())), (Some(true), Some(false)));
    let (_, ordered) = checked(&with, &again, check(), now);
    assert_eq!((ordered.error.as_str(), ordered.is_unreachable), ("", false));
    let accepted = SiteOrder { record: "proof".into(), ..SiteOrder::default() };
    let order = placed(&ordered, accepted, now).order.unwrap();
    assert_eq!((order.by_dns, order.record.as_str(), order.begun), (true, "proof", now));
}

#[test]
fn silent_name_server_delays_the_order_by_only_one_check() {
    let (now, site) = (Time(1).after(DAY), Site { name: "a.example.com".into(), ..Site::default() });
    let after = |site: &Site, error| checked(&Issuer::default(), site, Err(error), now).1;
    assert_eq!(after(&site, CheckError::Misdirected("refused".into())).order, None);
    let ordered = after(&site, CheckError::NoNameServer("silent".into()));
    assert!(ordered.order.is_some() && ordered.error == "silent", "{ordered:?}");
    let rejected = failed(&ordered, "rejected", now);
    assert_eq!(after(&rejected, CheckError::NoNameServer("silent".into())).order, None, "one order per hour");
}

#[test]
fn users_in_labels_are_kept_until_no_rollback_needs_them() {
    let mut world = World::new(0, DAY);
    let secret = |id, name: &str, labels: Labels| {
        let (kind, data) = (FileKind::Secret, vec![1].into());
        let spec = FileSpec { kind, name: name.into(), labels, data, template: false, driver: None };
        Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec }))
    };
    let managed: Labels = [(MANAGED.to_owned(), String::new())].into();
    world.write(vec![
        secret(1, "users/1", managed.clone()),
        secret(2, "certificate/a", managed),
        secret(3, "users", Labels::new()),
    ]);
    let options = |auth: &str| {
        let mut options = skep_options::hosts::read(&service(1, "a.test").spec.labels).unwrap().unwrap();
        options.rules.auth = Some(auth.to_owned());
        vec![options]
    };
    let mut web = service(1, "a.test");
    (web.spec.labels, web.spec.traefik) = (Labels::new(), options("users/1"));
    world.write(vec![Op::PutService(Box::new(web.clone()))]);
    assert_eq!(unused_users(&world.store), []);
    web.previous_spec = Some(Box::new(web.spec.clone()));
    web.spec.traefik = options("users/2");
    world.write(vec![Op::PutService(Box::new(web.clone()))]);
    assert_eq!(unused_users(&world.store), []);
    world.write(vec![Op::PutService(Box::new(Service { previous_spec: None, ..web }))]);
    assert_eq!(unused_users(&world.store), [Op::DeleteFile(FileId(1))]);
}

#[test]
fn certificate_of_a_removed_service_is_kept_for_30_days() {
    let mut world = World::new(1, 90 * DAY);
    let act = |world: &mut World| {
        world.follow();
        world.act(&|_| Ok(()), &|_| Ok(()));
    };
    act(&mut world);
    world.write(vec![Op::DeleteService(ServiceId(1))]);
    act(&mut world);
    world.now = world.now.after(29 * DAY);
    world.write(vec![Op::PutService(Box::new(service(2, &host(0))))]);
    act(&mut world);
    assert_eq!((world.orders.len(), world.site(&host(0)).unused_since), (1, None));
    world.write(vec![Op::DeleteService(ServiceId(2))]);
    act(&mut world);
    world.now = world.now.after(30 * DAY);
    act(&mut world);
    assert!(world.store.site(&host(0)).is_none());
}

#[test]
fn nothing_happens_before_the_user_has_chosen_an_authority() {
    let mut store = Store::default();
    store.apply(1, &Transaction::new(Time(1), vec![], vec![Op::PutService(Box::new(service(1, "a.b")))])).unwrap();
    let ops = follow_services(&store, Time(1));
    store.apply(2, &Transaction::new(Time(1), vec![], ops)).unwrap();
    assert!(due(&store, Time(1), &BTreeMap::new()).is_empty() && !needs_account(&store, Time(1)));
    let issuer = Issuer { url: "https://ca/dir".into(), ..Issuer::default() };
    let ops = configured(None, issuer, store.sites().map(|site| &**site), Time(1));
    store.apply(3, &Transaction::new(Time(1), vec![], ops)).unwrap();
    assert!(needs_account(&store, Time(1)));
    let failed = account_failed(store.issuer().unwrap(), &AuthorityError::Unavailable("no connection".into()), Time(1));
    store.apply(4, &Transaction::new(Time(1), vec![], vec![Op::PutIssuer(Box::new(failed))])).unwrap();
    assert!(!needs_account(&store, Time(1)) && needs_account(&store, Time(1).after(MINUTE)));
}

#[test]
fn new_settings_end_the_delay_but_not_the_limit_of_failures() {
    let mut world = World::new(1, 90 * DAY);
    for _ in 0..10 {
        world.act(&|_| Ok(()), &|_| Err("rejected".into()));
        let issuer = (**world.store.issuer().unwrap()).clone();
        let sites: Vec<Site> = world.store.sites().map(|site| (**site).clone()).collect();
        let ops = configured(Some(&issuer), issuer.clone(), sites.iter(), world.now);
        world.write(ops);
    }
    assert_eq!(world.orders.len(), 5);
    let issuer = (**world.store.issuer().unwrap()).clone();
    let other = Issuer { url: "https://other/dir".into(), ..issuer.clone() };
    let ops = configured(Some(&issuer), other, std::iter::empty(), world.now);
    let [Op::PutIssuer(new)] = &ops[..] else { panic!("{ops:?}") };
    assert!(new.account.is_empty(), "the other authority does not know the account");
    assert!(new.orders.is_empty() && new.doubtful_orders.is_empty(), "it has its own limits");
}
