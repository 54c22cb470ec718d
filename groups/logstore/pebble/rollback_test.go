package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

// disaster is a network in which a program keeps running on node 0 while the only server is lost and restored.
type disaster struct {
	*testing.T
	net    *testnet.Sim
	server *mosaik.Network
	backup bytes.Buffer
}

func runDisaster(t *testing.T, run func(d *disaster, program *mosaik.Network)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &disaster{T: t, net: testnet.Simulated(t, 1)}
		d.startServer()
		run(d, d.net.Node(0))
	})
}

// startServer adds a server with a new identity, and restores the backup into its store if there is one.
func (d *disaster) startServer() {
	store, err := pebble.Open("store", pebble.WithFS(vfs.NewMem()))
	d.ok(store, err)
	if d.backup.Len() > 0 {
		dir := d.TempDir()
		d.ok(nil, os.WriteFile(filepath.Join(dir, "group.backup"), d.backup.Bytes(), 0o600))
		from, err := backup.Open(dir)
		d.ok(from, err)
		defer from.Close()
		d.ok(groups.RestoreAll(d.Context(), store, from, groups.RestoreOptions{}))
	}
	d.server = d.net.Add(mosaik.WithStorage(store))
	server := d.server
	d.Cleanup(func() {
		server.Close()
		store.Close()
	})
	d.net.DiscoverAll(d.Context())
}

func (d *disaster) save(c interface {
	Backup(context.Context, io.Writer) (collections.Version, error)
},
) {
	d.Helper()
	d.ok(c.Backup(d.Context(), &d.backup))
}

// replaceServer loses the server, and starts its replacement after a downtime.
func (d *disaster) replaceServer(downtime time.Duration) {
	d.net.PowerOff(d.net.IndexOf(d.server.ID()))
	time.Sleep(downtime)
	d.startServer()
}

// online waits for much less than the five minutes after which the peer entry of the lost server expires.
func (d *disaster) online(wait func(context.Context) error) {
	d.Helper()
	ctx, cancel := context.WithTimeout(d.Context(), 20*time.Second)
	defer cancel()
	d.ok(nil, wait(ctx))
}

func (d *disaster) ok(_ any, err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *disaster) fails(what string, err, want error) {
	d.Helper()
	if !errors.Is(err, want) {
		d.Errorf("%s: %v, want %v", what, err, want)
	}
}

func (d *disaster) serveLog() *collections.Log[int] {
	d.Helper()
	l, err := collections.NewLog[int](d.server, "l")
	d.ok(l, err)
	d.online(l.When().Online)
	return l
}

func (d *disaster) logClient(net *mosaik.Network) *collections.LogClient[int] {
	d.Helper()
	c, err := collections.NewLogClient[int](net, "l")
	d.ok(c, err)
	return c
}

// A producer gets one error per restore that has lost its writes, and none if the backup has all of them.
func TestRestoreNotifiesProducers(t *testing.T) {
	runDisaster(t, func(d *disaster, program *mosaik.Network) {
		l, saved, lost := d.serveLog(), d.logClient(program), d.logClient(program)
		d.ok(saved.Append(d.Context(), 1))
		d.save(l)
		for range 2 {
			d.ok(lost.Append(d.Context(), 2))
			d.replaceServer(0)
			d.serveLog()
			_, err := lost.Append(d.Context(), 3)
			d.fails("the first append", err, collections.ErrWritesLost)
			d.fails("the first append", err, collections.ErrNotApplied)
			if span, err := lost.Append(d.Context(), 2); err != nil || span.First != 2 {
				d.Errorf("the second append: %v, %v", span, err)
			}
		}
		d.ok(saved.Append(d.Context(), 4))
	})
}

// The loss is also reported for a write whose first attempt went to the lost server.
func TestRestoreNotifiesWriteInFlight(t *testing.T) {
	runDisaster(t, func(d *disaster, program *mosaik.Network) {
		l, c := d.serveLog(), d.logClient(program)
		d.save(l)
		d.ok(c.AppendFrom(d.Context(), "s", 1, 1))
		d.net.PowerOff(1)
		failed := make(chan error, 1)
		go func() {
			_, err := c.AppendFrom(d.Context(), "s", 2, 2)
			failed <- err
		}()
		d.startServer()
		d.serveLog()
		err := <-failed
		d.fails("the append", err, collections.ErrWritesLost)
		d.fails("the append", err, collections.ErrOutcomeUnknown)
	})
}

