package metastore

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
)

// stepFailures fails a test if a worker logs that a step has failed.
type stepFailures struct{ t *testing.T }

func (f stepFailures) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("cannot apply the definition")) {
		f.t.Errorf("%s", line)
	}
	return len(line), nil
}

func TestSlowDisks(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		disks := []*slowdisk.Store{slowdisk.New(), slowdisk.New(), slowdisk.New()}
		for i, d := range disks {
			c.Add(mosaik.WithTags(NodeTag), mosaik.WithStorage(d), mosaik.WithLogger(slog.New(slog.NewTextHandler(stepFailures{t}, nil))))
			c.keep(i, Options{Voter: true, Members: 3})
		}
		c.DiscoverAll(c.ctx)
		must(c.stores[0].Create(c.ctx, prices, Config{}))(t)
		for _, d := range disks {
			d.SetLatency(time.Second)
		}
		ctx, cancel := context.WithTimeout(c.ctx, 2*time.Minute)
		defer cancel()
		tool := must(Open(c.addProgram(), Options{}))(t)
		queue := Key{"queue", "q"}
		must(tool.Create(ctx, queue, Config{Bound: new(2), Quota: new(int64(999)), Policy: &Policy{MaxAttempts: new(4)}}))(t)
		if all := must(must(Open(c.addProgram(), Options{}))(t).List(ctx))(t); len(all) != 2 {
			t.Errorf("List returned %v, want two collections", all)
		}
		must(tool.Delete(ctx, queue))(t)
	})
}
