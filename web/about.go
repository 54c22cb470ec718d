package web

import (
	"context"
	"slices"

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
}

// features lists the features that every handler has.
var features = []string{"json-values", "serve-functions", "replicated-idempotency", "heartbeat", "txn", "keyed-locks", "job-policy", "logs", "exactly-once", "steps", "wait-for-items", "prefixes", "slots", "existing-consumers"}

func aboutRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/about", summary: "Show the serving node and whether the API is read-only", response: about{}, serve: getAbout},
	}
}

func getAbout(_ context.Context, c *call) (response, error) {
	s := c.net.Status()
	return response{value: about{Network: node.Of(c.net).NetworkName, Node: s.Label(), Version: s.Version, ReadOnly: !c.mayWrite(c.http), Features: c.features()}}, nil
}

// features returns the value of about.Features.
func (s *server) features() []string {
	all := slices.Clone(features)
	if s.meta != nil {
		all = append(all, "runtime-collections")
	}
	return all
}
