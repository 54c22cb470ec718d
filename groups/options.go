package groups

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/tickets"
)

// Consensus holds the times and limits of a group's consensus protocol. Zero fields mean their defaults. The times are
// each member's own, and may be changed from one start to the next; those of the leader count where it judges others.
// MaxVoters is a setting that all members have in common, see [Policy].
type Consensus struct {
	// Heartbeat is how often a leader makes itself heard. Default 500 ms, at least 100 ms; rounded up to 100 ms.
	Heartbeat time.Duration

	// ElectionTimeout is how long a member waits without hearing from a leader before it stands for election, plus up
	// to as much again at random. A leader that does not hear from a majority for so long steps down. Default 2 s, at
	// least twice Heartbeat. A member waits for at least two heartbeats of its leader, also if that has a longer
	// Heartbeat.
	//
	// With the default a member waits only as long as it has reason to: one second, or two heartbeats, and longer where
	// the link to the leader is slow or the leader was late lately. Set a value, such as 2 s, to have it waited for in
	// any case.
	//
	// A leader whose connection is seen to close is replaced without waiting.
	ElectionTimeout time.Duration

	// BootstrapDelay is how long a member that finds no group looks around before it founds one. It also waits for the
	// first round of discovery, which runs concurrently and takes at most 45 s. Default 3 s, at least 100 ms.
	BootstrapDelay time.Duration

	// RemoveAfter is how long a voting member must be unreachable before the leader removes it, provided that a
	// majority is healthy. A removed member that returns joins again. One with a durable log is not removed, but its
	// vote goes to a member that can take it, if there is one. Default 10 s, at least ElectionTimeout.
	RemoveAfter time.Duration

	// RemoveDurableAfter is how long a member with a durable log must be unreachable before the leader removes it.
	// Until then it comes back as itself and with what it has acknowledged; see WithStorage. Default 5 min, at least
	// RemoveAfter.
	RemoveDurableAfter time.Duration

	// MaxVoters bounds the voting members; others hold the same state and are promoted when a voter is lost. Default 5,
	// at least 1.
	MaxVoters int

	// Patience is how long a call of this member waits while no leader is known before it fails with [ErrOffline], or
	// with [ErrOutcomeUnknown] if it had been sent. Time by which the first round of discovery exceeds BootstrapDelay
	// does not count. Default 10 s.
	Patience time.Duration
}

// withDefaults returns c with its zero fields filled in.
func (c Consensus) withDefaults() Consensus {
	set := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	set(&c.Heartbeat, 500*time.Millisecond)
	set(&c.ElectionTimeout, 2*time.Second)
	set(&c.BootstrapDelay, 3*time.Second)
	set(&c.RemoveAfter, 10*time.Second)
	set(&c.RemoveDurableAfter, max(5*time.Minute, c.RemoveAfter))
	set(&c.Patience, 10*time.Second)
	if c.MaxVoters == 0 {
		c.MaxVoters = 5
	}
	return c
}

const (
	longest     = wire.AvailableMost // bounds every duration, so that sums cannot overflow
	membersMost = wire.MembersMost   // bounds every number of members
)

// timeField is one of the times.
type timeField struct {
	name  string
	value time.Duration
	least time.Duration
	rule  string
}

// fields returns the times, with their least values.
func (c Consensus) fields() []timeField {
	return []timeField{
		{"Heartbeat", c.Heartbeat, 100 * time.Millisecond, "100ms"},
		{"ElectionTimeout", c.ElectionTimeout, 2 * c.Heartbeat, "twice Heartbeat"},
		{"BootstrapDelay", c.BootstrapDelay, 100 * time.Millisecond, "100ms"},
		{"RemoveAfter", c.RemoveAfter, c.ElectionTimeout, "ElectionTimeout"},
		{"RemoveDurableAfter", c.RemoveDurableAfter, c.RemoveAfter, "RemoveAfter"},
		{"Patience", c.Patience, time.Millisecond, "1ms"},
	}
}

