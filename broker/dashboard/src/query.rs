//! Parses the input of a queue's search box. The syntax is the same for every message state.

use qwerq_contracts::Contract;

use super::condition::is_expression;
use super::link::encoded;
use super::queue::Params;
use super::search::Search;
use super::state::State;

/// A parsed search. Empty fields match all messages.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Query {
    /// The raw input, as shown in the search box.
    pub(super) typed: String,
    /// A substring of the payload, key, id, headers or error.
    text: String,
    /// An exact ordering key.
    key: String,
    pub(super) delay_key: String,
    /// The first position.
    pub(super) from: Option<u64>,
    /// An expression over the fields of the payload.
    pub(super) condition: String,
}

impl Query {
    /// Parses the search of a page. Only a queue with a `contract` can be searched by expression.
    pub(super) fn of(params: &Params, contract: Option<&Contract>) -> Query {
        let is_condition =
            |text: &str| contract.is_some_and(|it| is_expression(text, it.filter(text).is_ok()));
        // A URL may also use a dedicated parameter for each kind of search.
        let parameters = [
            ("", &params.q),
            ("where:", &params.condition),
            ("key:", &params.key),
            ("delay-key:", &params.delay_key),
        ];
        let mut query = match parameters.into_iter().find(|(_, value)| !value.trim().is_empty()) {
            Some((prefix, value)) => Query::parse(format!("{prefix}{value}"), is_condition),
            None => {
                Query { typed: params.text.clone(), text: params.text.clone(), ..Query::default() }
            }
        };
        if !query.key.is_empty() {
            query.text.clone_from(&params.text);
        }
        query
    }

    /// Returns whether the search of a queue with this contract evaluates `typed` as an expression,
    /// without an error.
    pub(super) fn is_valid_expression(typed: &str, contract: &Contract) -> bool {
        let Query { condition, .. } =
            Query::parse(typed.to_owned(), |text| is_expression(text, true));
        !condition.is_empty() && contract.filter(&condition).is_ok()
    }

    fn parse(typed: String, is_condition: impl Fn(&str) -> bool) -> Query {
        let mut query = Query::default();
        match typed.trim_start().split_once(':').filter(|(_, value)| !value.trim().is_empty()) {
            // Keys may begin and end with spaces.
            Some(("key", key)) => query.key = key.to_owned(),
            Some(("delay-key", key)) => query.delay_key = key.to_owned(),
            Some(("where", condition)) => query.condition = condition.trim().to_owned(),
            Some(("text", text)) => query.text = text.trim().to_owned(),
            Some(("from", from)) if from.trim().parse::<u64>().is_ok() => {
                query.from = from.trim().parse().ok()
            }
            _ if is_condition(typed.trim()) => query.condition = typed.trim().to_owned(),
            _ => query.text = typed.trim().to_owned(),
        }
        Query { typed, ..query }
    }

    /// Returns whether the query has a text or an ordering key.
    pub(super) fn has_text(&self) -> bool {
        !self.text.is_empty() || !self.key.is_empty()
    }

    /// Returns whether the query filters messages by content.
    pub(super) fn is_search(&self) -> bool {
        self.has_text() || !self.condition.is_empty()
    }

    /// Returns the state that the query implies, if it applies to only one.
    pub(super) fn only_state(&self) -> Option<State> {
        self.from.map(|_| State::Stored).or((!self.delay_key.is_empty()).then_some(State::Delayed))
    }

    pub(super) fn search(&self) -> Search {
        Search::new(&self.key, &self.text)
    }

    /// Returns the query parameters that preserve this search in links. Each begins with `&`.
    pub(super) fn parameters(&self) -> String {
        match (self.is_search(), self.key.is_empty()) {
            (false, _) => String::new(),
            (true, true) => format!("&q={}", encoded(&self.typed)),
            (true, false) => format!("&q={}&text={}", encoded(&self.typed), encoded(&self.text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_input_parses_as_text_key_position_or_expression() {
        let none = Query::default;
        for (typed, has_contract, meant) in [
            (" ada ", true, Query { text: "ada".into(), ..none() }),
            ("YWRh==", true, Query { text: "YWRh==".into(), ..none() }),
            ("from:ada", true, Query { text: "from:ada".into(), ..none() }),
            ("a > 1", false, Query { text: "a > 1".into(), ..none() }),
            ("a > 1", true, Query { condition: "a > 1".into(), ..none() }),
            ("text:a > 1", true, Query { text: "a > 1".into(), ..none() }),
            ("where: paid", true, Query { condition: "paid".into(), ..none() }),
            ("key:a:b == c", true, Query { key: "a:b == c".into(), ..none() }),
            ("delay-key:cart-7", true, Query { delay_key: "cart-7".into(), ..none() }),
            ("from: 57", true, Query { from: Some(57), ..none() }),
        ] {
            assert_eq!(
                Query::parse(typed.to_owned(), |text| has_contract && is_expression(text, false)),
                Query { typed: typed.to_owned(), ..meant }
            );
        }
    }
}
