package engine

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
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
	JSONValues  bool             // see JSONValues
	Votes       bool             // see Voter
	Tickets     bool             // see RequireTicket
	Passive     bool             // see bridge.Collections.Passive
	Gateway     bool             // see bridge.Collections.Gateway
	Retention   RetentionOptions // see KeepBytes
	Groups      []groups.Option
	RawName     string // name before normalization
}

// RetentionOptions holds the settings that options have requested.
type RetentionOptions struct {
	Bytes                       int64
	Age                         time.Duration
	Unread                      bool
	HasBytes, HasAge, HasUnread bool
	OnlyUnset                   bool // see bridge.Collections.OnlyUnset
}

// Options returns the requested settings in the order in which they must be stored. Each setting removes items at once, so the
// protection of unread items starts before the limits change, and ends afterwards.
func (o RetentionOptions) Options() (all []replica.Option) {
	if o.Unread {
		all = append(all, replica.Option{Setting: replica.SettingKeepUnread, Value: 1})
	}
	if o.HasBytes {
		all = append(all, replica.Option{Setting: replica.SettingKeepBytes, Value: o.Bytes})
	}
	if o.HasAge {
		all = append(all, replica.Option{Setting: replica.SettingKeepFor, Value: int64(o.Age)})
	}
	if o.HasUnread && !o.Unread {
		all = append(all, replica.Option{Setting: replica.SettingKeepUnread})
	}
	return all
}

// Command returns the command that changes the settings at run time.
func (o RetentionOptions) Command() replica.Command {
	var ops []replica.Op
	for _, x := range o.Options() {
		ops = append(ops, x.Op(!o.OnlyUnset))
	}
	return replica.NewCommand(0, ops...)
}

// StoreOption executes a command that stores a replica.Option. If the collection has no room for the option's source, the setting
// is stored without it, and then counts as changed at run time.
func (c *Collection) StoreOption(ctx context.Context, cmd replica.Command) error {
	results, err := c.Backend.ExecuteMany(c.Spans().WithSpanName(ctx, &cmd), cmd)
	if err == nil {
		err = fault.DeduplicationError(&results[0].Result)
	}
	if errors.Is(err, fault.ErrTooManySources) {
		cmd.Identity = nil
		_, err = c.Backend.ExecuteMany(ctx, cmd)
	}
	return err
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
