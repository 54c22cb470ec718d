package nodetest

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// authority is an issuer together with a validator for its tickets.
type authority struct {
	tickets.Validator
	*jwt.Signer
}

func newAuthority(t *testing.T, private, public jwt.Key, opts ...jwt.Option) authority {
	t.Helper()
	signer, err := jwt.NewIssuer(private, opts...)
	if err != nil {
		t.Fatal(err)
	}
	valid, err := jwt.NewValidator(append(opts, jwt.Keys(public))...)
	if err != nil {
		t.Fatal(err)
	}
	return authority{valid, signer}
}

func randomAuthority(t *testing.T, alg string, opts ...jwt.Option) authority {
	t.Helper()
	k, err := jwt.GenerateKey(alg)
	if err != nil {
		t.Fatal(err)
	}
	return newAuthority(t, k, k, opts...)
}

func (a authority) addTicket(t *testing.T, net *mosaik.Network, life time.Duration) {
	t.Helper()
	ticket, err := a.Issue(net.ID(), life)
	if err == nil {
		err = net.Discovery().AddTicket(ticket)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// simulate runs a test in virtual time on n simulated nodes that have discovered each other.
func simulate(t *testing.T, n int, test func(*testing.T, *testnet.Sim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, n)
		net.DiscoverAll(t.Context())
		test(t, net)
	})
}

// pair is the producer and the consumer of a stream. One of them is on node 0, which requires tickets.
type pair struct {
	t   *testing.T
	out *streams.Producer[string]
	in  *streams.Consumer[string]
}

// openPairs opens a stream on all nodes. Node 0 produces or consumes with the given options, and the other nodes do the
// opposite.
func openPairs(t *testing.T, net *testnet.Sim, producing bool, nodeZeroOpts ...streams.Option) (pairs []pair) {
	t.Helper()
	var first pair
	for i := range net.Len() {
		var opts []streams.Option
		if i == 0 {
			opts = nodeZeroOpts
		}
		p := first
		var err error
		if (i == 0) == producing {
			p.out, err = streams.Produce[string](net.Node(i), opts...)
		} else {
			p.in, err = streams.Consume[string](net.Node(i), opts...)
		}
		if err != nil {
			t.Fatal(err)
		}
		p.t = t
		if i == 0 {
			first = p
		} else {
			pairs = append(pairs, p)
		}
	}
	return pairs
}

// connected reports whether the producer and the consumer both have a connection.
func (p pair) connected() bool { return len(p.out.Consumers()) > 0 && len(p.in.Producers()) > 0 }

// checkDelivery checks that the consumer receives an item from the producer.
func (p pair) checkDelivery() {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 10*time.Second)
	defer cancel()
	if err := p.out.Send(ctx, "x"); err != nil {
		p.t.Fatalf("send: %v", err)
	}
	if got, err := p.in.Recv(ctx); err != nil || got != "x" {
		p.t.Fatalf("received %q, %v", got, err)
	}
}

// checkOnlyFirstConnected checks that only the first pair is connected, and that it delivers items.
func checkOnlyFirstConnected(t *testing.T, pairs []pair) {
	t.Helper()
	time.Sleep(5 * time.Second)
	for i, p := range pairs {
		if p.connected() != (i == 0) {
			t.Errorf("node %d: connected is %v: %v", i+1, i != 0, p.in.Status())
		}
	}
	pairs[0].checkDelivery()
}

func forBothSides(t *testing.T, test func(t *testing.T, producing bool)) {
	for _, producing := range []bool{false, true} {
		t.Run(map[bool]string{false: "consumer", true: "producer"}[producing], func(t *testing.T) {
			t.Parallel()
			test(t, producing)
		})
	}
}

// tickets: jwt/stream_consumer, jwt/stream_producer
func TestStream(t *testing.T) {
	t.Parallel()
	forBothSides(t, func(t *testing.T, producing bool) {
		simulate(t, 4, func(t *testing.T, net *testnet.Sim) {
			a := randomAuthority(t, "HS256", jwt.Issuer("a"))
			a.addTicket(t, net.Node(1), time.Hour)
			a.addTicket(t, net.Node(2), -time.Hour)
			checkOnlyFirstConnected(t, openPairs(t, net, producing, streams.RequireTicket(a)))
		})
	})
}

// tickets: jwt/stream_consumer_multiple_validators, jwt/stream_producer_multiple_validators
func TestStreamMultipleValidators(t *testing.T) {
	t.Parallel()
	forBothSides(t, func(t *testing.T, producing bool) {
		simulate(t, 4, func(t *testing.T, net *testnet.Sim) {
			a, b := randomAuthority(t, "HS256", jwt.Issuer("a")), randomAuthority(t, "EdDSA", jwt.Issuer("b"))
			a.addTicket(t, net.Node(1), time.Hour)
			b.addTicket(t, net.Node(1), time.Hour)
			a.addTicket(t, net.Node(2), time.Hour)
			b.addTicket(t, net.Node(3), time.Hour)
			checkOnlyFirstConnected(t, openPairs(t, net, producing, streams.RequireTicket(a), streams.RequireTicket(b)))
		})
	})
}

