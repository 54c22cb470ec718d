package web

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

const followPath = "api/follow"

func followRoutes() []*route {
	return []*route{
		{method: "GET", path: followPath, does: "Follow collections, keys of maps, streams and the status, as server-sent events", stream: follow, gives: lines{},
			params: []param{
				{"of", texts, "What to follow, such as maps/visits, maps/visits/home, streams/prices or status: a path below api/. May be given several times."},
				{"after", text, "The id of the last event that was received, in place of the header Last-Event-ID."},
				{"changes", flag, "Leave out what there is already, and begin with the first change."},
				briefParam,
			}},
	}
}

// follower is a client that follows one thing or several.
type follower struct {
	*call
	ctx     context.Context
	out     http.ResponseWriter
	control *http.ResponseController
	news    chan struct{} // capacity one
	of      []*following
	pending *[]byte // what was not sent yet; nil: nothing
}

// following is one of the things that a client follows.
type following struct {
	client *follower
	source *source
	feed   *feed
	begin  string              // of each event, with the name that the client gave
	next   uint64              // number of the next note
	seen   collections.Version // notes on versions up to this one are known already
	at     string              // position, for the id of events
	off    bool                // the client was told that it is offline

	// recover sends what a follower needs after notes were lost, or at its beginning, when fresh is true.
	recover func(f *following, lost uint64, fresh bool) error
	leave   func()
}

const (
	followMost = 100 // things that one client follows
	sendMost   = 32 << 10
	readMost   = 32 // notes at a time
)

// heartbeatComment keeps clients and proxies from closing an idle event stream.
const heartbeatComment = ": still here\n\n"

// wake has the follower read its feeds.
func (w *follower) wake() {
	select {
	case w.news <- struct{}{}:
	default:
	}
}

