//! Creates, rotates and revokes tokens, and updates the shared table in which connections look them
//! up. `crate::token` defines their stored form.

use qwerq_core::Body;
use qwerq_proto::{ErrorCode, Opcode, encode_frame, wire};

use super::committer::Committer;
use super::{Admin, Planner};
use crate::config::OPEN_CLUSTER_PORT;
use crate::session::Requester;
use crate::shard::connections::reply::{Handled, Reply};
use crate::token::Record;

/// The maximum number of tokens per broker.
const TOKENS_MAX: usize = 10_000;

impl Committer<'_> {
    pub(in crate::shard) fn token_create(
        &mut self,
        requester: Requester,
        create: &wire::TokenCreate,
    ) -> Handled<wire::Done> {
        let record = self.planner().new_token(requester, create)?;
        self.store_token(&create.name, Some(&record))
    }

    pub(in crate::shard) fn token_rotate(
        &mut self,
        rotate: &wire::TokenRotate,
    ) -> Handled<wire::Done> {
        let record = self.planner().changeable(&rotate.name)?.rotate(rotate)?;
        self.store_token(&rotate.name, Some(&record))
    }

    pub(in crate::shard) fn token_revoke(&mut self, name: &str) -> Handled<wire::Done> {
        let record = self.planner().changeable(name)?;
        if record.is_valid_admin() && !self.planner().has_other_admin(name, &record) {
            let text = format!(
                "`{name}` is the last admin token that is valid for so long, and without one \
                 nobody can manage tokens; create another one first, or start the broker with \
                 --auth-token"
            );
            return Err(ErrorCode::InvalidArgument.with(text).into());
        }
        self.store_token(name, None)
    }

    /// Commits a token, or its removal. [`Admin::follow_tokens`] must run after the reply, because
    /// it may close the requester's connection.
    fn store_token(&mut self, name: &str, record: Option<&Record>) -> Handled<wire::Done> {
        self.commit_alone(Body::Token {
            name: name.to_owned(),
            facts: record.map(Record::stored),
        })?;
        Ok(wire::Done::default())
    }
}

impl Planner<'_> {
    fn new_token(
        &self,
        requester: Requester,
        create: &wire::TokenCreate,
    ) -> Result<Record, wire::Error> {
        let by = self
            .view
            .sessions
            .get(requester.session)
            .map_or_else(String::new, |session| session.caller.principal.to_string());
        self.view.deps.tokens.check_new_name(&create.name)?;
        let record = Record::create(create, by)?;
        if self.token(&create.name).is_some()
            || self.view.deps.tokens.declared(&create.name).is_some()
        {
            let text = format!(
                "there is a token `{}` already; `qwer-q token rotate` gives it another secret",
                create.name
            );
            return Err(ErrorCode::TokenExists.with(text).detail("token", &create.name));
        }

        if self.view.state.tokens().len() >= TOKENS_MAX {
            return Err(ErrorCode::InvalidArgument.with(format!(
                "there are {TOKENS_MAX} tokens already, which is the limit; revoke some"
            )));
        }

        if self.view.deps.config.is_cluster_port_open() {
            return Err(ErrorCode::InvalidArgument
                .with(format!("a token would protect nothing: {OPEN_CLUSTER_PORT}")));
        }

        if self.view.deps.tokens.are_none() && !record.is_valid_admin() {
            return Err(ErrorCode::InvalidArgument.with(
                "the first token must be an admin token, because from then on the broker refuses \
                 everybody without one; or start the broker with --auth-token",
            ));
        }
        Ok(record)
    }

    fn token(&self, name: &str) -> Option<Record> {
        self.view.state.token(name).map(Record::read)
    }

    /// Looks up a token that requests may change, which excludes those in the settings file.
    fn changeable(&self, name: &str) -> Result<Record, wire::Error> {
        if self.view.deps.tokens.declared(name).is_some() {
            let text = format!(
                "the token `{name}` is in the settings file of the broker; change it there, and \
                 start the broker again"
            );
            return Err(ErrorCode::InvalidArgument.with(text).detail("token", name));
        }
        self.token(name).ok_or_else(|| self.view.deps.tokens.not_found(name))
    }

    fn has_other_admin(&self, name: &str, record: &Record) -> bool {
        self.view.deps.tokens.has_auth_token()
            || self.view.deps.tokens.all_declared().iter().any(|declared| declared.outlasts(record))
            || self
                .view
                .state
                .tokens()
                .any(|(other, facts)| **other != *name && Record::read(facts).outlasts(record))
    }
}

impl Admin<'_> {
    /// Ends the connections whose token has expired.
    pub(in crate::shard) fn expire_tokens(&mut self) {
        if self.view.deps.tokens.until_next_end().is_some_and(|left| left.is_zero()) {
            self.follow_tokens(&[]);
        }
    }

    /// Updates these tokens in the shared table. Closes each connection whose token has expired or
    /// was revoked, after its pending replies.
    #[inline(never)]
    pub(in crate::shard) fn follow_tokens(&mut self, changed: &[String]) {
        self.view
            .deps
            .tokens
            .update(changed.iter().map(|name| (name.as_str(), self.view.state.token(name))));
        let ended = self.view.sessions.iter().filter_map(|(session, known)| {
            let error = known.caller.principal.check().err()?;
            tracing::info!(session = session.0, caller = %known.caller, "a token has expired or was revoked, so its connection is closed");
            Some((session, error))
        });
        for (session, error) in ended.collect::<Vec<_>>() {
            let mut bytes = Vec::new();
            encode_frame(&mut bytes, Opcode::Error, None, &error);
            self.replies.push(Reply::Frames { session, bytes });
            self.replies.push(Reply::End(session));
        }
    }
}
