//! The startup check that compares a program's compiled contracts with the broker's.
//!
//! `qwerq::contracts!()` builds the list. The program chooses the mismatch policy, and operators
//! can override it. The contract traits are in `contract`.

use std::env;
use std::fmt;
use std::str::FromStr;

use qwerq_proto::wire::SchemaVersion;

use crate::client::Client;
use crate::contract::ContractInfo;
use crate::error::Error;

/// The environment variable that overrides the mismatch policy.
const SETTING: &str = "QWERQ_CONTRACTS";

/// Contracts to check, as [`contracts!`](crate::contracts!) lists them.
#[derive(Debug, Clone, Copy)]
pub struct Contracts {
    list: &'static [ContractInfo],
    policy: ContractPolicy,
}

/// How to react when the program's contracts differ from the broker's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ContractPolicy {
    /// [`Contracts::check`] returns an error. This is the default.
    #[default]
    Refuse,
    /// Logs a warning and continues.
    Warn,
    /// Skips the check.
    Ignore,
}

impl ContractPolicy {
    /// Returns the policy named by `setting`, or `self` if it is unset or empty.
    fn unless(self, setting: Option<&str>) -> Result<ContractPolicy, ContractsError> {
        setting.filter(|text| !text.is_empty()).map_or(Ok(self), str::parse)
    }
}

impl FromStr for ContractPolicy {
    type Err = ContractsError;

    fn from_str(text: &str) -> Result<ContractPolicy, ContractsError> {
        match text {
            "refuse" => Ok(ContractPolicy::Refuse),
            "warn" => Ok(ContractPolicy::Warn),
            "ignore" => Ok(ContractPolicy::Ignore),
            other => Err(ContractsError::Policy(other.to_owned())),
        }
    }
}

/// A mismatch between a contract compiled into the program and the broker's registry.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContractDifference {
    /// The program's contract.
    pub contract: ContractInfo,
    /// The state of the mismatched contract on the broker.
    pub broker: BrokerContract,
}

/// The state of the mismatched contract on the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BrokerContract {
    /// No contract on this queue, or no such queue.
    Missing,
    /// The queue has a contract, but no version matches the program's.
    Other {
        /// The broker's active version.
        active: u32,
    },
    /// The program's version is retired, so its publishes are refused.
    Retired {
        /// The number of the retired version.
        version: u32,
        /// The broker's active version.
        active: u32,
    },
}

impl fmt::Display for ContractDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ContractInfo { queue, message_type, version, fingerprint, .. } = &self.contract;
        write!(f, "{queue}: compiled against {message_type}")?;
        if *version != 0 {
            write!(f, " version {version}")?;
        }

        write!(f, " (fingerprint {}); ", hex::encode(&fingerprint[..6]))?;
        match self.broker {
            BrokerContract::Missing => {
                write!(
                    f,
                    "the broker has no contract for this queue: register it (`qwer-q apply`), \
                     or connect to the right broker"
                )
            }
            BrokerContract::Other { active } => {
                write!(
                    f,
                    "the broker's active version is {active} and none of its versions is this \
                     one: run `qwer-q gen` and compile again"
                )
            }
            BrokerContract::Retired { version, active } => {
                write!(
                    f,
                    "the broker retired it (its version {version}), active is {active}: run \
                     `qwer-q gen` and compile again"
                )
            }
        }
    }
}

/// Why a check of contracts failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ContractsError {
    /// Program and broker differ, and the policy is to refuse.
    #[error("{}", told(.0))]
    Different(Vec<ContractDifference>),
    /// The broker's contracts could not be fetched.
    #[error("the broker's contracts could not be read: {0}")]
    Client(#[from] Error),
    /// The policy name, usually from `QWERQ_CONTRACTS`, is not valid.
    #[error("{SETTING} is {0:?}; expected refuse, warn or ignore")]
    Policy(String),
}

fn told(differences: &[ContractDifference]) -> String {
    let lines: String = differences.iter().map(|difference| format!("\n  {difference}")).collect();
    format!(
        "the broker's contracts are not those that this program was compiled against \
         ({SETTING}=warn starts it all the same):{lines}"
    )
}

