package records

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

var (
	// code matches what is probably an identifier or a phone number, although it could be read as a number.
	code = regexp.MustCompile(`^(0\d|\+\d|\d+[eE]\d+$)`)

	// amount matches a number with a currency symbol, a percent sign or a unit.
	amount = regexp.MustCompile(`^-?(\p{Sc} ?-?\d[\d.,]*|\d[\d.,]*[ \x{a0}]?(\p{Sc}|%)|\d[\d.,]*[ \x{a0}]\pL{1,3})$`)

	// codeOrNumber matches a phone number or an IP address whose groups could also be thousands.
	codeOrNumber = regexp.MustCompile(`^(\d+( \d{3})+|[12]?\d?\d(\.[12]\d\d){3})$`)

	// grouped matches a number whose only point or comma may separate either the thousands or the fraction.
	grouped = regexp.MustCompile(`^[-+\x{2212}]?[1-9]\d{0,2}[.,]\d{3}$`)

	// smallExponent matches an exponent that does not result from rounding a long integer, unlike the one in 4E+12.
	smallExponent = regexp.MustCompile(`E(-\d+|\+0[0-7])$`)
)

// column summarizes the cells of a CSV column that are not empty.
type column struct {
	cells, numbers, bools, amounts int
	quoted                         int // the cells that are in quotes, although they do not contain the delimiter
	hasCode, mayHaveCode           bool
	hasInteger                     bool // some number has neither a point nor a comma
	showsNotation                  bool // the points and commas of some number have only one meaning
	isScientific                   bool // some number matches smallExponent
	declaredNumber                 bool // see Options.Number

	// Each sample is the first cell of its kind.
	text          sample // neither a number nor a boolean
	otherNotation sample // a number only with the other decimal separator
	groupedComma  sample // such as 1,500
	groupedPoint  sample // such as 1.500
	rounded       sample // such as 4.00638E+12
	respelled     sample // a number that JSON writes differently, such as 24.10
}

// sample is a cell for a message. The zero value means that there is none.
type sample struct {
	line int
	cell string
}

// addToColumns adds the cells of a CSV row to their summaries.
func (t *Table) addToColumns(r record) {
	for name, cell := range r.values {
		if t.columns[name] == nil {
			t.columns[name] = new(column)
		}
		if s := (sample{line: r.line, cell: strings.TrimSpace(cell.(string))}); s.cell != "" {
			t.addCell(t.columns[name], s, r.quoted[name])
		}
	}
}

func (t *Table) addCell(c *column, s sample, quoted bool) {
	decimalComma := t.options.DecimalComma
	c.cells++
	c.hasCode = c.hasCode || code.MatchString(s.cell)
	if quoted && !strings.ContainsRune(s.cell, t.delimiter) {
		c.quoted++
	}
	if n, ok := parseNumber(s.cell, decimalComma); ok {
		c.addNumber(s, n, decimalComma)
		t.quotesMarkText = t.quotesMarkText || !quoted
	} else if _, ok := parseBool(s.cell); ok {
		c.bools++
	} else if _, ok := parseNumber(s.cell, !decimalComma); ok && !codeOrNumber.MatchString(s.cell) {
		c.otherNotation = cmp.Or(c.otherNotation, s)
	} else {
		c.text = cmp.Or(c.text, s)
		if amount.MatchString(s.cell) {
			c.amounts++
		}
	}
}

func (c *column) addNumber(s sample, n json.Number, decimalComma bool) {
	c.numbers++
	if n.String() != s.cell {
		c.respelled = cmp.Or(c.respelled, s)
	}
	if shortened.MatchString(s.cell) {
		c.rounded = cmp.Or(c.rounded, s)
	}
	c.isScientific = c.isScientific || smallExponent.MatchString(s.cell)
	switch {
	case codeOrNumber.MatchString(s.cell):
		c.mayHaveCode = true
	case !strings.ContainsAny(s.cell, ".,"):
		c.hasInteger = true
	case decimalComma, !grouped.MatchString(s.cell):
		c.showsNotation = true
	case strings.Contains(s.cell, "."):
		c.groupedPoint = cmp.Or(c.groupedPoint, s)
	default:
		c.groupedComma = cmp.Or(c.groupedComma, s)
	}
}

// mayGroupWithPoints reports whether a cell such as 1.500 in c may mean 1500.
func (t *Table) mayGroupWithPoints(c *column) bool {
	switch {
	case len(t.fields) == 1:
		return true
	case t.delimiter == '\t': // Measurements have a point in every cell, whereas counts tend to include small or round numbers.
		return c.hasInteger || c.respelled.line > 0
	default: // A spreadsheet that separates thousands with points separates cells with semicolons or tabs.
		return t.delimiter != ',' && t.delimiter != '|'
	}
}

// ambiguity is an error of checkNumbers. It names the line of the ambiguous cell, which may follow the current row.
type ambiguity struct{ error }

// checkNumbers fails if the numbers of a column have several possible meanings. typ is the numeric type that the collection
// requires, or empty if the column could also be text.
func (t *Table) checkNumbers(name string, typ cellType) error {
	c := t.columns[name]
	if c == nil || c.declaredNumber {
		return nil
	}
	fail := func(s sample, problem string) error {
		remedy := fmt.Sprintf("--number %q", name)
		if typ == "" {
			remedy += fmt.Sprintf(", or keep the column as text with --text %q", name)
		}
		return ambiguity{t.fieldError(record{line: s.line}, name, fmt.Errorf("%.40q %s %s", s.cell, problem, remedy))}
	}
	switch {
	case c.groupedComma.line > 0 && !c.showsNotation:
		return fail(c.groupedComma, "is ambiguous; use --decimal-comma if it has a decimal comma, or read commas as thousands separators with")
	case c.groupedPoint.line > 0 && !c.showsNotation && t.mayGroupWithPoints(c):
		return fail(c.groupedPoint, "is ambiguous; use --decimal-comma if the point separates thousands, or read it as a decimal point with")
	case c.rounded.line > 0 && !c.isScientific && typ != numberCell:
		return fail(c.rounded, "may be a long number that a spreadsheet has rounded; export it with all digits, or accept it with")
	}
	return nil
}

// inferType returns the type of a CSV column for JSON values. The column holds numbers or booleans if all its cells that
// are not empty do. A single cell that looks like a code, such as 007, makes it text.
func (t *Table) inferType(name string) (cellType, error) {
	switch c := t.columns[name]; {
	case c == nil || c.cells == 0:
	case c.declaredNumber:
		return numberCell, nil
	case c.hasCode, c.mayHaveCode && !c.showsNotation, t.quotesMarkText && c.quoted == c.cells:
	case c.numbers == c.cells:
		return numberCell, t.checkNumbers(name, "")
	case c.bools == c.cells:
		return boolCell, nil
	case c.text.line == 0 && c.bools == 0:
		err := fmt.Errorf("%w. To keep the column as text, use --text %q", t.notNumber(c.otherNotation.cell), name)
		return "", t.fieldError(record{line: c.otherNotation.line}, name, err)
	case c.text.line > 0 && (c.numbers+c.amounts)*2 >= c.cells:
		t.Warnings = append(t.Warnings, fmt.Sprintf("the column %q is imported as text, because line %d has %.40q", name, c.text.line, c.text.cell))
	}
	return textCell, nil
}
