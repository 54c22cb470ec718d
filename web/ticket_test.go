package web

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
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
