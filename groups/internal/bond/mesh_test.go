package bond

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

func bonded(sinks ...*testSink) func() bool {
	return func() bool {
		for _, s := range sinks {
			if up, _, _, _ := s.count(); up != len(sinks)-1 {
				return false
			}
		}
		return true
	}
}

// Overlapping groups share links, and each group sees only its own members.
func TestBondsOfSeveralGroups(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n := []*testNode{w.node(), w.node(), w.node(), w.node()}
		a, b, c := id.Of("a"), id.Of("b"), id.Of("c")
		a0, a1 := n[0].join(a, nil), n[1].join(a, nil)
		b0, b2, b3 := n[0].join(b, nil), n[2].join(b, nil), n[3].join(b, nil)
		c1, c2 := n[1].join(c, nil), n[2].join(c, nil)
		w.within(time.Second, "all bonds are up", func() bool {
			return bonded(a0, a1)() && bonded(b0, b2, b3)() && bonded(c1, c2)()
		})
		time.Sleep(time.Minute)
		for _, s := range []*testSink{a0, a1, b0, b2, b3, c1, c2} {
			if _, ups, downs, rejected := s.count(); downs != 0 || rejected != 0 {
				t.Errorf("%d ups, %d downs, %d rejections in a stable network", ups, downs, rejected)
			}
		}
	})
}

// Messages arrive in order and in the right group.
func TestMessages(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		a, b := id.Of("a"), id.Of("b")
		a0, a1, b0, b1 := n0.join(a, nil), n1.join(a, nil), n0.join(b, nil), n1.join(b, nil)
		w.within(time.Second, "bonds are up", func() bool { return bonded(a0, a1)() && bonded(b0, b1)() })
		var want []string
		for i := range 1000 {
			for _, s := range []struct {
				sink *testSink
				name string
			}{{a0, "a"}, {b0, "b"}} {
				if !s.sink.bond(n1).Send(textMessage(fmt.Sprint(s.name, i))) {
					t.Fatal("not sent")
				}
			}
			want = append(want, fmt.Sprint("a", i))
		}
		w.within(time.Second, "all messages have arrived", func() bool { return len(a1.messages())+len(b1.messages()) == 2000 })
		if got := a1.messages(); !slices.Equal(got, want) {
			t.Errorf("group a got %d messages, first %v", len(got), got[:3])
		}
		if got := b1.messages(); got[0] != "b0" || got[999] != "b999" {
			t.Errorf("group b got %s … %s", got[0], got[999])
		}
	})
}

// Protocol version 19 rejects a hello with the field Flags, so only later versions get it.
func TestHelloFlags(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		group := id.Of("a")
		current, previous := w.node(), w.nodeWith(transport.Versions{Min: 18, Max: 19})
		sender, atCurrent, atPrevious := w.node().join(group, nil), current.join(group, nil), previous.join(group, nil)
		w.within(time.Second, "bonds are up", bonded(sender, atCurrent, atPrevious))
		hello := &wire.Hello{Condition: wire.ConditionPresent | wire.HasFlags, Flags: 1<<63 | 1}
		sender.bond(previous).Send(hello)
		sender.bond(current).Send(hello)
		w.within(time.Second, "both hellos have arrived", func() bool { return len(atCurrent.messages())+len(atPrevious.messages()) == 2 })
		got := slices.Concat(atCurrent.messages(), atPrevious.messages())
		if want := []string{"hello with flags 0x8000000000000001", "hello with condition 1"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// A peer with the wrong key is rejected with that reason on both sides. It is retried with backoff and does not affect
// other peers.
//
// defects: 28
func TestWrongKey(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1, n2 := w.node(), w.node(), w.node()
		g := id.Of("g")
		s0, s1 := n0.join(g, nil), n1.join(g, nil)
		wrong := n2.join(g, func(l *GroupConfig) { l.Secret = id.Of("guess") })
		w.within(time.Second, "the honest bond is up", bonded(s0, s1))
		time.Sleep(10 * time.Minute)
		for _, s := range []*testSink{s0, s1} {
			if up, ups, downs, _ := s.count(); up != 1 || ups != 1 || downs != 0 {
				t.Errorf("honest side: %d bonds, %d ups, %d downs", up, ups, downs)
			}
		}
		if up, ups, _, _ := wrong.count(); up != 0 || ups != 0 {
			t.Errorf("wrong key: %d bonds, %d ups", up, ups)
		}
		for _, at := range []*testNode{n0, n2} {
			rs := at.mesh.Rejections(g)
			if len(rs) == 0 || rs[0].Code != link.CodeGroupInvalidProof || rs[0].String() == "" {
				t.Fatalf("rejections: %+v", rs)
			}
			// With a backoff that doubles up to five minutes, each side makes about a dozen attempts in ten minutes.
			if last := rs[len(rs)-1]; last.Failures < 3 || last.Failures > 30 {
				t.Errorf("%d attempts in ten minutes", last.Failures)
			}
		}
		if _, _, _, rejected := wrong.count(); rejected != 2 {
			t.Errorf("%d rejections were reported, want one for each peer", rejected)
		}
	})
}

