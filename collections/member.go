package collections

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// member is the backend of a handle whose node holds a replica.
type member struct {
	replicaView
	service *nodeService
	// offers distributes the ready jobs of a queue among the clients of a proxy.
	offers *claiming.Offers
	// lengthConfirmed is set once a strong read has confirmed the length of a list; see preserveOverfull.
	lengthConfirmed atomic.Bool
	// losses is not enabled in a proxy, whose clients have their own.
	losses lossDetector
}

// openMember joins the group of a collection and starts the handle's background work. It does not wait for other nodes.
func openMember(net *mosaik.Network, k kind, o *options, reader bool, pair, priorityPair typePair) (*member, error) {
	coll, err := newCollection(net, k, o, pair, priorityPair)
	if err != nil {
		return nil, err
	}
	c := &member{replicaView: replicaView{collection: coll, pendingQuota: new(atomic.Pointer[int64])}}
	c.backend, c.reader, c.losses.enabled = c, reader, true
	t, own, logger := c.types, c.instance, c.newLogger()
	group := []groups.Option{groups.WithName(k.name + " " + c.name), groups.WithCodec(replica.Codec())}
	votes := !reader && (t.current.Load() != nil || o.votes)
	if !votes {
		group = append(group, groups.WithPreference(groups.Observer))
	}
	own.observer.Store(!votes)
	own.memory.log = logger
	if k == kindLog {
		c.group, err = joinLog(net, o.key, own, append(group, o.groups...))
	} else {
		c.group, err = groups.Join(net, o.key, func() *stateMachine { return newStateMachine(k, own) }, append(group, o.groups...)...)
	}
	if err != nil {
		return nil, c.openError(err)
	}
	input.WarnIfNormalized(node.Of(net).Logger, k.name, o.rawName, c.name)
	o.warnIgnored(logger, k, replicaRole(reader))
	c.inspect(func(m *stateMachine) {
		c.instance = m.instance // all handles share the instance of the first handle
		t.adoptSchema(m.data.Schema())
		if c.types, err = c.instance.addHandle(c, t); err == nil {
			c.types.adoptSchema(m.data.Schema())
		}
	})
	if err == nil {
		c.service, err = serviceOf(net)
	}
	if err != nil {
		_ = c.group.Close()
		return nil, c.openError(err)
	}
	c.service.register(c.instance, c.group.ID())
	c.hooks, c.renewals = &c.service.shutdownHooks, &c.service.clients.renewals
	if p := groups.PreferenceOf(o.groups...); votes && p != groups.Observer && c.instance.observer.CompareAndSwap(true, false) {
		_ = c.group.SetPreference(p) // fails only if the group has stopped, which later calls report
	}
	c.startLifetime(context.Background())
	if o.quota != nil && !reader && !k.isLock() && k != kindLog {
		c.pendingQuota.Store(o.quota)
		c.tasks.Go(func() { c.storeQuota(*o.quota, logger) })
	}
	c.tasks.Go(func() {
		err := c.when().Online(c.lifetime)
		if err == nil && len(o.key.Former()) > 0 {
			warnLegacyName(net, c.group.ID(), k.name+" "+c.name, logger)
		}
		if errors.Is(err, ErrTypeMismatch) {
			logger.Warn("this program cannot use the collection", "err", err)
			_ = c.declare(c.lifetime) // makes the other nodes log the mismatch
		} else if !reader && (t.current.Load() != nil || o.votes) {
			c.startMaintenance(logger)
		}
	})
	c.startServing()
	return c, nil
}

// close implements backend.
func (c *member) close() error {
	c.runClosers()
	c.stopServing()
	first := c.stopTasks()
	if first {
		c.instance.parked.remove(c)
		unused, last := c.instance.removeHandle(c, c.types)
		if unused && !last {
			c.inspect(func(m *stateMachine) {
				m.dropIndex(func(x *index) bool { return x.types == c.types })
			})
		}
		if last {
			c.service.unregister(c.instance, c.group.ID())
		}
	}
	return c.group.Close()
}

// The following methods implement backend.

func (c *member) inspect(f func(*stateMachine)) {
	_ = c.runQuery(context.Background(), queryFunc(f), groups.Weak)
}

func (c *member) perform(ctx context.Context, x exchange, _ callMode) error {
	return x.serve(ctx, c, nil)
}

func (c *member) declare(ctx context.Context) error {
	return c.sendDeclare(ctx, func(context.Context) error { return nil }) // the local replica has applied the command
}

func (*member) writeID(ctx context.Context) (*writeID, error) { return writeIDOf(ctx) }

func (*member) abort(error) {}

func (c *member) apply(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	return c.applyInGroup(ctx, cmd, c.executeChecked)
}

// execute checks a command against the members' releases and the quota, and proposes it. It downgrades the command if some
// member does not support it.
func (c *member) execute(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	if err := c.checkSupported(ctx, &cmd); err != nil {
		return new(result), 0, err
	}
	if err := c.preserveOverfull(ctx, &cmd); err != nil {
		return new(result), 0, err
	}
	reserved, err := c.checkQuota(ctx, &cmd)
	if errors.Is(err, ErrQuotaExceeded) {
		return c.recordedOr(ctx, cmd.Identity, err)
	}
	if err != nil {
		return new(result), 0, err
	}
	defer c.instance.usage.release(reserved)
	ctx = c.withSpanName(ctx, &cmd)
	if c.kind.prioritized {
		c.noteOwnReplacement(ctx, &cmd)
		c.attachTrace(ctx, &cmd)
	}
	for {
		cmd.Type = c.types.currentDigest(cmd.Type)
		newer := cmd.V3 || cmd.Turn != 0
		if newer && !c.group.Supports(replica.Command{V3: true}) {
			if older, ok := cmd.Downgrade(); ok {
				cmd = older
			}
		}
		res, err := c.group.Execute(ctx, cmd)
		if newer && errors.Is(err, groups.ErrUnsupportedByMember) {
			if older, ok := cmd.Downgrade(); ok {
				cmd = older
				continue
			}
		}
		if errors.Is(err, ErrDiskFull) {
			return c.recordedOr(ctx, cmd.Identity, err)
		}
		if err == nil {
			err = deduplicationError(&res.Value.Result)
		}
		if err != nil {
			return new(result), 0, err
		}
		if res.Value.Replayed {
			res.Index = Version(res.Value.FirstVersion)
		}
		switch w := res.Value; w.Problem {
		case replica.UnknownTypes:
			if c.kind.isLock() && cmd.Type != c.types.digest() { // a detached lease cannot exist without its type
				return w, res.Index, nil
			}
		case replica.Undecodable:
			return new(result), 0, notApplied(errUndecodable)
		case replica.LogFull: // a client of an earlier release can show an error, but does not know the problem
			return new(result), 0, logFullError(c.name, w)
		default:
			return w, res.Index, nil
		}
		if err := c.backend.declare(ctx); err != nil { // the group switched to a history that lacks the types
			return new(result), 0, err
		}
	}
}
