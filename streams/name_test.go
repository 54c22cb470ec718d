package streams_test

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// Stream names are normalized, so differences in encoding and white space do not matter.
func TestNameIsNormalized(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p := produce[int](t, net.Node(0), streams.Named("café prices"))
		var all []*streams.Consumer[int]
		for _, name := range []string{"café prices\n", "cafe\u0301 prices", "caf\xe9\xa0prices "} {
			c := consume[int](t, net.Node(1), streams.Named(name))
			if c.Name() != p.Name() {
				t.Errorf("%q was normalized to %q", name, c.Name())
			}
			all = append(all, c)
		}
		for _, c := range all {
			within(t, time.Minute, "the consumer is online", c.When().Online)
		}
		send(t, p, 7)
		for _, c := range all {
			expect(t, c, 7)
		}
		if _, err := streams.Produce[string](net.Node(0), streams.Named(" \r\n")); err == nil {
			t.Error("a name of only white space was accepted")
		}
	})
}
