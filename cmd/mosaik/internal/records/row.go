package records

import (
	"bufio"
	"fmt"
	"strings"
	"unicode"
)

// maxColumns is the number of columns of an Excel sheet.
const maxColumns = 16384

// endOfText follows the last character. A source has no NUL.
const endOfText = 0

// row holds the cells of a CSV row. Those without quotes are trimmed.
type row struct {
	line   int
	cells  []string
	quoted []bool
	isLast bool
	hasEnd bool // a line end follows the row
}

// rowReader splits CSV into rows. encoding/csv cannot do that here: it has no size limit, does not accept CR as a line end,
// changes CRLF in quotes, and does not report which cells are quoted.
type rowReader struct {
	in        *bufio.Reader
	delimiter rune
	next      rune  // the first character that has not been consumed
	err       error // set once next is endOfText
	line      int   // of next
	size      int   // the bytes of the current row
	// These fields record which line ends have separated two rows.
	sawLF, sawLoneCR bool
}

// newRowReader returns a reader that starts at a line.
func newRowReader(in *bufio.Reader, line int, delimiter rune) *rowReader {
	r := &rowReader{in: in, delimiter: delimiter, line: 1}
	r.advance()
	r.take(func(rune) bool { return r.line < line })
	return r
}

func (r *rowReader) advance() {
	c, size, err := r.in.ReadRune()
	if r.next == '\n' || r.next == '\r' && c != '\n' {
		r.line++
	}
	r.next, r.err, r.size = c, err, r.size+size
	if r.size > maxRecordBytes {
		r.next, r.err = endOfText, errTooLarge
	}
}

// take consumes and returns the characters for which accept returns true.
func (r *rowReader) take(accept func(rune) bool) string {
	var text strings.Builder
	for ; r.next != endOfText && accept(r.next); r.advance() {
		text.WriteRune(r.next)
	}
	return text.String()
}

// isBetweenRows reports whether c is part of a line end, or the byte-order mark of a concatenated file.
func isBetweenRows(c rune) bool { return c == '\r' || c == '\n' || c == '\ufeff' }

// read returns the next row, or io.EOF.
func (r *rowReader) read() (row, error) {
	r.take(isBetweenRows)
	if r.next == endOfText {
		return row{}, r.err
	}
	r.size = 0
	result := row{line: r.line}
	for ; ; r.advance() {
		cell, quoted, ok := r.cell()
		switch {
		case ignoreEOF(r.err) != nil:
			return row{}, fmt.Errorf("line %d: %w", result.line, r.err)
		case !ok:
			return row{}, fmt.Errorf(`line %d: a quoted cell does not end properly in line %d; close its quote, and write each " in it as ""`, result.line, r.line)
		case len(result.cells) == maxColumns:
			return row{}, fmt.Errorf("line %d has more than %d columns", result.line, maxColumns)
		}
		result.cells, result.quoted = append(result.cells, cell), append(result.quoted, quoted)
		if r.next != r.delimiter {
			break
		}
	}
	end := r.take(isBetweenRows)
	result.hasEnd, result.isLast = end != "", r.next == endOfText
	if hasLF := strings.Contains(end, "\n"); !result.isLast {
		r.sawLF, r.sawLoneCR = r.sawLF || hasLF, r.sawLoneCR || !hasLF
	}
	if r.sawLF && r.sawLoneCR { // One of them may be part of a cell, which would be split into two short rows.
		return row{}, fmt.Errorf("line %d: some lines end with a carriage return (CR) alone, and others with LF; "+
			"use one kind of line end, and quote the cells that contain line breaks", result.line)
	}
	return result, nil
}

// cell consumes a cell without its delimiter. ok is false if its quotes are damaged. A quote is an ordinary character unless it
// starts the cell, as in 12" pizza.
func (r *rowReader) cell() (text string, quoted, ok bool) {
	inCell := func(c rune) bool { return c != r.delimiter && c != '\r' && c != '\n' }
	r.take(func(c rune) bool { return unicode.IsSpace(c) && inCell(c) })
	open := false
	inQuotes := r.take(func(c rune) bool {
		open = open != (c == '"')
		return open || c == '"'
	})
	rest := strings.TrimRightFunc(r.take(inCell), unicode.IsSpace)
	switch {
	case inQuotes == "":
		return rest, false, true
	case open:
		return "", false, false
	case rest == "":
		return strings.ReplaceAll(inQuotes[1:len(inQuotes)-1], `""`, `"`), true, true
	default: // Many programs write TSV without quoting, so a cell can be "Heroes" (live).
		return inQuotes + rest, false, r.delimiter == '\t' && !strings.ContainsAny(inQuotes, "\t\r\n")
	}
}
