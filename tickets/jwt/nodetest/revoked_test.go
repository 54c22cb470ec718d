package nodetest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	jose "github.com/golang-jwt/jwt/v5"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// keySet returns a JWK set.
func keySet(t *testing.T, keys ...jwt.Key) string {
	t.Helper()
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	for _, k := range keys {
		text, err := k.JWK()
		if err != nil {
			t.Fatal(err)
		}
		set.Keys = append(set.Keys, text)
	}
	text, err := json.Marshal(set)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Revoking a token or a node, or removing its key, disconnects the node from all services within a second, and both
// sides report the reason. Other nodes stay connected. Undoing the change readmits the node within a second.
func TestRevocationDisconnects(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		revoke func(t *testing.T, dir, otherKeys string, node id.PeerID)
		reason string
	}{
		"token": {func(t *testing.T, dir, _ string, _ id.PeerID) { writeFile(t, dir+"/revoked", "token-2 # stolen\n") }, "the token is revoked"},
		"key":   {func(t *testing.T, dir, others string, _ id.PeerID) { writeFile(t, dir+"/keys", others) }, "no key for EdDSA has this id"},
		"node":  {func(t *testing.T, dir, _ string, node id.PeerID) { writeFile(t, dir+"/revoked", node.String()) }, "is revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
				var keys []jwt.Key
				for i := range 3 {
					k, err := jwt.GenerateKey("EdDSA")
					if err != nil {
						t.Fatal(err)
					}
					signer, err := jwt.NewIssuer(k)
					if err != nil {
						t.Fatal(err)
					}
					ticket, err := signer.Issue(net.Node(i).ID(), time.Hour, jwt.TokenID(fmt.Sprint("token-", i)))
					if err == nil {
						err = net.Node(i).Discovery().AddTicket(ticket)
					}
					if err != nil {
						t.Fatal(err)
					}
					keys = append(keys, k)
				}
				all, others := keySet(t, keys...), keySet(t, keys[:2]...)
				writeFile(t, dir+"/keys", all)
				writeFile(t, dir+"/revoked", "")
				var valid []tickets.Validator
				for range 3 {
					v, err := jwt.NewValidator(jwt.KeyFile(dir+"/keys"), jwt.RevokedFile(dir+"/revoked"))
					if err != nil {
						t.Fatal(err)
					}
					valid = append(valid, v)
				}

				uses := startServices(t, net, valid)
				for _, u := range uses {
					net.WaitFor(u.name+": both connected", func() bool { return u.connected(1) && u.connected(2) })
				}
				time.Sleep(time.Minute)
				for _, u := range uses {
					if !u.connected(1) || !u.connected(2) {
						t.Errorf("%s: not connected any more", u.name)
					}
				}
				for range 2 {
					c.revoke(t, dir, others, net.Node(2).ID())
					time.Sleep(time.Second)
					synctest.Wait()
					for _, u := range uses {
						if !u.connected(1) || u.connected(2) {
							t.Errorf("%s: a second after the revocation, node 1 is connected: %v, node 2: %v", u.name, u.connected(1), u.connected(2))
						}
						for side, status := range u.status() {
							if !strings.Contains(status, c.reason) {
								t.Errorf("%s: node %d does not report the reason: %s", u.name, side, status)
							}
						}
					}
					writeFile(t, dir+"/keys", all)
					writeFile(t, dir+"/revoked", "\n")
					time.Sleep(time.Second)
					synctest.Wait()
					for _, u := range uses {
						if !u.connected(1) || !u.connected(2) {
							t.Errorf("%s: a second later, node 1 is connected: %v, node 2: %v; %v", u.name, u.connected(1), u.connected(2), u.status())
						}
					}
				}
			})
		})
	}
}

