//! Renames files that share a name with a file of another package. Go's protobuf registry panics
//! if a program registers one file name twice, and a tree of .proto files has one file for a name.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use prost::{Message, bytes::Bytes};
use prost_types::FileDescriptorProto;

use super::element::{DEPENDENCY, Element, NAME};
use crate::compile::is_built_in;
use crate::contract::Request;
use crate::descriptor::raw_files::RawFiles;
use crate::file_paths::{self, FileKey, FilePaths};

/// Names each such file after its output path, such as `events_2.proto`.
pub(crate) fn make_names_unique(request: &mut Cow<'_, Request>, known: &FilePaths) {
    let keys: BTreeSet<FileKey> = file_paths::files(request).map(|(key, _)| key).collect();
    let paths = known.for_files(keys.clone());
    let sorted = Vec::from_iter(keys);
    let new_names: HashMap<&FileKey, String> = sorted
        .chunk_by(|a, b| a.name == b.name)
        .filter(|rivals| rivals.len() > 1 && !is_built_in(&rivals[0].name))
        .flatten()
        .map(|key| (key, format!("{}.proto", paths.path(key))))
        .collect();
    if new_names.is_empty() {
        return;
    }

    let request = request.to_mut();
    for contract in &mut request.contracts {
        rename(&mut contract.descriptor_set, [].iter_mut(), &new_names);
    }
    if let Some(types) = &mut request.types {
        let references = types.roots.iter_mut().chain(types.definitions.values_mut());
        rename(&mut types.descriptor_set, references, &new_names);
    }
}

/// Renames the files of a set, their imports, and other `references` to them. Malformed input is
/// left for `merge` to report.
fn rename<'a>(
    set: &mut Bytes,
    references: impl Iterator<Item = &'a mut String>,
    new_names: &HashMap<&FileKey, String>,
) {
    let Ok(mut files) = RawFiles::decode(set.clone()) else { return };
    let keys = files.file.iter().filter_map(|raw| FileKey::decode(raw.clone()).ok());
    let in_set: HashMap<String, String> =
        keys.filter_map(|key| Some((key.name.clone(), new_names.get(&key)?.clone()))).collect();
    let renamed = |name: &str| in_set.get(name).map_or(name, String::as_str).to_owned();
    for raw in &mut files.file {
        let Ok(file) = FileDescriptorProto::decode(raw.clone()) else { continue };
        let name = renamed(file.name());
        let imports: Vec<String> = file.dependency.iter().map(|name| renamed(name)).collect();
        if (name != file.name() || imports != file.dependency)
            && let Some(mut tree) = Element::decode_file(raw)
        {
            tree.set_strings(NAME, &[name]);
            tree.set_strings(DEPENDENCY, &imports);
            *raw = tree.encode_file();
        }
    }
    references.for_each(|name| *name = renamed(name));
    *set = files.encode_to_vec().into();
}
