// Package table formats the tables that the mosaik command prints.
package table

import (
	"strings"
	"unicode/utf8"
)

// Table is a table with aligned columns, separated by two spaces. The first row is the header. The zero value is an
// empty table.
type Table struct {
	// Indent is the prefix of each line.
	Indent string
	// AlignLeft left-aligns all columns. By default, columns that contain a number or a duration are right-aligned.
	AlignLeft bool

	rows [][]string
}

// Row appends a row.
func (t *Table) Row(cells ...string) { t.rows = append(t.rows, cells) }

// String returns one line for each row, without trailing spaces.
func (t *Table) String() string {
	var widths []int
	var alignRight []bool
	for i, row := range t.rows {
		for c, cell := range row {
			if c == len(widths) {
				widths, alignRight = append(widths, 0), append(alignRight, false)
			}
			widths[c] = max(widths[c], utf8.RuneCountInString(cell))
			if !t.AlignLeft && i > 0 && isNumeric(cell) {
				alignRight[c] = true
			}
		}
	}
	var b strings.Builder
	for _, row := range t.rows {
		var line strings.Builder
		line.WriteString(t.Indent)
		for c, cell := range row {
			pad := strings.Repeat(" ", widths[c]-utf8.RuneCountInString(cell))
			if alignRight[c] {
				line.WriteString(pad + cell + "  ")
			} else {
				line.WriteString(cell + pad + "  ")
			}
		}
		b.WriteString(strings.TrimRight(line.String(), " "))
		b.WriteByte('\n')
	}
	return b.String()
}

// isNumeric reports whether cell looks like a number or a duration.
func isNumeric(cell string) bool {
	return cell != "" && strings.Trim(cell, "0123456789., dhms") == "" && cell[0] <= '9'
}