// own names the fields that are given and not common to all members.
func (c Consensus) own() (names []string) {
	for _, f := range c.fields() {
		if f.value != 0 {
			names = append(names, "Consensus."+f.name)
		}
	}
	return names
}

// validate checks c after withDefaults.
func (c Consensus) validate() error {
	for _, f := range c.fields() {
		if f.value < f.least {
			return fmt.Errorf("groups: Consensus.%s is %v, must be at least %s", f.name, f.value, f.rule)
		}
		if f.value > longest {
			return fmt.Errorf("groups: Consensus.%s is %v, must be at most %v", f.name, f.value, longest)
		}
	}
	if c.MaxVoters < 1 || c.MaxVoters > membersMost {
		return fmt.Errorf("groups: Consensus.MaxVoters is %d, must be from 1 to %d", c.MaxVoters, membersMost)
	}
	return nil
}

// options is what the functional options fill in.
type options struct {
	name       string // readable; empty: that of the machine's type
	consensus  Consensus
	retention  Retention
	preference Preference
	votes      bool // see VoteInMemory
	expect     int
	foundAlone bool
	storage    logstore.Store
	key        Key // as given to Join
	validators []tickets.Validator
	created    *access // see CreatedWith; nil: key and validators
	codec      any     // a codec.Codec[C], or nil
	merge      core.MergePolicy
	resolve    any           // a func(Divergence[C]) []C, or nil
	available  time.Duration // zero: consistency first
	waits      bool          // see WaitForUpgrade
	leaseError time.Duration // zero: no lease reads
	start      *Source       // nil: a group begins with a new machine

	common core.Parts // settings that members have in common, as far as they are given
	own    []string   // options that are given and are the member's own
	asked  Consensus  // as it was given
}

// Option changes how [Join] joins a group.
type Option func(*options) error

// WithName sets how people call the group: in the entry of this node, in Status and in logs. The default is the name of
// the machine's type, such as Counter. It says nothing about which group is joined, and members may differ. All nodes
// of the network can read it, so it must not be the text of the [Key].
func WithName(name string) Option {
	return func(o *options) error {
		if name == "" || !names.Valid(name) {
			return fmt.Errorf("groups: WithName: %q is empty, has characters that cannot be shown or more than %d bytes", name, names.Max)
		}
		o.name, o.own = name, append(o.own, "WithName")
		return nil
	}
}

// WithConsensus sets times and limits of the consensus protocol.
func WithConsensus(c Consensus) Option {
	return func(o *options) error {
		o.consensus, o.asked = c, c
		if o.common &^= core.PartMaxVoters; c.MaxVoters != 0 {
			o.common |= core.PartMaxVoters
		}
		return nil
	}
}

// ExpectMembers says how many members the group will have when it first comes up. The group is founded by a vote of
// more than half of that number, who are its first voters, so no two parts of a network can found it apart from each
// other, as long as no more than that number of members, restarts of members without a durable log included, take part
// in the founding. The default is 1: the first member founds it alone, and if two did so without knowing of each other,
// the two histories merge when they meet. Start all members with the same number. Where they differ the largest one
// counts among those that see each other, and no member votes for a founding with a smaller majority than it asks for
// itself. From then on the number is part of the group's [Policy], for members that have to found the group again.
//
// If n is 2 or more and the group is on disk, it does not merge with another such history that was bootstrapped
// separately. The members report a conflict instead, see [Group.Merge].
func ExpectMembers(n int) Option {
	return func(o *options) error {
		if n < 1 || n > membersMost {
			return fmt.Errorf("groups: ExpectMembers: %d is not from 1 to %d", n, membersMost)
		}
		o.expect, o.common = n, o.common|core.PartExpect
		return nil
	}
}

