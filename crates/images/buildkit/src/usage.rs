//! Lists and prunes the build cache (`docker buildx du`, `docker buildx prune`).

use skep_engine_api::{CacheFilter, CacheKind, CacheRecord};
use skep_types::Time;
use tonic::Status;

use crate::failure::{rejected, unsupported};
use crate::message::{PruneRequest, Timestamp, UsageRecord};

/// Conditions on records, in containerd's syntax: `type==regular,inuse==false`.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct UsageFilter(Vec<(String, Comparison, String)>);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Comparison {
    Equal,
    NotEqual,
    Contains,
}

/// Fields that clients can compare.
const FIELDS: [&str; 8] = ["id", "type", "description", "inuse", "shared", "private", "mutable", "immutable"];

impl UsageFilter {
    /// Parses the conditions of a request. All of them must match.
    pub(crate) fn parse(texts: &[String]) -> Result<Self, Status> {
        // Several texts would mean alternatives, which no client sends.
        let text = match texts {
            [] => "",
            [only] => only,
            _ => return Err(unsupported("more than one filter")),
        };
        let condition = |text: &str| {
            let found = [("==", Comparison::Equal), ("!=", Comparison::NotEqual), ("~=", Comparison::Contains)]
                .into_iter()
                .find_map(|(sign, comparison)| text.split_once(sign).map(|(field, value)| (field, comparison, value)));
            // A name alone means that the field is true.
            let (field, comparison, value) = found.unwrap_or((text, Comparison::Equal, "true"));
            if FIELDS.contains(&field) {
                Ok((field.to_owned(), comparison, value.trim_matches('"').to_owned()))
            } else {
                Err(rejected(format!("invalid filter {field:?}: use one of {}", FIELDS.join(", "))))
            }
        };
        text.split(',').filter(|t| !t.is_empty()).map(condition).collect::<Result<_, _>>().map(Self)
    }

    /// True if all records match.
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if the record matches.
    pub(crate) fn matches(&self, record: &CacheRecord) -> bool {
        self.0.iter().all(|(field, comparison, expected)| {
            let value = match field.as_str() {
                "id" => record.id.clone(),
                "type" => record.kind.as_str().to_owned(),
                "description" => record.description.clone(),
                "inuse" => record.in_use.to_string(),
                "shared" => record.shared.to_string(),
                "private" => (!record.shared).to_string(),
                "mutable" => is_mutable(record.kind).to_string(),
                _ => (!is_mutable(record.kind)).to_string(),
            };
            match comparison {
                Comparison::Equal => value == *expected,
                Comparison::NotEqual => value != *expected,
                Comparison::Contains => value.contains(expected),
            }
        })
    }
}

fn is_mutable(kind: CacheKind) -> bool {
    kind == CacheKind::Mount
}

/// Converts a record.
pub(crate) fn record(record: CacheRecord) -> UsageRecord {
    let time = |time: Time| Timestamp {
        seconds: time.unix_seconds(),
        nanos: i32::try_from(time.0.rem_euclid(1_000_000_000)).unwrap_or_default(),
    };
    UsageRecord {
        id: record.id,
        mutable: is_mutable(record.kind),
        in_use: record.in_use,
        size: i64::try_from(record.size).unwrap_or(i64::MAX),
        created_at: Some(time(record.created)),
        last_used_at: Some(time(record.used)),
        usage_count: i64::try_from(record.uses).unwrap_or(i64::MAX),
        description: record.description,
        record_type: record.kind.as_str().to_owned(),
        shared: record.shared,
    }
}

/// Returns the records to prune, or `None` if no record matches. `records` are all records of the cache.
pub(crate) fn prune(request: &PruneRequest, records: &[CacheRecord], now: Time) -> Result<Option<CacheFilter>, Status> {
    let filter = UsageFilter::parse(&request.filter)?;
    let mut prune = CacheFilter { all: request.all, ..CacheFilter::default() };
    if !filter.is_empty() {
        prune.ids = records.iter().filter(|r| filter.matches(r)).map(|r| r.id.clone()).collect();
        // An empty list would mean all records.
        if prune.ids.is_empty() {
            return Ok(None);
        }
    }
    if request.keep_duration > 0 {
        prune.unused_since = Some(Time(now.0.saturating_sub(request.keep_duration)));
    }
    let bytes = |given: i64| u64::try_from(given).unwrap_or_default();
    prune.keep_bytes = bytes(request.reserved_space);
    prune.max_used = bytes(request.max_used_space);
    prune.min_free = bytes(request.min_free_space);
    Ok(Some(prune))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records() -> Vec<CacheRecord> {
        vec![
            CacheRecord { id: "a1".to_owned(), description: "[1/2] RUN make".to_owned(), ..CacheRecord::default() },
            CacheRecord { id: "b2".to_owned(), kind: CacheKind::Mount, shared: true, ..CacheRecord::default() },
        ]
    }

    fn matching(text: &str) -> Vec<String> {
        let filter = UsageFilter::parse(&[text.to_owned()]).unwrap();
        records().into_iter().filter(|r| filter.matches(r)).map(|r| r.id).collect()
    }

    #[test]
    fn filters_select_records() {
        assert_eq!(matching(""), ["a1", "b2"]);
        assert_eq!(matching("type==regular"), ["a1"]);
        assert_eq!(matching("id~=b,shared"), ["b2"]);
        assert_eq!(matching("description~=make,mutable==true"), Vec::<String>::new());
        assert_eq!(matching("type!=regular"), ["b2"]);
        assert!(UsageFilter::parse(&["color==red".to_owned()]).unwrap_err().message().contains("color"));
    }

    #[test]
    fn pruning_with_a_filter_never_removes_everything() {
        let request = |filter: &str| PruneRequest { filter: vec![filter.to_owned()], ..PruneRequest::default() };
        assert_eq!(prune(&request("id==none"), &records(), Time(0)).unwrap(), None);
        assert_eq!(prune(&request("id~=a"), &records(), Time(0)).unwrap().unwrap().ids, ["a1"]);
        assert_eq!(prune(&request(""), &records(), Time(0)).unwrap(), Some(CacheFilter::default()));
    }

    #[test]
    fn all_limits_are_read() {
        let request = PruneRequest {
            keep_duration: 5,
            reserved_space: 100,
            max_used_space: 200,
            min_free_space: 300,
            all: true,
            ..PruneRequest::default()
        };
        let (unused_since, limits) =
            (Some(Time(95)), CacheFilter { keep_bytes: 100, max_used: 200, min_free: 300, ..CacheFilter::default() });
        assert_eq!(prune(&request, &[], Time(100)).unwrap(), Some(CacheFilter { all: true, unused_since, ..limits }));
    }
}
