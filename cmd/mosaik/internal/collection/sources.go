package collection

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Sources prints the sources of a collection, starting with the one that has been idle for longest.
func (k *Kind) Sources(ctx context.Context, c Config, asJSON bool) error {
	type line struct {
		Name string    `json:"name"`
		Last uint64    `json:"last"`
		Time time.Time `json:"time"`
	}
	return k.withOnline(ctx, c, func(h handle) error {
		var all []line
		for s, err := range h.Sources(ctx) {
			if err != nil {
				return err
			}
			all = append(all, line(s))
		}
		slices.SortFunc(all, func(a, b line) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Name, b.Name)) })
		out, t := bufio.NewWriter(c.Out), table.Table{AlignLeft: true}
		t.Row("NAME", "LAST", "WRITTEN")
		for _, s := range all {
			if asJSON {
				_ = writeJSON(out, s) // Flush returns the error.
			}
			t.Row(names.Line(s.Name, collections.MaxIdempotencyKey), strconv.FormatUint(s.Last, 10), humanize.Timestamp(s.Time))
		}
		if !asJSON {
			_, _ = out.WriteString(t.String())
		}
		return out.Flush()
	})
}

// DeleteSources deletes sources in order, and stops at the first that does not exist. It returns the number of deleted sources,
// also with an error.
func (k *Kind) DeleteSources(ctx context.Context, c Config, sources []string) (n int, err error) {
	err = k.withOnline(ctx, c, func(h handle) error {
		for _, name := range sources {
			existed, err := h.DeleteSource(ctx, name)
			if !existed {
				return cmp.Or(err, fmt.Errorf("the %s %q has no source %q", k.Name, h.name, name))
			}
			n++
		}
		return nil
	})
	return n, err
}
