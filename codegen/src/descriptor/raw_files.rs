//! Descriptor sets whose files stay bytes, because prost's own descriptor types drop custom
//! options.

use prost::{Message, bytes::Bytes};

/// A FileDescriptorSet.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RawFiles {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(crate) file: Vec<Bytes>,
}

/// A FileDescriptorProto that decodes only the name.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FileName {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
}

/// A FileDescriptorProto that decodes only the `import option` list.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OptionImports {
    #[prost(string, repeated, tag = "15")]
    pub(crate) names: Vec<String>,
}

/// Compares two encoded files, with a fast path for identical pointers.
pub(crate) fn is_same(a: &Bytes, b: &Bytes) -> bool {
    a.len() == b.len() && (a.as_ptr() == b.as_ptr() || a == b)
}