impl Contracts {
    /// Creates a list of contracts to check, with the policy [`ContractPolicy::Refuse`].
    #[must_use]
    pub const fn new(list: &'static [ContractInfo]) -> Contracts {
        Contracts { list, policy: ContractPolicy::Refuse }
    }

    /// Returns the contracts to check.
    #[must_use]
    pub const fn list(&self) -> &'static [ContractInfo] {
        self.list
    }

    /// Sets how mismatches are handled. The `QWERQ_CONTRACTS` environment variable (`refuse`,
    /// `warn` or `ignore`) overrides it.
    #[must_use]
    pub const fn policy(self, policy: ContractPolicy) -> Contracts {
        Contracts { policy, ..self }
    }

    /// Compares the contracts with the broker's and returns the mismatches that were logged as
    /// warnings.
    ///
    /// An inactive version still matches unless it is retired. Publishes are validated against
    /// their own version, and the queue's compatibility rule governs later ones.
    ///
    /// # Errors
    /// Fails on a mismatch under [`ContractPolicy::Refuse`], an invalid `QWERQ_CONTRACTS` value, or
    /// a failed request to the broker.
    pub async fn check(&self, client: &Client) -> Result<Vec<ContractDifference>, ContractsError> {
        let policy = self.policy.unless(env::var(SETTING).ok().as_deref())?;
        if policy == ContractPolicy::Ignore || self.list.is_empty() {
            return Ok(Vec::new());
        }
        let differences = self.differences(client).await?;
        if policy == ContractPolicy::Refuse && !differences.is_empty() {
            return Err(ContractsError::Different(differences));
        }
        for difference in &differences {
            client.shared().log.warn(format_args!("{difference}"));
        }
        Ok(differences)
    }

    async fn differences(&self, client: &Client) -> Result<Vec<ContractDifference>, Error> {
        let active = client.list_schemas().await?;
        let mut differences = Vec::new();
        for contract in self.list {
            let broker = match active.iter().find(|version| version.queue == contract.queue) {
                None => BrokerContract::Missing,
                Some(active) if *active.fingerprint == contract.fingerprint => continue,
                Some(active) => match registered_version(client, contract).await? {
                    Some(known) if known.retired => {
                        BrokerContract::Retired { version: known.version, active: active.version }
                    }
                    Some(_) => continue,
                    None => BrokerContract::Other { active: active.version },
                },
            };
            differences.push(ContractDifference { contract: *contract, broker });
        }
        Ok(differences)
    }
}

/// Returns the broker's version of a contract, if it has one.
async fn registered_version(
    client: &Client,
    contract: &ContractInfo,
) -> Result<Option<SchemaVersion>, Error> {
    let versions = client.schema_versions(contract.queue).await?;
    let listed = versions.into_iter().find(|version| *version.fingerprint == contract.fingerprint);
    if listed.is_some() || contract.version != 0 {
        return Ok(listed);
    }

    // A contract without a number was compiled locally. The broker may list it under another
    // fingerprint, if it stored the maps in its options in another order.
    match client.schema_by_fingerprint(contract.queue, &contract.fingerprint).await {
        Ok(schema) => Ok(Some(schema.version)),
        Err(error) if error.code() == Some(qwerq_proto::ErrorCode::SchemaNotFound) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_variable_overrides_the_contract_policy() {
        for (setting, expected) in [
            (None, ContractPolicy::Warn),
            (Some(""), ContractPolicy::Warn),
            (Some("refuse"), ContractPolicy::Refuse),
            (Some("ignore"), ContractPolicy::Ignore),
        ] {
            assert_eq!(ContractPolicy::Warn.unless(setting).unwrap(), expected, "{setting:?}");
        }
        let error = ContractPolicy::Warn.unless(Some("maybe")).unwrap_err().to_string();
        assert_eq!(error, "QWERQ_CONTRACTS is \"maybe\"; expected refuse, warn or ignore");
    }
}
