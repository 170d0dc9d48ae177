//! The swarm follows the authority: its waits, its advice and its limits.

use super::*;

impl World {
    fn succeed(&mut self, time: Duration, interval: Duration) {
        self.pass(time, interval, &Ok(()), &Ok(()));
    }

    fn configure(&mut self, new: Issuer) {
        self.write(configured(Some(&self.issuer()), new, self.store.sites().map(|site| &**site), self.now));
    }

    /// Returns the texts of alerts about certificates.
    fn alerts(&self) -> Vec<String> {
        let problems = crate::alerts::problems(&self.store, &Default::default(), self.now);
        problems.into_iter().map(|problem| problem.text).filter(|text| text.contains("certificate")).collect()
    }
}

#[test]
fn rate_limit_holds_one_name_whatever_users_request() {
    let mut world = World::new(1, 90 * DAY);
    world.pass(MINUTE, MINUTE, &Ok(()), &Err(AuthorityError::Postponed("too many".into(), 34 * HOUR)));
    world.configure(world.issuer());
    world.request_renewal(&host(0));
    world.write(vec![Op::PutService(Box::new(service(2, &host(1))))]);
    world.succeed(34 * HOUR - MINUTE, MINUTE);
    assert!(world.site(&host(0)).certificate.is_none() && world.site(&host(1)).certificate.is_some());
    world.succeed(MINUTE, MINUTE);
    assert!(world.site(&host(0)).certificate.is_some());
}

#[test]
fn maintenance_holds_all_names_until_another_authority_is_chosen() {
    let mut world = World::new(3, 90 * DAY);
    let paused = AuthorityError::Paused("maintenance".into(), 10 * MINUTE);
    world.pass(11 * MINUTE, MINUTE, &Ok(()), &Err(paused.clone()));
    assert_eq!(world.orders.iter().map(|(_, at)| at.unix_seconds()).collect::<Vec<_>>(), [1, 601]);
    assert_eq!(world.explain(&host(0)), "maintenance | the certificate authority has asked to wait until 1970-01-01 00:20 UTC");
    world.configure(Issuer { url: "https://other/dir".into(), ..world.issuer() });
    assert!(needs_account(&world.store, world.now));
    world.write(vec![Op::PutIssuer(Box::new(account_failed(&world.issuer(), &paused, world.now)))]);
    assert!(
        !needs_account(&world.store, world.now.after(9 * MINUTE)) && needs_account(&world.store, world.now.after(10 * MINUTE))
    );
}

#[test]
fn lost_account_is_replaced_at_once_and_then_once_an_hour() {
    let mut world = World::new(1, 90 * DAY);
    let lost = AuthorityError::AccountLost("not found".into());
    for wait in [Duration::ZERO, HOUR, HOUR] {
        world.pass(Duration::from_nanos(1), Duration::from_nanos(1), &Ok(()), &Err(lost.clone()));
        assert_eq!(needs_account(&world.store, world.now.after(wait / 2)), wait.is_zero());
        world.now = world.now.after(wait);
        assert!(needs_account(&world.store, world.now));
        world.write(vec![Op::PutIssuer(Box::new(account_created(&world.issuer(), Secret("new".into()))))]);
    }
    let (issuer, _) = refused(&world.issuer(), &Secret("key".into()), world.site(&host(0)), &lost, world.now);
    assert_eq!(&*issuer.account, "new", "a late error about the former account");
    world.succeed(MINUTE, MINUTE);
    assert!(world.site(&host(0)).certificate.is_some());
}

#[test]
fn renewal_follows_the_advice_but_never_waits_for_the_expiry() {
    let renewal_day = |advice| {
        let mut world = World::new(1, 90 * DAY);
        world.advice = advice;
        world.succeed(80 * DAY, 6 * HOUR);
        world.orders[1].1.since(world.orders[0].1).as_secs() / DAY.as_secs()
    };
    fn on_day(certificate: &SiteCertificate, day: u32) -> RenewalAdvice {
        let start = certificate.from.after(day * DAY);
        RenewalAdvice { window: Some((start, start.after(HOUR))), retry_after: None }
    }
    assert_eq!(renewal_day(|certificate| on_day(certificate, 40)), 40);
    assert_eq!(renewal_day(|certificate| on_day(certificate, 72)), 72);
    assert_eq!(renewal_day(|certificate| on_day(certificate, 200)), 75);
}

