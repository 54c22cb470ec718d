package browser

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/monitor"
	"github.com/mosaik-go/mosaik/status"
)

// fakeNetwork generates the status of a large network without running nodes. Each group has three members and a stream
// from its first member to the others. Every node serves a function, and some nodes do not respond.
type fakeNetwork struct {
	mu    sync.Mutex // guards the following fields
	core  monitor.Analyzer
	nodes []status.Node
	at    time.Time
}

func newFakeNetwork(n int) *fakeNetwork {
	m := &fakeNetwork{at: time.Now()}
	for i := range n {
		host := fmt.Sprintf("host-%03d", i)
		program := []string{"orders", "render", "shop", "search", "mail"}[i*5/n]
		m.nodes = append(m.nodes, status.Node{
			ID: id.PeerID(id.Of(host)), Name: host + "/" + program, Version: "v1.4.0", Started: m.at.Add(-time.Duration(i) * time.Hour), Known: n - 1,
			Addrs:     []string{fmt.Sprintf("/ip4/10.0.%d.%d/udp/4001/quic-v1", i/250, i%250), fmt.Sprintf("/ip4/10.0.%d.%d/tcp/4001", i/250, i%250)},
			Functions: []status.Function{{ID: id.Of(program), Name: program, Node: id.PeerID(id.Of(host)), Serves: true, Online: true, P50: 1.2, P99: 9}},
		})
	}
	for i := range m.nodes {
		m.join(i, i/3*3, min(i/3*3+3, n))
	}
	m.addStorage()
	return m
}

// join adds node i to the group and the stream of the nodes in the range [first, last).
func (f *fakeNetwork) join(i, first, last int) {
	leader := f.nodes[first].ID
	g := status.Group{
		ID: id.Of(fmt.Sprint("group ", first)), Name: fmt.Sprintf("shard-%02d", first/3), History: "a1b2c3d4e5", Role: "follower", Online: true, Leader: leader,
		Term: 3, Voters: last - first, Since: f.at.Add(-time.Hour), Notes: []string{}, Lineage: []status.Ancestor{},
	}
	s := status.Stream{ID: id.Of(fmt.Sprint("stream ", first)), Name: fmt.Sprintf("changes-%02d", first/3), Node: f.nodes[i].ID, Online: true, Refused: []string{}}
	if i == first {
		g.Role, s.Producer = "leader", true
	}
	for j := first; j < last; j++ {
		g.Members = append(g.Members, status.Member{ID: f.nodes[j].ID, Name: f.nodes[j].Name, Voter: true, Durable: true, Reachable: true})
		if (i == first) != (j == first) {
			s.Channels = append(s.Channels, status.Channel{Peer: f.nodes[j].ID, Name: f.nodes[j].Name})
		}
		if i != j {
			f.nodes[i].Connections = append(f.nodes[i].Connections, status.Connection{Peer: f.nodes[j].ID, Transport: "quic", RTT: 0.4, Since: f.at.Add(-time.Hour)})
		}
	}
	f.nodes[i].Groups, f.nodes[i].Streams = []status.Group{g}, []status.Stream{s}
}

// next returns the state one second later, as JSON. All counters grow, and occasionally a node fails or recovers.
func (f *fakeNetwork) next() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at = f.at.Add(time.Second)
	r := monitor.Round{Network: id.Of("market"), Name: "market", At: f.at, Every: 3 * time.Second}
	for i := range f.nodes {
		n := &f.nodes[i]
		peer := status.Peer{ID: n.ID, Name: n.Name, Addrs: n.Addrs, Tags: []string{}, Started: n.Started, Seen: f.at, Transport: "quic", RTT: 0.3 + rand.Float64()}
		if i%97 == 40 || i == int(f.at.Unix()/5)%len(f.nodes) {
			peer.Problem, peer.ProblemCode = monitor.ProcessExited.Text, monitor.ProcessExited.Code
			r.Nodes = append(r.Nodes, peer)
			continue
		}
		r.Nodes = append(r.Nodes, peer)
		report := *n
		report.Groups, report.Streams, report.Functions = []status.Group{n.Groups[0]}, []status.Stream{n.Streams[0]}, []status.Function{n.Functions[0]}
		second := uint64(f.at.Unix() % 1e6)
		report.Groups[0].Applied = second*uint64(100+i/3) + second%7*20
		report.Streams[0].Items = second * 300
		report.Functions[0].Calls = second*uint64(40+i%9) + second%5*8
		r.Responses = append(r.Responses, monitor.Response{Node: report, At: f.at})
	}
	b, err := json.Marshal(f.core.Update(r))
	if err != nil {
		panic(err)
	}
	return b
}

