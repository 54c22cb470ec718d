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
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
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
