//! A hand-written `Debug` for a struct whose tokens do not show that it converts.

#[derive(qwerq::Field)]
struct Token(String);

#[qwerq::queue("orders.paid")]
struct Payment {
    order_id: Token,
    cents: i64,
}

impl std::fmt::Debug for Payment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Payment")
    }
}

fn main() {}
