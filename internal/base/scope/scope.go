// Package scope parses and evaluates the scopes of the access tokens of the HTTP API.
package scope

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// These are the private claims of an access token.
const (
	// Claim holds the scopes, as a list of strings.
	Claim = "mosaik_scope"
	// RateClaim holds the rate limit of the token in requests per second. It replaces the server's limit.
	RateClaim = "mosaik_rate"
)

// Access is a class of operations on a resource.
type Access int

// The classes of access. Admin includes Write, and Write includes all others. Consume includes Read.
const (
	Read    Access = iota + 1
	Call           // call a function
	Produce        // push to a queue, append to a log, or publish to a stream
	Consume        // take jobs or calls, and use the cursors and worker groups of a log
	Write
	Admin
)

var accessNames = []string{Read: "read", Call: "call", Produce: "produce", Consume: "consume", Write: "write", Admin: "admin"}

// String returns the name of the access, such as "read".
func (a Access) String() string { return accessNames[a] }

// includes reports whether a grants the operations of other.
func (a Access) includes(other Access) bool {
	return a == other || a == Admin || a == Write && other != Admin || a == Consume && other == Read
}

// limitedKinds lists the kinds of resources for each access that does not apply to all kinds.
var limitedKinds = map[Access][]string{
	Call:    {"function"},
	Produce: {"queue", "log", "stream"},
	Consume: {"queue", "log", "stream", "function"},
}

// appliesTo reports whether the access exists for a kind of resource.
func (a Access) appliesTo(kind string) bool {
	only, limited := limitedKinds[a]
	return !limited || slices.Contains(only, kind)
}

// kinds lists the kinds of resources.
var kinds = []string{"map", "set", "vec", "cell", "once", "queue", "lock", "keyedlock", "log", "function", "stream"}

// Kind returns the canonical name of a kind of resource. It also accepts the plural, and "list" for "vec".
func Kind(text string) (kind string, ok bool) {
	kind = strings.TrimSuffix(strings.ToLower(text), "s")
	if kind == "list" {
		return "vec", true
	}
	return kind, slices.Contains(kinds, kind)
}

// Scope grants one class of access to the resources that match a pattern.
type Scope struct {
	access Access
	kind   string // empty for all kinds to which the access applies
	name   string
	prefix bool // name is a prefix
}

// Parse parses a scope of the form ACCESS:[KIND/]NAME. NAME may end with an asterisk, and KIND may be an asterisk. A
// name that contains a slash needs a KIND, so that a mistyped kind is an error.
func Parse(text string) (Scope, error) {
	level, pattern, _ := strings.Cut(input.Setting(text), ":")
	s := Scope{access: Access(slices.Index(accessNames, strings.ToLower(strings.TrimSpace(level)))), name: input.Text(pattern)}
	if kind, name, ok := strings.Cut(s.name, "/"); ok {
		s.name = input.Text(name)
		if kind != "*" {
			s.kind, ok = Kind(kind)
			if !ok {
				return s, fmt.Errorf("scope %q: unknown kind %q: want * or one of %s", text, kind, strings.Join(kinds, ", "))
			}
		}
	}
	if s.access < Read || s.name == "" {
		return s, fmt.Errorf("scope %q is not ACCESS:[KIND/]NAME, such as consume:queue/jobs or read:*; ACCESS is one of %s", text, strings.Join(accessNames[Read:], ", "))
	}
	if s.kind != "" && !s.access.appliesTo(s.kind) {
		return s, fmt.Errorf("scope %q: the access %s does not apply to a %s: want one of %s", text, s.access, s.kind, strings.Join(limitedKinds[s.access], ", "))
	}
	s.name, s.prefix = strings.CutSuffix(s.name, "*")
	if strings.Contains(s.name, "*") {
		return s, fmt.Errorf("scope %q: an asterisk is allowed only at the end of the name", text)
	}
	return s, nil
}

// String returns the canonical form of the scope.
func (s Scope) String() string {
	text := s.name
	if s.prefix {
		text += "*"
	}
	if s.kind != "" {
		text = s.kind + "/" + text
	} else if strings.Contains(text, "/") {
		text = "*/" + text
	}
	return s.access.String() + ":" + text
}

// matches reports whether the scope applies to a resource.
func (s Scope) matches(kind, name string) bool {
	return s.access.appliesTo(kind) && (s.kind == "" || s.kind == kind) && (s.name == name || s.prefix && strings.HasPrefix(name, s.name))
}

// Set is the union of several scopes. The empty set allows nothing.
type Set []Scope

// ParseSet parses a list of scopes.
func ParseSet(texts []string) (Set, error) {
	set := make(Set, len(texts))
	for i, text := range texts {
		var err error
		if set[i], err = Parse(text); err != nil {
			return nil, err
		}
	}
	return set, nil
}

// Allows reports whether the set grants access to a resource. name must be normalized with [input.Text].
func (set Set) Allows(access Access, kind, name string) bool {
	return slices.ContainsFunc(set, func(s Scope) bool { return s.access.includes(access) && s.matches(kind, name) })
}

// AllowsAll reports whether the set grants access to all resources.
func (set Set) AllowsAll(access Access) bool { return set.Allows(access, "", "") }

// Covers reports whether the set grants any access to a resource. name must be normalized with [input.Text].
func (set Set) Covers(kind, name string) bool {
	return slices.ContainsFunc(set, func(s Scope) bool { return s.matches(kind, name) })
}

// ReadOnly reports whether the set grants no access other than [Read].
func (set Set) ReadOnly() bool {
	return !slices.ContainsFunc(set, func(s Scope) bool { return s.access != Read })
}

// Strings returns the canonical form of each scope.
func (set Set) Strings() []string {
	texts := make([]string, len(set))
	for i, s := range set {
		texts[i] = s.String()
	}
	return texts
}
