package inspect

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/status"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// sample returns a network of three nodes. One node cannot reach the leader, and another does not respond.
func sample() status.Network {
	now := time.Date(2026, 3, 4, 15, 16, 17, 0, time.UTC)
	a, b, c := id.PeerID{0xa1}, id.PeerID{0xb2}, id.PeerID{0xc3}
	quotes, prices := id.ID{0x11}, id.ID{0x22}
	node := func(p id.PeerID, name string, up time.Duration) status.Peer {
		return status.Peer{ID: p, Name: name, Addrs: []string{"/ip4/10.0.0.5/tcp/4001"}, Started: now.Add(-up)}
	}
	members := []status.Member{
		{ID: a, Name: "db1/quotes", Voter: true, Durable: true, Reachable: true},
		{ID: b, Name: "db2/quotes", Voter: true, Durable: true, Reachable: true},
		{ID: c, Name: "a-host-with-a-very-long-name/and-a-program-too", Voter: true, Durable: true},
	}
	group := status.Group{ID: quotes, Name: "Quotes", History: "5c0ffee123", Leader: a, Term: 7, Voters: 3, Members: members, Online: true}
	lead, follow := group, group
	lead.Role, lead.Applied = "leader", 1_234_567
	follow.Role, follow.Applied, follow.Online = "follower", 1_234_000, false
	follow.Reason = "the leader db1/quotes (a100000000) is not reachable from this node; it leads 1 peer that this node can reach, and the text is long"
	follow.Code = status.CodeLeaderUnreachable
	nodes := []status.Peer{node(a, "db1/quotes", 49*time.Hour), node(b, "db2/quotes", 61*time.Minute), node(c, "a-host-with-a-very-long-name/and-a-program-too", 5*time.Second)}
	nodes[1].Tags = []string{"shop", "eu"}
	nodes[0].Transport, nodes[0].RTT = "tcp", 0.234
	nodes[1].Transport, nodes[1].RTT = "quic", 23.7
	nodes[2].Addrs, nodes[2].Problem, nodes[2].ProblemCode = nil, "timed out after 2s", status.CodeUnreachable
	out := status.Merge(nodes, []status.Node{
		{ID: a, Name: "db1/quotes", Version: "v1.2.3", Known: 2, Groups: []status.Group{lead}, Streams: []status.Stream{
			{ID: prices, Name: "prices", Node: a, Producer: true, Online: true, Items: 100_000, Dropped: 12, Channels: []status.Channel{{Peer: b, Items: 99_000, Dropped: 12, Waiting: 30}}},
		}},
		{ID: b, Name: "db2/quotes", Version: "v1.2.3", Known: 2, Groups: []status.Group{follow}, Streams: []status.Stream{
			{ID: prices, Name: "prices", Node: b, Online: true, Items: 98_900, Channels: []status.Channel{{Peer: a, Items: 98_900, Waiting: 70}}},
			{ID: id.ID{0x33}, Name: "alerts", Node: b, Reason: "no producer is connected"},
		}, Notes: []string{"the clock of peer db1/quotes (a100000000) is 2m0s ahead of this node's"}, NoteCodes: []status.Code{status.CodeClockSkew}},
	})
	out.Name, out.At = "market", now
	return out
}

