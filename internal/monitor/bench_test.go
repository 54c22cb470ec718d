package monitor

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

// BenchmarkSecond does what a watcher does each second with 300 nodes, but for the connections: it reads the answers to 100
// questions, makes a state of all, and encodes it.
func BenchmarkSecond(b *testing.B) {
	const nodes, each = 300, 5 // in a group
	var all [][]byte
	var answers []Answer
	r := Round{At: began}
	for i := range nodes {
		var names []string
		for j := range each {
			names = append(names, fmt.Sprintf("host-%03d/shop", i/each*each+j))
		}
		n := newScene(names...).nodes[i%each]
		for j := range 20 {
			n.Connections = append(n.Connections, status.Connection{Peer: peerID(fmt.Sprint(j)), Transport: "quic", RTT: 0.5, Since: began})
		}
		body, err := json.Marshal(n.Node)
		if err != nil {
			b.Fatal(err)
		}
		all = append(all, body)
		r.Nodes = append(r.Nodes, status.Peer{ID: n.ID, Name: n.Name, Started: n.Started, Seen: began})
		answers = append(answers, Answer{n.Node, began})
	}
	var core Core
	size := 0
	for second := 0; b.Loop(); second++ {
		r.At = r.At.Add(time.Second)
		for i := second % 3; i < nodes; i += 3 {
			var n status.Node
			if err := json.Unmarshal(all[i], &n); err != nil {
				b.Fatal(err)
			}
			answers[i] = Answer{n, r.At}
		}
		r.Answers = answers
		encoded, err := json.Marshal(core.Update(r))
		if err != nil {
			b.Fatal(err)
		}
		size = len(encoded)
	}
	b.ReportMetric(float64(size)/1000, "kB/state")
}
