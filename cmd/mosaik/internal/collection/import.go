package collection

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/text/encoding"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/records"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/spool"
)

// Import writes the elements that it reads from c.In: an export or, if fields is not nil, CSV or JSON records. It returns
// how many elements were added and how many already existed. In a map, a queue or a cell, imported values replace
// existing values. If err is not nil, only added is valid.
//
// Records, and an export whose values are not strings, declare JSON values in a collection that has no types.
func (k *Kind) Import(ctx context.Context, c Config, fields *records.Options) (added, existing int, err error) {
	c.imports = true
	if fields == nil {
		return k.importExport(ctx, c)
	}
	in := &importInput{kind: k, fields: *fields, text: c.In}
	defer in.close()
	c.checkFirstWrite = func() (bool, error) {
		return true, in.convert(records.Types{Key: "postcard/1 string", Priority: "postcard/1 i64", Value: jsonvalue.Type})
	}
	err = k.withHandle(ctx, c, true, func(h handle) error {
		s := h.status
		err := in.convert(records.Types{Key: s.Keys, Priority: s.Priorities, Value: s.Values[len(s.Values)-1]})
		for _, w := range in.warnings {
			fmt.Fprintln(c.Log, "mosaik: warning:", w)
		}
		if err != nil {
			return err
		}
		for _, line := range in.table.Summary {
			fmt.Fprintln(c.Log, line)
		}
		in.table.Close()
		added, existing, err = importLines(ctx, h, in.lines.Drain(), func(lines []byte) int { return bytes.Count(lines, []byte("\n")) })
		return err
	})
	return added, existing, err
}

// maxHeadBytes is the size of the start of an export from which the command determines its format.
const maxHeadBytes = 8 << 20

// importExport implements Import for an export. It passes the input on as it arrives, so that a line that is too long is
// rejected before the rest is read.
func (k *Kind) importExport(ctx context.Context, c Config) (added, existing int, err error) {
	in := input.Reader(c.In)
	readHead := sync.OnceValues(func() ([]byte, error) {
		head, err := io.ReadAll(io.LimitReader(in, maxHeadBytes))
		if err == encoding.ErrInvalidUTF8 {
			return nil, fmt.Errorf("nothing was imported: %w", input.NotUTF8After(head))
		}
		return head, err
	})
	c.checkFirstWrite = func() (bool, error) {
		head, err := readHead()
		if err != nil {
			return false, err
		}
		return k.needsJSONValues(head)
	}
	c.hasFieldNames = func() bool {
		head, _ := readHead() // checkFirstWrite reports the error
		var header struct{ Values string }
		return json.NewDecoder(bytes.NewReader(head)).Decode(&header) == nil && jsonvalue.DependsOnRule(header.Values)
	}
	err = k.withHandle(ctx, c, true, func(h handle) error {
		head, err := readHead()
		if err != nil {
			return err
		}
		all := io.Reader(bytes.NewReader(head))
		// Only an object can start an export. The head suffices to reject other input, whose first line may never end.
		if start := bytes.TrimSpace(head); len(head) == maxHeadBytes && (len(start) == 0 || start[0] == '{') {
			all = io.MultiReader(all, in)
		}
		now := time.Now()
		added, existing, err = importLines(ctx, h, all, func(lines []byte) int { return countElements(lines, now) })
		if err != nil && k.RecordsFlag != "" && !isExport(head) {
			err = fmt.Errorf("%w; to import CSV or JSON records, use %s", err, k.RecordsFlag)
		}
		return err
	})
	return added, existing, err
}

// importLines imports the lines of an export. count returns the number of elements in some of them.
func importLines(ctx context.Context, h handle, r io.Reader, count func(lines []byte) int) (added, existing int, err error) {
	total := 0
	counter := &lineWriter{each: func(lines []byte) error {
		total += count(lines)
		return nil
	}}
	o, err := h.Client.(exportable).Import(ctx, io.TeeReader(r, counter))
	if err != nil {
		return o.Value, 0, err
	}
	return o.Value, max(0, total+count(counter.pending)-o.Value), nil
}

