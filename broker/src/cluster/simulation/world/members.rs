//! Random changes of the membership.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Finish, World};
use crate::cluster::membership::voters;
use crate::cluster::simulation::node::address;
use crate::cluster::simulation::runtime::{self, WORLD, dice, spawn_on};

impl World {
    /// Adds a node, removes one, or both.
    pub(super) fn change_members(&mut self) {
        if self.changing.load(Ordering::Relaxed) || self.is_weakened() {
            return;
        }
        let Some(leader) =
            self.nodes.iter().find(|node| node.shown().serving.is_some()).map(|node| node.id)
        else {
            return;
        };

        let Some(end) = self.net.end(leader) else { return };
        let voters = voters::unsettled(&end.raft)
            .unwrap_or_else(|| self.voters(leader).into_iter().collect());
        let shrinks = voters.len() > 3 && dice(|rng| rng.percent(50));
        let grows = voters.len() < 5 && !shrinks;
        let leaves = (shrinks || dice(|rng| rng.percent(50))).then(|| {
            let others: Vec<u64> = voters.iter().copied().filter(|id| *id != leader).collect();
            others[dice(|rng| rng.below(others.len()))]
        });
        let joins = grows.then(|| {
            let id = self.next_node;
            self.next_node += 1;
            let mut node = self.make(id);
            node.start();
            self.nodes.push(node);
            id
        });
        let leaves = leaves.filter(|_| voters.len() > 3 || joins.is_some());
        self.ledger.note(
            WORLD,
            format!("changes the members at node {leader}: {joins:?} joins, {leaves:?} leaves"),
        );
        self.changing.store(true, Ordering::Relaxed);
        let ledger = self.ledger.clone();
        let removed = Arc::clone(&self.removed);
        let done = Finish(Arc::clone(&self.changing));
        spawn_on(leader, async move {
            // Clears `changing` however the task ends.
            let _done = done;
            if let Some(id) = joins {
                let added = end.raft.add_learner(id, address(id), false).await.is_ok();
                runtime::sleep(Duration::from_millis(300)).await;
                if !added || voters::add(&end.raft, id).await.is_err() {
                    return;
                }
                ledger.note(id, "votes now");
                ledger.count(|covered| &mut covered.joined);
            }
            if let Some(id) = leaves
                && voters::remove(&end.raft, id).await.is_ok()
            {
                ledger.note(id, "was removed");
                ledger.count(|covered| &mut covered.left);
                removed.lock().unwrap().insert(id);
            }
        });
    }

    /// Shuts down removed nodes, as an operator would.
    pub(super) fn stop_removed_nodes(&mut self) {
        let removed = std::mem::take(&mut *self.removed.lock().unwrap());
        self.nodes.retain_mut(|node| {
            let stays = !removed.contains(&node.id);
            if !stays {
                self.ledger.note(node.id, "is let go");
                node.crash(false);
            }
            stays
        });
    }
}
