//! The statements that move rows out of the outbox: find, claim, then delete or refuse.
//!
//! A lower id can commit later, so only `listing.rs` may start a read at a previously seen id. The
//! statements avoid joins and always name a range of ids, because the table is usually empty, so
//! its statistics are wrong exactly when it is large.

use qwerq_proto::printable;
use tokio_postgres::types::Type;

use super::keys::{Keys, LOOK_BACK};
use crate::database::{Database, Parameters, Problem, Tables};
use crate::status::ms_since;

/// Maximum rows per batch.
pub(super) const BATCH_ROWS_MAX: usize = 500;

/// Maximum bytes per batch, unless the batch is a single row.
pub(super) const BATCH_BYTES_MAX: u64 = 4 << 20;

/// The settings for a read of the outbox.
///
/// Any plan but the index reads the whole backlog. With `row_security` off, a policy causes an
/// error instead of hiding rows. Where serializable is the default, each poll would make
/// PostgreSQL cancel writers that conflict with nothing else.
pub(super) const READ_SETTINGS: &str = "\
    set transaction isolation level read committed;
    set local enable_seqscan = off; set local enable_bitmapscan = off; set local enable_sort = off;
    set local jit = off; set local row_security = off;";

/// Maximum length of a stored error, in characters.
const ERROR_CHARS_MAX: usize = 2_000;

/// The queue whose rows a statement changes.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) database: &'a Database,
    pub(super) queue: &'a str,
    /// How long the statement may wait for a locked row. All other queues wait with it.
    pub(super) lock_timeout_ms: u32,
}

impl Scope<'_> {
    /// Returns the condition for the queue `$1` and the ids from `$2` to `$3`. Evaluating it sets
    /// the statement's lock timeout, which saves a round trip.
    fn condition(self) -> String {
        format!(
            "queue = $1 and id between $2 and $3
            and (select set_config('lock_timeout', '{}', true)) <> ''",
            self.lock_timeout_ms
        )
    }
}

/// The oldest rows of a queue.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) queue: String,
    /// The age of the first row.
    pub(super) age_ms: u64,
    /// The rows, ordered by id.
    pub(super) rows: Vec<RowSummary>,
    /// Whether a backlog continues after these rows, although the batch had room for more.
    pub(super) is_cut: bool,
}

/// Where to look for a [`Head`].
#[derive(Clone, Copy)]
pub(super) enum Position<'a> {
    /// In the first queue between these two that has rows. If it is `held`, its rows are left out.
    Between { after: Option<&'a str>, before: Option<&'a str>, held: Option<&'a str> },
    /// In this queue, from an id on.
    Within { queue: &'a str, from: i64 },
}

/// A row without its content.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowSummary {
    pub(super) id: i64,
    pub(super) bytes: u64,
    pub(super) has_key: bool,
}

/// A row with its content and its deduplication key.
#[derive(Debug)]
pub(super) struct Claimed {
    pub(super) id: i64,
    pub(super) sent_as: String,
    pub(super) message_id: Vec<u8>,
    pub(super) payload: Option<Vec<u8>>,
    pub(super) contract: Option<Vec<u8>>,
    pub(super) body: Option<String>,
    pub(super) options: Option<String>,
    /// The time of the insert, in milliseconds since 1970.
    pub(super) created_at_ms: u64,
}

/// A row that was refused permanently.
#[derive(Debug)]
pub(super) struct Refused {
    pub(super) id: i64,
    /// The name of an error code.
    pub(super) code: String,
    pub(super) error: String,
}

