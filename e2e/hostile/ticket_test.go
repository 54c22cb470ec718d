package hostile

import (
	"crypto/ed25519"
	"crypto/rand"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/testnet"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startHonestNodes starts a server and n-1 members with valid tickets, and waits until the members have access.
func startHonestNodes(t *testing.T, o *issuer, n int, opts ...testnet.Option) (*testnet.Net, *server, []*member) {
	t.Helper()
	net := testnet.Loopback(t, n, opts...)
	net.DiscoverAll(t.Context())
	var s *server
	var members []*member
	for i, node := range net.Nodes() {
		must(t, o.grant(node, ""))
		if i == 0 {
			var err error
			s, err = newServer(node, o.validator)
			must(t, err)
			continue
		}
		m, err := newMember(node, o.validator)
		must(t, err)
		members = append(members, m)
	}
	for _, m := range members {
		net.WaitUntil("the honest members are served", func() error { return m.wantAccess(t.Context(), allServices) })
	}
	_, err := s.group.Execute(t.Context(), 1) // waits for the bootstrap
	must(t, err)
	return net, s, members
}

// A node that presents another node's ticket is rejected, and the status reports why.
func TestCopiedTicketIsRejected(t *testing.T) {
	t.Parallel()
	o, err := newIssuer()
	must(t, err)
	net, s, members := startHonestNodes(t, o, 3)
	thief := net.Add(mosaik.WithBootstrap(s.node.Addr()))
	for _, ticket := range members[0].node.Discovery().Me().Tickets() {
		must(t, thief.Discovery().AddTicket(ticket))
	}
	m, err := newMember(thief, o.validator)
	must(t, err)
	net.WaitUntil("the thief is rejected", func() error { return s.wantRejected(t.Context(), m, "the token is bound to another peer") })
}

// A stolen key works until the tickets of its node are revoked. The thief is then disconnected, and is still rejected
// after a restart. The owner regains access with a new key.
func TestStolenKey(t *testing.T) {
	t.Parallel()
	o, err := newIssuer()
	must(t, err)
	net, s, _ := startHonestNodes(t, o, 3)
	_, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	start := func(opts ...mosaik.Option) (int, *member) {
		t.Helper()
		n := net.Add(append(opts, mosaik.WithBootstrap(s.node.Addr()))...)
		return net.Len() - 1, &member{node: n}
	}
	join := func(m *member) *member {
		t.Helper()
		m, err := newMember(m.node, o.validator)
		must(t, err)
		return m
	}
	owner, m := start(mosaik.WithPrivateKey(key))
	must(t, o.grant(m.node, "stolen"))
	m = join(m)
	net.WaitUntil("the owner is served", func() error { return m.wantAccess(t.Context(), allServices) })
	stolen := m.node.Discovery().Me().Tickets()
	net.Close(owner)

	for _, revoked := range []bool{false, true} {
		thief, m := start(mosaik.WithPrivateKey(key))
		for _, ticket := range stolen {
			must(t, m.node.Discovery().AddTicket(ticket))
		}
		m = join(m)
		if !revoked {
			net.WaitUntil("the thief is served", func() error { return m.wantAccess(t.Context(), allServices) })
			o.revoke("stolen")
		}
		net.WaitUntil("the thief is rejected", func() error { return s.wantRejected(t.Context(), m, "the token is revoked") })
		net.Close(thief)
	}

	_, m = start()
	must(t, o.grant(m.node, "new"))
	m = join(m)
	net.WaitUntil("the owner is served under a new key", func() error { return m.wantAccess(t.Context(), allServices) })
}
