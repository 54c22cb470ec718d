package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync"
)

// Canonical appends the canonical form of text to dst. It accepts the same values as [Parse], and returns dst with an error
// for any other text. It builds no tree, so it needs only a few times the memory of text.
func Canonical(dst, text []byte) ([]byte, error) { return rewrite(dst, text, canonicalNumber) }

// Equal reports whether two texts denote the same value. Numbers are compared by their exact value, so 1e+20 equals
// 100000000000000000000. Text that [Parse] rejects equals only itself.
func Equal(a, b string) bool {
	if a == b {
		return true
	}
	x, errX := rewrite(nil, []byte(a), comparableNumber)
	y, errY := rewrite(nil, []byte(b), comparableNumber)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

// comparableNumber accepts the same numbers as canonicalNumber, and returns a text that depends only on the value.
func comparableNumber(text string) (json.Number, error) {
	n, err := canonicalNumber(text)
	d := decimalOf(string(n))
	return json.Number(strconv.FormatBool(d.negative) + d.digits + "e" + strconv.Itoa(d.point)), err
}

// rewrite appends the canonical form of text to dst, with the numbers that number returns.
func rewrite(dst, text []byte, number func(string) (json.Number, error)) ([]byte, error) {
	raw, err := Check(text)
	if err != nil {
		return dst, err
	}
	w := rewriters.Get().(*rewriter)
	defer w.release()
	w.rest, w.out, w.number = raw, slices.Grow(dst, len(raw)), number
	if err := w.copyValue(MaxDepth); err != nil {
		return dst, err
	}
	return w.out, nil
}

// rewriter copies valid JSON in canonical form.
type rewriter struct {
	parser
	out     []byte
	number  func(string) (json.Number, error)
	members []int // where the members of the open objects start in out, innermost last
	scratch []byte
}

// rewriters keeps the buffers for sorting members, whose allocation would dominate the time for a small object.
var rewriters = sync.Pool{New: func() any { return new(rewriter) }}

// maxPooledLen limits the capacity of the buffers in rewriters.
const maxPooledLen = 4096

// release returns w to the pool, without the caller's input and output.
func (w *rewriter) release() {
	if max(cap(w.members), cap(w.scratch)) <= maxPooledLen {
		*w = rewriter{members: w.members[:0], scratch: w.scratch}
		rewriters.Put(w)
	}
}

func (w *rewriter) copyValue(depth int) error {
	switch b := w.peek(); {
	case (b == '{' || b == '[') && depth == 0:
		return errDepth
	case b == '{':
		return w.copyObject(depth - 1)
	case b == '[':
		return w.copyArray(depth - 1)
	}
	switch v := w.next(); {
	case v.IsNumber():
		n, err := w.number(string(v))
		w.out = append(w.out, n...)
		return err
	case v.IsString():
		w.copyString(v)
	default:
		w.out = append(w.out, v...)
	}
	return nil
}

func (w *rewriter) copyString(s Raw) {
	// DEL is the only character that valid JSON may have without an escape, and the canonical form may not.
	if isCanonical := bytes.IndexByte(s, '\\') < 0 && bytes.IndexByte(s, 0x7f) < 0; isCanonical {
		w.out = append(w.out, s...)
	} else {
		w.out = AppendString(w.out, s.Text())
	}
}

func (w *rewriter) copyArray(depth int) error {
	w.out = append(w.out, w.take(1)...)
	for start := len(w.out); !w.atEnd(); {
		if len(w.out) > start {
			w.out = append(w.out, ',')
		}
		if err := w.copyValue(depth); err != nil {
			return err
		}
	}
	w.out = append(w.out, w.take(1)...)
	return nil
}

func (w *rewriter) copyObject(depth int) error {
	w.out = append(w.out, w.take(1)...)
	outer := len(w.members)
	for !w.atEnd() {
		if len(w.members) > outer {
			w.out = append(w.out, ',')
		}
		if len(w.members) == cap(w.members) {
			w.members = slices.Grow(w.members, len(w.members)) // Doubling leaves less garbage than append does.
		}
		w.members = append(w.members, len(w.out))
		w.copyString(w.next())
		w.out = append(w.out, ':')
		if err := w.copyValue(depth); err != nil {
			return err
		}
	}
	err := w.sortMembers(w.members[outer:])
	w.out, w.members = append(w.out, w.take(1)...), w.members[:outer]
	return err
}

// sortMembers sorts the members at the end of the output by name. It fails if two have the same name.
func (w *rewriter) sortMembers(members []int) error {
	compare := func(a, b int) int { return compareNames(w.out[a+1:], w.out[b+1:]) }
	firstMisplaced := func() int { // returns zero if each name is greater than the previous name
		for i := 1; i < len(members); i++ {
			if compare(members[i-1], members[i]) >= 0 {
				return i
			}
		}
		return 0
	}
	if firstMisplaced() == 0 {
		return nil
	}
	start := members[0]
	slices.SortFunc(members, compare)
	if i := firstMisplaced(); i > 0 {
		name := parser{w.out[members[i]:]}
		return duplicateError(name.next().Text())
	}
	w.scratch = slices.Grow(w.scratch[:0], len(w.out)-start+1)
	for _, at := range members {
		member := parser{w.out[at:]}
		w.scratch = append(append(w.scratch, member.next()...), ':')
		w.scratch = append(append(w.scratch, member.next()...), ',')
	}
	copy(w.out[start:], w.scratch)
	return nil
}

// duplicateError returns the error for an object that has two members with the same name.
func duplicateError(name string) error {
	return fmt.Errorf("an object has two members named %.40q", name)
}

// compareNames compares the values of two canonical strings. Each argument starts after the opening quote.
func compareNames(a, b []byte) int {
	for {
		x, sizeX := firstByte(a)
		y, sizeY := firstByte(b)
		if x != y || x < 0 {
			return cmp.Compare(x, y)
		}
		a, b = a[sizeX:], b[sizeY:]
	}
}

// firstByte decodes the next byte of a canonical string, and returns the size of its text. It returns -1 at the closing
// quote.
func firstByte(s []byte) (b, size int) {
	switch {
	case s[0] == '"':
		return -1, 1
	case s[0] != '\\':
		return int(s[0]), 1
	case s[1] == 'n':
		return '\n', 2
	case s[1] == 'u':
		n, _ := strconv.ParseUint(string(s[2:6]), 16, 8)
		return int(n), 6
	default:
		return int(s[1]), 2
	}
}
