package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"

	"github.com/mosaik-go/mosaik/internal/app/monitor"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/scope"
)

// statusWatcher holds the watcher of the network's status, which starts with the handler.
type statusWatcher struct {
	mu   sync.Mutex
	live *monitor.Watcher
}

// liveWatcher returns the status watcher, starting it if necessary. It returns nil if the server closed before that.
func (s *server) liveWatcher() *monitor.Watcher {
	s.statusWatcher.mu.Lock()
	defer s.statusWatcher.mu.Unlock()
	if s.statusWatcher.live == nil && s.baseCtx.Err() == nil {
		w := monitor.Start(s.net)
		if !s.spawn(func() {
			<-s.baseCtx.Done()
			w.Close()
		}) {
			w.Close()
			return nil
		}
		s.statusWatcher.live = w
	}
	return s.statusWatcher.live
}

var briefParam = param{"brief", boolParam, fmt.Sprintf("Include only the latest %d events in the status, instead of all that the server has stored.", monitor.BriefEvents)}

func statusRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/status", summary: "Show the nodes, groups, streams and functions of the network, with current problems and recent events", serve: getStatus, response: monitor.State{},
			params: []param{briefParam}},
	}
}

func getStatus(ctx context.Context, c *call) (response, error) {
	for {
		w := c.liveWatcher()
		if w == nil {
			return response{}, context.Cause(c.baseCtx)
		}
		state, changed := w.State(queryParam(c.params, "brief", false))
		if state != nil {
			return response{value: json.RawMessage(state)}, nil
		}
		if !chans.Wait(ctx, changed) {
			return response{}, context.Cause(ctx)
		}
	}
}

// nodeStatusPath is the path of the serving node's own status.
const nodeStatusPath = "status"

// serveNodeStatus responds to an admitted request for nodeStatusPath. The status includes the errors of jobs, so it needs
// the same scope as api/status. If serveNodeStatus returns an error, the caller writes the response.
func (s *server) serveNodeStatus(w http.ResponseWriter, r *http.Request) error {
	if !isSafeMethod(r.Method) {
		return methodNotAllowed(r.Method, []string{http.MethodGet})
	}
	if err := requireAccessToAll(scopesOf(r), scope.Read); err != nil {
		return err
	}
	setCacheHeaders(w.Header(), "")
	w.Header()["Content-Type"] = jsonContentType
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	_ = out.Encode(s.net.Status()) // An error means that the client has disconnected.
	return nil
}

// subscribeStatus subscribes to the status of the network. A slow subscriber skips to the latest status.
func (s *subscriber) subscribeStatus() (*subscription, error) {
	name, brief := "status", queryParam(s.params, "brief", false)
	if brief {
		name = "status, brief"
	}
	source, err := s.hub.open(name, func(src *source) error {
		src.feed.maxEvents = 1
		watcher := s.liveWatcher()
		if watcher == nil {
			return context.Cause(s.baseCtx)
		}
		s.hub.spawn(src, func() {
			for src.ctx.Err() == nil {
				state, changed := watcher.State(brief)
				if state != nil {
					src.feed.publish(event{body: `"kind":"status","value":` + string(state) + `}`})
				}
				chans.Wait(src.ctx, changed)
			}
		})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &subscription{source: source, feed: source.feed, position: "-", catchUp: func(sub *subscription, lost uint64, _ bool) error {
		sub.next += lost
		return nil
	}}, nil
}