// importInput is the input of an import of records.
type importInput struct {
	kind   *Kind
	fields records.Options
	text   io.Reader
	table  *records.Table // nil until the text has been read

	// The latest conversion has produced lines and warnings for these types.
	types    records.Types
	lines    spool.Buffer
	warnings []string
}

func (in *importInput) close() {
	if in.table != nil {
		in.table.Close()
	}
	in.lines.Close()
}

// convert converts the input to an export for a collection with the given types. It must not be called again after an error.
func (in *importInput) convert(types records.Types) (err error) {
	switch in.kind.Name {
	case setKind.Name:
		types.Value = ""
	case vecKind.Name:
		types.Key = ""
	}
	if in.kind.Name != queueKind.Name {
		types.Priority = ""
	}
	if in.table == nil {
		in.table, err = records.Parse(in.text, in.fields)
	}
	if err == nil && types != in.types {
		parseWarnings := slices.Clone(in.table.Warnings)
		in.lines.Close()
		err = in.table.Convert(&in.lines, types)
		in.types, in.warnings, in.table.Warnings = types, in.table.Warnings, parseWarnings
	}
	if err != nil {
		return fmt.Errorf("nothing was imported: %w", err)
	}
	return nil
}

// needsJSONValues implements Config.checkFirstWrite for an export that starts with head. It fails if the types that the
// command can declare would not fit the next attempt either.
func (k *Kind) needsJSONValues(head []byte) (bool, error) {
	if k.RecordsFlag != "" && !isExport(head) {
		return false, fmt.Errorf("nothing was imported: the input is not an export; to import CSV or JSON records, use %s", k.RecordsFlag)
	}
	var header struct{ Keys, Values string }
	if json.NewDecoder(bytes.NewReader(head)).Decode(&header) != nil {
		return false, nil // The import reports the error.
	}
	if (k.Name == mapKind.Name || k.Name == setKind.Name || k.Name == queueKind.Name) && !isJSONString(header.Keys) {
		return false, fmt.Errorf("nothing was imported: the %s has no types yet, and only a Go program can declare the key type %s",
			k.Name, jsoncollection.TypeDescription(header.Keys))
	}
	return k.Name != setKind.Name && !isJSONString(header.Values), nil
}

// isJSONString reports whether the values of a type are JSON strings. An unknown type counts as a string.
func isJSONString(typ string) bool {
	name, description, _ := strings.Cut(typ, " ")
	text, err := codec.JSONSchema(name, description)
	var schema struct{ Type any }
	return err != nil || json.Unmarshal(text, &schema) == nil && schema.Type == "string"
}

// isExport reports whether text is empty or starts with the header or an element of an export.
func isExport(text []byte) bool {
	var first map[string]json.RawMessage
	err := json.NewDecoder(bytes.NewReader(text)).Decode(&first)
	if errors.Is(err, io.ErrUnexpectedEOF) && len(text) == maxHeadBytes {
		return true // The first line is too long to tell.
	}
	element := true
	for name := range first {
		name = strings.ToLower(name) // as in encoding/json
		if name == "collection" {
			return true
		}
		element = element && slices.Contains([]string{"key", "value", "priority", "expires", "state", "until", "steps"}, name)
	}
	return err == io.EOF || err == nil && element
}

// countElements returns the number of elements in an export that have not expired at now.
func countElements(lines []byte, now time.Time) (n int) {
	for line := range bytes.Lines(lines) {
		var l struct {
			Collection string // set in the header line
			Elements   *int   // set in the trailer line
			Expires    time.Time
		}
		if json.Unmarshal(line, &l) == nil && l.Collection == "" && l.Elements == nil && (l.Expires.IsZero() || l.Expires.After(now)) {
			n++
		}
	}
	return n
}
