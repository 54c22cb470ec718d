package web

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/mosaik-go/mosaik/internal/monitor"
)

// watcher has the state of the network. It begins to watch when the state is first asked for.
type watcher struct {
	mu   sync.Mutex
	live *monitor.Watcher
}

// watched returns the watcher of the site, or nil if the site has ended.
func (s *site) watched() *monitor.Watcher {
	s.watcher.mu.Lock()
	defer s.watcher.mu.Unlock()
	if s.watcher.live == nil && s.life.Err() == nil {
		w := monitor.Start(s.net)
		if !s.background(func() {
			<-s.life.Done()
			w.Close()
		}) {
			w.Close()
			return nil
		}
		s.watcher.live = w
	}
	return s.watcher.live
}

var briefParam = param{"brief", flag, fmt.Sprintf("With the status: only the latest %d events, instead of all that the server remembers.", monitor.EventsBrief)}

func statusRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/status", does: "Show the nodes, groups, streams and functions of the network, what is wrong and what has happened", serve: getStatus, gives: monitor.State{},
			params: []param{briefParam}},
	}
}

func getStatus(ctx context.Context, c *call) (answer, error) {
	for {
		w := c.watched()
		if w == nil {
			return answer{}, context.Cause(c.life)
		}
		state, changed := w.State(get(c, "brief", false))
		if state != nil {
			return answer{value: json.RawMessage(state)}, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return answer{}, context.Cause(ctx)
		}
	}
}

// followStatus follows the state of the network. Only the latest one counts.
func (w *follower) followStatus() (*following, error) {
	name, brief := "status", get(w.call, "brief", false)
	if brief {
		name = "status, brief"
	}
	source, err := w.hub.use(name, func(s *source) error {
		s.feed.keep = 1
		watched := w.watched()
		if watched == nil {
			return context.Cause(w.life)
		}
		w.hub.background(s, func() {
			for s.life.Err() == nil {
				state, changed := watched.State(brief)
				if state != nil {
					s.feed.publish(note{body: `"kind":"status","value":` + string(state) + `}`})
				}
				select {
				case <-changed:
				case <-s.life.Done():
				}
			}
		})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &following{source: source, feed: source.feed, at: "-", recover: func(f *following, lost uint64, _ bool) error {
		f.next += lost
		return nil
	}}, nil
}
