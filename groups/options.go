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
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
	"github.com/mosaik-go/mosaik/tickets"
)

// Consensus holds the timeouts and limits of the consensus protocol. A zero field selects its default.
//
// The durations are local to each member and may change between restarts. The leader's RemoveAfter and
// RemoveDurableAfter apply to the whole group. MaxVoters is shared by all members; see [Policy].
type Consensus struct {
	// Heartbeat is the interval between the leader's heartbeats. It is rounded up to a multiple of 100 ms. The default
	// is 500 ms, and the minimum is 100 ms.
	Heartbeat time.Duration

	// ElectionTimeout is how long a follower waits without a message from the leader before it starts a leader
	// election. A random delay of up to the same length is added. A leader that has no contact with a quorum for this
	// long steps down. The minimum is twice Heartbeat. A follower always waits for at least two of the leader's
	// heartbeat intervals, even if the leader's Heartbeat is longer than its own.
	//
	// If ElectionTimeout is zero, a leader steps down after 2 s, and a follower's timeout is adaptive: it starts at one
	// second or two heartbeat intervals, and grows if the link to the leader is slow or recent heartbeats were late.
	// Set a value, such as 2 s, for a fixed timeout. With any value, a leader or candidate waits for at least two
	// heartbeat intervals plus four round trips.
	//
	// A leader whose connection closes is replaced without waiting for the timeout.
	ElectionTimeout time.Duration

	// BootstrapDelay is how long a member searches for an existing group before it bootstraps the group itself. The
	// member also waits for the first round of discovery, which runs concurrently and takes at most 45 s. The default
	// is 3 s, and the minimum is 100 ms.
	//
	// Up to the default, the delay ends early once exactly the number of [ExpectMembers] is connected, and no other
	// node has the group. For a single member, that holds only on a node that stays on one host and
	// uses the same-host registry.
	BootstrapDelay time.Duration

	// RemoveAfter is how long a voter must be unreachable before the leader removes it, provided that a quorum is
	// healthy. A removed member that returns joins again. A member with a durable log is not removed at this point, but
	// its vote moves to a spare if there is one. The default is 10 s, and the minimum is ElectionTimeout.
	RemoveAfter time.Duration

	// RemoveDurableAfter is how long a member with a durable log must be unreachable before the leader removes it.
	// Until then it can return as the same member, with the entries that it has acknowledged; see [WithStorage]. One
	// of three voters is removed only once a spare on disk has caught up to replace it, or when another voter gives
	// up its vote. The default is 5 min, and the minimum is RemoveAfter.
	RemoveDurableAfter time.Duration

	// MaxVoters is the maximum number of voters. Additional members replicate the state as spares, and are promoted
	// when a voter is lost. The default is 5, and the minimum is 1.
	MaxVoters int

	// Patience is the timeout for finding a leader. If no leader is known for this long, a call on this member fails
	// with [ErrOffline], or with [ErrOutcomeUnknown] if it was already sent. The time by which the first round of
	// discovery exceeds BootstrapDelay is not counted. The default is 10 s.
	Patience time.Duration
}

const defaultBootstrapDelay = 3 * time.Second

// withDefaults returns c with its zero fields set to their defaults.
func (c Consensus) withDefaults() Consensus {
	c.Heartbeat = cmp.Or(c.Heartbeat, 500*time.Millisecond)
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, 2*time.Second)
	c.BootstrapDelay = cmp.Or(c.BootstrapDelay, defaultBootstrapDelay)
	c.RemoveAfter = cmp.Or(c.RemoveAfter, 10*time.Second)
	c.RemoveDurableAfter = cmp.Or(c.RemoveDurableAfter, max(5*time.Minute, c.RemoveAfter))
	c.Patience = cmp.Or(c.Patience, 10*time.Second)
	c.MaxVoters = cmp.Or(c.MaxVoters, 5)
	return c
}

const (
	maxDuration = wire.MaxAvailable // limits every duration, so that sums cannot overflow
	maxMembers  = wire.MaxMembers   // limits every member count
)

