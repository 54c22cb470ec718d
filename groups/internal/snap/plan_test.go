package snap

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
)

const second = time.Second

func peer(n byte) id.PeerID { return id.PeerID{n} }

// testSnapshot is a snapshot to fetch.
type testSnapshot struct {
	data []byte
	m    *Manifest
	raw  []byte
}

func newTestSnapshot(t testing.TB, size, chunk int) *testSnapshot {
	data := randomBytes(size)
	m, _ := chunkData(t, data, chunk, size+1)
	return &testSnapshot{data, m, m.Encode()}
}

func (s *testSnapshot) root() id.ID { return RootOf(s.raw) }

// response returns the response of an honest source.
func (s *testSnapshot) response(r Request) []byte {
	if r.Manifest {
		return bytes.Clone(s.raw)
	}
	return bytes.Clone(s.data[r.Chunk*s.m.Chunk:][:s.m.ChunkSize(r.Chunk)])
}

func (s *testSnapshot) plan(sources int, leader byte) *Plan {
	p := NewPlan(0, s.root(), Limits{Window: 4})
	var peers []id.PeerID
	for i := range sources {
		peers = append(peers, peer(byte(i+1)))
	}
	p.SetSources(peers, peer(leader))
	return p
}

// serve responds honestly to the assignments.
func (s *testSnapshot) serve(p *Plan, now time.Duration, assignments ...Assignment) {
	for _, a := range assignments {
		p.OnResponse(now, a.Peer, a.Request, StatusOK, s.response(a.Request))
	}
}

