//! The floating address and the address hook in the output of `entry`.

use std::time::Duration;

use skep_own_api::entry::{EntrySettings, EntryView};

use crate::app::{App, Failure};
use crate::output::print;

/// Pause between two queries, and their max number. Together they outlast a hook that does not answer.
const PAUSE: Duration = Duration::from_millis(200);
const QUERIES: u32 = 100;

/// Describes the settings that are in use.
pub(super) fn state(status: &EntryView) -> Vec<String> {
    let floating = status.floating_address.as_ref().zip(status.floating_node.as_ref());
    let floating = floating.map(|(addr, node)| format!("The floating address {addr} is on {node}."));
    let published = status.published_addresses.as_ref().filter(|all| !all.is_empty());
    floating.into_iter().chain(published.map(|all| format!("The address hook has accepted {}.", all.join(", ")))).collect()
}

/// Explains why visitors may not find a node that works.
pub(super) fn problem(status: &EntryView) -> Option<String> {
    match (&status.floating_address, &status.floating_node, status.address_hook_error.as_str()) {
        (Some(addr), None, _) if status.floating_error.is_empty() => {
            Some(format!("No node has the floating address {addr}: it needs one in its subnet that accepts visitors."))
        }
        (Some(addr), None, _) => Some(format!("No node has the floating address {addr}: {}.", status.floating_error)),
        (.., "") => None,
        (.., error) => Some(format!("The address hook has failed, and is called again: {error}")),
    }
}

/// Stores new settings, waits until they have taken effect, and prints the result. A floating address that no node takes is undone.
pub(super) async fn change(app: &App, request: &EntrySettings) -> Result<u8, Failure> {
    let former = super::call::<EntryView>(app, None).await?.floating_address;
    super::call::<EntryView>(app, Some(request)).await?;
    let mut why = None;
    for _ in 0..QUERIES {
        let status: EntryView = super::call(app, None).await?;
        why = problem(&status);
        if !status.address_hook_error.is_empty() || !status.floating_error.is_empty() {
            break;
        }
        if why.is_none() && status.published_addresses.as_ref().is_none_or(|all| !all.is_empty()) {
            let lines = state(&status);
            print(&if lines.is_empty() {
                "No floating address and no address hook are set.\n".to_owned()
            } else {
                lines.join("\n") + "\n"
            })?;
            return Ok(0);
        }
        tokio::time::sleep(PAUSE).await;
    }
    let why = why.unwrap_or_else(|| "The address hook has not been called, because no node accepts visitors.".to_owned());
    let status: EntryView = super::call(app, None).await?;
    if status.floating_node.is_some() || status.floating_address.is_none() || status.floating_address == former {
        return Err(Failure::new(format!("The setting is stored. {why}")));
    }
    let undo = EntrySettings { floating_address: Some(former.clone().unwrap_or_default()), ..EntrySettings::default() };
    super::call::<EntryView>(app, Some(&undo)).await?;
    let present = former.map_or_else(|| "It is not stored".to_owned(), |addr| format!("The setting is {addr} again"));
    Err(Failure::new(format!("{why} {present}.")))
}
