//! Publishes parts again and again, sometimes with different content. A repeat must store exactly
//! the parts that have changed, failed or gone missing, and the broker must report the sets that
//! have lost a part.

use qwerq_core::{MissingParts, NewRelation, Part, PartIdentity, PartVerdict, Set, StuckSets};

use super::model::Waiting;
use super::{REPORTS, WORK, World, id_of};

impl World {
    pub(super) fn publish_part(&mut self) {
        self.names += 1;
        let delay_key = self.any(&["a", "a", "b"]);
        let set = self.queue(REPORTS).holder_relation(&self.log.pending, self.now, delay_key).set;
        let expected =
            self.model.holder(delay_key, self.now).filter(|message| message.parts.is_some());
        assert_eq!(
            set.as_ref().map(|set| set.id),
            expected.as_ref().map(|message| id_of(message.name)),
            "which message waits under `{delay_key}`"
        );

        let Some((set, waiting)) = set.filter(|set| set.tally().count > 0).zip(expected) else {
            return;
        };
        self.note(
            "a part of a pending message",
            self.durable.waiting.iter().all(|message| message.name != waiting.name),
        );
        let has_parts = waiting.roster.as_ref().is_some_and(|roster| !roster.is_empty());
        assert_eq!(
            self.queue(REPORTS).has_known_parts(&self.log.pending, self.now, delay_key),
            has_parts
        );

        let index = self.dice.within_u32(0, set.tally().count - 1);
        let digest = u64::from(self.dice.one_in(5));
        let known = self.queue(REPORTS).known_part(
            &self.state,
            &self.log.pending,
            self.now,
            delay_key,
            &set,
            index,
        );
        let verdict = known.map(|known| known.verdict(WORK, None, digest));
        let is_kept = match self.is_kept(&waiting, index) {
            Some(is_kept) => is_kept,
            None => known.is_some_and(|known| !known.is_replaceable()),
        };
        assert_eq!(
            verdict,
            expected_verdict(
                &waiting,
                index,
                digest,
                is_kept || self.keeps_failure(&waiting, index)
            ),
            "a repeat stores only what has changed, has failed or is lost"
        );
        self.check_index_of_content(&waiting, &set, digest);

        match verdict {
            Some(PartVerdict::Skip) if waiting.has_ended(index) => {
                return self.note("a finished part is skipped", true);
            }
            Some(PartVerdict::Skip) => return self.note("a stored part is skipped", true),
            Some(PartVerdict::Changed) => self.note("a changed part is stored", true),
            Some(PartVerdict::Store) if waiting.has_ended(index) => {
                self.note("a failed part is stored again", true);
            }
            Some(PartVerdict::Store) => self.note("a lost part is stored again", true),
            None => {}
        }

        self.model.parts.insert(self.names, (waiting.name, index));
        let message = self
            .model
            .waiting
            .iter_mut()
            .find(|message| message.name == waiting.name)
            .expect("it holds the key");
        if let Some(roster) = &mut message.roster {
            let first = roster.get(&index).copied().filter(|_| is_kept);
            roster.insert(index, first.unwrap_or(digest));
            message.endings.retain(|ending| *ending != (index, false));
        }

        let digest = known.map_or(digest, |known| known.next_digest(WORK, None, digest));
        let identity = set.has_roster.then_some(PartIdentity { id: id_of(self.names), digest });
        let part = Part {
            queue: REPORTS,
            waiting: delay_key.into(),
            index,
            is_dead_letter: false,
            identity,
        };
        self.log.pending.add_part(WORK, &part);
        let due = if self.dice.one_in(5) { self.now + self.dice.within(1, 10) } else { 0 };
        self.publish(WORK, due, "", NewRelation { latest: 0, set: None, part: Some(part) });
    }

