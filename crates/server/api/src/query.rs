//! Query parameters with a single value.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::str::FromStr;

use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequestParts, Query};
use axum::http::Uri;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

/// Query parameters as the fields of a struct. If a client repeats a parameter, its first value counts, as in Docker. Handlers that
/// accept several values of a parameter use [`Query`] with a list of pairs.
#[derive(Debug)]
pub(crate) struct QueryFields<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for QueryFields<T> {
    type Rejection = QueryRejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, QueryRejection> {
        let Query(fields) = Query::try_from_uri(&without_repetitions(&parts.uri))?;
        Ok(Self(fields))
    }
}

/// Removes all values of a parameter but the first.
fn without_repetitions(uri: &Uri) -> Uri {
    let mut names = BTreeSet::new();
    let pairs = uri.query().unwrap_or_default().split('&');
    let pairs: Vec<&str> = pairs.filter(|pair| names.insert(pair.split('=').next().unwrap_or_default())).collect();
    // A part of a valid query is valid.
    format!("/?{}", pairs.join("&")).parse().unwrap_or_else(|_| uri.clone())
}

/// Reads a parameter whose empty value counts as absent, as in Docker.
pub(crate) fn unless_empty<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(value: D) -> Result<Option<T>, D::Error> {
    let text = String::deserialize(value)?;
    if text.is_empty() { Ok(None) } else { text.parse().map(Some).map_err(serde::de::Error::custom) }
}

/// Parses a boolean query parameter the way Docker does.
pub(crate) fn truth(value: Option<&String>) -> bool {
    value.is_some_and(|v| !matches!(v.trim(), "" | "0" | "no" | "false" | "none" | "False" | "FALSE"))
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    #[derive(Debug, Deserialize)]
    struct Fields {
        all: Option<String>,
        #[serde(default, deserialize_with = "unless_empty")]
        limit: Option<i64>,
    }

    #[tokio::test]
    async fn the_first_value_of_a_parameter_counts() {
        let read = async |query: &str| {
            let (mut parts, ()) = Request::get(format!("/containers/json{query}")).body(()).expect("a request").into_parts();
            let fields = QueryFields::<Fields>::from_request_parts(&mut parts, &()).await;
            fields.map(|QueryFields(fields)| (fields.all, fields.limit)).map_err(|e| e.body_text())
        };
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(read("").await, Ok((None, None)));
        assert_eq!(read("?limit=").await, Ok((None, None)));
        assert_eq!(read("?all=0&limit=5&all=1&limit=x").await, Ok((text("0"), Some(5))));
        assert_eq!(read("?all=a%26b&other=1&other=2").await, Ok((text("a&b"), None)));
        assert!(read("?limit=x").await.is_err_and(|text| text.contains("invalid digit")));
    }
}
