package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
)

// With -retained, three replicas run as separate processes, and this process is their client. It appends batches of
// 1 KiB items until the log trims, and then measures memory, disk use, bytes written, a concurrent replay, a restart and
// the replacement of a replica. It needs about four times the retained size on disk.

var (
	retained   = flag.Int64("retained", 0, "measure a log that retains this many `MiB`, instead of comparing systems")
	replicaDir = flag.String("replica", "", "internal: run a replica in this directory")
)

const (
	mebibyte = 1 << 20
	// readyFile is the file that a replica creates in its directory when it is online, has caught up and votes.
	readyFile = "ready"
)

var largeWorkload = workload{1024, 256, 4}

// runReplica is the program of a replica's process.
func runReplica(ctx context.Context) error {
	var c harness.Cleanup
	defer c.Run()
	r, err := openReplica(ctx, *replicaDir, *retained*mebibyte, &c)
	if err != nil {
		return err
	}
	err = server.Poll(ctx, func() error {
		g := r.Status().Group
		for _, m := range g.Members {
			if m.Peer == g.Self && m.Voter {
				return r.Strong(ctx)
			}
		}
		return errors.New("not a voter")
	})
	if err == nil {
		err = os.WriteFile(filepath.Join(*replicaDir, readyFile), nil, 0o600)
	}
	if err == nil {
		_ = r.When().Failed(ctx) // returns an error on SIGINT
		err = r.Status().Group.Failed
	}
	return err
}

// largeCluster is the replicas' processes and a client.
type largeCluster struct {
	dir       string
	processes [replicas]*exec.Cmd
	dirs      [replicas]string
	log       *collections.LogClient[[]byte]
}

// start starts replica i in the subdirectory name.
func (c *largeCluster) start(i int, name string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c.dirs[i] = filepath.Join(c.dir, name)
	_ = os.Remove(filepath.Join(c.dirs[i], readyFile)) // missing at the first start
	cmd := exec.Command(self, "-replica", c.dirs[i], "-retained", fmt.Sprint(*retained))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err = cmd.Start(); err == nil {
		c.processes[i] = cmd
	}
	return err
}

func (c *largeCluster) kill(i int) {
	if p := c.processes[i]; p != nil {
		_ = p.Process.Kill() // fails only if it has exited
		_ = p.Wait()         // reports the signal
	}
}

func (c *largeCluster) ready(i int) error {
	_, err := os.Stat(filepath.Join(c.dirs[i], readyFile))
	return err
}

// procField returns a number from a file below /proc for each replica.
func (c *largeCluster) procField(file, name string) (values []float64) {
	for _, p := range c.processes {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.Process.Pid, file))
		_, rest, _ := strings.Cut(string(text), "\n"+name+":")
		var v float64
		_, _ = fmt.Sscan(rest, &v) // zero if the process has exited
		values = append(values, v)
	}
	return values
}

// diskUse returns the allocated bytes of the largest replica.
func (c *largeCluster) diskUse() (largest int64) {
	for _, dir := range c.dirs {
		var total int64
		_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil { // files come and go
				total += info.Sys().(*syscall.Stat_t).Blocks * 512
			}
			return nil
		})
		largest = max(largest, total)
	}
	return largest
}

// appendWhile appends while more returns true, and returns the bytes per second. more receives the appended bytes.
func (c *largeCluster) appendWhile(ctx context.Context, more func(bytes int64) bool) (bytes int64, rate float64, err error) {
	start, size := time.Now(), int64(largeWorkload.size)
	n, err := largeWorkload.run(ctx, appendTo(c.log), func(items int64) bool { return more(items * size) })
	return n * size, float64(n*size) / time.Since(start).Seconds(), err
}

