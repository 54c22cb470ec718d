package pebble_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// Maps that v0.2 stored under several spellings of a name stay separate. A map with only one stored spelling gets the
// normalized id, which other nodes use to find it.
func TestSpellingsStaySeparate(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts a node on disk")
	t.Parallel()
	const single, normalized = "Zoe\u0308", "Zo\u00eb"
	names := []string{"Jose\u0301", "Jos\u00e9", " Ann", "Ann\n", single}
	quick := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond, Patience: time.Minute}))
	for _, secret := range []string{"", "secret"} {
		t.Run(fmt.Sprintf("secret %q", secret), func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				cl := newCluster(t, 1)
				open := func(name string, opts ...collections.Option) *collections.Map[string, string] {
					t.Helper()
					if secret != "" {
						opts = append(opts, collections.WithSecret(secret))
					}
					m, err := collections.NewMap[string, string](cl.net.Node(0), name, append(opts, quick)...)
					if err == nil {
						err = m.Strong(t.Context())
					}
					if err != nil {
						t.Fatal(err)
					}
					return m
				}
				for _, name := range names {
					key := groups.OpenKey("collection " + name) // as v0.2 derived it
					if former := key.Former(); len(former) > 0 {
						key = former[0]
					}
					if secret != "" {
						key = groups.KeyFrom(secret).Derive(key.String())
					}
					if _, err := open(name, collections.WithGroup(groups.CreatedWith(key))).Put(t.Context(), "owner", name); err != nil {
						t.Fatal(err)
					}
				}
				ids := make(map[string]id.ID)
				for _, opts := range [][]collections.Option{nil, nil, {collections.CreatedWith(secretOption(secret)...)}} {
					cl.net.Close(0)
					cl.net.Restart(0)
					for _, name := range append(names, names...) { // The second handle shares the group of the first.
						m := open(name, opts...)
						group := m.Status().Group.Group
						if owner, _ := m.Get("owner"); owner != name || !ids[name].IsZero() && ids[name] != group {
							t.Errorf("the map %+q has the data of %+q and the id %v, before %v", name, owner, group, ids[name])
						}
						ids[name] = group
					}
					if owner, _ := open(normalized).Get("owner"); owner != single {
						t.Errorf("the map %+q has the data of %+q", normalized, owner)
					}
				}
			})
		})
	}
}

func secretOption(secret string) []collections.Option {
	if secret == "" {
		return nil
	}
	return []collections.Option{collections.WithSecret(secret)}
}
