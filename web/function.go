package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/node"
)

const functionPath = "api/functions/{name}"

func functionRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/functions", summary: "List the functions that nodes serve", serve: listFunctions, response: names{}},
		{method: "POST", path: functionPath, summary: "Call a function with the request body as its argument", serve: callFunction, access: scope.Call, request: anyValue{}, response: anyValue{}, timeout: callTimeout,
			params: []param{{"timeout", durationParam, "Timeout of the call. The default is 30s and the maximum is 5m. A streaming function has no timeout by default."}}},
	}
}

func listFunctions(_ context.Context, c *call) (response, error) {
	return response{value: names{c.visible("function", c.advertised(functionsOf))}}, nil
}

// schemaCache caches the schemas of functions for schemaTTL. It is safe for concurrent use.
type schemaCache struct {
	mu     sync.Mutex
	byName map[string]cachedSchema
}

type cachedSchema struct {
	functions.Schema
	expires time.Time
}

const (
	callTimeout   = 30 * time.Second // the default of functions.Timeout
	streamTimeout = 365 * 24 * time.Hour
	schemaTTL     = 10 * time.Second
	maxSchemas    = 1000
)

func (sc *schemaCache) get(ctx context.Context, c *call, name string) (functions.Schema, error) {
	sc.mu.Lock()
	k := sc.byName[name]
	sc.mu.Unlock()
	if time.Now().Before(k.expires) {
		return k.Schema, nil
	}
	s, err := functions.SchemaOf(ctx, c.net, name)
	if err != nil {
		return s, err
	}
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if sc.byName == nil || len(sc.byName) >= maxSchemas {
		sc.byName = make(map[string]cachedSchema)
	}
	sc.byName[name] = cachedSchema{s, time.Now().Add(schemaTTL)}
	return s, nil
}

func callFunction(ctx context.Context, c *call) (response, error) {
	name := input.Text(c.pathParams["name"])
	if err := c.awaitDiscovery(ctx, func() error {
		if names := c.advertised(functionsOf); !slices.Contains(names, name) {
			if node.Of(c.net).Draining() { // The node may just have withdrawn it.
				return errShuttingDown
			}
			return c.missingName("function", name, names)
		}
		return nil
	}); err != nil {
		return response{}, err
	}
	s, err := c.schemas.get(ctx, c, name)
	if err != nil {
		return response{}, err
	}
	argument := json.RawMessage("null")
	if strings.HasPrefix(s.Request, "{") {
		argument = json.RawMessage("{}")
	}
	if len(c.body.data) > 0 || s.Request == "string" {
		v, err := c.body.as(s.RequestCodec + " " + s.Request)
		if err != nil {
			return response{}, err
		}
		argument = json.RawMessage(v)
	}
	if s.Stream {
		return c.callStreaming(name, string(argument))
	}
	for text, err := range functions.CallJSON(node.WithWork(ctx), c.net, name, string(argument)) {
		return response{value: json.RawMessage(text)}, err
	}
	return response{}, fmt.Errorf("function %q returned no response", name)
}

// callStreaming calls a streaming function and forwards its items as they arrive: as server-sent events if the client
// accepts them, and otherwise as JSON Lines.
func (c *call) callStreaming(name, argument string) (response, error) {
	if c.w == nil {
		return response{}, invalidf("Idempotency-Key", "function %q returns a stream, which cannot be replayed or deferred; omit the Idempotency-Key, "+
			"and send %s only with \"Accept: text/event-stream\"", name, heartbeatHeader)
	}
	ctx, cancel := c.streamContext()
	defer cancel()
	ctx, release := c.whileAdmitted(ctx)
	defer release()
	out := &itemWriter{call: c, events: acceptsEvents(c.http)}
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Time{}) // The first item may take arbitrarily long.
	stop := out.startHeartbeats(cancel)
	defer stop()
	for text, err := range functions.CallJSON(node.WithWork(ctx), c.net, name, argument, functions.Timeout(streamTimeout)) {
		if err != nil {
			stop()
			return response{}, out.fail(err)
		}
		if err := out.item("", compact(json.RawMessage(text))); err != nil {
			return response{}, err
		}
	}
	return response{}, out.write("") // Send the headers if there was no item.
}

// itemWriter writes the response of a streaming function.
type itemWriter struct {
	call   *call
	events bool       // server-sent events instead of JSON Lines
	mu     sync.Mutex // guards the response and call.sent while heartbeats run
}

// write sends text to the client, after the headers if they were not sent yet.
func (w *itemWriter) write(text string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.call
	if !c.sent {
		c.sent = true
		h := c.w.Header()
		h.Set("Content-Type", "application/jsonl")
		if w.events {
			h.Set("Content-Type", "text/event-stream")
		}
		h.Set("Cache-Control", "no-store")
		h.Set("X-Accel-Buffering", "no")
	}
	free, _ := c.holdResponse(len(text))
	defer free()
	return writeAndFlush(c.w, []byte(text), c.limits.writeTimeout)
}

// item sends one JSON value. fields are lines that precede it in a server-sent event.
func (w *itemWriter) item(fields string, text []byte) error {
	if w.events {
		return w.write(fields + "data: " + string(text) + "\n\n")
	}
	return w.write(string(text) + "\n")
}

// fail sends err as the last item, or returns it if the status was not sent yet. Heartbeats must have stopped.
func (w *itemWriter) fail(err error) error {
	if !w.call.sent {
		return err
	}
	problem, _ := json.Marshal(map[string]any{"error": toProblem(err)})
	return w.item("event: error\n", problem)
}

// startHeartbeats sends comments on an event stream until stop is called, and calls abort if one cannot be sent. JSON Lines
// has no comments. stop waits for the goroutine, and may be called repeatedly.
func (w *itemWriter) startHeartbeats(abort func()) (stop func()) {
	if !w.events {
		return func() {}
	}
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.NewTicker(w.call.commentInterval())
		defer tick.Stop()
		for {
			select {
			case <-stopped:
				return
			case <-tick.C:
				if w.write(heartbeatComment) != nil {
					abort()
					return
				}
			}
		}
	})
	return sync.OnceFunc(func() {
		close(stopped)
		running.Wait()
	})
}
