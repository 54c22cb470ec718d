package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

const agingLimit = 7 * 24 * time.Hour

// agingData holds one collection for each kind of retention.
type agingData struct {
	*testing.T
	orders   *collections.Log[string]
	sessions *collections.Map[string, string]
	mails    *collections.PriorityQueue[int, string, string]
}

func (d *agingData) check(_ any, err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *agingData) open(net *mosaik.Network, opts ...collections.Option) {
	var errs [3]error
	d.orders, errs[0] = collections.NewLog[string](net, "orders", opts...)
	d.sessions, errs[1] = collections.NewMap[string, string](net, "sessions", opts...)
	d.mails, errs[2] = collections.NewPriorityQueue[int, string, string](net, "mails", opts...)
	d.check(nil, errors.Join(errs[:]...))
}

// agingBackup returns a backup in which 50 items, one of two entries, a dead letter and a result expire agingLimit after a time.
func agingBackup(t *testing.T, at time.Time) string {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(at.Round(0)))
		d, ctx, net := &agingData{T: t}, t.Context(), testnet.Simulated(t, 1).Node(0)
		d.open(net)
		d.check(nil, d.orders.SetRetention(ctx, collections.KeepFor(agingLimit), collections.KeepBytes(1<<20)))
		for range 50 { // enough for a part
			d.check(d.orders.Append(ctx, strings.Repeat("x", 4000)))
			time.Sleep(time.Second)
		}
		d.check(d.sessions.Put(ctx, "short", "v", collections.TTL(agingLimit)))
		d.check(d.sessions.Put(ctx, "long", "v", collections.TTL(3*agingLimit)))
		d.check(d.mails.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1, FailedTTL: agingLimit, ResultTTL: agingLimit}))
		for _, key := range []string{"done", "failed"} {
			d.check(d.mails.Push(ctx, 0, key, "v"))
			job, err := d.mails.Take(ctx, time.Minute)
			d.check(job, err)
			if key == "done" {
				d.check(nil, job.Done(ctx))
			} else {
				d.check(nil, job.Fail(ctx, io.EOF))
			}
		}
		d.check(backup.WriteDir(ctx, net, dir))
	})
	return dir
}

// A restore names the data that retention then removes, and --keep-expired keeps that data.
func TestRestoreOfExpiredData(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	taken := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	saved := agingBackup(t, taken)
	for _, c := range []struct {
		age    time.Duration
		keep   bool
		output []string
		want   [4]int // items, entries, dead letters and results; not checked if zero
	}{
		{agingLimit - time.Hour, false, nil, [4]int{50, 2, 1, 1}},
		{agingLimit + 20*time.Second, false, []string{"will remove up to "}, [4]int{}},
		{agingLimit + time.Hour, false, []string{
			"warning: log orders: retention will remove 50 items", "remove 1 element", "remove 1 dead letter and 1 job result", "--keep-expired",
		}, [4]int{0, 1, 0, 0}},
		{2 * agingLimit, true, []string{"keeping 50 items"}, [4]int{50, 2, 1, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(taken.Add(c.age)))
			d, ctx, data := &agingData{T: t}, t.Context(), t.TempDir()
			text, err := run(t, "restore", saved, "--data", data, fmt.Sprint("--keep-expired=", c.keep))
			d.check(text, err)
			mustContain(t, text, c.output...)
			if strings.Contains(text, "will remove") != (c.age > agingLimit && !c.keep) {
				t.Errorf("output after %v:\n%s", c.age, text)
			}
			if c.want == [4]int{} {
				return
			}
			store, err := pebble.Open(filepath.Join(data, "store"))
			d.check(store, err)
			defer store.Close()
			net := testnet.Simulated(t, 1)
			defer net.Close(0)
			d.open(net.Node(0), collections.WithStorage(store))
			d.check(d.mails.Push(ctx, 0, "new", "v")) // a command removes expired jobs
			d.check(d.sessions.Put(ctx, "long", "new"))
			info, err := d.orders.Info(ctx)
			d.check(info, err)
			jobs := d.mails.Status().Jobs
			if got := [4]int{int(info.Next - info.Oldest), d.sessions.Len(), jobs.Failed, jobs.Results}; got != c.want {
				t.Errorf("after %v: got %v, want %v", c.age, got, c.want)
			}
		})
	}
}

