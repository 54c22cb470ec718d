package client

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// maxClientCalls limits the reads that one client has in flight, and separately its writes. Further calls wait.
	// A small write of a distant client counts as less than one call; see writeShare.
	maxClientCalls = 1024
	// A client is distant if the round trip to its member exceeds nearRTT. It needs more writes in flight for the same
	// throughput, so its limits grow in proportion to the round trip, up to maxScale times.
	nearRTT  = 100 * time.Millisecond
	maxScale = 4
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

// memberRTT returns the lowest round-trip time to the client's member. It is zero for a local replica, or if it is unknown.
func (cl *Client) memberRTT() time.Duration {
	if r := cl.router.View().Route; r != nil && r.Local == nil {
		return r.Session.LowestRTT()
	}
	return 0
}

// scaleLimit returns the value of a limit for a round-trip time.
func scaleLimit(limit int, rtt time.Duration) int {
	return int(time.Duration(limit) * min(max(rtt, nearRTT), maxScale*nearRTT) / nearRTT)
}

// writeShare returns the share of a write in the client's gate. The share is at least the write's fraction of maxBatchedSize, so the
// gate is full when small writes have maxClientCalls times that size in total.
func writeShare(commands []replica.Command, rtt time.Duration) overload.Share {
	const full = int(overload.FullShare)
	if rtt <= nearRTT || len(commands) > 1 {
		return overload.FullShare
	}
	forDistance := full * maxClientCalls / scaleLimit(maxClientCalls, rtt)
	forSize := (full*min(commandSize(&commands[0]), maxBatchedSize) + maxBatchedSize - 1) / maxBatchedSize
	return overload.Share(max(forDistance, forSize))
}

// commandSize returns the size of the keys and values in a command, in bytes.
func commandSize(cmd *replica.Command) (size int) {
	for i := range cmd.Do {
		size += cmd.Do[i].Size()
	}
	for _, check := range cmd.If {
		size += len(check.Key)
		if check.Value != nil {
			size += len(*check.Value)
		}
	}
	return size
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
