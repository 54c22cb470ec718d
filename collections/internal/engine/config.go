package engine

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// Config holds the name and the options with which a handle is opened. The comments name the options of package collections.
type Config struct {
	Name        string // normalized name
	Key         groups.Key
	Secret      bool             // Key is derived from a secret
	Capacity    uint64           // see Bounded; zero if not set
	Lease       time.Duration    // see LeaseTime
	Quota       *int64           // see Quota; nil if the option is not given
	ShareValues bool             // see ShareValues
	Votes       bool             // see Voter
	Tickets     bool             // see RequireTicket
	Passive     bool             // see clientopt.Passive
	Gateway     bool             // see clientopt.Gateway
	Retention   RetentionOptions // see KeepBytes and InitialRetention
	Groups      []groups.Option
	RawName     string // name before normalization
}

// LogRetention holds the settings that options have requested.
type LogRetention struct {
	Bytes                       int64
	Age                         time.Duration
	Unread                      bool
	HasBytes, HasAge, HasUnread bool
}

// RetentionOptions holds the settings outside and inside of InitialRetention.
type RetentionOptions struct {
	LogRetention
	Initial LogRetention
}

// limitOps returns the operation that stores the limits on size and age, if there are any. Unless override is set, it keeps limits
// that were set before.
func (r LogRetention) limitOps(override bool) []replica.Op {
	if !r.HasBytes && !r.HasAge {
		return nil
	}
	if !r.HasBytes {
		r.Bytes = -1
	}
	if !r.HasAge {
		r.Age = -1
	}
	return []replica.Op{replica.SetRetentionOp(r.Bytes, r.Age, override)}
}

// Command returns the command that stores the settings. Unless override is set, it treats all of them as initial settings.
func (o RetentionOptions) Command(override bool) replica.Command {
	ops, protection := append(o.limitOps(override), o.Initial.limitOps(false)...), o.LogRetention
	if !o.HasUnread {
		protection, override = o.Initial, false
	}
	// Each operation removes items at once, so the protection starts before the limits change and ends afterwards.
	switch op := replica.SetKeepUnreadOp(protection.Unread, override); {
	case protection.Unread:
		ops = slices.Insert(ops, 0, op)
	case protection.HasUnread:
		ops = append(ops, op)
	}
	return replica.NewCommand(0, ops...)
}

// Kind describes a kind of collection.
type Kind struct {
	// Name is part of the group's id and signature, and must not change.
	Name string
	Rows replica.Kind
	// Indexed reports whether reads by key use an index.
	Indexed bool

	// Keyed, Prioritized and Valued report whether an element has a key, a priority and a value.
	Keyed, Prioritized, Valued bool
}

var (
	KindMap   = Kind{Name: "map", Rows: replica.KindTable, Indexed: true, Keyed: true, Valued: true}
	KindSet   = Kind{Name: "set", Rows: replica.KindTable, Indexed: true, Keyed: true}
	KindCell  = Kind{Name: "cell", Rows: replica.KindTable, Indexed: true, Valued: true}
	KindOnce  = Kind{Name: "once", Rows: replica.KindTable, Indexed: true, Valued: true}
	KindLock  = Kind{Name: "lock", Rows: replica.KindTable, Indexed: true, Valued: true}
	KindVec   = Kind{Name: "vec", Rows: replica.KindList, Valued: true}
	KindQueue = Kind{Name: "queue", Rows: replica.KindQueue, Keyed: true, Prioritized: true, Valued: true}

	KindKeyedLock = Kind{Name: "keyedlock", Rows: replica.KindKeyedLock, Keyed: true, Valued: true}
	KindLog       = Kind{Name: "log", Rows: replica.KindLog, Valued: true}
)

// MergesValues reports whether a write preserves the unknown fields of the value that it replaces.
func (k Kind) MergesValues() bool { return k != KindLog && !k.IsLock() }

// IsLock reports whether k is a lock or a keyed lock.
func (k Kind) IsLock() bool { return k == KindLock || k == KindKeyedLock }

// Signature returns the signature of the state machine.
func (k Kind) Signature() id.ID {
	return id.ID{}.Derive([]byte("mosaik collection v1"), []byte(k.Name))
}
