// Package records converts CSV and JSON records, as spreadsheets and scripts save them, to the export format of a
// collection.
package records

import (
	"bytes"
	"encoding/json"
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
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// Options selects the fields of the records. Names match regardless of case, spaces, hyphens and underscores.
type Options struct {
	Key      string   // the field with the key or the element of a set; empty for a list
	Value    string   // the field with the value; if empty, the value is the record
	Priority string   // the field with the priority of a job; if empty, the priority is zero
	Ignore   []string // fields to leave out
	Text     []string // CSV columns that hold text, even if it looks like numbers or booleans

	// DecimalComma is set if the numbers of a CSV file are written like 1.234,5.
	DecimalComma bool
}

// Table holds the records of a file.
type Table struct {
	// Warnings describes decisions that the user may not expect. Parse and Convert append to it.
	Warnings []string

	options Options
	csv     bool
	fields  []string // the names of the fields, in the order of their first use
	records []record
}

// record is one row or object.
type record struct {
	line int
	// values holds a string for each cell of a CSV row, and the result of parseValue for each member of an object.
	values map[string]any
}

// commentedJSON matches JSON below comment lines, which would otherwise be read as CSV.
var commentedJSON = regexp.MustCompile(`^((#|//|/\*).*\s+)+[{\[]`)

// Parse reads CSV with a header row, a sequence of JSON objects such as JSON Lines, or a JSON array of objects. The text
// may have a byte-order mark, and may be UTF-16 if it has one.
func Parse(text []byte, o Options) (*Table, error) {
	text = bytes.TrimRight(input.StripBOM(text), "\x1a") // DOS programs end a file with Ctrl-Z.
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	if err := checkEncoding(text); err != nil {
		return nil, err
	}
	t := &Table{options: o}
	switch start := bytes.TrimSpace(text); {
	case len(start) == 0:
		t.Warnings = append(t.Warnings, "the input is empty")
		return t, nil
	case bytes.HasPrefix(start, []byte("```")):
		return nil, errors.New("the input starts with a Markdown code fence; remove the lines with ```")
	case commentedJSON.Match(start):
		return nil, errors.New("the input starts with a comment, which JSON does not allow; remove it")
	case start[0] == '{' || start[0] == '[':
		return t, t.parseJSON(text)
	default:
		t.csv = true
		return t, t.parseCSV(string(text))
	}
}

func checkEncoding(text []byte) error {
	n := 0
	for line := range bytes.Lines(text) {
		n++
		if bytes.IndexByte(line, 0) >= 0 {
			return fmt.Errorf("line %d has a NUL byte, so the input is not text, or is UTF-16 without a byte-order mark; save it as CSV or JSON in UTF-8", n)
		}
		if err := input.CheckUTF8(line); err != nil {
			return fmt.Errorf(`line %d: %w; save the file as UTF-8 ("CSV UTF-8" in Excel)`, n, err)
		}
	}
	return nil
}

// parseJSON reads a sequence of objects or arrays of objects.
func (t *Table) parseJSON(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	known := make(map[string]bool)
	line, counted, inArray := 1, 0, false
	for {
		start := len(text) - len(bytes.TrimLeft(text[d.InputOffset():], ", \t\r\n"))
		line, counted = line+bytes.Count(text[counted:start], []byte("\n")), start
		var raw json.RawMessage
		var err error
		switch {
		case start == len(text) && inArray:
			return fmt.Errorf("line %d: the input is truncated: the array does not end", line)
		case start == len(text):
			return nil
		case text[start] == '[' && !inArray, text[start] == ']' && inArray:
			_, err = d.Token()
			inArray = !inArray
		default:
			err = d.Decode(&raw)
		}
		if err != nil {
			return syntaxError(text, start, line, err)
		}
		if raw == nil {
			continue
		}
		object, err := parseRecord(raw)
		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
		for _, name := range slices.Sorted(maps.Keys(object)) {
			if !known[name] {
				known[name], t.fields = true, append(t.fields, name)
			}
		}
		t.records = append(t.records, record{line, object})
	}
}

// maxFields is more than the number of members that an object of the maximum size can have.
const maxFields = groups.MaxCallBytes / len(`"":0,`)

// parseRecord returns the members of a JSON object.
func parseRecord(text []byte) (map[string]any, error) {
	canonical, err := jsonvalue.Canonical(nil, text)
	raw := jsonvalue.Raw(canonical)
	switch {
	case err != nil:
		return nil, err
	case !raw.IsObject():
		return nil, fmt.Errorf("a record must be an object, not %.40s", text)
	case raw.Len() > maxFields:
		return nil, fmt.Errorf("the record has more than %d fields", maxFields)
	}
	object := make(map[string]any)
	for name, member := range raw.Members() {
		object[name] = parseValue(member)
	}
	return object, nil
}

// parseValue decodes canonical JSON like jsonvalue.Parse, but leaves an array or an object as a json.RawMessage, which needs
// far less memory.
func parseValue(raw jsonvalue.Raw) any {
	if raw.IsArray() || raw.IsObject() {
		return json.RawMessage(raw)
	}
	v, _ := jsonvalue.Parse(raw) // Canonical JSON is acceptable.
	return v
}

// syntaxError locates the error in the record that starts at an offset and a line of text.
func syntaxError(text []byte, start, line int, err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("line %d: the input is truncated: the record does not end", line)
	}
	at := start
	// The offsets of a decoder are not exact after it has returned tokens, so decode the record again.
	if e, ok := errors.AsType[*json.SyntaxError](json.NewDecoder(bytes.NewReader(text[start:])).Decode(new(json.RawMessage))); ok {
		at, err = start+int(e.Offset)-1, e
	}
	column := utf8.RuneCount(text[bytes.LastIndexByte(text[:at], '\n')+1:at]) + 1
	return fmt.Errorf("line %d, column %d: invalid JSON: %w", line+bytes.Count(text[start:at], []byte("\n")), column, err)
}

// fieldError returns an error that names the line and the field.
func (t *Table) fieldError(r record, field string, err error) error {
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
