//! Contract checks beyond the compatibility rule: `protect_readers`, and a rule that was switched
//! off and forgotten.

use std::collections::BTreeSet;

use qwerq::SchemaFinding;
use qwerq_contracts::compatibility::{ALREADY_BROKEN_RULE, is_advisory};
use qwerq_core::options::Level;
use qwerq_proto::ErrorCode;
use qwerq_proto::wire::SchemaRegister;

use super::{Kind, Planner, Run};

/// The warning that the broker's list of clients is incomplete.
pub(in crate::commands::apply) const FORGOTTEN_CLIENTS: &str = "the broker had to forget clients, \
    because it saw over 10,000 uses of queues in the last 30 days, so a client that would break may \
    be missing; give all replicas of a service one client name, rather than that of their pod";

impl Planner<'_> {
    /// Refuses a new contract that breaks a client known to the broker, if the file asks for that.
    /// `approve_break` does not pass this check, because a pull request cannot see who is running.
    pub(super) async fn protect_readers(&mut self, run: &Run<'_>) -> Result<(), qwerq::Error> {
        let wanted = self.wanted;
        let queue = &wanted.name;
        let has_contract = self.found.is_some_and(|found| found.info.contract.is_some());
        // `--check` finds the broken readers itself.
        let is_checked = wanted.protect_readers == Some(true)
            && !run.is_check
            && has_contract
            && self.has_new_contract
            && !run.forced.contains(queue);
        let (true, Some(client), Some(contract)) =
            (is_checked, run.broker.client(), &wanted.contract)
        else {
            return Ok(());
        };

        if self.plan.usage.as_ref().is_some_and(|usage| usage.forgot_clients) {
            self.warn(&contract.place, FORGOTTEN_CLIENTS.to_owned());
        }

        let request = SchemaRegister {
            dry_run: true,
            compatibility_for: "readers".to_owned(),
            ..contract.value.0.clone()
        };
        let findings = match client.register_contract(&request).await {
            Err(error) if run.is_dry && error.code() == Some(ErrorCode::Forbidden) => {
                let text = format!(
                    "the readers of `{queue}` are not checked, because that needs the permission \
                     `contract`; `qwer-q apply --check` does not"
                );
                self.warn(&contract.place, text);
                return Ok(());
            }
            checked => checked?.findings,
        };

        if let Some(broken) = broken_readers(&findings) {
            self.plan.mistakes.note(
                &contract.place,
                format!("protect_readers: the new contract of `{queue}` breaks {broken}"),
                format!(
                    "update those clients first; if `qwer-q contract clients {queue}` shows that \
                     they are gone, use `--force {queue}`"
                ),
            );
        }
        self.warn_of_broken_readers(findings);
        Ok(())
    }

    /// Adds the warnings about readers that the active version breaks already, unless the check of
    /// the queue's own rule has named those readers.
    fn warn_of_broken_readers(&mut self, findings: Vec<SchemaFinding>) {
        let contract = self.plan.changes.iter_mut().find(|change| change.kind == Kind::Contract);
        let Some(change) = contract else { return };
        for finding in findings.into_iter().filter(|it| it.rule == ALREADY_BROKEN_RULE) {
            if change.findings.iter().all(|it| it.path != finding.path || it.clients.is_empty()) {
                change.findings.push(finding);
            }
        }
    }

    /// Warns if the broker still has `compatibility = "none"` after the line was removed.
    pub(super) fn warn_of_leftover_rule(&mut self) {
        let mut keys = self.plan.undeclared.iter().filter_map(|undeclared| undeclared.key.as_ref());
        let is_left_over = self.wanted.contract.is_some()
            && self.options.compatibility.level == Level::None
            && keys.any(|(key, _)| key == "compatibility");
        if is_left_over {
            let text = format!(
                "the broker still has `compatibility = \"none\"` for {}, so it accepts every \
                 breaking change; reset it with `qwer-q apply --prune`, or write the rule into the \
                 file",
                self.wanted.name
            );
            self.warn(&self.place_of_contract(), text);
        }
    }
}

/// Names the clients that the findings break, and the changes that break them.
fn broken_readers(findings: &[SchemaFinding]) -> Option<String> {
    let mut clients = BTreeSet::new();
    let mut paths = BTreeSet::new();
    for finding in findings.iter().filter(|finding| !is_advisory(finding)) {
        for client in finding.clients.iter().filter(|client| client.breaks) {
            clients.insert(format!("`{}`", client.client));
            paths.insert(finding.path.as_str());
        }
    }

    let more = match paths.len() {
        0 | 1 => String::new(),
        count => format!(" and {} more", count - 1),
    };
    let first = paths.first()?;
    Some(format!("{} at {first}{more}", Vec::from_iter(clients).join(", ")))
}
