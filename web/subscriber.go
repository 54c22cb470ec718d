package web

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
)

const followPath = "api/follow"

func followRoutes() []*route {
	return []*route{
		{method: "GET", path: followPath, summary: "Subscribe to collections, single keys, prefixes, streams or the status as server-sent events", stream: serveEvents, response: eventStreamBody{},
			params: []param{
				{"of", stringsParam, "A path below api/ to subscribe to, such as maps/visits, maps/visits/home, maps/visits/prefix/ho, streams/prices or status. May be repeated."},
				{"after", stringParam, "The ID of the last event received. An alternative to the Last-Event-ID header."},
				{"changes", boolParam, "Skip the current contents and send only changes."},
				briefParam, heartbeatParam, tokenParam,
			}},
	}
}

// subscriber is a client connection that receives server-sent events for one or more subscriptions. Only the request's
// goroutine uses it, except for the wake method.
type subscriber struct {
	*call
	ctx           context.Context
	cancel        context.CancelFunc
	out           http.ResponseWriter
	wakeup        chan struct{} // signals that a feed has new events; capacity 1
	subscriptions []*subscription
	pending       *[]byte // output that has not been flushed; nil if there is none
}

// subscription is a subscriber's cursor in one feed.
type subscription struct {
	client     *subscriber
	source     *source
	feed       *feed
	collection *cachedCollection   // nil unless the source is a collection
	selection  selection           // keys of the collection
	prefix     string              // start of each event's JSON object, including the "of" member
	next       uint64              // sequence number of the next event to read
	seen       collections.Version // events up to this version were already sent
	position   string              // this subscription's part of the event ID
	offline    bool                // the last state sent to the client was offline
	latest     *latestCursor       // nil unless the source is a stream

	// catchUp brings the client up to date. It is called once with fresh set when the subscription starts, and again
	// whenever the feed has dropped unread events.
	catchUp func(sub *subscription, lost uint64, fresh bool) error
	// cleanup releases the feed of a key or a prefix. It is nil for other subscriptions.
	cleanup func()
}

const (
	maxSubscriptions = 100 // per subscriber
	// flushThreshold is the number of buffered bytes that triggers a flush; see also partSize.
	flushThreshold = 32 << 10
	minPartSize    = 4 << 10
	readBatch      = 32 // events copied from a feed at a time
)

// heartbeatComment keeps clients and proxies from closing an idle event stream.
const heartbeatComment = ": still here\n\n"

// These comments enclose the events that bring a new subscriber up to date, if it has asked for heartbeats.
// They are not events, because clients pass those to the program.
const (
	catchingUpComment = ": catching up\n\n"
	caughtUpComment   = ": caught up\n\n"
)

// wake signals the subscriber to read its feeds. It never blocks and may be called from any goroutine.
func (s *subscriber) wake() { chans.Signal(s.wakeup) }

// newSubscriber counts a call as a subscriber until end is called.
func (c *call) newSubscriber(out http.ResponseWriter) (s *subscriber, end func(), err error) {
	err = c.occupancy.enter(classSubscriber, c.w, c.http)
	if err != nil {
		return nil, nil, err
	}
	if c.nodeMemory != nil {
		out = &stallGuard{ResponseWriter: out, budget: c.nodeMemory}
	}
	c.subscribers.Add(1)
	c.metrics.subscribers.Inc()
	// A subscription can last for days, and each of its polls would add spans to the request's trace.
	ctx, cancel := c.requestContext(tracing.WithoutSpan(c.http.Context()))
	c.results.Context = ctx
	return &subscriber{call: c, ctx: ctx, cancel: cancel, out: out, wakeup: make(chan struct{}, 1)}, func() {
		cancel()
		c.metrics.subscribers.Dec()
		c.subscribers.Add(-1)
		c.occupancy.leave(classSubscriber, c.http)
	}, nil
}

// partSize returns the number of buffered bytes at which a subscriber flushes. It is below flushThreshold if many subscribers share
// a low memory limit.
func (s *server) partSize() int {
	return int(min(max(s.limits.buffers/max(s.subscribers.Load(), 1), minPartSize), flushThreshold))
}