func formatAssignments(assignments []Assignment) string {
	var out []string
	for _, a := range assignments {
		what := fmt.Sprint(a.Chunk)
		if a.Manifest {
			what = "m"
		}
		out = append(out, fmt.Sprintf("%d:%s", a.Peer[0], what))
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func wantAssignments(t *testing.T, what string, got []Assignment, want string) []Assignment {
	t.Helper()
	if formatAssignments(got) != want {
		t.Fatalf("%s: assignments %q, want %q", what, formatAssignments(got), want)
	}
	return got
}

// Chunks are requested in order from all sources except the leader, one at a time per source and within the window.
func TestPlanSharesTheWork(t *testing.T) {
	t.Parallel()
	s := newTestSnapshot(t, 1000, 100)
	p := s.plan(3, 1)
	s.serve(p, 0, wantAssignments(t, "first", p.Next(0), "2:m")...)
	assignments := wantAssignments(t, "chunks", p.Next(0), "2:0 3:1")
	wantAssignments(t, "while both are busy", p.Next(0), "")
	s.serve(p, 0, assignments[1])
	s.serve(p, 0, wantAssignments(t, "the faster source continues", p.Next(0), "3:2")...)
	if p.NextChunk() != nil {
		t.Fatal("a chunk was returned out of order")
	}
	s.serve(p, 0, wantAssignments(t, "to the end of the window", p.Next(0), "3:3")...)
	wantAssignments(t, "beyond the window", p.Next(0), "")
	s.serve(p, 0, assignments[0])
	wantAssignments(t, "the window is full", p.Next(0), "")
	if got := p.NextChunk(); !bytes.Equal(got, s.data[:100]) {
		t.Fatal("the first chunk has the wrong content")
	}
	wantAssignments(t, "after a chunk was taken", p.Next(0), "2:4")
}

// The leader serves chunks if there are fewer than two other sources.
func TestPlanUsesLeaderLast(t *testing.T) {
	t.Parallel()
	s := newTestSnapshot(t, 1000, 100)
	p := s.plan(2, 1)
	s.serve(p, 0, wantAssignments(t, "first", p.Next(0), "2:m")...)
	wantAssignments(t, "both", p.Next(0), "1:1 2:0")

	p = s.plan(1, 1)
	s.serve(p, 0, wantAssignments(t, "first", p.Next(0), "1:m")...)
	wantAssignments(t, "the leader alone", p.Next(0), "1:0")

	p = s.plan(3, 1)
	s.serve(p, 0, p.Next(0)...)
	assignments := wantAssignments(t, "not the leader", p.Next(0), "2:0 3:1")
	p.OnResponse(0, assignments[0].Peer, assignments[0].Request, StatusNotFound, nil)
	wantAssignments(t, "the leader takes over", p.Next(0), "1:0")
}

// Each kind of failure leads to a backoff or a ban, and the request is reassigned to another source.
//
// defects: 38
func TestPlanHandlesSourceFailures(t *testing.T) {
	t.Parallel()
	s := newTestSnapshot(t, 1000, 100)
	start := func() (*Plan, []Assignment) {
		p := s.plan(2, 9)
		s.serve(p, 0, p.Next(0)...)
		return p, wantAssignments(t, "chunks", p.Next(0), "1:0 2:1")
	}
	t.Run("silent", func(t *testing.T) {
		p, assignments := start()
		s.serve(p, 0, assignments[1])
		s.serve(p, 0, wantAssignments(t, "the other", p.Next(0), "2:2")...)
		s.serve(p, 0, wantAssignments(t, "the other", p.Next(0), "2:3")...)
		wantAssignments(t, "waits", p.Next(9*second), "")
		wantAssignments(t, "reassigned", p.Next(10*second), "2:0")
		s.serve(p, 10*second, assignments[0]) // too late
		if p.NextChunk() != nil {
			t.Fatal("a response was accepted after its timeout")
		}
		s.serve(p, 10*second, Assignment{peer(2), Request{Chunk: 0}})
		for range 4 {
			p.NextChunk()
		}
		wantAssignments(t, "retried later", p.Next(12*second), "1:4 2:5")
	})
	t.Run("unknown", func(t *testing.T) {
		p, assignments := start()
		p.OnResponse(0, assignments[0].Peer, assignments[0].Request, StatusNotFound, nil)
		s.serve(p, 0, assignments[1])
		s.serve(p, 0, wantAssignments(t, "elsewhere", p.Next(0), "2:0")...)
		wantAssignments(t, "during the backoff", p.Next(second/4), "2:2")
		wantAssignments(t, "again", p.Next(second), "1:3")
	})
	t.Run("not yet", func(t *testing.T) {
		p, assignments := start()
		p.OnResponse(0, assignments[0].Peer, assignments[0].Request, StatusNotReady, nil)
		wantAssignments(t, "no source is free", p.Next(0), "")
		wantAssignments(t, "soon", p.Next(second/4), "1:0")
	})
	t.Run("wrong", func(t *testing.T) {
		p, assignments := start()
		bad := s.response(assignments[0].Request)
		bad[5] ^= 1
		p.OnResponse(0, assignments[0].Peer, assignments[0].Request, StatusOK, bad)
		s.serve(p, 0, assignments[1])
		s.serve(p, 0, wantAssignments(t, "elsewhere", p.Next(0), "2:0")...)
		wantAssignments(t, "never again", p.Next(25*second), "2:2")
	})
	t.Run("short", func(t *testing.T) {
		p, assignments := start()
		p.OnResponse(0, assignments[0].Peer, assignments[0].Request, StatusOK, s.response(assignments[0].Request)[:99])
		s.serve(p, 0, assignments[1])
		wantAssignments(t, "elsewhere", p.Next(0), "2:0")
	})
	t.Run("disconnects and returns", func(t *testing.T) {
		p, assignments := start()
		p.SetSources([]id.PeerID{peer(2)}, peer(9))
		p.Fail(0, assignments[0].Peer, assignments[0].Request, "the stream broke")
		s.serve(p, 0, assignments[1])
		s.serve(p, 0, wantAssignments(t, "elsewhere", p.Next(2*second), "2:0")...)
		p.SetSources([]id.PeerID{peer(1), peer(2)}, peer(9))
		wantAssignments(t, "both again", p.Next(2*second), "1:2 2:3")
	})
	t.Run("wrong manifest", func(t *testing.T) {
		p := s.plan(2, 9)
		other := newTestSnapshot(t, 1000, 50)
		a := wantAssignments(t, "first", p.Next(0), "1:m")[0]
		p.OnResponse(0, a.Peer, a.Request, StatusOK, other.raw)
		s.serve(p, 0, wantAssignments(t, "the other", p.Next(0), "2:m")...)
		wantAssignments(t, "without the first", p.Next(0), "2:0")
	})
	t.Run("unsolicited", func(t *testing.T) {
		p, _ := start()
		p.OnResponse(0, peer(1), Request{Chunk: 7}, StatusOK, s.response(Request{Chunk: 7}))
		p.OnResponse(0, peer(7), Request{Chunk: 0}, StatusOK, s.response(Request{Chunk: 0}))
		p.OnResponse(0, peer(2), Request{Manifest: true}, StatusOK, s.raw)
		p.Fail(0, peer(7), Request{Chunk: 0}, "unknown source")
		if done, _ := p.Progress(); done != 0 {
			t.Fatalf("accepted %d bytes that were not requested", done)
		}
	})
}

// A fetch fails after StallTimeout and not earlier, and the error names the failure of each source.
func TestPlanTimesOut(t *testing.T) {
	t.Parallel()
	s := newTestSnapshot(t, 1000, 100)
	p := s.plan(2, 1)
	for now := time.Duration(0); p.Err() == nil; now += second / 10 {
		for _, a := range p.Next(now) {
			if a.Peer == peer(1) {
				p.OnResponse(now, a.Peer, a.Request, StatusRejected, nil)
			}
		}
		if now < 30*second && p.Err() != nil {
			t.Fatalf("after %v: %v", now, p.Err())
		}
		if now > 31*second {
			t.Fatal("the fetch does not time out")
		}
	}
	for _, part := range []string{"0100000000 rejected the request", "0200000000 timed out"} {
		if !strings.Contains(p.Err().Error(), part) {
			t.Errorf("%q does not contain %q", p.Err(), part)
		}
	}
	if assignments := p.Next(32 * second); assignments != nil {
		t.Error("assignments after the failure:", assignments)
	}

	p = s.plan(1, 1)
	a := p.Next(0)[0]
	p.OnResponse(0, a.Peer, a.Request, StatusOK, []byte("nonsense"))
	p.Next(0)
	if p.Err() == nil {
		t.Error("the fetch continues although all sources sent wrong data")
	}
}

func TestPlanForEmptySnapshot(t *testing.T) {
	t.Parallel()
	s := newTestSnapshot(t, 0, 100)
	p := s.plan(1, 1)
	s.serve(p, 0, p.Next(0)...)
	if !p.Complete() || p.NextChunk() != nil || p.Next(0) != nil {
		t.Error("an empty state is not complete")
	}
}

// TestPlanProperties runs plans against sources that randomly connect, disconnect, stall, reject requests and send
// wrong data. One source is always present and honest, but slow. The plan must return the right bytes in order, with at
// most one request in flight per source and at most a window of chunks in memory.
//
// defects: 38
func TestPlanProperties(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		chunk := rapid.IntRange(1, 50).Draw(t, "chunk")
		data := randomBytes(rapid.IntRange(0, 2000).Draw(t, "size"))
		var out bytes.Buffer
		c := NewChunker(&out, chunk, nil)
		c.Write(data)
		m, _ := c.Manifest()
		s := &testSnapshot{data, m, m.Encode()}
		window := rapid.IntRange(1, 40).Draw(t, "window")
		n := rapid.IntRange(1, 5).Draw(t, "sources")
		leader := peer(byte(rapid.IntRange(1, n).Draw(t, "leader")))
		p := NewPlan(0, s.root(), Limits{Window: window})
		connected := make([]bool, n+1)
		connected[1] = true
		set := func() {
			var peers []id.PeerID
			for i := 1; i <= n; i++ {
				if connected[i] {
					peers = append(peers, peer(byte(i)))
				}
			}
			p.SetSources(peers, leader)
		}
		set()
		busy := make(map[id.PeerID]Request)
		var got []byte
		now := time.Duration(0)
		for step := 0; !p.Complete(); step++ {
			if step > 20000 {
				t.Fatal("the fetch does not finish")
			}
			now += time.Duration(rapid.IntRange(0, 200).Draw(t, "ms")) * time.Millisecond
			for _, a := range p.Next(now) {
				if _, ok := busy[a.Peer]; ok && now < 9*second {
					t.Fatalf("two requests in flight to %v", a.Peer)
				}
				busy[a.Peer] = a.Request
			}
			if err := p.Err(); err != nil {
				t.Fatal(err)
			}
			if len(p.arrived) > window {
				t.Fatalf("%d chunks in memory", len(p.arrived))
			}
			if rapid.Bool().Draw(t, "take") {
				for c := p.NextChunk(); c != nil; c = p.NextChunk() {
					got = append(got, c...)
				}
			}
			i := rapid.IntRange(1, n).Draw(t, "who")
			r, ok := busy[peer(byte(i))]
			if i == 1 {
				if ok {
					delete(busy, peer(1))
					s.serve(p, now, Assignment{peer(1), r})
				}
				continue
			}
			switch rapid.IntRange(0, 7).Draw(t, "what") {
			case 0:
				connected[i] = !connected[i]
				set()
				if ok && !connected[i] {
					delete(busy, peer(byte(i)))
					p.Fail(now, peer(byte(i)), r, "gone")
				}
			case 1:
				if ok {
					delete(busy, peer(byte(i)))
					p.OnResponse(now, peer(byte(i)), r, Status(rapid.IntRange(1, 3).Draw(t, "reply")), nil)
				}
			case 2:
				if ok && rapid.IntRange(0, 9).Draw(t, "lie") == 0 {
					delete(busy, peer(byte(i)))
					p.OnResponse(now, peer(byte(i)), r, StatusOK, append(s.response(r), 1))
				}
			case 3: // no response
			default:
				if ok {
					delete(busy, peer(byte(i)))
					s.serve(p, now, Assignment{peer(byte(i)), r})
				}
			}
		}
		if !bytes.Equal(got, data) {
			t.Fatalf("the %d fetched bytes differ from the snapshot", len(got))
		}
	})
}