// durationField describes a duration field of Consensus for validation. rule is the minimum as it appears in errors.
type durationField struct {
	name  string
	value time.Duration
	min   time.Duration
	rule  string
}

// durations returns the duration fields of c with their minimums.
func (c Consensus) durations() []durationField {
	return []durationField{
		{"Heartbeat", c.Heartbeat, 100 * time.Millisecond, "100ms"},
		{"ElectionTimeout", c.ElectionTimeout, 2 * c.Heartbeat, "twice Heartbeat"},
		{"BootstrapDelay", c.BootstrapDelay, 100 * time.Millisecond, "100ms"},
		{"RemoveAfter", c.RemoveAfter, c.ElectionTimeout, "ElectionTimeout"},
		{"RemoveDurableAfter", c.RemoveDurableAfter, c.RemoveAfter, "RemoveAfter"},
		{"Patience", c.Patience, time.Millisecond, "1ms"},
	}
}

// localFields returns the names of the non-zero fields that are local to a member.
func (c Consensus) localFields() (names []string) {
	for _, f := range c.durations() {
		if f.value != 0 {
			names = append(names, "Consensus."+f.name)
		}
	}
	return names
}

// validate checks c after withDefaults.
func (c Consensus) validate() error {
	for _, f := range c.durations() {
		if f.value < f.min {
			return fmt.Errorf("groups: Consensus.%s is %v, must be at least %s", f.name, f.value, f.rule)
		}
		if f.value > maxDuration {
			return fmt.Errorf("groups: Consensus.%s is %v, must be at most %v", f.name, f.value, maxDuration)
		}
	}
	if c.MaxVoters < 1 || c.MaxVoters > maxMembers {
		return fmt.Errorf("groups: Consensus.MaxVoters is %d, must be from 1 to %d", c.MaxVoters, maxMembers)
	}
	return nil
}

// options holds the settings that Option values set.
type options struct {
	name           string // display name; empty selects the state machine's type name
	consensus      Consensus
	retention      Retention
	preference     Preference
	leaderTag      string // set by PreferLeader
	lacksLeaderTag bool   // leaderTag is set, and the node did not have that tag at Join
	voteInMemory   bool   // set by VoteInMemory
	earlyCommit    bool   // set by WithEarlyCommit
	expect         int
	bootstrapAlone bool
	noComparison   bool // set by WithoutStateComparison
	storage        logstore.Store
	key            Key // as passed to Join
	validators     []tickets.Validator
	created        *access // set by CreatedWith; nil selects key and validators
	codec          any     // a codec.Codec[C], or nil
	merge          core.MergePolicy
	resolve        any                // a func(Divergence[C]) []C, or nil
	history        grouphistory.Rules // set by bridge.Groups.WithHistoryRules
	forkAfter      time.Duration      // set by AvailabilityFirst; zero means consistency first
	waitForUpgrade bool               // set by WaitForUpgrade
	leaseError     time.Duration      // set by WithLeaseReads; zero disables lease reads
	start          *Source            // set by StartFrom; nil starts with an empty state

	shared          core.Parts // shared settings that were set explicitly
	local           []string   // names of the member-local options that were passed
	defaultMaxBytes bool       // Retention.MaxBytes was not set
	givenConsensus  Consensus  // as passed to WithConsensus, without defaults
}

// deletedHistories adapts the rule Deleted to the ids of histories. It returns nil if there is no such rule.
func (o *options) deletedHistories() func(wire.HistoryID) bool {
	deleted := o.history.Deleted
	if deleted == nil {
		return nil
	}
	return func(h wire.HistoryID) bool { return deleted(host.HistoryName(h)) }
}

// Option configures [Join]. The options for shared settings can also be passed to [Group.Configure].
type Option func(*options) error

