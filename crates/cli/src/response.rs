//! Reads responses of `/skep/v1/…` as the types of `skep_own_api`.

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::app::Failure;

/// Converts a response. `what` names it in the error.
///
/// # Errors
/// Fails if a field is missing or has another type.
pub fn typed<T: DeserializeOwned>(what: &str, response: Value) -> Result<T, Failure> {
    serde_json::from_value(response).map_err(|error| {
        let next = "compare the releases of client and daemon with `skep version`";
        Failure::new(format!("read {what}: unexpected response of the daemon: {error}: {next}"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_own_api::images::StoredImage;

    use super::*;

    #[test]
    fn further_fields_are_ignored_and_missing_ones_are_errors() {
        assert_eq!(typed("the image", json!({"ID": "a", "New": 1})), Ok(StoredImage { id: "a".to_owned() }));
        assert!(typed::<StoredImage>("the image", json!({})).unwrap_err().message.contains("missing field `ID`"));
    }
}
