package web

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/streamkey"
	"github.com/mosaik-go/mosaik/streams"
)

func streamRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/streams", summary: "List the streams that nodes produce", serve: listStreams, response: names{}},
		{method: "POST", path: "api/streams/{name}", summary: "Publish the request body as an item; waits for a consumer", serve: publish, access: scope.Produce, request: anyValue{}, response: outcome{},
			params: []param{timeoutParam}},
	}
}

func listStreams(_ context.Context, c *call) (response, error) {
	return response{value: names{c.visible("stream", c.advertised(streamsOf))}}, nil
}

func publish(ctx context.Context, c *call) (response, error) {
	name := input.Text(c.pathParams["name"])
	p, err := c.producers.get(name)
	if err != nil {
		return response{}, err
	}
	defer c.producers.put(p)
	if err := c.awaitStream(ctx, p, name); err != nil {
		return response{}, err
	}
	switch {
	case c.body.plain:
		err = p.SendText(ctx, string(c.body.data))
	case c.body.binary:
		var text []byte
		if text, err = json.Marshal(c.body.data); err == nil { // Base64
			err = p.Send(ctx, text)
		}
	default:
		err = p.Send(ctx, input.StripBOM(c.body.data))
	}
	if err != nil {
		if s := p.Status(); ctx.Err() != nil && s.Reason != "" {
			if unknown := c.checkStreamExists(p, name); unknown != nil {
				s.Reason = redact(c.http, toProblem(unknown)).Message
			}
			if len(s.Channels) == 0 {
				s.Reason = "the stream has no consumer: " + s.Reason
			}
			err = fmt.Errorf("%w: %s", streams.ErrOffline, s.Reason)
		}
		return response{}, err
	}
	return response{value: outcome{OK: true}}, nil
}

// firstConsumerTimeout is how long a new producer waits for a consumer before its stream is reported as unknown.
const firstConsumerTimeout = 2 * time.Second

// awaitStream waits briefly for a consumer, and returns an error if no other node has the stream. A mistyped name
// therefore fails quickly and leaves no producer behind. A client that expects a consumer to start later skips this check
// by setting the timeout parameter.
func (c *call) awaitStream(ctx context.Context, p *producer, name string) error {
	if _, hasTimeout := c.params["timeout"]; hasTimeout || p.wanted() {
		return nil
	}
	waitCtx, cancel := context.WithTimeout(ctx, max(firstConsumerTimeout+c.allowance(), c.remainingDiscovery()))
	defer cancel()
	_ = p.When().Subscribed(waitCtx)
	if ctx.Err() != nil {
		return nil // Send reports the error.
	}
	return c.awaitDiscovery(ctx, func() error { return c.checkStreamExists(p, name) })
}

// checkStreamExists returns an error if nothing but p uses the stream.
func (s *server) checkStreamExists(p *producer, name string) error {
	if p.wanted() {
		return nil
	}
	for range s.net.Discovery().Catalog().WithStream(id.Of(name)) {
		return nil
	}
	others := slices.DeleteFunc(s.advertised(streamsOf), func(other string) bool { return other == name })
	return s.missingName("stream", name, others)
}

// producerCache holds the producers through which clients publish. All requests for a stream share one producer.
type producerCache struct {
	refCache[string, *producer]
	server *server
}

// producer is a cached stream producer.
type producer struct {
	refCount[string]
	*streams.JSONProducer
	everWanted atomic.Bool // caches a true result of wanted
}

// close waits for slow consumers. It ignores the error, because each publisher has already received the result of its send.
func (p *producer) close() { p.Close() }

// hasQueuedItems reports whether closing the producer could drop items that a slow or paused consumer has yet to receive.
func (p *producer) hasQueuedItems() bool {
	return slices.ContainsFunc(p.Status().Channels, func(c streams.Channel) bool { return c.Stats().Queued > 0 })
}

// wanted reports whether a consumer has ever tried to subscribe, or the local program also produces the stream. A producer
// that is not wanted closes with its last user.
func (p *producer) wanted() bool {
	if !p.everWanted.Load() {
		if s := p.Status(); len(s.Channels)+len(s.Refused) > 0 {
			p.everWanted.Store(true)
		}
	}
	return p.everWanted.Load()
}

// get returns the producer of a stream, creating it if necessary. The caller must pass it to put when it is done. If the
// cache is full, get evicts the least recently used idle producer.
func (pc *producerCache) get(name string) (*producer, error) {
	return pc.acquire(name, func() (*producer, error) {
		if limit := pc.server.limits.streams; len(pc.entries) >= limit {
			oldest, ok := pc.evictLocked()
			if !ok {
				return nil, errorf(functions.ResourceExhausted, "clients are publishing to too many streams: the limit is %d", limit)
			}
			pc.server.spawn(oldest.close)
		}
		producedLocally := pc.server.net.Discovery().Me().HasStream(id.Of(name))
		inner, err := streams.ProduceJSON(pc.server.net, name)
		if err != nil {
			return nil, err
		}
		p := &producer{JSONProducer: inner}
		p.everWanted.Store(producedLocally)
		return p, nil
	})
}

// put releases a producer after get.
func (pc *producerCache) put(p *producer) {
	if pc.release(p) {
		p.close()
	}
}

// streamWatch runs one consumer of a stream and publishes the items to all of its subscribers.
type streamWatch struct {
	source   *source
	consumer *streams.Consumer[json.RawMessage]
	epoch    string // random prefix that distinguishes the positions of this watch from all others
	latest   latestTable

	mu      sync.Mutex // guards the following fields, and keeps next equal to the feed's next sequence number
	next    uint64
	offline string // why there is no producer; empty if there is one or it is not known yet
}

