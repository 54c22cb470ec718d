package p2p

import (
	"crypto/rand"
	"encoding/binary"
	"math"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// If an attacker sends anything other than a valid hello, the connection is closed in time, with a reason that both
// sides see.
func TestHelloAttacks(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	wrong := func(change func(*hello)) func(id.ID) []byte {
		return func(net id.ID) []byte {
			m := validHello(net)
			change(&m)
			return framed(m.encode())
		}
	}
	zeroProof := framed(append([]byte{frameProof}, make([]byte, handshake.ProofSize)...))
	for _, c := range []struct {
		name   string
		secret string
		send   func(net id.ID) []byte // sent on the control stream; nil opens no control stream
		eof    bool                   // close the stream afterward
		code   link.Code
	}{
		{"silent connection", "", nil, false, link.CodeTimeout},
		{"silent control stream", "", func(id.ID) []byte { return nil }, false, link.CodeTimeout},
		{"half a hello", "", func(net id.ID) []byte { return wrong(func(*hello) {})(net)[:20] }, false, link.CodeTimeout},
		{"half a hello, then EOF", "", func(net id.ID) []byte { return wrong(func(*hello) {})(net)[:20] }, true, link.CodeProtocolViolation},
		{"oversize frame", "", func(id.ID) []byte { return framed(make([]byte, maxControlFrame+1)) }, false, link.CodeFrameTooLarge},
		{"4 GiB frame", "", func(id.ID) []byte { return []byte{255, 255, 255, 255} }, false, link.CodeFrameTooLarge},
		{"empty frame", "", func(id.ID) []byte { return framed(nil) }, false, link.CodeProtocolViolation},
		{"frame of zeros", "", func(id.ID) []byte { return framed(make([]byte, helloSize)) }, false, link.CodeProtocolViolation},
		{"random frame", "", func(id.ID) []byte { return framed(random(helloSize)) }, false, 0},
		{"ping first", "", func(id.ID) []byte { return framed(append([]byte{framePing}, random(pingSize-1)...)) }, false, link.CodeProtocolViolation},
		{"hello that is too large", "", func(net id.ID) []byte {
			m := validHello(net)
			return framed(append(m.encode(), 0))
		}, false, link.CodeProtocolViolation},
		{"foreign network", "", wrong(func(m *hello) { m.network = id.Random() }), false, link.CodeDifferentNetwork},
		{"future version", "", wrong(func(m *hello) { m.versions = transport.Versions{Min: 200, Max: 201} }), false, link.CodeIncompatibleVersion},
		{"inverted version range", "", wrong(func(m *hello) { m.versions = transport.Versions{Min: 1} }), false, link.CodeIncompatibleVersion},
		{"incarnation zero", "", wrong(func(m *hello) { m.incarnation = 0 }), false, link.CodeProtocolViolation},
		{"negative incarnation", "", wrong(func(m *hello) { m.incarnation = -1 }), false, link.CodeProtocolViolation},
		{"two hellos", "", func(net id.ID) []byte {
			b := wrong(func(*hello) {})(net)
			return append(b, b...)
		}, false, link.CodeProtocolViolation},
		{"no proof", "", wrong(func(*hello) {}), false, link.CodeTimeout},
		{"proof for an open network", "", func(net id.ID) []byte {
			return append(wrong(func(*hello) {})(net), framed(append([]byte{frameProof}, random(handshake.ProofSize)...))...)
		}, false, link.CodeBadProof},
		{"zero proof for a network with a secret", "secret", func(net id.ID) []byte {
			return append(wrong(func(*hello) {})(net), zeroProof...)
		}, false, link.CodeBadProof},
		{"a random proof", "secret", func(net id.ID) []byte {
			return append(wrong(func(*hello) {})(net), framed(append([]byte{frameProof}, random(handshake.ProofSize)...))...)
		}, false, link.CodeBadProof},
	} {
		t.Run(c.name, func(t *testing.T) {
			overBothTransports(t, func(t *testing.T, listen string) {
				v := newVictim(t, listen, c.secret)
				a := newAttacker(t, listen)
				raw := a.dial(v.host)
				start := time.Now()
				var s network.Stream
				if c.send == nil {
					s = silentWatch(a, raw)
				} else {
					s = a.open(raw, append(header(controlProtocol), c.send(v.network)...)...)
				}
				if c.eof {
					s.CloseWrite()
				}
				got := readCloseCode(s)
				if took := time.Since(start); took > helloTimeout+slack {
					t.Errorf("closed after %v, want %v at most", took, helloTimeout)
				}
				want := c.code
				if want == 0 { // Several codes are valid.
					want = got
					if got != link.CodeProtocolViolation && got != link.CodeDifferentNetwork {
						t.Errorf("the attacker received %v", got)
					}
				}
				// Without a control stream there is no close frame, and the connection's own code can be lost.
				if got != want && (c.send != nil || got != link.CodeUnexpectedClose) {
					t.Errorf("the attacker received %v, want %v", got, want)
				}
				v.wantRejected(a, want)
				eventually(t, "the rejection is counted", func() bool {
					return v.counterValue("mosaik_network_refused_total", want.String()) >= 1
				})
				v.checkHonest("after the attack")
			})
		})
	}
}

// silentWatch opens an idle stream to observe why the connection closes. It is not a control stream.
func silentWatch(a *attacker, c network.Conn) network.Stream { return a.open(c) }

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// The hello timeout also applies to a hello that arrives one byte at a time, too fast for an idle timeout.
//
// defects: 50
func TestSlowHelloTimesOut(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "")
		a := newAttacker(t, listen)
		s := a.open(a.dial(v.host))
		start := time.Now()
		m := validHello(v.network)
		go func() {
			for _, b := range append(header(controlProtocol), framed(m.encode())...) {
				if _, err := s.Write([]byte{b}); err != nil {
					return
				}
				time.Sleep(200 * time.Millisecond)
			}
		}()
		if got := readCloseCode(s); got != link.CodeTimeout {
			t.Errorf("the attacker received %v, want %v", got, link.CodeTimeout)
		}
		if took := time.Since(start); took > helloTimeout+slack {
			t.Errorf("closed after %v", took)
		}
		v.wantRejected(a, link.CodeTimeout)
	})
}

