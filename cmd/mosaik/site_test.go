package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/monitor"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// site is a simulated network of separate hosts, in which commands can run. Node 0 is the seed.
type site struct {
	*testing.T
	sim      *testnet.Sim
	disk     bool // new hosts have a store
	watcher  *monitor.Watcher
	seen     []status.Code
	printed  []string // the commands in the reports at the end of the last await
	commands [][]string
	in       io.Reader // standard input of the commands; nil selects that of the process
}

func newSite(t *testing.T, disk bool) *site {
	return &site{T: t, sim: testnet.Simulated(t, 1), disk: disk}
}

func (s *site) check(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// prepare returns a function that runs a command line, followed by further arguments. NETWORK stands for the network's name.
func (s *site) prepare(ctx context.Context, out io.Writer, line string, more ...string) func() error {
	args := append(strings.Fields(line), more...)
	if i := slices.Index(args, "NETWORK"); i >= 0 {
		args[i] = s.sim.Name()
	}
	s.commands = append(s.commands, args)
	seed := s.sim.Node(0)
	ctx = netflags.WithOptions(ctx, mosaik.WithReach(mosaik.Host), mosaik.WithoutRegistry(), mosaik.WithBootstrap(seed.Addr()),
		func(c *node.Config) error {
			c.NewHost = node.Of(seed).NewHost
			return nil
		})
	root := rootCommand()
	root.SetArgs(args)
	root.SetIn(s.in)
	root.SetOut(out)
	root.SetErr(out)
	return func() error { return root.ExecuteContext(ctx) }
}

// run runs a command that must succeed and print want.
func (s *site) run(want, line string, more ...string) {
	s.Helper()
	var out strings.Builder
	if err := s.prepare(s.Context(), &out, line, more...)(); err != nil || !strings.Contains(out.String(), want) {
		s.Fatalf("%s: got %v and the following output, want %q\n%.2000s", line, err, want, &out)
	}
}

// fail runs a command whose error must contain want.
func (s *site) fail(want, line string) {
	s.Helper()
	if err := s.prepare(s.Context(), io.Discard, line)(); err == nil || !strings.Contains(err.Error(), want) {
		s.Fatalf("%s: got the error %v, want %q", line, err, want)
	}
}

// daemon starts "mosaik node", with the data directory dir if the site is on disk.
func (s *site) daemon(dir string, flags ...string) (stop func()) {
	if s.disk {
		flags = append(flags, "--data", dir)
	} else {
		flags = append(flags, "--in-memory")
	}
	ctx, cancel := context.WithCancel(s.Context())
	run := s.prepare(ctx, io.Discard, "node NETWORK --log error", flags...)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := run(); err != nil {
			s.Error(err)
		}
	})
	s.Cleanup(wg.Wait)
	return func() {
		cancel()
		wg.Wait()
	}
}

// statuses returns the statuses of all reachable nodes as JSON.
func (s *site) statuses() string {
	var all []status.Node
	seed := s.sim.Node(0)
	for p := range seed.Discovery().Catalog().Peers() {
		if st, err := seed.StatusOf(s.Context(), p.ID()); err == nil {
			all = append(all, st)
		}
	}
	text, err := json.Marshal(all)
	s.check(nil, err)
	return string(text)
}

// watch makes the site also report the problems of the dashboard.
func (s *site) watch() {
	s.watcher = monitor.Start(s.sim.Node(0))
	s.Cleanup(s.watcher.Close)
}

// report returns the statuses and the problems of the dashboard as a sequence of JSON values.
func (s *site) report() string {
	var state struct{ Problems json.RawMessage }
	if s.watcher != nil {
		if text, _ := s.watcher.State(true); text != nil {
			s.check(nil, json.Unmarshal(text, &state))
		}
	}
	return s.statuses() + string(state.Problems)
}

func (s *site) reports(code status.Code) bool {
	return strings.Contains(s.report(), `"`+string(code)+`"`)
}

// until waits for less than the five minutes after which lost peers expire.
func (s *site) until(what string, cond func() bool) {
	s.Helper()
	for start := time.Now(); !cond(); time.Sleep(time.Second) {
		if time.Since(start) > 2*time.Minute {
			s.Fatalf("timed out waiting for %s: %s", what, s.statuses())
		}
	}
}

