// Package records converts CSV and JSON records, as spreadsheets and scripts save them, to the export format of a
// collection.
package records

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// Options selects the fields of the records. Names match regardless of case, spaces, hyphens and underscores.
type Options struct {
	Key      string   // the field with the key or the element of a set; empty for a list
	Value    string   // the field with the value; if empty, the value is the record
	Priority string   // the field with the priority of a job; if empty, the priority is zero
	Ignore   []string // fields to leave out
	Text     []string // CSV columns that hold text, even if it looks like numbers or booleans
	Number   []string // CSV columns that hold numbers, even if they are ambiguous or look like codes

	// Encoding is the WHATWG label of the encoding of a file without a byte-order mark. The default is UTF-8.
	Encoding string
	// Delimiter is one character or "tab". If it is set, the file is CSV.
	Delimiter string
	// DecimalComma is set if the numbers of a CSV file are written like 1.234,5.
	DecimalComma bool
}

// namedField returns one of the fields that o names, or an empty string. It identifies the header of a CSV file.
func (o Options) namedField() string {
	return cmp.Or(slices.Concat([]string{o.Key, o.Value}, o.Ignore, o.Text, o.Number)...)
}

// Table describes the records of a file. It holds a copy of the file in a spool, and decodes one record at a time.
type Table struct {
	// Warnings describes decisions that the user may not expect. Parse and Convert append to it.
	Warnings []string
	// Summary has a line for each CSV column that the latest Convert has used, with its type and an example of a changed number.
	Summary []string

	options   Options
	csv       bool
	fields    []string       // the names of the fields, in the order of their first use
	firstLine map[string]int // the line of the first record with each field
	count     int            // the number of records
	source    source

	// These fields describe a CSV file.
	headerLine int
	delimiter  rune
	hasIndex   bool // the first column has no name, and holds integers
	columns    map[string]*column
	// shortRows is the number of rows that lack their last cells.
	shortRows, firstShortLine int
	// quotesMarkText is set if some number has no quotes. The program that has written such a file quotes only text.
	quotesMarkText bool
}

// record is one row or object.
type record struct {
	line int
	// object is the canonical form of a JSON record. It is nil for a CSV row.
	object jsonvalue.Raw
	// values holds a string for each cell of a CSV row.
	values map[string]any
	// quoted holds the columns whose cells are in quotes.
	quoted map[string]bool
}

// get returns a cell of a row, or the result of parseValue for a member of an object.
func (r record) get(field string) (v any, ok bool) {
	if r.object == nil {
		v, ok = r.values[field]
		return v, ok
	}
	for name, member := range r.object.MembersInPlace() {
		if string(name) == field {
			return parseValue(member), true
		}
	}
	return nil, false
}

// all yields the fields in the order of their names, with the same values as get.
func (r record) all(yield func(field string, v any) bool) {
	if r.object == nil {
		for _, field := range slices.Sorted(maps.Keys(r.values)) {
			if !yield(field, r.values[field]) {
				return
			}
		}
		return
	}
	for field, member := range r.object.Members() {
		if !yield(field, parseValue(member)) {
			return
		}
	}
}

// maxHeadBytes is the size of the start of a file from which its format and its header are determined.
const maxHeadBytes = 1 << 20

var (
	// commentedJSON matches JSON below comment lines, which would otherwise be read as CSV.
	commentedJSON = regexp.MustCompile(`^((#|//|/\*).*\n\s*)+(\[\s*)?\{`)
	// bracketedName matches the first column of a header such as "[Order ID],[Name]".
	bracketedName = regexp.MustCompile(`^\[ *[^][{}",\s][^][{}",\n]*\][\r\n` + commonDelimiters + `]`)
)