// A source that starts each response but never completes it does not keep the fetch alive.
func TestPlanFailsOnTruncatedResponses(t *testing.T) {
	t.Parallel()
	p := newTestSnapshot(t, 1000, 100).plan(1, 1)
	for now := time.Duration(0); p.Err() == nil; now += second {
		for _, a := range p.Next(now) {
			p.OnProgress(now, a.Peer, 50)
			p.Fail(now, a.Peer, a.Request, "the stream broke")
		}
		if now > 40*second {
			t.Fatal("the fetch does not time out")
		}
	}
}

func TestRequestsAhead(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		current   int
		took, rtt time.Duration
		want      int
	}{
		"slow link":       {3, 8 * second, 100 * ms, 0},
		"unknown RTT":     {3, 0, 0, 0},
		"grows gradually": {1, 84 * ms, 250 * ms, 2},
		"two round trips": {9, 84 * ms, 250 * ms, 6},
		"window":          {40, 0, 250 * ms, DefaultWindow - 1},
	} {
		if got := requestsAhead(c.current, c.took, c.rtt); got != c.want {
			t.Errorf("%s: %d requests, want %d", name, got, c.want)
		}
	}
}

// A distant source gets several requests within the window, and all of them are reassigned if it fails.
func TestPlanPipelinesRequests(t *testing.T) {
	t.Parallel()
	s := newTestSnapshot(t, 1000, 100)
	p := NewPlan(0, s.root(), Limits{Window: 4, RTT: func(id.PeerID) time.Duration { return second }})
	p.SetSources([]id.PeerID{peer(1)}, peer(9))
	s.serve(p, 0, p.Next(0)...)
	s.serve(p, second, wantAssignments(t, "first", p.Next(0), "1:0")...)
	assignments := wantAssignments(t, "second round trip", p.Next(second), "1:1 1:2")
	s.serve(p, 2*second, assignments[0])
	wantAssignments(t, "to the end of the window", p.Next(2*second), "1:3")
	p.Fail(2*second, peer(1), assignments[1].Request, "the stream broke")
	p.SetSources([]id.PeerID{peer(1), peer(2), peer(3)}, peer(9))
	wantAssignments(t, "elsewhere", p.Next(2*second), "2:2 3:3")
}
