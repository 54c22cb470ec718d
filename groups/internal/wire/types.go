package wire

import (
	"encoding/binary"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Types lists the past and current command types of a history. It is a sequence of length-prefixed type descriptions,
// oldest first. The last type is current: the group accepts the commands that are compatible with it, and all members
// can decode it.
//
// If the list is empty, a payload contains only commands. Otherwise each payload starts with a head that identifies the
// type with which it was encoded:
//
//	mark:4                           a type in the list: a prefix of its hash, never zero
//	0:4 length:uvarint description   any other type
//
// The list may end with [LargeValues], or with [Format10] and [LargeValues]. These marks are not types.
type Types string

// LargeValues is a mark that a member of v0.15 requests before it submits a value above 1 MiB to a collection. A leader of that
// release merges a marked history only into a marked one. Logs and snapshots have stored the mark.
const LargeValues = "values_above_1MiB"

// Format10 marks the history of a collection before it gets format 10. A node of v0.15 would skip the command that raises the format. It
// takes this mark for a current type that it cannot decode, so it stops or does not join.
const Format10 = "collection_format_10"

// Limits of a list of types.
const (
	MaxTypes     = 16       // number of types
	MaxTypesSize = 64 << 10 // encoded size in bytes
)

// MaxTypeHeadSize is the maximum size of a payload's head in bytes.
const MaxTypeHeadSize = markSize + binary.MaxVarintLen32 + MaxTypesSize

const markSize = 4

// next splits the list into the oldest description and the rest.
func (t Types) next() (description string, rest Types, ok bool) {
	size, n := binary.Uvarint([]byte(t[:min(len(t), binary.MaxVarintLen32)]))
	if n <= 0 || size > uint64(len(t)-n) {
		return "", "", false
	}
	return string(t[n : n+int(size)]), t[n+int(size):], true
}

func (t Types) valid() bool {
	count := 0
	for rest := t; rest != ""; count++ {
		var ok bool
		_, rest, ok = rest.next()
		if !ok {
			return false
		}
	}
	return count <= MaxTypes && len(t) <= MaxTypesSize
}

func types(c *wirefmt.Coder, t *Types) {
	c.Text((*string)(t), MaxTypesSize)
	if !t.valid() {
		c.Fail("invalid list of types")
	}
}

// First returns the oldest type, or an empty string if the list is empty.
func (t Types) First() string {
	first, _, _ := t.next()
	return first
}

// Last returns the current type, or an empty string if the list is empty.
func (t Types) Last() (last string) {
	t = t.withoutMark()
	for ok := true; ok && t != ""; {
		last, t, ok = t.next()
	}
	return last
}

// These are the two ways in which marks end a list. No description ends like them, because none has control characters.
const (
	largeValuesSuffix = string(rune(len(LargeValues))) + LargeValues
	format10Suffix    = string(rune(len(Format10))) + Format10 + largeValuesSuffix
)

func (t Types) withoutMark() Types {
	return Types(strings.TrimSuffix(strings.TrimSuffix(string(t), format10Suffix), largeValuesSuffix))
}

// AllowsFormat10 reports whether the list has the mark [Format10].
func (t Types) AllowsFormat10() bool { return strings.HasSuffix(string(t), format10Suffix) }

// WithFormat10 returns the list with both marks. An empty list stays empty.
func (t Types) WithFormat10() Types {
	if t == "" {
		return t
	}
	return t.withoutMark().add(Format10).add(LargeValues)
}

// AllowsLargeValues reports whether the list ends with [LargeValues].
func (t Types) AllowsLargeValues() bool { return t.withoutMark() != t }

// WithLargeValues returns the list with [LargeValues] at its end. An empty list stays empty.
func (t Types) WithLargeValues() Types {
	if t == "" || t.AllowsLargeValues() {
		return t
	}
	return t.add(LargeValues)
}

// Has reports whether the list contains the given type.
func (t Types) Has(description string) bool {
	found, ok := t.find(markOf(description))
	return ok && found == description
}

// Add returns the list with the given type appended as the current type. It drops the oldest types to stay within the
// limits.
func (t Types) Add(description string) Types {
	switch {
	case t.AllowsFormat10():
		return t.withoutMark().add(description).WithFormat10()
	case t.AllowsLargeValues():
		return t.withoutMark().add(description).WithLargeValues()
	default:
		return t.add(description)
	}
}

func (t Types) add(description string) Types {
	var b strings.Builder
	b.Write(binary.AppendUvarint(nil, uint64(len(description))))
	b.WriteString(description)
	for t += Types(b.String()); !t.valid(); {
		_, t, _ = t.next()
	}
	return t
}

func markOf(description string) (mark [markSize]byte) {
	h := id.ID{}.Derive([]byte("type of commands"), []byte(description))
	copy(mark[:], h[:])
	if mark == ([markSize]byte{}) {
		mark[0] = 1
	}
	return mark
}

// find returns the oldest type with the given mark. A later type with the same mark is never found, so its payloads
// carry the full description.
func (t Types) find(mark [markSize]byte) (description string, ok bool) {
	for t != "" {
		description, t, ok = t.next()
		if !ok {
			return "", false
		}
		if markOf(description) == mark {
			return description, true
		}
	}
	return "", false
}

// Head returns the head for a payload whose commands have the given type.
func (t Types) Head(description string) []byte {
	if t.Has(description) {
		mark := markOf(description)
		return mark[:]
	}
	head := binary.AppendUvarint(make([]byte, markSize, markSize+binary.MaxVarintLen32+len(description)), uint64(len(description)))
	return append(head, description...)
}

// CutHead splits a payload into its head and its commands. Both results are nil if the payload has no valid head.
func CutHead(payload []byte) (head, commands []byte) {
	if len(payload) < markSize {
		return nil, nil
	}
	end := markSize
	if [markSize]byte(payload) == ([markSize]byte{}) {
		size, n := binary.Uvarint(payload[markSize:])
		if n <= 0 || size > uint64(len(payload)-markSize-n) {
			return nil, nil
		}
		end += n + int(size)
	}
	return payload[:end], payload[end:]
}

// TypeOf returns the type that a head identifies. It returns false if the head has a mark that is not in the list.
func (t Types) TypeOf(head []byte) (description string, ok bool) {
	mark := [markSize]byte(head)
	if mark != ([markSize]byte{}) {
		return t.find(mark)
	}
	_, n := binary.Uvarint(head[markSize:])
	return string(head[markSize+n:]), true
}

// SelfDescribing replaces the mark in a payload's head with the full description, so that the payload can be decoded
// with any list.
func (t Types) SelfDescribing(payload []byte) []byte {
	head, commands := CutHead(payload)
	if t == "" || len(head) != markSize {
		return payload
	}
	description, ok := t.TypeOf(head)
	if !ok {
		return payload // no member has applied such a payload
	}
	return append(Types("").Head(description), commands...)
}
