//! Records which queues are the job types of a router. Contracts do not say so themselves.

use std::collections::BTreeMap;

/// Maps the queue of each job type to the full name of its service.
pub type Routers = BTreeMap<String, String>;
