package collections

import (
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets"
)

// Errors of collections. The first three are those of package groups.
var (
	// ErrNotApplied reports that a write had no effect and never will have one.
	ErrNotApplied = groups.ErrNotApplied

	// ErrOutcomeUnknown reports that a write was sent and its result was not received. The write may have been
	// applied, or may still be, but at most once.
	ErrOutcomeUnknown = groups.ErrOutcomeUnknown

	// ErrClosed reports that the handle or the network is closed.
	ErrClosed = groups.ErrClosed

	// ErrTypeMismatch reports that a collection has other types of keys or values than the program. The error
	// names both. A struct with added or removed fields is not another type; see docs/types.md.
	ErrTypeMismatch = errors.New("collections: the collection has another type")
)

// Option configures a handle.
type Option func(*options) error

type options struct {
	name     string // as cleaned
	key      groups.Key
	secret   bool          // the key has one
	changes  bool          // and an option that changes it has set it
	bound    uint64        // capacity of a queue or a list; zero: not set
	lease    time.Duration // see LeaseTime
	quota    *int64        // see Quota; nil if the option is not given
	attempts uint64        // see MaxAttempts; zero: no limit
	votes    bool          // see Voter
	tickets  bool          // see RequireTicket
	groups   []groups.Option

	given          string // the name before it was cleaned
	twoSecrets     bool   // see WithChangingSecret
	secretOptional bool   // see WithSecretOptional
}

func collect(name string, opts []Option) (options, error) {
	o := options{name: input.Text(name), given: name, lease: leaseTime}
	o.key = groups.OpenKey("collection " + o.name).FormerlySpelled(groups.OpenKey("collection " + name))
	if o.name == "" {
		return o, errors.New("collections: the name is empty")
	}
	open := o.key
	for i, opt := range opts {
		if opt == nil {
			return o, fmt.Errorf("collections: option %d is nil", i)
		}
		if err := opt(&o); err != nil {
			return o, err
		}
	}
	err := o.acceptOpenKey(open)
	return o, err
}

// WithSecret opens the collection that belongs to a secret. Only nodes that know the secret can join it.
// Without this option, every node of the network can. Collections with the same name and different secrets
// are independent. To change the secret of an existing collection, see [WithChangingSecret] and [CreatedWith].
func WithSecret(secret string) Option {
	return func(o *options) error {
		if input.Setting(secret) == "" {
			return errors.New("collections: WithSecret: the secret is empty")
		}
		if o.changes {
			return errTwoSecrets
		}
		o.keepWith(groups.KeyFrom(secret))
		return nil
	}
}

// WithChangingSecret takes the place of [WithSecret] while a collection changes its secret from old to next: nodes
// that know either of the two can join. Restart the nodes one after the other with it, and then once more with
// [WithChangedSecret]. The collection keeps its content and works meanwhile.
//
// If old is not the secret that the collection was created with, also pass [CreatedWith]. Otherwise the handle refers to
// another collection. It does not create that collection while a peer or the store has one of the same kind and name,
// and Status reports why.
func WithChangingSecret(old, next string) Option {
	change := changeSecret("WithChangingSecret", old, next, groups.Key.Changing)
	return func(o *options) error {
		o.twoSecrets = true
		return change(o)
	}
}

// WithChangedSecret takes the place of [WithSecret] for a collection that has changed its secret from old to next.
// Only nodes that know next can join it. old must be the secret that the collection was created with, also after further
// changes, because the collection's identity is derived from it. With [CreatedWith], the option is equivalent to
// WithSecret(next).
func WithChangedSecret(old, next string) Option {
	return changeSecret("WithChangedSecret", old, next, groups.Key.Changed)
}

var errTwoSecrets = errors.New("collections: WithChangingSecret and WithChangedSecret take the place of WithSecret: give one of them")

func changeSecret(option, old, next string, change func(old, next groups.Key) groups.Key) Option {
	return func(o *options) error {
		if input.Setting(old) == "" || input.Setting(next) == "" {
			return fmt.Errorf("collections: %s: a secret is empty", option)
		}
		if o.secret {
			return errTwoSecrets
		}
		o.keepWith(change(groups.KeyFrom(old), groups.KeyFrom(next)))
		o.changes = true
		return nil
	}
}

