//! `qwer-q outbox retry`: moves refused rows back into the outbox, behind the rows that wait there.

use std::time::Duration;

use clap::Args;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::input::queue_arg::OptionalQueueArg;
use qwerq_cli_support::output::{Output, say};
use qwerq_text::quantity::counted;
use tokio_postgres::types::Type;

use crate::database::{Database, DatabaseArgs, Needs, Table, Tables};

/// Text that `--help` prints after the flags.
pub(crate) const EXAMPLES: &str = "\
Correct the cause first: the contract, a limit of the queue, or the row in qwerq_outbox_refused. The messages keep their ids.

Examples:
  qwer-q outbox retry
  qwer-q outbox retry orders --code message-too-large
  qwer-q outbox retry --id 4711";

const NEEDS: Needs = &[(Table::Refused, "select, delete"), (Table::Outbox, "insert")];

/// One statement moves all rows, however many there are.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
pub(crate) struct RetryArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    /// Only the row with this id in qwerq_outbox_refused; can be repeated
    #[arg(long, value_name = "N")]
    id: Vec<i64>,
    /// Only rows with this error code, such as schema-violation
    #[arg(long, value_name = "CODE")]
    code: Option<String>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    database: DatabaseArgs,
}

pub(crate) async fn run(args: &RetryArgs) -> Result<(), Failure> {
    let database = Database::open_for_command(&args.database, NEEDS, STATEMENT_TIMEOUT).await?;
    let Tables { outbox, refused, .. } = &database.tables;
    // A JSON row keeps its time, which selects the contract version that reads it.
    let statement = format!(
        "with moved as (
            delete from {refused}
            where ($1 is null or queue = $1) and ($2 is null or error_code = $2) and (cardinality($3) = 0 or id = any($3))
            returning *
        )
        insert into {outbox} (queue, message_id, payload, contract, body, options, created_at)
        select queue, message_id, payload, contract, body, options,
            case when body is null then clock_timestamp() else created_at end
        from moved order by id"
    );
    let rows = database
        .execute(
            &statement,
            &[(&args.queue.0, Type::TEXT), (&args.code, Type::TEXT), (&args.id, Type::INT8_ARRAY)],
        )
        .await?;
    if rows == 0 && !args.id.is_empty() {
        let failure = Failure::failed("no refused row has such an id");
        return Err(
            failure.next_step(format!("`select id, queue, error from {refused}` lists them"))
        );
    }

    if args.json {
        let mut output = Output::stdout();
        output.json(&serde_json::json!({ "retried": rows }))?;
        return output.flush();
    }
    say(format!("moved {} back to the outbox", counted(rows, "refused row", "refused rows")))
}
