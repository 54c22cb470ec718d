package web

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/node"
)

// about is the response to GET api/about.
type about struct {
	Network  string `json:"network"`
	Node     string `json:"node"` // node name and a prefix of the peer ID
	Version  string `json:"version"`
	ReadOnly bool   `json:"read_only"`
	// Features names the parts of the API that a client can test for.
	Features []string `json:"features"`
	Access   access   `json:"access"`
}

// access describes what the client of a request may do, unless the API is read-only.
type access struct {
	Scopes []string `json:"scopes"` // admin:* without a scoped token
	// Subject and Expires are the claims of a scoped token.
	Subject  string    `json:"subject,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
	SignedIn bool      `json:"signed_in,omitempty"` // the request has a login cookie
}

// accessOf returns the access of an admitted request.
func (s *server) accessOf(r *http.Request) access {
	a := access{Scopes: scopesOf(r).Strings(), SignedIn: s.isSignedIn(r)}
	if t, ok := r.Context().Value(tokenKey{}).(*scopedToken); ok {
		a.Subject, a.Expires = t.subject, t.expires
	}
	return a
}

// features lists the features that every handler has.
var features = []string{"json-values", "serve-functions", "replicated-idempotency", "heartbeat", "txn", "keyed-locks", "job-policy", "logs", "exactly-once", "steps", "wait-for-items", "prefixes", "slots", "existing-consumers", "seek-effect"}

func aboutRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/about", summary: "Show the serving node, the client's access, and whether the API is read-only", response: about{}, serve: getAbout},
	}
}

func getAbout(_ context.Context, c *call) (response, error) {
	s := c.net.Status()
	return response{value: about{
		Network: node.Of(c.net).NetworkName, Node: s.Label(), Version: s.Version, Features: c.features(),
		ReadOnly: !c.mayWrite(c.http), Access: c.accessOf(c.http),
	}}, nil
}

// features returns the value of about.Features.
func (s *server) features() []string {
	all := slices.Clone(features)
	if s.meta != nil {
		all = append(all, "runtime-collections")
	}
	return all
}
