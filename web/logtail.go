package web

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

const tailPath = "api/logs/{name}/tail"

// The events of a tail.
type (
	startEvent struct {
		Kind   string `json:"kind"`
		Offset uint64 `json:"offset"` // of the first item
	}
	itemEvent struct {
		Kind string `json:"kind"`
		logItem
	}
	trimmedEvent struct {
		Kind      string `json:"kind"`
		Lost      uint64 `json:"lost"`
		Oldest    uint64 `json:"oldest"`
		Estimated bool   `json:"estimated,omitempty"`
	}
	errorEvent struct {
		Kind  string   `json:"kind"`
		Error *problem `json:"error"`
	}
)

// logTail sends the items of a log to one client. It reads only as fast as the client does, because the log retains the
// items.
//
// An iteration over the log holds a batch of items, so the tail never waits long for the client inside one. It sends small
// amounts as they arrive, and reads a backlog in turns, each of which reserves memory.
type logTail struct {
	*subscriber
	output tailOutput
	from   collections.Position // of the next item
	next   uint64               // the offset of that item
	limit  batchLimit
}

// batchLimit is a [clientopt.Reserver] that rejects the batches of items that a tail has no memory for.
type batchLimit struct {
	allowed int // bytes
	largest int // size of the largest batch above freeBatch since the last turn started, in bytes
}

func (l *batchLimit) Reserve(_ context.Context, size int, _ clientopt.Stage) error {
	if size > freeBatch {
		l.largest = max(l.largest, size)
	}
	if size > max(l.allowed, freeBatch) {
		return errAwaitMemory
	}
	return nil
}

const (
	// freeBatch is the size of a batch that needs no reservation. The first batch of a read ends soon after half of it.
	freeBatch = 128 << 10
	// turnMemory covers a batch of small items and the events in the output.
	turnMemory = 4 << 20
	// turnDuration is the time after which a turn ends, so that a slow client leaves the memory to others.
	turnDuration = 250 * time.Millisecond
)

// tailStart is the resolved start of a tail.
type tailStart struct {
	from   collections.Position // what the tail reads from
	id     collections.Position // the same place, as an offset
	offset uint64
}

func serveTail(out http.ResponseWriter, c *call) error {
	from, err := c.params.logPosition(fromParam.name, collections.Oldest())
	if id := c.http.Header.Get("Last-Event-ID"); id != "" {
		from, err = parseLogPosition("Last-Event-ID", id)
	}
	if err != nil {
		return err
	}
	s, end, err := c.newSubscriber(out)
	if err != nil {
		return err
	}
	defer end()
	defer c.collection.release(&c.handles)
	start, err := c.startTail(s.ctx, from)
	// An EventSource reconnects after an event stream has ended, but not after an error status.
	if err != nil && (c.heartbeat != 0 || toProblem(err).httpStatus() < http.StatusInternalServerError) {
		return err
	}
	if !s.begin() {
		return nil
	}
	t := &logTail{subscriber: s, output: tailOutput{client: s, sent: make(chan struct{}, 1)}, from: start.from, next: start.offset}
	if err == nil {
		err = t.run(start)
	}
	if err != nil && s.ctx.Err() == nil {
		_, _ = t.output.add("", errorEvent{"error", c.errorResponse(c.http, err)})
	}
	_ = s.flush() // The status was already sent, so an error cannot be reported.
	return nil
}

// startTail opens the log and resolves a position. It fails if the position belongs to another history.
func (c *call) startTail(ctx context.Context, from collections.Position) (start tailStart, err error) {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout+c.allowance())
	defer cancel()
	policy := c.quorumPolicy()
	if err := c.openCollection(ctx, logKind, c.pathParams["name"], policy); err != nil {
		return start, c.annotate(err, false)
	}
	stop := func() bool { return true }
	if reachable := c.collection.reachable(); policy.aborts(c.collection.cachedCollection) && reachable.Err() == nil {
		stop = context.AfterFunc(reachable, cancel)
	}
	l := handleOf[*jsonLog](c)
	if start.id, start.offset, err = l.Resolve(ctx, from); err == nil {
		start.from = start.id
		for _, err = range l.Read(context.WithValue(ctx, clientopt.ReserverKey{}, new(batchLimit)), from, collections.Next()) {
			break
		}
	}
	aborted := !stop()
	switch {
	case errors.Is(err, errAwaitMemory) && (from == collections.Oldest() || from == collections.Next()):
	case errors.Is(err, errAwaitMemory), errors.Is(err, collections.ErrTrimmed): // A rejected batch may hide a loss.
		start.from = from // Only the original position shows whether the loss is an estimate.
	case err != nil && !errors.Is(err, collections.ErrUndecodable):
		return start, c.annotate(err, aborted)
	}
	return start, nil
}

