//! Loads the contracts that a crate is checked against from `qwerq.lock` and its descriptor file.
//!
//! The lock file is searched for from `CARGO_MANIFEST_DIR` upwards, unless `schema = ".."` gives
//! its path. `codegen/src/lock/mod.rs` writes both files, and docs/adr/clients/0012 explains the
//! format.

mod descriptor;
mod descriptor_proto;
pub(crate) mod schema;
mod text;

use std::{
    collections::BTreeMap,
    env, fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};

use proc_macro2::{Literal, Span, TokenStream};
use quote::quote;
use sha2::{Digest, Sha256};
use syn::LitStr;

use self::schema::{Enum, File, Message};
use crate::suggestion::{self, GEN, gen_infers, remedy};

/// The name of the lock file.
const LOCK: &str = "qwerq.lock";

/// The name of the descriptor file in the same directory.
const DESCRIPTORS: &str = "qwerq.descriptors.binpb";

/// The hint for a missing lock file.
const CREATE_HINT: &str = "`qwer-q gen` writes it, in the folder of qwerq.toml (an empty \
    qwerq.toml takes all contracts of the broker); commit it together with \
    qwerq.descriptors.binpb";

/// The hint for a damaged lock file.
const RESTORE_HINT: &str =
    "restore both files from version control, or regenerate them with `qwer-q gen`";

/// The contracts of a lock with their types.
#[derive(Debug)]
pub(crate) struct Lock {
    location: Location,
    contracts: Vec<LockedContract>,
    files: Vec<File>,
    /// The declared groups, as `(queue, group)` pairs.
    groups: Vec<(String, String)>,
    /// The queues that are jobs of a router.
    jobs: Vec<String>,
}

/// One queue's contract.
#[derive(Debug)]
pub(crate) struct LockedContract {
    pub(crate) queue: String,
    pub(crate) version: u32,
    pub(crate) message_type: String,
    pub(crate) reply_type: Option<String>,
    pub(crate) result_type: Option<String>,
    pub(crate) fingerprint: [u8; 32],
    /// Indices into `Lock::files`.
    files: Vec<usize>,
}

impl LockedContract {
    /// Formats a type name for errors, such as `shop.v1.Order v4`. Omits the version if no broker
    /// has assigned one.
    pub(crate) fn versioned(&self, type_name: &str) -> String {
        match self.version {
            0 => type_name.to_owned(),
            version => format!("{type_name} v{version}"),
        }
    }
}

impl Lock {
    /// Loads the current crate's lock file, or the one at `schema`, which is a file or directory
    /// relative to the crate.
    ///
    /// # Errors
    /// Fails if the lock file is missing or invalid. The error points at `schema` if present, and
    /// otherwise at `attribute`.
    pub(crate) fn load(attribute: Span, schema: Option<&LitStr>) -> syn::Result<Arc<Lock>> {
        let span = schema.map_or(attribute, LitStr::span);
        let root = env::var_os("CARGO_MANIFEST_DIR").map_or_else(PathBuf::new, PathBuf::from);
        let location = match schema {
            Some(schema) => Location::named(&root, &schema.value()),
            None => Location::found(&root),
        };
        location.and_then(cached).map_err(|what| syn::Error::new(span, what))
    }

    /// Looks up a queue's contract.
    ///
    /// # Errors
    /// Fails if there is none, and suggests a similar queue name.
    pub(crate) fn contract(&self, queue: &LitStr) -> syn::Result<&LockedContract> {
        let name = queue.value();
        self.contracts.iter().find(|contract| contract.queue == name).ok_or_else(|| {
            let hint =
                suggestion::hint(&name, self.contracts.iter().map(|contract| &*contract.queue));
            let what = format!("no contract of queue `{name}` in {}; {hint}", self.shown());
            let advice = advice(
                "if the queue is new, run `qwer-q gen` to add its contract to the lock file",
            );
            syn::Error::new(queue.span(), format!("{what}\n{advice}"))
        })
    }

    /// All contracts, sorted by queue.
    pub(crate) fn contracts(&self) -> &[LockedContract] {
        &self.contracts
    }

