package groups

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
)

// Policy holds the settings that all members of a group share. They are stored in the group's log. The bootstrapping
// member writes its own settings, members that join adopt them, and [Group.Configure] changes them.
type Policy struct {
	ExpectMembers     int           // see [ExpectMembers]
	MaxVoters         int           // see [Consensus]
	Merge             string        // "repropose", "surface" or "function": see [MergeRepropose], [MergeSurface] and [MergeFunc]
	AvailabilityFirst time.Duration // see [AvailabilityFirst]; zero means consistency first
}

var mergePolicyNames = map[core.MergePolicy]string{core.MergeRepropose: "repropose", core.MergeSurface: "surface", core.MergeResolve: "function"}

func policyOf(p *core.Policy) Policy {
	if !p.Valid() {
		return Policy{}
	}
	return Policy{ExpectMembers: p.Expect, MaxVoters: p.MaxVoters, Merge: mergePolicyNames[p.Merge], AvailabilityFirst: p.Available}
}

// Policy returns the shared settings, according to this member's log. It returns the zero value until the member has
// joined.
func (g *handle) Policy() Policy { return policyOf(&g.host.State().Policy) }

// Configure changes shared settings of the running group. It accepts [ExpectMembers], [MergeRepropose], [MergeSurface],
// [MergeFunc], [AvailabilityFirst], [ConsistencyFirst], and [WithConsensus] with only MaxVoters set. Other settings
// keep their values. Configure can be called on any member. It returns when this member has applied the change, so the
// change precedes all later commands. Voters are then promoted or demoted one at a time.
//
// The options passed to [Join] apply again if the group is ever bootstrapped again, so update them too.
// MergeRepropose and MergeFunc must also be passed to Join on every member, because the log records neither that option nor
// functions. If the leader has no function, commands are handled as with MergeSurface.
//
// The error wraps [ErrNotApplied] or [ErrOutcomeUnknown].
func (g *handle) Configure(ctx context.Context, opts ...Option) error {
	const op = "groups: configure"
	if err := g.checkUsable(ctx); err != nil {
		return notApplied(op, err)
	}
	var o options
	for i, opt := range opts {
		if opt == nil {
			return notApplied(op, fmt.Errorf("option %d is nil", i))
		}
		if err := opt(&o); err != nil {
			return notApplied(op, err)
		}
	}
	if own := append(o.local, o.givenConsensus.localFields()...); len(own) > 0 {
		return notApplied(op, fmt.Errorf("not a shared setting: %s", strings.Join(own, ", ")))
	}
	if o.shared == 0 {
		return notApplied(op, errors.New("no settings given"))
	}
	resolve, err := g.newResolver(o.resolve)
	if err != nil {
		return notApplied(op, err)
	}
	w := o.requestedPolicy()
	if all := w.ApplyTo(core.Policy{Expect: 1, MaxVoters: 1}); !all.Valid() {
		return notApplied(op, fmt.Errorf("%s: out of range", host.FormatPolicy(w.Policy, w.Parts)))
	}
	if o.forkAfter != 0 && o.forkAfter < g.options.consensus.ElectionTimeout {
		return notApplied(op, fmt.Errorf("AvailabilityFirst: %v is less than the election timeout, %v", o.forkAfter, g.options.consensus.ElectionTimeout))
	}
	if outcome, err := g.host.Configure(ctx, g.done, w, resolve); err != nil {
		return callFailure(op, outcome, err)
	}
	return nil
}

// requestedPolicy returns the shared settings in o, and which of them were set explicitly.
func (o *options) requestedPolicy() core.PolicyUpdate {
	return core.PolicyUpdate{Parts: o.shared, Policy: core.Policy{
		Expect: o.expect, MaxVoters: o.consensus.MaxVoters, Merge: o.merge, Available: o.forkAfter,
	}}
}

// ignoredOptions returns the options of a later Join that are ignored because they differ from the first Join.
func (o *options) ignoredOptions(first *options) []string {
	var out []string
	a, b := o.givenConsensus.durations(), first.consensus.durations()
	for i := range a {
		if a[i].value != 0 && a[i].value != b[i].value {
			out = append(out, fmt.Sprintf("Consensus.%s %v", a[i].name, a[i].value))
		}
	}
	if !o.sameAccess(first) {
		out = append(out, "the secret of the key")
	}
	w, had := o.requestedPolicy(), first.requestedPolicy()
	if parts := w.Diff(had.Policy); parts != 0 {
		out = append(out, host.FormatPolicy(w.Policy, parts))
	}
	for _, name := range o.local {
		if o.differs(first, name) {
			out = append(out, name)
		}
	}
	return out
}

// differs reports whether the named option has another value than in the first Join.
func (o *options) differs(first *options, name string) bool {
	switch name {
	case "WithName":
		return o.name != first.name
	case "WithPreference":
		// An observer's handle also works on a voter. On an observer, the caller can use SetPreference, as package
		// collections does.
		return o.preference != first.preference && o.preference != Observer && first.preference != Observer
	case "PreferLeader":
		return o.leaderTag != first.leaderTag
	case "WithEarlyCommit":
		return o.earlyCommit != first.earlyCommit
	case "VoteInMemory":
		return o.voteInMemory != first.voteInMemory
	case "WithoutStateComparison":
		return o.noComparison != first.noComparison
	case "WithRetention":
		return o.retention != first.retention
	case "WithStorage":
		a, b := reflect.ValueOf(o.storage), reflect.ValueOf(first.storage)
		return !a.Comparable() || !b.Comparable() || !a.Equal(b)
	default:
		return false // part of the group id, or compared elsewhere
	}
}
