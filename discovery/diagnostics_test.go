package discovery

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// A peer with only loopback addresses has exited if the registry does not list it. The registry proves nothing about a
// peer with other addresses.
func TestExitedLocally(t *testing.T) {
	t.Parallel()
	w := newSimNetwork(t)
	dir := registryDir(t)
	a := w.start(nodeOptions{registry: true, RegistryDir: dir})
	other := PeerID{1}
	here := PeerAddr{ID: other, Addrs: []string{"/ip4/127.0.0.1/tcp/1", "/ip6/::1/udp/1/quic-v1"}}
	far := PeerAddr{ID: other, Addrs: []string{"/ip4/127.0.0.1/tcp/1", "/ip4/10.0.0.1/tcp/1"}}
	if !a.ExitedLocally(here) || a.ExitedLocally(far) || a.ExitedLocally(PeerAddr{ID: other}) {
		t.Errorf("not in the registry: local peer %v, remote peer %v; want true, false", a.ExitedLocally(here), a.ExitedLocally(far))
	}
	reg, err := local.Open(dir, w.network, other)
	if err != nil {
		t.Fatal(err)
	}
	if err := reg.Publish(here, 1); err != nil {
		t.Fatal(err)
	}
	if a.ExitedLocally(here) {
		t.Error("a running process is reported as exited")
	}
	if w.start(nodeOptions{}).ExitedLocally(here) {
		t.Error("a node without the registry reports the peer as exited")
	}
}
