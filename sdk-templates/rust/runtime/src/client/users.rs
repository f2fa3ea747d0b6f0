//! Tracks the apps and consumers that hold a client, so that an app can decide what ends with it.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::{Arc, MutexGuard};

use crate::client::Client;
use crate::sync::unpoisoned::Unpoisoned;

/// The apps and consumers of one client.
#[derive(Default)]
pub(crate) struct Users {
    /// Each running app holds a clone.
    apps: Arc<()>,
    /// The subscription number of each [`ConsumerHandle`].
    consumers: Unpoisoned<BTreeSet<u32>>,
}

impl Users {
    /// Counts an app as running until the result is dropped.
    pub(crate) fn register_app(&self) -> Arc<()> {
        Arc::clone(&self.apps)
    }

    pub(crate) fn has_running_app(&self) -> bool {
        Arc::strong_count(&self.apps) > 1
    }

    /// Locks the numbers of the subscriptions and responders that the program holds.
    pub(crate) fn consumers(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.consumers.lock()
    }
}

/// The client inside a subscription or a responder. The program cannot publish through it.
#[derive(Debug)]
pub(crate) struct ConsumerHandle {
    client: Client,
    subscription: u32,
}

impl ConsumerHandle {
    pub(crate) fn new(client: Client, subscription: u32) -> ConsumerHandle {
        client.users().consumers().insert(subscription);
        ConsumerHandle { client, subscription }
    }
}

impl Deref for ConsumerHandle {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Drop for ConsumerHandle {
    fn drop(&mut self) {
        self.client.users().consumers().remove(&self.subscription);
    }
}