// subscribeStream subscribes to a stream. The feed buffers the items that arrive while a client reconnects.
func (s *subscriber) subscribeStream(name, at string) (*subscription, error) {
	source, err := s.hub.open("streams/"+input.Text(name), func(src *source) error {
		w := &streamWatch{source: src, epoch: strings.ToLower(rand.Text()[:8])}
		consumer, err := streams.ConsumeJSON(s.net, name, streams.OnGap(w.gap), streams.OnlineWhen(streams.AtLeast(1)))
		if err != nil {
			return err
		}
		w.consumer, src.impl = consumer, w
		s.hub.spawn(src, func() {
			defer consumer.Close()
			w.receive(s.server)
		})
		s.server.spawn(func() { w.reportOffline(s.server, input.Text(name)) })
		return nil
	})
	if err != nil {
		return nil, err
	}
	w := source.impl.(*streamWatch)
	return &subscription{source: source, feed: source.feed, position: at, catchUp: w.catchUp, latest: w.latest.cursor(at != "")}, nil
}

func (w *streamWatch) publish(body string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	w.source.feed.publish(event{body: body, position: w.position(w.next)})
}

// position encodes the position of a subscriber whose next event has the sequence number next.
func (w *streamWatch) position(next uint64) string {
	return w.epoch + "." + strconv.FormatUint(next, 36)
}

// receive publishes the stream's items until the source closes.
func (w *streamWatch) receive(s *server) {
	var info streamkey.Info
	ctx := streamkey.WithInfo(w.source.ctx, &info)
	blank := streamkey.Info{OnForget: w.latest.forget}
	for {
		info = blank
		item, from, err := w.consumer.RecvFrom(ctx)
		if err != nil {
			return
		}
		name, _ := jsonString(s.net.Discovery().Describe(from))
		end := `}`
		if info.Replaceable() {
			end = `,"slot":` + strconv.FormatUint(w.latest.slot(from, info.Key), 10) + end
		}
		body := `"kind":"item","value":` + string(compact(item)) + `,"from":` + string(name) + end
		if info.Replaceable() {
			w.publishLatest(from, info, body)
		} else {
			w.source.feed.awaitRoom(ctx, len(body), streams.DefaultStallTimeout)
			w.publish(body)
		}
	}
}

func (w *streamWatch) gap(g streams.Gap) { w.publish(gapBody(g.Lost, g.Cause.String())) }

// gapBody returns the body of an event that reports lost items. lost is zero if their number is unknown.
func gapBody(lost uint64, reason string) string {
	text, _ := jsonString(reason)
	if lost == 0 {
		return `"kind":"gap","why":` + string(text) + `}`
	}
	return `"kind":"gap","lost":` + strconv.FormatUint(lost, 10) + `,"why":` + string(text) + `}`
}

// firstProducerTimeout is how long a new consumer waits for a producer before its stream is reported as offline.
const firstProducerTimeout = 2 * time.Second

// reportOffline notifies the subscribers whenever the stream loses its last producer or has a producer again.
func (w *streamWatch) reportOffline(s *server, name string) {
	when := w.consumer.When()
	ctx, cancel := context.WithTimeout(w.source.ctx, firstProducerTimeout+s.allowance())
	_ = when.Online(ctx)
	cancel()
	for when.Offline(w.source.ctx) == nil {
		w.setOffline(s.offlineReason(w.consumer.Status(), name))
		if when.Online(w.source.ctx) != nil {
			return
		}
		w.setOffline("")
	}
}

func (w *streamWatch) setOffline(reason string) {
	w.mu.Lock()
	w.offline = reason
	w.mu.Unlock()
	w.publish(offlineEvent(reason).body)
}

// offlineReason explains why a consumer with the given status has no producer.
func (s *server) offlineReason(status streams.Status, name string) string {
	switch names := s.advertised(streamsOf); {
	case !slices.Contains(names, name):
		p := toProblem(unknownName("stream", name, names))
		if s.options.validator != nil { // Subscribers with different scopes share the event.
			return p.redacted
		}
		return p.Message
	case len(status.Refused) > 0:
		return fmt.Sprint(status.Refused[0])
	case status.Reason != "":
		return status.Reason
	case status.Note != "":
		return status.Note
	default:
		return "no node produces it"
	}
}

// catchUp implements subscription.catchUp. Lost items cannot be fetched again, so the subscriber receives a gap event.
func (w *streamWatch) catchUp(sub *subscription, lost uint64, fresh bool) error {
	if !fresh {
		sub.next += lost
		return sub.write(event{body: gapBody(lost, "the client was too slow"), position: w.position(sub.next)})
	}
	next := sub.feed.next()
	epoch, number, _ := strings.Cut(sub.position, ".")
	if n, err := strconv.ParseUint(number, 36, 64); err == nil && epoch == w.epoch && n <= next {
		sub.next = n
		return nil
	}
	missed := sub.position != ""
	sub.next = next
	sub.position = w.position(next)
	if missed {
		if err := sub.write(event{body: gapBody(0, "this server does not have the events after the given ID")}); err != nil {
			return err
		}
	}
	w.mu.Lock()
	reason := w.offline
	w.mu.Unlock()
	if err := sub.write(event{body: `"kind":"ready"}`}); err != nil || reason == "" {
		return err
	}
	return sub.write(offlineEvent(reason))
}
