//! Acknowledged data survives a kill, a shutdown and a full disk. The journal and the store have
//! their own tests in `broker/tests`.

// Backups and restores.
mod backup;
// Backups at random moments under load, of a broker and of a cluster.
mod backup_load;
// Publishing faster than checkpoints are written.
mod checkpoints;
// Reclaiming disk space, automatically and with `qwer-q compact`.
mod compaction;
// Damaged files, and their repair.
mod damage;
// Damage to a message that some groups have acknowledged.
mod damage_after_ack;
// Delay keys and cancellations through kills, checkpoints, backups and repairs.
mod delay_keys;
// The filters of groups in stored data.
mod filters;
// The mark of the data format, and what the last release does with it.
mod format;
// Dead letters, startup and purges on a full disk.
mod full_disk;
// Lanes, priorities and limits in stored data.
mod flow_control;
// Dead letter handlers in stored data.
mod dead_letter_handlers;
// A named dead letter queue in stored data.
mod dead_letter_queues;
// Declared groups and tokens for one group in stored data.
mod groups;
// Unmatched messages that have no room as dead letters.
mod held_back;
// kill -9 at random moments under load.
mod kill;
// Messages that stay in the journal: large ones, and those published in bulk.
mod large;
// Many idempotency keys and delays in packed rows.
mod packed_rows;
// Fan-in sets and maximum delays through kills, backups and repairs.
mod parts;
// Power cuts under the same load, on a file system of its own.
mod power;
// Records of finished messages in stored data.
mod records;
// A repair keeps intact messages, and keeps authentication on.
mod repair;
// Repairs that lose due times or fan-in sets.
mod repair_delays;
// The offsets of streams after a repair.
mod repair_offsets;
// Schedules after kills, in a backup, and after a repair.
mod schedules;
// How much of a small disk messages can use, and what goes first when it is short.
mod small_disk;
// SIGTERM during recovery, on a full disk, and with clients that stay connected.
mod stops;
// Compatibility of stored data with released versions.
mod stored;

// Clients that generate load and check the results.
mod load;
// Runs that `cargo xtask crashes` makes longer.
mod run;

mod release {
    // Random flipped bits, and truncated or missing files.
    pub(crate) mod any_damage;
}

use qwerq_test_support as support;
