//! Parses `qwerq.lock`.
//!
//! This uses the document API of `toml`, so that users of the macros need not compile serde.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The supported lock file format.
const FORMAT: &str = "1";

/// The contents of a lock file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LockFile {
    /// The name of the descriptor file, which is in the same directory.
    pub(crate) descriptors: String,
    /// The descriptor file's SHA-256 hash, in hex.
    pub(crate) sha256: String,
    /// The contracts in file order.
    pub(crate) contracts: Vec<ContractEntry>,
    /// The declared groups, as `(queue, group)` pairs.
    pub(crate) groups: Vec<(String, String)>,
    /// The queues that are jobs of a router.
    pub(crate) jobs: Vec<String>,
}

/// One `[[contract]]`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ContractEntry {
    pub(crate) queue: String,
    pub(crate) version: u32,
    pub(crate) message_type: String,
    pub(crate) reply_type: Option<String>,
    pub(crate) result_type: Option<String>,
    pub(crate) fingerprint: [u8; 32],
    pub(crate) files: Vec<String>,
}

/// Parses a lock file.
///
/// # Errors
/// Returns a description of the problem, with a line number where there is one.
pub(crate) fn read(text: &str) -> Result<LockFile, String> {
    // Some editors put a byte order mark in front.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    // Check the format first, because a newer one might not even parse.
    match text.lines().find_map(|line| line.trim().strip_prefix("format = ")) {
        Some(FORMAT) => {}
        Some(other) => {
            return Err(format!(
                "has format {other}, and this version of qwerq reads {FORMAT}: use the same \
                 version everywhere"
            ));
        }
        None => return Err("has no `format` key, so it was not written by `qwer-q gen`".to_owned()),
    }

    let document = DeTable::parse(text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        error_at(text, offset, &format!("invalid TOML: {}", error.message()))
    })?;
    let mut root = Table { source: text, offset: 0, entries: document.into_inner() };
    root.number("format")?;
    root.string("runtime")?;
    let mut descriptors = root.take("descriptors", "a table", |value| Table::new(text, value))?;
    let contracts = root.optional("contract", Table::tables)?.unwrap_or_default();
    root.finish("the top-level table")?;

    let lock = LockFile {
        descriptors: descriptors.string("file")?,
        sha256: descriptors.string("sha256")?,
        contracts: contracts.into_iter().map(contract).collect::<Result<_, _>>()?,
        groups: text.lines().filter_map(group).collect(),
        jobs: text.lines().filter_map(job).collect(),
    };
    descriptors.finish("[descriptors]")?;
    Ok(lock)
}

fn contract(mut table: Table<'_>) -> Result<ContractEntry, String> {
    let queue = table.string("queue")?;
    let fingerprint = hex::FromHex::from_hex(table.string("fingerprint")?)
        .map_err(|_| format!("queue {queue}: its fingerprint is not 64 hexadecimal digits"))?;

    let contract = ContractEntry {
        queue,
        version: table.number("version")?,
        message_type: table.string("message_type")?,
        reply_type: table.optional("reply_type", Table::string)?,
        result_type: table.optional("result_type", Table::string)?,
        fingerprint,
        files: table.strings("files")?,
    };
    table.finish("[[contract]]")?;
    Ok(contract)
}

/// Parses `# group GROUP of queue QUEUE[, remark]` into `(queue, group)`.
fn group(line: &str) -> Option<(String, String)> {
    let (group, queue) = line.trim().strip_prefix("# group ")?.split_once(" of queue ")?;
    Some((queue.split(',').next()?.to_owned(), group.to_owned()))
}

/// Parses `# job QUEUE of service SERVICE` into the queue's name.
fn job(line: &str) -> Option<String> {
    let (queue, _) = line.trim().strip_prefix("# job ")?.split_once(" of service ")?;
    Some(queue.to_owned())
}

/// A TOML table whose entries are removed as they are read.
struct Table<'a> {
    /// The whole file, for line numbers.
    source: &'a str,
    /// The byte offset of the table's header.
    offset: usize,
    entries: DeTable<'a>,
}

impl<'a> Table<'a> {
    fn new(source: &'a str, value: &Spanned<DeValue<'a>>) -> Option<Self> {
        let entries = value.get_ref().as_table()?.clone();
        Some(Table { source, offset: value.span().start, entries })
    }

    fn string(&mut self, key: &str) -> Result<String, String> {
        self.take(key, "a string", |value| value.get_ref().as_str().map(str::to_owned))
    }

    fn number(&mut self, key: &str) -> Result<u32, String> {
        self.take(key, "an unsigned 32-bit integer", |value| {
            let integer = value.get_ref().as_integer()?;
            u32::from_str_radix(integer.as_str(), integer.radix()).ok()
        })
    }

    fn strings(&mut self, key: &str) -> Result<Vec<String>, String> {
        self.take(key, "an array of strings", |value| {
            let items = value.get_ref().as_array()?;
            items.iter().map(|item| item.get_ref().as_str().map(str::to_owned)).collect()
        })
    }

