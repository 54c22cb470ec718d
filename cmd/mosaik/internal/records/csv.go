package records

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// maxTitleLines is the number of lines that may precede the header.
const maxTitleLines = 20

// commonDelimiters are detected without a separator line.
const commonDelimiters = ",;\t|"

// separatorLine matches the line with which Excel announces the delimiter.
var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([^"\r\n])"?[,;\t]*\r?\n`)

// findHeader sets the line of the header and the delimiter. head is the start of the file. The header is the first line with
// the column that the options name or, failing that, the first line that is not empty.
func (t *Table) findHeader(head string) error {
	t.headerLine = 1
	delimiters := commonDelimiters
	if m := separatorLine.FindStringSubmatch(head); m != nil {
		t.headerLine, delimiters, head = 2, m[1], head[len(m[0]):]
	}
	if d := strings.NewReplacer("tab", "\t", `\t`, "\t").Replace(t.options.Delimiter); utf8.RuneCountInString(d) == 1 {
		delimiters = d
	} else if d != "" {
		return fmt.Errorf(`--delimiter: %q is neither one character nor "tab"`, t.options.Delimiter)
	}
	for line := range strings.Lines(head) {
		if strings.Trim(line, delimiters+"\" \t\r\n") != "" {
			break
		}
		t.headerLine, head = t.headerLine+1, head[len(line):]
	}
	if wanted := cmp.Or(t.options.Key, t.options.Value); wanted != "" {
		for i, rest := 0, head; i <= maxTitleLines; i++ {
			line, next, _ := strings.Cut(rest, "\n")
			found := delimitersOf(rest, delimiters, func(cells []string) bool { return matchingNames(cells, wanted) != nil })
			if found != nil && strings.TrimSpace(line) != "" {
				t.headerLine += i
				if i > 0 {
					t.Warnings = append(t.Warnings, "skipped "+humanize.Count(i, "line")+" above the header")
				}
				return t.chooseDelimiter(rest, string(found), true)
			}
			rest = next
		}
		return t.chooseDelimiter(head, delimiters, true) // The error about the missing column lists the others.
	}
	return t.chooseDelimiter(head, delimiters, delimiters != commonDelimiters)
}

// delimitersOf returns the delimiters with which the first row of text satisfies accept.
func delimitersOf(text, delimiters string, accept func(cells []string) bool) (found []rune) {
	for _, d := range delimiters {
		if cells, err := newReader(strings.NewReader(text), d).Read(); err == nil && accept(cells) {
			found = append(found, d)
		}
	}
	return found
}

// chooseDelimiter selects the only delimiter that splits the header, which starts text, and fits all rows. A line without a
// delimiter can also be a title or an item of a plain list, so it is a header only if allowSingle is set.
func (t *Table) chooseDelimiter(text, delimiters string, allowSingle bool) error {
	found := delimitersOf(text, delimiters, func(cells []string) bool { return len(cells) > 1 })
	if found == nil {
		t.delimiter, _ = utf8.DecodeRuneInString(delimiters)
		if allowSingle {
			return nil
		}
		return fmt.Errorf("line %d is neither a JSON object nor a header with several columns; "+
			"remove the lines above the header, or use --delimiter, which also accepts a single column", t.headerLine)
	}
	fitting := found
	if len(found) > 1 {
		fitting = slices.DeleteFunc(slices.Clone(found), func(d rune) bool {
			trial := Table{source: t.source, headerLine: t.headerLine, delimiter: d}
			return trial.scanCSV(func(record) error { return nil }) != nil
		})
	}
	if len(fitting) != 1 {
		return fmt.Errorf("line %d: the header has the delimiters %q; choose one with --delimiter", t.headerLine, found)
	}
	t.delimiter = fitting[0]
	return nil
}

// scanCSV reads the header and the rows. It skips empty rows and repeated headers.
func (t *Table) scanCSV(each func(record) error) error {
	rows, err := t.source.newRowReader(t.headerLine, t.delimiter)
	var header []string
	for err == nil {
		var r row
		switch r, err = rows.read(); {
		case err != nil:
		case header == nil:
			header, err = t.setHeader(r.line, r.cells)
		case strings.TrimSpace(strings.Join(r.cells, "")) == "":
		case len(t.fields) > 1 && slices.EqualFunc(r.cells, header, func(cell, name string) bool { return headerName(cell) == name }):
		default:
			err = t.scanRow(r, header, each)
		}
	}
	return ignoreEOF(err)
}

func headerName(cell string) string { return strings.Join(strings.Fields(input.Text(cell)), " ") }

// setHeader returns the name of each column, which is empty if it has none.
func (t *Table) setHeader(line int, cells []string) ([]string, error) {
	columns := make(map[string]int)
	t.fields = nil
	for i, cell := range cells {
		cells[i] = headerName(cell)
		if cells[i] == "" {
			continue
		}
		if other, ok := columns[cells[i]]; ok {
			return nil, fmt.Errorf("line %d: columns %d and %d are both named %q", line, other+1, i+1, cells[i])
		}
		columns[cells[i]], t.fields = i, append(t.fields, cells[i])
	}
	return cells, nil
}

// scanRow passes a row to each.
func (t *Table) scanRow(row row, header []string, each func(record) error) error {
	r := record{line: row.line, values: make(map[string]any, len(t.fields)), quoted: make(map[string]bool)}
	for i, cell := range row.cells {
		switch {
		case i < len(header) && header[i] != "":
			r.values[header[i]] = cell
			if row.quoted[i] {
				r.quoted[header[i]] = true
			}
		case cell == "":
		case i == 0 && strings.Trim(cell, "0123456789") == "": // the index of pandas or R
			t.hasIndex = true
		default:
			return fmt.Errorf("line %d, column %d: %.40q is in a column without a name; name the column, "+
				"quote a cell that contains the delimiter, choose another with --delimiter, or remove the lines above the header", r.line, i+1, cell)
		}
	}
	if len(r.values) < len(t.fields) {
		return t.fieldError(r, t.fields[len(r.values)], fmt.Errorf("the row ends after %d of %d columns", len(r.values), len(t.fields)))
	}
	return each(r)
}

// warnAboutTotal adds a warning if the last row looks like the totals of a spreadsheet.
func (t *Table) warnAboutTotal(last record) {
	if t.count == 0 || len(t.fields) == 0 {
		return
	}
	if label := last.values[t.fields[0]].(string); slices.Contains([]string{"total", "totals", "grandtotal", "sum"}, strings.TrimSuffix(fold(label), ":")) {
		t.Warnings = append(t.Warnings, fmt.Sprintf("line %d starts with %q, but is imported like any other row", last.line, label))
	}
}
