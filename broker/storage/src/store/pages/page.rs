//! Parses and checks one page of a B-tree, and corrects a single flipped bit in its structure.
//!
//! LMDB packs the nodes of a page without gaps and in any order, and lists their offsets in key
//! order. So a flipped bit in an offset, a length or a flag is detectable, and only one correction
//! fits.

use std::collections::BTreeSet;

use super::layout::{u16_at, u32_at, u64_at};

/// Bytes of a page before its contents.
pub(super) const HEAD: usize = 16;
/// Bytes of a node before its key.
const NODE: usize = 8;
const KEY_BYTES_MAX: usize = 511;

const IS_BRANCH: u16 = 0x01;
const IS_LEAF: u16 = 0x02;
pub(super) const IS_OVERFLOW: u16 = 0x04;
/// The mask of the flags that determine a page's type.
pub(super) const KINDS: u16 = 0x2f;

/// The value is on overflow pages.
pub(super) const IS_BIG: u16 = 0x01;
/// The value is a tree.
pub(super) const IS_TREE: u16 = 0x02;

/// A page of a tree.
pub(super) struct Page {
    pub(super) bytes: Vec<u8>,
    pub(super) is_branch: bool,
    /// In the order of their keys.
    pub(super) nodes: Vec<Node>,
}

/// An entry of a page: a key with its value or child page.
#[derive(Clone, Copy)]
pub(super) struct Node {
    pub(super) flags: u16,
    key: usize,
    /// In a leaf, the offset of the value, or of the number of its first overflow page.
    pub(super) value: usize,
    /// In a leaf, the length of the value.
    pub(super) size: usize,
    /// In a branch, the child page.
    pub(super) child: u64,
}

impl Node {
    fn read(page: &[u8], at: usize, is_branch: bool) -> Option<(Node, usize)> {
        let head = page.get(at..at.checked_add(NODE)?).filter(|_| at >= HEAD)?;
        let low = u32_at(head, 0);
        let flags = u16_at(head, 4);
        let key_bytes = usize::from(u16_at(head, 6));
        let key = at + NODE;
        let value = key + key_bytes;
        let size = low as usize;
        let on_page = match (is_branch, flags) {
            (true, _) => 0,
            (false, IS_BIG) => 8,
            (false, 0 | IS_TREE) => size,
            (false, _) => return None,
        };
        let end = value.checked_add(on_page)?;
        let child = u64::from(low) | u64::from(flags) << 32;
        let is_whole = end <= page.len() && key_bytes <= KEY_BYTES_MAX;
        is_whole
            .then_some((Node { flags, key, value, size, child }, (end - at).next_multiple_of(2)))
    }

    pub(super) fn key<'a>(&self, page: &'a [u8]) -> &'a [u8] {
        &page[self.key..self.value]
    }
}

impl Page {
    /// Parses the page with this number. On failure, returns the bytes with a description of the
    /// defect.
    pub(super) fn parse(bytes: Vec<u8>, number: u64) -> Result<Page, (Vec<u8>, &'static str)> {
        match parse_nodes(&bytes, number) {
            Ok((is_branch, nodes)) if is_in_order(&bytes, is_branch, &nodes) => {
                Ok(Page { bytes, is_branch, nodes })
            }
            Ok(_) => Err((bytes, "entries of a page are not in order")),
            Err(what) => Err((bytes, what)),
        }
    }

    /// Salvages a corrupt page: all of it if one bit was wrong, or else the readable nodes. Keys
    /// are corrected later, by the checksum of their value.
    pub(super) fn salvage(mut bytes: Vec<u8>, number: u64) -> Option<Page> {
        if let Ok((is_branch, nodes)) = parse_nodes(&bytes, number) {
            return Some(Page { bytes, is_branch, nodes });
        }
        let places = places(&bytes);
        let meta_pages = places.iter().flat_map(|at| *at..at + NODE).filter(|at| *at < bytes.len());
        let suspects: BTreeSet<usize> = (0..HEAD + 2 * places.len()).chain(meta_pages).collect();
        for (at, bit) in suspects.into_iter().flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            bytes[at] ^= 1 << bit;
            if let Some((is_branch, nodes)) = parse_nodes(&bytes, number)
                .ok()
                .filter(|(is_branch, nodes)| is_in_order(&bytes, *is_branch, nodes))
            {
                return Some(Page { bytes, is_branch, nodes });
            }
            bytes[at] ^= 1 << bit;
        }

        let is_branch = kind(&bytes, number)? == IS_BRANCH;
        let nodes = places
            .into_iter()
            .filter_map(|at| Node::read(&bytes, at, is_branch))
            .map(|(node, _)| node);
        let nodes = nodes.filter(|node| is_branch || node.value > node.key).collect();
        Some(Page { bytes, is_branch, nodes })
    }
}

/// Returns [`IS_BRANCH`] or [`IS_LEAF`], or `None` if this is not a tree page with that number.
fn kind(page: &[u8], number: u64) -> Option<u16> {
    Some(u16_at(page, 10) & KINDS)
        .filter(|kind| u64_at(page, 0) == number && [IS_BRANCH, IS_LEAF].contains(kind))
}

/// Returns the node offsets that the page lists, without checking them.
fn places(page: &[u8]) -> Vec<usize> {
    let lower = usize::from(u16_at(page, 12)).min(page.len());
    let (places, _) = page.get(HEAD..lower).unwrap_or_default().as_chunks::<2>();
    places.iter().map(|place| usize::from(u16_at(place, 0))).collect()
}

/// Parses the nodes of a page, and checks that they fill it without gaps or duplicates. Also
/// returns whether the page is a branch.
fn parse_nodes(page: &[u8], number: u64) -> Result<(bool, Vec<Node>), &'static str> {
    let is_branch = kind(page, number).ok_or("a B-tree page cannot be read")? == IS_BRANCH;
    let lower = usize::from(u16_at(page, 12));
    let upper = usize::from(u16_at(page, 14));
    if lower < HEAD || lower > upper || upper > page.len() || !lower.is_multiple_of(2) {
        return Err("a page has invalid free space bounds");
    }

    let mut nodes = Vec::with_capacity((lower - HEAD) / 2);
    // If each node begins where another one ends, all these numbers cancel out.
    let mut used = 0;
    let mut edges = upper ^ page.len();
    for place in (HEAD..lower).step_by(2) {
        let at = usize::from(u16_at(page, place));
        let (node, bytes) = Node::read(page, at, is_branch)
            .filter(|_| at >= upper)
            .ok_or("an entry does not fit its page")?;
        used += bytes;
        edges ^= at ^ (at + bytes);
        nodes.push(node);
    }

    match used == page.len() - upper && edges == 0 {
        true => Ok((is_branch, nodes)),
        false => Err("the entries of a page do not fill it"),
    }
}

fn is_in_order(page: &[u8], is_branch: bool, nodes: &[Node]) -> bool {
    // The first key of a branch counts as the least, whatever it is.
    nodes
        .windows(2)
        .skip(usize::from(is_branch))
        .all(|pair| follows(pair[0].key(page), pair[1].key(page)))
}

/// Returns whether `key` sorts after `former`. Eight-byte keys may belong to the list of free
/// pages, which sorts them as numbers.
fn follows(former: &[u8], key: &[u8]) -> bool {
    match (former.len(), key.len()) {
        (8, 8) => former < key || u64_at(former, 0) < u64_at(key, 0),
        _ => former < key,
    }
}
