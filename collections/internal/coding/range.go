package coding

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
)

// KeyRange selects the keys with from <= key < to or, if prefix is set, the keys that start with from. The bounds are
// pointers to values that need not be valid keys. The zero value selects all keys.
type KeyRange struct {
	From, To any
	Prefix   bool
}

// EncodeRange returns the ordered encodings of a range's bounds. An empty string means unbounded. ok is false if the
// range cannot contain a key.
func (t *Types) EncodeRange(r KeyRange) (from, to string, ok bool) {
	if r.From == nil {
		return "", "", true
	}
	from, err := t.EncodeBound(r.From)
	if err != nil {
		return "", "", false
	}
	if r.Prefix {
		if t.Current.Load().order.EndsInText() {
			from = from[:len(from)-1]
		}
		return from, prefixEnd(from), true
	}
	if to, err = t.EncodeBound(r.To); err != nil {
		return "", "", false
	}
	if to == EncodedEmptyString && t.HasStringKeys() {
		return from, "", true
	}
	return from, to, from < to
}

// EncodeBound returns the ordered encoding of a range bound, which need not be a valid key.
func (t *Types) EncodeBound(v any) (string, error) {
	c := t.Current.Load()
	if c == nil {
		return "", ErrUndeclared
	}
	if j, ok := t.key.(jsonCoder); ok && t.HasStringKeys() {
		return encodeJSONBound(j.text(v))
	}
	b, err := t.Pair.appendBound(nil, c.Key, c.order, v)
	return string(b), err
}

// encodeJSONBound encodes a JSON string as a range bound. Like other string bounds, it may contain any bytes.
func encodeJSONBound(quoted string) (string, error) {
	var text string
	if err := json.Unmarshal([]byte(quoted), &text); err != nil {
		return "", err
	}
	if !strings.Contains(quoted, `"`) {
		return "", errors.New("the key must be a string, not null")
	}
	if !strings.Contains(quoted, `\`) {
		text = strings.Trim(quoted, " \t\r\n")
		text = text[1 : len(text)-1] // json.Unmarshal replaces invalid UTF-8
	}
	b, err := codec.AppendBound(nil, stringKey, stringOrder, &text)
	return string(b), err
}

var (
	stringKey      = codec.Must(codec.Key[string]())
	stringOrder, _ = codec.OrderingOf(stringKey.Name(), codec.Description(stringKey))
)

// EncodedEmptyString is the ordered encoding of the empty string.
const EncodedEmptyString = "\x00"

// HasStringKeys reports whether keys are strings.
func (t *Types) HasStringKeys() bool {
	c := t.Current.Load()
	return c != nil && strings.HasSuffix(c.Row.Key, " string")
}

// HasStringValues reports whether values have the Go type string, and are stored as such.
func (t *Types) HasStringValues() bool {
	_, ok := t.Value.(coderOf[string])
	return ok && !t.Converts()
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