// keepWith has only nodes join that know a key.
func (o *options) keepWith(k groups.Key) {
	o.secret = true
	key := k.Derive(o.key.String())
	for _, before := range o.key.Former() {
		key = key.FormerlySpelled(k.Derive(before.String())) // the last one has the name as it was given
	}
	o.key = key
}

// RequireTicket makes this node accept only members with a ticket that the validator accepts. Several
// validators must all accept. All nodes must give the same validators in the same order; otherwise they open
// different collections. To change the validators of an existing collection, see [CreatedWith].
func RequireTicket(v tickets.Validator) Option {
	return func(o *options) error {
		o.tickets = true
		return WithGroup(groups.RequireTicket(v))(o)
	}
}

// WithStorage stores this node's copy on disk, see [groups.WithStorage]. The default is the store of the
// network.
func WithStorage(s logstore.Store) Option { return WithGroup(groups.WithStorage(s)) }

// ExpectMembers sets the expected number of writers. More than half of them must be present to create the
// collection, see [groups.ExpectMembers]. Set it wherever writes must not be lost: without it, two nodes that
// cannot reach each other may both create the collection, and the two are merged when they meet.
func ExpectMembers(n int) Option { return WithGroup(groups.ExpectMembers(n)) }

// Observer gives this node a copy of the collection without a vote. It reads and writes like any other writer, and never
// creates the collection. Use it for processes that come and go, such as workers: those that vote are needed for a
// majority. Nodes that keep the collection in memory have no vote anyway where others keep it on disk, but may create it
// while those are down. See docs/howto/servers-and-workers.md.
func Observer() Option { return WithGroup(groups.WithPreference(groups.Observer)) }

// Voter gives a handle of type [JSON] a vote and lets it create the collection, as handles with Go types do. Use it for a
// process that keeps collections for others and knows none of their types. It declares no types: the first program with
// Go types does. A handle with Go types votes without the option, and readers ignore it.
func Voter() Option {
	return func(o *options) error {
		o.votes = true
		return nil
	}
}

// WithGroup passes options to the group of the collection.
func WithGroup(opts ...groups.Option) Option {
	return func(o *options) error {
		o.groups = append(o.groups, opts...)
		return nil
	}
}

// Bounded limits a [PriorityQueue] or a [Vec] to n entries. The limit of the first writer applies; Status reports it if
// this node asked for another one. Other collections ignore the option.
//
// A push to a full queue evicts the latest entry of the lowest priority, which may be the new one; see
// [PriorityQueue.Push]. Jobs that are taken or have failed count towards the limit but are not evicted; see docs/jobs.md.
//
// A list keeps the latest elements: a full one loses its first element when one is added, or its last one when that is
// added at the front. A list that v0.2 has filled beyond the limit loses no elements while it is larger than the limit.
func Bounded(n int) Option {
	return func(o *options) error {
		if n < 1 {
			return fmt.Errorf("collections: Bounded: %d is less than 1", n)
		}
		o.bound = uint64(n)
		return nil
	}
}

// PutOption configures a write to a [Map] or a [Set].
type PutOption func(*putOptions)

type putOptions struct {
	given bool // there is an Expire
	ttl   time.Duration
}

// Expire removes the entry after the given time, counted by the group's clock from when the write is applied. Zero means
// never; a negative time, such as that until a deadline that has passed, means at once. The minimum is one millisecond.
//
// Reads do not show expired entries. All copies remove an entry at the same version, and report it as [Expired].
//
// Update, CompareAndSwap and Add change an entry, which keeps its expiry. Put, PutAll and [Set.Add] replace it: without
// this option it never expires.
func Expire(after time.Duration) PutOption {
	return func(o *putOptions) {
		o.given, o.ttl = true, after
		if after != 0 {
			o.ttl = max(after, time.Millisecond)
		}
	}
}

func putOptionsOf(opts []PutOption) (o putOptions) {
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

func ttlOf(opts []PutOption) int64 {
	if len(opts) == 0 {
		return 0
	}
	return int64(putOptionsOf(opts).ttl)
}
