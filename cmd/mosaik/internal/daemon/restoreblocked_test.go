package daemon

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
)

// An empty host has reached the other hosts, but does not know the collections while their backups differ.
func TestProbeDuringBlockedRestore(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		d := must(s.start(s.addRestored(), 1, Config{Collections: stockFlag}))(t)
		s.awaitReady(d)
		s.addRestored()
		s.archive.Reset()
		must(backup.Write(t.Context(), d.net, &s.archive))(t)
		s.Close(1)
		s.addRestored()
		s.Add()
		command := s.Add()
		s.DiscoverAll(t.Context())
		for _, i := range []int{2, 3, 4} {
			must(s.start(s.Node(i), 3, Config{Collections: stockFlag}))(t)
		}
		for _, wait := range []time.Duration{10 * time.Second, time.Minute} { // before and after the timeouts of the start
			time.Sleep(wait)
			_, err := metastore.Probe(t.Context(), command, prices)
			if !errors.Is(err, metastore.ErrUnavailable) || !strings.Contains(err.Error(), "different backups") {
				t.Errorf("Probe returned %v after %v", err, wait)
			}
		}
	})
}
