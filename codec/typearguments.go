package codec

import (
	"regexp"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// The name of a generic type with its own encoding includes the type arguments, as in mo.Option[example.com/shop.Cents]. Their names
// and import paths change with a module or a toolchain, and do not affect the encoding, so comparisons ignore them. Descriptions still
// have them, because peers and replicas of v0.15 compare the whole name.

// qualifiedName matches the name of a declared type with its import path.
var qualifiedName = regexp.MustCompile(`[^][(){}*,;" ]+\.[^][(){}*,;" ]+`)

// stableName returns the name of a kBinary with _ for each declared type in its arguments, as in mo.Option[[]_]. It keeps predeclared
// and composite types, so that Option[int] still differs from Option[string].
func stableName(name string) string {
	generic, arguments, ok := strings.Cut(name, "[")
	if !ok {
		return name
	}
	return generic + "[" + qualifiedName.ReplaceAllLiteralString(arguments, "_")
}

// sameName reports whether two shapes of one kind have the same type name, apart from the names of declared types in its arguments.
func (s *shape) sameName(other *shape) bool {
	return s.name == other.name || s.kind == kBinary && stableName(s.name) == stableName(other.name)
}

// Respell returns description with the names that stored gives to the type arguments of types with binary methods or a registered codec.
// These names differ after a type argument has been renamed or moved to another package. [Resolve] and [Compare] ignore that
// difference, so Respell is needed only where descriptions must be equal. It returns description itself if no such name differs in the
// parts that both types have, or if a description is invalid.
func Respell(description, stored string) string {
	if description == stored || !strings.Contains(description, kindNames[kBinary]+"(") {
		return description
	}
	own, errOwn := parse(description)
	other, errOther := parse(stored)
	if errOwn != nil || errOther != nil {
		return description
	}
	spellings := map[*shape]string{}
	walkMatches(other, own, func(m match, _ string) {
		if m.sameLeaf() && m.from.name != m.to.name {
			spellings[m.to] = m.from.name
		}
	})
	if len(spellings) == 0 {
		return description
	}
	for s, name := range spellings {
		s.name = name
	}
	strictPart := description[len(wirefmt.PlainType(description)):]
	return describe(own) + strictPart
}