// A reader beyond the end waits for its offset in a log that has lost nothing, and fails after a restore.
func TestRestoreNotifiesReaders(t *testing.T) {
	runDisaster(t, func(d *disaster, program *mosaik.Network) {
		l, c := d.serveLog(), d.logClient(program)
		firstError := func(items func(func(collections.Item[int], error) bool)) error {
			for _, err := range items {
				return err
			}
			return nil
		}
		d.ok(l.Append(d.Context(), 1))
		d.save(l)
		d.ok(l.Append(d.Context(), 2, 3))
		d.ok(nil, firstError(c.Read(d.Context(), collections.AtOffset(9), collections.Next())))
		ctx, cancel := context.WithTimeout(d.Context(), time.Minute)
		defer cancel()
		tailed := make(chan error, 1)
		go func() { tailed <- firstError(c.Tail(ctx, collections.AtOffset(9))) }()
		time.Sleep(10 * time.Second)
		if len(tailed) > 0 {
			d.Fatalf("before the restore: %v", <-tailed)
		}
		d.replaceServer(0)
		d.serveLog()
		d.fails("a running Tail", <-tailed, collections.ErrHistoryChanged)
		d.fails("Read", firstError(c.Read(ctx, collections.AtOffset(4), collections.Next())), collections.ErrHistoryChanged)
		d.ok(nil, firstError(c.Read(ctx, collections.AtOffset(2), collections.AtOffset(99))))
	})
}

// A worker cannot complete an item that it held at the time of the backup, because the results of its work may be lost.
func TestRestoreRevokesClaims(t *testing.T) {
	runDisaster(t, func(d *disaster, program *mosaik.Network) {
		l, w := d.serveLog(), d.logClient(program).Workers("w")
		d.ok(l.Append(d.Context(), 1))
		job, _, err := w.TakeLease(d.Context(), time.Minute, time.Second)
		d.ok(job, err)
		d.save(l)
		d.replaceServer(0)
		d.serveLog()
		d.fails("CompleteLease", w.CompleteLease(d.Context(), job.Token), collections.ErrLost)
		if _, ok, err := w.TakeLease(d.Context(), time.Minute, 0); ok || err != nil {
			d.Errorf("while the first worker may still run: %v, %v", ok, err)
		}
		if again, ok, err := w.TakeLease(d.Context(), time.Minute, time.Minute); !ok || again.Item.Offset != 1 {
			d.Errorf("after the lease: %v, %v, %v", again, ok, err)
		}
	})
}

func (d *disaster) serveLock() *collections.KeyedLock {
	d.Helper()
	l, err := collections.NewKeyedLock(d.server, "k")
	d.ok(l, err)
	d.online(l.When().Online)
	return l
}

func (d *disaster) acquire(l *collections.KeyedLock, key string) *collections.Lease {
	d.Helper()
	lease, err := l.Acquire(d.Context(), key)
	d.ok(lease, err)
	return lease
}

// The holder of a lock loses it. New tokens exceed the lost ones, although they are far above the group's time.
func TestRestoreRevokesLocks(t *testing.T) {
	runDisaster(t, func(d *disaster, _ *mosaik.Network) {
		l := d.serveLock()
		l.RaiseToken(1 << 62)
		held, err := d.acquire(l, "held").Detach(d.Context(), time.Hour)
		d.ok(held, err)
		d.save(l)
		for range 2 {
			d.acquire(l, "b")
			lost := d.acquire(l, "c").Token()
			d.replaceServer(0)
			l = d.serveLock()
			if next := d.acquire(l, "a").Token(); next <= lost {
				d.Errorf("the token after %d is %d", lost, next)
			}
		}
		d.fails("ExtendLease", l.ExtendLease(d.Context(), held, time.Hour), collections.ErrLost)
		if _, ok, err := l.TryAcquire(d.Context(), "held"); ok || err != nil {
			d.Errorf("while the first holder may still run: %v, %v", ok, err)
		}
	})
}

// The group's time does not jump by a year, but the tokens do.
func TestTokensAfterRestoreOfOldBackup(t *testing.T) {
	t.Parallel()
	var d disaster
	for _, age := range []time.Duration{0, 365 * 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(age)
			d.T, d.net = t, testnet.Simulated(t, 0)
			lost := uint64(time.Now().UnixNano())
			d.startServer()
			l := d.serveLock()
			if next := d.acquire(l, "a").Token(); next <= lost {
				t.Errorf("after %v: the token after %d is %d", age, lost, next)
			}
			if age == 0 {
				d.save(l)
			}
		})
	}
}

// A replica in memory that has outlived the server neither blocks the restore nor keeps the lost writes.
func TestRestoreResetsReplicaInMemory(t *testing.T) {
	for name, opts := range map[string][]collections.Option{"observer": {collections.Observer()}, "non-voter": nil} {
		t.Run(name, func(t *testing.T) {
			runDisaster(t, func(d *disaster, program *mosaik.Network) {
				open := func(net *mosaik.Network, opts ...collections.Option) *collections.Map[int, int] {
					m, err := collections.NewMap[int, int](net, "m", opts...)
					d.ok(m, err)
					d.online(m.When().Online)
					return m
				}
				served, m := open(d.server), open(program, opts...)
				d.ok(m.Put(d.Context(), 1, 1))
				d.save(served)
				d.ok(m.Put(d.Context(), 2, 2))
				d.replaceServer(10 * time.Second)
				open(d.server)
				d.online(m.When().Online)
				if err := m.Strong(d.Context()); err != nil || !m.Has(1) || m.Has(2) {
					d.Errorf("%d entries, %v", m.Len(), err)
				}
				_, err := m.Put(d.Context(), 3, 3)
				d.fails("the first Put", err, collections.ErrWritesLost)
				d.ok(m.Put(d.Context(), 3, 3))
			})
		})
	}
}
