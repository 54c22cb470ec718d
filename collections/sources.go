package collections

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Source describes a source of sequence numbers; see [WithSequence] and [LogJob.ExactlyOnce].
type Source struct {
	// Name is the name of the source. If the collection has not stored the name, it is "#" followed by a hash.
	Name string
	// Last is the highest number that the collection has accepted.
	Last uint64
	// Time is the time of the latest accepted write, on the group's clock.
	Time time.Time
}

// baseHandle provides the methods for sources, which all replicas and clients have, and the operations that are not public.
type baseHandle struct {
	adminHandle
	sources sourceStore
}

// baseHandleOf returns the baseHandle for a backend.
func baseHandleOf(backend sourceStore) baseHandle {
	return baseHandle{collectionadmin.NewHandle(backend), backend}
}

// sourceStore hides a *collection from generic code, for the same reason as core.
type sourceStore interface {
	lastSequence(ctx context.Context, source string) (uint64, bool, error)
	// sourcesAfter returns a page of the sources after an id.
	sourcesAfter(ctx context.Context, id []byte) ([]replica.Source, error)
	deleteSource(ctx context.Context, name string) (bool, error)
}

// LastSequence returns the highest sequence number that the collection has accepted from a source; see [WithSequence].
// It returns false if there is none. The read is always linearizable.
func (h baseHandle) LastSequence(ctx context.Context, source string) (uint64, bool, error) {
	return h.sources.lastSequence(ctx, source)
}

// lastSequence implements sourceStore.
func (c *collection) lastSequence(ctx context.Context, source string) (uint64, bool, error) {
	x := &counterExchange{counter: latestSequence, name: source}
	err := c.backend.perform(ctx, x, callRead)
	return x.value, x.found, err
}

// sourcesAfter implements sourceStore.
func (c *collection) sourcesAfter(ctx context.Context, id []byte) ([]replica.Source, error) {
	x := &sourcesExchange{after: id}
	err := c.backend.perform(ctx, x, callRead)
	return x.page, err
}

// Sources returns the sources of the collection in no particular order. It reads them linearizably, page by page, and an error
// ends the sequence.
func (h baseHandle) Sources(ctx context.Context) iter.Seq2[Source, error] {
	return func(yield func(Source, error) bool) {
		for after := []byte(nil); ; {
			page, err := h.sources.sourcesAfter(ctx, after)
			if err != nil {
				yield(Source{}, err)
				return
			}
			for _, s := range page {
				if s.Name == "" {
					s.Name = "#" + hex.EncodeToString(s.ID[:])
				}
				if !yield(Source{s.Name, s.Last, timeOrZero(s.Time)}, nil) {
					return
				}
			}
			if len(page) < maxSourcesPage {
				return
			}
			after = page[len(page)-1].ID[:]
		}
	}
}

// DeleteSource removes the source with a [Source.Name], and reports whether it existed. The collection then accepts each of its
// numbers again, so delete a source only after its producer has finished.
func (h baseHandle) DeleteSource(ctx context.Context, name string) (bool, error) {
	return h.sources.deleteSource(ctx, name)
}

var errCannotDeleteSource = errors.New("a source cannot be deleted by a reader or within a transaction")

// deleteSource implements sourceStore.
func (c *collection) deleteSource(ctx context.Context, name string) (bool, error) {
	switch {
	case c.reader:
		return false, c.reject(errCannotDeleteSource)
	case name == "" || len(name) > replica.MaxSourceName:
		return false, rejected(fmt.Errorf("the name of a source must have 1 to %d bytes, not %d", replica.MaxSourceName, len(name)))
	}
	var id []byte
	if hash, ok := strings.CutPrefix(name, "#"); ok && len(hash) == 2*len(replica.RecordID{}) {
		id, _ = hex.DecodeString(hash) // the replica ignores a partial id
	}
	res, _, err := c.applyIdentified(ctx, replica.NewCommand(0, replica.DeleteSourceOp(name, id)))
	return res.OK, err
}

// sourcesNote warns of the limit on sources. It is empty while the collection has less than three quarters of them.
func sourcesNote(n int) string {
	if n < replica.MaxSources*3/4 {
		return ""
	}
	return fmt.Sprintf("the collection has %d of at most %d sources; delete those whose producers have finished", n, replica.MaxSources)
}

// maxSourcesPage limits the sources in one response.
const maxSourcesPage = 256

// sourcesExchange reads the sources after an id.
type sourcesExchange struct {
	after []byte
	page  []replica.Source
}

func (*sourcesExchange) method() method { return methodSources }

func (x *sourcesExchange) request(c *wirefmt.Coder) { c.Bytes(&x.after, len(replica.RecordID{})) }

func (x *sourcesExchange) response(c *wirefmt.Coder) {
	wirefmt.List(c, &x.page, maxSourcesPage, len(replica.RecordID{}), (*replica.Source).Fields)
}

func (x *sourcesExchange) serve(ctx context.Context, m *member, _ func() error) error {
	return m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		x.page = nil
		for s := range sm.data.Sources(x.after) {
			x.page = append(x.page, s)
			if len(x.page) == maxSourcesPage {
				return
			}
		}
	}), groups.Strong)
}