    /// Whether a part has succeeded, or still can. Returns `None` if one of several copies has
    /// failed while another is queued. The roster follows only one copy, so either answer is safe.
    fn is_kept(&self, waiting: &Waiting, index: u32) -> Option<bool> {
        let copies = self.model.parts.iter().filter(|(_, part)| **part == (waiting.name, index));
        let is_pending = copies.clone().any(|(name, _)| !self.durable.parts.contains_key(name));
        // Admission does not see an ending before it is applied.
        let applied = self.durable.waiting.iter().find(|message| message.name == waiting.name);
        let has_ended = |is_ack| applied.is_some_and(|set| set.endings.contains(&(index, is_ack)));
        if is_pending || has_ended(true) {
            return Some(true);
        }

        let is_queued = self.is_queued(waiting, index);
        let is_ambiguous = is_queued && has_ended(false) && copies.count() > 1;
        (!is_ambiguous).then_some(is_queued)
    }

    /// Whether the part has failed in a set that requires success.
    fn keeps_failure(&self, waiting: &Waiting, index: u32) -> bool {
        let applied = self.durable.waiting.iter().find(|message| message.name == waiting.name);
        waiting.requires_success && applied.is_some_and(|set| set.endings.contains(&(index, false)))
    }

    fn check_index_of_content(&self, waiting: &Waiting, set: &Set, digest: u64) {
        let found = self.queue(REPORTS).index_of_content(
            &self.state,
            &self.log.pending,
            self.now,
            waiting.delay_key,
            set,
            digest,
        );
        let roster = waiting.roster.iter().flatten();
        let expected: Vec<u32> =
            roster.filter(|(_, known)| **known == digest).map(|(index, _)| *index).collect();
        assert!(
            found.map_or(expected.is_empty(), |index| expected.contains(&index)),
            "the set has the content at {expected:?}, and admission finds it at {found:?}"
        );
    }

    /// Whether the group of a set has yet to end a copy of a part. It looks at all messages, and at
    /// no relation or roster.
    fn is_queued(&self, waiting: &Waiting, index: u32) -> bool {
        let work = self.queue(WORK);
        let group =
            waiting.parts.and_then(|(_, group)| work.group(group)).expect("it waits for parts");
        let seqs = std::iter::successors(work.messages().next_at(0), |seq| {
            work.messages().next_at(seq + 1)
        });
        let unsettled =
            seqs.filter(|seq| !group.is_settled(*seq)).map(|seq| self.name_at(WORK, seq));
        let delayed = work.delayed().iter().map(|(_, message)| message.properties.key);
        unsettled
            .chain(delayed)
            .any(|name| self.durable.parts.get(&name) == Some(&(waiting.name, index)))
    }

    /// Runs after each entry and after each restart.
    pub(super) fn check_missing_parts(&self) {
        let Some(reports) = self.state.queue(REPORTS) else { return };
        let mut stuck = Vec::new();
        for (place, message) in reports.delayed().iter() {
            let waiting = self
                .durable
                .waiting
                .iter()
                .find(|waiting| waiting.name == message.properties.key)
                .expect("the model has it");
            let Some((roster, (count, _))) = waiting.roster.as_ref().zip(waiting.parts) else {
                continue;
            };

            let mut missing = MissingParts::default();
            for index in (0..count).filter(|index| !waiting.has_ended(*index)) {
                match (roster.contains_key(&index), self.is_queued(waiting, index)) {
                    (false, _) => missing.unpublished += 1,
                    (true, true) => missing.queued += 1,
                    (true, false) => missing.lost += 1,
                }
            }

            assert_eq!(
                MissingParts::of(&self.state, reports, place),
                Some(missing),
                "the roster knows where each part is"
            );
            stuck.extend((missing.lost > 0).then_some((place, missing)));
        }

        let mut search = StuckSets::new(&self.state);
        search.step(&self.state, self.now);
        assert_eq!(
            search.of(reports).collect::<Vec<_>>(),
            stuck,
            "exactly the sets with a lost part are stuck"
        );
    }
}

fn expected_verdict(
    waiting: &Waiting,
    index: u32,
    digest: u64,
    is_kept: bool,
) -> Option<PartVerdict> {
    if *waiting.roster.as_ref()?.get(&index)? != digest {
        return Some(PartVerdict::Changed);
    }
    Some(if is_kept { PartVerdict::Skip } else { PartVerdict::Store })
}
