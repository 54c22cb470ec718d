// Package member implements the backends of a node that holds a replica: the member, the proxy that serves clients, and the
// transaction. It also has the state machine, the cache of decoded values, background maintenance, status and metrics.
//
// It is the only package that accesses the state of a replica. Other packages see it through the interfaces that [Open] returns.
//
// Most of its tests are in package collections, and those of crashed waiters are in e2e/scenarios/overloadtest.
package member

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
	"github.com/mosaik-go/mosaik/internal/node"
)

// member is the backend of a handle whose node holds a replica.
type member struct {
	replicaView
	service *nodeService
	// offers distributes the ready jobs of a queue among the clients of a proxy.
	offers      *claiming.Offers
	earlyClaims earlyClaims
	// handoffs is nil except in a proxy.
	handoffs *handoffs
	// lengthConfirmed is set once a strong read has confirmed the length of a list; see preserveOverfull.
	lengthConfirmed atomic.Bool
	// declaresTypes is set once a writer that has types is fully open.
	declaresTypes atomic.Bool
	// resultWarningMinute is the Unix time of the last warning about dropped results, in minutes.
	resultWarningMinute atomic.Uint32
	// losses is not enabled in a proxy, whose clients have their own.
	losses engine.LossDetector

	closeOnce chans.Once
}

// Open joins the group of a collection and starts the handle's background work. It does not wait for other nodes.
func Open(net *mosaik.Network, k engine.Kind, o *engine.Config, reader bool, pair, priorityPair coding.Pair) (Opened, error) {
	own := &instance{secret: o.Secret, tickets: o.Tickets, convertSem: make(chan struct{}, 1)}
	coll, err := engine.New(net, k, o, pair, priorityPair, &own.Local)
	if err != nil {
		return nil, err
	}
	t, logger := coll.Types, coll.Local.NewLogger()
	c := &member{Collection: coll, instance: own, pendingQuota: new(atomic.Pointer[int64])}
	c.closing, c.startClosing = context.WithCancel(context.Background())
	c.closingSkipsReplay = context.WithValue(c.closing, grouphealth.SkipReplay{}, true)
	c.SetBackend(c)
	c.state = c
	c.Reader = reader
	c.losses.Enabled = true
	group := []groups.Option{groups.WithName(k.Name + " " + c.Name), groups.WithCodec(replica.Codec())}
	votes := !reader && (t.Current.Load() != nil || o.Votes)
	if !votes {
		group = append(group, groups.WithPreference(groups.Observer))
	}
	own.observer.Store(!votes)
	own.neverVotes = votes && groups.PreferenceOf(o.Groups...) == groups.Observer
	if hasLeases := k.IsLock() || k == engine.KindMap; hasLeases {
		own.spansHosts = node.Of(net).SpansHosts
		if node.Of(net).Agent.UsesRegistry() {
			own.recorder = new(leaseRecorder)
		}
	}
	own.memory.log, own.memory.budget = logger, node.Of(net).Memory
	own.skippedJobs.Logger = t.Skipped.Logger
	if k == engine.KindLog {
		c.group, err = joinLog(net, o.Key, own, append(group, o.Groups...))
	} else {
		c.group, err = groups.Join(net, o.Key, func() *stateMachine { return newStateMachine(k, own) }, append(group, o.Groups...)...)
	}
	if err != nil {
		return nil, c.Local.OpenError(err)
	}

	c.inspect(func(m *stateMachine) {
		c.instance, coll.Local = m.instance, &m.instance.Local // all handles share the instance of the first handle
		t.AdoptSchema(m.data.Schema())
		if c.indexed, err = c.instance.addHandle(c, t, o.Lease, node.Of(net).Memory); err == nil {
			c.SetTypes(c.indexed.Types)
			c.Types.AdoptSchema(m.data.Schema())
		}
	})
	if err == nil {
		c.service, err = serviceOf(net)
	}
	if err != nil {
		_ = c.group.Close()
		return nil, c.Local.OpenError(err)
	}
	c.service.register(c.instance, c.group.ID())
	c.instance.recorder.start(node.Of(net).Agent.Leases(c.group.ID())) // after register, which waits for a closing handle to stop it
	c.Hooks, c.IsReplica = &c.service.ShutdownHooks, true
	if p := groups.PreferenceOf(o.Groups...); votes && p != groups.Observer && c.instance.observer.CompareAndSwap(true, false) {
		_ = c.group.SetPreference(p) // fails only if the group has stopped, which later calls report
	}
	c.Lifetime.Start(context.Background())
	if o.Quota != nil && !reader && !k.IsLock() && k != engine.KindLog {
		c.pendingQuota.Store(o.Quota)
		c.Lifetime.Go(func() { c.storeQuota(*o.Quota) })
	}
	c.Lifetime.Go(func() {
		err := c.group.When().Online(c.Lifetime.Context)
		if err == nil {
			err = c.ConfirmSchema(c.Lifetime.Context)
		}
		if errors.Is(err, fault.ErrTypeMismatch) {
			logger.Warn("this program cannot use the collection", "err", err)
			_ = c.Declare(c.Lifetime.Context) // makes the other nodes log the mismatch
		} else if !reader && (t.Current.Load() != nil || o.Votes) {
			c.startMaintenance(logger)
		}
	})
	c.declaresTypes.Store(!reader && c.Types.Current.Load() != nil)
	c.startServing()
	return c, nil
}

