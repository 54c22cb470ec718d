// Package logcheck runs a workload on a [collections.Log] and verifies its history. Fault tests use it on real processes
// and on a simulated network. It checks the anomalies that Jepsen's Kafka workload looks for, and also sources, cursors
// the order per key, conditional appends, trims and the protection of unread items.
package logcheck

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// Entry is an item of the log.
type Entry struct {
	ID  uint64
	Key string
	// Sequence is the entry's number in the source that all nodes share, or zero for a plain append.
	Sequence uint64
	// HasOutput makes the stage append an entry whose Input is the offset of this entry.
	HasOutput bool
	Input     uint64
	// Padding is derived from ID, so that readers detect damage.
	Padding []byte
}

// Log is a log under test.
type Log = collections.Log[Entry]

// Kind determines the meaning of an [Event].
type Kind string

// The kinds of events.
const (
	Appended  Kind = "appended"  // the entry ID was acknowledged at Offset
	Rejected  Kind = "rejected"  // the append of the entry ID was reported as not applied
	Sequenced Kind = "sequenced" // an AppendFrom with the sequence number ID was acknowledged
	Tailed    Kind = "tailed"    // the loop Reader, which started at Since, received the entry ID at Offset
	Consumed  Kind = "consumed"  // like Tailed, for the cursor
	Committed Kind = "committed" // the cursor's commit of Offset was acknowledged
	Handled   Kind = "handled"   // a worker received the entry ID at Offset
	Failed    Kind = "failed"    // Error must not have happened
)

// Event is an observation of a workload.
type Event struct {
	Kind               Kind
	ID, Offset, Reader uint64        `json:",omitempty"`
	Since, At          time.Duration `json:",omitempty"`
	Error              string        `json:",omitempty"`
}

// Workload is the load of one node.
type Workload struct {
	// Log must not trim items during the run.
	Log *Log
	// Bounded is a second log, which has the options [BoundedRetention].
	Bounded *Log
	// Interval is the average delay between two appends, and Padding is the size of an entry in bytes.
	Interval time.Duration
	Padding  int
	// Clock reads a monotonic clock that all nodes share.
	Clock func() time.Duration
	// Record stores an event before it returns. It must be safe for concurrent use.
	Record func(Event)

	// trimmedBefore is the offset of this node's latest trim of Bounded.
	trimmedBefore uint64
}

const (
	consumerName = "check"
	callTimeout  = 3 * time.Second
	workerLease  = 2 * time.Second
	retryDelay   = 50 * time.Millisecond
	// sequenceInterval is how long all nodes append with the same sequence number.
	sequenceInterval = 300 * time.Millisecond
	// replayLength is the number of items that one loop of a replaying reader reads.
	replayLength = 50
)

// Produce appends entries until ctx is done.
func (w *Workload) Produce(ctx context.Context) {
	var producers sync.WaitGroup
	producers.Go(func() { repeat(ctx, 2*w.Interval, w.append) })
	producers.Go(func() { repeat(ctx, sequenceInterval, w.appendFrom) })
	producers.Go(func() { w.produceBounded(ctx) })
	producers.Wait()
}

// Consume runs readers, the cursor, the stage and workers until ctx is done.
func (w *Workload) Consume(ctx context.Context) {
	var consumers sync.WaitGroup
	consumers.Go(func() { repeat(ctx, retryDelay, w.tail) })
	consumers.Go(func() { repeat(ctx, time.Second, w.replay) })
	consumers.Go(func() { repeat(ctx, retryDelay, w.followCursor) })
	consumers.Go(func() { repeat(ctx, retryDelay, w.work) })
	consumers.Go(func() { repeat(ctx, 10*retryDelay, w.runStage) })
	consumers.Go(func() { w.consumeBounded(ctx) })
	consumers.Wait()
}

// repeat calls step until ctx is done, each time after a random delay of up to maxDelay.
func repeat(ctx context.Context, maxDelay time.Duration, step func(context.Context)) {
	for backoff.Sleep(ctx, rand.N(maxDelay)+1) {
		step(ctx)
	}
}

func (w *Workload) record(e Event) {
	e.At = w.Clock()
	w.Record(e)
}

func padding(id uint64, size int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, id), size/8)
}

func (w *Workload) newEntry() Entry {
	id := rand.Uint64()
	return Entry{ID: id, Key: fmt.Sprint(id % 8), HasOutput: id%5 == 0, Padding: padding(id, w.Padding)}
}

func (w *Workload) append(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	entries := []Entry{w.newEntry(), w.newEntry(), w.newEntry()}[:1+rand.N(3)]
	span, err := w.Log.Append(ctx, entries...)
	for i, e := range entries {
		if err == nil {
			w.record(Event{Kind: Appended, ID: e.ID, Offset: span.First + uint64(i)})
		} else if errors.Is(err, collections.ErrNotApplied) {
			w.record(Event{Kind: Rejected, ID: e.ID})
		}
	}
}

