//go:build unix

package mosaik_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Some tests run nodes in child processes, for which the test binary executes itself. These environment variables
// configure the child.
const (
	childName   = "MOSAIK_TEST_CHILD_NETWORK" // if set, run a node of this network
	childListen = "MOSAIK_TEST_CHILD_LISTEN"  // optional listen address
	childSeed   = "MOSAIK_TEST_CHILD_SEED"    // optional seed of the identity
	childWindow = "MOSAIK_TEST_CHILD_WINDOW"  // optional DepartureWindow
)

func TestMain(m *testing.M) {
	if name, ok := os.LookupEnv(childName); ok {
		runChild(name)
		return
	}
	parallel.Tests(32)
	os.Exit(leak.Check(isolate.Run(m)))
}

// runChild runs a node until standard input is closed, and prints these lines:
//
//	opening <nanoseconds>
//	open <address>
//	discovered|departed <peer> <nanoseconds>
func runChild(name string) {
	printLine := func(format string, args ...any) { fmt.Printf(format+"\n", args...) }
	var opts []mosaik.Option
	if listen := os.Getenv(childListen); listen != "" {
		opts = append(opts, mosaik.WithListen(listen))
	}
	if seed := os.Getenv(childSeed); seed != "" {
		opts = append(opts, mosaik.WithSeed(seed))
	}
	if window, err := time.ParseDuration(os.Getenv(childWindow)); err == nil {
		opts = append(opts, mosaik.WithDiscovery(discovery.Config{DepartureWindow: window}))
	}
	printLine("opening %d", time.Now().UnixNano())
	net, err := mosaik.New(context.Background(), name, opts...)
	if err != nil {
		printLine("failed %v", err)
		os.Exit(1)
	}
	printLine("open %v", net.Addr())
	go func() {
		events := net.Discovery().Events(context.Background())
		for p := range net.Discovery().Catalog().Peers() {
			printLine("discovered %v %d", p.ID(), time.Now().UnixNano())
		}
		for e := range events {
			if e.Kind == discovery.Discovered || e.Kind == discovery.Departed {
				printLine("%v %v %d", e.Kind, e.Peer, time.Now().UnixNano())
			}
		}
	}()
	io.Copy(io.Discard, os.Stdin)
	net.Close()
}

// child is a node in a child process.
type child struct {
	t *testing.T
	*proctest.Process
}

// startChild starts a process. Its registry is in the given directory.
func startChild(t *testing.T, dir, network string, env ...string) *child {
	t.Helper()
	return &child{t, proctest.Start(t, proctest.Self(append([]string{"MOSAIK_REGISTRY=" + dir, childName + "=" + network}, env...)...))}
}

// stop makes the process close its node, and waits for it to exit.
func (c *child) stop() {
	c.CloseInput()
	_ = c.Wait()
}

// waitLine waits until the process has printed a line with the prefix, and returns the rest of the line.
func (c *child) waitLine(within time.Duration, prefix string) string {
	c.t.Helper()
	return c.Find(within, "^"+regexp.QuoteMeta(prefix)+" (.*)")[1]
}

func (c *child) addr() mosaik.PeerAddr {
	c.t.Helper()
	a, err := mosaik.ParsePeerAddr(c.waitLine(time.Minute, "open"))
	if err != nil {
		c.t.Fatal(err)
	}
	return a
}

// waitTime is like waitLine for a line that ends with a timestamp.
func (c *child) waitTime(within time.Duration, prefix string) time.Time {
	c.t.Helper()
	ns, err := strconv.ParseInt(c.waitLine(within, prefix), 10, 64)
	if err != nil {
		c.t.Fatal(err)
	}
	return time.Unix(0, ns)
}

// registryDir returns an empty directory for a registry that no other test uses.
func registryDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "registry")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

// medianAndMax sorts the durations and returns their median and maximum.
func medianAndMax(all []time.Duration) (middle, longest time.Duration) {
	slices.Sort(all)
	return all[len(all)/2], all[len(all)-1]
}

