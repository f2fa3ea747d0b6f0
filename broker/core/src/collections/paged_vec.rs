//! [`PagedVec`]: a vector that never moves more than one page when it grows.
//!
//! A `Vec` that doubles may be copied, and then briefly takes twice its memory. With tens of
//! megabytes, that is more than the broker keeps free below its memory limit.

use std::ops::{Index, IndexMut};

/// The number of items in a full page.
const PAGE_ITEMS: usize = 4_096;

#[derive(Debug, Default)]
pub(crate) struct PagedVec<T> {
    /// No page is empty, and all but the last are full.
    pages: Vec<Vec<T>>,
}

impl<T> PagedVec<T> {
    /// Returns a vector with one item.
    pub(crate) fn of(item: T) -> PagedVec<T> {
        PagedVec { pages: vec![vec![item]] }
    }

    pub(crate) fn len(&self) -> usize {
        self.pages.split_last().map_or(0, |(last, full)| full.len() * PAGE_ITEMS + last.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.pages.iter().flatten()
    }

    pub(crate) fn push(&mut self, item: T) {
        match self.pages.last_mut() {
            Some(page) if page.len() < PAGE_ITEMS => page.push(item),
            _ => self.pages.push(vec![item]),
        }
    }

    /// Drops all items from index `len` on, and frees their pages.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.pages.truncate(len.div_ceil(PAGE_ITEMS));
        if let Some(page) = self.pages.get_mut(len / PAGE_ITEMS) {
            page.truncate(len % PAGE_ITEMS);
        }
    }
}

impl<T> Index<usize> for PagedVec<T> {
    type Output = T;

    #[inline]
    fn index(&self, index: usize) -> &T {
        &self.pages[index / PAGE_ITEMS][index % PAGE_ITEMS]
    }
}

impl<T> IndexMut<usize> for PagedVec<T> {
    #[inline]
    fn index_mut(&mut self, index: usize) -> &mut T {
        &mut self.pages[index / PAGE_ITEMS][index % PAGE_ITEMS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_keep_their_index_and_no_page_outgrows_its_size() {
        let count = 3 * PAGE_ITEMS + 1;
        let mut items = PagedVec::default();
        for index in 0..count {
            assert_eq!(items.len(), index);
            items.push(0);
            items[index] = index;
        }

        assert!(items.iter().copied().eq(0..count));
        assert!((0..count).all(|index| items[index] == index));
        assert!(items.pages.iter().all(|page| page.capacity() <= PAGE_ITEMS));
    }

    #[test]
    fn truncating_keeps_a_prefix() {
        let count = 2 * PAGE_ITEMS + 5;
        let mut items = PagedVec::default();
        (0..count).for_each(|index| items.push(index));

        for len in [count + 1, count - 1, 2 * PAGE_ITEMS, PAGE_ITEMS - 1, 0] {
            items.truncate(len);
            assert!(items.iter().copied().eq(0..len.min(count)));
            assert_eq!(items.is_empty(), len == 0);
        }
    }
}
