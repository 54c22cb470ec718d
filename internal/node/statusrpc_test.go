package node_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const protocolStatus = "status/1"

// manyGroups is a service that reports many groups.
type manyGroups struct {
	*service
	groups int
}

func (g manyGroups) Describe(st *status.Node) {
	for n := range g.groups {
		st.Groups = append(st.Groups, status.Group{ID: id.ID{byte(n), byte(n >> 8)}, Reason: strings.Repeat("why ", 100)})
	}
}

// withNodeAndHosts runs a test on a simulated network with a node and two bare hosts that know its address.
func withNodeAndHosts(t *testing.T, test func(t *testing.T, n *node.Node, other, third transport.Host)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fabric := simnet.New(simnet.Options{})
		cfg := config(fabric, new(eventLog))
		n, err := node.Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Kill()
		var others []transport.Host
		for _, name := range []string{"other", "third"} {
			h, err := fabric.NewHost(transport.Config{Network: cfg.Network, Key: keyOf(name)})
			if err != nil {
				t.Fatal(err)
			}
			defer h.Kill()
			n.Host.Learn(h.Addr())
			h.Learn(n.Host.Addr())
			others = append(others, h)
		}
		test(t, n, others[0], others[1])
	})
}

// An invalid response causes an error, within bounded time and memory. Control characters in a response are removed.
func TestInvalidStatusResponses(t *testing.T) {
	write := func(body string) func(transport.Stream, status.Node) {
		return func(s transport.Stream, _ status.Node) {
			s.Write([]byte(body))
			s.Close()
		}
	}
	encoded := func(change func(*status.Node)) func(transport.Stream, status.Node) {
		return func(s transport.Stream, st status.Node) {
			change(&st)
			body, _ := json.Marshal(st)
			s.Write(body)
			s.Close()
		}
	}
	for name, c := range map[string]struct {
		answer func(transport.Stream, status.Node)
		want   string // substring of the error; empty if no error is expected
	}{
		"honest":       {encoded(func(*status.Node) {}), ""},
		"nothing":      {write(""), "malformed"},
		"wrong type":   {write(`{"groups": 7}`), "malformed"},
		"deep":         {write(strings.Repeat("[", 1<<20)), "malformed"},
		"another node": {encoded(func(st *status.Node) { st.ID = id.PeerID{1} }), "describes another node"},
		"escape sequences": {encoded(func(st *status.Node) {
			st.Name, st.Notes = "\x1b[2Jroot", []string{"a\nb\u202e", strings.Repeat("x", 1<<20)}
			st.Groups = []status.Group{{Name: "\x07", Members: []status.Member{{Reason: "\x1b]0;title\x07"}}}}
		}), ""},
		"huge": {func(s transport.Stream, _ status.Node) {
			for chunk := bytes.Repeat([]byte(" "), 1<<16); ; {
				if _, err := s.Write(chunk); err != nil {
					return
				}
			}
		}, "more than"},
		"endless": {func(s transport.Stream, _ status.Node) {
			for {
				if _, err := s.Write([]byte(" ")); err != nil {
					return
				}
				time.Sleep(time.Second)
			}
		}, "deadline"},
		"silent":   {func(s transport.Stream, _ status.Node) { s.Read(make([]byte, 10)); time.Sleep(time.Minute); s.Abort(0) }, "deadline"},
		"rejected": {func(s transport.Stream, _ status.Node) { s.Abort(link.CodeOverloaded) }, "overloaded"},
	} {
		t.Run(name, func(t *testing.T) {
			withNodeAndHosts(t, func(t *testing.T, n *node.Node, other, _ transport.Host) {
				honest := status.Node{ID: other.ID(), Network: n.Network}
				other.Handle(protocolStatus, func(s transport.Stream) { c.answer(s, honest) })
				start := time.Now()
				st, err := n.StatusOf(t.Context(), other.ID())
				if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
					t.Fatalf("got %v, want %q", err, c.want)
				}
				if took := time.Since(start); took > 11*time.Second {
					t.Errorf("it took %v", took)
				}
				type bare status.Node // has no String method
				text := fmt.Sprintf("%+v", bare(st))
				if strings.ContainsAny(text, "\x1b\x07\n\u202e") || len(text) > 10_000 {
					t.Errorf("the status of %d bytes is not sanitized: %.1000q", len(text), text)
				}
			})
		})
	}
}

