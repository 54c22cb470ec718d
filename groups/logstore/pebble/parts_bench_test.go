package pebble_test

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/benchload"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/testnet"
)

// The sizes in the benchmarks of parts, in bytes.
const (
	benchCommandSize = 256 << 10
	benchPartSize    = 4 << 20
)

// procValue returns a number from a file in /proc/self. It skips the benchmark on systems that lack the file.
func procValue(b *testing.B, file, name string) float64 {
	text, err := os.ReadFile("/proc/self/" + file)
	if err != nil {
		b.Skip(err)
	}
	_, rest, _ := strings.Cut("\n"+string(text), "\n"+name+":")
	v, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	if err != nil {
		b.Fatal(err)
	}
	return v
}

// dirSize returns the total size of the files below dir. It skips files that disappear.
func dirSize(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil {
			if info, err := d.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}

// BenchmarkParts appends random commands of 256 KiB to an archive on one durable member, whose store also has a quiet
// group, and restarts the member. It reports the bytes written to the disk per byte appended, the peak disk use beyond
// the retained parts, the peak memory of the process, and the time and the bytes read for the restart. Finally, a second
// member joins while commands are appended at half the rate. Run one size at a time, with at least 4,096 iterations per
// GiB retained:
//
//	go test -run '^$' -bench 'Parts/10GiB' -benchtime 50000x
func BenchmarkParts(b *testing.B) {
	for _, c := range []struct {
		name     string
		retained int64
	}{{"256MiB", 256 << 20}, {"10GiB", 10 << 30}} {
		b.Run(c.name, func(b *testing.B) { benchmarkParts(b, c.retained) })
	}
}

func benchmarkParts(b *testing.B, retained int64) {
	ctx, dir := context.Background(), b.TempDir()
	net, key := testnet.Loopback(b, 1), groups.RandomKey()
	var store logstore.Store
	join := func(i int, store logstore.Store, opt groups.Option) *archiveGroup {
		return joinArchive(b, net.Node(i), key, archives(benchPartSize, int(retained/benchPartSize)),
			fastBootstrap, opt, groups.WithStorage(store), groups.WithRetention(groups.Retention{MaxBytes: 64 << 20}))
	}
	start := func() *archiveGroup {
		store = open(b, dir)
		g := join(0, store, groups.BootstrapAlone())
		if _, err := g.Query(ctx, struct{}{}, groups.Strong); err != nil {
			b.Fatal(err)
		}
		return g
	}
	g := start()
	defer func() {
		net.Kill(0)
		store.Close()
	}()

	quiet, err := groups.Join(net.Node(0), key, newJournal, fastBootstrap, groups.BootstrapAlone(), groups.WithStorage(store))
	if err != nil {
		b.Fatal(err)
	}
	written := procValue(b, "io", "write_bytes")
	done, peak := make(chan struct{}), make(chan int64)
	go func() {
		for most := int64(0); ; {
			select {
			case <-time.After(200 * time.Millisecond):
				most = max(most, dirSize(dir))
				if _, err := quiet.Execute(ctx, "line"); err != nil {
					b.Error(err)
				}
			case <-done:
				peak <- most
				return
			}
		}
	}()
	noise := make([]byte, 2*benchCommandSize)
	rand.NewChaCha8([32]byte{}).Read(noise)
	b.SetBytes(benchCommandSize)
	write := func() error {
		_, err := g.Execute(ctx, noise[rand.N(benchCommandSize):][:benchCommandSize])
		return err
	}
	benchload.Run(b, 4, 1, write)
	b.StopTimer()
	close(done)
	appended := int64(b.N) * benchCommandSize
	b.ReportMetric((procValue(b, "io", "write_bytes")-written)/float64(appended), "written/B")
	b.ReportMetric(float64(<-peak-min(retained, appended))/(1<<20), "extra-disk-MiB")

	net.Kill(0)
	store.Close()
	read, began := procValue(b, "io", "rchar"), time.Now()
	net.Restart(0)
	g = start()
	b.ReportMetric(time.Since(began).Seconds(), "restart-s")
	b.ReportMetric((procValue(b, "io", "rchar")-read)/(1<<20), "restart-read-MiB")
	b.ReportMetric(procValue(b, "status", "VmHWM")/(1<<10), "peak-RSS-MiB")

	second := open(b, b.TempDir())
	defer second.Close()
	net.Add()
	defer net.Kill(1)
	net.DiscoverAll(ctx)
	late, began := join(1, second, groups.WithPreference(groups.Observer)), time.Now()
	pace := time.NewTicker(2 * b.Elapsed() / time.Duration(b.N))
	defer pace.Stop()
	var writers sync.WaitGroup
	var commands atomic.Int64
	for range 4 {
		writers.Go(func() {
			for ; !late.Status().Online; <-pace.C {
				if err := write(); err != nil {
					b.Error(err)
					return
				}
				commands.Add(1)
			}
		})
	}
	writers.Wait()
	b.ReportMetric(time.Since(began).Seconds(), "join-s")
	b.ReportMetric(float64(commands.Load())*benchCommandSize/1e6/time.Since(began).Seconds(), "join-append-MB/s")
}
