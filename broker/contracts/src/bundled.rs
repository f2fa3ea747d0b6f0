//! Third-party .proto files that a contract can import without supplying them. A user's own copy
//! takes precedence.
//!
//! The texts are in the folder `bundled` of this crate, whose README says where they are from. The
//! compiler is `qwerq-codegen`.

use bytes::Bytes;
use prost::Message as _;
use prost_types::FileDescriptorProto;
use qwerq_proto::wire::SourceFile;

use crate::descriptor_proto::FileDescriptorSet;

/// The file of protovalidate that declares value rules.
pub const VALIDATE: &str = "buf/validate/validate.proto";

/// The import path and the source text of each file.
const FILES: [(&str, &str); 4] = [
    (VALIDATE, include_str!("../bundled/buf/validate/validate.proto")),
    (
        "google/protobuf/cpp_features.proto",
        include_str!("../bundled/google/protobuf/cpp_features.proto"),
    ),
    (
        "google/protobuf/go_features.proto",
        include_str!("../bundled/google/protobuf/go_features.proto"),
    ),
    (
        "google/protobuf/java_features.proto",
        include_str!("../bundled/google/protobuf/java_features.proto"),
    ),
];

/// The file that declares descriptors and their options.
pub const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

/// [`DESCRIPTOR`] of protoc 35.1 as a raw FileDescriptorProto. Editions need it. All other
/// contracts get the older one of `prost-reflect`, so that their fingerprints stay.
#[must_use]
pub fn newer_descriptor() -> Bytes {
    let set = FileDescriptorSet::decode(Bytes::from_static(include_bytes!(
        "../bundled/google/protobuf/descriptor.binpb"
    )));
    set.ok().and_then(|mut set| set.file.pop()).expect("protoc made this set of one file")
}

/// Whether a file needs [`newer_descriptor`]: it is written in an edition, or it declares features.
#[must_use]
pub fn needs_newer_descriptor(file: &FileDescriptorProto) -> bool {
    file.syntax() == "editions"
        || file
            .extension
            .iter()
            .any(|extension| extension.extendee().ends_with("protobuf.FeatureSet"))
}

/// Number of `syntax` in a file. The licence notice is the comment before it.
const SYNTAX: i32 = 12;

/// The text of the bundled file that imports call `name`.
#[must_use]
pub fn text(name: &str) -> Option<&'static str> {
    FILES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// Removes all comments and source locations from a compiled bundled file, except its licence
/// notice. They are most of its size.
pub fn keep_licence_only(file: &mut FileDescriptorProto) {
    if let Some(info) = &mut file.source_code_info {
        info.location.retain(|location| location.path == [SYNTAX]);
    }
}

/// Whether a compiled file is the bundled one and not a user's copy. Only [`keep_licence_only`]
/// leaves exactly this one location.
#[must_use]
pub fn is_bundled(file: &FileDescriptorProto) -> bool {
    let places = file.source_code_info.as_ref().map_or(&[][..], |info| &info.location);
    text(file.name()).is_some() && matches!(places, [only] if only.path == [SYNTAX])
}

/// Whether a file of a contract is shown to people who read the contract. A copy of [`VALIDATE`] is
/// not: it has 5,000 lines.
#[must_use]
pub fn is_shown(file: &SourceFile) -> bool {
    file.path != VALIDATE
}
