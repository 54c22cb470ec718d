package groups

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
)

// Predecessor is the state of the group that the same key had with an earlier machine, one with another Signature. With
//
//	groups.StartFrom(groups.Predecessor(newLedgerV1))
//
// a program with a new machine is rolled out like any other: restart one node after the other. The machine's Restore
// must read what the earlier one has written.
//
// A node with the new program is a member of both groups. As soon as those that can found the new one see each other,
// which is more than half of [ExpectMembers], the earlier group takes no more commands, and the new one begins with its
// state: everything that was acknowledged there, and nothing after. Nodes that still have the earlier program get
// [ErrReplaced] from then on, not applied. Until then calls to the new group wait, and fail with [ErrOffline] after
// their patience, while those of the earlier program are served.
//
// The earlier group has the settings of the new one but [FoundAlone], so a node that cannot reach it does not begin
// without its state. opts change the settings, such as [WithCodec] where its commands are of another type. A command
// that was only fed, see [Group.Feed], can be lost if a leader fails in that moment and the member that fed it does not
// reach the next one within two seconds. Once all nodes have the new program, remove the option and the earlier
// machine; what stores have of the earlier group can then be deleted, see [DeleteStored]. To go back to the earlier
// machine, give it a new Signature and the present one as its Predecessor.
//
// Status().Ready is true on a node that waits for others with the new program, so that a roll-out continues.
func Predecessor[M Machine[C, Q, R], C, Q, R any](newMachine func() M, opts ...Option) Source {
	group := func(key Key, o options) (earlier id.ID) {
		for _, opt := range opts {
			if opt != nil {
				_ = opt(&o) // follow reports it
			}
		}
		if m := newMachine(); !isNil(m) {
			earlier = o.groupID(key, m.Signature())
		}
		return earlier
	}
	return Source{group: group, follow: func(net *mosaik.Network, key Key, of id.ID, o options) (earlier, error) {
		o.codec, o.resolve, o.start, o.name, o.foundAlone = nil, nil, nil, "", false
		same := func(to *options) error {
			*to = o
			return nil
		}
		g, err := Join(net, key, newMachine, append([]Option{same}, opts...)...)
		if err != nil {
			return nil, fmt.Errorf("groups: Predecessor: %w", err)
		}
		switch {
		case g.host.ID() == of:
			err = errors.New("groups: Predecessor: the machine has the Signature of the present one")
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

// earlier is a group that another one takes over from.
type earlier interface {
	final(ctx context.Context) (io.ReadCloser, error)
	Close() error
}

// predecessor is the group that a new one is to begin with, while that is not here.
type predecessor struct {
	follow func(*mosaik.Network, Key, id.ID, options) (earlier, error)
	joined chan struct{} // closed when group is set, or will not be
	group  earlier
}

func newPredecessor(s *Source) *predecessor {
	return &predecessor{follow: s.follow, joined: make(chan struct{})}
}

// join makes this node a member of the earlier group, unless it has the new one already.
func (p *predecessor) join(needed bool, net *mosaik.Network, key Key, of id.ID, o *options) (err error) {
	defer close(p.joined)
	if needed {
		p.group, err = p.follow(net, key, of, *o)
	}
	return err
}

func (p *predecessor) open(ctx context.Context) (io.ReadCloser, error) {
	select {
	case <-p.joined:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if p.group == nil {
		return nil, errors.New("groups: the earlier group was not joined")
	}
	return p.group.final(ctx)
}

// close leaves the earlier group as the node leaves the new one.
func (p *predecessor) close() {
	<-p.joined
	if p.group != nil {
		p.group.Close() // what is lost with it, if anything, is in the log
	}
}

// fencePatience is how long a node waits for the end of the earlier group before its Status says why there is none. It
// keeps trying.
const fencePatience = 10 * time.Second

// final ends the group for commands and returns a backup of its state. Its id depends on the state alone, so that
// histories that begin with it on several nodes have a common past.
func (g *Group[C, Q, R]) final(ctx context.Context) (io.ReadCloser, error) {
	soon, cancel := context.WithTimeout(ctx, fencePatience)
	err := g.host.Fence(soon)
	cancel()
	if s := g.host.State(); err != nil && ctx.Err() == nil && s.Ended == nil {
		return nil, fmt.Errorf("the earlier group is offline: %s", g.host.Why(s))
	}
	if err != nil {
		return nil, fmt.Errorf("groups: end the earlier group: %w", err)
	}
	const op = "groups: read the earlier group"
	view, index, err := g.view(ctx, op)
	if err != nil {
		return nil, err
	}
	history := g.host.State().HistoryID
	r, w := io.Pipe()
	out := &finalReader{PipeReader: r, now: g.Time}
	out.writing.Go(func() {
		name := g.host.ID().Derive(history[:], binary.BigEndian.AppendUint64(nil, uint64(index)))
		w.CloseWithError(writeBackup(ctx, g.host, g.network, g.schema, view, index, name, w))
	})
	return out, nil
}

// finalReader is a backup that is written as it is read.
type finalReader struct {
	*io.PipeReader
	writing sync.WaitGroup
	now     func() time.Time // of the group
}

func (r *finalReader) Close() error {
	err := r.PipeReader.Close()
	r.writing.Wait()
	return err
}