// A node serves concurrent requests up to a limit, rejects the rest, and recovers afterwards.
func TestStatusRequestsAreLimited(t *testing.T) {
	withNodeAndHosts(t, func(t *testing.T, n *node.Node, other, _ transport.Host) {
		ask := func() error {
			s, err := other.Open(t.Context(), n.ID(), protocolStatus)
			if err != nil {
				return err
			}
			defer s.Abort(0)
			s.CloseWrite()
			return json.NewDecoder(s).Decode(new(status.Node))
		}
		var mu sync.Mutex
		var wg sync.WaitGroup
		served, rejected := 0, 0
		for range 200 {
			wg.Go(func() {
				err := ask()
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					served++
				} else {
					rejected++
				}
			})
		}
		wg.Wait()
		if served == 0 || rejected == 0 {
			t.Errorf("of 200 concurrent requests, %d were served and %d rejected", served, rejected)
		}
		time.Sleep(10 * time.Second)
		if err := ask(); err != nil {
			t.Errorf("later: %v", err)
		}
	})
}

// A peer that floods the node with requests and does not read the responses does not starve other peers.
func TestStatusFloodDoesNotStarveOtherPeers(t *testing.T) {
	withNodeAndHosts(t, func(t *testing.T, n *node.Node, other, third transport.Host) {
		if _, err := node.Attach(n, "groups", func(*node.Node) (manyGroups, error) {
			return manyGroups{&service{name: "groups", events: new(eventLog)}, 2000}, nil
		}); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		for range 50 {
			wg.Go(func() {
				for ctx.Err() == nil {
					if s, err := other.Open(ctx, n.ID(), protocolStatus); err == nil {
						s.CloseWrite()
						time.Sleep(time.Second) // without reading
						s.Abort(0)
					}
				}
			})
		}
		time.Sleep(3 * time.Second)
		for range 4 {
			s, err := third.Open(ctx, n.ID(), protocolStatus)
			if err != nil {
				t.Fatal(err)
			}
			s.CloseWrite()
			if err := json.NewDecoder(s).Decode(new(status.Node)); err != nil {
				t.Errorf("the request of another peer failed: %v", err)
			}
			s.Abort(0)
			time.Sleep(time.Second)
		}
	})
}

// Groups that do not fit into a response are omitted and counted.
func TestLargeStatusIsTruncated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fabric := simnet.New(simnet.Options{})
		open := func(key string) *node.Node {
			cfg := config(fabric, new(eventLog))
			cfg.Key, cfg.Listen = keyOf(key), nil
			n, err := node.Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		a, b := open("a"), open("b")
		defer a.Kill()
		defer b.Kill()
		if _, err := node.Attach(b, "groups", func(*node.Node) (manyGroups, error) {
			return manyGroups{&service{name: "groups", events: new(eventLog)}, 20_000}, nil
		}); err != nil {
			t.Fatal(err)
		}
		a.Host.Learn(b.Host.Addr())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		st, err := a.StatusOf(ctx, b.ID())
		if err != nil || len(st.Groups) < 1000 || len(st.Groups)+st.Omitted != 20_000 {
			t.Errorf("%d groups, %d omitted, %v; want 20,000 together", len(st.Groups), st.Omitted, err)
		}
	})
}

func keyOf(name string) ed25519.PrivateKey {
	seed := id.Of(name)
	return ed25519.NewKeyFromSeed(seed[:])
}
