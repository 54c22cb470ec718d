package mosaik_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// sourceNames returns the discovery sources that New selects. It makes the transport fail, so the sources never start.
func sourceNames(t *testing.T, reach transport.Reach, opts ...mosaik.Option) (names []string) {
	t.Helper()
	errNoHost := errors.New("no host")
	_, err := mosaik.New(t.Context(), t.Name(), append(opts, func(c *node.Config) error {
		c.Reach, c.Secret = reach, "a secret of sufficient length"
		c.NewHost = func(transport.Config) (transport.Host, error) {
			for _, s := range c.Sources {
				names = append(names, s.Name())
			}
			return nil, errNoHost
		}
		return nil
	})...)
	if !errors.Is(err, errNoHost) {
		t.Fatalf("New returned %v", err)
	}
	return names
}

// The reach determines the discovery sources of a node.
func TestSources(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		reach transport.Reach
		opts  []mosaik.Option
		want  string
	}{
		{transport.ReachHost, nil, ""},
		{transport.ReachHost, []mosaik.Option{mosaik.WithDHTRouters("127.0.0.1")}, ""},
		{transport.ReachInternet, nil, "dht"},
		{transport.ReachInternet, []mosaik.Option{mosaik.WithoutDHT()}, ""},
	} {
		names := sourceNames(t, c.reach, c.opts...)
		if has := slices.Contains(names, "dht"); has != (c.want == "dht") || c.reach == transport.ReachHost && len(names) > 0 {
			t.Errorf("reach %v has the sources %v", c.reach, names)
		}
	}
}

func TestDHTRouters(t *testing.T) {
	t.Parallel()
	var cfg node.Config
	if err := mosaik.WithDHTRouters("10.0.0.5, router.example:7", "[fd00::5]:6881")(&cfg); err != nil {
		t.Fatal(err)
	}
	if want := []string{"10.0.0.5", "router.example:7", "[fd00::5]:6881"}; !slices.Equal(cfg.DHTRouters, want) {
		t.Errorf("routers are %q, want %q", cfg.DHTRouters, want)
	}
	for bad, want := range map[string]string{":6881": "want host:port", "a:0": "want host:port", "udp://a:1": "without udp://", "a:b": "not a number"} {
		if err := mosaik.WithDHTRouters(bad)(&cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", bad, err, want)
		}
	}
}
