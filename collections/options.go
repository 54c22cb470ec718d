package collections

import (
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets"
)

// Errors returned by collections. The first three are the errors of package groups.
var (
	// ErrNotApplied reports that a write had no effect and will never be applied.
	ErrNotApplied = groups.ErrNotApplied

	// ErrOutcomeUnknown reports that a write was sent and its result was not received. The write may have been
	// applied, or may still be, but at most once.
	ErrOutcomeUnknown = groups.ErrOutcomeUnknown

	// ErrClosed reports that the handle or the network is closed.
	ErrClosed = groups.ErrClosed

	// ErrTypeMismatch reports that the handle's key or value type is incompatible with the collection. The error names
	// both types, or the fields. Adding or removing struct fields is compatible, but doing both at once is not; see docs/guide/types.md.
	// A write also fails with it if it would lose fields that the handle's type lacks, and a read if the type cannot hold an element.
	ErrTypeMismatch = fault.ErrTypeMismatch
)

// Option configures a handle. Opening fails for an option that does not apply to the handle's kind, such as [Quota] for
// a log, for Quota in a reader or a client, and for [WithStorage] in a client. The options of a definition, such as [DefineMap], are shared by all
// roles, so they are checked only against the kind.
type Option func(*options) error

type options struct {
	engine.Config
	rotatesSecret  bool           // key was set by WithChangingSecret or WithChangedSecret
	twoSecrets     bool           // see WithChangingSecret
	secretOptional bool           // see WithSecretOptional
	scopes         []*optionScope // of the given options that only some handles apply
	shared         bool           // see sharedByRoles
}

