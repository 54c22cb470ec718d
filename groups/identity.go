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

// identityDomain names the rule by which group ids are made. Change it when the rule or the wire protocol changes in a
// way that old members could not follow, and have formerly return what the old rule gives: stores have groups under it.
const identityDomain = "mosaik groups identity v2"

// identity returns the id of the group that members with this key form. It depends on what gives the log its meaning, and
// on who is let in, and on no setting: those that members must agree on are in the log. The codec is not in it either: a
// difference there is found when two members meet, and reported.
func identity(key Key, machine id.ID, validators []tickets.Validator) id.ID {
	return identityBy(key, validators, []byte(identityDomain), machine[:])
}

func identityBy(key Key, validators []tickets.Validator, parts ...[]byte) id.ID {
	for _, v := range validators {
		signature := v.Signature()
		parts = append(parts, signature[:])
	}
	return key.origin().Derive(parts...)
}

// formerly returns the other ids under which a store may have the group: those of keys that it had before, and those by
// earlier rules. A store has a group under the id that it had when it was first written there; package host looks for
// it. held is all that the store has, nil if it cannot tell, and old what may be there in format 1.
func formerly(key Key, machine id.ID, o *options, held, old []id.ID) (out []host.Former) {
	origin := o.origin(key)
	key, validators := origin.key, origin.validators
	add := func(f host.Former) {
		twice := slices.ContainsFunc(out, func(x host.Former) bool { return x.ID == f.ID })
		if !twice && (held == nil || slices.Contains(held, f.ID)) {
			out = append(out, f)
		}
	}
	keys := []Key{key}
	for _, secret := range key.formerSecrets() {
		keys = append(keys, Key{secret: secret})
		add(host.Former{ID: identity(Key{secret: secret}, machine, validators)})
	}
	given := settings1{o.consensus, o.expect, o.merge, o.available}
	for _, k := range keys {
		add(given.former(k, machine, validators))
	}
	if len(out) > 0 || len(old) == 0 || slices.Contains(held, identity(key, machine, validators)) {
		return out
	}
	for s := range given.near(o.asked) {
		for _, k := range keys {
			add(s.former(k, machine, validators))
		}
	}
	return out
}

// settings1 is the settings that were part of a group's id in v0.1. A member with other ones was in another
// group.
type settings1 struct {
	consensus Consensus
	expect    int
	merge     core.MergePolicy
	available time.Duration
}

// former returns the id that the group had with the settings.
func (s settings1) former(key Key, machine id.ID, validators []tickets.Validator) host.Former {
	c := &s.consensus
	b := make([]byte, 0, 72)
	for _, v := range []int64{
		int64(c.Heartbeat), int64(c.ElectionTimeout), int64(c.BootstrapDelay), int64(c.RemoveAfter), int64(c.RemoveDurableAfter),
		int64(c.MaxVoters), int64(s.expect), int64(s.merge), int64(s.available),
	} {
		b = binary.LittleEndian.AppendUint64(b, uint64(v))
	}
	return host.Former{
		ID:     identityBy(key, validators, []byte("mosaik groups identity v1"), b, machine[:]),
		Policy: core.Policy{Expect: s.expect, MaxVoters: c.MaxVoters, Merge: s.merge, Available: s.available},
	}
}

// membersNear is up to how many members near tries.
const membersNear = 9

// near returns settings that a program may have had if those of today, of which some were asked for, came with the
// release: times that are at their defaults now or were then, other numbers of members and voters, other policies.
func (s settings1) near(asked Consensus) iter.Seq[settings1] {
	return func(yield func(settings1) bool) {
		for _, c := range asked.orDefaults() {
			for voters := range membersNear + 1 {
				if voters > 0 {
					c.MaxVoters = voters
				}
				for expect := range membersNear + 1 {
					for merge := core.MergeRepropose; merge <= core.MergeResolve; merge++ {
						for _, available := range []time.Duration{0, s.available} {
							if !yield(settings1{c, cmp.Or(expect, s.expect), merge, available}) {
								return
							}
						}
					}
				}
			}
		}
	}
}

// orDefaults returns c with its defaults filled in, and with any of its times at the default instead.
func (c Consensus) orDefaults() (out []Consensus) {
	for choice := range 1 << 5 {
		x := c
		for i, d := range []*time.Duration{&x.Heartbeat, &x.ElectionTimeout, &x.BootstrapDelay, &x.RemoveAfter, &x.RemoveDurableAfter} {
			if choice>>i&1 != 0 {
				*d = 0
			}
		}
		if x = x.withDefaults(); !slices.Contains(out, x) {
			out = append(out, x)
		}
	}
	return out
}
