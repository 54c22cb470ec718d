package discovery

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// attacker sends handcrafted discovery frames. Its identity and its connections are valid.
type attacker struct {
	t    *testing.T
	w    *simNetwork
	host transport.Host
	key  ed25519.PrivateKey
	self PeerID
}

func (sn *simNetwork) attacker(t *testing.T) *attacker {
	key := sn.newKey()
	h := sn.rawHost(key)
	return &attacker{t, sn, h, key, h.ID()}
}

// entry returns the attacker's signed entry after applying change.
func (a *attacker) entry(change func(e *wire.Entry)) *wire.Signed {
	start := int64(a.host.Incarnation())
	e := &wire.Entry{Network: a.w.network, Peer: a.self, Start: start, Update: start, Addrs: a.host.Addr().Addrs}
	if change != nil {
		change(e)
	}
	e.Sort()
	return wire.SignEntry(e, a.key)
}

// open opens a stream to a victim.
func (a *attacker) open(victim *testNode, protocol string) transport.Stream {
	a.t.Helper()
	a.host.Learn(victim.host.Addr())
	s, err := a.host.Open(context.Background(), victim.self, protocol)
	if err != nil {
		a.t.Fatal(err)
	}
	return s
}

// frame prefixes a body with its length.
func frame(body []byte) []byte {
	n := len(body)
	return append([]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)}, body...)
}

func framed(f wire.Frame) []byte { return frame(f.Append(nil)) }

// readCloseCode reads a stream until the victim aborts it, and returns the close code.
func readCloseCode(t *testing.T, s transport.Stream) link.Code {
	t.Helper()
	s.SetReadDeadline(time.Now().Add(2 * time.Minute))
	_, err := io.Copy(io.Discard, s)
	if err == nil {
		t.Error("the stream closed normally, want an abort")
	}
	return link.CodeOf(err)
}

// checkUnharmed checks that the honest nodes still gossip with each other and do not list the attacker.
func checkUnharmed(t *testing.T, nodes []*testNode, a *attacker) {
	t.Helper()
	waitConverged(t, time.Second, nodes...)
	tag := "still gossiping " + id.Random().Short()
	if err := nodes[0].AddTags(tag); err != nil {
		t.Fatal(err)
	}
	eventually(t, 3*time.Second, "the honest nodes gossip", func() bool {
		for _, n := range nodes {
			if p, _ := n.Catalog().Get(nodes[0].self); !p.HasTag(tag) {
				return false
			}
		}
		return true
	})
	for _, n := range nodes {
		if _, ok := n.Catalog().Get(a.self); ok {
			t.Error("the attacker is in a catalog")
		}
	}
}

