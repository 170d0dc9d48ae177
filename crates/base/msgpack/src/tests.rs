//! Round trips through the encoding, and rejection of invalid input.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;

use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use super::*;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Nothing;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Wrapped(u64);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Kind {
    Plain,
    One(i64),
    Two(u8, String),
    Named { at: IpAddr, more: Vec<Kind> },
}

/// One field for each type of serde's data model that occurs in messages.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct All {
    nothing: Nothing,
    unit: (),
    yes: bool,
    wrapped: Wrapped,
    small: i8,
    large: i64,
    share: f64,
    letter: char,
    text: String,
    maybe: Option<Box<All>>,
    list: Vec<u32>,
    pairs: BTreeMap<String, (u16, Option<bool>)>,
    kinds: Vec<Kind>,
    digest: [u8; 4],
}

fn kind() -> impl Strategy<Value = Kind> {
    let leaf = prop_oneof![
        Just(Kind::Plain),
        any::<i64>().prop_map(Kind::One),
        any::<(u8, String)>().prop_map(|(n, s)| Kind::Two(n, s)),
    ];
    leaf.prop_recursive(3, 8, 3, |inner| {
        let more = prop::collection::vec(inner, 0..3);
        (any::<IpAddr>(), more).prop_map(|(at, more)| Kind::Named { at, more })
    })
}

fn all() -> impl Strategy<Value = All> {
    let numbers = any::<(bool, u64, i8, i64, u16, char, [u8; 4])>();
    // Lengths around the limits at which the encoding changes.
    let text = prop_oneof![".{0,40}", "a{250,260}", "a{65530,65540}"];
    let list = prop_oneof![prop::collection::vec(any::<u32>(), 0..20), prop::collection::vec(any::<u32>(), 65_530..65_540)];
    let pairs = prop::collection::btree_map(any::<String>(), any::<(u16, Option<bool>)>(), 0..20);
    let one = (numbers, text, list, pairs, prop::collection::vec(kind(), 0..4)).prop_map(|(n, text, list, pairs, kinds)| All {
        nothing: Nothing,
        unit: (),
        yes: n.0,
        wrapped: Wrapped(n.1),
        small: n.2,
        large: n.3,
        share: f64::from(n.4) / 3.0,
        letter: n.5,
        text,
        maybe: None,
        list,
        pairs,
        kinds,
        digest: n.6,
    });
    let one = one.boxed();
    (one.clone(), prop::option::of(one)).prop_map(|(one, inner)| All { maybe: inner.map(Box::new), ..one })
}

fn refused<T: serde::de::DeserializeOwned + Debug>(bytes: &[u8], why: &str) {
    let said = from_slice::<T>(bytes).unwrap_err().to_string();
    assert!(said.contains(why), "{said}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
fn values_round_trip(value in all()) {
        let bytes = to_vec(&value).unwrap();
        prop_assert_eq!(&from_slice::<All>(&bytes).unwrap(), &value);
        prop_assert_eq!(&from_read::<All>(&*bytes).unwrap(), &value);
        // An older release ignores fields that it does not know.
        prop_assert!(from_slice::<BTreeMap<String, serde::de::IgnoredAny>>(&bytes).unwrap().len() == 14);
    }

    #[test]
fn random_and_truncated_input_causes_no_panic(noise in prop::collection::vec(any::<u8>(), 0..64), value in kind()) {
        let _ = from_slice::<All>(&noise);
        let _ = from_slice::<Kind>(&noise);
        let _ = from_slice::<serde::de::IgnoredAny>(&noise);
        let bytes = to_vec(&value).unwrap();
        for n in 0..bytes.len() {
            prop_assert!(from_slice::<Kind>(&bytes[..n]).is_err());
        }
    }
}

#[test]
fn unknown_fields_are_ignored() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Older {
        large: i64,
        #[serde(default)]
        gone: Option<String>,
    }
    let newer = BTreeMap::from([("large", 7), ("unheard", 8)]);
    assert_eq!(from_slice::<Older>(&to_vec(&newer).unwrap()).unwrap(), Older { large: 7, gone: None });
}

#[test]
fn errors_describe_the_problem() {
    refused::<u8>(&to_vec(&256).unwrap(), "256");
    refused::<String>(&to_vec(&7).unwrap(), "integer `7`, expected a string");
    refused::<Kind>(&to_vec("Unheard").unwrap(), "unknown variant `Unheard`");
    refused::<Kind>(&to_vec("One").unwrap(), "One has no content");
    refused::<(u8, u8)>(&to_vec(&[1, 2, 3]).unwrap(), "1 more elements");
    refused::<String>(&[0xd9, 9, b'a'], "unexpected end of input");
    refused::<String>(&[0xa1, 0xff], "invalid UTF-8");
    refused::<Kind>(&[0xc1], "0xc1");
}

#[test]
fn wrong_lengths_allocate_no_memory() {
    refused::<Vec<u64>>(&[0xdd, 0xff, 0xff, 0xff, 0xff], "unexpected end of input");
    refused::<serde::de::IgnoredAny>(&[0xdd, 0xff, 0xff, 0xff, 0xff], "unexpected end of input");
    #[derive(Debug, Deserialize)]
    struct Nested(#[expect(dead_code, reason = "only read")] Vec<Nested>);
    refused::<Nested>(&[0x91; 100_000], "nested too deeply");
}
