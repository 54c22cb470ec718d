package collections

import (
	"encoding/json"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
)

// keyRange selects the keys with from <= key < to or, if prefix is set, the keys that start with from. The bounds are
// pointers to values that need not be valid keys. The zero value selects all keys.
type keyRange struct {
	from, to any
	prefix   bool
}

// encodeRange returns the ordered encodings of a range's bounds. An empty string means unbounded. ok is false if the
// range cannot contain a key.
func (t *types) encodeRange(r keyRange) (from, to string, ok bool) {
	if r.from == nil {
		return "", "", true
	}
	from, err := t.encodeBound(r.from)
	if err != nil {
		return "", "", false
	}
	if r.prefix {
		if t.current.Load().order.EndsInText() {
			from = from[:len(from)-1]
		}
		return from, prefixEnd(from), true
	}
	if to, err = t.encodeBound(r.to); err != nil {
		return "", "", false
	}
	if to == encodedEmptyString && t.hasStringKeys() {
		return from, "", true
	}
	return from, to, from < to
}

// encodeBound returns the ordered encoding of a range bound, which need not be a valid key.
func (t *types) encodeBound(v any) (string, error) {
	c := t.current.Load()
	if c == nil {
		return "", errUndeclared
	}
	if text, ok := v.(*JSON); ok && t.hasStringKeys() {
		return encodeJSONBound(*text)
	}
	b, err := t.pair.appendBound(nil, c.key, c.order, v)
	return string(b), err
}

// encodeJSONBound encodes a JSON string as a range bound. Like other string bounds, it may contain any bytes.
func encodeJSONBound(quoted JSON) (string, error) {
	var text string
	if err := json.Unmarshal([]byte(quoted), &text); err != nil {
		return "", err
	}
	if !strings.Contains(string(quoted), `\`) {
		text = strings.Trim(string(quoted), " \t\r\n")
		text = text[1 : len(text)-1] // json.Unmarshal replaces invalid UTF-8
	}
	b, err := codec.AppendBound(nil, stringKey, stringOrder, &text)
	return string(b), err
}

var (
	stringKey      = codec.Must(codec.Key[string]())
	stringOrder, _ = codec.OrderingOf(stringKey.Name(), codec.Description(stringKey))
)

// encodedEmptyString is the ordered encoding of the empty string.
const encodedEmptyString = "\x00"

// hasStringKeys reports whether keys are strings.
func (t *types) hasStringKeys() bool {
	c := t.current.Load()
	return c != nil && strings.HasSuffix(c.row.Key, " string")
}

// prefixEnd returns the smallest string above all strings that start with p, or an empty string if no such string
// exists.
func prefixEnd(p string) string {
	next := []byte(p)
	for n := len(next); n > 0; n-- {
		next[n-1]++
		if next[n-1] != 0 {
			return string(next[:n])
		}
	}
	return ""
}
