package records

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// checkDistinct fails if two different cells of a column would become the same number, as 1.2 and 1.20 would. It does not apply
// to a column that --number or the collection's type declares numeric.
func (c *converter) checkDistinct() error {
	fields := slices.DeleteFunc(slices.Clone(c.fields), func(f string) bool {
		return c.inferred[f] != numberCell || c.columns[f].declaredNumber || c.columns[f].respelled.line == 0
	})
	if len(fields) == 0 {
		return nil
	}
	var numbers keyIndex
	defer numbers.entries.Close()
	cellOf := func(r record, field string) string { return strings.TrimSpace(r.values[field].(string)) }
	err := c.scanCSV(func(r record) error {
		for _, f := range fields {
			n, _ := parseNumber(cellOf(r, f), c.options.DecimalComma) // An empty cell equals only other empty cells.
			numbers.add([]byte(n.String()+" "+f), element{Value: []byte(cellOf(r, f))}, r.line)
		}
		return nil
	})
	d, indexErr := numbers.findDuplicates()
	if err = cmp.Or(err, indexErr); err != nil || d.conflict == nil {
		return err
	}
	field, first := fields[d.conflict.record%len(fields)], ""
	return c.scanCSV(func(r record) error { // The index has only digests of the cells.
		switch r.line {
		case d.conflict.firstLine:
			first = cellOf(r, field)
		case d.conflict.line:
			return c.fieldError(r, field, fmt.Errorf("%.40q and %.40q in line %d would become equal; accept that with --number %q, "+
				"or keep the column as text with --text %[4]q", cellOf(r, field), first, d.conflict.firstLine, field))
		}
		return nil
	})
}

// summarize returns the lines of [Table.Summary].
func (c *converter) summarize() (lines []string) {
	for _, field := range c.fields {
		typ, used := c.parsedAs[field]
		if !c.csv || !used {
			continue
		}
		line, column := fmt.Sprintf("column %q: %s", field, cmp.Or(typ, "JSON")), c.columns[field]
		if s := column.respelled; typ.isNumeric() && s.line > 0 {
			n, _ := parseNumber(s.cell, c.options.DecimalComma)
			line += fmt.Sprintf("; %.40q in line %d becomes %.40s", s.cell, s.line, n)
			if c.inferred[field] == numberCell {
				line += fmt.Sprintf(", unless you pass --text %q", field)
			}
		}
		if s := column.groupedPoint; typ.isNumeric() && s.line > 0 && !column.showsNotation {
			line += fmt.Sprintf("; the point in %q is a decimal point, unless you pass --decimal-comma", s.cell)
		}
		lines = append(lines, line)
	}
	return lines
}
