//! The stored form of a published port's address. IPv4 addresses keep the form of the first release. IPv6 addresses are texts.

use std::net::IpAddr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Deserialize)]
#[serde(untagged)]
enum StoredAddress {
    Octets([u8; 4]),
    Text(String),
}

pub(super) fn serialize<S: Serializer>(address: &Option<IpAddr>, serializer: S) -> Result<S::Ok, S::Error> {
    match address {
        None => serializer.serialize_none(),
        Some(IpAddr::V4(address)) => Some(address).serialize(serializer),
        Some(IpAddr::V6(address)) => Some(address.to_string()).serialize(serializer),
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<IpAddr>, D::Error> {
    match Option::<StoredAddress>::deserialize(deserializer)? {
        None => Ok(None),
        Some(StoredAddress::Octets(octets)) => Ok(Some(octets.into())),
        Some(StoredAddress::Text(text)) => text.parse().map(Some).map_err(serde::de::Error::custom),
    }
}
