//! Memory use doesn't depend on what a file claims. This needs its own process, because it measures
//! the peak.
#![cfg(target_os = "linux")]
#![allow(dead_code, clippy::unwrap_used)]

use std::io;

use runbook_snapshot::{InspectOptions, ReadAt, census_source, hash_kv_source, inspect_source};

#[path = "snapshot/writer.rs"]
mod writer;

use writer::{PageUse, Writer, etcd, puts, record, revision};

/// Some bytes, followed by zeros that aren't in memory.
struct SparseSource {
    head: Vec<u8>,
    size: u64,
}

impl ReadAt for SparseSource {
    fn size(&self) -> io::Result<u64> {
        Ok(self.size)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        buffer.fill(0);
        let offset = usize::try_from(offset).unwrap();
        if let Some(rest) = self.head.get(offset..) {
            let length = rest.len().min(buffer.len());
            buffer[..length].copy_from_slice(&rest[..length]);
        }
        Ok(())
    }
}

/// In KiB, for this process.
fn peak_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

const OPTIONS: InspectOptions = InspectOptions { max_reasons: 20, hash_kv: true };

/// A file whose last page is a leaf with one value, which takes up nearly all of the `size` bytes.
fn one_huge_value(size: u64) -> SparseSource {
    let mut writer =
        Writer::new(etcd(vec![(revision(2, 0), record(b"k", 2, 2, 1, &[b'x'; 5000]))]));
    writer.inline = true;
    let mut image = writer.build();
    let page_size = image.page_size as u64;
    let (leaf, at) = image
        .pages
        .iter()
        .filter(|page| page.1 == PageUse::Leaf)
        .map(|page| (page.0, page.0 as usize * image.page_size))
        .next()
        .unwrap();
    // Move the tree's root to a free page before the leaf.
    let free = image.at(PageUse::Free, 0);
    let root = image.root as usize * image.page_size;
    let page = image.bytes[root..root + image.page_size].to_vec();
    image.bytes[free..free + page.len()].copy_from_slice(&page);
    image.put_u64(free, (free / image.page_size) as u64);
    image.bytes.truncate(root);
    let pages = size / page_size;
    let value = (pages - leaf) * page_size - 16 - 16 - 17;
    image.put_u32(at + 12, u32::try_from(pages - leaf - 1).unwrap());
    image.put_u32(at + 16 + 12, u32::try_from(value).unwrap());
    for meta in 0..2 {
        let at = meta * image.page_size;
        image.put_u64(at + 32, (free / image.page_size) as u64);
        image.put_u64(at + 56, pages);
        image.sum_meta(meta as u64);
    }
    SparseSource { head: image.bytes, size: size + 32 }
}

#[test]
fn false_sizes_take_no_memory() {
    let mut images = Vec::new();
    for field in [8_usize, 10, 12, 16, 20, 24, 28] {
        for kind in [PageUse::Leaf, PageUse::Branch] {
            let mut writer = Writer::new(etcd(puts(40, b"value")));
            writer.max_entries = 4;
            let mut image = writer.build();
            let at = image.at(kind, 0) + field;
            image.put_u32(at, u32::MAX);
            images.push(image.snapshot());
        }
    }
    let huge = one_huge_value(256 << 20);
    // Allocate threads and buffers before measuring.
    inspect_source(&images[0], &OPTIONS).unwrap();
    let before = peak_memory();
    for image in &images {
        inspect_source(image, &OPTIONS).unwrap();
        assert!(census_source(image).is_err());
    }
    // The zeros aren't a valid record, but the tree is intact.
    assert_eq!(census_source(&huge).unwrap().live.records, 0);
    let report = inspect_source(&huge, &OPTIONS).unwrap();
    let hash = hash_kv_source(&huge, 2, -1);
    let added = peak_memory() - before;
    assert!(added < 16 << 10, "{added} KiB");
    // The whole value was read, and only the zeros after its fields are invalid.
    let codes: Vec<_> =
        report.verdict.reasons().iter().map(|reason| reason.damage.code()).collect();
    assert_eq!(codes, ["record", "trailer"]);
    assert!(hash.is_err());
    assert_eq!(report.database.unwrap().total_key, 12);
}
