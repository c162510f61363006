//! Aligns rows of text in columns.

use unicode_width::UnicodeWidthStr;

/// Spaces between two columns.
const GAP: usize = 2;

/// One line for each row, without a newline or spaces at its end. Rows may differ in length. Cells
/// must be escaped already, and have no colors.
pub fn lines(rows: &[impl AsRef<[String]>]) -> Vec<String> {
    let widths = column_widths(rows);
    rows.iter().map(|row| line(row.as_ref(), &widths)).collect()
}

/// Like [`lines`], but the columns that don't fit `width` go to indented lines below their row. A
/// terminal would break the row in the middle of a value.
pub fn wrapped_lines(rows: &[impl AsRef<[String]>], width: usize) -> Vec<String> {
    const INDENTATION: &str = "    ";
    let widths = column_widths(rows);
    let mut starts = vec![0];
    let mut used = 0;
    for (at, own) in widths.iter().enumerate() {
        if at > 0 && used + own > width {
            starts.push(at);
            used = INDENTATION.len();
        }
        used += own + GAP;
    }
    starts.push(widths.len());

    let wrapped = |row: &[String]| {
        let parts = starts.windows(2).filter_map(|range| {
            let cells = row.get(range[0]..range[1].min(row.len()))?;
            Some(line(cells, &widths[range[0]..])).filter(|part| !part.is_empty())
        });
        parts.collect::<Vec<_>>().join(&format!("\n{INDENTATION}"))
    };
    rows.iter().map(|row| wrapped(row.as_ref())).collect()
}

fn column_widths(rows: &[impl AsRef<[String]>]) -> Vec<usize> {
    let mut widths = Vec::new();
    for row in rows.iter().map(AsRef::as_ref) {
        widths.resize(widths.len().max(row.len()), 0);
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.width().max(*width);
        }
    }
    widths
}

/// The [`lines`], each with a newline.
pub fn text(rows: &[impl AsRef<[String]>]) -> String {
    lines(rows).into_iter().map(|line| line + "\n").collect()
}

/// Removes the columns with the `optional` headings, in that order, until the table fits `width`. The
/// first row has the headings.
pub fn fit(rows: &mut [Vec<String>], optional: &[&str], width: usize) {
    for heading in optional {
        if lines(rows).iter().all(|line| line.width() <= width) {
            return;
        }
        let Some(at) = rows[0].iter().position(|own| own == heading) else {
            continue;
        };
        for row in rows.iter_mut().filter(|row| at < row.len()) {
            row.remove(at);
        }
    }
}

fn line(cells: &[String], widths: &[usize]) -> String {
    let mut line = String::new();
    for (cell, width) in cells.iter().zip(widths) {
        line.push_str(cell);
        line.extend(std::iter::repeat_n(' ', width + GAP - cell.width()));
    }
    line.truncate(line.trim_end().len());
    line
}

#[cfg(test)]
mod tests {
    fn table(rows: &[&str]) -> String {
        let cells = |row: &&str| row.split('|').map(str::to_owned).collect::<Vec<_>>();
        super::text(&rows.iter().map(cells).collect::<Vec<_>>())
    }

    #[test]
    fn measures_cells_as_a_terminal_shows_them() {
        assert_eq!(table(&["東京都|a", "köln|b"]), "東京都  a\nköln    b\n");
    }

    #[test]
    fn only_removes_columns_until_the_table_fits() {
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let mut rows = [row(["A", "B", "C"]), row(["aa", "bb", "cc"])];
        super::fit(&mut rows, &["B", "C"], 6);
        assert_eq!(super::text(&rows), "A   C\naa  cc\n");
    }

    #[test]
    fn only_breaks_a_row_between_its_cells() {
        let rows = [["aaaa", "b b", "c"], ["a", "b", "cc"]].map(|row| row.map(str::to_owned));
        assert_eq!(super::wrapped_lines(&rows, 13), super::lines(&rows));
        assert_eq!(super::wrapped_lines(&rows, 12), ["aaaa  b b\n    c", "a     b\n    cc"]);
    }

    #[test]
    fn cells_may_be_empty_or_missing() {
        assert_eq!(table(&["a", "bb||c", "d|e|"]), "a\nbb     c\nd   e\n");
        assert_eq!(table(&[]), "");
    }
}
