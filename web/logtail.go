package web

import (
	"context"
	"errors"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

const tailPath = "api/logs/{name}/tail"

var tailPattern = strings.Replace(tailPath, "{name}", "*", 1)

// isEventSourcePath reports whether an escaped path is meant for an EventSource, which cannot send headers and does not
// retry after an error status.
func isEventSourcePath(relPath string) bool {
	if !strings.HasSuffix(relPath, "/tail") {
		return relPath == followPath
	}
	ok, _ := path.Match(tailPattern, relPath) // The pattern is valid.
	return ok
}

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
type logTail struct {
	*subscriber
	// writing has a value while a goroutine uses the output. It is not a mutex, because it is held during writes, and
	// waiting for a mutex stops the clock of a synctest bubble.
	writing chan struct{}
}

// tailStart is the resolved start of a tail.
type tailStart struct {
	from   collections.Position // what the tail reads from
	id     collections.Position // the same place, as an offset
	offset uint64
}

func serveTail(out http.ResponseWriter, c *call) error {
	from, err := c.logPosition(fromParam.name, collections.Oldest())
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
	defer c.release()
	start, err := c.startTail(s.ctx, from)
	// An EventSource reconnects after an event stream has ended, but not after an error status.
	if err != nil && (c.heartbeat != 0 || toProblem(err).httpStatus() < http.StatusInternalServerError) {
		return err
	}
	if !s.begin() {
		return nil
	}
	t := &logTail{subscriber: s, writing: make(chan struct{}, 1)}
	if err == nil {
		err = t.run(start)
	}
	if err != nil && s.ctx.Err() == nil {
		_ = t.send("", errorEvent{"error", c.errorResponse(c.http, err)})
	}
	_ = s.flush() // The status was already sent, so an error cannot be reported.
	return nil
}

// startTail opens the log and resolves a position. It fails if the position belongs to another history.
func (c *call) startTail(ctx context.Context, from collections.Position) (start tailStart, err error) {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	if err := c.openCollection(ctx, logKind, c.pathParams["name"]); err != nil {
		return start, c.annotate(err, false)
	}
	stop := func() bool { return true }
	if reachable := c.collection.reachable(); reachable.Err() == nil {
		stop = context.AfterFunc(reachable, cancel)
	}
	l := handleOf[*jsonLog](c)
	if start.id, start.offset, err = l.Resolve(ctx, from); err == nil {
		start.from = start.id
		for _, err = range l.Read(ctx, from, collections.Next()) {
			break
		}
	}
	aborted := !stop()
	switch {
	case errors.Is(err, collections.ErrTrimmed):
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
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	wg.Go(func() {
		defer cancel()
		t.flushUntilDone(ctx)
	})
	defer t.endWithoutQuorum(t.collection, cancel)()
	if err := t.send(start.id.String(), startEvent{"start", start.offset}); err != nil {
		return err
	}
	for item, err := range handleOf[*jsonLog](t.call).Tail(ctx, start.from) {
		var event any
		switch loss, trimmed := errors.AsType[*collections.TrimmedError](err); {
		case trimmed:
			event = trimmedEvent{"trimmed", loss.Lost, loss.Oldest, loss.Estimated}
		case err == nil || errors.Is(err, collections.ErrUndecodable):
			event = itemEvent{"item", itemOf(item, err)}
		default:
			return t.annotate(err, ctx.Err() != nil)
		}
		if err := t.send(item.Resume().String(), event); err != nil {
			return err
		}
	}
	return nil
}

// send buffers an event, which has no ID if id is empty. It blocks while a full buffer is written.
func (t *logTail) send(id string, event any) (err error) {
	t.writing <- struct{}{}
	defer func() { <-t.writing }()
	if id != "" {
		t.buffer("id: " + id + "\n")
	}
	t.buffer("data: ")
	if *t.pending, err = encodeJSON(*t.pending, event); err != nil {
		*t.pending = (*t.pending)[:0] // The client resumes after the last event that it has received.
		return err
	}
	if t.buffer("\n"); len(*t.pending) >= flushThreshold {
		return t.flush()
	}
	t.wake()
	return nil
}

// flushUntilDone writes the buffered events, so that the reader can wait for items. It sends a comment while there are none.
func (t *logTail) flushUntilDone(ctx context.Context) {
	heartbeat := time.NewTimer(t.commentInterval())
	defer heartbeat.Stop()
	for {
		idle := false
		select {
		case <-t.wakeup:
		case <-heartbeat.C:
			idle = true
		case <-ctx.Done():
			return
		}
		t.writing <- struct{}{}
		if idle {
			t.buffer(heartbeatComment)
		}
		err := t.flush()
		<-t.writing
		if err != nil {
			return
		}
		heartbeat.Reset(t.commentInterval())
	}
}
