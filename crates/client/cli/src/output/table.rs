//! Tables: tab-separated cells, aligned in columns.

/// Number of spaces between columns.
const PADDING: usize = 3;
/// Minimum width of a column including its padding, as in Docker's tables.
const MIN_WIDTH: usize = 10;

/// Aligns tab-separated cells in columns. The last cell of a line is not padded. A column ends at the first line that
/// does not have it, so blocks of lines with different numbers of cells are aligned separately.
#[must_use]
pub fn columns(text: &str) -> String {
    align(text, PADDING, MIN_WIDTH)
}

fn align(text: &str, padding: usize, min_width: usize) -> String {
    let lines: Vec<Vec<&str>> = text.lines().map(|l| l.split('\t').collect()).collect();
    let mut out = String::new();
    let columns = lines.iter().map(Vec::len).max().unwrap_or(0);
    // Width of every cell except the last in its line: the widest cell among the adjacent lines that have this column.
    let mut widths: Vec<Vec<usize>> = lines.iter().map(|l| vec![0; l.len()]).collect();
    for column in 0..columns {
        let mut start = 0;
        while start < lines.len() {
            let ended = |line: &[&str]| line.len() <= column + 1;
            if ended(&lines[start]) {
                start += 1;
                continue;
            }
            let end = (start..lines.len()).find(|i| ended(&lines[*i])).unwrap_or(lines.len());
            let widest = lines[start..end].iter().map(|l| l[column].chars().count()).max().unwrap_or(0);
            for row in &mut widths[start..end] {
                row[column] = (widest + padding).max(min_width);
            }
            start = end;
        }
    }
    for (line, widths) in lines.iter().zip(&widths) {
        for (i, (cell, width)) in line.iter().zip(widths).enumerate() {
            if i + 1 == line.len() {
                out.push_str(cell);
            } else {
                out += &format!("{cell:<width$}");
            }
        }
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::columns;

    #[test]
    fn columns_fit_their_widest_cell() {
        let text = "ID\tNAME\tPORTS\nabcdefghijkl\tx\t\na\tlonger name here\t*:80\n";
        let want = "ID             NAME               PORTS\nabcdefghijkl   x                  \na              longer name here   *:80\n";
        assert_eq!(columns(text), want);
    }

    #[test]
    fn narrow_columns_have_minimum_width() {
        assert_eq!(columns("A\tB\n1\t2\n"), "A         B\n1         2\n");
        assert_eq!(columns(""), "");
    }
}