func measureLarge(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "bench-log-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c := &largeCluster{dir: dir}
	for i := range replicas {
		defer c.kill(i)
		if err := c.start(i, fmt.Sprint(i)); err != nil {
			return err
		}
	}
	net, err := mosaik.New(ctx, dir, mosaik.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	defer net.Close()
	if c.log, err = collections.NewLogClient[[]byte](net, "bench"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout+time.Duration(*retained)*time.Second/4)
	defer cancel()
	if err := server.Poll(ctx, func() error { return errors.Join(c.ready(0), c.ready(1), c.ready(2)) }); err != nil {
		return err
	}
	fmt.Printf("%s; load average %s at the start; %d MiB retained.\n", report.Host(), report.Load(), *retained)
	peak, err := c.measureAppends(ctx)
	if err == nil {
		err = c.measureReplay(ctx)
	}
	if err == nil {
		err = c.measureRecovery(ctx, peak)
	}
	return err
}

// measureAppends fills the log, appends another GiB, and returns the rate of those appends in bytes per second.
func (c *largeCluster) measureAppends(ctx context.Context) (float64, error) {
	if _, _, err := c.appendWhile(ctx, func(bytes int64) bool { return bytes < *retained*mebibyte }); err != nil {
		return 0, err
	}
	var disk int64
	var sampler sync.WaitGroup
	sampling, stop := context.WithCancel(ctx)
	sampler.Go(func() {
		for ; sampling.Err() == nil; time.Sleep(time.Second) {
			disk = max(disk, c.diskUse())
		}
	})
	written := c.procField("io", "write_bytes")
	appended, rate, err := c.appendWhile(ctx, func(bytes int64) bool { return bytes < 1<<30 })
	for i, total := range c.procField("io", "write_bytes") {
		written[i] = total - written[i]
	}
	stop()
	sampler.Wait()
	fmt.Printf("appends: %.0f MiB/s\nbytes written per byte appended, highest replica: %.2f\ndisk use beyond the limit, peak: %d MiB\nresident memory, peak: %.0f MiB\n",
		rate/mebibyte, slices.Max(written)/float64(appended), disk/mebibyte-*retained, slices.Max(c.procField("status", "VmHWM"))/1024)
	return rate, err
}

// measureReplay alternates between appends alone and appends beside a reader that replays from the start.
func (c *largeCluster) measureReplay(ctx context.Context) error {
	var ratios []float64
	var read atomic.Int64
	for range *rounds {
		var rates [2]float64
		for i := range rates {
			phase, cancel := context.WithTimeout(ctx, *duration)
			var reader sync.WaitGroup
			reader.Go(func() {
				for i == 1 && phase.Err() == nil {
					for item := range c.log.Read(phase, collections.Oldest(), collections.Next()) { // continues after ErrTrimmed
						read.Add(int64(len(item.Value)))
					}
				}
			})
			var err error
			_, rates[i], err = c.appendWhile(ctx, func(int64) bool { return phase.Err() == nil })
			cancel()
			reader.Wait()
			if err != nil {
				return err
			}
		}
		ratios = append(ratios, rates[1]/rates[0])
	}
	fmt.Printf("appends beside a replay of %.0f MiB/s: %.0f%% of their rate\n",
		float64(read.Load())/mebibyte/duration.Seconds()/float64(*rounds), 100*report.Median(ratios))
	return nil
}

// measureRecovery restarts a replica after SIGKILL, and then replaces it while appends continue at half the peak rate.
func (c *largeCluster) measureRecovery(ctx context.Context, peak float64) error {
	c.kill(0)
	start := time.Now()
	if err := errors.Join(c.start(0, "0"), server.Poll(ctx, func() error { return c.ready(0) })); err != nil {
		return err
	}
	fmt.Printf("restart after SIGKILL, until a linearizable read: %.1f s\n", time.Since(start).Seconds())

	c.kill(0)
	if err := errors.Join(os.RemoveAll(c.dirs[0]), c.start(0, "new")); err != nil {
		return err
	}
	start = time.Now()
	_, rate, err := c.appendWhile(ctx, func(bytes int64) bool {
		time.Sleep(time.Duration(float64(bytes)/(peak/2)*float64(time.Second)) - time.Since(start))
		return c.ready(0) != nil
	})
	fmt.Printf("a new replica votes after %.0f s, beside appends at %.0f%% of their peak rate\nresident memory, peak: %.0f MiB\n",
		time.Since(start).Seconds(), 100*rate/peak, slices.Max(c.procField("status", "VmHWM"))/1024)
	return err
}
