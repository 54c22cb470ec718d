package collections_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// A node logs a warning if a v0.2 node has the collection under the id of its unnormalized name.
func TestLegacyNameWarning(t *testing.T) {
	t.Parallel()
	const typed = "cafe\u0301"
	for name, older := range map[string]bool{"alone": false, "with a v0.2 node": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				net := testnet.Simulated(t, 1)
				var log bytes.Buffer
				node := net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				net.DiscoverAll(t.Context())
				if older {
					key := groups.OpenKey("collection " + typed).Former()[0]
					fresh := func() v2StateMachine { return v2StateMachine{"map", replica.NewOpaque(replica.KindTable)} }
					g, err := groups.Join(net.Node(0), key, fresh, groups.WithName("map "+typed))
					if err != nil {
						t.Fatal(err)
					}
					defer g.Close()
					if err := g.When().Online(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				m, err := collections.NewMap[string, int](node, typed)
				if err != nil {
					t.Fatal(err)
				}
				waitOnline(t, m)
				synctest.Wait()
				m.Close()
				net.Close(1)
				if got := strings.Count(log.String(), "a node of an earlier version has a separate collection"); got != 0 != older || got > 1 {
					t.Errorf("%d warnings in\n%s", got, &log)
				}
			})
		})
	}
}
