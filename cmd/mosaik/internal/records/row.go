package records

import (
	"encoding/csv"
	"fmt"
	"io"
	"strings"
	"unicode"
)

// maxColumns is the number of columns of an Excel sheet.
const maxColumns = 16384

// row holds the cells of a CSV row. Those without quotes are trimmed.
type row struct {
	line   int
	cells  []string
	quoted []bool
}

// rowReader adds what encoding/csv lacks: a limit, which cells are quoted, and the CRLF inside them.
type rowReader struct {
	csv     *csv.Reader
	limiter recordLimiter
	at      *cursor
	// csv starts after these lines and bytes of the file.
	skippedLines int
	skippedBytes int64
}

func newReader(in io.Reader, delimiter rune) *csv.Reader {
	r := csv.NewReader(in)
	r.Comma, r.FieldsPerRecord = delimiter, -1
	r.TrimLeadingSpace = !unicode.IsSpace(delimiter) // It would remove empty cells otherwise.
	// A cell such as 12" pizza is valid. rowReader.quotedCell rejects the damaged cells that this option also accepts.
	r.LazyQuotes = true
	return r
}

// newRowReader returns a reader that starts at a line.
func (s *source) newRowReader(line int, delimiter rune) (*rowReader, error) {
	r := &rowReader{limiter: recordLimiter{in: s.open(), delimiter: []byte(string(delimiter))}, at: s.newCursor(), skippedLines: line - 1}
	if _, err := r.skipUnquoted(func() bool { return r.at.line < line }); err != nil {
		return nil, err
	}
	r.csv, r.skippedBytes = newReader(&r.limiter, delimiter), r.at.offset
	_, err := io.CopyN(io.Discard, r.limiter.in, r.skippedBytes)
	return r, err
}

// read returns the next row, or io.EOF.
func (r *rowReader) read() (row, error) {
	if _, err := r.at.skipWhile(func(b byte) bool { return b == '\r' || b == '\n' }); err != nil {
		return row{}, err
	}
	r.limiter.start = r.at.offset - r.skippedBytes
	start := r.at.line
	cells, err := r.csv.Read()
	switch {
	case err != nil:
		return row{}, fmt.Errorf("line %d: %w", start, err)
	case len(cells) > maxColumns:
		return row{}, fmt.Errorf("line %d has more than %d columns; lines must end with LF or CRLF", start, maxColumns)
	}
	quoted := make([]bool, len(cells))
	for i := range cells {
		line, column := r.csv.FieldPos(i)
		line += r.skippedLines
		first, err := r.skipUnquoted(func() bool { return r.at.line < line || r.at.line == line && r.at.byteColumn < column })
		quoted[i] = first == '"'
		if quoted[i] {
			cells[i], err = r.quotedCell(cells[i])
		} else {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if err != nil {
			return row{}, err
		}
	}
	_, err = r.skipUnquoted(func() bool { return r.at.offset < r.skippedBytes+r.csv.InputOffset() })
	return row{start, cells, quoted}, err
}

// skipUnquoted advances while more returns true, and returns the next byte, which is zero at the end of the text. It rejects
// a CR within a line, because encoding/csv would read a file with such line ends as one row.
func (r *rowReader) skipUnquoted(more func() bool) (byte, error) {
	afterCR, loneCR := false, false
	next, err := r.at.skipWhile(func(b byte) bool {
		loneCR, afterCR = afterCR && b != '\r' && b != '\n', b == '\r'
		return !loneCR && more()
	})
	if loneCR {
		return 0, loneCRError(r.at.line)
	}
	return next, ignoreEOF(err)
}

func loneCRError(line int) error {
	return fmt.Errorf("line %d has a carriage return (CR) outside quotes; save the file with LF or CRLF line endings", line)
}

// quotedCell returns the exact text of the quoted cell at the cursor. It fails unless encoding/csv, which has returned
// parsed, has ended the cell at its closing quote.
func (r *rowReader) quotedCell(parsed string) (string, error) {
	var raw strings.Builder
	start, open := r.at.line, false
	next, err := r.at.skipWhile(func(b byte) bool {
		if b != '"' && !open {
			return false
		}
		open = open != (b == '"')
		return raw.WriteByte(b) == nil
	})
	text := strings.ReplaceAll(strings.TrimSuffix(raw.String()[1:], `"`), `""`, `"`)
	switch {
	case ignoreEOF(err) != nil:
		return "", err
	case !open && strings.ReplaceAll(text, "\r\n", "\n") == parsed:
		return text, nil
	case next == '\r':
		return "", loneCRError(r.at.line)
	}
	return "", fmt.Errorf(`line %d: a quoted cell does not end properly in line %d; close its quote, and write each " in it as ""`, start, r.at.line)
}