// begin starts the response. It returns false if the response has no body.
func (s *subscriber) begin() bool {
	setEventStreamHeaders(s.out.Header())
	if s.http.Method == http.MethodHead {
		return false
	}
	s.buffer(retryField)
	return true
}

// endWithoutQuorum calls end when the quorum of a collection becomes unreachable, so that a client that has asked for
// heartbeats tries another server. It does nothing for other clients, or after stop.
func (s *subscriber) endWithoutQuorum(c *cachedCollection, end func()) (stop func()) {
	if s.heartbeat == 0 || c == nil {
		return func() {}
	}
	stopWatching := c.onOutage(end)
	return func() { stopWatching() }
}

func serveEvents(out http.ResponseWriter, c *call) error {
	s, end, err := c.newSubscriber(out)
	if err != nil {
		return err
	}
	defer end()
	defer s.unsubscribeAll()
	if err := s.subscribeAll(); err != nil {
		return err
	}
	for _, sub := range s.subscriptions {
		defer s.endWithoutQuorum(sub.collection, s.cancel)()
	}
	if s.begin() {
		_ = s.run() // The status was already sent, so an error cannot be reported.
	}
	return nil
}

// subscribeAll creates a subscription for each "of" parameter of the request.
func (s *subscriber) subscribeAll() error {
	names := queryParam(s.params, "of", []string(nil))
	if len(names) == 0 || len(names) > maxSubscriptions {
		return invalidf("of", `got %d "of" parameters, want 1 to %d, such as of=maps/visits`, len(names), maxSubscriptions)
	}
	after := s.http.Header.Get("Last-Event-ID")
	if after == "" {
		after = queryParam(s.params, "after", "")
	}
	at := make([]string, len(names))
	if after != "" {
		at = strings.Split(after, ",")
		if len(at) != len(names) || strings.ContainsAny(after, "\r\n") {
			return invalidf("after", "%.80q is not a valid event ID for %d subscriptions", after, len(names))
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, defaultTimeout+time.Duration(len(names))*s.allowance())
	defer cancel()
	for i, name := range names {
		sub, err := s.subscribe(ctx, name, at[i])
		if err != nil {
			return err
		}
		quoted, err := json.Marshal(name)
		if err != nil {
			return err
		}
		sub.client, sub.prefix = s, `{"of":`+string(quoted)+","
		s.subscriptions = append(s.subscriptions, sub)
		sub.feed.subscribe(s)
	}
	return nil
}

// splitSubscription returns the unescaped segments of an "of" parameter.
func splitSubscription(path string) ([]string, error) {
	parts := strings.Split(path, "/")
	for i, p := range parts {
		var err error
		if parts[i], err = url.PathUnescape(p); err != nil {
			return nil, invalidf("of", "invalid path %.80q: %v", path, err)
		}
	}
	return parts, nil
}

// subscribe creates the subscription for a path below api/, resuming at the position at.
func (s *subscriber) subscribe(ctx context.Context, path, at string) (*subscription, error) {
	parts, err := splitSubscription(path)
	if err != nil {
		return nil, err
	}
	if err := s.checkSubscription(parts); err != nil {
		return nil, err
	}
	switch {
	case path == "status":
		return s.subscribeStatus()
	case parts[0] == logKind.path:
		return nil, invalidf("of", "a log has its own event stream at %s", tailPath)
	case len(parts) == 2 && parts[0] == "streams" && parts[1] != "":
		return s.subscribeStream(parts[1], at)
	case len(parts) == 4 && parts[0] == mapKind.path && parts[1] != "" && parts[2] == prefixSegment:
		return s.subscribeCollection(ctx, mapKind, parts[1:], at)
	}
	for _, k := range kinds {
		if parts[0] == k.path && k.changes != nil && (len(parts) == 2 || len(parts) == 3 && k.get != nil) && parts[1] != "" {
			return s.subscribeCollection(ctx, k, parts[1:], at)
		}
	}
	return nil, invalidf("of", "cannot subscribe to %.80q; use status, streams/NAME, maps/NAME, maps/NAME/KEY, maps/NAME/prefix/PREFIX with slashes in PREFIX encoded twice, lists/NAME for a vec, or the path of another collection", path)
}

func (s *subscriber) unsubscribeAll() {
	for _, sub := range s.subscriptions {
		sub.feed.unsubscribe(s)
		if sub.cleanup != nil {
			sub.cleanup()
		}
		s.hub.release(sub.source)
	}
}

// catchUpAll sends the current contents or the missed changes of all subscriptions.
func (s *subscriber) catchUpAll() error {
	if s.heartbeat != 0 {
		s.buffer(catchingUpComment)
	}
	for _, sub := range s.subscriptions {
		if err := sub.catchUp(sub, 0, true); err != nil {
			return err
		}
	}
	if s.heartbeat != 0 {
		s.buffer(caughtUpComment)
	}
	return nil
}

// run sends events until the client disconnects or one of the feeds closes.
func (s *subscriber) run() error {
	if err := s.catchUpAll(); err != nil {
		return err
	}
	heartbeat := time.NewTimer(s.commentInterval())
	defer heartbeat.Stop()
	for {
		closed, err := s.drain()
		if err == nil {
			err = s.flush()
		}
		if err != nil || closed {
			return err
		}
		heartbeat.Reset(s.commentInterval())
		select {
		case <-s.wakeup:
			s.advancePrefixes()
		case <-heartbeat.C:
			if s.advancePrefixes() {
				s.bufferID()
			}
			s.buffer(heartbeatComment)
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	}
}

// drain writes the unread events of all subscriptions. closed reports whether any feed has closed.
func (s *subscriber) drain() (closed bool, err error) {
	var events [readBatch]event
	for _, sub := range s.subscriptions {
		for end := sub.feed.next(); ; { // Later events wake the subscriber again.
			n, lost, feedClosed := sub.feed.read(sub.next, events[:], s.partSize())
			closed = closed || feedClosed
			if lost > 0 {
				if err := sub.catchUp(sub, lost, false); err != nil {
					return closed, err
				}
				continue
			}
			sub.next += uint64(n)
			for _, e := range events[:n] {
				if err := sub.write(e); err != nil {
					return closed, err
				}
			}
			clear(events[:n])
			if sub.next >= end {
				break
			}
		}
		if err := sub.writeLatest(); err != nil {
			return closed, err
		}
	}
	return closed, nil
}

// write buffers an event unless it is a duplicate, and flushes the buffer when it is full. The event ID is the
// comma-separated list of the positions of all of the client's subscriptions.
func (sub *subscription) write(e event) error {
	switch {
	case e.version != 0 && e.version <= sub.seen:
		return nil
	case strings.HasPrefix(e.body, `"kind":"offline"`):
		if sub.offline {
			return nil
		}
		sub.offline = true
	case strings.HasPrefix(e.body, `"kind":"online"`):
		sub.offline = false
	}
	if e.position != "" {
		sub.position = e.position
	}
	s := sub.client
	s.bufferID()
	s.buffer("data: ")
	s.buffer(sub.prefix)
	body, part := e.body, s.partSize()
	for ; len(body) > part; body = body[part:] { // Subscribers share a large event instead of copying it.
		s.buffer(body[:part])
		if err := s.flush(); err != nil {
			return err
		}
	}
	s.buffer(body)
	s.buffer("\n\n")
	if len(*s.pending) < part {
		return nil
	}
	return s.flush()
}

// bufferID buffers the line with the event ID.
func (s *subscriber) bufferID() {
	s.buffer("id: ")
	for i, other := range s.subscriptions {
		if i > 0 {
			s.buffer(",")
		}
		s.buffer(other.position)
	}
	s.buffer("\n")
}

// buffers holds empty output buffers.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// recycle returns a buffer to buffers unless it is large.
func recycle(buffer *[]byte) {
	if cap(*buffer) <= 2*flushThreshold {
		*buffer = (*buffer)[:0]
		buffers.Put(buffer)
	}
}

func (s *subscriber) buffer(text string) {
	if s.pending == nil {
		s.pending = buffers.Get().(*[]byte)
	}
	*s.pending = append(*s.pending, text...)
}

// flush sends the buffered output. It fails if the client stops reading for the write timeout.
func (s *subscriber) flush() error {
	if s.pending == nil {
		return nil
	}
	err := writeAndFlush(s.out, *s.pending, s.limits.writeTimeout)
	recycle(s.pending)
	s.pending = nil
	return err
}
