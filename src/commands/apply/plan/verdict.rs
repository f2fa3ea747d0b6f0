//! Adds the broker's verdict on a queue to its plan, each part at its place in the file.

use qwerq_codegen::diagnostic::Place;
use qwerq_contracts::compatibility::{REUSED_NUMBER_RULE, is_break};
use qwerq_proto::ErrorCode;
use qwerq_proto::wire::{self, DefinitionPart};

use super::{Change, Kind, Plan, Run};
use crate::commands::apply::check::harm::{Harm, Loss, Origin};
use crate::commands::apply::wanted::Queue;

/// A mistake that the run avoids by planning the queue in another way: its part, the name of its
/// group, and its code.
pub(in crate::commands::apply) type Objection = (DefinitionPart, String, ErrorCode);

impl Plan {
    /// Takes the verdict on the plan of `wanted`, or else of a queue that has left the file.
    /// `file` is a place that stands for the whole file. Returns the objections among its mistakes.
    pub(in crate::commands::apply) async fn take_verdict(
        &mut self,
        run: &Run<'_>,
        wanted: Option<&Queue>,
        file: &Place,
        verdict: wire::QueueVerdict,
    ) -> Result<Vec<Objection>, qwerq::Error> {
        let wire::QueueVerdict { mut mistakes, harms, findings, notes, warnings, digest } = verdict;
        self.edit.digest = digest;
        if self.is_foreign {
            if let Some(change) = self.changes.iter_mut().find(|it| it.kind == Kind::Contract) {
                change.findings = findings;
            }
            return Ok(Vec::new());
        }
        self.edit.force = !harms.is_empty()
            || findings.iter().any(is_break)
            || mistakes.iter().any(|it| it.can_be_forced);
        if let Some(wanted) = wanted {
            self.judge_breaks(run, wanted, findings).await?;
            self.warnings.extend(
                warnings.into_iter().map(|text| (wanted.place_of_contract().clone(), text)),
            );
            self.drop_repeated_findings(&harms);
            for harm in harms {
                self.take_harm(Harm::of_broker(wanted, harm));
            }
        }
        for note in notes {
            let kind =
                if note.part() == DefinitionPart::Contract { Kind::Contract } else { Kind::Group };
            if let Some(change) =
                self.changes.iter_mut().find(|it| it.kind == kind && it.name == note.name)
            {
                change.notes.insert(0, note.text);
            }
        }

        let is_forced = self.is_break_approved || run.forced.includes(&self.queue);
        mistakes.retain(|mistake| !(is_forced && mistake.can_be_forced));
        let mut objections = Vec::new();
        for mistake in mistakes {
            let is_it = |(part, name, code): &&Objection| {
                (*part, name, *code as u32) == (mistake.part(), &mistake.name, mistake.code)
            };
            objections.extend(self.avoidable.iter().find(is_it).cloned());
            let place = wanted.map_or(file, |wanted| place_of(wanted, &mistake));
            self.mistakes.note(place, mistake.what, mistake.help);
        }
        Ok(objections)
    }

    /// Removes the warnings about fields for which a harm already names who is affected.
    fn drop_repeated_findings(&mut self, harms: &[wire::Harm]) {
        for change in &mut self.changes {
            change.findings.retain(|finding| {
                let is_repeated = harms.iter().any(|harm| harm.path == finding.path);
                !is_repeated || is_break(finding) && finding.rule != REUSED_NUMBER_RULE
            });
        }
    }

    /// Keeps a harm, and notes a loss of stored data at the change that causes it.
    fn take_harm(&mut self, harm: Harm) {
        let causes = |change: &&mut Change| match harm.origin {
            Origin::Setting(Loss::Filters) => {
                change.values.iter().any(|value| value.key == "where")
            }
            Origin::Setting(loss) => loss != Loss::Groups && change.kind == Kind::Queue,
            _ => false,
        };
        if let Some(change) = self.changes.iter_mut().rfind(causes) {
            change.notes.push(harm.found.what.clone());
        }
        self.harms.push(harm);
    }
}

/// Returns the place of the key that is wrong. If the file lacks it, the contract is to blame.
fn place_of<'a>(queue: &'a Queue, mistake: &wire::Mistake) -> &'a Place {
    let wire::Mistake { name, key, .. } = mistake;
    let group = queue.groups.iter().find(|group| group.name == *name);
    let schedule = queue.schedules.iter().find(|schedule| schedule.name == *name);
    let declared = match mistake.part() {
        _ if mistake.code == ErrorCode::Forbidden as u32 => Some(&queue.place),
        DefinitionPart::Queue | DefinitionPart::Owner if key.is_empty() => Some(&queue.place),
        DefinitionPart::Queue | DefinitionPart::Owner | DefinitionPart::Contract => {
            queue.place_of(key)
        }
        DefinitionPart::Filter => group.and_then(|group| Some(&group.filter.as_ref()?.place)),
        DefinitionPart::Group => group.map(|group| {
            let option = group.options.iter().find(|(option, _)| option.name == key);
            option.map_or(&group.place, |(_, given)| &given.place)
        }),
        DefinitionPart::Schedule => schedule.map(|schedule| {
            let given = schedule.keys.iter().find(|given| given.value.name() == key);
            given.map_or(&schedule.place, |given| &given.place)
        }),
    };
    declared.unwrap_or_else(|| queue.place_of_contract())
}
