//! Tests of the calendar: daylight saving, rare dates and seeded properties.

#![allow(clippy::unwrap_used)]
use proptest::prelude::*;
use skep_units::date;

use super::*;

const MINUTE: i64 = 60;
const HOUR: i64 = 3600;

fn at(text: &str) -> Time {
    Time(i64::try_from(date::parse(text).unwrap()).unwrap())
}

/// A zone with the offset `hours` and one change.
fn zone(hours: f64, change: &str, after: f64) -> Vec<OffsetChange> {
    let seconds = |hours: f64| (hours * 3600.0) as i32;
    vec![OffsetChange { at: at("2026-01-01"), offset: seconds(hours) }, OffsetChange { at: at(change), offset: seconds(after) }]
}

fn short(time: Time) -> String {
    time.rfc3339()[..16].replace('T', " ")
}

/// Returns all due times in a period, searched forwards.
fn due(text: &str, zone: &[OffsetChange], from: &str, until: &str) -> Vec<String> {
    let calendar = Calendar::parse(text, "job").unwrap_or_else(|e| panic!("{text}: {e}"));
    let mut found = Vec::new();
    let mut now = Time(at(from).0 - 1);
    while let Some(next) = calendar.next(zone, now).filter(|next| *next < at(until)) {
        assert_eq!(calendar.latest(zone, next), Some(next), "{text} at {}", next.rfc3339());
        assert_eq!(calendar.latest(zone, Time(next.0 + 1_000_000_000)), Some(next), "{text} at {}", next.rfc3339());
        found.push(short(next));
        now = next;
    }
    found
}

/// Scenarios C2 to C6.
#[test]
fn jobs_run_once_when_the_clock_changes() {
    let berlin_spring = zone(1.0, "2027-03-28T01:00:00Z", 2.0);
    assert_eq!(due("30 2 * * *", &berlin_spring, "2027-03-27T12:00:00Z", "2027-03-29"), ["2027-03-28 01:00"]);
    let berlin_autumn = zone(2.0, "2026-10-25T01:00:00Z", 1.0);
    assert_eq!(due("30 2 * * *", &berlin_autumn, "2026-10-24T12:00:00Z", "2026-10-26"), ["2026-10-25 00:30"]);
    assert_eq!(
        due("*/30 * * * *", &berlin_autumn, "2026-10-25T00:00:00Z", "2026-10-25T02:00:00Z"),
        ["2026-10-25 00:00", "2026-10-25 00:30", "2026-10-25 01:00", "2026-10-25 01:30"]
    );
    let new_york = zone(-5.0, "2027-03-14T07:00:00Z", -4.0);
    assert_eq!(due("0 2 * * *", &new_york, "2027-03-14", "2027-03-15"), ["2027-03-14 07:00"]);
    let lord_howe = zone(10.5, "2026-10-03T15:30:00Z", 11.0);
    assert_eq!(due("15 2 * * *", &lord_howe, "2026-10-03", "2026-10-04"), ["2026-10-03 15:30"]);
}

/// Scenario C17, and other combinations of days.
#[test]
fn either_day_field_is_enough() {
    let days = |text| due(text, &[], "2026-11-01", "2026-12-01").iter().map(|d| d[8..10].to_owned()).collect::<Vec<_>>();
    assert_eq!(days("0 0 13 * 5"), ["06", "13", "20", "27"]);
    assert_eq!(days("0 0 13 * *"), ["13"]);
    assert_eq!(days("0 0 * * sat-sun"), ["01", "07", "08", "14", "15", "21", "22", "28", "29"]);
    assert_eq!(days("0 0 * * 7"), days("@weekly"));
    assert_eq!(days("0 0 */10 * mon"), [] as [&str; 0], "both must match if one begins with *");
    assert_eq!(days("0 0 1,15 Nov *"), ["01", "15"]);
}

#[test]
fn expressions_are_read_like_a_crontab() {
    let times = |text| due(text, &[], "2026-11-02", "2026-11-03").iter().map(|d| d[11..].to_owned()).collect::<Vec<_>>();
    assert_eq!(times("0 3 * * *"), ["03:00"]);
    assert_eq!(times("5-10/5,50 4/10 * * mon"), ["04:05", "04:10", "04:50", "14:05", "14:10", "14:50"]);
    assert_eq!(times("every 8h"), ["00:00", "08:00", "16:00"]);
    assert_eq!(times("@every 12h"), times("0 */12 * * *"));
    assert_eq!(times("@hourly").len(), 24);
    assert_eq!(due("0 0 29 2 *", &[], "2026-01-01", "2033-01-01"), ["2028-02-29 00:00", "2032-02-29 00:00"]);
    assert_eq!(due("0 0 29 2 */7", &[], "2026-01-01", "2080-01-01"), ["2032-02-29 00:00", "2060-02-29 00:00"]);
}

#[test]
fn forms_of_other_schedulers_have_their_meaning() {
    let week = |text| due(text, &[], "2026-12-26", "2027-01-02");
    for (text, same) in [
        ("0 3 * * ?", "0 3 * * *"),
        ("0 3 ? * mon", "0 3 * * mon"),
        ("*/60 * * * *", "0 * * * *"),
        ("0 */24 * * *", "0 0 * * *"),
        ("*/24 3 * * *", "0,24,48 3 * * *"),
        ("0 3 * * 5/2", "0 3 * * fri"),
        ("0 3 * * 7/2", "0 3 * * sun"),
        ("0 3 * * 5-7/2", "0 3 * * fri,sun"),
    ] {
        assert_eq!(week(text), week(same), "{text}");
    }
    assert_eq!(week("0 3 1-31/2 * 1")[..2], ["2026-12-27 03:00", "2026-12-28 03:00"]);
}

