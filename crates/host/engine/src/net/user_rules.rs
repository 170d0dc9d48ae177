//! Keeps the administrator's rules in `SKEP-USER` over a reboot or a reload of the firewall, which would otherwise open the ports that they close.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use skep_host_api::net::NetHost;
use skep_netplan::nft::Family;

use super::NetError;
use super::core::Core;
use crate::files::{read_json, write_json};

/// The administrator's table of one family, with its file.
pub(super) struct UserRules {
    host: Arc<dyn NetHost>,
    family: Family,
    file: PathBuf,
}

impl Core {
    /// Returns the tables. They are saved without the lock.
    pub(super) fn user_rules(&self) -> [UserRules; 2] {
        [(Family::Ip, "user-rules.json"), (Family::Ip6, "user-rules6.json")].map(|(family, name)| UserRules {
            host: Arc::clone(&self.host),
            family,
            file: self.store.path(name),
        })
    }

    /// Restores missing tables. Must precede their creation by the plan, because an empty table means that the rules were removed.
    pub(super) fn restore_user_rules(&self) {
        self.user_rules().iter().for_each(UserRules::restore);
    }
}

impl UserRules {
    fn saved(&self) -> String {
        read_json(&self.file).unwrap_or_default()
    }

    /// Saves the rules if they have changed.
    pub(super) fn save(&self) -> Result<(), NetError> {
        match self.host.user_rules(self.family)? {
            Some(script) if script != self.saved() => {
                write_json(&self.file, &script, true).map_err(|e| NetError::host("write", self.file.display().to_string(), e))
            }
            _ => Ok(()),
        }
    }

    fn restore(&self) {
        let script = self.saved();
        if !script.is_empty()
            && let Err(error) = self.host.restore_user_rules(self.family, &script)
        {
            // The empty table would replace the only copy.
            let aside = self.file.with_extension("failed");
            let _ = fs::write(&aside, script);
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "network: the rules in SKEP-USER are missing. Load them with nft -f {}",
                aside.display()
            );
        }
    }
}
