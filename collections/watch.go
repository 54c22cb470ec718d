package collections

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// ChangeKind is the kind of a [Change].
type ChangeKind uint8

// The kinds of changes.
const (
	// Reset invalidates all changes and elements received so far, and is followed by the current elements. It is
	// delivered when the changes since the given version are no longer available.
	Reset    ChangeKind = iota + 1
	Put                 // Key was set to New; Old is the previous value
	Deleted             // Key with the value Old was removed by a write
	Expired             // Key with the value Old has expired; see [TTL]
	Evicted             // Key with the value Old was evicted from a full queue; see [Bounded]
	Cleared             // all elements were removed
	Inserted            // New was inserted at position At of a Vec
	Replaced            // New has replaced Old at position At of a Vec
	Removed             // Old was removed from position At of a Vec, by a write or by eviction
)

var changeKinds = [...]string{Reset: "reset", Put: "put", Deleted: "deleted", Expired: "expired", Evicted: "evicted", Cleared: "cleared",
	Inserted: "inserted", Replaced: "replaced", Removed: "removed"}

// String returns the kind in lower case.
func (k ChangeKind) String() string {
	if int(k) >= len(changeKinds) || changeKinds[k] == "" {
		return "unknown"
	}
	return changeKinds[k]
}

// Change is one change of a collection.
type Change[K comparable, V any] struct {
	Kind     ChangeKind
	Key      K
	At       int // position in a Vec
	New, Old V

	// Version is the version of the write that caused the change. One write can cause several changes.
	Version Version

	// Resume is an opaque position to pass to Watch, on any node, to continue after this change. Do not compare it with
	// versions.
	//
	// If this is not the last change of its write, Watch repeats all changes of that write. If the initial elements
	// were not read to the end, Watch delivers a Reset and repeats all of them. Watch also delivers a Reset if the
	// collection has lost writes that the loop has seen: after a restore from a backup, after recovery from quorum
	// loss, or after all members of an in-memory collection have stopped.
	Resume Version
}

// event is an encoded change.
type event struct {
	kind            ChangeKind
	at              int
	version, resume Version
	new, old        row // typ is empty if there is no value
}

// read decodes a change with the handle's types, which may turn a Put into a Deleted. It returns false if the change
// cannot be represented and must be skipped.
func (e *event) read(key, newValue, oldValue any) bool {
	if e.kind >= Put && e.kind <= Evicted && !e.new.read(key, nil, nil) {
		return false
	}
	c := e.new.coll.(*collection)
	before := c.types.decodeValue(e.old.typ, e.old.value, oldValue)
	err := c.types.decodeValue(e.new.typ, e.new.value, newValue)
	switch {
	case errors.Is(err, codec.ErrLoss) && e.kind == Put: // reads omit the row from now on
		e.kind = Deleted
		return e.old.typ != "" && before == nil
	case errors.Is(err, codec.ErrLoss): // keeps the positions in a list correct
		return true
	default:
		return err == nil
	}
}

// watch implements core.
func (c *replicaView) watch(ctx context.Context, from Version, yield func(*event) bool) {
	c.streamChanges(ctx, from, c.eventsOf(yield), func(Version) bool { return true })
}

// eventsOf returns a function for streamChanges that passes the changes to yield.
func (c *collection) eventsOf(yield func(*event) bool) func(*replica.Schema, *replica.Change, Version) bool {
	var hidden *replica.Change // first of the two changes that import a failed job; see appendPush
	return func(s *replica.Schema, x *replica.Change, resume Version) bool {
		switch top := string(replica.TopPriority); {
		case x.Priority == top:
			hidden = x
			return true
		case x.OldPriority == top && hidden != nil:
			both := *x
			both.Old, both.OldPriority = hidden.Old, hidden.OldPriority
			x, hidden = &both, nil
		}
		return yield(&event{
			kind: ChangeKind(x.Kind) + 1, at: x.Index, version: Version(x.Version), resume: resume,
			new: c.rowOf(s, x.Key, x.Priority, x.New), old: c.rowOf(s, x.Key, x.OldPriority, x.Old),
		})
	}
}

