package eventlog

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// cursorRenewals renews the leases of a node's readers of one log with one command. The first reader that is due sends it, so all
// readers are due at the same time afterwards. It is safe for concurrent use, and the zero value is empty.
type cursorRenewals struct {
	mu   sync.Mutex // guards logs and its values
	logs map[id.ID]*logReaders
}

// renewalsOf returns the renewals of a node.
func renewalsOf(n *node.Node) *cursorRenewals {
	c, err := node.Attach(n, "cursor renewals", func(*node.Node) (*cursorRenewals, error) { return new(cursorRenewals), nil })
	if err != nil { // the node is closed
		return new(cursorRenewals)
	}
	return c
}

// The following methods implement node.Service.

func (*cursorRenewals) Close(context.Context) error { return nil }
func (*cursorRenewals) Kill()                       {}
func (*cursorRenewals) Describe(*status.Node)       {}

// logReaders holds the active readers of one log, on all handles of a node.
type logReaders struct {
	all map[*cursorReader]struct{}
	// inFlight is closed when the current command has finished. It is nil if there is none.
	inFlight chan struct{}
	// failedAt is when the latest command that confirmed no renewal has finished.
	failedAt time.Time
}

// sharedRenewalDelay is how long readers renew their leases separately after a command has confirmed no renewal.
const sharedRenewalDelay = time.Second

func (r *cursorReader) logID() id.ID { return r.cursor.log.coll.Local.Access.Group }

// add includes a reader in the renewals, until the returned function is called.
func (c *cursorRenewals) add(r *cursorReader) (remove func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.logs == nil {
		c.logs = make(map[id.ID]*logReaders)
	}
	readers := c.logs[r.logID()]
	if readers == nil {
		readers = &logReaders{all: make(map[*cursorReader]struct{})}
		c.logs[r.logID()] = readers
	}
	readers.all[r] = struct{}{}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(readers.all, r)
		if len(readers.all) == 0 {
			delete(c.logs, r.logID())
		}
	}
}

// renew tries to renew the leases of a reader that is due and of all other readers of its log, or waits for a command that is in
// flight. The reader's deadline shows whether that has succeeded.
func (c *cursorRenewals) renew(ctx context.Context, due *cursorReader) {
	l := due.cursor.log
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout(l.coll.Backend, l.lease/3)) // leaves time for a separate renewal if the quorum is near
	defer cancel()
	c.mu.Lock()
	readers := c.logs[due.logID()]
	if done := readers.inFlight; done != nil {
		c.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
		return
	}
	if len(readers.all) == 1 || time.Since(readers.failedAt) < sharedRenewalDelay {
		c.mu.Unlock()
		return
	}
	readers.inFlight = make(chan struct{})
	all := slices.Collect(maps.Keys(readers.all))
	c.mu.Unlock()

	confirmed := 0
	for chunk := range slices.Chunk(all, replica.MaxConsumers) {
		confirmed += l.renewReaders(ctx, chunk)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if confirmed == 0 {
		readers.failedAt = time.Now()
	}
	close(readers.inFlight)
	readers.inFlight = nil
}

// renewReaders renews the leases of readers, which may belong to other handles of the log. It returns the number of renewals that
// the result confirms.
func (l *Log) renewReaders(ctx context.Context, readers []*cursorReader) (confirmed int) {
	renewals, sentAt := make([]replica.Renewal, len(readers)), make([]time.Duration, len(readers))
	for i, r := range readers {
		renewals[i].Reader = r.ref
		sentAt[i], _ = r.cursor.log.clock.Read()
	}
	res, _, err := l.coll.Apply(ctx, replica.RenewCursorsCommand(renewals))
	for i, r := range readers {
		if err == nil && res.Renewed(i) {
			r.noteRenewal(sentAt[i])
			confirmed++
		}
	}
	return confirmed
}