// Members with different command encodings reject each other and report the mismatch.
func TestSchemaMismatch(t *testing.T) {
	for name, edit := range map[string]func(*GroupConfig){
		"codec":  func(l *GroupConfig) { l.Codec = "other/2" },
		"schema": func(l *GroupConfig) { l.Fingerprint = id.Of("other schema") },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
				n0, n1 := w.node(), w.node()
				g := id.Of("g")
				s0 := n0.join(g, nil)
				s1 := n1.join(g, edit)
				time.Sleep(3 * time.Second)
				for _, s := range []*testSink{s0, s1} {
					if _, ups, _, rejected := s.count(); ups != 0 || rejected != 1 {
						t.Errorf("%d ups, %d rejections", ups, rejected)
					}
				}
				r := n0.mesh.Rejections(g)[0]
				if r.Code != link.CodeGroupSchemaMismatch || !strings.Contains(r.Reason, "test/1") {
					t.Errorf("rejection: %v", r)
				}
			})
		})
	}
}

// If both sides dial at once, the link dialed by the smaller ID is kept and the bond becomes stable.
//
// defects: 27
func TestCrossingDials(t *testing.T) {
	// Dialing takes longer than the larger ID waits before it dials too.
	inWorld(t, simnet.Options{Link: simnet.Link{Delay: 450 * time.Millisecond}}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		g := id.Of("g")
		s0, s1 := n0.join(g, nil), n1.join(g, nil)
		w.within(15*time.Second, "the bond is up", bonded(s0, s1))
		time.Sleep(5 * time.Second)
		_, _, before, _ := s0.count()
		time.Sleep(5 * time.Minute)
		if up, _, downs, _ := s0.count(); up != 1 || downs != before {
			t.Errorf("%d bonds, %d downs after it settled", up, downs-before)
		}
		n0.mesh.mu.Lock()
		defer n0.mesh.mu.Unlock()
		if x, ok := n0.mesh.links.Get(n1.host.ID()); !ok || !x.Dialed {
			t.Error("the link dialed by the larger ID was kept")
		}
	})
}

// The node with the larger ID dials if the other node does not know about it.
func TestLargerIDDialsUnawarePeer(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		n0.emptyCatalog = true
		g := id.Of("g")
		s0, s1 := n0.join(g, nil), n1.join(g, nil)
		w.within(2*time.Second, "the bond is up", bonded(s0, s1))
	})
}

// A connection reset is reported as closed and a partition as a timeout. The bond recovers from both.
func TestBondRecoversFromFaults(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		g := id.Of("g")
		s0, s1 := n0.join(g, nil), n1.join(g, nil)
		w.within(time.Second, "the bond is up", bonded(s0, s1))

		w.Reset(n0.host.ID(), n1.host.ID())
		w.within(100*time.Millisecond, "the reset is detected", func() bool { _, _, d, _ := s0.count(); return d == 1 })
		w.within(3*time.Second, "the bond is up again", bonded(s0, s1))

		w.Isolate(n1.host.ID())
		w.within(10*time.Second, "the bond times out", func() bool { _, _, d, _ := s0.count(); return d == 2 })
		if s0.downs[0] != "closed=true" || s0.downs[1] != "closed=false" {
			t.Errorf("downs: %v", s0.downs)
		}
		time.Sleep(20 * time.Second)
		w.Rejoin(n1.host.ID())
		w.within(40*time.Second, "the bond is up after the partition", bonded(s0, s1))
	})
}

