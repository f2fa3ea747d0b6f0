//! Finds a broker that becomes ready while a round of attempts waits for a silent address.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::{Link, Unconnected, connect, connect_to};
use crate::shared::Shared;

/// The delay before each probe of an address. Most rounds end before the first one.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Like [`connect`], but also dials each address on its own while the round lasts.
pub(super) async fn connect_with_probes(
    shared: &Arc<Shared>,
    leader: &str,
) -> Result<Link, Unconnected> {
    let seeds = shared.settings.addresses.0.iter().map(String::as_str);
    let known: BTreeSet<&str> = seeds.chain([leader]).collect();
    let mut probes = JoinSet::new();
    if known.len() > 1 {
        for address in known {
            probes.spawn(probe(Arc::clone(shared), address.to_owned()));
        }
    }

    let mut round = std::pin::pin!(connect(shared, Some(leader)));
    loop {
        tokio::select! {
            biased;
            outcome = &mut round => return outcome,
            Some(probed) = probes.join_next() => {
                if let Ok(Some(link)) = probed {
                    return Ok(link);
                }
            }
        }
    }
}

/// Dials until the address accepts. Returns `None` after a refusal.
async fn probe(shared: Arc<Shared>, address: String) -> Option<Link> {
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        match connect_to(&shared, &address, shared.settings.connect_timeout).await {
            Ok(link) => return Some(link),
            Err(error) if error.is_refusal() => return None,
            Err(_) => {}
        }
    }
}