// Parse reads CSV with a header row, a sequence of JSON objects such as JSON Lines, or a JSON array of objects. If the file
// has several possible meanings, the error names the flag that selects one. The caller must close the table.
func Parse(r io.Reader, o Options) (*Table, error) {
	t := &Table{options: o, firstLine: make(map[string]int), columns: make(map[string]*column)}
	if err := t.load(r); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// Close releases the copy of the file.
func (t *Table) Close() { t.source.spool.Close() }

// load copies the file, checks its syntax and collects its fields.
func (t *Table) load(in io.Reader) error {
	if err := t.source.load(in, t.options.Encoding); err != nil {
		return err
	}
	if err := t.detectFormat(); err == io.EOF {
		t.Warnings = append(t.Warnings, "the input is empty")
		return nil
	} else if err != nil {
		return err
	}
	if !t.csv {
		return t.scanJSON(t.addFields)
	}
	var last record
	err := t.scanCSV(func(r record) error {
		for name := range r.values {
			t.firstLine[name] = cmp.Or(t.firstLine[name], r.line)
		}
		t.addToColumns(r)
		t.count, last = t.count+1, r
		return nil
	})
	if t.hasIndex {
		t.Warnings = append(t.Warnings, "skipped the first column, which has integers but no name")
	}
	if t.shortRows > 0 {
		t.Warnings = append(t.Warnings, fmt.Sprintf("added empty cells to the end of %s, starting in line %d",
			humanize.Count(t.shortRows, "row"), t.firstShortLine))
	}
	if err == nil && t.options.namedField() == "" {
		err = t.checkGuessedHeader()
	}
	t.warnAboutTotal(last)
	return err
}

// addFields counts a JSON object, and collects its fields.
func (t *Table) addFields(line int, object jsonvalue.Raw) error {
	known := len(t.fields)
	for name := range object.MembersInPlace() {
		if t.firstLine[string(name)] == 0 {
			field := string(name)
			t.firstLine[field], t.fields = line, append(t.fields, field)
		}
	}
	slices.Sort(t.fields[known:])
	t.count++
	return nil
}

// detectFormat distinguishes CSV from JSON. It returns io.EOF if the file has only white space.
func (t *Table) detectFormat() error {
	head, err := io.ReadAll(io.LimitReader(t.source.open(), maxHeadBytes))
	switch start := strings.TrimSpace(string(head)); {
	case err != nil:
		return err
	case start == "" && len(head) < maxHeadBytes:
		return io.EOF
	case t.options.Delimiter != "":
	case strings.HasPrefix(start, "```"):
		return errors.New("the input starts with a Markdown code fence; remove the lines with ```")
	case commentedJSON.MatchString(start):
		return errors.New("the input starts with a comment, which JSON does not allow; remove it")
	case start == "", start[0] == '{', start[0] == '[' && !bracketedName.MatchString(start):
		return nil
	}
	t.csv = true
	return t.findHeader(string(head))
}

// scan reads the file again, and calls each for its records until the first error. A record is valid only during that call.
func (t *Table) scan(each func(record) error) error {
	if t.csv {
		return t.scanCSV(each)
	}
	var canonical []byte
	return t.scanJSON(func(line int, object jsonvalue.Raw) (err error) {
		if canonical, err = jsonvalue.Canonical(canonical[:0], object); err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
		return each(record{line: line, object: canonical})
	})
}

// maxFields is more than the number of members that an object of the maximum size can have.
const maxFields = groups.MaxCallBytes / len(`"":0,`)

// scanJSON reads a sequence of objects or arrays of objects. It checks only their syntax.
func (t *Table) scanJSON(each func(line int, object jsonvalue.Raw) error) error {
	limiter := &recordLimiter{in: t.source.open()}
	d := jsontext.NewDecoder(limiter, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) // jsonvalue explains these errors.
	for at, inArray := t.source.newCursor(), false; ; {
		if err := at.skipTo(d.InputOffset()); err != nil {
			return err
		}
		next, err := at.skipWhile(func(b byte) bool { return strings.IndexByte(", \t\r\n", b) >= 0 })
		limiter.start = at.offset
		var text jsontext.Value
		switch {
		case err == io.EOF && inArray:
			return fmt.Errorf("line %d: the input is truncated: the array does not end", at.line)
		case err != nil:
			return ignoreEOF(err)
		case next == '[' && !inArray, next == ']' && inArray:
			_, err = d.ReadToken()
			inArray = !inArray
		default:
			text, err = d.ReadValue()
		}
		switch raw := jsonvalue.Raw(text); {
		case err != nil:
			err = t.syntaxError(at, err)
		case raw == nil:
		case !raw.IsObject():
			err = fmt.Errorf("line %d: a record must be an object, not %.40s", at.line, raw)
		case len(raw) > maxFields && raw.Len() > maxFields:
			err = fmt.Errorf("line %d: the record has more than %d fields", at.line, maxFields)
		default:
			err = each(at.line, raw)
		}
		if err != nil {
			return err
		}
	}
}

// parseValue decodes canonical JSON like jsonvalue.Parse, but leaves an array, an object or a boolean as text, which needs
// far less memory.
func parseValue(raw jsonvalue.Raw) any {
	switch {
	case raw.IsString():
		return raw.Text()
	case raw.IsNumber():
		return json.Number(raw)
	case raw.IsNull():
		return nil
	default:
		return raw
	}
}

// syntaxError locates the error in the record at a cursor. The cursor cannot be used afterwards.
func (t *Table) syntaxError(at *cursor, err error) error {
	if errors.Is(err, errTooLarge) {
		return fmt.Errorf("line %d: %w", at.line, errTooLarge)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("line %d: the input is truncated: the record does not end", at.line)
	}
	// The offsets of a decoder are not exact after it has returned tokens, so decode the record again.
	again := json.NewDecoder(at.in).Decode(new(json.RawMessage))
	if e, ok := errors.AsType[*json.SyntaxError](again); ok {
		offset := at.offset + e.Offset - 1
		at = t.source.newCursor()
		last, readErr := at.skipWhile(func(byte) bool { return at.offset < offset })
		if !utf8.RuneStart(last) { // the offset is the end of the invalid character
			at.column--
		}
		err = errors.Join(e, readErr)
	}
	return fmt.Errorf("line %d, column %d: invalid JSON: %w", at.line, at.column, err)
}

// fieldError returns an error that names the line and the field. An ambiguity already names them.
func (t *Table) fieldError(r record, field string, err error) error {
	if _, ok := err.(ambiguity); ok {
		return err
	}
	return fmt.Errorf("line %d, %s %q: %w", r.line, t.noun(), field, err)
}

// noun returns what the file's format calls a field.
func (t *Table) noun() string {
	if t.csv {
		return "column"
	}
	return "field"
}

// field returns the field that the user has named, or an empty string if name is empty.
func (t *Table) field(name string) (string, error) {
	if name == "" {
		return "", nil
	}
	switch found := matchingNames(t.fields, name); len(found) {
	case 0:
		return "", fmt.Errorf("the input has no %s %q; it has %s", t.noun(), name, jsoncollection.ListNames(t.fields))
	case 1:
		return found[0], nil
	default:
		return "", fmt.Errorf("%q matches %s; give the exact name", name, jsoncollection.ListNames(found))
	}
}

// matchingNames returns name if it is among the names, and otherwise the names that differ from it only in case,
// spaces, hyphens and underscores.
func matchingNames(names []string, name string) (found []string) {
	if slices.Contains(names, name) {
		return []string{name}
	}
	name = fold(name)
	for _, other := range names {
		if fold(other) == name {
			found = append(found, other)
		}
	}
	return found
}

func fold(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || r == '_' || r == '-' {
			return -1
		}
		return unicode.ToLower(r)
	}, input.Text(name))
}
