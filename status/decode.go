package status

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/names"
)

// Limits of what another node says.
const (
	maxText  = 2000 // bytes of each text
	maxTexts = 1000 // texts in one list
	// leastPart is the least size of a group, member, stream, channel or peer in JSON: that of its id. In memory an
	// empty one takes a hundred times as much as in a list of JSON.
	leastPart = 64
)

// UnmarshalJSON reads what another node says of itself. Text is made fit to be shown: on one line, without characters
// that control a terminal, and not too long.
func (n *Node) UnmarshalJSON(data []byte) error {
	if n := parts(data); n > len(data)/leastPart {
		return fmt.Errorf("status: %d parts in %d bytes", n, len(data))
	}
	type plain Node // without this method
	var p plain
	if err := json.Unmarshal(data, &p); err != nil {
		return err
	}
	tidy(reflect.ValueOf(&p).Elem())
	seen := make(map[id.ID]bool, len(p.Groups))
	p.Groups = slices.DeleteFunc(p.Groups, func(g Group) bool {
		again := seen[g.ID]
		seen[g.ID] = true
		return again
	})
	*n = Node(p)
	return nil
}

// parts returns how many elements other than text the lists in valid JSON have.
func parts(data []byte) (n int) {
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

// tidy cleans all text and makes empty lists of missing ones.
func tidy(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(names.Line(v.String(), maxText))
	case reflect.Slice:
		if v.IsNil() && v.Type() != reflect.TypeFor[[]Code]() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
		if v.Type().Elem().Kind() == reflect.String && v.Len() > maxTexts {
			v.SetLen(maxTexts)
		}
		for i := range v.Len() {
			tidy(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				tidy(v.Field(i))
			}
		}
	}
}