// Two processes with the same network name discover each other, whether they start one after the other or
// simultaneously. The long tier assumes an idle host and requires a median below 200 ms. In the other tiers, the
// fastest attempt must take less than 2 s.
func TestProcessesDiscoverEachOtherByName(t *testing.T) {
	quiet, rounds := tier.Current() == tier.Long, 5
	if quiet {
		rounds = 20
	}
	for name, together := range map[string]bool{"one after the other": false, "at the same time": true} {
		t.Run(name, func(t *testing.T) {
			dir := registryDir(t)
			var took []time.Duration
			for round := range rounds {
				network := fmt.Sprint("two processes ", round)
				a := startChild(t, dir, network)
				if !together {
					a.addr()
				}
				b := startChild(t, dir, network)
				seen := b.waitTime(time.Minute, "discovered "+a.addr().ID.String())
				if at := a.waitTime(time.Minute, "discovered "+b.addr().ID.String()); at.After(seen) {
					seen = at
				}
				start := b.waitTime(time.Minute, "opening")
				if at := a.waitTime(time.Minute, "opening"); at.After(start) {
					start = at
				}
				took = append(took, seen.Sub(start))
				a.stop()
				b.stop()
			}
			middle, longest := medianAndMax(took)
			t.Logf("both see each other after a median of %v, at most %v", middle, longest)
			if quiet && middle > 200*time.Millisecond {
				t.Errorf("a median of %v, want less than 200 ms", middle)
			}
			if fastest := slices.Min(took); fastest > 2*time.Second {
				t.Errorf("the fastest of %d took %v", rounds, fastest)
			}
		})
	}
}

// An identity cannot be opened twice in one process and network, unless the registry is disabled.
func TestIdentityInUseInProcess(t *testing.T) {
	t.Parallel()
	const network = "identity in use here"
	dir := registryDir(t)
	try := func(network, seed string, opts ...mosaik.Option) (*mosaik.Network, error) {
		return mosaik.New(t.Context(), network, append(opts, mosaik.WithSeed(seed), mosaik.WithListen("127.0.0.1:0"),
			mosaik.WithDiscovery(discovery.Config{RegistryDir: dir}))...)
	}
	first, err := try(network, "one")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	expectInUse := func(when string) {
		t.Helper()
		net, err := try(network, "one")
		if err == nil {
			net.Close()
		}
		if !errors.Is(err, mosaik.ErrIdentityInUse) || !strings.Contains(err.Error(), strconv.Itoa(os.Getpid())) {
			t.Errorf("%s: %v", when, err)
		}
	}
	expectInUse("a second node")
	for name, args := range map[string]struct {
		network, seed string
		opts          []mosaik.Option
	}{
		"another network":  {"another network", "one", nil},
		"another identity": {network, "two", nil},
		"no registry":      {network, "one", []mosaik.Option{mosaik.WithoutRegistry()}},
	} {
		net, err := try(args.network, args.seed, args.opts...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		net.Close()
	}
	expectInUse("after others came and went")
	first.Close()
	again, err := try(network, "one")
	if err != nil {
		t.Fatalf("after the first was closed: %v", err)
	}
	again.Close()
}

// An identity cannot be opened while another process on this host uses it.
func TestIdentityInUse(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("known on Linux only")
	}
	t.Parallel()
	const network = "identity in use"
	dir := registryDir(t)
	c := startChild(t, dir, network, childSeed+"=one")
	c.addr()
	waitFor(t, time.Minute, "it is in the registry", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
		return len(files) == 1
	})
	again := func(network string) error {
		net, err := mosaik.New(t.Context(), network, mosaik.WithSeed("one"), mosaik.WithListen("127.0.0.1:0"),
			mosaik.WithDiscovery(discovery.Config{RegistryDir: dir}))
		if err == nil {
			net.Close()
		}
		return err
	}
	if err := again(network); !errors.Is(err, mosaik.ErrIdentityInUse) || !strings.Contains(err.Error(), strconv.Itoa(c.Pid())) {
		t.Errorf("a second process: %v", err)
	}
	if err := again("another network"); err != nil {
		t.Errorf("on another network: %v", err)
	}
	c.Kill()
	if err := again(network); err != nil {
		t.Errorf("after the first was killed: %v", err)
	}
}

