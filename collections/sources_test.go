package collections_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func sourceNames(t *testing.T, h interface {
	Sources(context.Context) iter.Seq2[collections.Source, error]
}) string {
	t.Helper()
	var names []string
	for s, err := range h.Sources(t.Context()) {
		checkNoError(t, err)
		names = append(names, s.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// concurrently calls do with the numbers from 0 to n-1, from 100 goroutines.
func concurrently(n int, do func(i int)) {
	var all sync.WaitGroup
	for first := range 100 {
		all.Go(func() {
			for i := first; i < n; i += 100 {
				do(i)
			}
		})
	}
	all.Wait()
}

func TestSequenceErrorsAndDuplicates(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		openCounters(t, member)
		ctx, m := t.Context(), connectCounters(t, client)
		for _, want := range []bool{false, true} {
			if o := must(m.Add(collections.WithSequence(ctx, "s", 1), "n", 1)); o.Duplicate != want {
				t.Errorf("got %+v, want Duplicate %v", o, want)
			}
			if o := must(m.Clear(collections.WithIdempotencyKey(ctx, "k"))); o.Duplicate != want {
				t.Errorf("got %+v with a key, want Duplicate %v", o, want)
			}
		}
		_, err := m.Add(collections.WithSequenceAfter(ctx, "s", 2, 3), "n", 1)
		checkIs(t, err, collections.ErrSequenceMissing, collections.ErrNotApplied)
		must(m.Add(collections.WithSequenceAfter(ctx, "s", 1, 3), "n", 1))

		concurrently(4096, func(i int) { must(m.Add(collections.WithSequence(ctx, "s", uint64(5+2*i)), "n", 1)) })
		_, err = m.Add(collections.WithSequence(ctx, "s", 2), "n", 1)
		checkIs(t, err, collections.ErrSequenceForgotten, collections.ErrNotApplied)
		expect(t, "4097 true")(m.Get(ctx, "n"))
	})
}

func TestSourcesCanBeListedAndDeleted(t *testing.T) {
	n := tier.Pick(300, 300, 65_536)
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		replica := openCounters(t, member)
		ctx, m := t.Context(), connectCounters(t, client)
		write := func(source string) (collections.Outcome[int], error) {
			return m.Add(collections.WithSequence(ctx, source, 7), "n", 1)
		}
		concurrently(n, func(i int) { must(write(fmt.Sprint("file-", i))) })
		all := must(collect(m.Sources(ctx)))
		if len(all) != n || !strings.HasPrefix(all[0].Name, "file-") || all[0].Last != 7 || time.Since(all[0].Time) > time.Hour {
			t.Errorf("got %d sources, starting with %+v", len(all), all[0])
		}
		if n == 65_536 {
			_, err := write("one more")
			checkIs(t, err, collections.ErrNotApplied)
			if note := replica.Status().Note; !strings.Contains(note, "65536 sources") {
				t.Errorf("the note is %q", note)
			}
		}
		expect(t, "true")(m.DeleteSource(ctx, "file-1"))
		expect(t, "false")(m.DeleteSource(ctx, "file-1"))
		if must(write("file-1")).Duplicate || !must(write("file-2")).Duplicate {
			t.Error("only the deleted source must accept its number again")
		}
	})
}

func TestOptionsAreNoSources(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		l := openPayments(t, net.Node(0), collections.ExpectMembers(1), collections.KeepBytes(1<<20), collections.KeepFor(time.Hour))
		must(l.Append(collections.WithSequence(t.Context(), "file", 1), payment{}))
		if n := l.Status().Sources; n != 1 {
			t.Errorf("the status has %d sources, want 1", n)
		}
	})
}

// A log with options has room for all sources, but only once no member runs v0.15, which would reject the last ones.
func TestLogWithOptionsReachesSourceLimit(t *testing.T) {
	tier.Need(t, tier.CI, "it creates 65,536 sources")
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		const limit, options = 65_536, 2
		opts := []collections.Option{collections.ExpectMembers(1), collections.KeepBytes(1 << 20), collections.KeepFor(time.Hour)}
		l := openPayments(t, net.Node(0), opts...)
		write := func(i int) error {
			_, err := l.Append(collections.WithSequence(t.Context(), fmt.Sprint("file-", i), 1), payment{})
			return err
		}
		checkNoError(t, write(0))
		previous := net.Add(func(c *node.Config) error {
			newHost := c.NewHost
			c.NewHost = func(cfg transport.Config) (transport.Host, error) {
				cfg.Versions = transport.Versions{Min: 18, Max: 19}
				return newHost(cfg)
			}
			return nil
		})
		net.DiscoverAll(t.Context())
		old := openPayments(t, previous, append(opts, collections.Observer())...)
		concurrently(limit-options, func(i int) { must(0, write(i)) })
		checkRejected(t, write(limit), collections.ErrNotApplied, "limit of 65536 sources")

		checkNoError(t, old.Close())
		time.Sleep(time.Minute) // the member leaves
		for i := limit - options; i < limit; i++ {
			checkNoError(t, write(i))
		}
		checkRejected(t, write(limit), collections.ErrNotApplied, "limit of 65536 sources")
	})
}
