package codec

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MaxDescription is the maximum length in bytes of a description that [Resolve], [Compare] and the other functions of
// this package accept. Descriptions may come from untrusted peers.
const MaxDescription = 64 << 10

const (
	// maxParseDepth is the maximum nesting depth of a description.
	maxParseDepth = 1000
	// maxDescribedMinSize limits the size in bytes of the smallest value of a described type.
	maxDescribedMinSize = 1 << 24
)

// parse parses a description. The returned shapes have no Go type.
func parse(text string) (*shape, error) {
	if len(text) > MaxDescription {
		return nil, fmt.Errorf("type description has %d bytes; the limit is %d", len(text), MaxDescription)
	}
	p := parser{rest: text}
	root, err := p.shape()
	if err == nil && p.accept(strictMark) {
		err = parseStrict(root, p.rest)
	} else if err == nil && p.rest != "" {
		err = errors.New("trailing characters")
	}
	if err == nil {
		err = measureAll(root)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid type description at byte %d: %w", len(text)-len(p.rest), err)
	}
	return root, nil
}

// measureAll computes the minimum encoded size of every shape that is reachable from root.
func measureAll(root *shape) error {
	heights := map[*shape]int{}
	for _, s := range reachable(root, nil, map[*shape]bool{}) {
		if err := s.measure(heights); err != nil {
			return err
		}
		if s.min > maxDescribedMinSize {
			return fmt.Errorf("the smallest value takes more than %d bytes", maxDescribedMinSize)
		}
	}
	return nil
}

// parser parses the descriptions that describer.write produces.
type parser struct {
	// rest is the unparsed input.
	rest string
	// opened holds the composite shapes in the order in which they were opened. References index into it.
	opened []*shape
	// depth is the current nesting depth.
	depth int
}

// accept consumes token if the input starts with it, and reports whether it did.
func (p *parser) accept(token string) (ok bool) {
	p.rest, ok = strings.CutPrefix(p.rest, token)
	return ok
}

// until consumes the input up to and including token, and returns the part before token.
func (p *parser) until(token string) (string, error) {
	s, rest, ok := strings.Cut(p.rest, token)
	if !ok || s == "" {
		return "", fmt.Errorf("%q is missing", token)
	}
	p.rest = rest
	return s, nil
}

func (p *parser) open(k kind) *shape {
	s := &shape{kind: k}
	p.opened = append(p.opened, s)
	return s
}

func (p *parser) shape() (*shape, error) {
	p.depth++
	if p.depth > maxParseDepth {
		return nil, fmt.Errorf("nested deeper than %d", maxParseDepth)
	}
	defer func() { p.depth-- }()
	switch {
	case p.accept("#"):
		return p.reference()
	case p.accept("?"):
		return p.elem(p.open(kOption))
	case p.accept("map["):
		return p.mapType(p.open(kMap))
	case p.accept("[]"):
		return p.elem(p.open(kSlice))
	case p.accept("["):
		return p.array(p.open(kArray))
	case p.accept("{"):
		s, seen := p.open(kStruct), map[string]bool{}
		return s, p.members("}", func(name string, part *shape) error {
			if seen[name] {
				return fmt.Errorf("duplicate field %q", name)
			}
			seen[name] = true
			s.fields = append(s.fields, field{name: name, shape: part})
			return nil
		})
	case p.accept("<"):
		s := p.open(kUnion)
		return s, p.members(">", func(name string, part *shape) error {
			tag, err := strconv.ParseUint(name, 10, 32)
			if n := len(s.cases); err != nil || n > 0 && s.cases[n-1].tag >= uint32(tag) {
				return fmt.Errorf("tag %q is not a number or is out of order", name)
			}
			s.cases = append(s.cases, branch{&member{tag: uint32(tag)}, part})
			return nil
		})
	}
	return p.leaf()
}

func (p *parser) reference() (*shape, error) {
	n := len(p.rest) - len(strings.TrimLeft(p.rest, "0123456789"))
	i, err := strconv.Atoi(p.rest[:n])
	if err != nil || i >= len(p.opened) {
		return nil, fmt.Errorf("invalid reference %q", p.rest[:n])
	}
	p.rest = p.rest[n:]
	return p.opened[i], nil
}

// elem parses the element type of s. Slices and arrays of bytes have separate kinds.
func (p *parser) elem(s *shape) (_ *shape, err error) {
	if s.elem, err = p.shape(); err != nil || !isByte(s.elem) {
		return s, err
	}
	switch s.kind {
	case kSlice:
		s.kind = kBytes
	case kArray:
		s.kind = kRaw
	}
	return s, nil
}

func (p *parser) array(s *shape) (*shape, error) {
	n, err := p.until("]")
	if err != nil {
		return nil, err
	}
	if s.len, err = strconv.Atoi(n); err != nil || s.len < 0 {
		return nil, fmt.Errorf("invalid array length %q", n)
	}
	return p.elem(s)
}

func (p *parser) mapType(s *shape) (_ *shape, err error) {
	if s.key, err = p.shape(); err != nil {
		return nil, err
	}
	if !p.accept("]") {
		return nil, errors.New("unterminated map key")
	}
	s.elem, err = p.shape()
	return s, err
}

// members parses the fields of a struct or the members of a union.
func (p *parser) members(end string, add func(name string, part *shape) error) error {
	if p.accept(end) {
		return nil
	}
	for {
		name, err := p.until(" ")
		if err != nil {
			return err
		}
		part, err := p.shape()
		if err != nil {
			return err
		}
		if err := add(name, part); err != nil {
			return err
		}
		if p.accept(end) {
			return nil
		}
		if !p.accept(", ") {
			return fmt.Errorf("expected %q or a comma", end)
		}
	}
}

// leaf parses a shape that has no children. The type name in binary(…) or proto(…) may contain parentheses.
func (p *parser) leaf() (*shape, error) {
	for _, k := range []kind{kBinary, kProto} {
		if !strings.HasPrefix(p.rest, kindNames[k]+"(") {
			continue
		}
		from, depth := len(kindNames[k])+1, 0
		for i, c := range p.rest {
			switch c {
			case '(':
				depth++
			case ')':
				depth--
				if depth == 0 {
					s := &shape{kind: k, name: p.rest[from:i]}
					p.rest = p.rest[i+1:]
					return s, nil
				}
			}
		}
		return nil, errors.New("unterminated type name")
	}
	n := strings.IndexAny(p.rest, ",}>] ") // a space starts strictMark
	if n < 0 {
		n = len(p.rest)
	}
	k := slices.Index(kindNames[:kOption], p.rest[:n])
	if k < 0 {
		return nil, fmt.Errorf("unknown type %.20q", p.rest[:n])
	}
	p.rest = p.rest[n:]
	return &shape{kind: kind(k)}, nil
}