// resume implements replicaCore.
func (c *replicaView) resume() Version {
	at := resumeWithReset // returned if the handle is closed
	c.backend.inspect(func(m *stateMachine) { at = Version(m.data.History().Position(m.data.Applied().Version)) })
	return at
}

// resumeWithReset is the Resume of initial elements other than the last. Resuming from it causes a Reset.
const resumeWithReset Version = replica.NoPosition

// changeReset is the replica.ChangeKind of a Reset. The replica itself never emits it.
const changeReset replica.ChangeKind = 0

// streamChanges calls yield with the changes after a version, until yield returns false, ctx is done or the handle is
// closed. Before it waits for further changes, it calls caughtUp with the position that it has reached, and stops if that
// returns false.
func (c *replicaView) streamChanges(ctx context.Context, from Version, yield func(*replica.Schema, *replica.Change, Version) bool, caughtUp func(Version) bool) {
	n := &c.instance.metrics
	n.watchers.Add(1)
	defer n.watchers.Add(-1)
	var last *stateMachine // state machine of the previous iteration
	for {
		committed := c.group.When().Committed()
		var current *stateMachine
		var frozen *replica.Frozen
		var changes []replica.Change
		var schema replica.Schema
		var history *replica.History
		var ahead bool
		c.backend.inspect(func(m *stateMachine) {
			var ok bool
			current, schema, history = m, *m.data.Schema(), m.data.History()
			changes, ok = m.data.ChangesAfter(uint64(from))
			ahead = ok && !m.data.Reaches(uint64(from))
			fromStart := last == nil && from == 0
			replaced := last != nil && last != m // the node has installed a snapshot
			if !ok || fromStart || replaced {
				frozen = m.freeze()
			}
		})
		switch {
		case current == nil:
			return
		case frozen != nil:
			if from != 0 {
				n.resets.Inc()
			}
			if !c.yieldSnapshot(frozen, from, yield) {
				return
			}
			from = Version(history.Position(frozen.Applied().Version))
		default:
			if from == 0 && len(changes) > 0 {
				from = resumeWithReset // resuming from zero would deliver the elements without a Reset
			}
			for i := range changes {
				if i == len(changes)-1 || changes[i+1].Version != changes[i].Version {
					from = Version(history.Position(changes[i].Version))
				}
				if !yield(&schema, &changes[i], from) {
					return
				}
			}
		}
		last = current
		if !caughtUp(from) || !awaitChange(ctx, committed, ahead) {
			return
		}
	}
}

// awaitChange waits until there may be new changes. It returns false if the loop must exit. If the loop is ahead of the
// local replica, the wait is limited to pollInterval, because the group may switch to a history without the loop's
// changes, and that switch commits nothing.
func awaitChange(ctx context.Context, committed groups.Watch, ahead bool) bool {
	wait, cancel := ctx, func() {}
	if ahead {
		wait, cancel = context.WithTimeout(ctx, pollInterval)
	}
	defer cancel()
	_, err := committed.Changed(wait)
	return err == nil || ahead && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded)
}

// yieldSnapshot yields the current elements, preceded by a Reset if the loop has seen earlier changes.
func (c *replicaView) yieldSnapshot(f *replica.Frozen, from Version, yield func(*replica.Schema, *replica.Change, Version) bool) bool {
	version := f.Applied().Version
	// one element is held back, because the last has a different Resume
	next, now := replica.Change{Kind: changeReset, Version: version}, c.now()
	for x := range f.Rows() {
		if x.Expires != 0 && x.Expires <= now {
			continue
		}
		if (next.Kind != changeReset || from != 0) && !yield(f.Schema(), &next, resumeWithReset) {
			return false
		}
		next, next.Version = x, version
	}
	return next.Kind == changeReset && from == 0 || yield(f.Schema(), &next, Version(f.History().Position(version)))
}
