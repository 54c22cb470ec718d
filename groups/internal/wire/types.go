package wire

import (
	"encoding/binary"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Types is the types that the commands of a history were or are encoded as: their descriptions, each with its length
// ahead, the oldest first. The last one is in force: the group takes the commands that have a place in it, and all
// members read it. Where the list is empty payloads are commands and nothing else. Otherwise each begins with the type
// that it was encoded as:
//
//	mark:4                           the first bytes of the hash of a description in the list, never zero
//	0:4 length:uvarint description   any other type
type Types string

// Bounds of a list.
const (
	MaxTypes     = 16
	MaxTypesSize = 64 << 10 // bytes of a list
)

// MaxTypeHeadSize is how many bytes of a payload name its type, at most.
const MaxTypeHeadSize = markSize + binary.MaxVarintLen32 + MaxTypesSize

const markSize = 4

// next splits the oldest description off.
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
		if _, rest, ok = rest.next(); !ok {
			return false
		}
	}
	return count <= MaxTypes && len(t) <= MaxTypesSize
}

func types(c *wirefmt.Cursor, t *Types) {
	if c.Text((*string)(t), MaxTypesSize); !t.valid() {
		c.Fail("a list of types that is none")
	}
}

// First returns the oldest type, empty if there is none.
func (t Types) First() string {
	first, _, _ := t.next()
	return first
}

// Last returns the type in force, empty if there is none.
func (t Types) Last() (last string) {
	for ok := true; ok && t != ""; {
		last, t, ok = t.next()
	}
	return last
}

// Has reports whether the list has a type.
func (t Types) Has(description string) bool {
	found, ok := t.find(markOf(description))
	return ok && found == description
}

// Add returns the list with another type in force. The oldest ones are left out if there are too many.
func (t Types) Add(description string) Types {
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

// find returns the oldest type with a mark. Another one with the same mark is not found, so payloads have its
// description.
func (t Types) find(mark [markSize]byte) (description string, ok bool) {
	for t != "" {
		if description, t, ok = t.next(); !ok {
			return "", false
		}
		if markOf(description) == mark {
			return description, true
		}
	}
	return "", false
}

// Head returns what a payload begins with whose commands are of a type.
func (t Types) Head(description string) []byte {
	if t.Has(description) {
		mark := markOf(description)
		return mark[:]
	}
	head := binary.AppendUvarint(make([]byte, markSize, markSize+binary.MaxVarintLen32+len(description)), uint64(len(description)))
	return append(head, description...)
}

// CutHead splits a payload into the head that names the type and the commands. It returns nil for both if there is no
// head.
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

// TypeOf returns the type that a head names, and false if the list does not have it.
func (t Types) TypeOf(head []byte) (description string, ok bool) {
	mark := [markSize]byte(head)
	if mark != ([markSize]byte{}) {
		return t.find(mark)
	}
	_, n := binary.Uvarint(head[markSize:])
	return string(head[markSize+n:]), true
}

// Whole returns a payload that can be read with any list, given one that is read with this one.
func (t Types) SelfDescribing(payload []byte) []byte {
	head, commands := CutHead(payload)
	if t == "" || len(head) != markSize {
		return payload
	}
	description, ok := t.TypeOf(head)
	if !ok {
		return payload // which no member has applied
	}
	return append(Types("").Head(description), commands...)
}