#[test]
fn revoked_certificate_is_replaced_within_half_a_day_but_not_without_end() {
    let mut world = World::new(1, 90 * DAY);
    world.succeed(DAY + HOUR, HOUR);
    world.advice = |_| RenewalAdvice { window: Some((Time(0), Time(1))), retry_after: Some(30 * DAY) };
    world.succeed(12 * HOUR, HOUR);
    assert_eq!(world.orders.len(), 1 + limits::MAX_ADVISED);
    let kept = advised(world.site(&host(0)), &Err(AuthorityError::Unavailable("down".into())), world.now);
    assert_eq!((kept.renewal_window.is_some(), kept.next_inquiry), (true, world.now.after(HOUR)));
}

#[test]
fn requested_renewals_stay_below_five_certificates_a_week() {
    let mut world = World::new(1, 90 * DAY);
    for _ in 0..7 {
        world.succeed(MINUTE, MINUTE);
        world.request_renewal(&host(0));
    }
    world.succeed(6 * DAY, HOUR);
    assert_eq!(world.orders.len(), 4);
    assert_eq!(world.explain(&host(0)), "the order waits for the limit of early renewals per week until 1970-01-08 00:01 UTC");
    assert!(world.alerts().is_empty(), "the certificate is valid for long");
    world.succeed(2 * DAY, HOUR);
    assert_eq!(world.orders.len(), 5);
    let mut short = World::new(1, 6 * HOUR);
    short.succeed(2 * DAY, 10 * MINUTE);
    assert!(short.orders.len() >= 11, "regular renewals are not limited: {}", short.orders.len());
}

#[test]
fn wildcard_serves_the_names_below_it_while_its_orders_succeed() {
    let (wildcard, preview) = ("*.example.com", host(0));
    let mut world = World::new(0, 90 * DAY);
    let names = [wildcard, &preview, "a.b.example.com"].into_iter().zip(1..);
    world.write(names.map(|(name, id)| Op::PutService(Box::new(service(id, name)))).collect());
    world.succeed(MINUTE, MINUTE);
    assert_eq!(world.orders.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(), [wildcard, "a.b.example.com"]);
    assert_eq!(managing_site(&world.store, &preview).unwrap().name, wildcard);
    assert_eq!(served(&world.store, &preview), world.site(wildcard).certificate.as_ref());
    world.pass(74 * DAY, DAY, &Ok(()), &Err(AuthorityError::Rejected("no".into())));
    assert!(world.store.site(&preview).is_none());
    world.now = world.now.after(2 * DAY);
    world.follow();
    assert_eq!(managing_site(&world.store, &preview).unwrap().name, preview);
    assert!(served(&world.store, &preview).is_some(), "until its own one arrives");
}

#[test]
fn alert_reports_each_cause_of_a_missed_renewal_until_it_succeeds() {
    let not_renewed = |why: &str| {
        [format!("service s1: the certificate for {} is not renewed and expires at 1970-04-01 00:00 UTC: {why}", host(0))]
    };
    let mut world = World::new(1, 90 * DAY);
    world.succeed(MINUTE, MINUTE);
    world.now = world.now.after(70 * DAY);
    assert!(world.alerts().is_empty(), "not tried yet");
    let issuer = world.issuer();
    let without_account = account_failed(&issuer, &AuthorityError::Rejected("no account".into()), world.now);
    world.write(vec![Op::PutIssuer(Box::new(without_account))]);
    assert_eq!(world.alerts(), not_renewed("no account"));
    world.write(vec![Op::PutIssuer(Box::new(issuer))]);
    world.now = world.now.after(6 * DAY);
    assert_eq!(world.alerts(), not_renewed("see skep entry ls"));
    world.pass(MINUTE, MINUTE, &Ok(()), &Err(AuthorityError::Unavailable("no connection".into())));
    assert_eq!(world.alerts(), not_renewed("no connection"));
    world.succeed(MINUTE, MINUTE);
    assert!(world.alerts().is_empty());
}

#[test]
fn own_wildcard_serves_the_names_that_have_no_certificate_yet() {
    let mut world = World::new(1, 90 * DAY);
    world.succeed(MINUTE, MINUTE);
    let mut wildcard = service(8, "*.example.com");
    wildcard.spec.labels.insert(hosts::CERTIFICATE.to_owned(), "own".to_owned());
    world.write([wildcard, service(9, "new.example.com")].map(|service| Op::PutService(Box::new(service))).into());
    world.succeed(MINUTE, MINUTE);
    assert_eq!(world.orders.len(), 1);
    assert_eq!(own_certificates(&world.store), [("*.example.com", "own"), ("new.example.com", "own")].into());
}
