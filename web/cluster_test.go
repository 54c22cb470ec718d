package web

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// cluster is a simulated network in virtual time. Its first three nodes are members of one untyped collection of each
// kind, all named "c". The fourth node has no replica. Every node has a handler.
type cluster struct {
	*testnet.Sim
	t        *testing.T
	handlers [4]http.Handler
}

// outsider is the index of the node without replicas.
const outsider = 3

// quietHandler is like Handler, but does not poll the status of other nodes, which would dominate a test in virtual time.
func quietHandler(net *mosaik.Network) http.Handler {
	s := newServer(net)
	s.metrics = newMetrics(node.Of(net))
	s.configureAccess()
	return s
}

// withCluster runs a test on a cluster that has the collections of the given kinds.
func withCluster(t *testing.T, kinds []*kind, test func(*cluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Sim: testnet.Simulated(t, len(cluster{}.handlers)), t: t}
		c.DiscoverAll(t.Context())
		start := func(i int, node *mosaik.Network) {
			c.handlers[i] = quietHandler(node)
			for _, k := range kinds {
				if i != outsider {
					valueOf[any](t)(k.Replica(node, "c", collections.Voter(), collections.ExpectMembers(3)))
				}
			}
		}
		for i, node := range c.Nodes() {
			start(i, node)
		}
		c.OnRestart(start)
		time.Sleep(5 * time.Second)
		test(c)
	})
}

// reply is a response of a cluster's handler.
type reply struct {
	status int
	header http.Header
	body   string
	took   time.Duration
}

// do sends a request with a JSON body to a node's handler. request is the method and the path below api/.
func (c *cluster) do(node int, request, body string, headers ...string) reply {
	method, path, _ := strings.Cut(request, " ")
	w, start := httptest.NewRecorder(), time.Now()
	c.handlers[node].ServeHTTP(w, localRequest(method, "/api/"+path, body, append(headers, "Content-Type", "application/json")...))
	return reply{w.Code, w.Header(), strings.TrimSpace(w.Body.String()), time.Since(start)}
}

// want is like do, and checks the status and a part of the body.
func (c *cluster) want(node, status int, part, request, body string, headers ...string) reply {
	c.t.Helper()
	r := c.do(node, request, body, headers...)
	if r.status != status || !strings.Contains(r.body, part) {
		c.t.Errorf("node %d: %s %s: got %d %s, want %d and %s", node, request, body, r.status, r.body, status, part)
	}
	return r
}

// keyed returns the headers of a write that requires a replicated idempotency key.
func keyed(key string, more ...string) []string {
	return append(more, idempotencyKeyHeader, key, idempotencyHeader, replicated, serverHeader, anyServer)
}

// once sends a write with a new replicated key, and checks that every other node gives the same response to a repetition.
func (c *cluster) once(status int, part, request, body string, headers ...string) reply {
	c.t.Helper()
	headers = keyed(request+time.Now().String(), headers...)
	first := c.want(outsider, status, part, request, body, headers...)
	for node := range c.handlers {
		if r := c.want(node, status, first.body, request, body, headers...); r.header.Get(idempotencyHeader) != replicated {
			c.t.Errorf("node %d: the response to %s is not marked as final", node, request)
		}
	}
	time.Sleep(time.Millisecond)
	return first
}

// id returns the ID of the job or lease in a response.
func (r reply) id() string {
	var v struct{ ID string }
	_ = json.Unmarshal([]byte(r.body), &v) // The caller has checked the response.
	return v.ID
}

// etag returns the ETag of a value.
func (c *cluster) etag(path string) string {
	c.t.Helper()
	return c.want(0, 200, "", "GET "+path, "").header.Get("ETag")
}
