//! Reads requests as the types of `skep_own_api`, by the rules of Docker's calls: the case of a name does not matter, null counts as absent,
//! and errors name the field.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};
use serde_json::{Error, Value};

use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::fields::{JsonFields, kind, unreadable};
use crate::schema::UNKNOWN;

/// Converts a body. The type must not use `#[serde(flatten)]`, which hides the names of its fields.
pub(crate) fn typed<T: DeserializeOwned>(body: JsonBody) -> Handled<T> {
    T::deserialize(Field { value: body.into_value(), path: String::new() }).map_err(|e| ApiError::invalid(e.to_string()))
}

/// A value with its place in the body.
struct Field {
    value: Value,
    path: String,
}

impl IntoDeserializer<'_, Error> for Field {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Field {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let what = kind(&self.value);
        self.value.deserialize_any(visitor).map_err(|e| Error::custom(unreadable(what, &self.path, &e)))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Value::Array(items) = self.value else { return self.deserialize_any(visitor) };
        visitor.visit_seq(SeqDeserializer::new(items.into_iter().map(|value| Self { value, path: self.path.clone() })))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let mut fields = JsonFields::at(self.value, &UNKNOWN, &self.path).map_err(|e| Error::custom(&e.0.message))?;
        let read = |name: &&str| Some(((*name).to_owned(), Self { value: fields.raw(name)?, path: fields.full(name) }));
        let known: Vec<_> = names.iter().filter_map(read).collect();
        // The type decides whether it ignores these or refuses them.
        let unknown = fields.into_remaining().into_iter().map(|(name, value)| (name, Self { value, path: self.path.clone() }));
        visitor.visit_map(MapDeserializer::new(known.into_iter().chain(unknown).filter(|(_, field)| !field.value.is_null())))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct tuple tuple_struct map
        enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_own_api::backups::BackupBody;
    use skep_own_api::plan::StackBody;

    use super::*;

    #[test]
    fn names_have_any_case_and_errors_name_the_field() {
        let read = |body: Value| typed::<BackupBody>(body.into()).map(|body| json!(body)).map_err(|e| e.0.message.clone());
        assert_eq!(read(Value::Null), Ok(json!({})));
        assert_eq!(read(json!({"target": "/b", "Key": null, "New": 1})), Ok(json!({"Target": "/b"})));
        let nested = read(json!({"s3": {"id": "a"}, "Backups": [{"size": 1}]})).unwrap();
        assert_eq!(json!([nested["S3"]["ID"], nested["Backups"][0]["Size"]]), json!(["a", 1]));
        for (body, error) in [
            (json!([]), "the body must be an object, not an array"),
            (json!({"S3": {"ID": 7}}), "cannot read a number as S3.ID: invalid type: integer `7`, expected a string"),
            (json!({"Key": "a", "key": "b"}), "the field key is given twice, in upper and lower case"),
        ] {
            assert_eq!(read(body), Err(format!("invalid JSON: {error}")));
        }
    }

    #[test]
    fn unknown_field_of_a_deploy_is_refused() {
        let error = |body: Value| typed::<StackBody>(body.into()).err().map(|e| e.0.message.clone());
        assert_eq!(error(json!({"networks": [], "Typo": null})), None);
        assert!(error(json!({"Networks": [], "Typo": 1})).is_some_and(|text| text.starts_with("unknown field `Typo`")));
    }
}
