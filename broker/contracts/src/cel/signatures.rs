//! The parameter and return types of the built-in functions.

use super::types::Type;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Function {
    Size,
    Matches,
    Unique,
    IsNan,
    IsInf,
    Format,
    TypeOf,
    Convert(Conversion),
    Text(TextFunction),
    Is(TextFormat),
    Get(TimePart),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conversion {
    Dyn,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Timestamp,
    Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextFunction {
    Contains,
    StartsWith,
    EndsWith,
    CharAt,
    IndexOf,
    LastIndexOf,
    LowerAscii,
    UpperAscii,
    Replace,
    Split,
    Substring,
    Trim,
    Join,
    Reverse,
    Quote,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextFormat {
    Email,
    Hostname,
    Ip,
    IpPrefix,
    Uri,
    UriRef,
    HostAndPort,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimePart {
    FullYear,
    Month,
    Date,
    DayOfMonth,
    DayOfWeek,
    DayOfYear,
    Hours,
    Minutes,
    Seconds,
    Milliseconds,
}

/// How a function is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    /// `f(a, b)`
    Function,
    /// `a.f(b)`
    Method,
    Both,
}

pub(super) struct Signature {
    pub(super) name: &'static str,
    pub(super) function: Function,
    pub(super) style: Style,
    /// The operand types, the receiver of a method first. `|` separates overloads.
    operands: &'static str,
    result: &'static str,
}

/// The maximum number of operands of a function.
pub(super) const OPERANDS_MAX: usize = 4;

const fn function(
    name: &'static str,
    function: Function,
    operands: &'static str,
    result: &'static str,
) -> Signature {
    Signature { name, function, style: Style::Function, operands, result }
}

const fn method(
    name: &'static str,
    function: Function,
    operands: &'static str,
    result: &'static str,
) -> Signature {
    Signature { name, function, style: Style::Method, operands, result }
}

const OF_DATE: &str = "timestamp|timestamp string";
const OF_TIME: &str = "timestamp|timestamp string|duration";

pub(super) const SIGNATURES: &[Signature] = &[
    Signature {
        style: Style::Both,
        ..method("size", Function::Size, "string|bytes|list|map", "int")
    },
    Signature {
        style: Style::Both,
        ..method("matches", Function::Matches, "string string", "bool")
    },
    function("type", Function::TypeOf, "dyn", "type"),
    function("dyn", Function::Convert(Conversion::Dyn), "dyn", "dyn"),
    function("bool", Function::Convert(Conversion::Bool), "bool|string", "bool"),
    function("int", Function::Convert(Conversion::Int), "int|uint|double|string|timestamp", "int"),
    function("uint", Function::Convert(Conversion::Uint), "int|uint|double|string", "uint"),
    function("double", Function::Convert(Conversion::Double), "int|uint|double|string", "double"),
    function(
        "string",
        Function::Convert(Conversion::String),
        "bool|int|uint|double|string|bytes|timestamp|duration",
        "string",
    ),
    function("bytes", Function::Convert(Conversion::Bytes), "string|bytes", "bytes"),
    function(
        "timestamp",
        Function::Convert(Conversion::Timestamp),
        "string|int|timestamp",
        "timestamp",
    ),
    function("duration", Function::Convert(Conversion::Duration), "string|duration", "duration"),
    function("strings.quote", Function::Text(TextFunction::Quote), "string", "string"),
    method("contains", Function::Text(TextFunction::Contains), "string string|bytes bytes", "bool"),
    method(
        "startsWith",
        Function::Text(TextFunction::StartsWith),
        "string string|bytes bytes",
        "bool",
    ),
    method("endsWith", Function::Text(TextFunction::EndsWith), "string string|bytes bytes", "bool"),
    method("charAt", Function::Text(TextFunction::CharAt), "string int", "string"),
    method(
        "indexOf",
        Function::Text(TextFunction::IndexOf),
        "string string|string string int",
        "int",
    ),
    method(
        "lastIndexOf",
        Function::Text(TextFunction::LastIndexOf),
        "string string|string string int",
        "int",
    ),
    method("lowerAscii", Function::Text(TextFunction::LowerAscii), "string", "string"),
    method("upperAscii", Function::Text(TextFunction::UpperAscii), "string", "string"),
    method(
        "replace",
        Function::Text(TextFunction::Replace),
        "string string string|string string string int",
        "string",
    ),
    method(
        "split",
        Function::Text(TextFunction::Split),
        "string string|string string int",
        "list(string)",
    ),
    method(
        "substring",
        Function::Text(TextFunction::Substring),
        "string int|string int int",
        "string",
    ),
    method("trim", Function::Text(TextFunction::Trim), "string", "string"),
    method(
        "join",
        Function::Text(TextFunction::Join),
        "list(string)|list(string) string",
        "string",
    ),
    method("reverse", Function::Text(TextFunction::Reverse), "string", "string"),
    method("format", Function::Format, "string list", "string"),
    method("unique", Function::Unique, "list(scalar)", "bool"),
    method("isNan", Function::IsNan, "double", "bool"),
    method("isInf", Function::IsInf, "double|double int", "bool"),
    method("isEmail", Function::Is(TextFormat::Email), "string", "bool"),
    method("isHostname", Function::Is(TextFormat::Hostname), "string", "bool"),
    method("isIp", Function::Is(TextFormat::Ip), "string|string int", "bool"),
    method(
        "isIpPrefix",
        Function::Is(TextFormat::IpPrefix),
        "string|string int|string bool|string int bool",
        "bool",
    ),
    method("isUri", Function::Is(TextFormat::Uri), "string", "bool"),
    method("isUriRef", Function::Is(TextFormat::UriRef), "string", "bool"),
    method("isHostAndPort", Function::Is(TextFormat::HostAndPort), "string bool", "bool"),
    method("getFullYear", Function::Get(TimePart::FullYear), OF_DATE, "int"),
    method("getMonth", Function::Get(TimePart::Month), OF_DATE, "int"),
    method("getDate", Function::Get(TimePart::Date), OF_DATE, "int"),
    method("getDayOfMonth", Function::Get(TimePart::DayOfMonth), OF_DATE, "int"),
    method("getDayOfWeek", Function::Get(TimePart::DayOfWeek), OF_DATE, "int"),
    method("getDayOfYear", Function::Get(TimePart::DayOfYear), OF_DATE, "int"),
    method("getHours", Function::Get(TimePart::Hours), OF_TIME, "int"),
    method("getMinutes", Function::Get(TimePart::Minutes), OF_TIME, "int"),
    method("getSeconds", Function::Get(TimePart::Seconds), OF_TIME, "int"),
    method("getMilliseconds", Function::Get(TimePart::Milliseconds), OF_TIME, "int"),
];

impl Signature {
    pub(super) fn takes(&self, operands: &[&Type]) -> bool {
        self.operands.split('|').any(|overload| {
            overload.split(' ').count() == operands.len()
                && overload.split(' ').zip(operands).all(|(wanted, operand)| is_a(operand, wanted))
        })
    }

    pub(super) fn result(&self) -> Type {
        named(self.result)
    }

    /// Lists the overloads, for an error.
    pub(super) fn usage(&self) -> String {
        let call = |overload: &str| {
            let operands: Vec<&str> = overload.split(' ').collect();
            match self.style {
                Style::Function => format!("`{}({})`", self.name, operands.join(", ")),
                Style::Method | Style::Both => {
                    format!("`{}.{}({})`", operands[0], self.name, operands[1..].join(", "))
                }
            }
        };
        self.operands.split('|').map(call).collect::<Vec<_>>().join(" or ")
    }
}

fn is_a(operand: &Type, wanted: &str) -> bool {
    match (operand, wanted) {
        (_, "dyn") | (Type::Dyn, _) | (Type::List(_), "list") | (Type::Map(..), "map") => true,
        (Type::List(element), "list(string)") => element.fits(&Type::String),
        (Type::List(element), "list(scalar)") => {
            !matches!(**element, Type::List(_) | Type::Map(..) | Type::Message(_))
        }
        _ => *operand.plain() == named(wanted),
    }
}

fn named(name: &str) -> Type {
    match name {
        "bool" => Type::Bool,
        "int" => Type::Int,
        "uint" => Type::Uint,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "timestamp" => Type::Timestamp,
        "duration" => Type::Duration,
        "type" => Type::Meta,
        "list(string)" => Type::List(Type::String.into()),
        _ => Type::Dyn,
    }
}
