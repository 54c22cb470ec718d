package collection

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/records"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// Import writes the elements that it reads from c.In: an export or, if fields is not nil, CSV or JSON records. It returns
// how many elements were added and how many already existed. In a map, a queue or a cell, imported values replace
// existing values. If err is not nil, only added is valid.
//
// Records, and an export of JSON values, declare JSON values in a collection that has no types.
func (k *Kind) Import(ctx context.Context, c Config, fields *records.Options) (added, existing int, err error) {
	in := &importInput{kind: k, fields: fields, read: sync.OnceValues(func() ([]byte, error) { return io.ReadAll(input.Reader(c.In)) })}
	c.checkFirstWrite = in.checkFirstWrite
	err = k.withHandle(ctx, c, true, func(h handle) error {
		s := h.status
		lines, warnings, err := in.lines(records.Types{Key: s.Keys, Priority: s.Priorities, Value: s.Values[len(s.Values)-1]})
		for _, w := range warnings {
			fmt.Fprintln(c.Log, "mosaik: warning:", w)
		}
		if err != nil {
			return err
		}
		o, err := h.Client.(exportable).Import(ctx, bytes.NewReader(lines))
		if added = o.Value; err == nil {
			existing = max(0, countElements(lines, time.Now())-added)
		} else if fields == nil && k.RecordsFlag != "" && !isExport(lines) {
			err = fmt.Errorf("%w; to import CSV or JSON records, use %s", err, k.RecordsFlag)
		}
		return err
	})
	return added, existing, err
}

// importInput is the input of an import.
type importInput struct {
	kind   *Kind
	fields *records.Options // nil for an export
	read   func() ([]byte, error)
}

// lines returns the input as an export for a collection with the given types.
func (in *importInput) lines(types records.Types) (lines []byte, warnings []string, err error) {
	text, err := in.read()
	if err != nil || in.fields == nil {
		return text, nil, err
	}
	switch in.kind.Name {
	case setKind.Name:
		types.Value = ""
	case vecKind.Name:
		types.Key = ""
	}
	if in.kind.Name != queueKind.Name {
		types.Priority = ""
	}
	table, err := records.Parse(text, *in.fields)
	if err == nil {
		lines, err = table.Convert(types)
		warnings = table.Warnings
	}
	if err != nil {
		err = fmt.Errorf("nothing was imported: %w", err)
	}
	return lines, warnings, err
}

// checkFirstWrite implements Config.checkFirstWrite.
func (in *importInput) checkFirstWrite() (jsonValues bool, err error) {
	text, _, err := in.lines(records.Types{Key: "postcard/1 string", Priority: "postcard/1 i64", Value: jsonvalue.Type})
	if err != nil || in.fields != nil {
		return true, err
	}
	if in.kind.RecordsFlag != "" && !isExport(text) { // Strings would be the wrong type for the next attempt.
		return false, fmt.Errorf("nothing was imported: the input is not an export; to import CSV or JSON records, use %s", in.kind.RecordsFlag)
	}
	var header struct{ Values string }
	return json.NewDecoder(bytes.NewReader(text)).Decode(&header) == nil && header.Values == jsonvalue.Type, nil
}

// isExport reports whether text is empty or starts with the header or an element of an export.
func isExport(text []byte) bool {
	var first map[string]json.RawMessage
	err := json.NewDecoder(bytes.NewReader(text)).Decode(&first)
	element := true
	for name := range first {
		name = strings.ToLower(name) // as in encoding/json
		if name == "collection" {
			return true
		}
		element = element && slices.Contains([]string{"key", "value", "priority", "expires", "state", "until"}, name)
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
