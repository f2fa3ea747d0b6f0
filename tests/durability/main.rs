//! What was acknowledged is there after a kill, a stop, or a full disk. The journal and the store
//! have tests of their own in `broker/tests`.

// Any bit that flips, any file that is cut short or gone.
mod any_damage;
// Backups and restores.
mod backup;
// Backups at random moments under load, of a broker and of a cluster.
mod backup_load;
// Publishing faster than checkpoints are written.
mod checkpoints;
// The disk comes back: by itself, and by `qwer-q compact`.
mod compaction;
// Damaged files, and what the doctor makes of them.
mod damage;
// Damage to a message that some groups have acknowledged.
mod damage_after_ack;
// Delay keys and cancels through kills, checkpoints, backups and repairs.
mod delay_keys;
// The filters of groups in stored data, and format 5.
mod filters;
// Dead letters, starts and purges on a disk that is full.
mod full_disk;
// Lanes, priorities and limits in stored data, and format 4.
mod flow_control;
// A named dead letter queue in stored data, and format 8.
mod dead_letter_queues;
// Declared groups and tokens for one group in stored data, and format 6.
mod groups;
// kill -9 at random moments under load.
mod kill;
// Large messages, which stay in the journal.
mod large;
// Many idempotency keys and delays, and their migration to format 10.
mod packed_rows;
// Sets of parts and latest times through kills, backups and repairs.
mod parts;
// Power cuts under the same load, on a file system of its own.
mod power;
// Records of finished messages in stored data, and format 9.
mod records;
// What a repair keeps: sound messages, and the need for a token.
mod repair;
// Repairs that lose due times or fan-in sets.
mod repair_delays;
// Schedules after kills, in a backup, and after a repair.
mod schedules;
// SIGTERM while the broker recovers, has a full disk, or has clients that stay.
mod stops;
// What released versions have stored, and what they can read of today's.
mod stored;

// Clients that know what must hold.
mod load;
// Runs that `cargo xtask crashes` makes longer.
mod run;

use qwerq_test_support as support;