// A peer that sends an invalid signature is banned immediately.
//
// defects: 52, 60
func TestBadSignatures(t *testing.T) {
	forge := func(s *wire.Signed) *wire.Signed {
		bad := *s
		bad.Sig[3] ^= 1
		return &bad
	}
	for name, attack := range map[string]func(a *attacker, victim *testNode) transport.Stream{
		"sender's entry in a greeting": func(a *attacker, victim *testNode) transport.Stream {
			s := a.open(victim, protocolGossip)
			s.Write(framed(&wire.Greeting{Self: wire.Update{Entry: forge(a.entry(nil))}}))
			return s
		},
		"third-party entry in gossip": func(a *attacker, victim *testNode) transport.Stream {
			s := a.open(victim, protocolGossip)
			other := numberedKey(1)
			now := time.Now().UnixMilli()
			e := wire.SignEntry(&wire.Entry{Network: a.w.network, Peer: id.PeerIDOf(other), Start: now, Update: now}, other)
			s.Write(framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(nil)}}))
			s.Write(framed(wire.Updates{{Entry: forge(e)}}))
			return s
		},
		"heartbeat": func(a *attacker, victim *testNode) transport.Stream {
			s := a.open(victim, protocolGossip)
			e := a.entry(nil)
			b := &wire.Heartbeat{Peer: a.self, Start: e.Start, Version: e.Entry.Update, At: e.Entry.Update + 1000}
			b.Sign(id.Of("another network"), a.key)
			s.Write(framed(&wire.Greeting{Self: wire.Update{Entry: e}}))
			s.Write(framed(wire.Updates{{Heartbeat: b}}))
			return s
		},
		"third-party departure": func(a *attacker, victim *testNode) transport.Stream {
			s := a.open(victim, protocolGossip)
			var entry *wire.Entry
			for p := range victim.Catalog().Peers() {
				entry = p.e
			}
			d := &wire.Departure{Peer: entry.Peer, Start: entry.Start, At: time.Now().UnixMilli()}
			d.Sign(a.w.network, a.key) // signed with the wrong key
			s.Write(framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(nil)}}))
			s.Write(framed(wire.Updates{{Departure: d}}))
			return s
		},
		"entry in a sync": func(a *attacker, victim *testNode) transport.Stream {
			s := a.open(victim, protocolSync)
			s.Write(framed(&wire.Open{Step: 1000, Digests: make([]uint64, 16), Self: wire.Update{Entry: forge(a.entry(nil))}}))
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				nodes := w.nodes(3, nodeOptions{})
				events := nodes[2].recordEvents(t)
				a := w.attacker(t)
				if code := readCloseCode(t, attack(a, nodes[0])); code != link.CodeProtocolViolation && code != link.CodeBanned {
					t.Errorf("close code = %v, want a violation or a ban", code)
				}
				err := a.host.Connect(context.Background(), nodes[0].host.Addr())
				if !errors.Is(err, &link.CloseError{Code: link.CodeBanned}) {
					t.Errorf("reconnecting returned %v, want a ban", err)
				}
				if got := nodes[0].Status().Refused; got["banned"] != 1 || got["signature"] != 1 {
					t.Errorf("rejections = %v, want one ban and one signature", got)
				}
				if !nodes[0].log.has("peer banned") {
					t.Error("the ban was not logged")
				}
				waitConverged(t, time.Second, nodes...)
				if n := events.count(func(e Event) bool { return e.Kind == Departed && e.Peer != a.self }); n != 0 {
					t.Errorf("honest peers departed: %v", events)
				}
			})
		})
	}
}

