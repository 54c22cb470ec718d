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

func (t cellType) isNumeric() bool { return t == integerCell || t == numberCell }

var (
	// pointNumber and commaNumber match a number with a decimal point or a decimal comma. The groups are the sign, the
	// integer part, the fraction and the exponent.
	pointNumber = regexp.MustCompile(`^([-+]?)(\d*|[1-9]\d{0,2}(?:(?:,\d{3})+|(?:[ ']\d{3})+))(?:\.(\d+))?([eE][-+]?\d+)?$`)
	commaNumber = regexp.MustCompile(`^([-+]?)(\d*|[1-9]\d{0,2}(?:(?:\.\d{3})+|(?:[ ']\d{3})+))(?:,(\d+))?([eE][-+]?\d+)?$`)

	// shortened matches how spreadsheets save a long number after they have dropped its last digits.
	shortened = regexp.MustCompile(`^\d[.,]\d+E\+(0[89]|[1-9]\d)$`)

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

// parseCell converts a cell of a field to a type. An empty cell is null unless the type is text. For the types that are not
// constants of this package, the cell holds JSON or is text.
func (c *converter) parseCell(field, cell string, typ cellType) (any, error) {
	c.parsedAs[field] = cmp.Or(c.parsedAs[field], typ)
	switch {
	case typ == textCell:
		return cell, nil
	case strings.TrimSpace(cell) == "":
		return nil, nil
	case typ.isNumeric():
		if n, ok := parseNumber(cell, c.options.DecimalComma); ok {
			return n, c.checkNumbers(field, typ)
		}
		return nil, c.notNumber(cell)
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
		return fmt.Errorf("%.40q has a decimal point or several commas, but --decimal-comma is set", cell)
	case !strings.Contains(cell, ","):
		return fmt.Errorf("%.40q has several points; use --decimal-comma if they separate thousands", cell)
	default:
		return fmt.Errorf("%.40q has a comma; use --decimal-comma if it is the decimal separator", cell)
	}
}