func parseOptions(name string, opts []Option) (options, error) {
	o := options{Name: input.Text(name), RawName: name, Lease: defaultLeaseTime}
	o.Key = groups.OpenKey("collection " + o.Name).FormerlyUnnormalized(groups.OpenKey("collection " + name))
	if o.Name == "" {
		return o, errors.New("collections: the name is empty")
	}
	open := o.Key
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

// WithSecret restricts the collection to nodes that know a secret. Without this option, every node of the network can
// join. Collections with the same name and different secrets are independent. To change the secret of an existing
// collection, see [WithChangingSecret] and [CreatedWith].
func WithSecret(secret string) Option {
	return func(o *options) error {
		if input.Setting(secret) == "" {
			return errors.New("collections: WithSecret: the secret is empty")
		}
		if o.rotatesSecret {
			return errTwoSecrets
		}
		o.requireKey(groups.KeyFrom(secret))
		return nil
	}
}

// WithChangingSecret replaces [WithSecret] while the secret is rotated from old to next. Nodes that know either secret
// can join. Do a rolling restart with this option, and then a second one with [CreatedWith] and WithSecret(next). The
// collection keeps its content and stays available.
//
// If old is not the secret that the collection was created with, also pass [CreatedWith]. Otherwise the handle refers
// to a different collection. The node does not bootstrap that collection while a peer or the store has a collection of
// the same kind and name, and Status reports the reason.
func WithChangingSecret(old, next string) Option {
	change := changeSecret("WithChangingSecret", old, next, groups.Key.Changing)
	return func(o *options) error {
		o.twoSecrets = true
		return change(o)
	}
}

// WithChangedSecret replaces [WithSecret] after the secret has been rotated from old to next. Only nodes that know next
// can join. old must be the secret that the collection was created with, even after further rotations, because the
// collection's id is derived from it.
//
// Prefer the equivalent pair CreatedWith(WithSecret(old)) and WithSecret(next), because [CreatedWith] also covers further
// rotations and changes of validators. Combined with CreatedWith, this option is equivalent to WithSecret(next).
func WithChangedSecret(old, next string) Option {
	return changeSecret("WithChangedSecret", old, next, groups.Key.Changed)
}

var errTwoSecrets = errors.New("collections: use only one of WithSecret, WithChangingSecret and WithChangedSecret")

func changeSecret(option, old, next string, change func(old, next groups.Key) groups.Key) Option {
	return func(o *options) error {
		if input.Setting(old) == "" || input.Setting(next) == "" {
			return fmt.Errorf("collections: %s: a secret is empty", option)
		}
		if o.Secret {
			return errTwoSecrets
		}
		o.requireKey(change(groups.KeyFrom(old), groups.KeyFrom(next)))
		o.rotatesSecret = true
		return nil
	}
}

// requireKey restricts the collection to nodes that know k.
func (o *options) requireKey(k groups.Key) {
	o.Secret = true
	key := k.Derive(o.Key.String())
	for _, before := range o.Key.Former() {
		key = key.FormerlyUnnormalized(k.Derive(before.String())) // the last key uses the name before normalization
	}
	o.Key = key
}

// RequireTicket makes this node accept only members whose ticket the validator accepts. If the option is given several
// times, all validators must accept. All nodes must pass the same validators in the same order; otherwise they open
// different collections. To change the validators of an existing collection, see [CreatedWith].
func RequireTicket(v tickets.Validator) Option {
	return func(o *options) error {
		o.Tickets = true
		return WithGroup(groups.RequireTicket(v))(o)
	}
}

// WithStorage stores the local replica on disk; see [groups.WithStorage]. The default is the store of the network.
func WithStorage(s logstore.Store) Option {
	return scopeWithStorage.of(WithGroup(groups.WithStorage(s)))
}

// ExpectMembers sets the expected number of writers. More than half of them must be present to bootstrap the
// collection. The default is the node's number; see [mosaik.WithMembers]. Without either, the first writer on one host bootstraps
// the collection, and writers on several hosts need the complete list of peers; see [groups.ExpectMembers].
func ExpectMembers(n int) Option { return WithGroup(groups.ExpectMembers(n)) }

// Observer gives this node a replica without a vote. The node reads and writes like any other writer, but never
// bootstraps the collection. Use it for a process that needs local reads or transactions, but must not count toward the
// quorum. Other short-lived processes, such as workers, should use a client; see docs/guide/clients.md.
//
// A node that keeps the collection in memory has no vote anyway if other nodes keep it on disk, but without this option it
// may bootstrap the collection while those nodes are down.
func Observer() Option { return WithGroup(groups.WithPreference(groups.Observer)) }

// Voter lets a [JSON] handle vote and bootstrap the collection, as handles with Go types do by default. Use it for a
// process that stores collections for other programs without knowing their types. Such a handle declares no types; the
// first writer with Go types does. Readers and clients ignore the option.
func Voter() Option {
	return func(o *options) error {
		o.Votes = true
		return nil
	}
}

// WithEarlyCommit lets a write on one of two or three voters return after one round trip instead of two, and lets the watches of
// that voter report other writes sooner. Pass it to all replica handles. Clients and their workers benefit through their member,
// and ignore the option. It is not stored, so a rolling restart can add or remove it.
//
// A write is still stored on a quorum before it returns, but a local or stale read on the leader can then miss it, as on any other
// replica. Strong reads stay linearizable, and wait for the writes in flight. See [groups.WithEarlyCommit].
func WithEarlyCommit() Option { return WithGroup(groups.WithEarlyCommit()) }

// ShareValues lets the reads of a handle return values that share their slices, maps and pointers with other readers.
// [MapReader.Get], [CellReader.Load] and the reads of a [Once] then use a cache instead of decoding a copy for each call.
// The caller must not modify these values. Handles without the option are not affected, even on the same node.
//
// Values that consist only of numbers, booleans, strings, [time.Time] and the types of [net/netip] are cached without the
// option. Iterators, watches, updates, transactions and clients always decode a copy.
func ShareValues() Option {
	return scopeShareValues.of(func(o *options) error {
		o.ShareValues = true
		return nil
	})
}

// JSONValues makes a handle create its collection with JSON values, which it converts as encoding/json does. Programs in other
// languages then see addresses, decimals and UUIDs in their text forms, and can store members that the Go type lacks.
//
// If the collection already has JSON values, a handle needs the option only for a type that package codec rejects, such as one with
// an interface. If the collection has other values, the calls of the handle fail with [ErrTypeMismatch]. The option has no effect on
// keys, or on the value type [JSON].
func JSONValues() Option {
	return scopeJSONValues.of(func(o *options) error {
		o.JSONValues = true
		return nil
	})
}

// WithGroup passes options to the group of the collection.
func WithGroup(opts ...groups.Option) Option {
	return func(o *options) error {
		o.Groups = append(o.Groups, opts...)
		return nil
	}
}

// Bounded limits a [PriorityQueue] or a [Vec] to n entries. The first writer's limit applies, and Status reports if
// this handle requested a different limit.
//
// On a full queue, [PriorityQueue.Enqueue] fails, and [PriorityQueue.Push] evicts the newest waiting entry of the lowest priority.
// Dead letters count separately: the queue rejects new jobs while it has more than n of them; see [JobPolicy].MaxFailed.
//
// Adding an element to a full list evicts the first element, or the last element if the new element is added at the
// front.
func Bounded(n int) Option {
	return scopeBounded.of(func(o *options) error {
		if n < 1 {
			return fmt.Errorf("collections: Bounded: %d is less than 1", n)
		}
		o.Capacity = uint64(n)
		return nil
	})
}

// PutOption configures a write to a [Map] or a [Set].
type PutOption func(*putOptions)

type putOptions struct {
	hasTTL bool // TTL was given
	ttl    time.Duration
}

// TTL sets the time to live of the entry, measured on the group's clock from the time the write is applied. Zero means
// that the entry never expires. Any other value below one millisecond is raised to one millisecond, so a negative
// value, such as the time until a past deadline, expires the entry almost immediately.
//
// Reads omit expired entries. All replicas remove an entry at the same version and report it as [Expired].
//
// Update, CompareAndSwap and Add modify an entry and keep its expiry. Put, PutAll and [Set.Add] replace the entry,
// which then never expires unless this option is given.
func TTL(d time.Duration) PutOption {
	return func(o *putOptions) {
		o.hasTTL, o.ttl = true, d
		if d != 0 {
			o.ttl = max(d, time.Millisecond)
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

func keepUnread(keep bool) Option {
	return func(o *options) error {
		o.Retention.Unread, o.Retention.HasUnread = keep, true
		return nil
	}
}

// ErrQuotaExceeded reports that a write would grow a collection beyond its [Quota]. Such an error also matches
// [ErrNotApplied].
var ErrQuotaExceeded = fault.ErrQuotaExceeded

// Quota limits the total size of a collection's encoded keys, priorities and values, in bytes. A write that would grow
// the collection beyond the limit fails with [ErrQuotaExceeded]. Writes that do not grow it, such as deletes, are never
// rejected. By default there is no limit.
//
// The quota is stored in the collection and applies to all writers, including writers without the option. A writer
// applies the option when it opens, unless the quota was changed at run time, as with "mosaik collection configure".
// Quota(0) removes the limit. The option does not apply to readers, clients, locks and logs.
//
// Each node checks only its own writes, so concurrent writes on several nodes can exceed the limit by their size. The
// first quota is stored once every member is reachable. Until then it applies only to this handle,
// and the node logs a warning.
func Quota(bytes int64) Option {
	return scopeQuota.of(func(o *options) error {
		if bytes < 0 {
			return fmt.Errorf("collections: Quota: %d is negative", bytes)
		}
		o.Quota = &bytes
		return nil
	})
}

// CreatedWith names the [WithSecret] and [RequireTicket] options that the collection was created with, so that it keeps
// its content when its secret or validators change. Without arguments, it states that the collection was created with
// neither option. The handle's other options then determine only which nodes can join:
//
//	created := collections.CreatedWith(collections.WithSecret(first))
//	collections.NewMap[string, int](net, "prices", created, collections.WithChangingSecret(second, third)) // on all nodes, then
//	collections.NewMap[string, int](net, "prices", created, collections.WithSecret(third))
//
// The arguments stay the same after any number of changes, and they grant no access. Other options among them are
// ignored. All handles on one node must have the same current secret and validators; otherwise opening fails with
// [groups.ErrAccessMismatch]. See docs/operate/secret-rotation.md.
func CreatedWith(opts ...Option) Option {
	return func(o *options) error {
		first, err := parseOptions(o.RawName, opts)
		if err != nil {
			return fmt.Errorf("collections: CreatedWith: %w", err)
		}
		return WithGroup(groups.CreatedWith(first.Key, first.Groups...))(o)
	}
}

// WithSecretOptional also accepts nodes without a secret, so that a secret can be added to or removed from a running
// collection. The collection is open to all nodes of the network while any member has this option.
//
// To add a secret, do a rolling restart with CreatedWith(), [WithSecret] and this option, and then a second rolling
// restart without this option. Opening fails if no secret is given, or if [WithChangingSecret] is given.
func WithSecretOptional() Option {
	return func(o *options) error {
		o.secretOptional = true
		return nil
	}
}

// acceptOpenKey applies [WithSecretOptional]. open is the key that the collection has without a secret.
func (o *options) acceptOpenKey(open groups.Key) error {
	switch {
	case !o.secretOptional:
	case !o.Secret:
		return errors.New("collections: WithSecretOptional needs WithSecret")
	case o.twoSecrets:
		return errors.New("collections: WithSecretOptional cannot be combined with WithChangingSecret: finish that change first")
	default:
		o.Key = o.Key.Changing(open)
	}
	return nil
}
