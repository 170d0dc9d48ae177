//! The graph by which a client hands the result of one build to another.
//!
//! Clients return it unchanged, so a name is sufficient: a source with the ID of the build, and a final operation that refers
//! to it.

use std::collections::BTreeMap;

use prost::Message;
use sha2::{Digest, Sha256};

use crate::message::{Definition, Empty, GraphOperation, Input, SourceOperation};
use crate::options::BUILD_SCHEME;

/// Returns the graph for the result of a build.
pub(crate) fn of_build(id: &str) -> Definition {
    let source = GraphOperation {
        source: Some(SourceOperation { identifier: format!("{BUILD_SCHEME}{id}"), ..SourceOperation::default() }),
        ..GraphOperation::default()
    };
    let source = source.encode_to_vec();
    let last = GraphOperation { inputs: vec![Input { digest: digest(&source), index: 0 }], ..GraphOperation::default() }
        .encode_to_vec();
    let metadata = BTreeMap::from([(digest(&source), Empty {}), (digest(&last), Empty {})]);
    Definition { operations: vec![source, last], metadata }
}

/// Returns the digest by which a graph refers to an operation.
pub(crate) fn digest(data: &[u8]) -> String {
    let hex = hex::encode(Sha256::digest(data));
    format!("sha256:{hex}")
}
