package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// Raw is the text of one valid JSON value, without surrounding white space. Its methods read the text in place. A decoded
// tree can be 70 times as large as its text, so code that accepts input from clients uses Raw instead of [Parse].
type Raw []byte

// Check returns text as a Raw, which shares its memory. It rejects invalid UTF-8 and unpaired surrogates, which
// encoding/json would replace with U+FFFD, so that distinct keys could become equal.
func Check(text []byte) (Raw, error) {
	if err := input.CheckUTF8(text); err != nil {
		return nil, err
	}
	if !json.Valid(text) {
		return nil, fmt.Errorf("not JSON: %w", json.Unmarshal(text, new(struct{})))
	}
	if err := checkSurrogates(text); err != nil {
		return nil, err
	}
	return bytes.TrimSpace(text), nil
}

// IsNull reports whether r is null.
func (r Raw) IsNull() bool { return r[0] == 'n' }

// IsBool reports whether r is true or false.
func (r Raw) IsBool() bool { return r[0] == 't' || r[0] == 'f' }

// IsNumber reports whether r is a number.
func (r Raw) IsNumber() bool { return r[0] == '-' || r[0] >= '0' && r[0] <= '9' }

// IsString reports whether r is a string.
func (r Raw) IsString() bool { return r[0] == '"' }

// IsArray reports whether r is an array.
func (r Raw) IsArray() bool { return r[0] == '[' }

// IsObject reports whether r is an object.
func (r Raw) IsObject() bool { return r[0] == '{' }

// Text returns the value of a string, or an empty string if r is not a string.
func (r Raw) Text() string {
	switch {
	case !r.IsString():
		return ""
	case bytes.IndexByte(r, '\\') < 0:
		return string(r[1 : len(r)-1])
	}
	var s string
	_ = json.Unmarshal(r, &s) // r is valid.
	return s
}

// Len returns the number of elements of an array or of members of an object, and zero for any other value.
func (r Raw) Len() (n int) {
	if !r.IsArray() && !r.IsObject() {
		return 0
	}
	for p := (parser{r[1:]}); len(p.rest) > 1 && !p.atEnd(); n++ {
		p.next()
	}
	if r.IsObject() {
		return n / 2
	}
	return n
}

// Elements returns the elements of an array with their indexes. The sequence is empty if r is not an array.
func (r Raw) Elements() iter.Seq2[int, Raw] {
	return func(yield func(int, Raw) bool) {
		for i, p := 0, (parser{r[1:]}); r.IsArray() && !p.atEnd(); i++ {
			if !yield(i, p.next()) {
				return
			}
		}
	}
}

// Members returns the members of an object in their order, including those with a repeated name. The sequence is empty if
// r is not an object.
func (r Raw) Members() iter.Seq2[string, Raw] {
	return func(yield func(string, Raw) bool) {
		for name, value := range r.MembersInPlace() {
			if !yield(string(name), value) {
				return
			}
		}
	}
}

// MembersInPlace is like [Raw.Members], but a name without escapes shares the memory of r.
func (r Raw) MembersInPlace() iter.Seq2[[]byte, Raw] {
	return func(yield func([]byte, Raw) bool) {
		for p := (parser{r[1:]}); r.IsObject() && !p.atEnd(); {
			quoted := p.next()
			name := []byte(quoted[1 : len(quoted)-1])
			if bytes.IndexByte(name, '\\') >= 0 {
				name = []byte(quoted.Text())
			}
			if !yield(name, p.next()) {
				return
			}
		}
	}
}
