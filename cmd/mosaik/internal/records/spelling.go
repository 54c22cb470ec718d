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
	err := c.scanCSV(func(r record) error {
		for _, f := range fields {
			cell := strings.TrimSpace(r.values[f].(string))
			n, _ := parseNumber(cell, c.options.DecimalComma) // An empty cell equals only other empty cells.
			numbers.add([]byte(n.String()+" "+f), element{Value: []byte(cell)}, r.line)
		}
		return nil
	})
	d, indexErr := numbers.findDuplicates()
	if err = cmp.Or(err, indexErr); err != nil || d.conflict == nil {
		return err
	}
	field := fields[d.conflict.record%len(fields)]
	return c.fieldError(record{line: d.conflict.line}, field, fmt.Errorf("the cell differs from that in line %d, but both would become the same "+
		"number; accept that with --number %q, or keep the column as text with --text %[2]q", d.conflict.firstLine, field))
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
