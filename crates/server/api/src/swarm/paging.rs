//! The parameters `limit` and `after` of lists, which Docker does not have. Without them, a list is complete.

use std::str::FromStr;

use serde::Deserialize;

use crate::error::{ApiError, Handled};

/// A page of a list. One with fewer than `limit` rows is the last.
#[derive(Deserialize)]
pub(crate) struct PageQuery {
    limit: Option<String>,
    after: Option<String>,
}

impl PageQuery {
    /// Returns the max number of rows.
    pub(crate) fn limit(&self) -> Handled<usize> {
        let Some(text) = &self.limit else { return Ok(usize::MAX) };
        let limit = text.parse().ok().filter(|limit| *limit > 0);
        limit.ok_or_else(|| ApiError::invalid(format!("invalid limit {text:?}: must be a number from 1")))
    }

    /// Returns the ID of the last row of the previous page. Its object may have been removed since.
    pub(crate) fn after<Id: FromStr>(&self) -> Handled<Option<Id>> {
        let Some(text) = self.after.as_ref().filter(|text| !text.is_empty()) else { return Ok(None) };
        let invalid =
            |_| ApiError::invalid(format!("invalid after {text:?}: must be the full ID of the last row of the previous page"));
        text.parse().map(Some).map_err(invalid)
    }
}
