package records

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
)

var (
	// code matches what is probably an identifier or a phone number, although it could be read as a number.
	code = regexp.MustCompile(`^(0\d|\+\d|\d+[eE]\d+$|\d+( \d{3})+$)`)

	// amount matches a number with a currency symbol, a percent sign or a unit.
	amount = regexp.MustCompile(`^-?(\p{Sc} ?-?\d[\d.,]*|\d[\d.,]*[ \x{a0}]?(\p{Sc}|%)|\d[\d.,]*[ \x{a0}]\pL{1,3})$`)

	// grouped matches a number whose points or commas may separate thousands.
	grouped = regexp.MustCompile(`^[-+\x{2212}]?[1-9]\d{0,2}((\.\d{3})+|(,\d{3})+)$`)

	// version matches a number that may be a version, such as 3.10 or 2024.10. The group is the minor version. A longer
	// fraction belongs to a measurement, such as a coordinate.
	version = regexp.MustCompile(`^(?:\d{1,3}|20\d\d)\.(0|[1-9]\d{0,2})$`)
)

// column summarizes the cells of a CSV column that are not empty.
type column struct {
	cells, numbers, bools, amounts int
	quoted                         int // the cells that are in quotes, although they do not contain the delimiter
	hasCode                        bool
	hasDecimalPoint                bool // a point in some number cannot separate thousands
	declaredNumber                 bool // see Options.Number

	// Each sample is the first cell of its kind.
	text          sample // neither a number nor a boolean
	otherNotation sample // a number only with the other decimal separator
	groupedComma  sample // such as 1,500 or 101,102,103
	groupedPoint  sample // such as 1.500
	address       sample // such as 192.168.100.200
	rounded       sample // such as 4.00638E+12
	padded        sample // the longest minor version that ends with zero, such as 1.20
	shortest      sample // the shortest minor version
}

// sample is a cell for a message. The zero value means that there is none.
type sample struct {
	line   int
	cell   string
	digits int // of a minor version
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
	if _, ok := parseNumber(s.cell, decimalComma); ok {
		c.addNumber(s, decimalComma)
		t.quotesMarkText = t.quotesMarkText || !quoted
	} else if _, ok := parseBool(s.cell); ok {
		c.bools++
	} else if _, ok := parseNumber(s.cell, !decimalComma); ok {
		c.otherNotation = cmp.Or(c.otherNotation, s)
	} else {
		c.text = cmp.Or(c.text, s)
		if amount.MatchString(s.cell) {
			c.amounts++
		}
	}
}

func (c *column) addNumber(s sample, decimalComma bool) {
	c.numbers++
	switch hasPoint := strings.Contains(s.cell, "."); {
	case shortened.MatchString(s.cell):
		c.rounded = cmp.Or(c.rounded, s)
	case decimalComma:
		if _, err := netip.ParseAddr(s.cell); err == nil {
			c.address = cmp.Or(c.address, s)
		}
	case !grouped.MatchString(s.cell):
		c.hasDecimalPoint = c.hasDecimalPoint || hasPoint
	case hasPoint:
		c.groupedPoint = cmp.Or(c.groupedPoint, s)
	default:
		c.groupedComma = cmp.Or(c.groupedComma, s)
	}
	if m := version.FindStringSubmatch(s.cell); m != nil && !decimalComma {
		s.digits = len(m[1])
		if s.digits > c.padded.digits && strings.HasSuffix(s.cell, "0") {
			c.padded = s
		}
		if c.shortest.line == 0 || s.digits < c.shortest.digits {
			c.shortest = s
		}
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
	// A spreadsheet that separates thousands with points never separates cells with commas.
	mayGroupWithPoints := !c.hasDecimalPoint && (t.delimiter != ',' || len(t.fields) == 1)
	switch {
	case c.groupedComma.line > 0:
		return fail(c.groupedComma, "is ambiguous; use --decimal-comma if it has a decimal comma, or read commas as thousands separators with")
	case c.groupedPoint.line > 0 && mayGroupWithPoints:
		return fail(c.groupedPoint, "is ambiguous; use --decimal-comma if the point separates thousands, or read it as a decimal point with")
	case c.rounded.line > 0 && typ != numberCell:
		return fail(c.rounded, "may be a long number that a spreadsheet has rounded; export it with all digits, or accept it with")
	case c.address.line > 0 && typ == "":
		return fail(c.address, "may be an IP address; read it as a number with")
	case c.padded.digits > c.shortest.digits && typ == "":
		return fail(c.padded, fmt.Sprintf("and %.40q in line %d may be versions; read them as numbers with", c.shortest.cell, c.shortest.line))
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
	case c.hasCode, t.quotesMarkText && c.quoted == c.cells:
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
