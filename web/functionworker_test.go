package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	resizeRequest struct {
		Name  string `mosaik:"name"`
		Width int
	}
	resizeResponse struct {
		Bytes int64
		Note  string
	}
)

// workerLab has two servers, on nodes 0 and 1, and a Go caller on node 2. It runs in virtual time.
type workerLab struct {
	t       *testing.T
	net     *testnet.Net
	servers [2]http.Handler
	caller  *functions.Caller[resizeRequest, resizeResponse]
}

func withWorkerLab(t *testing.T, do func(*testing.T, *workerLab), opts ...functions.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &workerLab{t: t, net: testnet.Simulated(t, 3).Net}
		l.net.DiscoverAll(t.Context())
		l.servers = [2]http.Handler{Handler(l.net.Node(0)), Handler(l.net.Node(1))}
		var err error
		if l.caller, err = functions.NewCaller[resizeRequest, resizeResponse](l.net.Node(2), "resize", opts...); err != nil {
			t.Fatal(err)
		}
		defer l.caller.Close()
		do(t, l)
	})
}

// post sends a request for a path below api/functions/, checks the status, and returns the body.
func (l *workerLab) post(server, status int, path, body string) string {
	l.t.Helper()
	r := httptest.NewRequest("POST", "http://localhost/api/functions/"+path, strings.NewReader(body))
	r.RemoteAddr = "127.0.0.1:1"
	w := httptest.NewRecorder()
	l.servers[server].ServeHTTP(w, r)
	if w.Code != status {
		l.t.Errorf("POST %s: got %d %.200s, want %d", path, w.Code, w.Body, status)
	}
	return w.Body.String()
}

func (l *workerLab) take(server int) (c takenCall) {
	l.t.Helper()
	if err := json.Unmarshal([]byte(l.post(server, 200, "resize/take", "")), &c); err != nil {
		l.t.Fatal(err)
	}
	return c
}

func (l *workerLab) end(server, status int, c takenCall, result string) string {
	l.t.Helper()
	return l.post(server, status, "resize/calls/"+c.ID+"/result", result)
}

// call starts a call and returns a function that waits for its result.
func (l *workerLab) call(ctx context.Context) func() (resizeResponse, error) {
	done := make(chan functions.Result[resizeResponse], 1)
	go func() {
		v, err := l.caller.Call(ctx, resizeRequest{"cat", 200})
		done <- functions.Result[resizeResponse]{Value: v, Err: err}
	}()
	return func() (resizeResponse, error) {
		r := <-done
		return r.Value, r.Err
	}
}

func (l *workerLab) advertised() bool {
	return slices.Contains(functionsOf(l.net.Node(0).Discovery().Catalog().Local()), "resize")
}

// A worker takes a call at one server and reports to the other.
func TestWorkerServesGoCaller(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		wait := l.call(t.Context())
		c := l.take(0)
		if string(c.Argument) != `{"name":"cat","Width":200}` || c.TimeoutMS < 25_000 || c.TimeoutMS > 30_000 || c.LeaseMS != 10_000 {
			t.Errorf("took %s with %+v", c.Argument, c)
		}
		for server := range 4 { // longer than the lease
			time.Sleep(5 * time.Second)
			l.post(server%2, 200, "resize/calls/"+c.ID+"/extend", "")
		}
		l.post(1, 404, "other/calls/"+c.ID+"/result", `{"value":1}`)
		for _, bad := range []string{``, `{}`, `{"value":1,"declined":true}`, `{"value":"\ud83d"}`, `{"error":{"code":"oops"}}`, `{"value":1} 2`} {
			l.end(1, 400, c, bad)
		}
		l.end(1, 413, c, `{"value":"`+strings.Repeat("x", functions.MaxBytes)+`"}`)
		l.end(1, 200, c, `{"value":{"bytes":9007199254740993,"Note":null,"extra":[1]}}`)
		l.end(1, 404, c, `{"value":1}`)
		if v, err := wait(); err != nil || v != (resizeResponse{Bytes: 9007199254740993}) {
			t.Errorf("got %+v, %v", v, err)
		}

		for result, want := range map[string]string{
			`{"error":{"code":"not_found","message":"no cat"}}`: "not found: no cat",
			`{"error":{"message":"boom"}}`:                      "unknown: boom",
			`{"value":{"Bytes":"many"}}`:                        "internal: the response does not match",
		} {
			wait = l.call(t.Context())
			l.end(0, 200, l.take(1), result)
			_, err := wait()
			if e, ok := errors.AsType[*functions.Error](err); !ok || !strings.HasPrefix(fmt.Sprint(e.Code, ": ", e.Message), want) {
				t.Errorf("%s: got %v, want %s", result, err, want)
			}
		}
	})
}

func TestWorkerServesHTTPCaller(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		for body, want := range map[string]string{`{"n":10769150350006150715113082367}`: "", `null`: "", ``: `null`, `some text`: `"some text"`} {
			if want == "" {
				want = body
			}
			done := make(chan struct{})
			go func() {
				defer close(done)
				c := l.take(0)
				l.end(0, 200, c, `{"value":`+string(c.Argument)+`}`)
			}()
			time.Sleep(5 * time.Second)
			if got := l.post(1, 200, "resize", body); strings.TrimSpace(got) != want {
				t.Errorf("call with %q returned %s, want %s", body, got, want)
			}
			<-done
		}
	})
}