// If two processes open the same identity simultaneously, one fails and the other remains in the registry.
func TestIdentityOpenedConcurrently(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("known on Linux only")
	}
	t.Parallel()
	var pairs [8][2]*child
	var dirs [len(pairs)]string
	for i := range pairs {
		dirs[i] = registryDir(t)
		for j := range pairs[i] {
			pairs[i][j] = startChild(t, dirs[i], "opened twice", childSeed+"=one")
		}
	}
	// count returns how many processes of a pair have printed a line that starts with word.
	count := func(pair [2]*child, word string) (n int) {
		for _, c := range pair {
			if strings.Contains("\n"+c.Output(), "\n"+word+" ") {
				n++
			}
		}
		return n
	}
	for i, pair := range pairs {
		waitFor(t, time.Minute, "both have tried", func() bool { return count(pair, "open")+count(pair, "failed") == 2 })
		if n := count(pair, "open"); n != 1 {
			t.Errorf("pair %d: %d processes run the node, want 1", i, n)
		}
		if files, _ := filepath.Glob(filepath.Join(dirs[i], "*", "*")); len(files) != 1 {
			t.Errorf("pair %d: files %v, want one", i, files)
		}
	}
}

// A killed process on this host is detected immediately on either transport. On systems that do not report process
// exits, TCP detects it by a reset and QUIC by a timeout. If both transports are offered, TCP is used unless the host
// is very busy. The limits assume an idle host, so they are relaxed outside the long tier.
func TestKilledProcessIsDetected(t *testing.T) {
	t.Parallel()
	for name, listen := range map[string]string{"tcp": "/ip4/127.0.0.1/tcp/0", "quic": "/ip4/127.0.0.1/udp/0/quic-v1", "both": "127.0.0.1:0"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := registryDir(t)
			net := open(t, "killed process "+name, mosaik.WithListen(listen), mosaik.WithDiscovery(discovery.Config{RegistryDir: dir}))
			if addrs := net.Addr().Addrs; len(addrs) != 2 && name == "both" || len(addrs) != 1 && name != "both" {
				t.Fatalf("listens on %v", addrs)
			}
			departed := departures(t, net)
			c := startChild(t, dir, "killed process "+name, childListen+"="+listen)
			victim := c.addr().ID
			waitFor(t, time.Minute, "the child is seen", func() bool { _, ok := net.Discovery().Catalog().Get(victim); return ok })
			c.waitLine(time.Minute, "discovered "+net.ID().String())
			time.Sleep(3 * time.Second) // let connections settle and heartbeats run
			conns := net.Discovery().Status().Connections
			if len(conns) != 1 || conns[0].Peer != victim || name != "both" && conns[0].Transport != name {
				t.Fatalf("connections %+v", conns)
			}
			limit := 7 * time.Second
			if conns[0].Transport == "tcp" {
				limit = 2500 * time.Millisecond // a dial without a response takes 3 s
			}
			if runtime.GOOS == "linux" || runtime.GOOS == "darwin" {
				limit = time.Second
			}
			if tier.Current() != tier.Long {
				limit += 3 * time.Second
			}
			killed := time.Now()
			c.Kill()
			e := <-departed
			took := time.Since(killed)
			t.Logf("noticed over %s after %v", conns[0].Transport, took)
			if took > limit {
				t.Errorf("noticed after %v, want at most %v", took, limit)
			}
			if e.Peer != victim || e.Reason != discovery.Lost {
				t.Errorf("%v", e)
			}
			if n := net.Discovery().Catalog().Len(); n != 0 {
				t.Errorf("%d peers are left", n)
			}
		})
	}
}

