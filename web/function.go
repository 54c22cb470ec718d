package web

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/input"
)

func functionRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/functions", does: "List the functions that nodes serve", serve: listFunctions, gives: names{}},
		{method: "POST", path: "api/functions/{name}", does: "Call a function with the body as its argument", serve: callFunction, takes: anyValue{}, gives: anyValue{}, usual: callTimeout,
			params: []param{{"timeout", span, "How long the call may take, 30s if it is not given, and 5m at most. A function that answers with a stream has no limit without it."}}},
	}
}

func listFunctions(_ context.Context, c *call) (answer, error) {
	return answer{value: names{c.offered(functionsOf)}}, nil
}

// schemas remembers for a short time what functions take.
type schemas struct {
	mu sync.Mutex
	of map[string]known
}

type known struct {
	functions.Schema
	until time.Time
}

const (
	callTimeout   = 30 * time.Second // as functions.Timeout has it
	streamTimeout = 365 * 24 * time.Hour
	schemaFresh   = 10 * time.Second
	schemasMost   = 1000
)

func (m *schemas) get(ctx context.Context, c *call, name string) (functions.Schema, error) {
	m.mu.Lock()
	k := m.of[name]
	m.mu.Unlock()
	if time.Now().Before(k.until) {
		return k.Schema, nil
	}
	s, err := functions.SchemaOf(ctx, c.net, name)
	if err != nil {
		return s, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.of == nil || len(m.of) >= schemasMost {
		m.of = make(map[string]known)
	}
	m.of[name] = known{s, time.Now().Add(schemaFresh)}
	return s, nil
}

func callFunction(ctx context.Context, c *call) (answer, error) {
	name := input.Text(c.parts["name"])
	if err := c.look(ctx, func() error {
		if names := c.offered(functionsOf); !slices.Contains(names, name) {
			return missing("function", name, names)
		}
		return nil
	}); err != nil {
		return answer{}, err
	}
	s, err := c.schemas.get(ctx, c, name)
	if err != nil {
		return answer{}, err
	}
	argument := json.RawMessage("null")
	if strings.HasPrefix(s.Request, "{") {
		argument = json.RawMessage("{}")
	}
	if len(c.body) > 0 || s.Request == "string" {
		v, err := c.value(s.RequestCodec + " " + s.Request)
		if err != nil {
			return answer{}, err
		}
		argument = json.RawMessage(v)
	}
	if s.Stream {
		return c.streamed(name, string(argument))
	}
	for text, err := range functions.CallJSON(ctx, c.net, name, string(argument)) {
		return answer{value: json.RawMessage(text)}, err
	}
	return answer{}, fmt.Errorf("the function %q has not answered", name)
}

// streamed sends the answers of a function as they come: as events if the client asks for them, and otherwise one in a line.
func (c *call) streamed(name, argument string) (answer, error) {
	if c.out == nil {
		return answer{}, wrongf("Idempotency-Key", "the function %q answers with a stream, which is not kept for a repeated request", name)
	}
	ctx, cancel := c.lasting()
	defer cancel()
	out := &itemWriter{call: c, control: http.NewResponseController(c.out), events: strings.Contains(c.http.Header.Get("Accept"), "text/event-stream")}
	_ = out.control.SetWriteDeadline(time.Time{}) // the first item may take long
	stop := out.startHeartbeats(cancel)
	defer stop()
	for text, err := range functions.CallJSON(ctx, c.net, name, argument, functions.Timeout(streamTimeout)) {
		if err != nil {
			stop()
			return answer{}, out.fail(err)
		}
		if err := out.item("", compact(json.RawMessage(text))); err != nil {
			return answer{}, err
		}
	}
	return answer{}, out.write("") // sends the headers if there was no item
}

// itemWriter writes the response of a streaming function.
type itemWriter struct {
	call    *call
	control *http.ResponseController
	events  bool       // server-sent events instead of JSON Lines
	mu      sync.Mutex // guards the response and call.sent while heartbeats run
}

// write sends text to the client, after the headers if they were not sent yet.
func (w *itemWriter) write(text string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.call
	if !c.sent {
		c.sent = true
		h := c.out.Header()
		h.Set("Content-Type", "application/jsonl")
		if w.events {
			h.Set("Content-Type", "text/event-stream")
		}
		h.Set("Cache-Control", "no-store")
		h.Set("X-Accel-Buffering", "no")
	}
	_ = w.control.SetWriteDeadline(time.Now().Add(c.limits.stall))
	if _, err := io.WriteString(c.out, text); err != nil {
		return err
	}
	defer w.control.SetWriteDeadline(time.Time{}) // as for subscribers
	return w.control.Flush()
}

// item sends a JSON text. fields are lines that precede it in a server-sent event.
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
	problem, _ := json.Marshal(map[string]any{"error": explain(err)})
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
		tick := time.NewTicker(w.call.limits.heartbeat)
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
