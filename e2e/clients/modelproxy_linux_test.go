package clients

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	// modelPoll replaces the duration of the first poll of a wait, so that a wait for longer than a poll takes little time.
	modelPoll = time.Second
	// modelBatchBytes is the limit of the response to a batch of jobs, with room for their descriptions.
	modelBatchBytes = 4<<20 + 64<<10
)

// modelProxy is the load balancer through which some steps of the model reach the nodes. It sends each request to the next node,
// shortens polls, loses the first response to a request with an invalid item, and checks the size of the batches.
type modelProxy struct {
	t        *testing.T
	urls     []string
	requests atomic.Uint64
	seen     sync.Map // the keys of isFirst
}

var errModelLoss = errors.New("the response is lost")

// startModelProxy returns the URL of a new modelProxy.
func startModelProxy(t *testing.T, s *store) string {
	p, transport := &modelProxy{t: t, urls: s.urls()}, new(http.Transport)
	t.Cleanup(transport.CloseIdleConnections)
	return serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		loses := bytes.Contains(body, []byte("[[[[")) && p.isFirst(string(body))
		forwarder := httputil.ReverseProxy{
			Transport: transport, FlushInterval: -1, Rewrite: p.rewrite,
			ModifyResponse: func(res *http.Response) error {
				if loses {
					return errModelLoss
				}
				return p.checkBatch(res)
			},
			ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
		}
		forwarder.ServeHTTP(w, r)
	}))
}

// isFirst reports whether this is the first call with a key.
func (p *modelProxy) isFirst(key string) bool {
	_, seen := p.seen.LoadOrStore(key, nil)
	return !seen
}

func (p *modelProxy) rewrite(r *httputil.ProxyRequest) {
	node, _ := url.Parse(p.urls[p.requests.Add(1)%uint64(len(p.urls))]) // It is valid.
	r.SetURL(node)
	query := r.In.URL.Query()
	wait, _ := time.ParseDuration(query.Get("wait")) // Zero means that the request is no poll.
	if wait > modelPoll && p.isFirst(r.In.URL.Path+query.Get("key")+r.In.Header.Get("Idempotency-Key")) {
		query.Set("wait", modelPoll.String())
		r.Out.URL.RawQuery = query.Encode()
	}
}

// checkBatch fails the test if res is an oversized response to a batch of jobs.
func (p *modelProxy) checkBatch(res *http.Response) error {
	if !strings.HasSuffix(res.Request.URL.Path, "/jobs/batch") {
		return nil
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if len(body) > modelBatchBytes {
		p.t.Errorf("VIOLATION of the limit of a batch: %s has returned %d bytes", res.Request.URL.Path, len(body))
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return err
}