// The output matches testdata and fits into a terminal. Set UPDATE=1 to rewrite the files.
func TestRenderMatchesGoldenFiles(t *testing.T) {
	t.Parallel()
	for name, render := range map[string]func(status.Network) string{"status": Overview, "peers": Peers, "groups": Groups, "streams": Streams} {
		file := filepath.Join("testdata", name+".txt")
		got := render(sample())
		if os.Getenv("UPDATE") != "" {
			if err := os.WriteFile(file, []byte(got), 0o666); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil || got != string(want) {
			t.Errorf("%s: %v, got\n%s\nwant\n%s", name, err, got, want)
		}
		for line := range strings.Lines(got) {
			if utf8.RuneCountInString(line) > 101 {
				t.Errorf("%s: a line has %d characters: %s", name, utf8.RuneCountInString(line), line)
			}
		}
	}
}

func TestFormatHelpers(t *testing.T) {
	t.Parallel()
	for got, want := range map[string]string{
		Address([]string{"/ip6/::1/udp/9/quic-v1"}): "[::1]:9", Address([]string{"host:1"}): "host:1", Address(nil): "-",
		truncateLabel("short (a1)", 20): "short (a1)", truncateLabel("much too long a name (a1)", 12): "much t… (a1)", truncateLabel("äääääääääää", 5): "ääää…",
		truncateLines("a\nb\nc\nd\n", 3): "a\nb\n... and 2 more lines\n", truncateLines("a\nb\n", 3): "a\nb\n",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNoRecoveryAdviceDuringRestore(t *testing.T) {
	t.Parallel()
	for other, want := range map[status.Code]bool{"": true, status.CodeRestoreBlocked: false} {
		got := strings.Join(actions(status.Network{Groups: []status.Group{{Code: status.CodeQuorumLost}, {Code: other}}}), " ")
		if strings.Contains(got, "store recover") != want {
			t.Errorf("with the code %q the advice is %q", other, got)
		}
	}
}

func TestRenderReplacedItems(t *testing.T) {
	t.Parallel()
	a, b := id.PeerID{1}, id.PeerID{2}
	n := status.Network{Streams: []status.Stream{
		{Node: a, Producer: true, Channels: []status.Channel{{Peer: b, Replaced: 100}}},
		{Node: b, Channels: []status.Channel{{Peer: a, Replaced: 777}}},
	}}
	for _, got := range []string{Overview(n), Streams(n)} {
		if !strings.Contains(got, "REPLACED") || !strings.Contains(got, "777") {
			t.Errorf("want 777 replaced items, got\n%s", got)
		}
	}
}

func TestRenderBackpressure(t *testing.T) {
	t.Parallel()
	n := status.Network{Streams: []status.Stream{{Producer: true, Code: status.CodeBackpressure, Reason: "blocked by the consumer on db2"}}}
	for _, got := range []string{Overview(n), Streams(n)} {
		if !strings.Contains(got, "db2") || !strings.Contains(got, "KeepLatest") {
			t.Errorf("want the consumer and the policies for live data, got\n%s", got)
		}
	}
}

func TestRenderAvoidedHandler(t *testing.T) {
	t.Parallel()
	n := status.Network{Functions: []status.Function{{Name: "quote", Refusals: "b: avoided"}}}
	if got := Overview(n); !strings.Contains(got, "function quote on") || !strings.Contains(got, "b: avoided") {
		t.Errorf("want the avoided handler, got\n%s", got)
	}
}

func TestOverviewShowsMemory(t *testing.T) {
	m := &status.Memory{LimitBytes: 2 << 30, CapacityBytes: 900 << 20, DataBytes: 7 << 20, CacheBytes: map[string]int64{"a": 1 << 20, "b": 2 << 20}}
	text := Overview(status.Network{Nodes: []status.Peer{{Memory: m}, {}}})
	if !strings.Contains(strings.Join(strings.Fields(text), " "), " 7 3 900 2,048") {
		t.Error(text)
	}
}

func TestOverviewReportsIdleQueue(t *testing.T) {
	const old = 700_000 // milliseconds
	for jobs, want := range map[status.JobSummary]bool{
		{HoldsJobs: true, Ready: 1, OldestReady: old}:               true,
		{HoldsJobs: true, Ready: 1, OldestReady: 1000}:              false,
		{HoldsJobs: true, Ready: 1, OldestReady: old, Taken: 1}:     false,
		{HoldsJobs: true, Ready: 1, OldestReady: old, Paused: true}: false,
		{Ready: 1, OldestReady: old}:                                false,
	} {
		queue := status.Group{Online: true, Collection: status.Collection{Kind: "queue", Name: "mails", Jobs: jobs}}
		text := strings.Join(strings.Fields(Overview(status.Network{Name: "shop", Groups: []status.Group{queue}})), " ")
		if strings.Contains(text, "no worker holds a job") != want || strings.Contains(text, "mosaik queue jobs shop mails") != want {
			t.Errorf("%+v: the status is %s", jobs, text)
		}
	}
}
