package collections_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// rotation is an in-memory map on three nodes that are restarted with different options.
type rotation struct {
	t       *testing.T
	net     *testnet.Sim
	issuers []tickettest.Issuer // each issues a ticket to every restarted node
	maps    [3]*collections.Map[int, int]
	written int // number of acknowledged writes, and the next key
}

func startRotation(t *testing.T, net *testnet.Sim, issuers []tickettest.Issuer, opts ...collections.Option) *rotation {
	t.Helper()
	r := &rotation{t: t, net: net, issuers: issuers}
	for i := range r.maps {
		r.open(i, opts...)
	}
	for _, m := range r.maps {
		waitOnline(t, m)
	}
	r.write(0)
	return r
}

func (r *rotation) open(i int, opts ...collections.Option) {
	r.t.Helper()
	for _, issuer := range r.issuers {
		issuer.Give(r.t, 24*time.Hour, r.net.Node(i))
	}
	var err error
	if r.maps[i], err = collections.NewMap[int, int](r.net.Node(i), "prices", opts...); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rotation) restart(i int, opts ...collections.Option) {
	r.t.Helper()
	r.net.Close(i)
	r.net.Restart(i)
	r.open(i, opts...)
}

func (r *rotation) write(i int) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Second)
	defer cancel()
	if _, err := r.maps[i].Put(ctx, r.written, r.written); err != nil {
		r.t.Errorf("write %d on node %d: %v", r.written, i, err)
		return
	}
	r.written++
}

// roll performs a rolling restart while another node writes, and checks that each restarted node has all acknowledged
// writes.
func (r *rotation) roll(opts ...collections.Option) {
	r.t.Helper()
	for i := range r.maps {
		func() {
			stop := make(chan struct{})
			var writer sync.WaitGroup
			defer writer.Wait()
			defer close(stop)
			writer.Go(func() {
				for {
					r.write((i + 1) % len(r.maps))
					select {
					case <-stop:
						return
					case <-time.After(50 * time.Millisecond):
					}
				}
			})
			r.restart(i, opts...)
			waitOnline(r.t, r.maps[i])
			r.net.WaitFor("three voters", func() bool { return r.maps[i].Status().Group.Voters == len(r.maps) })
		}()
		if err := r.maps[i].Strong(r.t.Context()); err != nil || r.maps[i].Len() != r.written {
			r.t.Fatalf("node %d has %d of %d entries: %v", i, r.maps[i].Len(), r.written, err)
		}
		if note := r.maps[i].Status().Group.Note; strings.Contains(note, "CreatedWith") {
			r.t.Errorf("node %d warns: %s", i, note)
		}
	}
}

// checkRejected checks that the last node gets no data with the options, and does not bootstrap an empty map either.
func (r *rotation) checkRejected(opts ...collections.Option) {
	r.t.Helper()
	r.restart(2, opts...)
	time.Sleep(10 * time.Second)
	if s := r.maps[2].Status(); s.Online || s.Len != 0 {
		r.t.Errorf("online %v with %d entries", s.Online, s.Len)
	}
}

func TestRepeatedSecretRotation(t *testing.T) {
	tier.Need(t, tier.CI, "it derives four keys and restarts 20 nodes")
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		created := collections.CreatedWith(collections.WithSecret("a"))
		r := startRotation(t, net, nil, collections.WithSecret("a"))
		r.roll(collections.WithChangingSecret("a", "b"))
		r.roll(collections.WithChangedSecret("a", "b"))
		r.roll(created, collections.WithChangingSecret("b", "c"))
		r.roll(created, collections.WithSecret("c"))
		r.roll(collections.WithChangingSecret("c", "d"), created)
		r.roll(collections.WithChangedSecret("a", "d"))
		r.checkRejected(collections.WithSecret("a"))
		r.checkRejected(created, collections.WithChangingSecret("b", "c"))
		r.checkRejected(created)
	})
}

func TestAddAndRemoveSecret(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts 13 nodes")
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		created, secret := collections.CreatedWith(), collections.WithSecret("a")
		r := startRotation(t, net, nil)
		r.roll(created, secret, collections.WithSecretOptional())
		r.roll(created, secret)
		r.checkRejected()
		r.restart(2, created, secret)
		waitOnline(t, r.maps[2])
		r.roll(collections.WithSecretOptional(), created, secret)
		r.roll()
	})
}

func TestChangeValidators(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts 14 nodes")
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		a, b := tickettest.New("a"), tickettest.New("b")
		created := collections.CreatedWith(collections.RequireTicket(a))
		r := startRotation(t, net, []tickettest.Issuer{a, b}, collections.RequireTicket(a))
		r.roll(created, collections.RequireTicket(b))
		r.issuers = []tickettest.Issuer{a}
		r.checkRejected(collections.RequireTicket(a))
		r.issuers = []tickettest.Issuer{a, b}
		r.restart(2, created, collections.RequireTicket(b))
		waitOnline(t, r.maps[2])
		r.roll(created)
		r.roll(created, collections.WithGroup(groups.RequireTicket(b)), collections.RequireTicket(a))
	})
}