// A protocol violation closes the link with a reason, and the third violation within ten minutes bans the peer.
//
// defects: 60
func TestViolations(t *testing.T) {
	greet := func(a *attacker) []byte { return framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(nil)}}) }
	other := func(a *attacker) wire.Update {
		key := numberedKey(1)
		now := time.Now().UnixMilli()
		return wire.Update{Entry: wire.SignEntry(&wire.Entry{Network: a.w.network, Peer: id.PeerIDOf(key), Start: now, Update: now}, key)}
	}
	oversize := func(a *attacker) *wire.Signed {
		return a.entry(func(e *wire.Entry) { // each list is within its limit, but the whole entry is not
			for n := range byte(wire.MaxGroups / 256) {
				for m := range 256 {
					e.Groups = append(e.Groups, wire.Named{ID: id.ID{n, byte(m), 1}})
					e.Streams = append(e.Streams, wire.Named{ID: id.ID{n, byte(m), 2}})
				}
			}
		})
	}
	for name, c := range map[string]struct {
		protocol string
		say      func(a *attacker) []byte
		code     link.Code
	}{
		"no greeting":               {protocolGossip, func(a *attacker) []byte { return framed(wire.KeepAlive{}) }, link.CodeProtocolViolation},
		"random bytes":              {protocolGossip, func(*attacker) []byte { return frame(bytes.Repeat([]byte{0xa5}, 500)) }, link.CodeProtocolViolation},
		"an empty frame":            {protocolGossip, func(*attacker) []byte { return frame(nil) }, link.CodeProtocolViolation},
		"an oversize frame":         {protocolGossip, func(*attacker) []byte { return []byte{0x7f, 0xff, 0xff, 0xff, 1} }, link.CodeFrameTooLarge},
		"the entry of another peer": {protocolGossip, func(a *attacker) []byte { return framed(&wire.Greeting{Self: other(a)}) }, link.CodeProtocolViolation},
		"garbage after a greeting":  {protocolGossip, func(a *attacker) []byte { return append(greet(a), frame([]byte{99})...) }, link.CodeProtocolViolation},
		"a frame of the other protocol": {protocolGossip, func(a *attacker) []byte {
			return append(greet(a), framed(wire.Done{})...)
		}, link.CodeProtocolViolation},
		"an oversize entry": {protocolGossip, func(a *attacker) []byte { return framed(&wire.Greeting{Self: wire.Update{Entry: oversize(a)}}) }, link.CodeFrameTooLarge},
		"an entry with too many tags": {protocolGossip, func(a *attacker) []byte {
			return framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(func(e *wire.Entry) {
				for n := range wire.MaxTags + 1 {
					e.Tags = append(e.Tags, wire.Named{ID: id.ID{byte(n >> 8), byte(n), 1}})
				}
			})}})
		}, link.CodeProtocolViolation},
		"a name that clears the terminal": {protocolGossip, func(a *attacker) []byte {
			return framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(func(e *wire.Entry) { e.Name = "\x1b[2Jroot" })}})
		}, link.CodeProtocolViolation},
		"a tag that injects a log line": {protocolGossip, func(a *attacker) []byte {
			return framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(func(e *wire.Entry) {
				e.Tags = []wire.Named{{ID: id.Of("t"), Name: "t\nlevel=ERROR"}}
			})}})
		}, link.CodeProtocolViolation},
		"an oversize entry in a sync":  {protocolSync, func(a *attacker) []byte { return framed(wire.Updates{{Entry: oversize(a)}}) }, link.CodeProtocolViolation},
		"a sync that starts with rows": {protocolSync, func(a *attacker) []byte { return framed(&wire.Rows{}) }, link.CodeProtocolViolation},
		"half a frame":                 {protocolSync, func(a *attacker) []byte { return greet(a)[:20] }, link.CodeTimeout},
		"nothing at all":               {protocolGossip, func(*attacker) []byte { return []byte{0} }, link.CodeTimeout},
		"an entry of another network": {protocolGossip, func(a *attacker) []byte {
			return framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(func(e *wire.Entry) { e.Network = id.Of("another") })}})
		}, link.CodeDifferentNetwork},
		"an outdated greeting": {protocolGossip, func(a *attacker) []byte {
			return framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(nil), Age: 3_600_000}})
		}, link.CodeProtocolViolation},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				nodes := w.nodes(3, nodeOptions{})
				a := w.attacker(t)
				attempt := func() link.Code {
					s := a.open(nodes[0], c.protocol)
					s.Write(c.say(a))
					return readCloseCode(t, s)
				}
				blamed := c.code == link.CodeProtocolViolation || c.code == link.CodeFrameTooLarge
				if code := attempt(); code != c.code && !(blamed && code == link.CodeProtocolViolation) {
					t.Errorf("close code = %v, want %v", code, c.code)
				}
				if got := nodes[0].Status().Refused["violation"]; (got == 1) != blamed {
					t.Errorf("%d violations were counted", got)
				}
				if blamed {
					attempt()
					if code := attempt(); code != link.CodeBanned && code != link.CodeProtocolViolation {
						t.Errorf("third close code = %v, want a violation or a ban", code)
					}
					err := a.host.Connect(context.Background(), nodes[0].host.Addr())
					if !errors.Is(err, &link.CloseError{Code: link.CodeBanned}) {
						t.Errorf("reconnecting returned %v, want a ban", err)
					}
				}
				waitConverged(t, time.Second, nodes...)
			})
		})
	}
}