// WithName sets the display name of the group, which appears in this node's peer entry, in [Status] and in logs. The
// default is the name of the state machine's type, such as Counter. The name does not affect the group id, and members
// may use different names. All nodes of the network can read it, so it must not be the secret of the [Key].
//
// A member does not bootstrap a group while its store has another group of the same name that the node has not joined,
// because a changed key or signature would hide that data. Give unrelated groups different names, or keys from [Key.Derive].
func WithName(name string) Option {
	return func(o *options) error {
		if name == "" || !names.Valid(name) {
			return fmt.Errorf("groups: WithName: %q must be 1 to %d bytes of printable characters", name, names.Max)
		}
		o.name, o.local = name, append(o.local, "WithName")
		return nil
	}
}

// WithConsensus sets the timeouts and limits of the consensus protocol.
func WithConsensus(c Consensus) Option {
	return func(o *options) error {
		o.consensus, o.givenConsensus = c, c
		o.shared &^= core.PartMaxVoters
		if c.MaxVoters != 0 {
			o.shared |= core.PartMaxVoters
		}
		return nil
	}
}

// ExpectMembers sets the number of members that are expected when the group is bootstrapped. A bootstrap needs the
// votes of more than half of n, and those members become the first voters. This prevents split brain: two partitions
// cannot both bootstrap the group, as long as at most n members take part. Each restart of a member without a durable
// log counts as an additional member.
//
// The default is the node's number; see [mosaik.WithMembers]. Without either, a member on one host bootstraps the group alone,
// unless another process there may have it. A member that can have peers on other hosts does so only if its list of peers has at
// least two hosts, including its own, and all of them have responded. Any other member only joins. If it finds no group, its
// calls fail with [ErrOffline]. With n = 1, a member bootstraps alone without such a list. See docs/operate/split-brain.md.
//
// Start all members with the same n. If the values differ, connected members use the largest value, and no member votes
// for a bootstrap with a smaller quorum than it requires itself. After the bootstrap, n is part of the group's [Policy].
// A voter on disk gives up its vote when it stops, if at least n and at least three members stay.
//
// Beyond one host, a group in memory serves no calls while its absent members could bootstrap it again. Each member judges that by
// its own n, so a rolling deploy can change it. A group on disk with an n of 2 or more keeps serving calls during a conflict with
// another history; see [Group.Merge].
func ExpectMembers(n int) Option {
	return func(o *options) error {
		if n < 1 || n > maxMembers {
			return fmt.Errorf("groups: ExpectMembers: n is %d, must be from 1 to %d", n, maxMembers)
		}
		o.expect, o.shared = n, o.shared|core.PartExpect
		return nil
	}
}

// BootstrapAlone lets this member bootstrap the group even if the group may already exist on peers that it cannot reach.
// Without this option, a member does not bootstrap in the following cases, which Status().Reason reports:
//
//   - A peer is rejected because of its network secret, its ticket or its command type.
//   - A member is unreachable, but is in the catalog or has a running process on this host.
//   - A bootstrap peer has not responded.
//   - The member can have peers on other hosts, but has neither a number of members nor a list of all hosts.
//   - This member or a connected member has seen a history on disk.
//   - This member's store belonged to the group before the member was removed. The option discards its copy of the data.
//
// Use the option for a single start, when you know that those peers have no data that you need. If the group does
// exist, the result is a second history; see [Group.Merge]. BootstrapAlone overrides the node's number of members,
// but does not replace the votes that an explicit [ExpectMembers] requires.
func BootstrapAlone() Option {
	return func(o *options) error {
		o.bootstrapAlone, o.local = true, append(o.local, "BootstrapAlone")
		return nil
	}
}

