package web

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// ticketedServer is a server with its own list of revoked tickets.
type ticketedServer struct {
	*client
	net     *mosaik.Network
	handler http.Handler
	revoked string // path of the list
}

// ticketedServers starts storage nodes, followed by one gateway. Each of them serves the function "echo".
func ticketedServers(t *testing.T, voters int, opts ...Option) (all []ticketedServer) {
	key := noError[jwt.Key](t)(jwt.GenerateKey("EdDSA"))
	signer, public := noError[*jwt.Signer](t)(jwt.NewIssuer(key)), noError[jwt.Key](t)(key.Public())
	nodes := vtime.Net(t, voters+1)
	for i := range voters + 1 {
		s := ticketedServer{net: nodes.Node(i), revoked: filepath.Join(t.TempDir(), "revoked")}
		noError[any](t)(nil, os.WriteFile(s.revoked, nil, 0o600))
		noError[any](t)(nil, s.net.Discovery().AddTicket(noError[tickets.Ticket](t)(signer.Issue(s.net.ID(), time.Hour))))
		access := collections.RequireTicket(noError[tickets.Validator](t)(jwt.NewValidator(jwt.Keys(public), jwt.RevokedFile(s.revoked))))
		if i < voters {
			noError[any](t)(nil, s.net.Discovery().AddTags(metastore.NodeTag))
			noError[*metastore.Store](t)(metastore.Open(s.net, metastore.Options{Voter: true, Members: voters, Access: []collections.Option{access}}))
		}
		must[*functions.Handler](t)(functions.Serve(s.net, "echo", func(_ context.Context, n int) (int, error) { return n, nil }))
		s.handler = Handler(s.net, append([]Option{RuntimeCollections(access)}, opts...)...)
		s.client = serveHandler(t, s.net, s.handler)
		all = append(all, s)
	}
	nodes.DiscoverAll(t.Context())
	time.Sleep(10 * time.Second)
	return all
}

// setRevoked replaces the server's list of revoked tickets.
func (s ticketedServer) setRevoked(id string) {
	noError[any](s.t)(nil, os.WriteFile(s.revoked, []byte(id+"\n"), 0o600))
}

func TestOwnTicketRejected(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, test := range map[string]struct {
		server int
		by     []int
	}{
		"gateway":          {3, []int{0, 1, 2, 3}},
		"gateway by peers": {3, []int{0, 1, 2}},
		"node":             {2, []int{0, 1, 2, 3}},
		"node by peers":    {2, []int{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				i := newIssuer(t)
				all := ticketedServers(t, 3, i.option, RequireRevocations())
				s, admin, stolen := all[test.server], bearer(i.issue(time.Hour, "admin:*")), i.issue(time.Hour, "admin:*")
				events := noError[*http.Response](t)(s.http.Get(s.base + "api/follow?of=streams/s&token=" + stolen))
				defer events.Body.Close()
				for _, by := range test.by {
					all[by].setRevoked(s.net.ID().String())
				}
				start := time.Now()
				noError[[]byte](t)(io.ReadAll(events.Body))
				if d := time.Since(start); events.StatusCode != http.StatusOK || d > 2*time.Second {
					t.Fatalf("the event stream had the status %d and ended after %v", events.StatusCode, d)
				}
				all[0].want(200, "", "POST", "api/tokens/revoke", `{"token":"`+stolen+`"}`, admin...)
				s.want(503, "ticket was rejected", "POST", "api/functions/echo", "1", bearer(stolen)...)
				s.want(503, "ticket was rejected", "GET", "api/maps/m?strong=false", "", admin...)
				s.want(200, "", "GET", "api/status", "", admin...)
				s.want(200, "", "GET", "api/about", "", admin...)
				if Ready(t.Context(), s.handler) == nil {
					t.Error("the server is ready")
				}
				for _, by := range test.by {
					all[by].setRevoked("another-ticket")
				}
				for status := 503; status != 401; time.Sleep(50 * time.Millisecond) {
					res, text := s.do("POST", "api/functions/echo", "1", bearer(stolen)...)
					status = res.StatusCode
					if status == 200 || time.Since(start) > 2*time.Minute {
						t.Fatalf("a revoked token got %d %s", status, text)
					}
				}
				time.Sleep(5 * time.Second)
				s.want(200, "1", "POST", "api/functions/echo", "1", admin...)
			})
		})
	}
}

