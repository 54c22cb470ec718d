package groups

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Predecessor returns the final state of the group with the same key and an earlier state machine, which has a
// different Signature. It lets you deploy a new state machine with an ordinary rolling restart:
//
//	groups.StartFrom(groups.Predecessor(newLedgerV1))
//
// The new state machine's Restore must be able to read the snapshots of the earlier one.
//
// A node with the new program is a member of both groups. Once more than half of [ExpectMembers] run the new program
// and are connected, the earlier group stops accepting commands, and the new group starts from its state. That state
// has every command that the earlier group acknowledged. From then on, calls on nodes with the earlier program fail
// with [ErrReplaced] and are not applied. Before then, the earlier program keeps serving calls, while calls to the new
// group wait and fail with [ErrOffline] after [Consensus.Patience]. Status().Ready is true on a node that is waiting
// for more nodes with the new program, so that the rollout can continue.
//
// The earlier group is joined with the options of the new group, except [BootstrapAlone], so a node that cannot reach
// the earlier group does not start without its state. opts override these options; for example, pass [WithCodec] if the
// earlier commands need their own codec.
//
// A command submitted with [Group.Feed] can be lost if the leader fails during the switch and the submitting member
// does not reach the next leader within two seconds.
//
// Once all nodes run the new program, remove the option and the earlier state machine. The stored data of the earlier
// group can then be deleted with [DeleteStored]. To roll back, give the earlier state machine a new Signature, and make
// the current state machine its Predecessor.
func Predecessor[M Machine[C, Q, R], C, Q, R any](newMachine func() M, opts ...Option) Source {
	group := func(key Key, o options, log *slog.Logger) (gid id.ID) {
		for _, opt := range opts {
			if opt != nil {
				_ = opt(&o) // Join reports the error
			}
		}
		if m := newMachine(); !isNil(m) {
			defer closeState(m, log)
			gid = o.groupID(key, m.Signature())
		}
		return gid
	}
	return Source{predecessorID: group, joinPredecessor: func(net *mosaik.Network, key Key, successorID id.ID, o options) (predecessorGroup, error) {
		o.codec, o.resolve, o.start, o.name, o.bootstrapAlone = nil, nil, nil, "", false
		inherit := func(to *options) error {
			*to = o
			return nil
		}
		g, err := Join(net, key, newMachine, append([]Option{inherit}, opts...)...)
		if err != nil {
			return nil, fmt.Errorf("groups: Predecessor: %w", err)
		}
		switch {
		case g.host.ID() == successorID:
			err = errors.New("groups: Predecessor: both state machines have the same Signature")
		case !g.snapshots:
			err = fmt.Errorf("groups: Predecessor: %w", ErrNotSnapshotter)
		}
		if err != nil {
			g.Close()
			return nil, err
		}
		return g, nil
	}}
}

// predecessorGroup is a handle to the earlier group, without its type parameters.
type predecessorGroup interface {
	fenceAndBackup(ctx context.Context) (io.ReadCloser, error)
	Close() error
}

// predecessor is this node's membership in the earlier group, from whose state the new group starts.
type predecessor struct {
	joinGroup func(*mosaik.Network, Key, id.ID, options) (predecessorGroup, error)
	joined    chan struct{} // closed once group is final; group may remain nil
	group     predecessorGroup
}

func newPredecessor(s *Source) *predecessor {
	return &predecessor{joinGroup: s.joinPredecessor, joined: make(chan struct{})}
}

// join joins the earlier group if needed is true, which means that this node has no data of the new group yet.
func (p *predecessor) join(needed bool, net *mosaik.Network, key Key, successorID id.ID, o *options) (err error) {
	defer close(p.joined)
	if needed {
		p.group, err = p.joinGroup(net, key, successorID, *o)
	}
	return err
}

func (p *predecessor) open(ctx context.Context) (io.ReadCloser, error) {
	if !chans.Wait(ctx, p.joined) {
		return nil, context.Cause(ctx)
	}
	if p.group == nil {
		return nil, errors.New("groups: the earlier group was not joined")
	}
	return p.group.fenceAndBackup(ctx)
}

// close closes the handle to the earlier group. It is called when the new group is closed.
func (p *predecessor) close() {
	<-p.joined
	if p.group != nil {
		p.group.Close() // Close logs any loss of data
	}
}

// fenceTimeout limits one attempt to fence the earlier group. After it, Status reports why the attempt failed, and the
// node retries.
const fenceTimeout = 10 * time.Second

// fenceAndBackup makes the group reject further commands and returns a backup of its final state. The backup id depends
// only on the state, so histories that start from it on different nodes have a common ancestor.
func (g *handle) fenceAndBackup(ctx context.Context) (io.ReadCloser, error) {
	fenceCtx, cancel := context.WithTimeout(ctx, fenceTimeout)
	err := g.host.Fence(fenceCtx)
	cancel()
	if s := g.host.State(); err != nil && ctx.Err() == nil && s.Err == nil {
		return nil, fmt.Errorf("the earlier group is offline: %s", g.host.OfflineReason(s))
	}
	if err != nil {
		return nil, fmt.Errorf("groups: fence the earlier group: %w", err)
	}
	const op = "groups: read the earlier group"
	view, index, err := g.currentView(ctx, op)
	if err != nil {
		return nil, err
	}
	history := g.host.State().HistoryID
	r, w := io.Pipe()
	out := &predecessorReader{PipeReader: r, now: g.Time}
	out.writing.Go(func() {
		name := g.host.ID().Derive(history[:], binary.BigEndian.AppendUint64(nil, uint64(index)))
		w.CloseWithError(writeBackup(ctx, g.host, g.network, g.schema, view, index, name, w))
	})
	return out, nil
}

// predecessorReader streams the backup of an earlier group, which a goroutine writes as it is read.
type predecessorReader struct {
	*io.PipeReader
	writing sync.WaitGroup
	now     func() time.Time // returns the earlier group's time
}

func (r *predecessorReader) Close() error {
	err := r.PipeReader.Close()
	r.writing.Wait()
	return err
}
