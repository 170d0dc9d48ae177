//! The record of optional parts that a client has left out of a spec.

use serde::{Deserialize, Serialize};

/// One bit for each part that was left out; the API assigns them. It affects only how a spec is shown, so all values are equal,
/// and a release that drops the record loses no setting.
#[derive(Debug, Clone, Copy, Default, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OmittedParts(pub u16);

impl OmittedParts {
    /// True if nothing was left out, or if an earlier release stored the spec.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0 == 0
    }
}

impl PartialEq for OmittedParts {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