#[test]
fn zone_within_the_times_is_rejected_with_its_label() {
    let error = |text| Calendar::of_label("a", "a.zone", text, "job").unwrap_err();
    for text in ["CRON_TZ=Asia/Tokyo 0 3 * * *", "TZ=Asia/Tokyo 0 0 3 * * ?"] {
        let advice = "the time zone has a label of its own: set a=\"0 3 * * *\" and a.zone=Asia/Tokyo";
        assert_eq!(error(text), format!("label a={text}: {advice}"));
    }
    assert!(error("TZ=Asia/Tokyo").ends_with("set a.zone=Asia/Tokyo"));
}

#[test]
fn hash_is_fixed_for_each_name() {
    let first = |text: &str, name: &str| Calendar::parse(text, name).unwrap().next(&[], at("2026-11-01")).unwrap();
    assert_eq!(first("H H * * *", "a"), first("H H * * *", "a"));
    let hours: std::collections::BTreeSet<i64> =
        (0..50).map(|n| first("H H * * *", &format!("job{n}")).0 / 1_000_000_000 / HOUR % 24).collect();
    assert!(hours.len() > 15, "{hours:?}");
    let quarters = due("H/15 * * * *", &[], "2026-11-01", "2026-11-01T02:00:00Z");
    assert_eq!(quarters.len(), 8);
    let early = first("H(0-4) 3 * * *", "b").0 / 1_000_000_000 / MINUTE % 60;
    assert!((0..5).contains(&early), "{early}");
}

/// Scenario C16, and other mistakes.
#[test]
fn invalid_expressions_are_rejected_by_part() {
    for (text, part) in [
        ("0 0 30 2 *", "this date never occurs"),
        ("0 0 31 4,6,9,11 *", "this date never occurs"),
        ("61 * * * *", "invalid minute 61"),
        ("* 24 * * *", "invalid hour 24: must be between 0 and 23"),
        ("* * 0 * *", "invalid day of the month 0"),
        ("* * L * *", "invalid day of the month L"),
        ("* * * foo *", "invalid month foo"),
        ("* * * * 8", "invalid day of the week 8"),
        ("5-1 * * * *", "the first value is above the last one"),
        ("*/0 * * * *", "the step must be between 1 and 60"),
        ("*/90 * * * *", "the step must be between 1 and 60"),
        ("+5 * * * *", "invalid minute +5"),
        ("H(0-70) * * * *", "invalid minute 70"),
        ("Hx * * * *", "use H or H(0-5)"),
        (", * * * *", "invalid minute"),
        ("0 3 * *", "five fields are needed"),
        ("0 0 3 * * *", "write \"0 3 * * *\""),
        ("0/10 * * * * *", "write \"every 10s\""),
        ("0,10 * * * * *", "use an interval"),
        ("", "not 0"),
        ("@reboot", "unknown name @reboot"),
        ("every day", "invalid interval \"day\""),
        ("every 1s", "at least 5 seconds"),
    ] {
        let error = Calendar::parse(text, "job").expect_err(text);
        assert!(error.contains(part), "{text}: {error}");
    }
}

/// Finds the due times of a fixed hour minute by minute: the clock is read, and never put back.
fn reference(fields: &Fields, zone: &[OffsetChange], from: i64, minutes: i64) -> Vec<i64> {
    let shown = |at: i64| (at + i64::from(offset_at(zone, time(at)))).div_euclid(MINUTE);
    let is_due = |minute: i64| fields.first(minute * MINUTE, minute * MINUTE).is_some();
    let mut latest = (0..3000).map(|m| shown(from - m * MINUTE)).max().unwrap();
    let mut found = Vec::new();
    for at in (1..=minutes).map(|m| from + m * MINUTE) {
        let now = shown(at);
        let due = if fields.follows_actual_clock() { is_due(now) } else { (latest + 1..=now).any(is_due) };
        latest = latest.max(now);
        found.extend(due.then_some(at));
    }
    found
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Zones that change up to twice a day, forwards and backwards.
    #[test]
    fn search_agrees_with_reading_the_clock(
        minute in 0..60_i64, hour in 0..24_i64, step in 1..6_i64,
        changes in prop::collection::vec((1..40_i64, -4..4_i32), 0..4),
    ) {
        let begin = at("2027-01-10").unix_seconds();
        let mut now = begin - 5 * HOUR;
        let mut zone = vec![OffsetChange { at: time(begin - 100 * HOUR), offset: 0 }];
        for (hours, offset) in changes {
            now += hours * HOUR;
            zone.push(OffsetChange { at: time(now), offset: offset * 1800 });
        }
        for text in [format!("{minute} {hour} * * *"), format!("{minute} */{step} * * *"), format!("*/{} {hour}-23/{step} * * *", step * 10)] {
            let calendar = Calendar::parse(&text, "job").unwrap();
            let Kind::Fields(fields) = &calendar.0 else { panic!("{text}") };
            let expected = reference(fields, &zone, begin, 48 * 60);
            let mut found = Vec::new();
            let mut last = time(begin);
            while let Some(next) = calendar.next(&zone, last).filter(|next| next.unix_seconds() <= begin + 48 * HOUR) {
                found.push(next.unix_seconds());
                prop_assert_eq!(calendar.latest(&zone, next), Some(next));
                prop_assert!(calendar.latest(&zone, Time(next.0 - 1)) < Some(next));
                last = next;
            }
            prop_assert_eq!(found, expected, "{} in {:?}", text, zone);
        }
    }

    #[test]
    fn any_text_is_read_without_panic(text in "\\PC{0,32}", fields in "[0-9*?/,H()a-z -]{0,24}") {
        let _ = (Calendar::parse(&text, "job"), Calendar::parse(&fields, "job"));
    }
}
