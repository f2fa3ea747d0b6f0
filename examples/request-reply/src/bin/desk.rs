//! Answers what things cost, until Ctrl-C or SIGTERM: `cargo run -p example-pricing --bin desk`.

use std::time::Duration;

use example_pricing::queues::{
    self,
    shop::v1::{Quote, QuoteRequest},
};
use qwerq::{CallInfo, ErrorCode, Status};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let queues = queues::connect(&example_pricing::broker()).await?;
    // The desk takes on nothing more then, and finishes what it has begun.
    queues.client().close_on_signals()?;
    println!("the desk is open");
    queues.pricing_get_quote().serve(quote).await?;
    queues.client().close().await?;
    println!("closed");
    Ok(())
}

async fn quote(request: QuoteRequest, call: CallInfo) -> Result<Quote, Status> {
    let cents = match request.article.as_str() {
        "tea" => 495,
        "coffee" => 895,
        article => {
            return Err(Status::new(
                ErrorCode::InvalidArgument,
                format!("nobody knows what {article:?} costs"),
            ));
        }
    };
    let full = cents * u64::from(request.quantity);
    // A discount takes a look at the stock, which callers in a hurry do without.
    let in_bulk = request.quantity >= 10 && call.remaining() > Duration::from_millis(100);
    Ok(match in_bulk {
        true => Quote { total_cents: full * 9 / 10, discount: "bulk".to_owned() },
        false => Quote { total_cents: full, discount: String::new() },
    })
}
