//! The name and the file of a queue's service, which must suit every language of protoc.

use heck::ToUpperCamelCase;
use sha2::{Digest as _, Sha256};

use crate::ir::{ClientModel, clients::Member};
use crate::lower::go::BUILD_SUFFIXES;

/// The folder of the services' files.
pub(super) const FOLDER: &str = "queues";

/// The longest name that is kept whole. The name of a Java class file repeats it, and may have 255
/// bytes.
const WORDS_BYTES_MAX: usize = 80;

/// The names of one service.
pub(crate) struct ServiceName {
    /// In upper camel case, such as `JobsFinished`.
    pub(crate) name: String,
    /// The import path of its file, such as `queues/jobs_finished.proto`.
    pub(super) path: String,
}

impl ServiceName {
    /// Names the queues that store messages. The gRPC port carries no calls.
    pub(crate) fn of_all<'c, 's>(
        clients: &'c ClientModel<'s>,
    ) -> impl Iterator<Item = (&'c Member<'s>, ServiceName)> {
        let stored = clients.members.iter().filter(|member| member.contract.reply_type.is_none());
        stored.map(|member| (member, ServiceName::new(&member.words)))
    }

    /// The words of a member have no leading, trailing or double underscore, and its camel case has
    /// none at all. So the underscores that are added here cause no collision.
    fn new(words: &str) -> ServiceName {
        let mut stem = words.to_owned();
        if stem.len() > WORDS_BYTES_MAX {
            let hash = hex::encode(&Sha256::digest(words)[..4]);
            stem = format!("{}x{hash}", &words[..WORDS_BYTES_MAX]);
        }

        let mut name = stem.to_upper_camel_case();
        if stem.starts_with(|first: char| first.is_ascii_digit()) {
            name.insert_str(0, "Q_");
            stem.insert_str(0, "q__");
        }
        // Go would compile `push_ios.pb.go` only for iOS.
        let last_word = stem.rsplit_once('_').map(|(_, word)| format!(" {word} "));
        if last_word.is_some_and(|word| BUILD_SUFFIXES.contains(&word)) {
            stem.push('_');
        }
        ServiceName { name, path: format!("{FOLDER}/{stem}.proto") }
    }
}
