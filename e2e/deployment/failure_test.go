//go:build linux

package deployment

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Two volatile processes run on one host, as in two terminals. When one is killed, the other accepts commands
// immediately. A busy host may delay single rounds, so only the long tier limits all of them.
func TestSurvivorOnSameHostContinues(t *testing.T) {
	d := deploy(t, 1)
	stays := d.run(0, nil)
	stays.awaitVoters(1)
	var delays []time.Duration
	for round := range 3 {
		other := d.run(0, nil)
		other.awaitVoters(2)
		stays.awaitVoters(2)
		stays.mustQuote(uint64(10*round + 1))
		other.mustQuote(uint64(10*round + 2))
		killed := time.Now()
		other.kill()
		stays.mustQuote(uint64(10*round + 3))
		took := time.Since(killed)
		d.logf("quote accepted %v after the other process was killed", took)
		delays = append(delays, took)
	}
	const limit = 3 * time.Second
	if slices.Min(delays) > limit || (tier.Current() == tier.Long && slices.Max(delays) > limit) {
		t.Errorf("the quotes took %v after the other process was killed, want at most %v", delays, limit)
	}
	if b := stays.book(); len(b.Applied) != 9 {
		t.Errorf("%d of 9 quotes were applied", len(b.Applied))
	}
}

// With several hosts or with disks, members cannot know whether a silent member will return. A new node reports what
// the group is waiting for.
func TestNewNodeReportsQuorumLoss(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		hosts   int
		durable bool
	}{
		"in memory on two hosts": {2, false},
		"on disks of one host":   {1, true},
	} {
		t.Run(name, func(t *testing.T) {
			d := deploy(t, c.hosts+1)
			start := func(i int) *service {
				var flags []string
				if c.durable {
					flags = append(flags, d.diskOf(i%c.hosts, i), "-expect=2")
				} else if i == 0 {
					flags = append(flags, "-expect=1")
				}
				if c.hosts == 1 {
					return d.run(0, nil, flags...)
				}
				return d.start(i, []string{d.addr(0)}, flags...)
			}
			first := start(0)
			if !c.durable {
				first.awaitVoters(1)
			}
			second := start(1)
			first.awaitVoters(2)
			second.awaitVoters(2)
			second.kill()
			const want = "1 of 2 voters reachable, 2 needed"
			first.await(want, func(v view) bool { return !v.Online && strings.Contains(v.Reason, want) })
			v := start(2).await(want, func(v view) bool { return !v.Online && strings.Contains(v.Reason, want) })
			d.logf("the new node reports: %s", v.Reason)
		})
	}
}