// A peer cannot replace a node's local entry, even with the node's key. The node reports the attempt as a duplicate
// identity.
//
// defects: 54
func TestLocalEntryIsNeverReplaced(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{tags: []string{"mine"}})
		victim := nodes[0]
		events := victim.recordEvents(t)
		a := w.attacker(t)
		stolen := wire.SignEntry(&wire.Entry{
			Network: w.network, Peer: victim.self, Start: time.Now().UnixMilli() + 1000, Update: time.Now().UnixMilli() + 1000,
			Tags: []wire.Named{{ID: id.Of("stolen")}},
		}, victim.key)
		before := victim.Me()
		s := a.open(victim, protocolSync)
		s.Write(framed(wire.Updates{{Entry: stolen}}))
		s.CloseWrite()
		s.SetReadDeadline(time.Now().Add(time.Minute))
		if reply, err := io.ReadAll(s); err != nil || !bytes.Equal(reply, framed(wire.Done{})) {
			t.Errorf("reply to the notification = %x, %v; want Done", reply, err)
		}
		if !victim.Me().Equal(before) {
			t.Errorf("the local entry changed to %v", victim.Me())
		}
		events.waitFor(t, time.Second, DuplicateIdentity, victim)
		if d := victim.Status().Duplicate; d == nil || d.Start.UnixMilli() != stolen.Start {
			t.Errorf("status: %+v", d)
		}
		if got := victim.Status().Refused["conflict"]; got != 1 {
			t.Errorf("%d conflicts were counted, want 1", got)
		}
	})
}

// A thousand streams that stall in the middle of a frame do not delay other peers.
//
// defects: 49
func TestStalledStreamsDoNotBlockPeers(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		a := w.attacker(t)
		var streams []transport.Stream
		for range 500 {
			s := a.open(nodes[0], protocolSync)
			s.Write([]byte{0, 0})
			streams = append(streams, s)
		}
		for range 500 {
			s := a.open(nodes[0], protocolGossip)
			s.Write([]byte{0, 0})
			streams = append(streams, s)
		}
		startedAt := time.Now()
		if err := nodes[1].SyncWith(context.Background(), nodes[0].host.Addr()); err != nil {
			t.Errorf("concurrent sync by an honest node: %v", err)
		}
		checkUnharmed(t, nodes, a)
		if took := time.Since(startedAt); took > time.Second {
			t.Errorf("the honest peers needed %v", took)
		}
		codes := map[link.Code]int{}
		for _, s := range streams {
			codes[readCloseCode(t, s)]++
		}
		if codes[link.CodeOverloaded] < 900 || codes[link.CodeTimeout] < maxStreamsPerPeer-1 {
			t.Errorf("close codes = %v", codes)
		}
		if took := time.Since(startedAt); took > 10*time.Second {
			t.Errorf("the last stream closed after %v", took)
		}
	})
}

// A peer that changes its entry continuously is rate limited, so the flood does not spread beyond its neighbors.
//
// defects: 59
func TestEntryFloodIsRateLimited(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		events := nodes[2].recordEvents(t)
		a := w.attacker(t)
		s := a.open(nodes[0], protocolGossip)
		defer s.Abort(link.CodeCancelled)
		s.Write(framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(nil)}}))
		go io.Copy(io.Discard, s)
		for n := range int64(2000) {
			s.Write(framed(wire.Updates{{Entry: a.entry(func(e *wire.Entry) { e.Update += n + 1 })}}))
		}
		time.Sleep(5 * time.Second)
		if n := events.count(func(e Event) bool { return e.Peer == a.self }); n > contentBurst+6 {
			t.Errorf("%d of 2000 changes reached another node", n)
		}
		if nodes[0].Status().Refused["held"] < 1000 {
			t.Errorf("rejections = %v, want at least 1000 held", nodes[0].Status().Refused)
		}
		waitConverged(t, time.Second, nodes...)
	})
}

// A peer that floods a link with entry requests is rate limited.
func TestRequestFloodIsRateLimited(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		a := w.attacker(t)
		s := a.open(nodes[0], protocolGossip)
		defer s.Abort(link.CodeCancelled)
		s.Write(framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(nil)}}))
		go io.Copy(io.Discard, s)
		done := make(chan struct{})
		go func() {
			defer close(done)
			wants := make(wire.Wants, wire.MaxWants)
			for i := range wants {
				wants[i] = nodes[1].self
			}
			s.SetWriteDeadline(time.Now().Add(10 * time.Second))
			for range 100_000 { // backpressure must block these writes
				if _, err := s.Write(framed(wants)); err != nil {
					return
				}
			}
			t.Error("6,400,000 requests were accepted in ten seconds")
		}()
		for range 5 {
			time.Sleep(time.Second)
			waitConverged(t, time.Second, nodes...)
		}
		<-done
	})
}