// The steps of "Add an audience later" in the manual keep a map and its writes.
func TestAddAudience(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts 10 nodes")
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		plain, orders := tickettest.WithOptions("office"), tickettest.WithOptions("office", jwt.Audience("orders"))
		old := collections.RequireTicket(plain)
		changed := []collections.Option{collections.RequireTicket(orders), collections.CreatedWith(old)}
		r := startRotation(t, net, []tickettest.Issuer{plain}, old)
		r.issuers = []tickettest.Issuer{plain, orders}
		r.roll(old)
		r.roll(changed...)
		r.issuers = []tickettest.Issuer{orders}
		r.roll(changed...)
		r.checkRejected(old)
	})
}

// The first node that requires tickets rejects the members that have no ticket yet. It must not bootstrap a separate,
// empty map.
func TestRequireTicketTooEarly(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		r, issuer := startRotation(t, net, nil), tickettest.New("a")
		r.issuers = []tickettest.Issuer{issuer}
		r.checkRejected(collections.CreatedWith(), collections.RequireTicket(issuer))
		if reason := r.maps[2].Status().Reason; !strings.Contains(reason, "needs a ticket that the new validators accept") {
			t.Errorf("the reason is %q", reason)
		}
		issuer.Give(t, time.Hour, net.Node(0), net.Node(1))
		waitOnline(t, r.maps[2])
		if r.maps[2].Len() != r.written {
			t.Errorf("%d entries, want %d", r.maps[2].Len(), r.written)
		}
	})
}

// A node with the wrong options for a rotation either waits or warns, and reports the reason.
func TestWrongRotation(t *testing.T) {
	tier.Need(t, tier.CI, "it derives three keys and starts seven networks")
	t.Parallel()
	type options = []collections.Option
	issuer := tickettest.New("a")
	changed, created := collections.WithChangedSecret("a", "b"), collections.CreatedWith(collections.WithSecret("a"))
	for name, c := range map[string]struct {
		before, after options
		waits         bool
		says          string
	}{
		"second change without CreatedWith": {options{changed}, options{collections.WithChangingSecret("b", "c")}, true, "CreatedWith"},
		"first secret without CreatedWith":  {nil, options{collections.WithSecret("a"), collections.WithSecretOptional()}, true, "CreatedWith"},
		"first step skipped":                {options{changed}, options{created, collections.WithSecret("c")}, true, "a secret in common"},
		"secret replaced":                   {options{collections.WithSecret("a")}, options{collections.WithSecret("b")}, false, "CreatedWith"},
		"first secret dropped":              {options{changed}, options{collections.WithSecret("b")}, false, "CreatedWith"},
		"validator added":                   {nil, options{collections.RequireTicket(issuer)}, false, "CreatedWith"},
		"validator removed":                 {options{collections.RequireTicket(issuer)}, nil, false, "CreatedWith"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
				r := startRotation(t, net, []tickettest.Issuer{issuer}, c.before...)
				r.restart(0, c.after...)
				time.Sleep(10 * time.Second)
				s := r.maps[0].Status()
				if s.Online == c.waits || s.Group.Ready == c.waits || !strings.Contains(s.Reason+s.Group.Note, c.says) {
					t.Fatalf("online %v, reason %q, note %q", s.Online, s.Reason, s.Group.Note)
				}
				if c.waits {
					return
				}
				r.restart(1, c.after...)
				r.restart(2, c.after...)
				time.Sleep(10 * time.Second)
				if note := r.maps[0].Status().Group.Note; !strings.Contains(note, c.says) {
					t.Errorf("after all restarts the note is %q", note)
				}
			})
		})
	}
}

// A handle without the secret or the validators cannot access the replica that another handle on the node opened with
// them.
func TestHandlesNeedTheSameAccess(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		issuer := tickettest.New("a")
		for name, restrict := range map[string]collections.Option{"secret": collections.WithSecret("a"), "ticket": collections.RequireTicket(issuer)} {
			for range 2 {
				m, err := collections.NewMap[int, int](net.Node(0), name, collections.CreatedWith(), restrict)
				if err != nil {
					t.Fatal(err)
				}
				defer m.Close()
			}
			if _, err := collections.NewMap[int, int](net.Node(0), name); !errors.Is(err, groups.ErrAccessMismatch) {
				t.Errorf("without the %s: %v", name, err)
			}
		}
		for _, bad := range [][]collections.Option{
			{collections.WithSecretOptional()},
			{collections.WithSecretOptional(), collections.WithChangingSecret("a", "a")},
			{collections.CreatedWith(collections.WithSecret(" "))},
			{collections.CreatedWith(collections.RequireTicket(nil))},
			{collections.CreatedWith(nil)},
		} {
			if _, err := collections.NewMap[int, int](net.Node(0), "bad", bad...); err == nil {
				t.Error("invalid options were accepted")
			}
		}
	})
}