// Close implements engine.Backend.
func (c *member) Close() error {
	c.closeOnce.Do(func() {
		c.startClosing()
		c.Lifetime.RunClosers()
		c.stopServing()
		c.StopTasks()
		c.instance.parked.remove(c)
		unused, last := c.instance.removeHandle(c, c.indexed)
		if unused && !last {
			c.inspect(func(m *stateMachine) {
				m.dropIndex(func(x *index) bool { return x.types == c.Types })
			})
		}
		if last {
			c.instance.skippedJobs.Flush()
			c.service.unregister(c.instance, c.group.ID())
		}
	})
	return c.group.Close()
}

// closingReadTimeout limits a read of a closing handle. A member that has released its state may never get a snapshot.
const closingReadTimeout = 2 * time.Second

// The following methods implement engine.Backend.

func (c *member) read(f func(*stateMachine)) {
	_ = c.awaitFirstSync(context.Background()) // the query fails as well
	c.queryOrClose(c.closing, f)
}

func (c *member) inspect(f func(*stateMachine)) { c.queryOrClose(c.closingSkipsReplay, f) }

// queryOrClose runs a weak query with a context that is done once the handle starts to close.
func (c *member) queryOrClose(closing context.Context, f func(*stateMachine)) {
	err := c.runQuery(closing, queryFunc(f), groups.Weak)
	if err != nil && closing.Err() != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(closing), closingReadTimeout)
		defer cancel()
		_ = c.runQuery(ctx, queryFunc(f), groups.Weak)
	}
}

func (c *member) Perform(ctx context.Context, x exchange.Exchange, mode exchange.CallMode) error {
	if mode == exchange.CallStale {
		if err := c.awaitFirstSync(ctx); err != nil {
			return err
		}
	}
	return serveExchange(ctx, c, x, nil)
}

// PrepareUndeclared implements engine.Backend. A JSON handle without types waits for the types of another writer on this node,
// whose declaration in the background may not have finished.
func (c *member) PrepareUndeclared(ctx context.Context) error {
	if c.Types.Current.Load() != nil {
		return nil
	}
	for _, other := range c.instance.handles() {
		if !other.declaresTypes.Load() || c.closing.Err() != nil {
			continue
		}
		err := other.EnsureDeclared(ctx)
		c.Types.AdoptSchema(new(c.Schema()))
		if c.Types.Current.Load() != nil {
			return nil
		}
		if err != nil && !errors.Is(err, groups.ErrClosed) {
			return err
		}
	}
	if c.closing.Err() != nil {
		return fault.NotApplied(groups.ErrClosed)
	}
	return nil
}

func (c *member) Declare(ctx context.Context) error {
	if !c.group.Status().Online { // the declaration depends on the types that the replica has not received yet
		if err := c.Strong(ctx); err != nil {
			return fault.AsNotApplied(err)
		}
	}
	return c.SendDeclare(ctx, func(context.Context) error { return nil }) // the local replica has applied the command
}

func (*member) Abort(error) {}

// Execute implements engine.Backend. It detects writes that a restore has lost. A command that is waiting when the member enters
// the restored history is applied there unless checkInput rejects it, and the next command reports the loss.
func (c *member) Execute(ctx context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	covered := c.losses.Covers(c.Kind, &cmd)
	if covered {
		if err := c.losses.Check(c.instance.currentRestorePoint()); err != nil {
			return new(exchange.Reply), 0, fmt.Errorf("collections: %s %q: %w", c.Kind.Name, c.Name, err)
		}
	}
	cmd.TranslateFailed()
	res, err := c.propose(ctx, &proposal{kind: callerWrite, command: cmd})
	if err != nil {
		return new(exchange.Reply), 0, err
	}
	if covered && res.Value.Problem == replica.None {
		c.losses.Acknowledge(c.instance.currentRestorePoint(), res.Index)
	}
	return res.Value, res.Index, nil
}

