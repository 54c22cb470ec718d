package records

import (
	"bufio"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// maxTitleLines is the number of lines that may precede the header.
const maxTitleLines = 20

// commonDelimiters are detected without a separator line.
const commonDelimiters = ",;\t|"

// separatorLine matches the line with which Excel announces the delimiter.
var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([^"\n])"?[,;\t]*\n`)

// findHeader sets the line of the header and the delimiter. head is the start of the file. The header is the first line with
// a column that the options name or, failing that, the first line that is not empty.
func (t *Table) findHeader(head string) error {
	t.headerLine, head = 1, strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(head)
	delimiters := commonDelimiters
	if m := separatorLine.FindStringSubmatch(head); m != nil {
		t.headerLine, delimiters, head = 2, m[1], head[len(m[0]):]
	}
	d := strings.NewReplacer("tab", "\t", `\t`, "\t").Replace(t.options.Delimiter)
	if utf8.RuneCountInString(d) > 1 || strings.ContainsAny(d, "\"\r\n") {
		return fmt.Errorf(`--delimiter: %q is invalid; use "tab", or one character that is neither a quote nor a line end`, t.options.Delimiter)
	}
	delimiters = cmp.Or(d, delimiters)
	for line := range strings.Lines(head) {
		if strings.Trim(line, delimiters+"\" \t\n") != "" {
			break
		}
		t.headerLine, head = t.headerLine+1, head[len(line):]
	}
	wanted := t.options.namedField()
	if wanted == "" {
		return t.chooseDelimiter(head, delimiters, delimiters != commonDelimiters)
	}
	var above []string // the text from each skipped line on
	for rest := head; len(above) <= maxTitleLines; {
		line, next, _ := strings.Cut(rest, "\n")
		found := delimitersOf(rest, delimiters, func(cells []string) bool { return matchingNames(cells, wanted) != nil })
		if found == nil || strings.TrimSpace(line) == "" {
			above, rest = append(above, rest), next
			continue
		}
		if i := slices.IndexFunc(above, func(text string) bool { return mayBeHeaderOf(text, rest, delimiters, found[0]) }); i >= 0 {
			return fmt.Errorf("line %d has %q, but may be a row below the header in line %d; name a column of that header, "+
				"or remove the lines above line %[1]d", t.headerLine+len(above), wanted, t.headerLine+i)
		}
		t.headerLine += len(above)
		if len(above) > 0 {
			t.Warnings = append(t.Warnings, "skipped "+humanize.Count(len(above), "line")+" above the header")
		}
		return t.chooseDelimiter(rest, string(found), true)
	}
	return t.chooseDelimiter(head, delimiters, true) // The error about the missing column lists the others.
}

// firstCells returns the cells of the first row of text, or nil if that row is invalid.
func firstCells(text string, delimiter rune) []string {
	r, _ := newRowReader(bufio.NewReader(strings.NewReader(text)), 1, delimiter).read()
	return r.cells
}

// width returns the number of cells up to the last that is not empty.
func width(cells []string) int {
	for len(cells) > 0 && cells[len(cells)-1] == "" {
		cells = cells[:len(cells)-1]
	}
	return len(cells)
}

// mayBeHeaderOf reports whether the first row of above has enough cells to be the header of the first row of below, with the
// delimiter chosen or with any other that splits below.
func mayBeHeaderOf(above, below, delimiters string, chosen rune) bool {
	return !strings.HasPrefix(above, "\n") && strings.ContainsFunc(delimiters, func(d rune) bool {
		cells := firstCells(below, d)
		applies := d == chosen || width(cells) > 1
		if applies && isIndex(cells[0]) { // A header may lack a cell for the index.
			cells = cells[1:]
		}
		return applies && width(firstCells(above, d)) >= width(cells)
	})
}

// isIndex reports whether a cell may be a row number of pandas or R.
func isIndex(cell string) bool { return cell != "" && strings.Trim(cell, "0123456789") == "" }

// delimitersOf returns the delimiters with which the first row of text satisfies accept.
func delimitersOf(text, delimiters string, accept func(cells []string) bool) (found []rune) {
	for _, d := range delimiters {
		if accept(firstCells(text, d)) {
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
	rows := newRowReader(t.source.open(), t.headerLine, t.delimiter)
	first, err := rows.read()
	if err == nil {
		err = t.setHeader(first)
	}
	header := first.cells
	for t.shortRows = 0; err == nil; {
		var r row
		switch r, err = rows.read(); {
		case err != nil:
		case strings.TrimSpace(strings.Join(r.cells, "")) == "":
		case len(t.fields) > 1 && slices.EqualFunc(r.cells, first.cells, func(cell, name string) bool { return headerName(cell) == name }):
		default:
			if r.line == first.line+1 {
				header, err = headerFor(first, r)
			}
			err = cmp.Or(err, t.checkQuotedLines(r, len(header)))
			if err == nil {
				err = t.scanRow(r, header, each)
			}
		}
	}
	return ignoreEOF(err)
}

// rule matches the cells of the line that psql, sqlcmd and Markdown draw below a header.
var rule = regexp.MustCompile(`^[-+:]*--[-+:]*$`)

// headerFor returns the names of the cells of the first row. R's write.table writes no name for the row numbers, and quotes the
// names and the row numbers.
func headerFor(header, r row) ([]string, error) {
	hasExtraCell := len(r.cells) == len(header.cells)+1
	mayLackIndex := hasExtraCell && r.quoted[0] && isIndex(r.cells[0]) && !slices.Contains(header.quoted, false)
	switch {
	case len(header.cells) > 1 && rule.MatchString(strings.Join(r.cells, "")):
		return nil, fmt.Errorf("line %d has only dashes, so it may underline the header; remove it", r.line)
	case !mayLackIndex:
		return header.cells, nil
	case r.cells[len(header.cells)] == "":
		return nil, fmt.Errorf("line %d has one more cell than the header; add a delimiter to the start of the header if the rows "+
			"start with their number, and otherwise to its end", r.line)
	}
	return append([]string{""}, header.cells...), nil
}

// checkQuotedLines fails if each line of a TSV row is also a complete row. Databases write TSV without quoting, so the quotes may be text.
func (t *Table) checkQuotedLines(r row, columns int) error {
	mayBeUnquoted := t.delimiter == '\t' && t.options.Delimiter == "" && columns > 1 && slices.Contains(r.quoted, true)
	if !mayBeUnquoted {
		return nil
	}
	lines := strings.FieldsFunc(strings.Join(r.cells, "\t"), isBetweenRows)
	if len(lines) == 1 || slices.ContainsFunc(lines, func(line string) bool { return strings.Count(line, "\t") != columns-1 }) {
		return nil
	}
	return fmt.Errorf("line %d: a quoted cell spans complete rows, so its quotes may be text; "+
		"export the file as CSV or, if it does quote its cells, pass --delimiter tab", r.line)
}

func headerName(cell string) string { return strings.Join(strings.Fields(input.Text(cell)), " ") }

// setHeader replaces each cell with the name of its column, which is empty if it has none.
func (t *Table) setHeader(r row) error {
	columns := make(map[string]int)
	t.fields = nil
	for i, cell := range r.cells {
		name := headerName(cell)
		r.cells[i] = name
		if name == "" {
			continue
		}
		if other, ok := columns[name]; ok {
			return fmt.Errorf("line %d: columns %d and %d are both named %q; rename one", r.line, other+1, i+1, name)
		}
		columns[name], t.fields = i, append(t.fields, name)
	}
	return nil
}

// checkGuessedHeader fails if a first line that no option identifies as the header may be a row or a title.
func (t *Table) checkGuessedHeader() error {
	const remedy = "or, if the line is the header, name a column with --number or --text"
	for _, name := range t.fields {
		if strings.ContainsFunc(name, unicode.IsDigit) && !strings.ContainsFunc(name, unicode.IsLetter) {
			return fmt.Errorf("line %d has %.40q, so it may be data; add a header %s", t.headerLine, name, remedy)
		}
	}
	if t.count > 0 && t.shortRows == t.count {
		return fmt.Errorf("line %d has more cells than any row, so it may be a title; remove it %s", t.headerLine, remedy)
	}
	return nil
}

// scanRow passes a row to each. The cells that it lacks at its end are empty.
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
		case i == 0 && isIndex(cell):
			t.hasIndex = true
		default:
			return fmt.Errorf("line %d, column %d: %.40q is in a column without a name; name the column, "+
				"quote a cell that contains the delimiter, choose another with --delimiter, or remove the lines above the header", r.line, i+1, cell)
		}
	}
	if len(r.values) < len(t.fields) {
		if doubt := row.doubtIfShort(); doubt != "" {
			return t.fieldError(r, t.fields[len(r.values)], fmt.Errorf("the row ends after %d of %d columns, and %s; "+
				"complete or remove it", len(r.values), len(t.fields), doubt))
		}
		for _, name := range t.fields[len(r.values):] {
			r.values[name] = ""
		}
		t.shortRows, t.firstShortLine = t.shortRows+1, cmp.Or(t.firstShortLine, r.line)
	}
	return each(r)
}

// doubtIfShort returns why a row with too few cells may have another cause than empty cells, or an empty string.
func (r row) doubtIfShort() string {
	switch single := len(r.cells) == 1; {
	case !r.hasEnd:
		return "the input may be truncated"
	case single && strings.ContainsAny(r.cells[0], commonDelimiters):
		return "may have another delimiter"
	case single && strings.HasPrefix(r.cells[0], "# "):
		return "may be a comment"
	case single && r.isLast && strings.Contains(r.cells[0], " "):
		return "may be a note below the table"
	}
	return ""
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
