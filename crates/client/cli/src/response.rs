//! Calls of `/skep/v1/…` with the types of `skep_own_api`.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::app::Failure;
use crate::client::{Client, ClientError};

/// Converts a response. `what` names it in the error.
///
/// # Errors
/// Fails if a field is missing or has another type.
pub fn typed<T: DeserializeOwned>(what: &str, response: Value) -> Result<T, Failure> {
    Ok(convert(what, response)?)
}

/// Returns `None` for a route that the daemon lacks, as Docker does. Any other failure remains one.
///
/// # Errors
/// That of `result`.
pub fn optional<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        result => result.map(Some),
    }
}

fn convert<T: DeserializeOwned>(what: &str, response: Value) -> Result<T, ClientError> {
    serde_json::from_value(response).map_err(|e| ClientError::Unexpected { what: what.to_owned(), cause: e.to_string() })
}

impl Client {
    /// Sends a GET request, and converts the response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] and [`typed`] do.
    pub async fn get_as<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        convert(path, self.call("GET", path, None).await?)
    }

    /// Sends a POST request, and converts the response.
    ///
    /// # Errors
    /// Fails as [`Client::call`] and [`typed`] do.
    pub async fn post_as<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, ClientError> {
        convert(path, self.call("POST", path, Some(&json!(body))).await?)
    }
}

#[cfg(test)]
mod tests {
    use skep_own_api::images::StoredImage;

    use super::*;

    #[test]
    fn further_fields_are_ignored_and_missing_ones_are_errors() {
        assert_eq!(typed("the image", json!({"ID": "a", "New": 1})), Ok(StoredImage { id: "a".to_owned() }));
        assert!(typed::<StoredImage>("the image", json!({})).unwrap_err().message.contains("missing field `ID`"));
    }
}