// The data of a stopped node ages from its last write, even if the backup is new.
func TestRestoreOfExpiredDataFromStoppedNode(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, ctx := &agingData{T: t}, t.Context()
		old, err := pebble.Open(t.TempDir())
		d.check(old, err)
		defer old.Close()
		net := testnet.Simulated(t, 1)
		d.open(net.Node(0), collections.WithStorage(old))
		d.check(d.sessions.Put(ctx, "short", "v", collections.TTL(agingLimit)))
		all := net.Node(0).Status().Groups
		group := all[slices.IndexFunc(all, func(g status.Group) bool { return g.Name == "map sessions" })].ID
		net.Close(0)

		restore := func(flags ...string) (data, text string) {
			var content bytes.Buffer
			d.check(groups.BackupStore(ctx, old, group, &content))
			data = t.TempDir()
			file := filepath.Join(data, "sessions.backup")
			d.check(nil, os.WriteFile(file, content.Bytes(), 0o600))
			text, err := run(t, append([]string{"restore", file, "--data", data}, flags...)...)
			d.check(text, err)
			return data, text
		}
		time.Sleep(59 * time.Minute)
		_, text := restore()
		if strings.Contains(text, "will remove") {
			t.Errorf("output for a recent write:\n%s", text)
		}
		time.Sleep(2 * time.Minute)
		_, text = restore()
		mustContain(t, text, "warning: map sessions: retention will remove any data that expired in the 1h")
		data, text := restore("--keep-expired")
		mustContain(t, text, "keeping any data")
		d.check(nil, old.Close())
		time.Sleep(2 * agingLimit)

		store, err := pebble.Open(filepath.Join(data, "store"))
		d.check(store, err)
		defer store.Close()
		log, err := store.Open(group, func(uint64, error) {})
		d.check(log, err)
		image, err := log.Images().Open(0)
		d.check(image, err)
		if meta := string(image.Meta()); meta != "rollback" {
			t.Errorf("the stored backup has the metadata %q, with which v0.7 does not raise fencing tokens", meta)
		}
		d.check(nil, errors.Join(image.Close(), log.Close()))
		net = testnet.Simulated(t, 1)
		defer net.Close(0)
		d.open(net.Node(0), collections.WithStorage(store))
		d.check(d.sessions.Put(ctx, "new", "v"))
		if got := d.sessions.Len(); got != 2 {
			t.Errorf("%d entries, want 2", got)
		}
	})
}

func TestRestoreOfExpiredDataIntoRunningNode(t *testing.T) {
	tier.Need(t, tier.Long, "waits for several bootstraps in real time")
	t.Parallel()
	const network = "restore-expired"
	d, saved := &agingData{T: t}, agingBackup(t, time.Now().Add(-2*agingLimit))
	node := rootCommand()
	node.SetArgs([]string{"node", network, "--reach", "host", "--data", t.TempDir(), "--members", "1"})
	node.SetOut(io.Discard)
	node.SetErr(io.Discard)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		if err := node.ExecuteContext(ctx); err != nil {
			t.Error(err)
		}
	})
	for keep, want := range map[bool]int{false: 0, true: 50} {
		name := fmt.Sprint("orders", want)
		text, err := run(t, "restore", saved, "--network", network, "--reach", "host", "--scratch", t.TempDir(),
			"--only", "orders", "--as", name, fmt.Sprint("--keep-expired=", keep))
		d.check(text, err)
		mustContain(t, text, "50 items that expired")
		text, err = run(t, "log", "read", network, name, "--reach", "host")
		d.check(text, err)
		if got := strings.Count(text, strings.Repeat("x", 4000)); got != want {
			t.Errorf("with --keep-expired=%t: %d items, want %d", keep, got, want)
		}
	}
}
