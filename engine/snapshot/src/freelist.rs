//! Checks bbolt's freelist against the pages that the tree uses.

use std::io;

use crate::damage::{Damage, Findings};
use crate::image::DatabaseImage;
use crate::layout::{NO_FREELIST, PAGE_HEADER_SIZE, PageHeader, PageKind, u64_at};
use crate::page_set::PageSet;

/// If the file stores a freelist, checks that every page is either used or free. etcd's files don't
/// store one: every unused page is free.
pub(crate) fn check_freelist(
    image: &DatabaseImage<'_>,
    used: &mut PageSet,
    findings: &mut Findings,
) -> io::Result<()> {
    if image.meta.freelist == NO_FREELIST {
        return Ok(());
    }
    let Some(free) = read_freelist(image, used, findings)? else {
        return Ok(());
    };
    for page in 0..image.pages {
        if used.contains(page) && free.contains(page) {
            findings.add(Damage::FreedInUse { page }, image.page_place(page));
        } else if !used.contains(page) && !free.contains(page) {
            findings.add(Damage::Unreachable { page }, image.page_place(page));
        }
    }
    Ok(())
}

fn read_freelist(
    image: &DatabaseImage<'_>,
    used: &mut PageSet,
    findings: &mut Findings,
) -> io::Result<Option<PageSet>> {
    let id = image.meta.freelist;
    let place = image.page_place(id);
    if id < 2 || id >= image.pages {
        let pages = image.pages;
        findings.add(Damage::OutOfRange { page: id, pages }, place);
        return Ok(None);
    }
    let offset = id * image.meta.page_size;
    let mut head = [0; (PAGE_HEADER_SIZE + 8) as usize];
    image.source.read_exact_at(&mut head, offset)?;
    let header = PageHeader::read(&head).filter(|header| header.id == id);
    let Some(header) = header else {
        findings.add(Damage::Freelist { page: id }, place);
        return Ok(None);
    };
    if PageKind::of(header.flags) != Some(PageKind::Freelist) {
        let damage =
            Damage::PageFlags { page: id, flags: header.flags, expected: "a freelist page" };
        findings.add(damage, place);
        return Ok(None);
    }
    let overflow = header.overflow;
    if u64::from(overflow) >= image.pages - id {
        findings.add(Damage::Overflow { page: id, overflow }, place);
        return Ok(None);
    }
    for page in id..=id + u64::from(overflow) {
        if !used.insert(page) {
            findings.add(Damage::UsedTwice { page }, place);
            return Ok(None);
        }
    }
    // If the count is 65,535, the first number is the real count.
    let (start, count) = match header.count {
        u16::MAX => (1, u64_at(&head, PAGE_HEADER_SIZE as usize).unwrap_or(0)),
        count => (0, u64::from(count)),
    };
    let size = (u64::from(overflow) + 1) * image.meta.page_size;
    let capacity = (size - PAGE_HEADER_SIZE) / 8 - start;
    let free = if count <= capacity {
        read_page_numbers(image, offset + PAGE_HEADER_SIZE + 8 * start, count)?
    } else {
        None
    };
    if free.is_none() {
        findings.add(Damage::Freelist { page: id }, place);
    }
    Ok(free)
}

/// `None` if the numbers aren't ascending, or out of range.
fn read_page_numbers(
    image: &DatabaseImage<'_>,
    offset: u64,
    count: u64,
) -> io::Result<Option<PageSet>> {
    let mut pages = PageSet::new(image.pages);
    let mut last = 1;
    let mut buffer = vec![0; 8 << 10];
    let mut done = 0;
    while done < count {
        let chunk = (count - done).min(buffer.len() as u64 / 8);
        let bytes = &mut buffer[..chunk as usize * 8];
        image.source.read_exact_at(bytes, offset + done * 8)?;
        for number in bytes.as_chunks::<8>().0 {
            let page = u64_at(number, 0).unwrap_or(0);
            if page <= last || !pages.insert(page) {
                return Ok(None);
            }
            last = page;
        }
        done += chunk;
    }
    Ok(Some(pages))
}
