package monitor

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

// BenchmarkSecond measures one second of a watcher's work with 300 nodes, without the connections: it decodes 100
// responses, builds a state from all nodes, and encodes the state.
func BenchmarkSecond(b *testing.B) {
	const nodes, each = 300, 5 // nodes per group
	var all [][]byte
	var responses []Response
	r := Round{At: testStart}
	for i := range nodes {
		var names []string
		for j := range each {
			names = append(names, fmt.Sprintf("host-%03d/shop", i/each*each+j))
		}
		n := newFixture(names...).nodes[i%each]
		for j := range 20 {
			n.Connections = append(n.Connections, status.Connection{Peer: peerID(fmt.Sprint(j)), Transport: "quic", RTT: 0.5, Since: testStart})
		}
		body, err := json.Marshal(n.Node)
		if err != nil {
			b.Fatal(err)
		}
		all = append(all, body)
		r.Nodes = append(r.Nodes, status.Peer{ID: n.ID, Name: n.Name, Started: n.Started, Seen: testStart})
		responses = append(responses, Response{n.Node, testStart})
	}
	var core Analyzer
	size := 0
	for second := 0; b.Loop(); second++ {
		r.At = r.At.Add(time.Second)
		for i := second % 3; i < nodes; i += 3 {
			var n status.Node
			if err := json.Unmarshal(all[i], &n); err != nil {
				b.Fatal(err)
			}
			responses[i] = Response{n, r.At}
		}
		r.Responses = responses
		encoded, err := json.Marshal(core.Update(r))
		if err != nil {
			b.Fatal(err)
		}
		size = len(encoded)
	}
	b.ReportMetric(float64(size)/1000, "kB/state")
}
