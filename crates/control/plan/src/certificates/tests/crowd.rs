//! Names that fail the check, beside names that pass it.

use super::*;

const SECOND: Duration = Duration::from_secs(1);
/// Sorts after all other names.
const CORRECT: &str = "zz.example.com";

fn no_address() -> Result<(), CheckError> {
    Err(CheckError::NoAddress("DNS has no address".into()))
}

fn rejected(why: &str) -> Result<(), AuthorityError> {
    Err(AuthorityError::Rejected(why.into()))
}

/// Returns the time that the correct name needs for its certificate if it is added `later` than the names of the world. Their steps take as
/// long as the time limits of the leader permit.
fn time_to_certificate(mut world: World, later: Duration, check: &Result<(), CheckError>) -> Duration {
    let added = world.now.after(later);
    let (mut running, mut ends) = (BTreeMap::new(), BTreeMap::new());
    while world.store.site(CORRECT).is_none_or(|site| site.certificate.is_none()) {
        assert!(world.now.since(added) < HOUR, "no certificate");
        if world.now == added {
            world.write(vec![Op::PutService(Box::new(service(9999, CORRECT)))]);
            world.follow();
        }
        for (name, step) in due(&world.store, world.now, &running) {
            let seconds = match step {
                _ if name == CORRECT => 1,
                Step::Check => 9,
                Step::Answer => 180,
                _ => 20,
            };
            ends.insert(name.clone(), world.now.after(seconds * SECOND));
            running.insert(name, step);
        }
        world.now = world.now.after(SECOND);
        for (name, step) in running.clone().into_iter().filter(|(name, _)| ends[name] <= world.now).collect::<Vec<_>>() {
            running.remove(&name);
            let (check, order) = if name == CORRECT { (Ok(()), Ok(())) } else { (check.clone(), rejected("NXDOMAIN")) };
            world.perform(&name, step, check, order);
        }
    }
    world.now.since(added)
}

#[test]
fn hundred_names_without_dns_delay_a_correct_one_by_less_than_a_minute() {
    let checks = [no_address(), Err(CheckError::NoNameServer("silent".into())), Err(CheckError::Misdirected("other".into()))];
    for (check, hook) in checks.iter().flat_map(|check| [(check, ""), (check, "http://hook")]) {
        for later in [0, 10, 45, 290] {
            let mut world = World::new(100, 90 * DAY);
            world.write(vec![Op::PutIssuer(Box::new(Issuer { dns_hook: Secret(hook.into()), ..world.issuer() }))]);
            let time = time_to_certificate(world, later * SECOND, check);
            assert!(time <= MINUTE, "{time:?} with {check:?}, hook {hook:?}, {later} s later");
        }
    }
}

#[test]
fn names_without_an_address_leave_orders_for_a_name_behind_a_router() {
    let mut world = World::new(20, 90 * DAY);
    world.pass(10 * MINUTE, MINUTE, &no_address(), &rejected("NXDOMAIN"));
    assert_eq!(world.orders.len(), limits::MAX_WITHOUT_ADDRESS);
    let waiting = world.store.sites().find(|site| site.failures == 0).unwrap();
    let expected = "DNS has no address | the order waits for the limit of orders for names that fail this check until 1970-01-01 01:01 UTC";
    assert_eq!(world.explain(&waiting.name), expected);
    world.write(vec![Op::PutService(Box::new(service(9999, CORRECT)))]);
    world.follow();
    for _ in 0..2 {
        world.perform(CORRECT, Step::Check, Err(CheckError::Misdirected("no answer".into())), Ok(()));
    }
    assert!(world.site(CORRECT).order.is_some());
}

#[test]
fn swarm_behind_a_router_gets_as_many_certificates_as_others() {
    let mut world = World::new(30, 90 * DAY);
    world.pass(2 * MINUTE, MINUTE, &Err(CheckError::Misdirected("no answer".into())), &Ok(()));
    assert_eq!(world.store.sites().filter(|site| site.certificate.is_some()).count(), MAX_ORDERS);
    let waiting = world.store.sites().find(|site| site.certificate.is_none()).unwrap();
    assert!(world.explain(&waiting.name).contains("waits for the limit of 20 orders per hour until 1970-01-01 01:01 UTC"));
}

#[test]
fn name_that_keeps_failing_is_ordered_once_a_day() {
    for (check, first_day) in [(no_address(), 5), (Ok(()), 7)] {
        let mut world = World::new(1, 90 * DAY);
        world.pass(DAY, 4 * MINUTE, &check, &rejected("no"));
        assert_eq!(world.orders.len(), first_day);
        world.pass(DAY, HOUR, &check, &rejected("no"));
        world.orders.clear();
        world.pass(10 * DAY, HOUR, &check, &rejected("no"));
        assert_eq!(world.orders.len(), 10);
    }
}

#[test]
fn reason_of_the_authority_is_shown_beside_that_of_the_check_with_its_whole_link() {
    let mut world = World::new(1, 90 * DAY);
    let reason = format!("{} visit https://ca/unpause?jwt={}", "paused ".repeat(40), "x".repeat(600));
    world.pass(2 * MINUTE, MINUTE, &no_address(), &rejected(&reason));
    assert_eq!(world.explain(&host(0)), format!("DNS has no address | an order was tried anyway: {reason}"));
    assert_eq!(shorten("see\u{1b}https://ca/long", 12), "see …");
    assert_eq!((shorten("äöüß", 3), shorten("äöü", 3)), ("äöü …".to_owned(), "äöü".to_owned()));
}

#[test]
fn last_order_of_the_hour_is_kept_for_a_certificate_that_expires() {
    let mut world = World::new(3, 90 * DAY);
    let (from, until, issuer) = (world.now, world.now.after(6 * DAY), world.issuer());
    world.now = world.now.after(5 * DAY + HOUR);
    let certificate = Some(SiteCertificate { file: FileId(1), from, until, issuer: issuer.url.clone() });
    let site = Site { certificate, ..world.site(&host(2)).clone() };
    let orders = vec![world.now; MAX_ORDERS - 1];
    world.write(vec![Op::PutSite(Box::new(site)), Op::PutIssuer(Box::new(Issuer { orders, ..issuer }))]);
    assert_eq!(due(&world.store, world.now, &BTreeMap::new()), [(host(2), Step::Check)]);
}
