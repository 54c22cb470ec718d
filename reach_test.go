package mosaik

import (
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// The reach determines the discovery sources of a node.
func TestSources(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		reach transport.Reach
		opts  []Option
		want  string
	}{
		{transport.ReachHost, nil, ""},
		{transport.ReachHost, []Option{WithDHTRouters("127.0.0.1")}, ""},
		{transport.ReachInternet, nil, "dht"},
		{transport.ReachInternet, []Option{WithoutDHT()}, ""},
	} {
		cfg := node.Config{Reach: c.reach}
		for _, o := range c.opts {
			if err := o(&cfg); err != nil {
				t.Fatal(err)
			}
		}
		var names []string
		for _, s := range sources(&cfg) {
			names = append(names, s.Name())
		}
		if has := slices.Contains(names, "dht"); has != (c.want == "dht") || c.reach == transport.ReachHost && len(names) > 0 {
			t.Errorf("reach %v has the sources %v", c.reach, names)
		}
	}
}

func TestDHTRouters(t *testing.T) {
	t.Parallel()
	var cfg node.Config
	if err := WithDHTRouters("10.0.0.5, router.example:7", "[fd00::5]:6881")(&cfg); err != nil {
		t.Fatal(err)
	}
	if want := []string{"10.0.0.5", "router.example:7", "[fd00::5]:6881"}; !slices.Equal(cfg.DHTRouters, want) {
		t.Errorf("routers are %q, want %q", cfg.DHTRouters, want)
	}
	for bad, want := range map[string]string{":6881": "want host:port", "a:0": "want host:port", "udp://a:1": "without udp://", "a:b": "not a number"} {
		if err := WithDHTRouters(bad)(&cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", bad, err, want)
		}
	}
}
