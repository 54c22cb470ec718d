package host

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
)

// listingStore is a durable store that lists a fixed set of groups.
type listingStore struct {
	logstore.Store
	held []id.ID
}

func (*listingStore) Durable() bool              { return true }
func (s *listingStore) Groups() ([]id.ID, error) { return s.held, nil }

// Stored groups that the application does not join are logged at every start, but not before orphanDelay.
func TestOrphanedGroupsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		right, wrong := id.Of("right"), id.Of("wrong")
		store := &listingStore{held: []id.ID{right, wrong}}
		for _, c := range []struct {
			joins  []id.ID
			logged bool
		}{{[]id.ID{wrong}, true}, {[]id.ID{wrong, right}, false}} {
			var log bytes.Buffer
			s := &Service{node: new(node.Node), log: slog.New(slog.NewTextHandler(&log, nil))}
			for i, g := range c.joins {
				if x, err := s.stores.join(store, g, id.ID{}, nil); err != nil || x.first != (i == 0) {
					t.Errorf("join %d: %+v, %v", i, x, err)
				}
			}
			gs := &groupStore{svc: s, cfg: &GroupConfig{Storage: store}}
			if text := gs.orphanNote(); text != "" {
				t.Errorf("note before the delay: %q", text)
			}
			s.warnOrphans(context.Background(), store)
			if logged := strings.Contains(log.String(), "level=WARN") && strings.Contains(log.String(), right.Short()); logged != c.logged {
				t.Errorf("warned %v, want %v:\n%s", logged, c.logged, &log)
			}
			if text := gs.orphanNote(); strings.Contains(text, right.Short()) != c.logged {
				t.Errorf("note %q, want one: %v", text, c.logged)
			}
		}
	})
}
