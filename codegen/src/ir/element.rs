//! An editable tree of an encoded file descriptor. Each declaration carries its custom options and
//! its comments, so it can move from one version of a file to another.

use std::collections::BTreeMap;

use prost::{Message, bytes::Bytes, encoding};
use prost_types::{SourceCodeInfo, source_code_info::Location};

use super::{Part, locations::index};
use crate::descriptor::wire_fields::split;

/// The `name` field of every declaration.
pub(super) const NAME: u32 = 1;
/// FileDescriptorProto.dependency.
pub(super) const DEPENDENCY: u32 = 3;
/// FileDescriptorProto.source_code_info.
const SOURCE_CODE_INFO: u32 = 9;

/// A file, or a declaration in it.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Element {
    pub(super) name: String,
    /// The encoded fields that are not declarations, by field number.
    pub(super) values: BTreeMap<u32, Vec<u8>>,
    /// The nested declarations, by field number.
    children: BTreeMap<i32, Vec<Element>>,
    /// Source locations, with paths relative to this element.
    locations: Vec<Location>,
}

impl Element {
    /// Decodes a FileDescriptorProto. Returns `None` if it is malformed.
    pub(super) fn decode_file(raw: &[u8]) -> Option<Element> {
        let mut file = Element::decode(Part::File, raw)?;
        let encoded = file.values.remove(&SOURCE_CODE_INFO).unwrap_or_default();
        for field in split(&encoded)? {
            for location in SourceCodeInfo::decode(field.content?).ok()?.location {
                file.attach(location);
            }
        }
        Some(file)
    }

    fn decode(part: Part, bytes: &[u8]) -> Option<Element> {
        let mut element = Element::default();
        for field in split(bytes)? {
            if field.number == NAME {
                element.name = String::from_utf8_lossy(field.content?).into_owned();
            }
            match part.field(field.number) {
                None | Some(Part::Leaf | Part::Options(_) | Part::ExtensionRange) => {
                    element.values.entry(field.number).or_default().extend(field.whole);
                }
                Some(inner) => {
                    let child = Element::decode(inner, field.content?)?;
                    element.children_mut(field.number.cast_signed()).push(child);
                }
            }
        }
        Some(element)
    }

    /// Stores a location in the innermost declaration that contains it.
    fn attach(&mut self, mut location: Location) {
        if let [kind, at, ..] = location.path[..]
            && let Ok(at) = usize::try_from(at)
            && let Some(child) = self.children.get_mut(&kind).and_then(|list| list.get_mut(at))
        {
            location.path.drain(..2);
            child.attach(location);
        } else {
            self.locations.push(location);
        }
    }

    pub(super) fn children(&self, kind: i32) -> &[Element] {
        self.children.get(&kind).map_or(&[], Vec::as_slice)
    }

    pub(super) fn children_mut(&mut self, kind: i32) -> &mut Vec<Element> {
        self.children.entry(kind).or_default()
    }

    pub(super) fn child(&self, kind: i32, name: &str) -> Option<&Element> {
        self.children(kind).iter().find(|child| child.name == name)
    }

    /// Replaces the child of the same name, or appends a new one.
    pub(super) fn put(&mut self, kind: i32, child: Element) {
        let children = self.children_mut(kind);
        match children.iter_mut().find(|known| known.name == child.name) {
            Some(known) => *known = child,
            None => children.push(child),
        }
    }

    /// Sets a string field, which may be repeated.
    pub(super) fn set_strings(&mut self, number: u32, strings: &[String]) {
        let mut encoded = Vec::new();
        encoding::string::encode_repeated(number, strings, &mut encoded);
        self.values.insert(number, encoded);
    }

    /// Counts the declarations at all levels.
    pub(super) fn size(&self) -> usize {
        1 + self.children.values().flatten().map(Element::size).sum::<usize>()
    }

    /// Encodes the element without source locations.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut fields = self.values.clone();
        for (kind, children) in &self.children {
            let number = kind.cast_unsigned();
            for child in children {
                encoding::bytes::encode(number, &child.encode(), fields.entry(number).or_default());
            }
        }
        fields.into_values().flatten().collect()
    }

    /// Encodes a file with its source locations.
    pub(super) fn encode_file(&self) -> Bytes {
        let mut info = SourceCodeInfo::default();
        self.collect_locations(&[], &mut info.location);
        let mut encoded = self.encode();
        encoding::message::encode(SOURCE_CODE_INFO, &info, &mut encoded);
        encoded.into()
    }

    fn collect_locations(&self, path: &[i32], all: &mut Vec<Location>) {
        for location in &self.locations {
            all.push(Location { path: [path, &location.path].concat(), ..location.clone() });
        }
        for (kind, children) in &self.children {
            for (at, child) in children.iter().enumerate() {
                child.collect_locations(&[path, &[*kind, index(at)]].concat(), all);
            }
        }
    }
}