/// Finds the oldest rows at a position.
pub(super) async fn find_head(
    database: &Database,
    position: Position<'_>,
) -> Result<Option<Head>, Problem> {
    let outbox = &database.tables.outbox;
    let compare = |left: &str, queue: Option<&str>, otherwise: &str| {
        queue.map_or_else(|| otherwise.to_owned(), |queue| format!("{left} {}", literal(queue)))
    };
    let (is_next, is_wanted) = match position {
        Position::Between { after, before, held } => {
            let is_after = compare("queue >", after, "queue is not null");
            let is_before = compare("queue <", before, "true");
            (format!("{is_after} and {is_before}"), compare("head.queue <>", held, "true"))
        }
        Position::Within { queue, from } => {
            (format!("queue = {} and id >= {from}", literal(queue)), "true".to_owned())
        }
    };

    // Measuring a JSON value decompresses it. PostgreSQL evaluates `sized` lazily, so it stops at
    // the first row that exceeds the batch.
    let statements = format!(
        "{READ_SETTINGS}
        select queue, {}, array_to_string(array(
            with sized as materialized (
                select *, count(*) over so_far as place, sum(size) over so_far as total
                from (
                    select id, sent_as is not null as has_key,
                        coalesce(octet_length(payload), octet_length(body::text), 0)
                            + coalesce(octet_length(options::text), 0) as size
                    from {outbox} where queue = head.queue and id >= head.id and {is_wanted}
                    order by id limit {BATCH_ROWS_MAX}
                ) oldest
                window so_far as (order by id rows unbounded preceding)
            )
            select concat_ws(' ', id, size, has_key) from sized
            limit (select place from sized where total > {BATCH_BYTES_MAX} limit 1)
        ), ',')
        from (
            select queue, id, created_at from {outbox} where {is_next} order by queue, id limit 1
        ) head",
        ms_since("created_at")
    );
    let Some(row) = database.first_row_of(&statements).await? else { return Ok(None) };
    let seen = |text: &str| {
        let mut words = text.split(' ');
        Some(RowSummary {
            id: words.next()?.parse().ok()?,
            bytes: words.next()?.parse().ok()?,
            has_key: words.next()? == "t",
        })
    };
    Ok(Some(Head {
        queue: row.try_get(0)?.unwrap_or_default().to_owned(),
        age_ms: row.try_get(1)?.and_then(|ms| ms.parse().ok()).unwrap_or_default(),
        rows: row.try_get(2)?.unwrap_or_default().split(',').map_while(seen).collect(),
        is_cut: false,
    }))
}

/// Returns the lowest `count` ids of a queue in ascending order, as one snapshot sees them.
pub(super) async fn list_ids(
    database: &Database,
    queue: &str,
    count: usize,
) -> Result<Vec<i64>, Problem> {
    let statements = format!(
        "{READ_SETTINGS}
        select array_to_string(array(
            select id from {} where queue = {} order by id limit {count}
        ), ',')",
        database.tables.outbox,
        literal(queue)
    );
    let Some(row) = database.first_row_of(&statements).await? else { return Ok(Vec::new()) };
    let ids = row.try_get(0)?.unwrap_or_default();
    Ok(ids.split(',').map_while(|id| id.parse().ok()).collect())
}

/// Quotes text for a read. [`READ_SETTINGS`] must take effect before planning, in the same
/// transaction. That requires a single simple query, which cannot have parameters.
fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// Assigns a key to each of these rows that has none, and returns the rows ordered by id.
///
/// The statement commits synchronously even if the writers do not. That makes their commits durable
/// too, so a crash cannot undo a row that was published.
pub(super) async fn claim(
    scope: Scope<'_>,
    rows: &[RowSummary],
    keys: &mut Keys,
) -> Result<Vec<Claimed>, Problem> {
    let Scope { database, queue, .. } = scope;
    let in_scope = scope.condition();
    let statement = format!(
        "update {} set
            sent_as = coalesce(sent_as, $6 || ($7 + array_position($5, id) - 1) || '.{LOOK_BACK}'),
            message_id = coalesce(message_id, gen_random_uuid())
        where {in_scope} and id = any($4)
            and (select set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)) <> ''
        returning id, sent_as, uuid_send(message_id), payload, contract, body::text, options::text,
            (greatest(least(extract(epoch from created_at), 1e12), 0) * 1000)::bigint",
        database.tables.outbox
    );
    let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();

    // Only rows without a key use up numbers. Otherwise the keys of a queue that is held for long
    // would fall out of the look-back.
    let without_key: Vec<i64> = rows.iter().filter(|row| !row.has_key).map(|row| row.id).collect();
    let (first, last) = range(&ids);
    let number = keys.take(without_key.len());
    let parameters: &Parameters<'_> = &[
        (&queue, Type::TEXT),
        (&first, Type::INT8),
        (&last, Type::INT8),
        (&ids, Type::INT8_ARRAY),
        (&without_key, Type::INT8_ARRAY),
        (&keys.name, Type::TEXT),
        (&number, Type::INT8),
    ];
    let mut claimed = Vec::with_capacity(ids.len());
    for row in database.query(&statement, parameters).await? {
        // A failover since the poll has lost this row's key. The next poll will notice.
        let Some(sent_as) = row.try_get::<_, Option<String>>(1)? else { return Ok(Vec::new()) };
        claimed.push(Claimed {
            id: row.try_get(0)?,
            sent_as,
            message_id: row.try_get(2)?,
            payload: row.try_get(3)?,
            contract: row.try_get(4)?,
            body: row.try_get(5)?,
            options: row.try_get(6)?,
            created_at_ms: row.try_get::<_, i64>(7)?.unsigned_abs(),
        });
    }
    claimed.sort_unstable_by_key(|row| row.id);
    Ok(claimed)
}

