package records

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/input"
)

// maxTitleLines is the number of lines that may precede the header.
const maxTitleLines = 20

// separatorLine matches the line with which Excel announces the delimiter.
var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([^"\r\n])"?[,;\t]*\r?\n`)

func newReader(text string, delimiter rune) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord = delimiter, -1
	r.TrimLeadingSpace = !unicode.IsSpace(delimiter) // It would remove empty cells otherwise.
	return r
}

// findHeader returns the index of the header among the lines, and the delimiter. The header is the first line with the
// column that the options name or, failing that, the first line that is not empty. Of several delimiters, the one that
// yields the most columns wins.
func (t *Table) findHeader(lines []string) (at int, delimiter rune) {
	first, delimiters := 0, ",;\t|"
	if m := separatorLine.FindStringSubmatch(lines[0]); m != nil {
		first, delimiters = 1, m[1]
	}
	isFiller := func(r rune) bool { return unicode.IsSpace(r) || r == '"' || strings.ContainsRune(delimiters, r) }
	for first < len(lines)-1 && strings.TrimFunc(lines[first], isFiller) == "" {
		first++
	}
	candidates := lines[first:min(len(lines), first+maxTitleLines+1)]
	for _, wanted := range []string{cmp.Or(t.options.Key, t.options.Value), ""} {
		for i := range candidates {
			columns := 0
			for _, d := range delimiters {
				cells, err := newReader(strings.Join(candidates[i:], ""), d).Read()
				if err == nil && strings.TrimSpace(candidates[i]) != "" && len(cells) > columns && (wanted == "" || matchingNames(cells, wanted) != nil) {
					columns, delimiter = len(cells), d
				}
			}
			if columns > 0 {
				if i > 0 {
					t.Warnings = append(t.Warnings, "skipped "+humanize.Count(i, "line")+" above the header")
				}
				return first + i, delimiter
			}
			if wanted == "" {
				break
			}
		}
	}
	return first, []rune(delimiters)[0]
}

// parseCSV reads the header and the rows. It trims the cells that are not quoted, and skips empty rows and repeated
// headers.
func (t *Table) parseCSV(text string) error {
	lines := slices.Collect(strings.Lines(text))
	skipped, delimiter := t.findHeader(lines)
	r := newReader(strings.Join(lines[skipped:], ""), delimiter)
	var header []string
	for {
		cells, err := r.Read()
		if e, ok := errors.AsType[*csv.ParseError](err); ok && e.StartLine != e.Line {
			return fmt.Errorf("line %d: a quoted cell of this row does not end properly: %w in line %d", skipped+e.StartLine, e.Err, skipped+e.Line)
		} else if ok {
			return fmt.Errorf(`line %d, column %d: %w; quote the cell and write each " in it as ""`, skipped+e.Line, e.Column, e.Err)
		} else if err == io.EOF {
			t.warnAboutTotal()
			return nil
		} else if err != nil {
			return err
		}
		for i := range cells {
			if line, column := r.FieldPos(i); !strings.HasPrefix(lines[skipped+line-1][column-1:], `"`) {
				cells[i] = strings.TrimSpace(cells[i])
			}
		}
		line, _ := r.FieldPos(0)
		switch {
		case header == nil:
			header, err = t.setHeader(skipped+line, cells)
		case strings.TrimSpace(strings.Join(cells, "")) == "":
		case len(t.fields) > 1 && slices.EqualFunc(cells, header, func(cell, name string) bool { return headerName(cell) == name }):
		default:
			err = t.addRow(skipped+line, header, cells)
		}
		if err != nil {
			return err
		}
	}
}

func headerName(cell string) string { return strings.Join(strings.Fields(input.Text(cell)), " ") }

// setHeader returns the name of each column, which is empty if it has none.
func (t *Table) setHeader(line int, cells []string) ([]string, error) {
	columns := make(map[string]int)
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

func (t *Table) addRow(line int, header, cells []string) error {
	r := record{line, make(map[string]any, len(t.fields))}
	for i, cell := range cells {
		switch {
		case i < len(header) && header[i] != "":
			r.values[header[i]] = cell
		case cell == "":
		case i == 0 && (cell == strconv.Itoa(len(t.records)) || cell == strconv.Itoa(len(t.records)+1)): // the row number of pandas or R
		default:
			return fmt.Errorf("line %d, column %d: %.40q is in a column without a name; name the column, or quote a cell that contains the delimiter", line, i+1, cell)
		}
	}
	if len(r.values) < len(t.fields) {
		return t.fieldError(r, t.fields[len(r.values)], fmt.Errorf("the row ends after %d of %d columns", len(r.values), len(t.fields)))
	}
	t.records = append(t.records, r)
	return nil
}

// warnAboutTotal adds a warning if the last row looks like the totals of a spreadsheet.
func (t *Table) warnAboutTotal() {
	if len(t.records) == 0 || len(t.fields) == 0 {
		return
	}
	last := t.records[len(t.records)-1]
	if label := last.values[t.fields[0]].(string); slices.Contains([]string{"total", "totals", "grandtotal", "sum"}, strings.TrimSuffix(fold(label), ":")) {
		t.Warnings = append(t.Warnings, fmt.Sprintf("line %d starts with %q, but is imported like any other row", last.line, label))
	}
}
