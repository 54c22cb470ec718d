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
type state struct {
	data []byte
	m    *Manifest
	raw  []byte
}

func newState(t testing.TB, size, chunk int) *state {
	data := noise(size)
	m, _ := cutUp(t, data, chunk, size+1)
	return &state{data, m, m.Encode()}
}

func (s *state) root() id.ID { return RootOf(s.raw) }

// response returns the response of an honest source.
func (s *state) answer(r Request) []byte {
	if r.Manifest {
		return bytes.Clone(s.raw)
	}
	return bytes.Clone(s.data[r.Chunk*s.m.Chunk:][:s.m.ChunkSize(r.Chunk)])
}

func (s *state) plan(sources int, leader byte) *Plan {
	p := NewPlan(0, s.root(), Limits{Window: 4})
	var peers []id.PeerID
	for i := range sources {
		peers = append(peers, peer(byte(i+1)))
	}
	p.SetSources(peers, peer(leader))
	return p
}

// serve responds honestly to the assignments.
func (s *state) give(p *Plan, now time.Duration, asks ...Ask) {
	for _, a := range asks {
		p.Answer(now, a.Peer, a.Request, Here, s.answer(a.Request))
	}
}

func asked(asks []Ask) string {
	var out []string
	for _, a := range asks {
		what := fmt.Sprint(a.Chunk)
		if a.Manifest {
			what = "m"
		}
		out = append(out, fmt.Sprintf("%d:%s", a.Peer[0], what))
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func wantAsks(t *testing.T, what string, got []Ask, want string) []Ask {
	t.Helper()
	if asked(got) != want {
		t.Fatalf("%s: assignments %q, want %q", what, asked(got), want)
	}
	return got
}

// Chunks are requested in order from all sources except the leader, one at a time per source and within the window.
func TestPlanSharesTheWork(t *testing.T) {
	t.Parallel()
	s := newState(t, 1000, 100)
	p := s.plan(3, 1)
	s.give(p, 0, wantAsks(t, "first", p.Next(0), "2:m")...)
	asks := wantAsks(t, "chunks", p.Next(0), "2:0 3:1")
	wantAsks(t, "while both are busy", p.Next(0), "")
	s.give(p, 0, asks[1])
	s.give(p, 0, wantAsks(t, "the faster source continues", p.Next(0), "3:2")...)
	if p.Take() != nil {
		t.Fatal("a chunk was returned out of order")
	}
	s.give(p, 0, wantAsks(t, "to the end of the window", p.Next(0), "3:3")...)
	wantAsks(t, "beyond the window", p.Next(0), "")
	s.give(p, 0, asks[0])
	wantAsks(t, "the window is full", p.Next(0), "")
	if got := p.Take(); !bytes.Equal(got, s.data[:100]) {
		t.Fatal("the first chunk has the wrong content")
	}
	wantAsks(t, "after a chunk was taken", p.Next(0), "2:4")
}

// The leader serves chunks if there are fewer than two other sources.
func TestPlanAsksTheLeaderLast(t *testing.T) {
	t.Parallel()
	s := newState(t, 1000, 100)
	p := s.plan(2, 1)
	s.give(p, 0, wantAsks(t, "first", p.Next(0), "2:m")...)
	wantAsks(t, "both", p.Next(0), "1:1 2:0")

	p = s.plan(1, 1)
	s.give(p, 0, wantAsks(t, "first", p.Next(0), "1:m")...)
	wantAsks(t, "the leader alone", p.Next(0), "1:0")

	p = s.plan(3, 1)
	s.give(p, 0, p.Next(0)...)
	asks := wantAsks(t, "not the leader", p.Next(0), "2:0 3:1")
	p.Answer(0, asks[0].Peer, asks[0].Request, Unknown, nil)
	wantAsks(t, "the leader takes over", p.Next(0), "1:0")
}

// Each kind of failure leads to a backoff or a ban, and the request is reassigned to another source.
//
// defects: 38
func TestPlanCopesWithSources(t *testing.T) {
	t.Parallel()
	s := newState(t, 1000, 100)
	begin := func() (*Plan, []Ask) {
		p := s.plan(2, 9)
		s.give(p, 0, p.Next(0)...)
		return p, wantAsks(t, "chunks", p.Next(0), "1:0 2:1")
	}
	t.Run("silent", func(t *testing.T) {
		p, asks := begin()
		s.give(p, 0, asks[1])
		s.give(p, 0, wantAsks(t, "the other", p.Next(0), "2:2")...)
		s.give(p, 0, wantAsks(t, "the other", p.Next(0), "2:3")...)
		wantAsks(t, "waits", p.Next(9*second), "")
		wantAsks(t, "reassigned", p.Next(10*second), "2:0")
		s.give(p, 10*second, asks[0]) // too late
		if p.Take() != nil {
			t.Fatal("a response was accepted after its timeout")
		}
		s.give(p, 10*second, Ask{peer(2), Request{Chunk: 0}})
		for range 4 {
			p.Take()
		}
		wantAsks(t, "retried later", p.Next(12*second), "1:4 2:5")
	})
	t.Run("unknown", func(t *testing.T) {
		p, asks := begin()
		p.Answer(0, asks[0].Peer, asks[0].Request, Unknown, nil)
		s.give(p, 0, asks[1])
		s.give(p, 0, wantAsks(t, "elsewhere", p.Next(0), "2:0")...)
		wantAsks(t, "during the backoff", p.Next(second/4), "2:2")
		wantAsks(t, "again", p.Next(second), "1:3")
	})
	t.Run("not yet", func(t *testing.T) {
		p, asks := begin()
		p.Answer(0, asks[0].Peer, asks[0].Request, NotYet, nil)
		wantAsks(t, "no source is free", p.Next(0), "")
		wantAsks(t, "soon", p.Next(second/4), "1:0")
	})
	t.Run("wrong", func(t *testing.T) {
		p, asks := begin()
		bad := s.answer(asks[0].Request)
		bad[5] ^= 1
		p.Answer(0, asks[0].Peer, asks[0].Request, Here, bad)
		s.give(p, 0, asks[1])
		s.give(p, 0, wantAsks(t, "elsewhere", p.Next(0), "2:0")...)
		wantAsks(t, "never again", p.Next(25*second), "2:2")
	})
	t.Run("short", func(t *testing.T) {
		p, asks := begin()
		p.Answer(0, asks[0].Peer, asks[0].Request, Here, s.answer(asks[0].Request)[:99])
		s.give(p, 0, asks[1])
		wantAsks(t, "elsewhere", p.Next(0), "2:0")
	})
	t.Run("disconnects and returns", func(t *testing.T) {
		p, asks := begin()
		p.SetSources([]id.PeerID{peer(2)}, peer(9))
		p.Fail(0, asks[0].Peer, asks[0].Request, "the stream broke")
		s.give(p, 0, asks[1])
		s.give(p, 0, wantAsks(t, "elsewhere", p.Next(2*second), "2:0")...)
		p.SetSources([]id.PeerID{peer(1), peer(2)}, peer(9))
		wantAsks(t, "both again", p.Next(2*second), "1:2 2:3")
	})
	t.Run("wrong manifest", func(t *testing.T) {
		p := s.plan(2, 9)
		other := newState(t, 1000, 50)
		a := wantAsks(t, "first", p.Next(0), "1:m")[0]
		p.Answer(0, a.Peer, a.Request, Here, other.raw)
		s.give(p, 0, wantAsks(t, "the other", p.Next(0), "2:m")...)
		wantAsks(t, "without the first", p.Next(0), "2:0")
	})
	t.Run("unsolicited", func(t *testing.T) {
		p, _ := begin()
		p.Answer(0, peer(1), Request{Chunk: 7}, Here, s.answer(Request{Chunk: 7}))
		p.Answer(0, peer(7), Request{Chunk: 0}, Here, s.answer(Request{Chunk: 0}))
		p.Answer(0, peer(2), Request{Manifest: true}, Here, s.raw)
		p.Fail(0, peer(7), Request{Chunk: 0}, "unknown source")
		if done, _ := p.Progress(); done != 0 {
			t.Fatalf("accepted %d bytes that were not requested", done)
		}
	})
}

// A fetch fails after StallTimeout and not earlier, and the error names the failure of each source.
func TestPlanGivesUp(t *testing.T) {
	t.Parallel()
	s := newState(t, 1000, 100)
	p := s.plan(2, 1)
	for now := time.Duration(0); p.Err() == nil; now += second / 10 {
		for _, a := range p.Next(now) {
			if a.Peer == peer(1) {
				p.Answer(now, a.Peer, a.Request, Refused, nil)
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
	if asks := p.Next(32 * second); asks != nil {
		t.Error("assignments after the failure:", asks)
	}

	p = s.plan(1, 1)
	a := p.Next(0)[0]
	p.Answer(0, a.Peer, a.Request, Here, []byte("nonsense"))
	if p.Next(0); p.Err() == nil {
		t.Error("the fetch continues although all sources sent wrong data")
	}
}

func TestPlanOfNothing(t *testing.T) {
	t.Parallel()
	s := newState(t, 0, 100)
	p := s.plan(1, 1)
	s.give(p, 0, p.Next(0)...)
	if !p.Complete() || p.Take() != nil || p.Next(0) != nil {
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
		data := noise(rapid.IntRange(0, 2000).Draw(t, "size"))
		var out bytes.Buffer
		c := NewCutter(&out, chunk, nil)
		c.Write(data)
		m, _ := c.Manifest()
		s := &state{data, m, m.Encode()}
		window := rapid.IntRange(1, 40).Draw(t, "window")
		n := rapid.IntRange(1, 5).Draw(t, "sources")
		leader := peer(byte(rapid.IntRange(1, n).Draw(t, "leader")))
		p := NewPlan(0, s.root(), Limits{Window: window})
		here := make([]bool, n+1)
		here[1] = true
		set := func() {
			var peers []id.PeerID
			for i := 1; i <= n; i++ {
				if here[i] {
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
				if _, is := busy[a.Peer]; is && now < 9*second {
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
				for c := p.Take(); c != nil; c = p.Take() {
					got = append(got, c...)
				}
			}
			i := rapid.IntRange(1, n).Draw(t, "who")
			r, is := busy[peer(byte(i))]
			if i == 1 {
				if is {
					delete(busy, peer(1))
					s.give(p, now, Ask{peer(1), r})
				}
				continue
			}
			switch rapid.IntRange(0, 7).Draw(t, "what") {
			case 0:
				here[i] = !here[i]
				set()
				if is && !here[i] {
					delete(busy, peer(byte(i)))
					p.Fail(now, peer(byte(i)), r, "gone")
				}
			case 1:
				if is {
					delete(busy, peer(byte(i)))
					p.Answer(now, peer(byte(i)), r, Reply(rapid.IntRange(1, 3).Draw(t, "reply")), nil)
				}
			case 2:
				if is && rapid.IntRange(0, 9).Draw(t, "lie") == 0 {
					delete(busy, peer(byte(i)))
					p.Answer(now, peer(byte(i)), r, Here, append(s.answer(r), 1))
				}
			case 3: // no response
			default:
				if is {
					delete(busy, peer(byte(i)))
					s.give(p, now, Ask{peer(byte(i)), r})
				}
			}
		}
		if !bytes.Equal(got, data) {
			t.Fatalf("the %d fetched bytes differ from the snapshot", len(got))
		}
	})
}
