//! Defaults that the contract does not have.

#[qwerq::enumeration("shop.v1.Status")]
#[derive(Clone, Copy, Debug, PartialEq)]
enum Status {
    Paid = 2,
    Unspecified = 0,
    Open = 1,
}

#[qwerq::queue("orders.created", subset)]
struct Differs {
    #[prost(default = "0")]
    id: String,
    #[prost(default = "5")]
    total: i64,
    #[prost(enumeration = "Status", default = "Paid")]
    status: i32,
}

#[qwerq::queue("orders.created", subset, own_types)]
struct Converted {
    #[prost(default = -1)]
    total: i64,
}

#[qwerq::queue("orders.created", subset)]
struct Same {
    #[prost(default = "")]
    id: String,
    #[prost(default = "0x0")]
    total: i64,
    #[prost(enumeration = "Status", default = "Unspecified")]
    status: i32,
}

fn main() {}
