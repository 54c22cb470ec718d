package groups

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
)

// identityDomain is the domain separator for group ids. Change it when the derivation or the wire protocol changes
// incompatibly. formerIDs must then also return the ids of the old derivation, because existing stores use them.
const identityDomain = "mosaik groups identity v2"

// deriveGroupID returns the id of a group. It depends on the key, the state machine's signature, which defines the
// meaning of the log, and the validators, which define who may join. It does not depend on settings, because shared
// settings are stored in the log. It does not depend on the codec either: members detect and report a codec mismatch
// when they connect.
func deriveGroupID(key Key, signature id.ID, validators []tickets.Validator) id.ID {
	return deriveID(key, validators, []byte(identityDomain), signature[:])
}

func deriveID(key Key, validators []tickets.Validator, parts ...[]byte) id.ID {
	for _, v := range validators {
		signature := v.Signature()
		parts = append(parts, signature[:])
	}
	return key.origin().Derive(parts...)
}

// formerIDs returns the other ids under which a store may contain the group: the ids derived from former keys, and the
// ids of earlier derivations. A store keeps a group under the id with which it was first written, and package host
// searches for that id. stored lists all groups in the store, or is nil if the store cannot list them. legacy lists the
// groups that may be in format 1.
func formerIDs(key Key, signature id.ID, o *options, stored, legacy []id.ID) (out []host.Former) {
	origin := o.origin(key)
	key, validators := origin.key, origin.validators
	add := func(f host.Former) {
		duplicate := slices.ContainsFunc(out, func(x host.Former) bool { return x.ID == f.ID })
		if !duplicate && (stored == nil || slices.Contains(stored, f.ID)) {
			out = append(out, f)
		}
	}
	keys := []Key{key}
	for _, secret := range key.formerSecrets() {
		keys = append(keys, Key{secret: secret})
		add(host.Former{ID: deriveGroupID(Key{secret: secret}, signature, validators)})
	}
	given := v1Settings{o.consensus, o.expect, o.merge, o.forkAfter}
	for _, k := range keys {
		add(given.formerID(k, signature, validators))
	}
	if len(out) > 0 || len(legacy) == 0 || slices.Contains(stored, deriveGroupID(key, signature, validators)) {
		return out
	}
	for s := range given.candidates(o.givenConsensus) {
		for _, k := range keys {
			add(s.formerID(k, signature, validators))
		}
	}
	return out
}

// v1Settings holds the settings that were part of a group's id in v0.1. In that release, members with different
// settings were in different groups.
type v1Settings struct {
	consensus Consensus
	expect    int
	merge     core.MergePolicy
	available time.Duration
}

// formerID returns the id and the policy that the group had with these settings.
func (s v1Settings) formerID(key Key, signature id.ID, validators []tickets.Validator) host.Former {
	c := &s.consensus
	b := make([]byte, 0, 72)
	for _, v := range []int64{
		int64(c.Heartbeat), int64(c.ElectionTimeout), int64(c.BootstrapDelay), int64(c.RemoveAfter), int64(c.RemoveDurableAfter),
		int64(c.MaxVoters), int64(s.expect), int64(s.merge), int64(s.available),
	} {
		b = binary.LittleEndian.AppendUint64(b, uint64(v))
	}
	return host.Former{
		ID:     deriveID(key, validators, []byte("mosaik groups identity v1"), b, signature[:]),
		Policy: core.Policy{Expect: s.expect, MaxVoters: c.MaxVoters, Merge: s.merge, Available: s.available},
	}
}

// maxGuessedMembers is the largest number of members and of voters that candidates tries.
const maxGuessedMembers = 9

// candidates returns the settings that the program may have used with v0.1, in case they were changed along with the
// upgrade. It varies which durations have their defaults, the numbers of members and voters, and the policies. given is
// the Consensus value as the caller passed it.
func (s v1Settings) candidates(given Consensus) iter.Seq[v1Settings] {
	return func(yield func(v1Settings) bool) {
		for _, c := range given.defaultVariants() {
			for voters := range maxGuessedMembers + 1 {
				if voters > 0 {
					c.MaxVoters = voters
				}
				for expect := range maxGuessedMembers + 1 {
					for merge := core.MergeRepropose; merge <= core.MergeResolve; merge++ {
						for _, available := range []time.Duration{0, s.available} {
							if !yield(v1Settings{c, cmp.Or(expect, s.expect), merge, available}) {
								return
							}
						}
					}
				}
			}
		}
	}
}

// defaultVariants returns c with every subset of its durations reset to the default, and all defaults filled in.
func (c Consensus) defaultVariants() (out []Consensus) {
	for choice := range 1 << 5 {
		x := c
		for i, d := range []*time.Duration{&x.Heartbeat, &x.ElectionTimeout, &x.BootstrapDelay, &x.RemoveAfter, &x.RemoveDurableAfter} {
			if choice>>i&1 != 0 {
				*d = 0
			}
		}
		x = x.withDefaults()
		if !slices.Contains(out, x) {
			out = append(out, x)
		}
	}
	return out
}
