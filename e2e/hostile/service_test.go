package hostile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// issuer issues and revokes tickets. It also serves as the revocation list.
type issuer struct {
	*jwt.Signer
	validator tickets.Validator

	mu      sync.Mutex // guards all following fields
	revoked map[string]bool
	changes int
}

func newIssuer() (*issuer, error) {
	key, err := jwt.GenerateKey("EdDSA")
	if err != nil {
		return nil, err
	}
	return issuerWithKey(key)
}

func issuerWithKey(key jwt.Key) (o *issuer, err error) {
	o = &issuer{revoked: make(map[string]bool)}
	if o.Signer, err = jwt.NewIssuer(key); err == nil {
		o.validator, err = jwt.NewValidator(jwt.Keys(key), jwt.Revoked(o))
	}
	return o, err
}

// Has implements jwt.List.
func (i *issuer) Has(tokenID string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.revoked[tokenID]
}

// Version implements jwt.List.
func (i *issuer) Version() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.changes
}

func (i *issuer) revoke(tokenID string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.revoked[tokenID] = true
	i.changes++
}

// grant issues a ticket for a node and adds it to the node.
func (i *issuer) grant(n *mosaik.Network, tokenID string) error {
	ticket, err := i.Issue(n.ID(), time.Hour, jwt.TokenID(tokenID))
	if err != nil {
		return err
	}
	return n.Discovery().AddTicket(ticket)
}

type sum struct{ n int }

func newSum() *sum                                    { return new(sum) }
func (*sum) Signature() id.ID                         { return id.Of("sum") }
func (s *sum) Apply(_ groups.ApplyContext, n int) int { s.n += n; return s.n }
func (s *sum) Query(struct{}) int                     { return s.n }

// member is a node that joins a group, consumes a stream and calls a function. All three require a ticket.
type member struct {
	node  *mosaik.Network
	group *groups.Group[int, struct{}, int]
	in    *streams.Consumer[int]
	calls *functions.Caller[int, int]
}

func newMember(n *mosaik.Network, validator tickets.Validator) (m *member, err error) {
	var errs [3]error
	m = &member{node: n}
	m.group, errs[0] = groups.Join(n, groups.KeyFrom("sum"), newSum, groups.RequireTicket(validator))
	m.in, errs[1] = streams.Consume[int](n, streams.Named("numbers"))
	m.calls, errs[2] = functions.NewCaller[int, int](n, "double")
	return m, errors.Join(errs[:]...)
}

// server is the member that produces the stream and serves the function.
type server struct {
	*member
	out     *streams.Producer[int]
	handler *functions.Handler
}

func newServer(n *mosaik.Network, validator tickets.Validator) (s *server, err error) {
	s = new(server)
	var errs [3]error
	s.out, errs[0] = streams.Produce[int](n, streams.Named("numbers"), streams.RequireTicket(validator))
	double := func(_ context.Context, n int) (int, error) { return 2 * n, nil }
	s.handler, errs[1] = functions.Serve(n, "double", double, functions.RequireCallerTicket(validator))
	s.member, errs[2] = newMember(n, validator)
	return s, errors.Join(errs[:]...)
}

// accessible returns the sorted names of the services that the member can use.
func (m *member) accessible(ctx context.Context) (all []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := m.calls.Call(ctx, 1); err == nil {
		all = append(all, "function")
	}
	if len(m.group.Bonds()) > 0 {
		all = append(all, "group")
	}
	if len(m.in.Producers()) > 0 {
		all = append(all, "stream")
	}
	return all
}

var allServices = []string{"function", "group", "stream"}

// wantAccess returns an error unless the member can use exactly the given services.
func (m *member) wantAccess(ctx context.Context, want []string) error {
	if got := m.accessible(ctx); !slices.Equal(got, want) {
		return fmt.Errorf("member has access to %q, want %q", got, want)
	}
	return nil
}

// wantRejected returns an error unless m can use no service and every service reports the given reason.
func (s *server) wantRejected(ctx context.Context, m *member, reason string) error {
	if err := m.wantAccess(ctx, nil); err != nil {
		return err
	}
	var group string
	for _, r := range s.group.Status().Refused {
		if r.Peer == m.node.ID() {
			group += r.Reason
		}
	}
	for part, text := range map[string]string{"group": group, "stream": s.out.Status().String(), "function": fmt.Sprint(s.handler.Status().Refused)} {
		if !strings.Contains(text, reason) {
			return fmt.Errorf("the %s does not report %q: %s", part, reason, text)
		}
	}
	return nil
}