// FoundAlone has this member found the group although there may be one that it cannot see. Without it, a member founds
// no group while it knows of a peer that may be in one and that it is not connected to: one that is refused because of
// its network secret, its ticket or its type of commands, a member that is in the catalog and cannot be reached, a
// bootstrap peer that has never answered; nor does a member whose store was part of the group before it was removed.
// Status().Reason names them.
//
// Use it for one start, when you know that those peers have nothing that is needed: a group that exists after all becomes
// another history, see [Group.Divergences]. It does not replace the votes that [ExpectMembers] asks for.
func FoundAlone() Option {
	return func(o *options) error {
		o.foundAlone = true
		return nil
	}
}

// Retention says how much of the log a member keeps, and how state is cut for those who need more than that. It matters
// only if the machine is a [Snapshotter]. Zero fields mean their defaults. The settings are each member's own.
//
// The log is counted in entries; an entry holds all commands that waited when it was made, so it is one command in a
// quiet group and hundreds in a busy one.
type Retention struct {
	// Keep is how many of the latest entries are kept for members that fall behind, beside those that a reachable member
	// still lacks. While the log is whole, members that join get the log. Default 10,000. A log on disk is cut down to
	// that only when the state is written out, which is when the leader's Most entries or half of its MostBytes have been
	// added since the last time: until then it may have up to about Most + Keep.
	Keep int

	// Most and MostBytes bound the log, whatever other members lack. While members fetch the state the log may grow to
	// four times as much. In a group of fewer than three voters only these bounds hold, since a merge with another
	// history of the group needs the log. A log on disk also keeps all entries after the last complete snapshot. Defaults
	// 100,000 and 128 MiB.
	MaxEntries int
	MaxBytes   int64

	// Chunk is the size of the pieces in which state is fetched, in bytes, when this member leads. Default 1 MiB, at most
	// 4 MiB. Up to 32 of them are in memory on the member that fetches.
	Chunk int

	// Most is used if MaxEntries is zero.
	//
	// Deprecated: Use MaxEntries.
	Most int

	// MostBytes is used if MaxBytes is zero.
	//
	// Deprecated: Use MaxBytes.
	MostBytes int64
}

// withDefaults returns r with its zero fields set to their defaults. It folds the deprecated fields into their
// replacements, so that equivalent settings compare equal.
func (r Retention) withDefaults() Retention {
	return Retention{
		Keep:       cmp.Or(r.Keep, 10_000),
		MaxEntries: cmp.Or(r.MaxEntries, r.Most, max(100_000, r.Keep)),
		MaxBytes:   cmp.Or(r.MaxBytes, r.MostBytes, 128<<20),
		Chunk:      cmp.Or(r.Chunk, 1<<20),
	}
}

// validate checks r after withDefaults.
func (r Retention) validate() error {
	switch {
	case r.Keep < 1:
		return fmt.Errorf("groups: Retention.Keep is %d, must be at least 1", r.Keep)
	case r.MaxEntries < r.Keep:
		return fmt.Errorf("groups: Retention.MaxEntries is %d, must be at least Keep, which is %d", r.MaxEntries, r.Keep)
	case r.MaxBytes < 1:
		return fmt.Errorf("groups: Retention.MaxBytes is %d, must be at least 1", r.MaxBytes)
	case r.Chunk < 1 || r.Chunk > 4<<20:
		return fmt.Errorf("groups: Retention.Chunk is %d, must be from 1 to 4 MiB", r.Chunk)
	}
	return nil
}

// WithRetention sets how much of the log this member keeps.
func WithRetention(r Retention) Option {
	return func(o *options) error {
		o.retention, o.own = r, append(o.own, "WithRetention")
		return nil
	}
}

// AvailabilityFirst has members that see no majority for the given time continue without it, rather than wait for it.
// Each part of a network that splits may then take commands. When the parts meet again they merge by the policy of the
// group, and what was acknowledged is proposed again or, where both parts have cut their logs since, handed over, see
// [Group.Divergences]; but a strong query or a command may meanwhile have missed what was acknowledged elsewhere, and
// commands that only members without a durable log had are lost with them. The time must be at least the election
// timeout. It is a setting that all members have in common, see [Policy]. The default is to wait.
func AvailabilityFirst(after time.Duration) Option {
	return func(o *options) error {
		if after <= 0 || after > longest {
			return fmt.Errorf("groups: AvailabilityFirst: %v is not between zero and %v", after, longest)
		}
		o.available, o.common = after, o.common|core.PartAvailable
		return nil
	}
}

