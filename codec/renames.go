package codec

import (
	"cmp"
	"fmt"
	"strings"
)

// CheckRenames returns an [ErrIncompatible] if each of two described types has a field that the other lacks. [Resolve] accepts such
// types, but if the field has been renamed, the reader gets zero instead of its value. The error names one field of each type, and
// the remedies. CheckRenames checks nothing else, and returns nil if a description is empty or invalid.
func CheckRenames(writer, reader string) error {
	if writer == reader {
		return nil
	}
	from, errFrom := parse(writer)
	to, errTo := parse(reader)
	if errFrom != nil || errTo != nil {
		return nil
	}
	var unread, unwritten string
	var inOneStruct bool
	walkMatches(from, to, func(m match, path string) {
		if inOneStruct || m.from.kind != kStruct || m.to.kind != kStruct {
			return
		}
		dropped, zero := extraField(m.from, m.to, path), extraField(m.to, m.from, path)
		if dropped != "" && zero != "" { // two fields of one struct are the most likely pair
			unread, unwritten, inOneStruct = dropped, zero, true
		}
		unread, unwritten = cmp.Or(unread, dropped), cmp.Or(unwritten, zero)
	})
	if unread == "" || unwritten == "" {
		return nil
	}
	// A stream truncates the reason for a rejection, so the text is short.
	remedy := "let one type declare, set and read both fields"
	if lastName(unread) != lastName(unwritten) { // otherwise the field has moved to another struct
		remedy = fmt.Sprintf("give the renamed field the tag `mosaik:%q` or `mosaik:%q`, or %s", lastName(unread), lastName(unwritten), remedy)
	}
	return fmt.Errorf("%w: field %s is not read, and %s would be zero; %s", ErrIncompatible, unread, unwritten, remedy)
}

// extraField returns the path of the first field of s that other lacks, or an empty string. It ignores the markers of MarkRawJSON.
func extraField(s, other *shape, path string) string {
	known := fieldsByName(other)
	for _, f := range s.fields {
		if _, isMarker := f.markedName(); !isMarker && known[f.name] == nil {
			return joinPath(path, f.name)
		}
	}
	return ""
}

// lastName returns the name of the field at a path.
func lastName(path string) string { return path[strings.LastIndexByte(path, '.')+1:] }