func (w *Workload) appendFrom(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	e := w.newEntry()
	e.Sequence = uint64(w.Clock()/sequenceInterval) + 1
	if _, err := w.Log.AppendFrom(ctx, consumerName, e.Sequence, e); err == nil {
		w.record(Event{Kind: Sequenced, ID: e.Sequence})
	}
}

// receiver returns a function that records the items of one loop. It returns false if the loop must end.
func (w *Workload) receiver(kind Kind) func(collections.Item[Entry], error) bool {
	reader, since := rand.Uint64(), w.Clock()
	return func(item collections.Item[Entry], err error) bool {
		switch {
		case errors.Is(err, collections.ErrTrimmed), errors.Is(err, collections.ErrUndecodable), errors.Is(err, collections.ErrHistoryChanged):
			w.record(Event{Kind: Failed, Error: err.Error()})
		case err != nil: // the fault has interrupted the loop
		case !bytes.Equal(item.Value.Padding, padding(item.Value.ID, w.Padding)):
			w.record(Event{Kind: Failed, Error: fmt.Sprintf("the item at offset %d is damaged", item.Offset)})
		default:
			w.record(Event{Kind: kind, ID: item.Value.ID, Offset: item.Offset, Reader: reader, Since: since})
		}
		return err == nil
	}
}

func (w *Workload) tail(ctx context.Context) { w.Log.Tail(ctx, collections.Next())(w.receiver(Tailed)) }

// replay reads a random range, which is usually on disk.
func (w *Workload) replay(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if n := uint64(w.Log.Len()); n > 0 {
		from := 1 + rand.N(n)
		w.Log.Read(ctx, collections.AtOffset(from), collections.AtOffset(min(from+replayLength, n+1)))(w.receiver(Tailed))
	}
}

// followCursor reads until an error occurs or, now and then, hands the cursor over to another node.
func (w *Workload) followCursor(ctx context.Context) {
	cursor, receive := w.Log.Cursor(consumerName), w.receiver(Consumed)
	for item, err := range cursor.Tail(ctx) {
		if !receive(item, err) || cursor.Commit(ctx, item) != nil {
			return
		}
		w.record(Event{Kind: Committed, Offset: item.Offset})
		if rand.N(200) == 0 {
			return
		}
	}
}

func (w *Workload) work(ctx context.Context) {
	pool := collections.Pool{Workers: 4, Lease: workerLease, GracePeriod: -1}
	err := w.Log.Workers(consumerName, collections.OrderBy("Key")).RunPool(ctx, pool, func(_ context.Context, job *collections.LogJob[Entry]) error {
		time.Sleep(rand.N(5 * time.Millisecond)) // lets the next item of the key overtake this one, if it has been handed out
		w.receiver(Handled)(job.Item(), nil)
		return nil
	})
	if errors.Is(err, collections.ErrTrimmed) {
		w.record(Event{Kind: Failed, Error: err.Error()})
	}
}

// caughtUp describes a log. It returns an error until the cursor and the workers have processed all items.
func caughtUp(ctx context.Context, l *Log) (collections.LogInfo, error) {
	info, err := l.Info(ctx)
	if err == nil && (len(info.Cursors) == 0 || len(info.Workers) == 0 || info.Cursors[0].Lag > 0 || info.Workers[0].Lag > 0) {
		err = fmt.Errorf("the consumers have not caught up: %+v", info)
	}
	return info, err
}

// Final returns all entries without their padding, once the cursors and the workers have processed them. Until then it
// returns an error.
func (w *Workload) Final(ctx context.Context) (entries []Entry, err error) {
	if _, err := caughtUp(ctx, w.Bounded); err != nil {
		return nil, err
	}
	info, err := caughtUp(ctx, w.Log)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(info.Cursors, func(c collections.CursorInfo) bool { return c.Name == stageName && c.Lag == 0 }) {
		return nil, fmt.Errorf("the stage has not caught up: %+v", info)
	}
	for item, err := range w.Log.Read(ctx, collections.AtOffset(1), collections.AtOffset(info.Next)) {
		if err != nil {
			return nil, err
		}
		if item.Offset != uint64(len(entries)+1) || !bytes.Equal(item.Value.Padding, padding(item.Value.ID, w.Padding)) {
			return nil, fmt.Errorf("item %d has the offset %d, or is damaged", len(entries)+1, item.Offset)
		}
		item.Value.Padding = nil
		entries = append(entries, item.Value)
	}
	return entries, nil
}