// Each server in turn rejects all tickets, which does not affect the others.
func TestOnePeerRejectsAllTickets(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer(t)
		all, admin := ticketedServers(t, 3, i.option, RequireRevocations()), bearer(i.issue(time.Hour, "admin:*"))
		var ids string
		for _, s := range all {
			ids += s.net.ID().String() + "\n"
		}
		for _, wrong := range all {
			wrong.setRevoked(ids)
			time.Sleep(5 * time.Second)
			for _, s := range all {
				status := http.StatusOK
				if s == wrong {
					status = http.StatusServiceUnavailable
				}
				s.want(status, "", "POST", "api/functions/echo", "1", admin...)
			}
			wrong.setRevoked("another-ticket")
			time.Sleep(15 * time.Second)
		}
	})
}

// A gateway checks its ticket before any run-time collection exists. The only storage node needs no ticket.
func TestOwnTicketWithoutDefinitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all := ticketedServers(t, 1)
		for _, s := range all {
			s.setRevoked(s.net.ID().String())
		}
		time.Sleep(2 * time.Second)
		all[0].want(200, "1", "POST", "api/functions/echo", "1")
		all[1].want(503, "revoked", "POST", "api/functions/echo", "1")
	})
}

// A gateway that only its peers reject learns of that when the first revocation creates the map.
func TestOwnTicketRejectedBeforeFirstRevocation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer(t)
		all, token := ticketedServers(t, 1, i.option), i.issue(time.Hour, "admin:*")
		all[0].setRevoked(all[1].net.ID().String())
		all[0].want(200, "", "POST", "api/tokens/revoke", `{"token":"`+token+`"}`, bearer(i.issue(time.Hour, "admin:*"))...)
		time.Sleep(2 * time.Second)
		all[1].want(503, "", "POST", "api/functions/echo", "1", bearer(token)...)
	})
}

// A gateway whose ticket is for one collection serves everything else, until it could miss a revocation.
func TestTicketOfOneCollectionExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		i, key, nodes := newIssuer(t), noError[jwt.Key](t)(jwt.GenerateKey("EdDSA")), vtime.Net(t, 2)
		signer, storage, gateway := noError[*jwt.Signer](t)(jwt.NewIssuer(key)), nodes.Node(0), nodes.Node(1)
		addTicket := func(net *mosaik.Network, life time.Duration) {
			noError[any](t)(nil, net.Discovery().AddTicket(noError[tickets.Ticket](t)(signer.Issue(net.ID(), life))))
		}
		addTicket(storage, time.Hour)
		addTicket(gateway, 30*time.Second)
		access := collections.RequireTicket(noError[tickets.Validator](t)(jwt.NewValidator(jwt.Keys(key))))
		noError[any](t)(nil, storage.Discovery().AddTags(metastore.NodeTag))
		noError[*metastore.Store](t)(metastore.Open(storage, metastore.Options{Voter: true, Members: 1, Access: []collections.Option{access}}))
		must[*collections.Map[string, int]](t)(collections.NewMap[string, int](storage, "open"))
		must[*collections.Map[string, int]](t)(collections.NewMap[string, int](storage, "payouts", access))
		must[*functions.Handler](t)(functions.Serve(storage, "echo", func(_ context.Context, n int) (int, error) { return n, nil }))
		handler := Handler(gateway, i.option, RuntimeCollections(access), Collection("map", "payouts", access))
		s, token := serveHandler(t, gateway, handler), i.issue(time.Hour, "admin:*")
		nodes.DiscoverAll(t.Context())
		time.Sleep(10 * time.Second)
		subscribe := func(query string) context.Context {
			res := noError[*http.Response](t)(s.http.Get(s.base + "api/follow?" + query + "&token=" + token))
			if res.StatusCode != http.StatusOK {
				t.Fatalf("%s got the status %d", query, res.StatusCode)
			}
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				defer cancel()
				defer res.Body.Close()
				_, _ = io.Copy(io.Discard, res.Body)
			}()
			return ctx
		}
		open, both := subscribe("of=maps/open"), subscribe("of=maps/open&of=maps/payouts/a")

		time.Sleep(25 * time.Second)
		s.want(200, "", "PUT", "api/maps/open?key=a", "1", bearer(token)...)
		s.want(200, "1", "POST", "api/functions/echo", "1", bearer(token)...)
		s.want(503, "ticket was rejected", "GET", "api/maps/payouts?strong=false", "", bearer(token)...)
		s.want(503, "ticket was rejected", "GET", "api/collections", "", bearer(token)...)
		if open.Err() != nil || both.Err() == nil {
			t.Errorf("the event streams ended with %v and %v, want only the second to end", open.Err(), both.Err())
		}
		if Ready(t.Context(), handler) == nil {
			t.Error("the server is ready")
		}

		admin := bearer(i.issue(time.Hour, "admin:*"))
		serveHandler(t, storage, Handler(storage, i.option, RuntimeCollections(access))).
			want(200, "", "POST", "api/tokens/revoke", `{"token":"`+token+`"}`, admin...)
		s.want(503, "", "POST", "api/functions/echo", "1", bearer(token)...)
		if open.Err() == nil {
			t.Error("the event stream of a revoked token is still open")
		}

		addTicket(gateway, time.Hour)
		time.Sleep(30 * time.Second)
		s.want(401, "revoked", "POST", "api/functions/echo", "1", bearer(token)...)
		s.want(200, "1", "POST", "api/functions/echo", "1", admin...)
		s.want(200, "", "PUT", "api/maps/payouts?key=a", "1", admin...)
	})
}