/// Deletes rows that the broker has stored. Each is matched by id and key, because after a failover
/// or a restore another row may have the same id.
///
/// The statement commits asynchronously. A row that a crash brings back still has its key.
pub(super) async fn delete(scope: Scope<'_>, sent: &[(i64, String)]) -> Result<(), Problem> {
    if sent.is_empty() {
        return Ok(());
    }
    let Scope { database, queue, .. } = scope;
    let in_scope = scope.condition();
    let statement = format!(
        "delete from {} where {in_scope} and sent_as = any($4)
            and (select set_config('synchronous_commit', 'off', true)) <> ''",
        database.tables.outbox
    );
    let (ids, keys): (Vec<i64>, Vec<&str>) =
        sent.iter().map(|(id, sent_as)| (*id, sent_as.as_str())).unzip();
    let (first, last) = range(&ids);
    database
        .execute(
            &statement,
            &[
                (&queue, Type::TEXT),
                (&first, Type::INT8),
                (&last, Type::INT8),
                (&keys, Type::TEXT_ARRAY),
            ],
        )
        .await?;
    Ok(())
}

/// Moves rows to the table of refused rows.
pub(super) async fn refuse(scope: Scope<'_>, rows: &[Refused]) -> Result<(), Problem> {
    let Scope { database, queue, .. } = scope;
    let in_scope = scope.condition();
    let Tables { outbox, refused, .. } = &database.tables;
    let statement = format!(
        "with moved as (delete from {outbox} where {in_scope} and id = any($4) returning *)
        insert into {refused} (id, queue, message_id, payload, contract, body, options, created_at,
            refused_at, error_code, error)
        select id, queue, message_id, payload, contract, body, options, created_at,
            clock_timestamp(), $5[array_position($4, id)], $6[array_position($4, id)]
        from moved"
    );
    let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
    let (codes, errors): (Vec<String>, Vec<String>) =
        rows.iter().map(|row| (storable(&row.code), storable(&row.error))).unzip();
    let (first, last) = range(&ids);
    let parameters: &Parameters<'_> = &[
        (&queue, Type::TEXT),
        (&first, Type::INT8),
        (&last, Type::INT8),
        (&ids, Type::INT8_ARRAY),
        (&codes, Type::TEXT_ARRAY),
        (&errors, Type::TEXT_ARRAY),
    ];
    database.execute(&statement, parameters).await.map(drop)
}

fn range(ids: &[i64]) -> (i64, i64) {
    (ids.iter().copied().min().unwrap_or_default(), ids.iter().copied().max().unwrap_or_default())
}

/// Formats an error as one short line of ASCII. The error may quote a row, and its characters must
/// not make the database refuse the statement.
pub(super) fn storable(error: &str) -> String {
    let mut text = String::new();
    for character in printable::line(error).chars().take(ERROR_CHARS_MAX) {
        if character.is_ascii() {
            text.push(character)
        } else {
            text.extend(character.escape_unicode())
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_error_is_one_short_ascii_line() {
        assert_eq!(storable("a\0\n€"), "a\\u0000\\n\\u{20ac}");
        assert_eq!(storable(&"x".repeat(1 << 20)).len(), ERROR_CHARS_MAX);
    }
}