// ConsistencyFirst has members that see no majority wait for it, which is the default. It is the way back from
// [AvailabilityFirst] with [Group.Configure].
func ConsistencyFirst() Option {
	return func(o *options) error {
		o.available, o.common = 0, o.common|core.PartAvailable
		return nil
	}
}

// WithLeaseReads has this member answer strong queries without asking the others while it leads. They promise, for half
// a second at a time, to vote for no other leader. Each member that may lead needs the option for itself; all members
// keep the promise.
//
// A strong query is then linearizable only as long as clockError is not exceeded: by how much the clocks of two members
// may differ in how long half a second is. It must be between zero and 250 ms. Less than 100 ms is raised to 100 ms, with
// a line in the log: while a time service corrects clocks they may run up to a tenth too fast or too slow. Clocks need
// not show the same time, and may be set. But a virtual machine that its host pauses, moves or restores may come back
// with a clock that has stood still, unknown to the member: do not use the option there.
//
// A leader that has failed is replaced up to 0.6 s later than without the option. The default is that a majority
// confirms each strong query. [Join] fails with [errors.ErrUnsupported] on systems other than Linux, macOS and Windows.
func WithLeaseReads(clockError time.Duration) Option {
	return func(o *options) error {
		if clockError <= 0 || clockError > 250*time.Millisecond {
			return fmt.Errorf("groups: WithLeaseReads: %v is not between zero and 250ms", clockError)
		}
		if !slices.Contains([]string{"linux", "darwin", "windows"}, runtime.GOOS) {
			return fmt.Errorf("groups: WithLeaseReads: there is no clock that runs on while the machine is suspended: %w", errors.ErrUnsupported)
		}
		o.leaseError, o.own = clockError, append(o.own, "WithLeaseReads")
		return nil
	}
}

// WithStorage sets where this member keeps the group's log. The default is what the network was opened with, which is
// memory unless it says otherwise. With a durable store, such as that of package logstore/pebble, the member comes back
// as itself when the node restarts under the same identity, and Close keeps the membership; see docs/durability.md.
//
// [Join] fails with logstore.ErrOtherNode if the store belongs to a node with another identity, and with
// logstore.ErrCorrupt if the log in it is damaged, and with [ErrSchemaMismatch] if it holds other commands. Members of
// one group may use different stores.
func WithStorage(s logstore.Store) Option {
	return func(o *options) error {
		if s == nil {
			return errors.New("groups: WithStorage: the store is nil")
		}
		o.storage, o.own = s, append(o.own, "WithStorage")
		return nil
	}
}

// RequireTicket makes members accept only peers with a ticket that the validator accepts. Repeated use adds up: all
// validators must accept. Their signatures, in order, are part of the group's id: use [CreatedWith] to change the
// validators of an existing group. A bond ends when a ticket expires or is withdrawn and no other replaces it. A node
// whose own ticket is refused, or that has none, is offline until it has one that passes; Status reports that.
func RequireTicket(v tickets.Validator) Option {
	return func(o *options) error {
		if v == nil {
			return errors.New("groups: RequireTicket: the validator is nil")
		}
		o.validators, o.own = append(o.validators, v), append(o.own, "RequireTicket")
		return nil
	}
}

// WithCodec sets how commands are encoded. The default is [codec.For]. All members must use the same codec, and
// versions of the same command type; those that do not are refused with a reason that [Group.Status] shows.
func WithCodec[C any](c codec.Codec[C]) Option {
	return func(o *options) error {
		if c == nil {
			return errors.New("groups: WithCodec: the codec is nil")
		}
		o.codec, o.own = c, append(o.own, "WithCodec")
		return nil
	}
}