// A process that is killed and restarted immediately is not reported as lost after it has rejoined.
func TestRestartedProcess(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	dir := registryDir(t)
	const network = "restarted process"
	net := open(t, network, mosaik.WithDiscovery(discovery.Config{RegistryDir: dir}))
	c := startChild(t, dir, network, childSeed+"=again")
	victim := c.addr().ID
	c.waitLine(time.Minute, "discovered "+net.ID().String())
	waitFor(t, time.Minute, "the child is seen", func() bool { _, ok := net.Discovery().Catalog().Get(victim); return ok })
	time.Sleep(time.Second) // let connections settle

	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	events := net.Discovery().Events(ctx)
	killed := time.Now()
	c.Kill()
	startChild(t, dir, network, childSeed+"=again").addr()
	back := false
	for e := range events {
		switch {
		case e.Kind == discovery.Departed && back:
			t.Errorf("%v, %v after the kill", e, time.Since(killed))
		case (e.Kind == discovery.Updated || e.Kind == discovery.Discovered) && e.Entry.StartedAt().After(killed) && !back:
			back = true
			time.AfterFunc(4*time.Second, cancel) // a false departure would be reported by then
		}
	}
	if !back {
		t.Error("the new incarnation was not seen")
	}
}

// A stopped process is reported as lost within 7 s, or later on a busy host, and is discovered again when it continues.
func TestStoppedProcess(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	dir := registryDir(t)
	net := open(t, "stopped process", mosaik.WithDiscovery(discovery.Config{RegistryDir: dir}))
	departed := departures(t, net)
	c := startChild(t, dir, "stopped process")
	victim := c.addr().ID
	listed := func() bool { _, ok := net.Discovery().Catalog().Get(victim); return ok }
	waitFor(t, time.Minute, "the child is seen", listed)
	time.Sleep(3 * time.Second)
	stopped := time.Now()
	c.Signal(syscall.SIGSTOP)
	defer c.Signal(syscall.SIGCONT)
	e := <-departed
	if took := time.Since(stopped); took > 20*time.Second || e.Reason != discovery.Lost {
		t.Errorf("%v after %v", e, took)
	}
	c.Signal(syscall.SIGCONT)
	waitFor(t, 2*time.Minute, "it is found again", listed)
}

// Close announces the departure to peers immediately and removes the node from the registry.
//
// defects: 67
func TestClosingProcessAnnouncesDeparture(t *testing.T) {
	t.Parallel()
	dir := registryDir(t)
	net := open(t, "closing process", mosaik.WithDiscovery(discovery.Config{RegistryDir: dir}))
	departed := departures(t, net)
	c := startChild(t, dir, "closing process", childWindow+"=10s") // a busy host can miss the default window
	c.waitLine(time.Minute, "discovered "+net.ID().String())
	waitFor(t, time.Minute, "the child is seen", func() bool { return net.Discovery().Catalog().Len() == 1 })
	c.stop()
	select {
	case e := <-departed:
		if e.Reason != discovery.Left {
			t.Errorf("%v", e)
		}
	case <-time.After(time.Minute):
		t.Error("no departure was reported")
	}
	net.Close()
	left := 0
	filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			left++
		}
		return err
	})
	if left != 0 {
		t.Errorf("%d files are left in the registry", left)
	}
}

// A login session has a runtime directory, but a system service often does not. They still discover each other.
func TestProcessesInDifferentEnvironments(t *testing.T) {
	t.Parallel()
	tmp, runtime := t.TempDir(), t.TempDir()
	const network = "different environments"
	session := startChild(t, "", network, "TMPDIR="+tmp, "XDG_RUNTIME_DIR="+runtime)
	service := startChild(t, "", network, "TMPDIR="+tmp, "XDG_RUNTIME_DIR=")
	session.waitLine(time.Minute, "discovered "+service.addr().ID.String())
	service.waitLine(time.Minute, "discovered "+session.addr().ID.String())
}

// departures returns a channel that receives a node's Departed events.
func departures(t *testing.T, net *mosaik.Network) <-chan discovery.Event {
	ctx, cancel := context.WithCancel(context.Background())
	events := net.Discovery().Events(ctx)
	out := make(chan discovery.Event, 100)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for e := range events {
			if e.Kind == discovery.Departed {
				out <- e
			}
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
	return out
}
