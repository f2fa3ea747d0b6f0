//! Downloads a broker backup in parts. The bytes are opaque to the client; `qwer-q restore` reads
//! them.

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

impl Client {
    /// Downloads the next part of a backup file. `offset` is the number of bytes received so far,
    /// so 0 starts a new backup. Ask for each part within 30 s. After the last one call
    /// [`Client::backup_stored`]. A lost connection ends the backup.
    ///
    /// # Errors
    /// Fails with `overloaded` while another backup runs, `storage-full`, `timeout` after a longer
    /// wait; see [`Error`].
    pub async fn backup_part(&self, offset: u64) -> Result<wire::BackupPart, Error> {
        self.ask(op::Backup, &wire::Backup { offset, stored: false }).await
    }

    /// Confirms that the complete backup file of `bytes` bytes is stored. Only then does the broker
    /// record a successful backup.
    ///
    /// # Errors
    /// Fails with `invalid-argument` when parts are left; see [`Error`].
    pub async fn backup_stored(&self, bytes: u64) -> Result<(), Error> {
        let request = wire::Backup { offset: bytes, stored: true };
        self.ask(op::Backup, &request).await.map(drop)
    }
}