// A connected peer that violates the control stream protocol is disconnected. Other peers are not affected.
func TestControlAttacks(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	ping := framed(append([]byte{framePing}, make([]byte, pingSize-1)...))
	for _, c := range []struct {
		name string
		send []byte
		eof  bool
		code link.Code
	}{
		{"oversize frame", framed(make([]byte, maxControlFrame+1)), false, link.CodeFrameTooLarge},
		{"4 GiB frame", []byte{255, 255, 255, 255, 0}, false, link.CodeFrameTooLarge},
		{"truncated frame", ping[:7], true, link.CodeProtocolViolation},
		{"empty frame", framed(nil), false, link.CodeProtocolViolation},
		{"short ping", framed([]byte{framePing, 1, 2}), false, link.CodeProtocolViolation},
		{"unknown frame", framed([]byte{200, 1, 2, 3}), false, link.CodeProtocolViolation},
		{"random frame", framed(append([]byte{99}, random(200)...)), false, link.CodeProtocolViolation},
		{"hello again", framed(func() []byte { m := validHello(id.Random()); return m.encode() }()), false, link.CodeProtocolViolation},
		{"silence", nil, false, link.CodeTimeout},
		{"half a frame, then silence", ping[:7], false, link.CodeTimeout},
		{"close frame", framed(encodeClose(link.CodeShutdown)), false, link.CodeShutdown},
		{"close frame without a code", framed([]byte{frameClose}), false, link.CodeProtocolViolation},
	} {
		t.Run(c.name, func(t *testing.T) {
			overBothTransports(t, func(t *testing.T, listen string) {
				v := newVictim(t, listen, "")
				a := newAttacker(t, listen)
				s := a.join(a.dial(v.host), v.network)
				eventually(t, "the attacker is connected", func() bool { return v.Connected(a.id) })
				start := time.Now()
				s.Write(c.send)
				if c.eof {
					s.CloseWrite()
				}
				if got := readCloseCode(s); got != c.code {
					t.Errorf("the attacker received %v, want %v", got, c.code)
				}
				if took := time.Since(start); took > transport.DefaultDeadAfter+slack {
					t.Errorf("closed after %v", took)
				}
				eventually(t, "the attacker is disconnected", func() bool { return !v.Connected(a.id) })
				v.wantClosed(c.code)
				v.checkHonest("after the attack")
			})
		})
	}
}