// A call moves on from a server whose workers have left, and from a worker that declines it.
func TestCallWithoutWorkerHasNotBegun(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		l.post(0, 204, "resize/take?wait=2s", "")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := l.call(ctx)(); !errors.Is(err, functions.ErrNotBegun) || !l.advertised() {
			t.Errorf("got %v, want ErrNotBegun from a function that is still advertised", err)
		}
		time.Sleep(1100 * time.Millisecond)
		if l.advertised() {
			t.Error("the function was not withdrawn")
		}

		l.post(0, 204, "resize/take?wait=2s", "")
		wait := l.call(t.Context())
		l.end(0, 200, l.take(1), `{"declined":true}`)
		l.end(0, 200, l.take(0), `{"value":{"Bytes":1.0}}`)
		if v, err := wait(); err != nil || v.Bytes != 1 {
			t.Errorf("got %+v, %v", v, err)
		}

		// Behind a round-robin proxy, each call finds the only worker quickly.
		start := time.Now()
		for i := range 50 {
			wait := l.call(t.Context())
			l.end(0, 200, l.take(i%2), `{"value":null}`)
			if _, err := wait(); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("50 calls took %v", took)
		}
	})
}

func TestSilentWorker(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		wait := l.call(t.Context())
		c, start := l.take(0), time.Now()
		_, err := wait()
		if !errors.Is(err, functions.ErrOutcomeUnknown) || time.Since(start) > 11*time.Second {
			t.Errorf("got %v after %v, want ErrOutcomeUnknown after the lease", err, time.Since(start))
		}
		if errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the expired lease is reported as a timeout of the call: %v", err)
		}
		l.end(1, 404, c, `{"value":null}`)

		ctx, cancel := context.WithCancel(t.Context())
		wait = l.call(ctx)
		c = l.take(0)
		cancel()
		_, _ = wait()
		time.Sleep(time.Second)
		l.post(1, 404, "resize/calls/"+c.ID+"/extend", "")
		l.post(1, 404, "resize/calls/nonsense/extend", "")
	})
}

// The timers of the caller and the handler fire at about the same time, and the result must not depend on their order.
func TestCallTimesOutInWorker(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		// A call carries its timeout in microseconds, so the handler's deadline is the earlier one.
		const timeout = 2*time.Second + 500*time.Microsecond + 999*time.Nanosecond
		for i := range 20 {
			var worker sync.WaitGroup
			worker.Go(func() {
				// A JavaScript function that is aborted at its timeout throws an error without a code.
				c := l.take(0)
				time.Sleep(time.Duration(c.TimeoutMS) * time.Millisecond)
				l.end(0, 404, c, `{"error":{"code":"unknown","message":"The operation was aborted"}}`)
			})
			time.Sleep(time.Second) // for the other server to discover the function
			body := l.post(i%2, 504, "resize?timeout="+url.QueryEscape(timeout.String()), "")
			if !strings.Contains(body, `"code":"deadline_exceeded"`) || !strings.Contains(body, `"effect":"unknown"`) {
				t.Errorf("got %s, want deadline_exceeded with an unknown effect", body)
			}
			worker.Wait()
		}
	})
}

// lateTimer is a context that has a deadline, and is not done when the deadline passes.
type lateTimer struct {
	context.Context
	deadline time.Time
}

func (c lateTimer) Deadline() (time.Time, bool) { return c.deadline, true }

func TestHandlerNoticesTimeoutBeforeCaller(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		wait := l.call(lateTimer{t.Context(), time.Now().Add(5 * time.Second)})
		l.take(0)
		if _, err := wait(); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, functions.ErrOutcomeUnknown) {
			t.Errorf("got %v, want DeadlineExceeded and ErrOutcomeUnknown", err)
		}
	})
}

func TestIdempotentCallOutlivesWorker(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		wait := l.call(t.Context())
		l.take(0)
		l.end(1, 200, l.take(1), `{"value":{"Bytes":2}}`)
		if v, err := wait(); err != nil || v.Bytes != 2 {
			t.Errorf("got %+v, %v", v, err)
		}
	}, functions.Idempotent())
}

// A node that is closing still delivers the result of a running call.
func TestWorkerOutlivesServer(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		wait := l.call(t.Context())
		c, closed := l.take(0), make(chan error, 1)
		go func() { closed <- l.net.Node(0).Close() }()
		time.Sleep(2 * time.Second)
		l.end(1, 200, c, `{"value":{"Bytes":3}}`)
		if v, err := wait(); err != nil || v.Bytes != 3 || <-closed != nil {
			t.Errorf("got %+v, %v", v, err)
		}
		l.end(1, 503, c, `{"value":null}`)

		h, err := functions.Serve(l.net.Node(1), "own", func(context.Context, int) (int, error) { return 0, nil })
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		l.post(1, 409, "own/take", "")
	})
}

func TestLongErrorMessageIsMarked(t *testing.T) {
	t.Parallel()
	for _, message := range []string{strings.Repeat("é", maxErrorMessage/2), "x" + strings.Repeat("é", maxErrorMessage/2)} {
		r, err := (&callFailure{Message: message}).report()
		if err != nil || len(r.Text) > maxErrorMessage || !utf8.ValidString(r.Text) || (r.Text == message) == strings.HasSuffix(r.Text, "(truncated)") {
			t.Errorf("a message of %d bytes became %d bytes that end with %q; error: %v", len(message), len(r.Text), r.Text[len(r.Text)-20:], err)
		}
	}
}
