package status

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// These limits apply to the status that another node sends.
const (
	maxStringLen = 2000 // bytes per string
	maxStrings   = 1000 // strings per list
	// minElementSize is the minimum size in JSON of a group, member, stream, channel or peer, which is the size of its id.
	// Without this limit, a list of empty objects would take a hundred times its size in memory.
	minElementSize = 64
)

// UnmarshalJSON decodes the status of another node, which is not trusted. It makes every string safe to display, by
// putting it on one line, removing control characters and truncating it. It also drops duplicate groups, and returns an
// error if the data has implausibly many list elements for its size.
func (n *Node) UnmarshalJSON(data []byte) error {
	if n := countElements(data); n > len(data)/minElementSize {
		return fmt.Errorf("status: %d list elements in %d bytes", n, len(data))
	}
	type plain Node // has no UnmarshalJSON method
	var p plain
	if err := json.Unmarshal(data, &p); err != nil {
		return err
	}
	sanitize(reflect.ValueOf(&p).Elem())
	seen := make(map[id.ID]bool, len(p.Groups))
	p.Groups = slices.DeleteFunc(p.Groups, func(g Group) bool {
		duplicate := seen[g.ID]
		seen[g.ID] = true
		return duplicate
	})
	*n = Node(p)
	return nil
}

// countElements returns the number of list elements in valid JSON, not counting strings.
func countElements(data []byte) (n int) {
	var open []byte
	for i := 0; i < len(data); i++ {
		switch c := data[i]; c {
		case '"':
			for i++; data[i] != '"'; i++ {
				if data[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			open = append(open, c)
		case '}', ']':
			open = open[:len(open)-1]
		}
		if c := data[i]; (c == '[' || c == ',') && open[len(open)-1] == '[' {
			next := bytes.TrimLeft(data[i+1:], " \t\r\n")
			if next[0] != '"' && next[0] != ']' {
				n++
			}
		}
	}
	return n
}

// sanitize cleans all strings in v. It replaces missing lists with empty lists, except for lists of codes.
func sanitize(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(names.Line(v.String(), maxStringLen))
	case reflect.Slice:
		if v.IsNil() && v.Type() != reflect.TypeFor[[]Code]() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
		if v.Type().Elem().Kind() == reflect.String && v.Len() > maxStrings {
			v.SetLen(maxStrings)
		}
		for i := range v.Len() {
			sanitize(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				sanitize(v.Field(i))
			}
		}
	}
}