// Retention configures log compaction and snapshot transfer. It applies only if the state machine is a [Snapshotter]. A
// zero field selects its default. The settings are local to each member, but the leader's settings decide when
// snapshots are taken, so use the same values on all members.
//
// The log is measured in entries. An entry holds all commands that were pending when it was created: one command in a
// quiet group, and hundreds in a busy group.
//
// A log on disk is compacted only up to the last complete snapshot. The leader orders a snapshot after MaxEntries
// entries or MaxBytes/2 bytes of commands, and whenever a member needs the state. The log therefore grows to about
// MaxEntries + Keep entries or MaxBytes, plus the commands that arrive while a snapshot is written.
//
// The logs in one durable store also share a budget of 128 MiB, which shrinks as the disk fills. When they exceed it, the
// largest logs are compacted, as far as no healthy member needs their entries. Each log may keep 1 MiB or the size of its
// snapshot, whichever is larger. A log whose MaxBytes is above 128 MiB is exempt until the disk is full.
//
// An in-memory group takes a snapshot before its first compaction, and then only when a member needs it. Each member keeps up
// to two snapshots, until 10 s after their last use, or 45 s if a fetch was interrupted. On disk, the newest snapshot is always
// kept. A member whose snapshot fails, or fails the trial of [Snapshotter], keeps its log beyond all these limits.
type Retention struct {
	// Keep is the number of recent entries that compaction keeps for lagging members, in addition to the entries that a
	// reachable member still needs. Until the log is first compacted, new members replay it instead of fetching a
	// snapshot. A new writer with collections.Observer also skips a log that is much larger than the state,
	// unless Keep is changed or a limit is raised. The default is 10,000.
	Keep int

	// MaxEntries and MaxBytes limit the log, even if other members still need its entries. While members fetch a
	// snapshot or non-voters catch up over a slow link, the log may grow to four times these limits. A group with fewer
	// than three voters compacts only at these limits, because a merge with another history needs the log. The defaults
	// are 100,000 (or Keep, if that is larger) and 128 MiB (or, on disk, the size of the snapshot, if that is larger).
	// MaxEntries must be at least Keep.
	MaxEntries int
	MaxBytes   int64

	// Chunk is the chunk size in bytes for snapshot transfers while this member is the leader. The fetching member
	// holds up to 32 chunks in memory. The default is 1 MiB, and the maximum is 4 MiB.
	Chunk int
}

// Defaults of Retention.
const (
	defaultKeep          = 10_000
	defaultMaxLogEntries = 100_000
	defaultMaxLogBytes   = 128 << 20
)