// serveFakeNetwork serves the page with a new state of a fake network each second.
func serveFakeNetwork(t testing.TB, n int) *httptest.Server { return serveStates(t, newFakeNetwork(n)) }

func serveStates(t testing.TB, m *fakeNetwork) *httptest.Server {
	files := http.FileServer(http.Dir("../../web/page"))
	for range 60 { // Fill the history of the charts.
		m.next()
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/follow":
			w.Header().Set("Content-Type", "text/event-stream")
			for {
				fmt.Fprintf(w, "data: {\"of\":\"status\",\"kind\":\"status\",\"value\":%s}\n\n", m.next())
				w.(http.Flusher).Flush()
				select {
				case <-time.After(time.Second):
				case <-r.Context().Done():
					return
				}
			}
		case "/api/status":
			w.Write(m.next())
		case "/api/about":
			fmt.Fprint(w, `{"access":{"scopes":["admin:*"],"subject":"an-operator-with-a-long-name","signed_in":true}}`)
		case "/":
			files.ServeHTTP(w, r)
		default:
			http.StripPrefix("/page", files).ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		s.CloseClientConnections() // Browsers never close their event streams.
		s.Close()
	})
	return s
}

// BenchmarkPage measures the frame rate and CPU use of the page for 300 nodes whose state changes each second.
func BenchmarkPage(b *testing.B) {
	for _, view := range []string{"", "nodes", "groups"} {
		b.Run("view="+cmp.Or(view, "overview"), func(b *testing.B) {
			page := openBrowser(b).open(serveFakeNetwork(b, 300).URL + "/#/" + view)
			page.wait("all nodes", "document.querySelectorAll('li .grain, tbody tr').length >= 100")
			page.must("Performance.enable", object{"timeDomain": "threadTicks"}, nil)
			for b.Loop() {
				var r struct{ Frames, Longest, Half float64 }
				busy := page.cpuTime()
				if err := page.eval(measure, &r); err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(r.Frames, "frames/s")
				b.ReportMetric(r.Half, "ms-between-frames")
				b.ReportMetric(r.Longest, "ms-longest")
				b.ReportMetric(100*(page.cpuTime()-busy)/10, "%cpu")
			}
		})
	}
}

// cpuTime returns the CPU time of the page's main thread, in seconds.
func (t *tab) cpuTime() float64 {
	var r struct {
		Metrics []struct {
			Name  string
			Value float64
		}
	}
	t.must("Performance.getMetrics", object{}, &r)
	for _, m := range r.Metrics {
		if m.Name == "TaskDuration" {
			return m.Value
		}
	}
	t.t.Fatal("the browser does not report TaskDuration")
	return 0
}

// measure counts frames for ten seconds.
const measure = `new Promise((done) => {
	const gaps = [], begin = performance.now();
	let last = begin;
	requestAnimationFrame(function frame(now) {
		gaps.push(now - last);
		last = now;
		if (now - begin < 10000) {
			requestAnimationFrame(frame);
			return;
		}
		gaps.sort((a, b) => a - b);
		done({ Frames: (gaps.length * 1000) / (now - begin), Longest: gaps.at(-1), Half: gaps[gaps.length >> 1] });
	});
})`