    /// The declared groups of a queue.
    pub(crate) fn groups(&self, queue: &str) -> Vec<&str> {
        self.groups.iter().filter(|(of, _)| of == queue).map(|(_, group)| group.as_str()).collect()
    }

    /// The contracts of each router's jobs, by the router's name.
    pub(crate) fn routers(&self) -> BTreeMap<&str, Vec<&LockedContract>> {
        let mut routers = BTreeMap::<_, Vec<_>>::new();
        for contract in self.contracts.iter().filter(|contract| self.jobs.contains(&contract.queue))
        {
            if let Some((router, _)) = contract.queue.rsplit_once('.') {
                routers.entry(router).or_default().push(contract);
            }
        }
        routers
    }

    /// Looks up a message type in a contract.
    pub(crate) fn message<'l>(
        &'l self,
        contract: &'l LockedContract,
        name: &str,
    ) -> Option<&'l Message> {
        self.messages(contract).find(|message| message.name == name)
    }

    /// Every message type of a contract.
    pub(crate) fn messages<'l>(
        &'l self,
        contract: &'l LockedContract,
    ) -> impl Iterator<Item = &'l Message> + Clone {
        contract.files.iter().flat_map(|at| &self.files[*at].messages)
    }

    /// Whether a contract gives the field with this full name proto3's label `optional`.
    pub(crate) fn declares_optional(&self, contract: &LockedContract, field: &str) -> bool {
        contract.files.iter().any(|at| self.files[*at].optional_fields.contains(field))
    }

    /// Looks up an enum in a contract.
    pub(crate) fn enumeration<'l>(
        &'l self,
        contract: &'l LockedContract,
        name: &str,
    ) -> Option<&'l Enum> {
        self.enums(contract).find(|found| found.name == name)
    }

    /// Every enum type of a contract.
    pub(crate) fn enums<'l>(
        &'l self,
        contract: &'l LockedContract,
    ) -> impl Iterator<Item = &'l Enum> + Clone {
        contract.files.iter().flat_map(|at| &self.files[*at].enums)
    }

    /// The lock's path, for messages.
    pub(crate) fn shown(&self) -> &str {
        &self.location.shown
    }

    /// Generates an item that triggers recompilation when the lock file changes. The lock file
    /// contains the descriptors' hash, and including those for every attribute would waste memory.
    pub(crate) fn tracked(&self) -> TokenStream {
        tracked(&self.location.path)
    }

    /// Like [`Self::tracked`], but for both files. Meant for macros that are used once per crate.
    pub(crate) fn tracked_with_descriptors(&self) -> TokenStream {
        let lock = tracked(&self.location.path);
        let descriptors = tracked(&self.location.descriptors());
        quote!(#lock #descriptors)
    }

    /// Reads a lock and the descriptor file beside it.
    fn read(location: Location) -> Result<Lock, String> {
        let broken = |what: String| format!("{}: {what}\n{RESTORE_HINT}", location.shown);
        let unreadable = |error: io::Error| {
            format!("{} or the descriptors beside it cannot be read: {error}", location.shown)
        };
        let bytes = fs::read(&location.path).map_err(unreadable)?;
        let text = String::from_utf8(bytes).map_err(|_| broken("is not UTF-8".to_owned()))?;
        let text = text::read(&text).map_err(broken)?;
        if text.descriptors != DESCRIPTORS {
            return Err(broken(format!(
                "names the descriptor file {:?} instead of {DESCRIPTORS:?}",
                text.descriptors
            )));
        }

        let bytes = match fs::read(location.descriptors()) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(broken(format!(
                    "{DESCRIPTORS} is missing beside it; commit both files together"
                )));
            }
            Err(error) => return Err(unreadable(error)),
        };
        if sha256_hex(&bytes) != text.sha256 {
            return Err(broken(format!(
                "{DESCRIPTORS} does not match the recorded hash; commit both files together"
            )));
        }

        let decoded = descriptor::decode(&bytes)
            .map_err(|_| broken(format!("{DESCRIPTORS} is not a valid descriptor set")))?;
        let mut keys: Vec<String> = Vec::with_capacity(decoded.len());
        let mut files = Vec::with_capacity(decoded.len());
        for (name, file) in decoded {
            // The second file with the same name has the key `name~2`.
            let mut numbered =
                std::iter::once(name.clone()).chain((2..).map(|number| format!("{name}~{number}")));
            keys.push(
                numbered
                    .find(|key| !keys.contains(key))
                    .expect("there are more numbers than files"),
            );
            files.push(file);
        }

        let mut contracts = Vec::new();
        for locked in text.contracts {
            let mut indexes = Vec::new();
            for name in &locked.files {
                let Some(at) = keys.iter().position(|key| key == name) else {
                    let queue = &locked.queue;
                    return Err(broken(format!(
                        "queue {queue}: {DESCRIPTORS} has no file {name:?}"
                    )));
                };
                indexes.push(at);
            }
            contracts.push(LockedContract {
                files: indexes,
                queue: locked.queue,
                version: locked.version,
                message_type: locked.message_type,
                reply_type: locked.reply_type,
                result_type: locked.result_type,
                fingerprint: locked.fingerprint,
            });
        }
        Ok(Lock { contracts, location, files, groups: text.groups, jobs: text.jobs })
    }
}

