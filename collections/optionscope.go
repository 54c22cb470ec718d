package collections

import (
	"fmt"
	"log/slog"
	"slices"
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
	kinds     []kind // that apply the option; nil means all
	ignoredBy []role
}

var (
	scopeBounded          = &optionScope{name: "Bounded", kinds: []kind{kindVec, kindQueue}}
	scopeDiscardUnread    = &optionScope{name: "DiscardUnread", kinds: []kind{kindLog}}
	scopeExpectMembers    = &optionScope{name: "ExpectMembers", ignoredBy: []role{roleClient}}
	scopeInitialRetention = &optionScope{name: "InitialRetention", kinds: []kind{kindLog}}
	scopeKeepBytes        = &optionScope{name: "KeepBytes", kinds: []kind{kindLog}}
	scopeKeepFor          = &optionScope{name: "KeepFor", kinds: []kind{kindLog}}
	scopeKeepUnread       = &optionScope{name: "KeepUnread", kinds: []kind{kindLog}}
	scopeLeaseTime        = &optionScope{name: "LeaseTime", kinds: []kind{kindLock, kindKeyedLock, kindLog}}
	scopeMaxAttempts      = &optionScope{name: "MaxAttempts", kinds: []kind{kindQueue, kindLog}, ignoredBy: []role{roleReader}}
	scopeObserver         = &optionScope{name: "Observer", ignoredBy: []role{roleClient}}
	scopeQuota            = &optionScope{name: "Quota", kinds: []kind{kindMap, kindSet, kindVec, kindCell, kindOnce, kindQueue}, ignoredBy: []role{roleReader, roleClient}}
	scopeVoter            = &optionScope{name: "Voter", ignoredBy: []role{roleReader, roleClient}}
	scopeWithStorage      = &optionScope{name: "WithStorage", ignoredBy: []role{roleClient}}
)

// of returns opt as an option that has this scope.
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

// warnIgnored logs one warning for each given option that a handle does not apply. Shared options may be meant for
// another role, but never for another kind.
func (o *options) warnIgnored(logger *slog.Logger, k kind, r role) {
	for _, s := range o.scopes {
		switch {
		case s.kinds != nil && !slices.Contains(s.kinds, k):
			s.warn(logger, "a "+k.name)
		case slices.Contains(s.ignoredBy, r) && !o.shared:
			s.warn(logger, "a "+string(r))
		}
	}
}

// isRetention reports whether the option sets the retention of a log.
func (s *optionScope) isRetention() bool {
	return slices.Contains([]*optionScope{scopeKeepBytes, scopeKeepFor, scopeKeepUnread, scopeDiscardUnread, scopeInitialRetention}, s)
}

// warnUnlessRetention logs one warning for each given option that SetRetention does not apply.
func (o *options) warnUnlessRetention(logger *slog.Logger) {
	for _, s := range o.scopes {
		if !s.isRetention() {
			s.warn(logger, "SetRetention")
		}
	}
}

func (s *optionScope) warn(logger *slog.Logger, target string) {
	logger.Warn(fmt.Sprintf("the option %s does not apply to %s and is ignored", s.name, target))
}