func follow(out http.ResponseWriter, c *call) error {
	if n := c.following.Add(1); n > int64(c.limits.followers) {
		c.following.Add(-1)
		return failf(functions.ResourceExhausted, "%d clients follow something, which is the limit", c.limits.followers)
	}
	defer c.following.Add(-1)
	w := &follower{call: c, out: out, control: http.NewResponseController(out), news: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(c.http.Context())
	defer cancel()
	defer context.AfterFunc(c.life, cancel)()
	w.ctx = ctx
	defer w.leave()
	if err := w.open(); err != nil {
		return err
	}
	h := out.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // nginx would hold events back
	if c.http.Method == http.MethodHead {
		return nil
	}
	w.add("retry: 1000\n\n")
	_ = w.run() // the client is gone
	return nil
}

// open joins the feeds that the client asks for.
func (w *follower) open() error {
	names := get(w.call, "of", []string(nil))
	if len(names) == 0 || len(names) > followMost {
		return wrongf("of", "of is given %d times, and must be 1 to %d times, such as of=maps/visits", len(names), followMost)
	}
	after := w.http.Header.Get("Last-Event-ID")
	if after == "" {
		after = get(w.call, "after", "")
	}
	at := make([]string, len(names))
	if after != "" {
		if at = strings.Split(after, ","); len(at) != len(names) || strings.ContainsAny(after, "\r\n") {
			return wrongf("after", "%.80q is no id of an event for these %d", after, len(names))
		}
	}
	ctx, cancel := context.WithTimeout(w.ctx, timeoutUsual)
	defer cancel()
	for i, name := range names {
		f, err := w.join(ctx, name, at[i])
		if err != nil {
			return err
		}
		quoted, err := json.Marshal(name)
		if err != nil {
			return err
		}
		f.client, f.begin = w, `{"of":`+string(quoted)+","
		w.of = append(w.of, f)
		f.feed.join(w)
	}
	return nil
}

// join returns what a path below api/ stands for.
func (w *follower) join(ctx context.Context, path, at string) (*following, error) {
	parts := strings.Split(path, "/")
	for i, p := range parts {
		var err error
		if parts[i], err = url.PathUnescape(p); err != nil {
			return nil, wrongf("of", "%.80q cannot be read: %v", path, err)
		}
	}
	switch {
	case path == "status":
		return w.followStatus()
	case len(parts) == 2 && parts[0] == "streams" && parts[1] != "":
		return w.followStream(parts[1], at)
	}
	for _, k := range kinds {
		if parts[0] == k.path && (len(parts) == 2 || len(parts) == 3 && k.get != nil) && parts[1] != "" {
			return w.followCollection(ctx, k, parts[1:], at)
		}
	}
	return nil, wrongf("of", "%.80q cannot be followed, but status, streams/NAME, maps/NAME, maps/NAME/KEY, lists/NAME for a vec, and other collections", path)
}

func (w *follower) leave() {
	for _, f := range w.of {
		f.feed.leave(w)
		if f.leave != nil {
			f.leave()
		}
		w.hub.leave(f.source)
	}
}

// run sends events until the client is gone or something that it follows has ended.
func (w *follower) run() error {
	for _, f := range w.of {
		if err := f.recover(f, 0, true); err != nil {
			return err
		}
	}
	ping := time.NewTimer(w.limits.heartbeat)
	defer ping.Stop()
	for {
		over, err := w.read()
		if err == nil {
			err = w.send()
		}
		if err != nil || over {
			return err
		}
		ping.Reset(w.limits.heartbeat)
		select {
		case <-w.news:
		case <-ping.C:
			w.add(heartbeatComment)
		case <-w.ctx.Done():
			return context.Cause(w.ctx)
		}
	}
}

// read adds what is new in the feeds. over says that one has ended.
func (w *follower) read() (over bool, err error) {
	var notes [readMost]note
	for _, f := range w.of {
		for {
			n, lost, ended := f.feed.read(f.next, notes[:])
			over = over || ended
			if lost > 0 {
				if err := f.recover(f, lost, false); err != nil {
					return over, err
				}
				continue
			}
			f.next += uint64(n)
			for _, x := range notes[:n] {
				if err := f.write(x); err != nil {
					return over, err
				}
			}
			if n < len(notes) {
				break
			}
		}
	}
	return over, nil
}

// write adds a note as an event.
func (f *following) write(n note) error {
	switch {
	case n.version != 0 && n.version <= f.seen:
		return nil
	case strings.HasPrefix(n.body, `"kind":"offline"`):
		if f.off {
			return nil
		}
		f.off = true
	case strings.HasPrefix(n.body, `"kind":"online"`):
		f.off = false
	}
	if n.at != "" {
		f.at = n.at
	}
	w := f.client
	w.add("id: ")
	for i, other := range w.of {
		if i > 0 {
			w.add(",")
		}
		w.add(other.at)
	}
	w.add("\ndata: ")
	w.add(f.begin)
	w.add(n.body)
	w.add("\n\n")
	if len(*w.pending) < sendMost {
		return nil
	}
	return w.send()
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

func (w *follower) add(text string) {
	if w.pending == nil {
		w.pending = buffers.Get().(*[]byte)
	}
	*w.pending = append(*w.pending, text...)
}

// send hands what was added to the client. It fails if the client does not take it.
func (w *follower) send() error {
	if w.pending == nil {
		return nil
	}
	_ = w.control.SetWriteDeadline(time.Now().Add(w.limits.stall)) // where there are no deadlines, the server has others
	_, err := w.out.Write(*w.pending)
	if cap(*w.pending) <= 2*sendMost {
		*w.pending = (*w.pending)[:0]
		buffers.Put(w.pending)
	}
	if w.pending = nil; err == nil {
		err = w.control.Flush()
	}
	_ = w.control.SetWriteDeadline(time.Time{}) // HTTP/2 ends a stream at its deadline, also if nothing is to be sent
	return err
}

// followers counts the clients that follow something.
type followers = atomic.Int64
