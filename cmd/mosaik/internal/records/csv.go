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

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// maxTitleLines is the number of lines that may precede the header.
const maxTitleLines = 20

// commonDelimiters are detected without a separator line.
const commonDelimiters = ",;\t|"

// separatorLine matches the line with which Excel announces the delimiter.
var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([^"\r\n])"?[,;\t]*\r?\n`)

func newReader(in io.Reader, delimiter rune) *csv.Reader {
	r := csv.NewReader(in)
	r.Comma, r.FieldsPerRecord = delimiter, -1
	r.TrimLeadingSpace = !unicode.IsSpace(delimiter) // It would remove empty cells otherwise.
	return r
}

// findHeader sets the line of the header and the delimiter.
func (t *Table) findHeader() error {
	in, first, delimiters := t.source.open(), 1, commonDelimiters
	isFiller := func(r rune) bool { return unicode.IsSpace(r) || r == '"' || strings.ContainsRune(delimiters, r) }
	var candidates []string // the lines from first on
	for n := 1; len(candidates) <= maxTitleLines; n++ {
		line, err := in.ReadString('\n')
		if ignoreEOF(err) != nil {
			return err
		}
		if line == "" {
			break
		}
		switch m := separatorLine.FindStringSubmatch(line); {
		case n == 1 && m != nil:
			first, delimiters = 2, m[1]
		case len(candidates) == 1 && strings.TrimFunc(candidates[0], isFiller) == "":
			first, candidates[0] = n, line
		default:
			candidates = append(candidates, line)
		}
	}
	at, delimiter := t.chooseHeader(candidates, delimiters)
	t.headerLine, t.delimiter = first+at, delimiter
	return nil
}

// chooseHeader returns the index of the header among the lines, and the delimiter. The header is the first line with the
// column that the options name or, failing that, the first line. Of several delimiters, the one that yields the most
// columns wins.
func (t *Table) chooseHeader(candidates []string, delimiters string) (at int, delimiter rune) {
	for _, wanted := range []string{cmp.Or(t.options.Key, t.options.Value), ""} {
		for i := range candidates {
			columns := 0
			for _, d := range delimiters {
				cells, err := newReader(strings.NewReader(strings.Join(candidates[i:], "")), d).Read()
				if err == nil && strings.TrimSpace(candidates[i]) != "" && len(cells) > columns && (wanted == "" || matchingNames(cells, wanted) != nil) {
					columns, delimiter = len(cells), d
				}
			}
			if columns > 0 {
				if i > 0 {
					t.Warnings = append(t.Warnings, "skipped "+humanize.Count(i, "line")+" above the header")
				}
				return i, delimiter
			}
			if wanted == "" {
				break
			}
		}
	}
	return 0, []rune(delimiters)[0]
}

// scanCSV reads the header and the rows. It trims the cells that are not quoted, and skips empty rows and repeated
// headers.
func (t *Table) scanCSV(each func(record) error) error {
	start, at := t.source.newCursor(), t.source.newCursor()
	if _, err := start.seek(t.headerLine, 1); err != nil {
		return err
	}
	r, skipped, rows := newReader(start.in, t.delimiter), t.headerLine-1, 0
	var header []string
	for {
		cells, err := r.Read()
		if e, ok := errors.AsType[*csv.ParseError](err); ok && e.StartLine != e.Line {
			return fmt.Errorf("line %d: a quoted cell of this row does not end properly: %w in line %d", skipped+e.StartLine, e.Err, skipped+e.Line)
		} else if ok {
			return fmt.Errorf(`line %d, column %d: %w; quote the cell and write each " in it as ""`, skipped+e.Line, e.Column, e.Err)
		} else if err != nil {
			return ignoreEOF(err)
		}
		for i := range cells {
			line, column := r.FieldPos(i)
			first, err := at.seek(skipped+line, column)
			if err != nil {
				return err
			}
			if first != '"' {
				cells[i] = strings.TrimSpace(cells[i])
				if header == nil && strings.Contains(cells[i], "\r") {
					if err := t.reportCRInHeader(skipped + line); err != nil {
						return err
					}
				}
			}
		}
		line, _ := r.FieldPos(0)
		switch {
		case header == nil:
			header, err = t.setHeader(skipped+line, cells)
		case strings.TrimSpace(strings.Join(cells, "")) == "":
		case len(t.fields) > 1 && slices.EqualFunc(cells, header, func(cell, name string) bool { return headerName(cell) == name }):
		default:
			err = t.scanRow(skipped+line, rows, header, cells, each)
			rows++
		}
		if err != nil {
			return err
		}
	}
}

// reportCRInHeader handles an unquoted CR in a header. If most rows end with LF, it can be part of a name, and causes only a warning.
func (t *Table) reportCRInHeader(line int) error {
	if ends := &t.source.ends; ends.cr >= ends.lf {
		return fmt.Errorf("line %d: the header ends with CR, but other lines end with LF; save the file with one kind of line end", line)
	}
	warning := fmt.Sprintf("line %d: the text after a CR was read as part of the header, because the other lines end with LF", line)
	if !slices.Contains(t.Warnings, warning) {
		t.Warnings = append(t.Warnings, warning)
	}
	return nil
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

// scanRow passes a row to each. index is the number of earlier rows.
func (t *Table) scanRow(line, index int, header, cells []string, each func(record) error) error {
	r := record{line, make(map[string]any, len(t.fields))}
	for i, cell := range cells {
		switch {
		case i < len(header) && header[i] != "":
			r.values[header[i]] = cell
		case cell == "":
		case i == 0 && (cell == strconv.Itoa(index) || cell == strconv.Itoa(index+1)): // the row number of pandas or R
		default:
			return fmt.Errorf("line %d, column %d: %.40q is in a column without a name; name the column, or quote a cell that contains the delimiter", line, i+1, cell)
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
