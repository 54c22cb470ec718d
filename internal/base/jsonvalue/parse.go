package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Parse decodes a value into the types that encoding/json uses for an interface, with each number as a json.Number in
// canonical form. It rejects text that JSON libraries interpret differently or cannot read: invalid UTF-8, unpaired
// surrogates, duplicate names, non-integers beyond the range of a float64, and values beyond the limits.
func Parse(text []byte) (any, error) {
	raw, err := Check(text)
	if err != nil {
		return nil, err
	}
	p := parser{raw}
	return p.value(MaxDepth)
}

var errDepth = fmt.Errorf("arrays and objects are nested more than %d levels deep", MaxDepth)

// IsPlainText reports whether typed input stands for a string without quotes. That is so if it is neither empty nor JSON,
// and does not start like an object, an array or a string, in which case it is probably JSON with a typing error.
func IsPlainText(text string) bool {
	text = strings.TrimSpace(text)
	return text != "" && !strings.ContainsAny(text[:1], `{["`) && !json.Valid([]byte(text))
}

// parser reads valid JSON.
type parser struct{ rest []byte }

// peek skips white space and separators, and returns the next byte.
func (p *parser) peek() byte {
	for p.rest[0] <= ' ' || p.rest[0] == ',' || p.rest[0] == ':' {
		p.rest = p.rest[1:]
	}
	return p.rest[0]
}

func (p *parser) take(n int) []byte {
	head := p.rest[:n]
	p.rest = p.rest[n:]
	return head
}

// atEnd reports whether the current array or object has no further values.
func (p *parser) atEnd() bool {
	b := p.peek()
	return b == ']' || b == '}'
}

// next returns the text of the next value or name.
func (p *parser) next() Raw {
	if b := p.peek(); b != '"' && b != '[' && b != '{' {
		n := 1
		for n < len(p.rest) && p.rest[n] > ' ' && p.rest[n] != ',' && p.rest[n] != ']' && p.rest[n] != '}' {
			n++
		}
		return p.take(n)
	}
	for i, depth := 0, 0; ; i++ {
		switch p.rest[i] {
		case '"':
			for i++; p.rest[i] != '"'; i++ {
				if p.rest[i] == '\\' {
					i++
				}
			}
		case '[', '{':
			depth++
		case ']', '}':
			depth--
		}
		if depth == 0 {
			return p.take(i + 1)
		}
	}
}

func (p *parser) value(depth int) (any, error) {
	switch b := p.peek(); {
	case (b == '{' || b == '[') && depth == 0:
		return nil, errDepth
	case b == '{':
		return p.object(depth - 1)
	case b == '[':
		return p.array(depth - 1)
	}
	switch v := p.next(); {
	case v.IsString():
		return v.Text(), nil
	case v.IsBool():
		return v[0] == 't', nil
	case v.IsNull():
		return nil, nil
	default:
		return canonicalNumber(string(v))
	}
}

func (p *parser) object(depth int) (any, error) {
	object := make(map[string]any)
	for p.take(1); p.peek() != '}'; {
		name := p.next().Text()
		if _, ok := object[name]; ok {
			return nil, duplicateError(name)
		}
		v, err := p.value(depth)
		if err != nil {
			return nil, err
		}
		object[name] = v
	}
	p.take(1)
	return object, nil
}

func (p *parser) array(depth int) (any, error) {
	list := []any{}
	for p.take(1); p.peek() != ']'; {
		v, err := p.value(depth)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	p.take(1)
	return list, nil
}

// checkSurrogates returns an error if the valid JSON in text contains an unpaired UTF-16 surrogate escape. Programs
// that truncate strings can produce these.
func checkSurrogates(text []byte) error {
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 {
			return nil
		}
		text = text[at:]
		switch half := surrogate(text); {
		case half == 0:
			text = text[2:] // The JSON is valid, so a character follows the backslash.
		case half < 0xdc00 && surrogate(text[6:]) >= 0xdc00:
			text = text[12:]
		default:
			return fmt.Errorf("string contains an unpaired surrogate: %s", text[:6])
		}
	}
}

// surrogate returns the UTF-16 surrogate that is escaped at the start of text, or zero if there is none.
func surrogate(text []byte) uint64 {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	if r, err := strconv.ParseUint(string(text[2:6]), 16, 16); err == nil && r >= 0xd800 && r < 0xe000 {
		return r
	}
	return 0
}