// A node that leaves and rejoins a group is bonded again, and other groups are not affected.
//
// defects: 31
func TestLeaveAndJoinAgain(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		g, other := id.Of("g"), id.Of("other")
		s0, s1 := n0.join(g, nil), n1.join(g, nil)
		o0, o1 := n0.join(other, nil), n1.join(other, nil)
		w.within(time.Second, "bonds are up", func() bool { return bonded(s0, s1)() && bonded(o0, o1)() })
		for range 3 {
			n1.mesh.Remove(g)
			w.within(time.Second, "the peer sees the bond close", func() bool { return s0.bond(n1) == nil })
			s1 = n1.join(g, nil)
			w.within(time.Second, "the bond is up again", bonded(s0, s1))
		}
		if _, ups, downs, _ := o0.count(); ups != 1 || downs != 0 {
			t.Errorf("the other group: %d ups, %d downs", ups, downs)
		}
		// Rejoin immediately, before the peer notices the departure.
		n1.mesh.Remove(g)
		s1 = n1.join(g, nil)
		w.within(time.Second, "the bond is up again", bonded(s0, s1))
	})
}

// A peer that is listed before it has joined is bonded as soon as it joins.
//
// defects: 28
func TestPeerListedBeforeJoining(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		g := id.Of("g")
		n1.list(g)
		s0 := n0.join(g, nil)
		time.Sleep(30 * time.Second)
		s1 := n1.join(g, nil)
		w.within(100*time.Millisecond, "the bond is up", bonded(s0, s1))
	})
}

// Messages to a peer that does not read are buffered up to a limit and then dropped. Other peers are not affected.
//
// defects: 29
func TestSlowPeer(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1, n2 := w.node(), w.node(), w.node()
		g := id.Of("g")
		s0, s1, s2 := n0.join(g, nil), n1.join(g, nil), n2.join(g, nil)
		w.within(time.Second, "bonds are up", bonded(s0, s1, s2))
		s1.mu.Lock()
		s1.stalled = true
		s1.mu.Unlock()
		big := strings.Repeat("x", 1<<20)
		sent, lost := 0, 0
		for range 64 {
			if s0.bond(n1).Send(textMessage(big)) {
				sent++
			} else {
				lost++
			}
			if !s0.bond(n2).Send(textMessage("small")) {
				t.Error("a message to the other peer was lost")
			}
			synctest.Wait()
		}
		if lost == 0 || sent < 20 || sent > 40 {
			t.Errorf("%d sent, %d lost", sent, lost)
		}
		w.within(time.Second, "the other peer has its messages", func() bool { return len(s2.messages()) == 64 })
		s1.mu.Lock()
		s1.stalled = false
		s1.cond.Broadcast()
		s1.mu.Unlock()
		w.within(10*time.Second, "the buffered messages arrive", func() bool { return len(s1.messages()) == sent })
		if _, ups, downs, _ := s1.count(); ups != 2 || downs != 0 {
			t.Errorf("%d ups, %d downs", ups, downs)
		}
	})
}

// Links without a bond are closed.
func TestIdleLinkIsClosed(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		g, other := id.Of("g"), id.Of("other")
		s0, s1 := n0.join(g, nil), n1.join(g, nil)
		o0, o1 := n0.join(other, nil), n1.join(other, nil)
		linked := func(n, to *testNode) bool {
			n.mesh.mu.Lock()
			defer n.mesh.mu.Unlock()
			_, ok := n.mesh.links.Get(to.host.ID())
			return ok
		}
		w.within(time.Second, "the bonds are up", func() bool { return bonded(s0, s1)() && bonded(o0, o1)() })
		for _, left := range []id.ID{g, other} {
			n0.mesh.Remove(left)
			n1.mesh.Remove(left)
			w.entries[left] = nil
			time.Sleep(time.Minute)
			synctest.Wait()
			if want := left == g; linked(n0, n1) != want || linked(n1, n0) != want {
				t.Errorf("linked: %v and %v, want %v", linked(n0, n1), linked(n1, n0), want)
			}
		}
	})
}
