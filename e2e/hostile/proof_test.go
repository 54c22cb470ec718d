package hostile

import (
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/testnet"
)

// A proof of the network secret is useless to a stranger, whether it is relayed immediately or replayed later.
func TestRelayedAndReplayedProofsAreRejected(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 2, testnet.Nodes(mosaik.WithSecret("secret")))
	var sockets []string
	for _, n := range net.Nodes() {
		s, err := socket(n.Addr())
		if err != nil {
			t.Fatal(err)
		}
		sockets = append(sockets, s)
	}
	r, err := newRelay(sockets[1])
	if err != nil {
		t.Fatal(err)
	}
	defer r.close()
	if err := net.Node(0).Discovery().SyncWith(t.Context(), r.addr()); link.CodeOf(err) != link.CodeBadProof {
		t.Errorf("the node that dialed the stranger got %v", err)
	}
	h := <-r.captures
	if h.err != nil || h.code != link.CodeBadProof {
		t.Fatalf("relayed: %v, %v", h.code, h.err)
	}
	rejected := func(socket string, hello, proof []byte) {
		t.Helper()
		// a slow attempt is closed before the rejection arrives
		net.WaitUntil("the stranger receives a rejection", func() error {
			code, err := r.attempt(t.Context(), socket, hello, proof)
			if err == nil && code != link.CodeBadProof {
				t.Fatalf("rejected with %v", code)
			}
			return err
		})
	}
	for i, s := range sockets {
		for range 3 {
			rejected(s, h.hello, h.proof)
		}
		rejected(s, helloTo(net.Node(i).NetworkID()), randomProof())
	}
	net.DiscoverAll(t.Context())
}
