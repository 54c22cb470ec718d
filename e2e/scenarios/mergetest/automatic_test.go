package mergetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// eachVariant runs a test in memory and on disk, for a map and a list, and with a complete and a compacted log.
func eachVariant(t *testing.T, test func(l *lab, m medium, compacted bool)) {
	for _, m := range []medium{inMemory, onDisk} {
		for _, k := range []kind{kindMap, kindList} {
			for _, compacted := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/compacted=%v", m, k, compacted), func(t *testing.T) {
					if k != kindMap || compacted != (m == onDisk) {
						tier.Need(t, tier.CI, "the default tier runs one variant for each medium")
					}
					runLab(t, k, func(l *lab) {
						if compacted {
							l.use(smallLog)
						}
						test(l, m, compacted)
					})
				})
			}
		}
	}
}

func TestSeparateStartsKeepAdditions(t *testing.T) {
	eachVariant(t, func(l *lab, m medium, compacted bool) {
		a, b := l.bootstrap(1, m)[0], l.bootstrap(1, m)[0]
		writes := slices.Concat(l.write(a, series(put, "a", 4)...), l.write(b, series(put, "b", 3)...))
		if compacted {
			l.compact(a)
		}
		l.heal()
		l.awaitUnited(a, b)
		l.awaitState(state{}.after(l.kind, writes...), a, b)
		l.wantNothingDropped(a, b)
	})
}

// TestShortTailRejoins returns hosts whose last writes do not conflict with the survivor's. A log that was compacted before the
// histories diverged makes no difference.
func TestShortTailRejoins(t *testing.T) {
	eachVariant(t, func(l *lab, m medium, compacted bool) {
		hosts := l.bootstrap(3, m)
		shared := l.write(hosts[0], series(put, "shared", 3)...)
		if compacted {
			l.compact(hosts...)
		}
		tail, since := series(put, "tail", 2), series(put, "new", 2)
		if l.kind == kindMap {
			tail = append(tail, write{put, shared[0].key, "changed"}, write{action: remove, key: shared[1].key})
			since = append(since, write{put, shared[2].key, "changed"})
		}
		l.outage(hosts, func() { l.write(hosts[1], tail...) })
		l.write(hosts[0], since...)
		l.revive(hosts...)
		l.awaitUnited(hosts...)
		l.awaitState(state{}.after(l.kind, slices.Concat(shared, since, tail)...), hosts...)
		l.wantNothingDropped(hosts...)
	})
}

// TestPoliciesMergeCompactedLogs checks that a group whose policy accepts the loss of writes needs no operator.
func TestPoliciesMergeCompactedLogs(t *testing.T) {
	for name, policy := range map[string]groups.Option{
		"AvailabilityFirst": groups.AvailabilityFirst(5 * time.Second),
		"MergeSurface":      groups.MergeSurface(),
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, kindJournal, func(l *lab) {
				l.use(smallLog, policy)
				states, histories := make(map[string]state), make([]string, 0, 2)
				for _, prefix := range []string{"a", "b"} {
					h := l.bootstrap(1, onDisk)[0]
					states[h.history()] = state{}.after(l.kind, l.write(h, series(put, prefix, 3)...)...)
					histories = append(histories, h.history())
					l.compact(h)
				}
				l.heal()
				l.awaitUnited(l.hosts...)
				winner := slices.Index(histories, l.hosts[0].history())
				l.awaitState(states[histories[winner]], l.hosts...)
				l.wantCopy(states[histories[1-winner]], l.hosts[1-winner])
			})
		})
	}
}