// All unknown close codes share one metric series.
func TestUnknownCloseCodesShareSeries(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "")
		for i := range 3 {
			a := newAttacker(t, listen)
			s := a.join(a.dial(v.host), v.network)
			eventually(t, "the attacker is connected", func() bool { return v.Connected(a.id) })
			s.Write(framed(encodeClose(link.Code(70_000 + i))))
			readCloseCode(s)
			eventually(t, "the attacker is disconnected", func() bool { return !v.Connected(a.id) })
		}
		eventually(t, "three connections count as closed for another reason", func() bool {
			return v.counterValue("mosaik_network_connections_closed_total", link.Code(70_000).Label()) == 3
		})
		v.checkHonest("after the attack")
	})
}

// A peer that floods pings is disconnected.
func TestPingFlood(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "")
		a := newAttacker(t, listen)
		s := a.join(a.dial(v.host), v.network)
		go func() {
			ping := framed(append([]byte{framePing}, make([]byte, pingSize-1)...))
			for {
				if _, err := s.Write(ping); err != nil {
					return
				}
			}
		}()
		// The close frame may be lost behind the flood.
		if got := readCloseCode(s); got != link.CodeOverloaded && got != link.CodeUnexpectedClose {
			t.Errorf("the attacker received %v, want %v", got, link.CodeOverloaded)
		}
		v.wantClosed(link.CodeOverloaded)
		v.checkHonest("after the flood")
	})
}

// A second control stream is a protocol violation. It could replace the heartbeat or contradict the first hello.
func TestSecondControlStream(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "")
		a := newAttacker(t, listen)
		raw := a.dial(v.host)
		s := a.join(raw, v.network)
		m := validHello(v.network)
		a.open(raw, append(header(controlProtocol), framed(m.encode())...)...)
		if got := readCloseCode(s); got != link.CodeProtocolViolation {
			t.Errorf("the attacker received %v, want %v", got, link.CodeProtocolViolation)
		}
		v.checkHonest("after the attack")
	})
}

// A pong that does not match the latest ping does not change the round-trip time.
func TestForgedPong(t *testing.T) {
	t.Parallel()
	v := newVictim(t, overTCP, "")
	a := newAttacker(t, overTCP)
	s := a.join(a.dial(v.host), v.network)
	eventually(t, "the attacker is connected", func() bool { return v.Connected(a.id) })
	before, ok := v.RTT(a.id)
	if !ok {
		t.Fatal("the hello did not measure a round trip")
	}
	for _, n := range []uint64{0, 1000, math.MaxUint64} {
		if _, err := s.Write(framed(append(binary.BigEndian.AppendUint64([]byte{framePong}, n), make([]byte, pingSize-9)...))); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(500 * time.Millisecond) // Let the host read the pongs. If it is slower, the test still passes.
	if after, _ := v.RTT(a.id); after != before {
		t.Errorf("the round-trip time went from %v to %v", before, after)
	}
	if !v.Connected(a.id) {
		t.Error("a late pong caused a disconnect")
	}
}

// An attacker without the secret can neither reflect a peer's messages nor replay them to another peer.
func TestSecretReflectedAndReplayed(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "secret")
		a := newAttacker(t, listen)
		recorded := make(chan [2][]byte, 1)
		a.stack.swarm.SetStreamHandler(func(s network.Stream) {
			if name, err := readHeader(s); err != nil || name != controlProtocol {
				return
			}
			r := link.NewReader(s, maxControlFrame)
			remote, err := r.Next()
			if err != nil {
				return
			}
			first := append([]byte(nil), remote...)
			s.Write(framed(first)) // Reflect the victim's hello, including its nonce.
			proof, err := r.Next()
			if err != nil {
				return
			}
			second := append([]byte(nil), proof...)
			s.Write(framed(second)) // Reflect the victim's proof.
			recorded <- [2][]byte{first, second}
		})
		addr := id.PeerAddr{ID: a.id}
		for _, m := range a.stack.swarm.ListenAddresses() {
			addr.Addrs = append(addr.Addrs, m.String())
		}
		if err := v.Connect(t.Context(), addr); link.CodeOf(err) != link.CodeBadProof {
			t.Fatalf("the victim's dial failed with %v, want a bad proof", err)
		}
		frames := <-recorded

		// Replay the victim's initiator proof to another member.
		b := newAttacker(t, listen)
		s := b.open(b.dial(v.honest), append(header(controlProtocol), append(framed(frames[0]), framed(frames[1])...)...)...)
		if got := readCloseCode(s); got != link.CodeBadProof {
			t.Errorf("the replay received %v, want %v", got, link.CodeBadProof)
		}
		v.checkHonest("after the attack")
	})
}
