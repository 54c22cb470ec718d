package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Local describes a collection on this node. All handles with a replica share one, and each client has its own. It is safe for
// concurrent use.
type Local struct {
	Kind Kind
	Name string
	Node *node.Node
	// Access identifies the group and decides which clients are accepted.
	Access groupaccess.Access
	// Describe returns the name of a peer.
	Describe func(id.PeerID) string
	// Token is the highest fencing token that this node has seen in any history of the collection.
	Token atomic.Uint64
	// Keys has the events of replica.Replica.Notify.
	Keys KeyWatchers
	// Writes counts the commands that this node has sent, by outcome.
	Writes [len(Outcomes)]metric.Number
	// HeldLocks counts the leases of a lock, and WaitingCalls counts the calls that wait for one.
	HeldLocks, WaitingCalls metric.Number
	// HasEnqueued is set once a handle on this node has called Enqueue, which shows that a queue holds jobs.
	HasEnqueued atomic.Bool
	// runningTurns has a key for each turn between BeginTurn and EndTurn.
	runningTurns sync.Map
}

// init sets the constant fields for a new handle. A replica handle uses it only if it is the node's first.
func (i *Local) init(net *mosaik.Network, k Kind, o *Config) error {
	if net == nil {
		return fmt.Errorf("collections: %s %q: the network is nil", k.Name, o.Name)
	}
	access, err := bridge.Groups.Access(o.Key, k.Signature(), o.Groups)
	if err != nil {
		return fmt.Errorf("collections: %s %q: %w", k.Name, o.Name, err)
	}
	i.Kind, i.Name, i.Access, i.Node, i.Describe = k, o.Name, access, node.Of(net), net.Discovery().Describe
	return nil
}

// NewLogger returns a logger that names the collection.
func (i *Local) NewLogger() *slog.Logger {
	return i.Node.Logger.With("collection", i.Name, "kind", i.Kind.Name)
}

// OpenError adds the kind and the name to an error that prevents a handle from opening.
func (i *Local) OpenError(err error) error {
	return fmt.Errorf("collections: %s %q: %w", i.Kind.Name, i.Name, err)
}

// isSame reports whether two states belong to the same collection on the same node.
func (i *Local) isSame(other *Local) bool {
	return i.Node == other.Node && i.Access.Group == other.Access.Group
}

// NodeName returns the name with which this node holds locks, jobs and cursors.
func (i *Local) NodeName() string { return i.Describe(i.Node.ID()) }

// ObserveToken raises the highest known fencing token to token.
func (i *Local) ObserveToken(token uint64) {
	for known := i.Token.Load(); token > known && !i.Token.CompareAndSwap(known, token); known = i.Token.Load() {
	}
}

// KeyWatchers wakes the goroutines that wait for an event on one key of a collection; see replica.Replica.Notify. A
// snapshot that replaces the state machine causes no events, so watchers must also poll. It is safe for concurrent use.
type KeyWatchers struct {
	mu    sync.Mutex
	byKey map[string]map[*func()]struct{}
}

// Watch returns a channel that receives a value after each event on key. Events that occur while a value is pending are
// coalesced. The caller must call stop.
func (w *KeyWatchers) Watch(key string) (events <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	return ch, w.subscribe(key, func() {
		select {
		case ch <- struct{}{}:
		default:
		}
	})
}

// UntilEvent returns a context that is canceled by the next event on key. The caller must call stop.
func (w *KeyWatchers) UntilEvent(ctx context.Context, key string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	unsubscribe := w.subscribe(key, cancel)
	return ctx, func() {
		unsubscribe()
		cancel()
	}
}

// subscribe calls f for each event on key until stop is called. f must not block.
func (w *KeyWatchers) subscribe(key string, f func()) (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey == nil {
		w.byKey = make(map[string]map[*func()]struct{})
	}
	if w.byKey[key] == nil {
		w.byKey[key] = make(map[*func()]struct{})
	}
	w.byKey[key][&f] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.byKey[key], &f)
		if len(w.byKey[key]) == 0 {
			delete(w.byKey, key)
		}
	}
}

// Notify reports an event on key. It does not block.
func (w *KeyWatchers) Notify(key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for f := range w.byKey[key] {
		(*f)()
	}
}

// Outcomes holds the values of the outcome label of writes_total.
var Outcomes = [...]string{"applied", "unmet", "failed", "unknown"}

const (
	outcomeApplied = iota
	outcomeUnmet   // a condition failed, or the write lost a conflict
	outcomeFailed  // the write had no effect
	outcomeUnknown
)

// RecordWrite counts a command that this node has sent.
func (i *Local) RecordWrite(w *exchange.Reply, err error) {
	outcome := outcomeApplied
	switch {
	case errors.Is(err, groups.ErrOutcomeUnknown):
		outcome = outcomeUnknown
	case err != nil:
		outcome = outcomeFailed
	case w.Conflicted():
		outcome = outcomeUnmet
	case w.Problem != 0:
		outcome = outcomeFailed
	}
	i.Writes[outcome].Inc()
}

// LossDetector compares the acknowledged writes of a handle with the backup from which the collection was restored. It is safe
// for concurrent use.
type LossDetector struct {
	Enabled bool // constant

	mu      sync.Mutex // guards the following fields
	restore uint64     // remote.RestorePoint.ID of the history that has acknowledged latest
	latest  uint64     // highest acknowledged version
	lost    bool       // a loss has not been reported yet
	// confirmed is the cache of CheckInput. It is nil unless the collection was restored.
	confirmed map[confirmation]bool
}

// Covers reports whether the detector applies to a command. The commands of leases, workers and cursors have their own errors, and
// their senders would not pass ErrWritesLost on to the program.
func (d *LossDetector) Covers(k Kind, cmd *replica.Command) bool {
	return d.Enabled && !k.IsLock() && slices.ContainsFunc(cmd.Do, func(op replica.Op) bool { return op.Act.WritesData() })
}

// Check returns ErrWritesLost if the history with a restore point lacks an acknowledged write, unless that has been reported.
func (d *LossDetector) Check(p remote.RestorePoint) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.enterLocked(p)
	if !d.lost {
		return nil
	}
	d.lost = false
	return fmt.Errorf("%w: %w", groups.ErrNotApplied, fault.ErrWritesLost)
}

// Acknowledge records a write in the history with a restore point.
func (d *LossDetector) Acknowledge(p remote.RestorePoint, version groups.Index) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.enterLocked(p)
	d.latest = max(d.latest, uint64(version))
}

// enterLocked records a loss if p belongs to a new restore.
func (d *LossDetector) enterLocked(p remote.RestorePoint) {
	if p.ID != 0 && p.ID != d.restore {
		d.restore, d.latest, d.lost = p.ID, min(d.latest, p.Version), d.lost || d.latest > p.Version
	}
}
