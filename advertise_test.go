package mosaik_test

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
)

func TestWithAdvertise(t *testing.T) {
	t.Parallel()
	net, err := mosaik.New(t.Context(), "advertised", mosaik.WithoutRegistry(), mosaik.WithSecret("a secret of sufficient length"), mosaik.WithAdvertise("203.0.113.9:31001"))
	if err != nil {
		t.Fatal(err)
	}
	defer net.Close()
	if got := net.Addr().Addrs; len(got) != 4 || got[0] != "/ip4/203.0.113.9/tcp/31001" || !strings.Contains(got[3], "127.0.0.1") {
		t.Errorf("addresses are %v, want the advertised ones and then the node's own", got)
	}
	if got := strings.Join(net.Discovery().Me().Addr().Addrs, " "); !strings.Contains(got, "/ip4/203.0.113.9/udp/31001/quic-v1") {
		t.Errorf("the peer entry has the addresses %v", got)
	}
	if _, err := mosaik.New(t.Context(), "advertised", mosaik.WithAdvertise("0.0.0.0:31001")); err == nil || !strings.Contains(err.Error(), "0.0.0.0:31001") {
		t.Errorf("an address that cannot be dialed: %v", err)
	}
}

// Lists of addresses are accepted in several formats. The error for an invalid address suggests a correction.
func TestOwnAddressFormats(t *testing.T) {
	t.Parallel()
	open := func(opts ...mosaik.Option) ([]string, error) {
		net, err := mosaik.New(t.Context(), "own addresses", append(opts, mosaik.WithoutRegistry(), mosaik.WithSecret("a secret of sufficient length"))...)
		if err != nil {
			return nil, err
		}
		defer net.Close()
		return net.Addr().Addrs, nil
	}
	for _, text := range []string{"203.0.113.9:1,203.0.113.10:2", " 203.0.113.9:1\r\n203.0.113.10:2\n", `["203.0.113.9:1", "203.0.113.10:2"]`, "- 203.0.113.9:1\n- 203.0.113.10:2"} {
		if got, err := open(mosaik.WithAdvertise(text)); err != nil || len(got) != 6 || got[2] != "/ip4/203.0.113.10/tcp/2" {
			t.Errorf("WithAdvertise(%q): %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"127.0.0.1:0", "LOCALHOST:0", "127.0.0.1:0, localhost:0"} {
		if got, err := open(mosaik.WithListen(text)); err != nil || len(got) != 2 {
			t.Errorf("WithListen(%q): %v, %v", text, got, err)
		}
	}
	for name, option := range map[string]func(...string) mosaik.Option{"WithListen": mosaik.WithListen, "WithAdvertise": mosaik.WithAdvertise, "WithPeers": mosaik.WithPeers} {
		for text, want := range map[string]string{
			"::1:4801":          "write [::1]:4801",
			"${HOST_IP}:31001":  "${HOST_IP}:31001",
			"tcp://127.0.0.1:1": "write 127.0.0.1:1",
			"/ip4/127.0.0.1/tcp/1/p2p/" + strings.Repeat("ab", 32): "write /ip4/127.0.0.1/tcp/1",
		} {
			if got, err := open(option(text)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s(%q): %v, %v; want an error with %q", name, text, got, err, want)
			}
		}
	}
	for _, text := range []string{"", " "} {
		for _, option := range []mosaik.Option{mosaik.WithListen(text), mosaik.WithAdvertise(text)} {
			if got, err := open(option); err == nil || !strings.Contains(err.Error(), "empty") {
				t.Errorf("%q: %v, %v; want an error", text, got, err)
			}
		}
	}
	peer := strings.Repeat("ab", 32) + "@127.0.0.1:1"
	if got, err := open(mosaik.WithPeers(peer)); err == nil || !strings.Contains(err.Error(), "want 127.0.0.1:1 alone") {
		t.Errorf("WithPeers(%q): %v, %v", peer, got, err)
	}
}