// Renewals that the node's own validator rejects neither displace the valid ticket nor hide its expiry.
func TestRejectedRenewals(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		path, key := filepath.Join(t.TempDir(), "node.jwt"), noError[jwt.Key](t)(jwt.GenerateKey("EdDSA"))
		net, signer := vtime.Net(t, 0).Add(mosaik.WithTicketFile(path)), noError[*jwt.Signer](t)(jwt.NewIssuer(key))
		validator := noError[tickets.Validator](t)(jwt.NewValidator(jwt.Keys(key), jwt.Audience("shop")))
		handler := must[*functions.Handler](t)(functions.Serve(net, "echo", func(_ context.Context, n int) (int, error) { return n, nil }, functions.RequireCallerTicket(validator)))
		renew := func(audience string, age time.Duration) (_ tickets.Ticket, notes string) {
			ticket := noError[tickets.Ticket](t)(signer.Issue(net.ID(), time.Hour, jwt.Audience(audience), jwt.IssuedAt(time.Now().Add(-age))))
			saveCredential(t, path, string(ticket.Data))
			return ticket, strings.Join(net.Status().Notes, "\n")
		}
		valid, _ := renew("shop", 50*time.Minute)
		for _, audience := range []string{"mail", "wiki"} {
			if _, notes := renew(audience, 0); !strings.Contains(notes, audience) || !strings.Contains(notes, "the ticket expires at") {
				t.Errorf("after a ticket for %s, the notes are %q", audience, notes)
			}
			if held := net.Discovery().Me().Tickets(); len(held) != 2 || held[0].ID() != valid.ID() && held[1].ID() != valid.ID() {
				t.Errorf("after a ticket for %s, the node does not have the valid ticket and one other", audience)
			}
		}
		time.Sleep(11 * time.Minute)
		if notes := strings.Join(net.Status().Notes, "\n"); !strings.Contains(notes, "wiki") || !strings.Contains(notes, "the ticket expired at") {
			t.Errorf("after the expiry of the valid ticket, the notes are %q", notes)
		}
		if _, notes := renew("shop", 0); strings.Contains(notes, "ticket") {
			t.Errorf("after a valid ticket, the notes are %q", notes)
		}
		renew("mail", 0)
		time.Sleep(2 * time.Hour)
		handler.Close()
		if _, notes := renew("mail", 0); strings.Contains(notes, "ticket") {
			t.Errorf("without the validator, the notes are %q", notes)
		}
	})
}
