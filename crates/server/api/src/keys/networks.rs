//! The networks of this host as a key sees them.

use async_trait::async_trait;
use skep_engine_api::Networks;
use skep_types::NodeId;
use skep_types::container::NetworkJoin;
use skep_types::dataplane::DataPlane;
use skep_types::host::LocalNetworkInfo;
use skep_types::netreport::NetworkReport;
use skep_types::object::Network;

use super::backend::not_for_keys;
use crate::ApiResult;

/// None of them belongs to a key.
pub(super) struct NoNetworks;

#[async_trait]
impl Networks for NoNetworks {
    async fn list(&self) -> Vec<LocalNetworkInfo> {
        Vec::new()
    }

    async fn overlays(&self) -> Vec<Network> {
        Vec::new()
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        None
    }

    async fn create(&self, _: LocalNetworkInfo) -> ApiResult<String> {
        not_for_keys()
    }

    async fn remove(&self, _: &str) -> ApiResult<()> {
        not_for_keys()
    }

    async fn connect(&self, _: &str, _: &str, _: NetworkJoin) -> ApiResult<()> {
        not_for_keys()
    }

    async fn disconnect(&self, _: &str, _: &str, _: bool) -> ApiResult<()> {
        not_for_keys()
    }

    async fn report(&self, _: bool, _: Vec<(NodeId, String)>) -> NetworkReport {
        NetworkReport::default()
    }
}
