package look

import (
	"strings"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/transport"
)

// lineWidth is where sentences break, and what tables should fit into.
const lineWidth = 98

// table has aligned columns. The first row is the heading.
type table struct {
	indent string
	rows   [][]string
}

func (t *table) row(cells ...string) { t.rows = append(t.rows, cells) }

// String returns the table. Numbers are aligned to the right.
func (t *table) String() string {
	var widths []int
	var right []bool
	for i, row := range t.rows {
		for c, cell := range row {
			if c == len(widths) {
				widths, right = append(widths, 0), append(right, false)
			}
			widths[c] = max(widths[c], utf8.RuneCountInString(cell))
			right[c] = right[c] || i > 0 && numeric(cell)
		}
	}
	var b strings.Builder
	for _, row := range t.rows {
		line := t.indent
		for c, cell := range row {
			pad := strings.Repeat(" ", widths[c]-utf8.RuneCountInString(cell))
			if right[c] {
				line += pad + cell + "  "
			} else {
				line += cell + pad + "  "
			}
		}
		b.WriteString(strings.TrimRight(line, " "))
		b.WriteByte('\n')
	}
	return b.String()
}

// numeric reports whether a cell is a number or a span of time. Other cells of such a column are none.
func numeric(cell string) bool {
	return cell != "" && strings.Trim(cell, "0123456789., dhms") == "" && cell[0] <= '9'
}

// none stands for a value that there is not.
const none = "-"

// sentences returns each text on lines of its own, broken between words.
func sentences(indent string, texts []string) string {
	var b strings.Builder
	for _, text := range texts {
		line := indent
		for word := range strings.FieldsSeq(text) {
			if len(line) > len(indent) && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > lineWidth {
				b.WriteString(line + "\n")
				line = indent + "  "
			}
			if strings.TrimSpace(line) != "" {
				line += " "
			}
			line += word
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}

// Address returns host and port of the first of a node's multiaddrs.
func Address(addrs []string) string {
	if len(addrs) == 0 {
		return none
	}
	return transport.Endpoint(addrs[0])
}

// fit cuts a label to a width, and keeps the id at its end.
func fit(label string, most int) string {
	name, id := label, ""
	if i := strings.LastIndex(label, " ("); i >= 0 {
		name, id = label[:i], label[i:]
	}
	if room := most - utf8.RuneCountInString(id); utf8.RuneCountInString(name) > room {
		name = string([]rune(name)[:max(1, room-1)]) + "…"
	}
	return name + id
}
