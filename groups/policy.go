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

// Policy is the settings that all members of a group have in common. They are part of the group's log: the member that
// founds the group writes what it was started with, those that join take that over, and [Group.Configure] changes it.
type Policy struct {
	ExpectMembers     int           // see [ExpectMembers]
	MaxVoters         int           // see [Consensus]
	Merge             string        // "repropose", "surface" or "function": see [MergeRepropose], [MergeSurface] and [MergeFunc]
	AvailabilityFirst time.Duration // see [AvailabilityFirst]; zero: consistency first
}

var merges = map[core.MergePolicy]string{core.MergeRepropose: "repropose", core.MergeSurface: "surface", core.MergeResolve: "function"}

func policyOf(p *core.Policy) Policy {
	if !p.Valid() {
		return Policy{}
	}
	return Policy{ExpectMembers: p.Expect, MaxVoters: p.MaxVoters, Merge: merges[p.Merge], AvailabilityFirst: p.Available}
}

// Policy returns the settings that the group has, as far as this member has followed its log. It is the zero value while
// this member has not joined yet.
func (g *Group[C, Q, R]) Policy() Policy { return policyOf(&g.host.State().Policy) }

// Configure changes settings that all members have in common, while the group runs: [ExpectMembers], [MergeRepropose],
// [MergeSurface], [MergeFunc], [AvailabilityFirst], [ConsistencyFirst], and the MaxVoters of [WithConsensus]. It may be
// called on any member, and leaves settings that are not named as they are. It returns when this member has applied the
// change, which then goes before all that the group takes in later; voters that are too many or too few are changed one
// after the other.
//
// What the program gives to Join counts again only for a group that is founded again, so change it there too. A MergeFunc
// must be given to Join on every member, since a function does not travel: where the leader has none, commands are handed
// over as by MergeSurface.
//
// An error wraps [ErrNotApplied] if there was no effect and will be none, or [ErrOutcomeUnknown].
func (g *Group[C, Q, R]) Configure(ctx context.Context, opts ...Option) error {
	const op = "groups: configure"
	if err := g.usable(ctx); err != nil {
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
	if own := append(o.own, o.asked.own()...); len(own) > 0 {
		return notApplied(op, fmt.Errorf("not a setting that the members have in common: %s", strings.Join(own, ", ")))
	}
	if o.common == 0 {
		return notApplied(op, errors.New("no setting is given"))
	}
	resolve, err := resolver(o.resolve, g.codec)
	if err != nil {
		return notApplied(op, err)
	}
	w := o.wish()
	if all := w.ApplyTo(core.Policy{Expect: 1, MaxVoters: 1}); !all.Valid() {
		return notApplied(op, fmt.Errorf("%s: out of range", host.PolicyText(w.Policy, w.Parts)))
	}
	if o.available != 0 && o.available < g.consensus.ElectionTimeout {
		return notApplied(op, fmt.Errorf("AvailabilityFirst: %v is less than the election timeout, %v", o.available, g.consensus.ElectionTimeout))
	}
	if outcome, err := g.host.Configure(ctx, g.done, w, resolve); err != nil {
		return failure(op, outcome, err)
	}
	return nil
}

// wish returns the settings that the members have in common, with the parts that were given.
func (o *options) wish() core.PolicyUpdate {
	return core.PolicyUpdate{Parts: o.common, Policy: core.Policy{
		Expect: o.expect, MaxVoters: o.consensus.MaxVoters, Merge: o.merge, Available: o.available,
	}}
}

// ignored names the options that a later Join of a group on a node was given and that differ from those of the first,
// which count.
func (o *options) ignored(first *options) []string {
	var out []string
	a, b := o.asked.fields(), first.consensus.fields()
	for i := range a {
		if a[i].value != 0 && a[i].value != b[i].value {
			out = append(out, fmt.Sprintf("Consensus.%s %v", a[i].name, a[i].value))
		}
	}
	if !o.sameAccess(first) {
		out = append(out, "the secret of the key")
	}
	w, had := o.wish(), first.wish()
	if parts := w.Diff(had.Policy); parts != 0 {
		out = append(out, host.PolicyText(w.Policy, parts))
	}
	for _, name := range o.own {
		switch name {
		case "WithName":
			if o.name == first.name {
				continue
			}
		case "WithPreference":
			if o.preference == first.preference || o.preference == Observer { // a vote does not disturb the handle
				continue
			}
			if first.preference == Observer { // SetPreference may give the member a vote, as package collections does
				continue
			}
		case "VoteInMemory":
			if o.votes == first.votes {
				continue
			}
		case "WithRetention":
			if o.retention == first.retention {
				continue
			}
		case "WithStorage":
			if a, b := reflect.ValueOf(o.storage), reflect.ValueOf(first.storage); a.Comparable() && b.Comparable() && a.Equal(b) {
				continue
			}
		default:
			continue // those are part of the group's id, or compared otherwise
		}
		out = append(out, name)
	}
	return out
}