// withDefaults returns r with its zero fields set to their defaults.
func (r Retention) withDefaults() Retention {
	return Retention{
		Keep:       cmp.Or(r.Keep, defaultKeep),
		MaxEntries: cmp.Or(r.MaxEntries, max(defaultMaxLogEntries, r.Keep)),
		MaxBytes:   cmp.Or(r.MaxBytes, defaultMaxLogBytes),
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

// WithRetention configures log compaction on this member.
func WithRetention(r Retention) Option {
	return func(o *options) error {
		o.retention, o.local = r, append(o.local, "WithRetention")
		return nil
	}
}

// AvailabilityFirst lets members continue without a quorum after they have lacked one for the given time, which must be
// at least the election timeout. The default is to wait for a quorum. The setting is shared by all members; see
// [Policy].
//
// This allows split brain: each side of a network partition may accept commands. Until the partition heals, commands
// and strong queries may miss commands that were acknowledged on the other side. The histories then merge according to
// the merge policy. Acknowledged commands are proposed again or, if the losing side has compacted its log, handed to the
// application; see [Group.Divergences]. Commands that only members without a durable log held are lost if those members
// stop.
func AvailabilityFirst(after time.Duration) Option {
	return func(o *options) error {
		if after <= 0 || after > maxDuration {
			return fmt.Errorf("groups: AvailabilityFirst: the timeout is %v, must be positive and at most %v", after, maxDuration)
		}
		o.forkAfter, o.shared = after, o.shared|core.PartAvailable
		return nil
	}
}

// ConsistencyFirst makes members wait for a quorum, which is the default. Pass it to [Group.Configure] to undo
// [AvailabilityFirst].
func ConsistencyFirst() Option {
	return func(o *options) error {
		o.forkAfter, o.shared = 0, o.shared|core.PartAvailable
		return nil
	}
}

// WithEarlyCommit lets a call on one of two or three voters return after one round trip instead of two, and lets that voter apply
// the commands of other members sooner. It takes effect between a leader and a voter that both have it, so pass it on all members.
//
// A command is still stored on a quorum before its call returns, and strong queries stay linearizable. However, the leader may lag
// behind the caller, so a weak query on the leader can miss a completed call. Strong queries wait for the writes in flight, even with
// [WithLeaseReads].
func WithEarlyCommit() Option {
	return func(o *options) error {
		o.earlyCommit, o.local = true, append(o.local, "WithEarlyCommit")
		return nil
	}
}

// WithLeaseReads lets this member serve strong queries without a round trip while it is the leader. By default, a
// quorum confirms each strong query. With this option, the followers grant the leader a lease: they promise not to vote
// for another leader for half a second at a time. Every member that should serve such reads needs the option; all
// members honor the lease. A failed leader is replaced up to 0.6 s later than without the option. If the round
// trip to a quorum exceeds half a second minus clockError, leases expire in transit, and a quorum confirms each query.
//
// clockError is the maximum drift between the clocks of two members over half a second. Strong queries are linearizable
// only while this bound holds. It must be positive and at most 250 ms. A value below 100 ms is raised to 100 ms with a
// warning, because clocks can run up to 10% fast or slow while a time service corrects them. Clocks need not be
// synchronized and may be set. Do not use the option on a virtual machine that can be paused, migrated or restored,
// because its clock can stop without the member noticing.
//
// [Join] fails with [errors.ErrUnsupported] on systems other than Linux, macOS and Windows.
func WithLeaseReads(clockError time.Duration) Option {
	return func(o *options) error {
		if clockError <= 0 || clockError > 250*time.Millisecond {
			return fmt.Errorf("groups: WithLeaseReads: clockError is %v, must be positive and at most 250ms", clockError)
		}
		if !slices.Contains([]string{"linux", "darwin", "windows"}, runtime.GOOS) {
			return fmt.Errorf("groups: WithLeaseReads: no clock that advances while the host is suspended: %w", errors.ErrUnsupported)
		}
		o.leaseError, o.local = clockError, append(o.local, "WithLeaseReads")
		return nil
	}
}

// WithStorage sets the store for this member's log. The default is the network's store, which is in memory unless
// configured otherwise. With a durable store, such as the one in package logstore/pebble, a node that restarts with the
// same identity returns as the same member, and Close keeps the membership; see docs/operate/storage.md. Members of one
// group may use different stores.
//
// [Join] fails with [logstore.ErrOtherNode] if the store belongs to a node with a different identity, with
// [logstore.ErrCorrupt] if the log is corrupt, and with [ErrSchemaMismatch] if the log has incompatible commands.
func WithStorage(s logstore.Store) Option {
	return func(o *options) error {
		if s == nil {
			return errors.New("groups: WithStorage: the store is nil")
		}
		o.storage, o.local = s, append(o.local, "WithStorage")
		return nil
	}
}

// RequireTicket restricts the group to peers with a ticket that v accepts. If the option is repeated, a peer must pass
// all validators. The signatures of the validators, in order, are part of the group id; use [CreatedWith] to change the
// validators of an existing group.
//
// A bond is closed when a ticket expires or is withdrawn without a replacement. A node whose own ticket is missing or
// rejected is offline until it has a valid ticket, and [Status] reports this.
func RequireTicket(v tickets.Validator) Option {
	return func(o *options) error {
		if v == nil {
			return errors.New("groups: RequireTicket: the validator is nil")
		}
		o.validators, o.local = append(o.validators, v), append(o.local, "RequireTicket")
		return nil
	}
}

// WithCodec sets the codec for commands. The default is [codec.For]. All members must use the same codec and compatible
// versions of the command type. Other peers are rejected, and [Group.Status] shows the reason.
func WithCodec[C any](c codec.Codec[C]) Option {
	return func(o *options) error {
		if c == nil {
			return errors.New("groups: WithCodec: the codec is nil")
		}
		o.codec, o.local = c, append(o.local, "WithCodec")
		return nil
	}
}