// tickets: jwt/stream_consumer_ticket_expiry, jwt/stream_producer_ticket_expiry
func TestStreamTicketExpiry(t *testing.T) {
	t.Parallel()
	forBothSides(t, func(t *testing.T, producing bool) {
		simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
			a := randomAuthority(t, "EdDSA")
			a.addTicket(t, net.Node(1), 3*time.Second)
			p := openPairs(t, net, producing, streams.RequireTicket(a))[0]
			p.checkDelivery()
			time.Sleep(5 * time.Second)
			if p.connected() || len(p.out.Consumers())+len(p.in.Producers()) > 0 {
				t.Errorf("connected with an expired ticket: %v", p.in.Status())
			}
		})
	})
}

// tickets: jwt/es256_asymmetric_tickets
func TestES256Tickets(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
		private, err := jwt.GenerateKey("ES256")
		if err != nil {
			t.Fatal(err)
		}
		public, err := private.Public()
		if err != nil {
			t.Fatal(err)
		}
		a := newAuthority(t, private, public)
		a.addTicket(t, net.Node(1), time.Hour)
		checkOnlyFirstConnected(t, openPairs(t, net, true, streams.RequireTicket(a)))
	})
}

// This key pair is from RFC 7515, appendix A.3.
const (
	privateHex = "8e9b109e719098bf980487df1f5d77e9cb29606ebed2263b5f57c213df84f4b2"
	publicHex  = "037fcdce2770f6c45d4183cbee6fdb4b7b580733357be9ef13bacf6e3c7bd15445"
)

func fixedAuthority(t *testing.T, opts ...jwt.Option) authority {
	t.Helper()
	number, err := hex.DecodeString(privateHex)
	if err != nil {
		t.Fatal(err)
	}
	private, err := jwt.PrivateKey("ES256", number)
	if err != nil {
		t.Fatal(err)
	}
	public, err := jwt.PublicKey("ES256", must(hex.DecodeString(publicHex)))
	if err != nil {
		t.Fatal(err)
	}
	return newAuthority(t, private, public, opts...)
}

// tickets: jwt/es256_hex_const_key
func TestES256HexKey(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
		a := fixedAuthority(t)
		a.addTicket(t, net.Node(1), time.Hour)
		checkOnlyFirstConnected(t, openPairs(t, net, true, streams.RequireTicket(a)))
	})
}

// tickets: jwt/es256_stream_macro_hex_key
func TestES256DeclaredStream(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
		a := fixedAuthority(t, jwt.Audience(net.Node(0).NetworkID().String()))
		prices := streams.Define[string]("prices", streams.WhenConsuming(streams.RequireTicket(a)))
		a.addTicket(t, net.Node(1), time.Hour)
		in, err := prices.Consume(net.Node(0))
		if err != nil {
			t.Fatal(err)
		}
		var pairs []pair
		for i := 1; i < net.Len(); i++ {
			out, err := prices.Produce(net.Node(i))
			if err != nil {
				t.Fatal(err)
			}
			pairs = append(pairs, pair{t, out, in})
		}
		checkOnlyFirstConnected(t, pairs)
		if n := len(in.Producers()); n != 1 {
			t.Errorf("%d producers, want 1", n)
		}
	})
}

// A stream stays connected across ticket renewals and key rotations, and disconnects when the renewals stop.
//
// defects: 80, 89
func TestStreamOutlivesTicketsAndKeys(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keys.json")
	forBothSides(t, func(t *testing.T, producing bool) {
		file := file + t.Name()[len(t.Name())-8:]
		simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
			var signer atomic.Pointer[jwt.Signer]
			var former []byte
			rotate := func() { // The previous key stays in the file until its last ticket has expired.
				k, err := jwt.GenerateKey("EdDSA")
				if err != nil {
					t.Fatal(err)
				}
				text, err := k.JWK()
				if err == nil {
					keys := bytes.Join([][]byte{text, former}[:min(2, 1+len(former))], []byte(","))
					err = os.WriteFile(file, fmt.Appendf(nil, `{"keys": [%s]}`, keys), 0o600)
				}
				former = text
				next, failed := jwt.NewIssuer(k)
				if err := errors.Join(err, failed); err != nil {
					t.Fatal(err)
				}
				signer.Store(next)
			}
			rotate()
			valid, err := jwt.NewValidator(jwt.KeyFile(file))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() {
				ended <- jwt.Renew(ctx, net.Node(1), func(context.Context) (tickets.Ticket, error) {
					return signer.Load().Issue(net.Node(1).ID(), 20*time.Second)
				}, 10*time.Second)
			}()
			p := openPairs(t, net, producing, streams.RequireTicket(valid))[0]
			p.checkDelivery()
			channel := p.in.Producers()[0]
			for range 6 {
				time.Sleep(20 * time.Second)
				synctest.Wait()
				rotate()
				if !channel.IsConnected() {
					t.Fatalf("the stream was disconnected: %v", channel)
				}
			}
			p.checkDelivery()
			cancel()
			<-ended
			time.Sleep(21 * time.Second)
			if p.connected() {
				t.Error("the stream is connected without a valid ticket")
			}
		})
	})
}
