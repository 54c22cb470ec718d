package collections

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
)

// role is the way in which a handle uses its collection.
type role string

const (
	roleWriter role = "writer"
	roleReader role = "reader"
	roleClient role = "client"
)

// replicaRole returns the role of a handle that has a replica.
func replicaRole(reader bool) role {
	if reader {
		return roleReader
	}
	return roleWriter
}

// optionScope describes an option that only some handles apply.
type optionScope struct {
	name      string
	kinds     []engine.Kind // that apply the option; nil means all
	ignoredBy []role        // only if the caller would rely on the option; the other options for replicas may reach a client
}

var (
	scopeBounded       = &optionScope{name: "Bounded", kinds: []engine.Kind{engine.KindVec, engine.KindQueue}}
	scopeDiscardUnread = &optionScope{name: "DiscardUnread", kinds: []engine.Kind{engine.KindLog}}
	scopeJSONValues    = &optionScope{name: "JSONValues", kinds: []engine.Kind{engine.KindMap, engine.KindVec, engine.KindCell, engine.KindOnce, engine.KindQueue, engine.KindLog}}
	scopeKeepBytes     = &optionScope{name: "KeepBytes", kinds: []engine.Kind{engine.KindLog}}
	scopeKeepFor       = &optionScope{name: "KeepFor", kinds: []engine.Kind{engine.KindLog}}
	scopeKeepUnread    = &optionScope{name: "KeepUnread", kinds: []engine.Kind{engine.KindLog}}
	scopeLeaseTime     = &optionScope{name: "LeaseTime", kinds: []engine.Kind{engine.KindMap, engine.KindLock, engine.KindKeyedLock, engine.KindLog}}
	scopeQuota         = &optionScope{name: "Quota", kinds: []engine.Kind{engine.KindMap, engine.KindSet, engine.KindVec, engine.KindCell, engine.KindOnce, engine.KindQueue}, ignoredBy: []role{roleReader, roleClient}}
	scopeShareValues   = &optionScope{name: "ShareValues", kinds: []engine.Kind{engine.KindMap, engine.KindCell, engine.KindOnce}}
	scopeWithStorage   = &optionScope{name: "WithStorage", ignoredBy: []role{roleClient}}
)

// of returns opt as an option that has this scope.
//
//go:noinline
func (s *optionScope) of(opt Option) Option {
	return func(o *options) error {
		if !slices.Contains(o.scopes, s) {
			o.scopes = append(o.scopes, s)
		}
		return opt(o)
	}
}

// sharedByRoles marks a list of options that handles of all roles receive.
func sharedByRoles(o *options) error {
	o.shared = true
	return nil
}

// checkScopes returns an error for a given option that a handle does not apply. Shared options may be meant for another role, but
// never for another kind. A gateway has the same options for all of its clients.
func (o *options) checkScopes(k engine.Kind, r role) error {
	if o.Passive {
		return nil
	}
	for _, s := range o.scopes {
		switch {
		case s.kinds != nil && !slices.ContainsFunc(s.kinds, func(x engine.Kind) bool { return x.Name == k.Name }):
			return fmt.Errorf("collections: %s %q: the option %s does not apply to a %[1]s; remove it", k.Name, o.Name, s.name)
		case slices.Contains(s.ignoredBy, r) && !o.shared:
			return fmt.Errorf("collections: %s %q: the option %s does not apply to a %s; remove it, or share the options in a definition such as DefineMap",
				k.Name, o.Name, s.name, r)
		}
	}
	return nil
}

// isRetention reports whether the option sets the retention of a log.
func (s *optionScope) isRetention() bool {
	return slices.Contains([]*optionScope{scopeKeepBytes, scopeKeepFor, scopeKeepUnread, scopeDiscardUnread}, s)
}

// checkOnlyRetention returns an error for a given option that SetRetention does not apply.
func (o *options) checkOnlyRetention() error {
	for _, s := range o.scopes {
		if !s.isRetention() {
			return fmt.Errorf("the option %s does not apply to SetRetention", s.name)
		}
	}
	return nil
}
