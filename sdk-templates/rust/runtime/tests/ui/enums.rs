//! Enums and `with` modules that do not match, and enums whose meaning the macro would change.

#[qwerq::queue("orders.paid")]
enum NoOneof {
    Paid,
}

#[qwerq::queue("imports", schema = "../../imports")]
enum Drifted {
    Everything { force: bool },
    User { id: String },
    Folder(String),
    #[qwerq(other)]
    Unknown(u32),
}

#[qwerq::message(subset, schema = "../../imports")]
enum Step {
    PingIp,
}

#[qwerq::message(schema = "../../imports")]
struct NotInTheLock;

#[qwerq::enumeration("imports.v1.Format", schema = "../../imports")]
#[derive(PartialEq, PartialOrd)]
enum Sorted {
    Json,
    Csv,
}

#[qwerq::enumeration("imports.v1.Format", schema = "../../imports")]
enum Cast {
    Csv,
    Json,
}

#[qwerq::enumeration("imports.v1.Format", schema = "../../imports")]
#[derive(PartialEq, PartialOrd)]
#[repr(i16)]
enum Accepted {
    Json = 2,
    Csv = 1,
}

#[qwerq::message(subset, schema = "../../imports")]
struct Export {
    #[qwerq(with = text)]
    round: char,
    #[qwerq(with = text)]
    source: char,
    title: NaiveDateTime,
}

struct NaiveDateTime;

mod text {
    pub fn to_wire(value: &char) -> Result<String, qwerq::FieldError> {
        Ok(value.to_string())
    }

    pub fn from_wire(wire: String) -> Result<char, qwerq::FieldError> {
        wire.parse().map_err(qwerq::FieldError::new)
    }
}

fn main() {}