// A node that has renewed its workload token has two valid tokens and can request more. Revoking the node or removing
// the only key still locks it out.
func TestRevocationAfterRenewal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		file, text string // PEER in text is replaced by the node's id.
		within     time.Duration
	}{
		"node": {"revoked", "PEER # stolen", time.Second}, "empty set": {"keys", `{"keys": []}`, time.Second}, "empty file": {"keys", "", 11 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, key := t.TempDir(), must(jwt.GenerateKey("EdDSA"))
			simulate(t, 1, func(t *testing.T, net *testnet.Sim) {
				node := net.Add(mosaik.WithTicketFile(dir + "/node.jwt"))
				net.DiscoverAll(t.Context())
				renew := func() {
					claims := jose.MapClaims{"sub": "shop", "aud": "orders/" + node.ID().String(), "exp": time.Now().Add(time.Hour).Unix()}
					writeFile(t, dir+"/node.jwt", must(jose.NewWithClaims(jose.SigningMethodEdDSA, claims).SignedString(key.Crypto())))
					time.Sleep(2 * time.Second)
				}
				writeFile(t, dir+"/keys", keySet(t, key))
				writeFile(t, dir+"/revoked", "")
				valid := must(jwt.NewValidator(jwt.KeyFile(dir+"/keys"), jwt.RevokedFile(dir+"/revoked"), jwt.Audience("orders"), jwt.BindByAudience(), jwt.Subject("shop")))
				must(functions.Serve(net.Node(0), "echo", echo, functions.RequireCallerTicket(valid)))
				caller := must(functions.NewCaller[int, int](node, "echo", functions.Timeout(100*time.Millisecond)))
				call := func() error { _, err := caller.Call(t.Context(), 1); return err }
				renew()
				renew()
				net.WaitUntil("the node is accepted", call)
				if n := len(node.Discovery().Me().Tickets()); n != 2 {
					t.Errorf("the node has %d tickets", n)
				}
				writeFile(t, dir+"/"+c.file, strings.ReplaceAll(c.text, "PEER", node.ID().String()))
				time.Sleep(c.within)
				if call() == nil {
					t.Error("the node is still accepted")
				}
				renew()
				if call() == nil {
					t.Error("a new token is accepted")
				}
			})
		})
	}
}

// service is a stream, group, collection or function that node 0 shares with the other nodes.
type service struct {
	name      string
	connected func(node int) bool
	status    func() map[int]string // returns the status of the nodes that should report why node 2 is rejected
}

// startServices starts one service of each kind, with node 0 requiring tickets from the other nodes.
func startServices(t *testing.T, net *testnet.Sim, valid []tickets.Validator) []service {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	out, err := streams.Produce[string](net.Node(0), streams.Named("out"), streams.RequireTicket(valid[0]))
	must(err)
	in, err := streams.Consume[string](net.Node(0), streams.Named("in"), streams.RequireTicket(valid[0]))
	must(err)
	double := func(_ context.Context, n int) (int, error) { return 2 * n, nil }
	handler, err := functions.Serve(net.Node(0), "double", double, functions.RequireCallerTicket(valid[0]))
	must(err)
	ins, outs := make([]*streams.Consumer[string], 3), make([]*streams.Producer[string], 3)
	gs := make([]*groups.Group[int, struct{}, int], 3)
	sets := make([]*collections.Set[string], 3)
	calls := make([]*functions.Caller[int, int], 3)
	for i := range 3 {
		gs[i], err = groups.Join(net.Node(i), groups.KeyFrom("sum"), newSum, groups.RequireTicket(valid[i]))
		must(err)
		sets[i], err = collections.NewSet[string](net.Node(i), "set", collections.RequireTicket(valid[i]))
		must(err)
		if i > 0 {
			ins[i], err = streams.Consume[string](net.Node(i), streams.Named("out"))
			must(err)
			outs[i], err = streams.Produce[string](net.Node(i), streams.Named("in"))
			must(err)
			calls[i], err = functions.NewCaller[int, int](net.Node(i), "double")
			must(err)
		}
	}
	bonded := func(status groups.Status, i int) bool {
		return slices.ContainsFunc(status.Bonds, func(b groups.Bond) bool { return b.Peer == net.Node(i).ID() })
	}
	return []service{{
		"producer",
		func(i int) bool { return len(ins[i].Producers()) == 1 },
		func() map[int]string { return map[int]string{0: out.Status().String(), 2: ins[2].Status().String()} },
	}, {
		"consumer",
		func(i int) bool { return len(outs[i].Consumers()) == 1 },
		func() map[int]string { return map[int]string{0: in.Status().String(), 2: outs[2].Status().String()} },
	}, {
		"group",
		func(i int) bool { return bonded(gs[0].Status(), i) && bonded(gs[i].Status(), 0) },
		func() map[int]string { return map[int]string{0: gs[0].Status().String(), 2: gs[2].Status().String()} },
	}, {
		"collection",
		func(i int) bool { return bonded(sets[0].Status().Group, i) && bonded(sets[i].Status().Group, 0) },
		func() map[int]string {
			return map[int]string{0: sets[0].Status().Group.String(), 2: sets[2].Status().Group.String()}
		},
	}, {
		"function",
		func(i int) bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err := calls[i].Call(ctx, 1)
			return err == nil
		},
		func() map[int]string {
			return map[int]string{0: fmt.Sprint(handler.Status().Refused), 2: fmt.Sprint(calls[2].Status())}
		},
	}}
}

type sum struct{ n int }

func newSum() *sum                                    { return new(sum) }
func (*sum) Signature() id.ID                         { return id.Of("sum") }
func (s *sum) Apply(_ groups.ApplyContext, n int) int { s.n += n; return s.n }
func (s *sum) Query(struct{}) int                     { return s.n }
