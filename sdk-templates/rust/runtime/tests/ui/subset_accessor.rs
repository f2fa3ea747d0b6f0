//! Accessors that would return one value of the contract as another.

#[qwerq::enumeration("shop.v1.Status", subset)]
#[derive(Clone, Copy, Debug, PartialEq)]
enum OnlyPaid {
    Paid = 2,
}

#[qwerq::queue("orders.created", subset)]
struct WithoutPlaceholder {
    #[prost(enumeration = "OnlyPaid")]
    status: i32,
}

#[qwerq::enumeration("shop.v1.Sample.Color", subset)]
#[derive(Clone, Copy, Debug, PartialEq)]
enum OnlyRed {
    Red,
}

#[qwerq::queue("samples", subset, own_types)]
struct WithRealDefault {
    #[prost(enumeration = "OnlyRed")]
    color: i32,
}

fn main() {}
