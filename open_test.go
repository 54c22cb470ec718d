package mosaik_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// checkSettings returns the error with which New rejects the options. It opens no socket.
func checkSettings(t *testing.T, opts ...mosaik.Option) error {
	errAccepted := errors.New("accepted")
	_, err := mosaik.New(t.Context(), t.Name(), append(opts, func(c *node.Config) error {
		c.NewHost = func(transport.Config) (transport.Host, error) { return nil, errAccepted }
		return nil
	})...)
	if errors.Is(err, errAccepted) {
		return nil
	}
	return err
}

func TestSecretBeyondLoopback(t *testing.T) {
	t.Parallel()
	type options = []mosaik.Option
	peer := strings.Repeat("ab", 32)
	lan, loopback := mosaik.WithReach(mosaik.LAN), mosaik.WithListen("127.0.0.1:0")
	for i, c := range []struct {
		opts  options
		cause string // empty if the node stays on loopback
	}{
		{nil, ""},
		{options{lan, loopback}, ""},
		{options{mosaik.WithListen("LOCALHOST:0 [::1]:0 /ip4/127.0.0.2/tcp/0"), mosaik.WithAdvertise("localhost:1")}, ""},
		{options{mosaik.WithPeers("localhost ::1 127.0.0.1:1 /dns4/localhost/tcp/1", peer, peer+"@/ip6/::1/tcp/1")}, ""},
		{options{lan}, "reach lan"},
		{options{mosaik.WithReach(mosaik.Internet), loopback}, "reach internet"},
		{options{mosaik.WithListen(":4001")}, `listen address ":4001"`},
		{options{lan, loopback, mosaik.WithListen("/ip6/::/tcp/0")}, "/ip6/::/tcp/0"},
		{options{mosaik.WithAdvertise("203.0.113.9:1")}, "advertised address"},
		{options{mosaik.WithPeers("localhost,localhost.example")}, `peer "localhost.example"`},
		{options{mosaik.WithPeers(peer + "@/ip4/127.0.0.1/tcp/1,/ip4/203.0.113.9/tcp/1")}, "203.0.113.9"},
	} {
		err := checkSettings(t, c.opts...)
		if (err == nil) != (c.cause == "") {
			t.Errorf("case %d: got %v", i, err)
		}
		for _, want := range []string{c.cause, "openssl rand", mosaik.SecretEnv, mosaik.OpenEnv} {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("case %d: the error lacks %q: %v", i, want, err)
			}
		}
		for _, remedy := range []mosaik.Option{mosaik.WithSecret("a secret"), mosaik.WithOpenNetwork()} {
			if err := checkSettings(t, append(c.opts, remedy)...); err != nil {
				t.Errorf("case %d with a remedy: %v", i, err)
			}
		}
	}
}

func TestOpenFromEnvironment(t *testing.T) {
	t.Setenv(mosaik.ReachEnv, "lan")
	for value, want := range map[string]string{"on": "", "\"ON\"\r\n": "", "": "needs a secret", "off": "needs a secret", "o": "unknown value"} {
		t.Setenv(mosaik.OpenEnv, value)
		if err := checkSettings(t); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s=%q: got %v, want %q", mosaik.OpenEnv, value, err, want)
		}
	}
}

// A node without a secret does not dial an address that it learns at run time or remembers. The final dot makes the name
// an ordinary DNS name.
func TestNoDialWithoutSecret(t *testing.T) {
	t.Parallel()
	server := openUnregistered(t, t.Name())
	addr := mosaik.PeerAddr{ID: server.ID(), Addrs: []string{"/dns4/localhost./tcp/" + portOf(t, server)}}
	if err := openUnregistered(t, t.Name()).Discovery().Dial(t.Context(), addr); !errors.Is(err, transport.ErrNeedsSecret) {
		t.Errorf("got %v", err)
	}
}
