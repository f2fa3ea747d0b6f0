//! Answers what things cost, until Ctrl-C or SIGTERM: `cargo run -p example-pricing --bin desk`.

use std::time::Duration;

use example_pricing::queues::rpc_services::{PricingHandlers, PricingServer};
use example_pricing::queues::shop::v1::{Quote, QuoteRequest};
use qwerq::call_errors::{AppCode, CallError};
use qwerq::{App, CallInfo};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let app = App::connect(example_pricing::broker()).await?;
    // After a signal, the app takes no new calls and finishes the open ones.
    app.service(PricingServer::new(Desk)).on_ready(|| println!("the desk is open")).run().await?;
    println!("closed");
    Ok(())
}

struct Desk;

impl PricingHandlers for Desk {
    async fn get_quote(&self, request: QuoteRequest, call: CallInfo) -> Result<Quote, CallError> {
        let cents = match request.article.as_str() {
            "tea" => 495,
            "coffee" => 895,
            article => {
                let message = format!("nobody knows what {article:?} costs");
                return Err(CallError::new(AppCode::NOT_FOUND, message));
            }
        };
        let full = cents * u64::from(request.quantity);

        // A real discount would need a stock lookup, so it is skipped near the deadline.
        if request.quantity >= 10 && call.remaining() > Duration::from_millis(100) {
            return Ok(Quote { total_cents: full * 9 / 10, discount: "bulk".to_owned() });
        }
        Ok(Quote { total_cents: full, discount: String::new() })
    }
}
