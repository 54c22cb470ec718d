package mosaik_test

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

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
		for _, want := range []string{c.cause, "openssl rand", mosaik.SecretEnv, mosaik.SecretOptionalEnv + "=on", mosaik.OpenEnv} {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("case %d: the error lacks %q: %v", i, want, err)
			}
		}
		short, long := mosaik.WithSecret("short"), mosaik.WithSecret("a secret of sufficient length")
		for _, remedy := range []options{{long}, {long, mosaik.WithFormerSecret("short")}, {mosaik.WithOpenNetwork()}} {
			if err := checkSettings(t, slices.Concat(c.opts, remedy)...); err != nil {
				t.Errorf("case %d with a remedy: %v", i, err)
			}
		}
		// No other setting excuses a short secret.
		for _, more := range []options{nil, {mosaik.WithOpenNetwork()}, {mosaik.WithSecretOptional()}, {mosaik.WithFormerSecret("a secret of sufficient length")}} {
			err := checkSettings(t, slices.Concat(c.opts, more, options{short})...)
			if (err == nil) != (c.cause == "") {
				t.Errorf("case %d with a short secret: got %v", i, err)
			}
			for _, want := range []string{c.cause, "16 characters", mosaik.FormerSecretEnv} {
				if err != nil && !strings.Contains(err.Error(), want) {
					t.Errorf("case %d with a short secret: the error lacks %q: %v", i, want, err)
				}
			}
		}
	}
}

// Beyond loopback, a secret is accepted if and only if it has 16 characters after normalization.
func TestSecretLength(t *testing.T) {
	t.Setenv(mosaik.ReachEnv, "lan")
	for _, character := range []string{"x", "é", "e\u0301", "密", "x\u200b", "\x81"} {
		for _, format := range []string{"%s", "\ufeff%s\r\n", "  \"%s\"  "} {
			if character == "\x81" && format != "%s" { // A binary secret has no quotes or byte-order mark.
				continue
			}
			for n := 1; n <= 20; n++ {
				secret := fmt.Sprintf(format, strings.Repeat(character, n))
				t.Setenv(mosaik.SecretEnv, secret)
				for _, err := range []error{checkSettings(t), checkSettings(t, mosaik.WithSecret(secret))} {
					if (err == nil) != (n >= 16) {
						t.Errorf("the secret %q of %d characters: got %v", secret, n, err)
					}
				}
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

// A node whose secret is missing or short does not dial an address that it learns at run time or remembers, and says why. The
// final dot makes the name an ordinary DNS name.
func TestNoDialWithoutSecret(t *testing.T) {
	t.Parallel()
	for cause, secret := range map[string][]mosaik.Option{
		"has no network secret":    nil,
		"fewer than 16 characters": {mosaik.WithSecret("short")},
	} {
		log := new(syncBuffer)
		server := openUnregistered(t, t.Name(), secret...)
		client := openUnregistered(t, t.Name(), append(secret, mosaik.WithLogger(slog.New(slog.NewTextHandler(log, nil))))...)
		err := client.Discovery().Dial(t.Context(), mosaik.PeerAddr{ID: server.ID(), Addrs: []string{"/dns4/localhost./tcp/" + portOf(t, server)}})
		if err == nil {
			t.Fatalf("%s: the dial has succeeded", cause)
		}
		waitFor(t, 10*time.Second, "the log has the cause", func() bool { return strings.Contains(log.String(), cause) })
		for place, text := range map[string]string{
			"error":    err.Error(),
			"status":   strings.Join(client.Status().Notes, "\n"),
			"contact":  client.Discovery().Status().Contacts[0].Problem(),
			"services": client.Discovery().Note(),
		} {
			if !strings.Contains(text, cause) || strings.Contains(text, "does not respond") {
				t.Errorf("%s: got %q, want %q", place, text, cause)
			}
		}

		if err := server.Discovery().Dial(t.Context(), client.Addr()); err != nil {
			t.Fatal(err)
		}
		waitFor(t, 10*time.Second, "a connection removes the note", func() bool { return client.Discovery().Note() == "" })
	}
}
