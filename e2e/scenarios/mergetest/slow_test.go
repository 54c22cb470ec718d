package mergetest

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// slowStore is a store on disk with slow syncs.
type slowStore struct {
	*slowdisk.Store
	logstore.TemporaryArchive
	sync time.Duration
}

func slowDown(store logstore.Store, sync time.Duration) slowStore {
	s := slowStore{slowdisk.New(), store.(logstore.TemporaryArchive), sync}
	s.Store.Store = silentStore{store}
	s.SetLatency(sync)
	return s
}

func (s slowStore) AddToArchive(group id.ID, name string, write func(io.Writer) error) (string, error) {
	time.Sleep(2 * s.sync) // for the file and its directory
	return s.TemporaryArchive.AddToArchive(group, name, write)
}

func (s slowStore) AddTemporaryFile(group id.ID, name string, write func(io.Writer) error) (string, error) {
	time.Sleep(2 * s.sync)
	return s.TemporaryArchive.AddTemporaryFile(group, name, write)
}

// silentStore reports only failed syncs, because a [slowdisk.Store] confirms the writes.
type silentStore struct{ logstore.Store }

func (s silentStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	return s.Store.Open(group, func(seq uint64, err error) {
		if err != nil {
			notify(seq, err)
		}
	})
}

// TestSlowMergeCountsExactly recovers a group and merges the old hosts when round trips or syncs take about a second.
func TestSlowMergeCountsExactly(t *testing.T) {
	tier.Need(t, tier.CI, "it runs three nodes on disk")
	for name, slow := range map[string]func(*lab){
		"link": func(l *lab) { l.net.SetLinks(testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 1e6 / 8}) },
		"disk": func(l *lab) {
			for _, h := range l.hosts {
				h.sync = time.Second
			}
			l.restart(l.hosts...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindMap, func(l *lab) {
				hosts := l.bootstrap(3, onDisk)
				slow(l)
				l.awaitUnited(hosts...)
				// The slow link needs more than a second for the lost writes.
				lost, since := withValue(series(put, "key", 10), strings.Repeat("stale", 4<<10)), withValue(series(put, "key", 4), "fresh")
				l.outage(hosts, func() { l.write(hosts[1], lost...) })
				l.write(hosts[0], since...)
				l.revive(hosts...)
				l.awaitUnited(hosts...)
				l.awaitState(state{}.after(l.kind, slices.Concat(lost, since)...), hosts...)
				l.wantDropped(len(since), hosts[1:]...)
				l.wantCopy(state{}.after(l.kind, lost...), hosts[1:]...)
				l.wantNothingDropped(hosts[0])
			})
		})
	}
}
