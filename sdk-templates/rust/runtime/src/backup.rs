//! A backup of all data of a broker, part by part. The client does not know what the bytes mean:
//! `qwer-q restore` reads them.

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

impl Client {
    /// The next part of a backup's file. `offset` is the number of bytes that came before, so 0
    /// begins a backup. Ask for each part within 30 s. After the last one call
    /// [`Client::backup_stored`]. A lost connection ends the backup.
    ///
    /// # Errors
    /// `overloaded` while another backup runs, `storage-full`, `timeout` after a longer wait; see
    /// [`Error`].
    pub async fn backup_part(&self, offset: u64) -> Result<wire::BackupPart, Error> {
        self.ask(op::Backup, &wire::Backup { offset, stored: false }).await
    }

    /// Tells the broker that the whole file of `bytes` bytes is stored. Only then does it count as
    /// the last whole backup.
    ///
    /// # Errors
    /// `invalid-argument` when parts are left; see [`Error`].
    pub async fn backup_stored(&self, bytes: u64) -> Result<(), Error> {
        let request = wire::Backup { offset: bytes, stored: true };
        self.ask(op::Backup, &request).await.map(drop)
    }
}