    fn tables(&mut self, key: &str) -> Result<Vec<Self>, String> {
        let source = self.source;
        self.take(key, "an array of tables", |value| {
            value.get_ref().as_array()?.iter().map(|item| Table::new(source, item)).collect()
        })
    }

    fn optional<T>(
        &mut self,
        key: &str,
        read: fn(&mut Self, &str) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        self.entries.contains_key(key).then(|| read(self, key)).transpose()
    }

    fn take<T>(
        &mut self,
        key: &str,
        expected: &str,
        convert: impl FnOnce(&Spanned<DeValue<'a>>) -> Option<T>,
    ) -> Result<T, String> {
        let Some(value) = self.entries.remove(key) else {
            return Err(error_at(self.source, self.offset, &format!("missing key `{key}`")));
        };
        convert(&value).ok_or_else(|| {
            error_at(self.source, value.span().start, &format!("`{key}` must be {expected}"))
        })
    }

    /// Rejects any key that has not been read.
    fn finish(self, table: &str) -> Result<(), String> {
        let Some(key) = self.entries.keys().next() else { return Ok(()) };
        let message = format!("unknown key `{}` in {table}", key.get_ref());
        Err(error_at(self.source, key.span().start, &message))
    }
}

/// Prefixes `message` with the line number of a byte offset in `source`.
fn error_at(source: &str, offset: usize, message: &str) -> String {
    let line = 1 + source.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    format!("line {line}: {message}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK: &str = include_str!("../../../tests/data/orders/rust/qwerq.lock");

    #[test]
    fn a_generated_lock_is_parsed() {
        let lock = read(LOCK).unwrap();
        assert_eq!((lock.descriptors.as_str(), lock.sha256.len()), ("qwerq.descriptors.binpb", 64));
        let [orders] = &*lock.contracts else { panic!("{lock:?}") };
        assert_eq!(
            (orders.queue.as_str(), orders.version, orders.message_type.as_str()),
            ("orders", 1, "shop.v1.Order")
        );
        assert_eq!(
            (orders.reply_type.as_deref(), &orders.fingerprint[..2]),
            (None, [0x8d, 0x4f].as_slice())
        );
        assert_eq!(orders.files, ["shop/v1/order.proto"]);
        // As git leaves it on Windows.
        assert_eq!(read(&LOCK.replace('\n', "\r\n")).unwrap(), lock);
        assert_eq!(
            read(include_str!("../../../examples/request-reply/qwerq.lock"))
                .unwrap()
                .contracts
                .len(),
            1
        );
    }

    #[test]
    fn parse_errors_include_their_line() {
        for (from, to, expected) in [
            ("format = 1", "format = 9", "has format 9, and this version of qwerq reads 1"),
            ("format = 1", "", "has no `format` key"),
            ("version = 1", "<<<<<<< HEAD", "line 12: invalid TOML"),
            (
                "version = 1",
                "version = \"1\"",
                "line 12: `version` must be an unsigned 32-bit integer",
            ),
            (
                "version = 1",
                "version = 99999999999",
                "line 12: `version` must be an unsigned 32-bit integer",
            ),
            (
                "version = 1",
                "version = 1\nowner = \"me\"",
                "line 13: unknown key `owner` in [[contract]]",
            ),
            ("version = 1", "version = 1\nversion = 1", "line 13: invalid TOML: duplicate key"),
            ("message_type = \"shop.v1.Order\"\n", "", "line 10: missing key `message_type`"),
            ("\"shop.v1.Order\"", "\"shop.v1.Order", "line 13: invalid TOML"),
            (
                "fingerprint = \"8d",
                "fingerprint = \"zz",
                "queue orders: its fingerprint is not 64 hexadecimal digits",
            ),
            ("order.proto\",\n]\n", "order.proto\",\n", "line 16: invalid TOML: unclosed array"),
        ] {
            assert!(LOCK.contains(from), "{from}");
            let error = read(&LOCK.replacen(from, to, 1)).unwrap_err();
            assert!(error.contains(expected), "{from} -> {to}: {error}");
        }
    }

    #[test]
    fn groups_are_read_from_comments() {
        let lines =
            "# group audit of queue jobs, from the broker\r\n# group a.b of queue mails\r\n";
        let groups = read(&format!("{lines}{LOCK}")).unwrap().groups;
        assert_eq!(
            groups[..2],
            [("jobs".to_owned(), "audit".to_owned()), ("mails".to_owned(), "a.b".to_owned())]
        );
    }

    #[test]
    fn strings_are_toml_strings() {
        for (quoted, expected) in [
            (r#""a""#, Some("a")),
            (r#""\"\\\t\u00e9\U0001F980""#, Some("\"\\\té🦀")),
            (r"'a\b'", Some(r"a\b")),
            (r#""a" # b"#, Some("a")),
            (r#""a"#, None),
            (r#""\q""#, None),
            ("a", None),
        ] {
            let lock = read(&LOCK.replace("\"orders\"", quoted)).ok();
            assert_eq!(lock.as_ref().map(|lock| &*lock.contracts[0].queue), expected, "{quoted}");
        }
    }
}
