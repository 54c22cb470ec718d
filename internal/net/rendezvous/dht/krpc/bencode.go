package krpc

import (
	"bytes"
	"iter"
	"strconv"
)

// Bencoded values stay in the packet's buffer and are parsed on demand. An integer is i5e, a string is 3:abc, a list is
// l…e, and a dictionary is d…e with strings as keys.

// next splits b into its first encoded value and the rest. It tracks nesting with a counter, so no input causes
// recursion.
func next(b []byte) (value, rest []byte, ok bool) {
	depth := 0
	for at := 0; at < len(b); {
		switch c := b[at]; {
		case c == 'd' || c == 'l':
			depth++
			at++
		case c == 'e' && depth > 0:
			depth--
			at++
		case c == 'i':
			end := bytes.IndexByte(b[at:], 'e')
			if end < 2 {
				return nil, nil, false
			}
			at += end + 1
		case c >= '0' && c <= '9':
			start, size, ok := stringAt(b[at:])
			if !ok {
				return nil, nil, false
			}
			at += start + size
		default:
			return nil, nil, false
		}
		if depth == 0 {
			return b[:at], b[at:], true
		}
	}
	return nil, nil, false
}

// stringAt returns the offset and size of the content of the string at the start of b.
func stringAt(b []byte) (start, size int, ok bool) {
	const digits = 6 // enough for the length prefix of any string in a packet
	colon := bytes.IndexByte(b[:min(len(b), digits)], ':')
	if colon < 1 {
		return 0, 0, false
	}
	n, err := strconv.ParseUint(string(b[:colon]), 10, 31)
	if err != nil || int(n) > len(b)-colon-1 {
		return 0, 0, false
	}
	return colon + 1, int(n), true
}

// parseString returns the content of a string, or nil for any other value.
func parseString(value []byte) []byte {
	start, size, ok := stringAt(value)
	if !ok {
		return nil
	}
	return value[start : start+size]
}

// parseInt returns the value of an integer, or false for any other value.
func parseInt(value []byte) (int64, bool) {
	if len(value) < 3 || value[0] != 'i' {
		return 0, false
	}
	n, err := strconv.ParseInt(string(value[1:len(value)-1]), 10, 64)
	return n, err == nil
}

// elements iterates over the values of a list. It yields nothing for any other value.
func elements(list []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if len(list) < 2 || list[0] != 'l' {
			return
		}
		for rest := list[1 : len(list)-1]; len(rest) > 0; {
			var value []byte
			var ok bool
			value, rest, ok = next(rest)
			if !ok || !yield(value) {
				return
			}
		}
	}
}

// entries iterates over the keys and values of a dictionary, up to the first malformed entry. It yields nothing for any
// other value.
func entries(dict []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		if len(dict) < 2 || dict[0] != 'd' {
			return
		}
		for rest := dict[1 : len(dict)-1]; len(rest) > 0; {
			var key, value []byte
			var ok bool
			key, rest, ok = next(rest)
			if !ok || key[0] < '0' || key[0] > '9' {
				return
			}
			value, rest, ok = next(rest)
			if !ok || !yield(string(parseString(key)), value) {
				return
			}
		}
	}
}

func appendString[T ~string | ~[]byte](dst []byte, s T) []byte {
	dst = strconv.AppendInt(dst, int64(len(s)), 10)
	return append(append(dst, ':'), s...)
}

func appendInt(dst []byte, n int64) []byte {
	return append(strconv.AppendInt(append(dst, 'i'), n, 10), 'e')
}
