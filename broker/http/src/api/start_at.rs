//! Parses the `from` parameter, which selects a start position.

use qwerq_proto::{ErrorCode, wire};

use crate::problem::Problem;

/// Reads one of the forms that `--from` takes on the command line.
pub(crate) fn parse(text: &str) -> Result<wire::StartAt, Problem> {
    let refused = |why| {
        Problem::new(ErrorCode::InvalidArgument, format!("from: {why}")).detail("field", "from")
    };
    Ok(wire::StartAt { at: Some(qwerq_json::start_at::parse(text).map_err(refused)?) })
}