// All unknown close codes are counted under one label.
func TestUnknownCloseCodesShareOneLabel(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{})
		a := w.attacker(t)
		for i := range 3 {
			s := a.open(nodes[0], protocolGossip)
			s.Write([]byte{0})
			time.Sleep(time.Second)
			s.Abort(link.Code(70_000 + i))
			time.Sleep(time.Second)
		}
		if got := nodes[0].Status().RefusedBy; len(got) != 1 || got[link.Code(70_000).Label()] != 3 {
			t.Errorf("rejections by peers = %v, want 3 under one label", got)
		}
		checkUnharmed(t, nodes, a)
	})
}

// Misbehaving peers cannot flood the log, however many there are.
func TestViolationWarningsAreRateLimited(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{})
		const many = 100
		for range many {
			s := w.attacker(t).open(nodes[0], protocolGossip)
			s.Write(framed(wire.KeepAlive{}))
			if got := readCloseCode(t, s); got != link.CodeProtocolViolation {
				t.Errorf("close code = %v, want a violation", got)
			}
		}
		if got := nodes[0].Status().Refused["violation"]; got != many {
			t.Errorf("%d violations were counted, want %d", got, many)
		}
		warned := nodes[0].log.count(`level=WARN msg="peer disconnected"`)
		if warned < warnBurst || warned > warnBurst+10 {
			t.Errorf("%d warnings about %d peers", warned, many)
		}
	})
}

// An exchange that exceeds the read budget is aborted.
//
// defects: 50
func TestOversizeExchangeIsAborted(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(2, nodeOptions{})
		a := w.attacker(t)
		s := a.open(nodes[0], protocolSync)
		s.Write(framed(&wire.Open{Step: 1000, Digests: make([]uint64, 16), Self: wire.Update{Entry: a.entry(nil)}}))
		go io.Copy(io.Discard, s)
		// prefixes: 4096 entries, no heartbeats
		big := frame(append([]byte{7, 0x80, 0x20}, bytes.Repeat([]byte{1}, 8*4096+1)...))
		big[len(big)-1] = 0
		var sent int
		var err error
		for err == nil && sent < 64<<20 {
			var n int
			n, err = s.Write(big)
			sent += n
		}
		if err == nil || sent > 24<<20 {
			t.Errorf("%d bytes were accepted in one exchange: %v", sent, err)
		}
		if got := nodes[0].Status().Refused["violation"]; got != 1 {
			t.Errorf("%d violations, want 1", got)
		}
	})
}

// Random frames can close a stream, but have no other effect.
//
// defects: 37
func TestRandomFrames(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		rng := rand.New(rand.NewPCG(1, 2))
		for range 60 {
			a := w.attacker(t)
			protocol := protocolGossip
			if rng.IntN(2) == 0 {
				protocol = protocolSync
			}
			s := a.open(nodes[0], protocol)
			payload := []byte{}
			if rng.IntN(2) == 0 && protocol == protocolGossip {
				payload = framed(&wire.Greeting{Self: wire.Update{Entry: a.entry(nil)}})
			}
			for range rng.IntN(5) {
				body := make([]byte, rng.IntN(3000))
				for i := range body {
					body[i] = byte(rng.Uint32())
				}
				if len(body) > 0 {
					body[0] = byte(rng.IntN(10))
				}
				payload = append(payload, frame(body)...)
			}
			s.Write(payload)
			s.CloseWrite()
			s.SetReadDeadline(time.Now().Add(time.Minute))
			io.Copy(io.Discard, s)
			s.Abort(link.CodeCancelled)
			a.host.Close()
		}
		waitConverged(t, time.Second, nodes...)
		for _, n := range nodes {
			if strings.Contains(n.Status().String(), "no neighbor") {
				t.Error("an honest node lost its neighbors")
			}
		}
	})
}
