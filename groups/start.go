package groups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Source is a state that a group can begin with, see [StartFrom].
type Source struct {
	open func(context.Context) (io.ReadCloser, error)

	// Of Predecessor, instead of open.
	group  func(Key, options) id.ID
	follow func(*mosaik.Network, Key, id.ID, options) (earlier, error)
}

// BackupFile is a file that [Group.Backup] or the command mosaik store backup has written. It need not exist on every
// node.
func BackupFile(path string) Source {
	return Source{open: func(context.Context) (io.ReadCloser, error) { return os.Open(path) }}
}

// BackupFrom is a backup that open returns a reader of, from wherever it is kept. It is called in the background, and
// again, with pauses up to half a minute, if that or reading fails. The context ends with the group.
func BackupFrom(open func(context.Context) (io.ReadCloser, error)) Source { return Source{open: open} }

// StartFrom has a group that does not exist yet begin with a state, instead of that of a new machine. The machine must
// be a [Snapshotter]. Its Restore reads what the View of the machine that was backed up has written: so a machine with
// another Signature can take over the state of an earlier one, if it reads the earlier bytes. Indices continue where
// the backup ends.
//
// A member that finds the group in existence joins it, and does not read the source. So the option can stay in the
// program. Give it to all members: those that have it found the group only with a state, and vote for no founder that
// has none. The source need not be readable on all of them. A member that cannot read it waits for one that can; its
// Status says why.
//
// The first member has the state alone at first. With [ExpectMembers] the group takes commands once more than half of
// that many members have joined and fetched it, so that nothing is lost with the first one.
func StartFrom(s Source) Option {
	return func(o *options) error {
		if s.open == nil && s.follow == nil {
			return errors.New("groups: StartFrom: the source is the zero value")
		}
		o.start, o.own = &s, append(o.own, "StartFrom")
		return nil
	}
}

// restorable is the adapter of a machine that is a [Snapshotter].
type restorable interface {
	host.Machine
	View() (transfer.View, error)

	// of returns the machine, whose commands are those of a group from now on.
	of(group, network id.ID) any
}

// beginner returns the function by which a host gets the state that a history begins with.
func beginner(fresh func() restorable, own schema, start *Source) func(context.Context, io.Reader) (*transfer.Beginning, error) {
	return func(ctx context.Context, restored io.Reader) (*transfer.Beginning, error) {
		if restored != nil {
			return readBackup(ctx, restored, fresh(), own)
		}
		in, err := start.open(ctx)
		if err != nil {
			return nil, err
		}
		defer in.Close()
		b, err := readBackup(ctx, in, fresh(), own)
		if from, ok := in.(*finalReader); ok && err == nil {
			b.Now = from.now
		}
		return b, err
	}
}

// readBackup returns the state of a backup, as the machine writes it.
func readBackup(ctx context.Context, from io.Reader, a restorable, own schema) (*transfer.Beginning, error) {
	in, err := backup.NewReader(guardedReader{ctx, from})
	if err != nil {
		return nil, err
	}
	h := &in.Header
	m := a.of(h.Group, h.Network)
	if h.State {
		if err := m.(Snapshotter).Restore(in); errors.Is(err, ErrBadBackup) {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("the machine's Restore: %w", err)
		}
	}
	if x, ok := m.(Historian); ok && h.From != nil {
		from := make([]Ancestor, len(h.From))
		for i, o := range h.From {
			from[i] = Ancestor{History: o.History, Commands: Index(o.Commands), How: Descent(o.How), Lossy: o.Lossy}
		}
		x.Continue(h.History, from)
	}
	latest := h.Time
	var types wire.Types
	for first := true; ; first = false {
		call, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && first {
			err = own.applies(h)
		}
		if err != nil {
			return nil, err
		}
		if call.Count == 0 {
			types = wire.Types(call.Payload)
			if err := covers(own.description, types.Last()); err != nil {
				return nil, err
			}
			continue
		}
		a.Apply([]core.Item{{First: call.First, Count: call.Count, Payload: call.Payload, Time: clock.Of(call.Time), Types: types}}, call.Term)
		if call.Time.After(latest) {
			latest = call.Time
		}
	}
	view, err := a.View()
	if err != nil {
		return nil, fmt.Errorf("the machine's Snapshot: %w", err)
	}
	if view == nil {
		return nil, errors.New("the machine's Snapshot returned no view")
	}
	return &transfer.Beginning{View: view, ID: h.ID, Index: in.Last(), Time: latest}, nil
}

// applies says why the commands in a backup must not be applied by this program's machine.
func (s schema) applies(h *backup.Header) error {
	was, err := decodeSchema(h.Schema)
	switch {
	case err != nil:
		return fmt.Errorf("%w: what the backup says of its commands cannot be read: %w", ErrSchemaMismatch, err)
	case was.machine != s.machine:
		return errors.New("the backup was made from the store of a stopped node, and has commands that only the machine can apply that " +
			"the group had; start a node with that machine from it, and take a backup there")
	case !s.reads(was):
		return fmt.Errorf("%w: they are %v, and this program's are %v", ErrSchemaMismatch, was, s)
	}
	return nil
}

// guardedReader ends a read whose result is not needed any more.
type guardedReader struct {
	ctx  context.Context
	from io.Reader
}

func (r guardedReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.from.Read(p)
}
