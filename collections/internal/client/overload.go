package client

import (
	"fmt"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// maxClientCalls limits the reads that one client has in flight, and separately its writes. Further calls wait.
	maxClientCalls = 1024
	// maxOverloadNotes limits the notes about overloaded clients in the status of a node.
	maxOverloadNotes = 8
)

// initGates creates the gates of the client's calls.
func (cl *Client) initGates(n *node.Node) {
	counter := sync.OnceValue(func() prometheus.Counter {
		return metric.New(n.Metrics, "collections", metric.Label(n.NetworkName, n.Network)).Counter("client_calls_overloaded_total",
			"Calls that the clients on this node have not sent, because their collection was overloaded.")
	})
	onReject := func() {
		cl.rejected.Add()
		counter().Inc()
	}
	cl.reads, cl.writes = overload.NewGate(maxClientCalls, onReject), overload.NewGate(maxClientCalls, onReject)
}

// Describe implements node.Service. It reports the clients that have recently rejected calls.
func (s *Service) Describe(n *status.Node) {
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	var notes []string
	for _, clients := range s.clients {
		for cl := range clients {
			if count := cl.rejected.Recent(); count > 0 {
				notes = append(notes, fmt.Sprintf("%s %q is overloaded: a client has rejected %s with too little time left",
					cl.Kind.Name, cl.Name, humanize.Count(count, "call")))
			}
		}
	}
	slices.Sort(notes)
	for _, note := range notes[:min(len(notes), maxOverloadNotes)] {
		n.Notes, n.NoteCodes = append(n.Notes, note), append(n.NoteCodes, status.CodeOverloaded)
	}
}
