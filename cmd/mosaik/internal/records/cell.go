package records

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// cellType is the JSON type that a cell is converted to. The values are the type names of JSON Schema.
type cellType string

const (
	textCell    cellType = "string"
	integerCell cellType = "integer"
	numberCell  cellType = "number"
	boolCell    cellType = "boolean"
)

var (
	// pointNumber and commaNumber match a number with a decimal point or a decimal comma. The groups are the sign, the
	// integer part, the fraction and the exponent. A single comma is not a thousands separator, because it is ambiguous.
	pointNumber = regexp.MustCompile(`^([-+]?)(\d*|[1-9]\d{0,2}(?:,\d{3}){2,}|[1-9]\d{0,2}(?:[ ']\d{3})+)(?:\.(\d+))?([eE][-+]?\d+)?$|^([-+]?)([1-9]\d{0,2},\d{3})\.(\d+)()$`)
	commaNumber = regexp.MustCompile(`^([-+]?)(\d*|[1-9]\d{0,2}(?:[. ']\d{3})+)(?:,(\d+))?([eE][-+]?\d+)?$`)

	// code matches what is probably an identifier or a phone number, although it could be read as a number.
	code = regexp.MustCompile(`^(0\d|\+\d|\d+[eE]\d+$|\d+( \d{3})+$)`)

	// amount matches a number with a currency symbol, a percent sign or a unit.
	amount = regexp.MustCompile(`^-?(\p{Sc} ?-?\d[\d.,]*|\d[\d.,]*[ \x{a0}]?(\p{Sc}|%)|\d[\d.,]*[ \x{a0}]\pL{1,3})$`)

	// shortened matches how spreadsheets save a long number after they have dropped its last digits.
	shortened = regexp.MustCompile(`^\d[.,]\d+E\+\d\d$`)

	numberSigns = strings.NewReplacer("\u2212", "-", "\u00a0", " ", "\u202f", " ", "\u2019", "'")
	separators  = strings.NewReplacer(",", "", ".", "", " ", "", "'", "")
)

// parseNumber reads a number in the notation of a spreadsheet.
func parseNumber(cell string, decimalComma bool) (json.Number, bool) {
	pattern := pointNumber
	if decimalComma {
		pattern = commaNumber
	}
	m := pattern.FindStringSubmatch(numberSigns.Replace(strings.TrimSpace(cell)))
	if len(m) > 5 && m[6] != "" {
		m = m[4:]
	}
	if m == nil || m[2] == "" && m[3] == "" {
		return "", false
	}
	text := strings.TrimPrefix(m[1], "+") + cmp.Or(strings.TrimLeft(separators.Replace(m[2]), "0"), "0")
	if m[3] != "" {
		text += "." + m[3]
	}
	v, _ := jsonvalue.Parse([]byte(text + m[4]))
	n, ok := v.(json.Number)
	return n, ok
}

func parseBool(cell string) (value, ok bool) {
	cell = strings.TrimSpace(cell)
	value = strings.EqualFold(cell, "true")
	return value, value || strings.EqualFold(cell, "false")
}

// parseCell converts a cell to a type. An empty cell is null unless the type is text. For the types that are not
// constants of this package, the cell holds JSON or is text.
func (t *Table) parseCell(cell string, typ cellType) (any, error) {
	switch {
	case typ == textCell:
		return cell, nil
	case strings.TrimSpace(cell) == "":
		return nil, nil
	case typ == integerCell || typ == numberCell:
		if n, ok := parseNumber(cell, t.options.DecimalComma); ok {
			return n, nil
		}
		return nil, t.notNumber(cell)
	case typ == boolCell:
		if b, ok := parseBool(cell); ok || cell == "0" || cell == "1" {
			return b || cell == "1", nil
		}
		return nil, fmt.Errorf("%.40q is neither true nor false", cell)
	case jsonvalue.IsPlainText(cell):
		return cell, nil
	}
	canonical, err := jsonvalue.Canonical(nil, []byte(cell))
	if err != nil {
		return nil, err
	}
	return parseValue(canonical), nil
}

// notNumber returns the error for a cell that should be a number.
func (t *Table) notNumber(cell string) error {
	switch _, other := parseNumber(cell, !t.options.DecimalComma); {
	case !other:
		return fmt.Errorf("%.40q is not a number", cell)
	case t.options.DecimalComma:
		return fmt.Errorf("%.40q has a decimal point, but --decimal-comma is set", cell)
	default:
		return fmt.Errorf("%.40q has a comma; use --decimal-comma if it is the decimal separator, or remove it if it separates thousands", cell)
	}
}

// columnStats counts the kinds of cells in a CSV column.
type columnStats struct {
	name                           string
	hasCode                        bool
	cells, numbers, bools, amounts int
	// ambiguous is the first row whose number has the other decimal separator, and text is the first row with text.
	ambiguous, text *record
}

func (s *columnStats) add(r *record, decimalComma bool) {
	cell := strings.TrimSpace(r.values[s.name].(string))
	s.hasCode = s.hasCode || code.MatchString(cell)
	if cell == "" || s.hasCode {
		return
	}
	s.cells++
	if _, ok := parseNumber(cell, decimalComma); ok {
		s.numbers++
	} else if _, ok := parseBool(cell); ok {
		s.bools++
	} else if _, ok := parseNumber(cell, !decimalComma); ok {
		s.ambiguous = cmp.Or(s.ambiguous, r)
	} else {
		s.text = cmp.Or(s.text, r)
		if amount.MatchString(cell) {
			s.amounts++
		}
	}
}

// inferType returns the type of a CSV column for JSON values. The column holds numbers or booleans if all its cells that
// are not empty do. A single cell that looks like a code, such as 007, makes it text. inferType fails if the column would
// hold numbers with the other decimal separator.
func (t *Table) inferType(s *columnStats) (cellType, error) {
	switch {
	case s.hasCode || s.cells == 0:
	case s.numbers == s.cells:
		return numberCell, nil
	case s.bools == s.cells:
		return boolCell, nil
	case s.ambiguous != nil && s.text == nil && s.bools == 0:
		return "", t.fieldError(*s.ambiguous, s.name, fmt.Errorf("%w. To keep the column as text, use --text %q", t.notNumber(s.ambiguous.values[s.name].(string)), s.name))
	case s.text != nil && (s.numbers+s.amounts)*2 >= s.cells:
		t.Warnings = append(t.Warnings, fmt.Sprintf("the column %q is imported as text, because line %d has %.40q", s.name, s.text.line, s.text.values[s.name]))
	}
	return textCell, nil
}
