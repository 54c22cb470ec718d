package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/mosaik-go/mosaik/internal/input"
)

// Parse decodes a value into the types that encoding/json uses for an interface, with each number as a json.Number in
// canonical form. It rejects text that JSON libraries interpret differently or cannot read: invalid UTF-8, unpaired
// surrogates, duplicate names, non-integers beyond the range of a float64, and values beyond the limits.
func Parse(text []byte) (any, error) {
	if err := input.CheckUTF8(text); err != nil {
		return nil, err
	}
	if !json.Valid(text) {
		return nil, fmt.Errorf("not JSON: %w", json.Unmarshal(text, new(struct{})))
	}
	if err := CheckSurrogates(text); err != nil {
		return nil, err
	}
	p := parser{text}
	return p.value(MaxDepth)
}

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

func (p *parser) value(depth int) (any, error) {
	switch b := p.peek(); {
	case (b == '{' || b == '[') && depth == 0:
		return nil, fmt.Errorf("arrays and objects are nested more than %d levels deep", MaxDepth)
	case b == '{':
		return p.object(depth - 1)
	case b == '[':
		return p.array(depth - 1)
	case b == '"':
		return p.string()
	case b == 't':
		p.take(len("true"))
		return true, nil
	case b == 'f':
		p.take(len("false"))
		return false, nil
	case b == 'n':
		p.take(len("null"))
		return nil, nil
	default:
		return canonicalNumber(string(p.take(len(p.rest) - len(bytes.TrimLeft(p.rest, "+-.0123456789eE")))))
	}
}

func (p *parser) object(depth int) (any, error) {
	object := make(map[string]any)
	for p.take(1); p.peek() != '}'; {
		name, err := p.string()
		if err != nil {
			return nil, err
		}
		if _, ok := object[name]; ok {
			return nil, fmt.Errorf("an object has two members named %.40q", name)
		}
		if object[name], err = p.value(depth); err != nil {
			return nil, err
		}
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

func (p *parser) string() (string, error) {
	end, escaped := 1, false
	for ; p.rest[end] != '"'; end++ {
		if p.rest[end] == '\\' {
			end, escaped = end+1, true
		}
	}
	quoted := p.take(end + 1)
	if !escaped {
		return string(quoted[1:end]), nil
	}
	var s string
	err := json.Unmarshal(quoted, &s)
	return s, err
}

// CheckSurrogates returns an error if the valid JSON in text contains an unpaired UTF-16 surrogate escape. Programs
// that truncate strings can produce these.
func CheckSurrogates(text []byte) error {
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