/// The location of a lock file.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Location {
    path: PathBuf,
    /// The path relative to the crate, for error messages.
    shown: String,
}

impl Location {
    /// Finds the nearest lock file in `folder` or its ancestors.
    fn found(folder: &Path) -> Result<Location, String> {
        let mut candidates = folder.ancestors().map(|folder| folder.join(LOCK)).enumerate();
        let found = candidates
            .find(|(_, path)| path.is_file())
            .map(|(up, path)| Location { path, shown: "../".repeat(up) + LOCK });
        found.ok_or_else(|| {
            let nowhere =
                format!("there is no {LOCK} in {} or a folder above it", folder.display());
            format!(
                "{nowhere}\n{}\nif it is elsewhere, set `schema = \"path/to/{LOCK}\"`",
                advice(CREATE_HINT)
            )
        })
    }

    /// Resolves an explicit path to a lock file or its directory.
    fn named(root: &Path, shown: &str) -> Result<Location, String> {
        let path = root.join(shown);
        let path = if path.is_dir() { path.join(LOCK) } else { path };
        if path.is_file() {
            return Ok(Location { path, shown: shown.to_owned() });
        }
        Err(format!(
            "there is no lock at {shown}; the path is relative to the folder of \
             Cargo.toml\n{}",
            advice(CREATE_HINT)
        ))
    }

    fn descriptors(&self) -> PathBuf {
        self.path.with_file_name(DESCRIPTORS)
    }
}

/// Returns `hint`, and how to infer a contract. If `gen` infers it, that one command is enough.
fn advice(hint: &str) -> String {
    if gen_infers() { GEN.to_owned() } else { format!("{hint}\n{}", remedy()) }
}

fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn tracked(path: &Path) -> TokenStream {
    let path = Literal::string(&path.display().to_string());
    quote!(
        const _: &[u8] = ::core::include_bytes!(#path);
    )
}

/// A file's size and modification time, used to detect changes.
type Stamp = Option<(u64, SystemTime)>;

/// The last lock file read, with the stamps of both files from before the read. A crate's
/// attributes share one lock file, but it can change while an IDE's macro server is running.
static LAST: Mutex<Option<([Stamp; 2], Arc<Lock>)>> = Mutex::new(None);

fn cached(location: Location) -> Result<Arc<Lock>, String> {
    let stamps = [stamp(&location.path), stamp(&location.descriptors())];
    // A panic cannot leave the cache half updated.
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((known, lock)) = &*last
        && lock.location == location
        && *known == stamps
    {
        return Ok(Arc::clone(lock));
    }
    let lock = Arc::new(Lock::read(location)?);
    *last = Some((stamps, Arc::clone(&lock)));
    Ok(lock)
}

fn stamp(path: &Path) -> Stamp {
    let data = fs::metadata(path).ok()?;
    Some((data.len(), data.modified().ok()?))
}

#[cfg(test)]
mod tests;