// run sends events until the request ends or the read fails.
func (t *logTail) run(start tailStart) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(context.WithValue(t.ctx, clientopt.ReserverKey{}, &t.limit))
	defer cancel()
	wg.Go(func() {
		defer cancel()
		t.output.run(ctx)
	})
	defer t.endWithoutQuorum(t.collection.cachedCollection, cancel)()
	_, err := t.output.add(start.id.String(), startEvent{"start", start.offset})
	for err == nil {
		if t.limit.largest == 0 || t.next >= t.end(ctx) { // Otherwise a distant member would send each large batch twice.
			t.limit = batchLimit{}
			err = t.sendSmallAmount(ctx)
		}
		if err == nil {
			err = t.takeTurn(ctx)
		}
	}
	return t.annotate(err, ctx.Err() != nil)
}

// end returns the offset after the last item that the member has, or zero if it cannot be read.
func (t *logTail) end(ctx context.Context) uint64 {
	ctx, cancel := context.WithTimeout(ctx, staleTimeout+t.allowance())
	defer cancel()
	_, end, _ := handleOf[*jsonLog](t.call).Resolve(collections.WithStaleReads(ctx), collections.Next())
	return end
}

// sendSmallAmount sends items as they arrive. It returns nil before a large batch, or an item that would exceed maxUnsent
// bytes in total.
func (t *logTail) sendSmallAmount(ctx context.Context) error {
	sent := 0
	for item, unavailable := range handleOf[*jsonLog](t.call).Tail(ctx, t.from) {
		if unavailable == nil && sent+len(item.Value) > t.output.maxUnsent() {
			return nil
		}
		size, err := t.send(item, unavailable)
		sent += size
		if err != nil || sent > 2*t.output.maxUnsent() { // Items without a value also take room.
			return err
		}
	}
	return context.Cause(ctx)
}

// takeTurn waits for memory, and sends a part of the backlog. It keeps the memory for a large item until the client has read it.
func (t *logTail) takeTurn(ctx context.Context) error {
	if !t.output.awaitRoom(ctx) {
		return context.Cause(ctx)
	}
	size := max(turnMemory, responseCopies*t.limit.largest)
	t.limit = batchLimit{allowed: size / (responseCopies - 1)} // The margin lets a slightly larger batch pass.
	memory, err := t.memory.reserve(ctx, forSubscribers, size)
	if err != nil {
		return err
	}
	defer memory.release()
	if err := t.sendBacklog(ctx); err != nil {
		return err
	}
	memory.resize(max(t.output.unsent()-2*t.output.maxUnsent(), 0)) // Any tail may buffer that much.
	if !t.output.awaitRoom(ctx) {
		return context.Cause(ctx)
	}
	return nil
}

// sendBacklog sends the items that the member has, for up to turnDuration after the first.
func (t *logTail) sendBacklog(ctx context.Context) error {
	reading, cancel := context.WithTimeout(ctx, maxTimeout)
	defer cancel()
	defer t.collection.onOfflineAfter(time.Now().Add(defaultTimeout), cancel)() // Do not hold the memory through an outage.
	turn, endTurn := context.WithCancel(reading)
	defer endTurn()
	end := t.end(reading) // If it is unknown, the turn has one item.
	startTimer := sync.OnceFunc(func() { time.AfterFunc(turnDuration, endTurn) })
	for item, unavailable := range handleOf[*jsonLog](t.call).Tail(reading, t.from) {
		if reading.Err() != nil {
			break
		}
		startTimer()
		if _, err := t.send(item, unavailable); err != nil {
			return err
		}
		if t.next >= end || turn.Err() != nil || !t.output.awaitRoom(turn) {
			break
		}
	}
	return context.Cause(ctx)
}

// send buffers the event for a result of Tail, and returns its size. It returns an error that ends the tail.
func (t *logTail) send(item collections.Item[collections.JSON], unavailable error) (size int, err error) {
	var event any
	switch loss, trimmed := errors.AsType[*collections.TrimmedError](unavailable); {
	case errors.Is(unavailable, errAwaitMemory): // The iteration ends, and the next turn has the memory.
		return 0, nil
	case trimmed:
		event = trimmedEvent{"trimmed", loss.Lost, loss.Oldest, loss.Estimated}
	case unavailable == nil || errors.Is(unavailable, collections.ErrUndecodable):
		event = itemEvent{"item", itemOf(item, unavailable)}
	default:
		return 0, unavailable
	}
	t.from, t.next = item.Resume(), item.Offset+1
	return t.output.add(t.from.String(), event)
}