// noWait is a context that is done.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// checkInput rejects the write of a handler that would cross a restore. The group sends a waiting command to whichever history
// the member joins next, so such a write waits for a leader here instead.
func (c *member) checkInput(ctx context.Context, o *replica.Identity) error {
	if o == nil || (o.Item == nil && o.Batch == nil && o.Step == nil) {
		return nil
	}
	if c.group.When().Online(noWait) != nil {
		before := c.instance.currentRestorePoint()
		if err := c.runQuery(ctx, queryFunc(func(*stateMachine) {}), groups.Strong); err != nil {
			return fault.AsNotApplied(err)
		}
		if o.Input == nil && c.instance.currentRestorePoint() != before { // the remote client checks the input, and retries
			return fmt.Errorf("collections: %w: the collection was restored during the write", groups.ErrOffline)
		}
	}
	return c.losses.CheckInput(ctx, c.instance.currentRestorePoint(), o)
}

// ExecuteMany implements engine.Backend.
func (c *member) ExecuteMany(ctx context.Context, cmds ...replica.Command) ([]*exchange.Reply, error) {
	res, err := c.propose(ctx, &proposal{kind: controlBatch, batch: cmds})
	return res.Values, err
}

// ApplyOption stores the value of an option, unless its setting was changed at run time. It implements eventlog.Role.
func (c *member) ApplyOption(ctx context.Context, o replica.Option) error {
	var cmd replica.Command
	var applies bool
	var stored int64
	err := c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		cmd, applies = m.data.OptionCommand(o)
		stored = m.data.Setting(o.Setting)
	}), groups.Strong)
	if err == nil && applies {
		err = c.StoreOption(ctx, cmd)
	}
	if err == nil && !applies && stored != o.Value {
		c.Local.NewLogger().Info("a setting that was changed at run time takes precedence over this node's option; "+
			`change it with SetRetention, or see "mosaik log retention --help" and "mosaik collection configure --help"`,
			"option", o.Setting, "value", o.Setting.Display(o.Value), "stored", o.Setting.Display(stored))
	}
	return err
}

// proxy is the backend that executes the requests of all clients with the same types. It borrows the group and the lifetime of
// a member. It knows only the digest of the types, so it cannot encode, decode or declare anything.
type proxy struct{ member }

func newProxy(owner *member, digest uint64) *proxy {
	p := &proxy{member{replicaView: owner.replicaView, service: owner.service, offers: claiming.NewOffers(), handoffs: newHandoffs()}}
	p.Collection = engine.NewProxy(owner.Collection, p, digest)
	return p
}

// errTypesUnknown is returned by a proxy where another handle would declare its types.
var errTypesUnknown = fmt.Errorf("%w: the client must declare its types", groups.ErrNotApplied)

// Declare implements engine.Backend. The client declares its types before it repeats the command.
func (p *proxy) Declare(context.Context) error {
	p.Declared.Store(true)
	return errTypesUnknown
}

// PrepareUndeclared implements engine.Backend. It fails, because the schema has turned out to lack the types.
func (p *proxy) PrepareUndeclared(ctx context.Context) error { return p.Declare(ctx) }

// RolledBack implements rollback.Handler. Cursors need no change, because their leases are valid in only one history.
func (m *stateMachine) RolledBack(b rollback.Backup) {
	m.frozen = nil
	now, groupTime := time.Now(), int64(0)
	if !b.GroupTime.IsZero() {
		groupTime = b.GroupTime.UnixNano()
	}
	if !m.kind.IsLock() {
		m.data.RevokeClaims()
		m.data.RevokeEntries(groupTime, now.Sub(b.Taken), now.UnixNano())
		if b.KeepExpired && !b.GroupTime.IsZero() {
			m.data.KeepExpired(b.GroupTime.UnixNano(), time.Now().UnixNano())
		}
		return
	}
	m.data.RevokeLocks(groupTime, now.Sub(b.Taken), now.UnixNano())
}

// restorePointOf returns the restore point of a history with the given ancestors, nearest first.
func restorePointOf(history string, lineage []groups.Ancestor) remote.RestorePoint {
	for _, a := range lineage {
		switch a.How {
		case groups.MergedInto:
		case groups.BegunFrom:
			h := fnv.New64a()
			h.Write([]byte(history))
			return remote.RestorePoint{ID: h.Sum64() | 1, Version: uint64(a.Commands)}
		default:
			history = a.History
		}
	}
	return remote.RestorePoint{}
}

func (i *instance) currentRestorePoint() (p remote.RestorePoint) {
	if known := i.restorePoint.Load(); known != nil {
		p = *known
	}
	return p
}