// await waits for a code, and checks all commands in the report that has it.
func (s *site) await(code status.Code) {
	s.Helper()
	s.until(string(code), func() bool { return s.reports(code) })
	s.seen, s.printed = append(s.seen, code), nil
	for in := json.NewDecoder(strings.NewReader(s.report())); ; {
		token, err := in.Token()
		if err == io.EOF {
			return
		}
		s.check(nil, err)
		if text, ok := token.(string); ok {
			checkText(s.T, string(code), text)
			s.printed = append(s.printed, printedCommands(text)...)
		}
	}
}

// follow runs the first printed command that starts with prefix, followed by further arguments. The command must print want.
func (s *site) follow(want, prefix string, more ...string) {
	s.Helper()
	i := slices.IndexFunc(s.printed, func(line string) bool { return strings.HasPrefix(line, prefix+" ") })
	if i < 0 {
		s.Fatalf("no command starts with %q: %q", prefix, s.printed)
	}
	args, err := shellSplit(s.printed[i])
	s.check(nil, err)
	s.run(want, "", append(args, more...)...)
}

func (s *site) awaitEnd(code status.Code) {
	s.Helper()
	s.until("the end of "+string(code), func() bool { return !s.reports(code) })
}

// siteHost runs one program, which keeps its identity across restarts.
type siteHost struct {
	s     *site
	dir   string // of the store
	disk  bool
	index int
	net   *mosaik.Network // nil while the program is down
	store io.Closer
	group *groups.Group[int64, struct{}, int64]
}

// host starts a program on a new host.
func (s *site) host(opts ...mosaik.Option) *siteHost {
	h := &siteHost{s: s, dir: filepath.Join(s.TempDir(), "store"), disk: s.disk}
	s.Cleanup(func() { kill(h) })
	return h.start(opts...)
}

func (h *siteHost) start(opts ...mosaik.Option) *siteHost {
	if h.disk {
		store, err := pebble.Open(h.dir)
		h.s.check(nil, err)
		h.store, opts = store, append(opts, mosaik.WithStorage(store))
	}
	h.index = h.s.sim.Len()
	h.net = h.s.sim.Add(append(opts, mosaik.WithSeed(h.dir))...)
	h.s.sim.DiscoverAll(h.s.Context())
	return h
}

func kill(hosts ...*siteHost) {
	for _, h := range hosts {
		if h.net == nil {
			continue
		}
		h.s.sim.Kill(h.index)
		h.net = nil
		if h.disk {
			h.s.check(nil, h.store.Close())
		}
	}
}

// login makes commands find this host's node in the registry.
func (h *siteHost) login() {
	r, err := local.Open(local.Dirs()[0], node.Of(h.net).Network, h.net.ID())
	h.s.check(nil, err)
	h.s.check(nil, r.Publish(h.net.Addr(), 1))
	h.s.Cleanup(func() { r.Withdraw() })
}

// join joins the group "stock".
func (h *siteHost) join(opts ...groups.Option) *siteHost {
	var err error
	h.group, err = groups.Join(h.net, groups.KeyFrom("stock"), func() *snapshotCounter { return new(snapshotCounter) },
		append(opts, groups.WithName("stock"))...)
	h.s.check(nil, err)
	return h
}

// voters starts n voters, whose counter is 1.
func (s *site) voters(n int, opts ...groups.Option) (hosts []*siteHost) {
	for range n {
		hosts = append(hosts, s.host().join(append(opts, groups.ExpectMembers(n))...))
	}
	s.until("the votes", func() bool { return hosts[0].group.Status().Voters == n })
	s.increment(1, hosts...)
	return hosts
}

// increment waits until the hosts are online in one history, adds 1 to the counter, and checks it on each host.
func (s *site) increment(want int64, hosts ...*siteHost) {
	s.Helper()
	s.until(fmt.Sprint("one history before increment ", want), func() bool {
		return !slices.ContainsFunc(hosts, func(h *siteHost) bool {
			st := h.group.Status()
			return !st.Online || st.History != hosts[0].group.Status().History
		})
	})
	s.check(hosts[0].group.Execute(s.Context(), 1))
	for _, h := range hosts {
		if got, err := h.group.Query(s.Context(), struct{}{}, groups.Strong); err != nil || got.Value != want {
			s.Fatalf("the counter is %d, want %d: %v", got.Value, want, err)
		}
	}
}
