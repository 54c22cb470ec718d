package alerts

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// fault is an injectable failure and the alerts that it causes. Each alert is followed by the object that it concerns.
type fault struct {
	alerts []string
	inject func()
}

// latencyAlerts are the alerts that a busy host can cause without a fault, through slow calls, timeouts and full buffers.
// TestRulesOverTime checks that their rules stay silent under normal load and after a brief delay.
var latencyAlerts = []string{
	"MosaikCommandsFail", "MosaikCommandsSlow", "MosaikDiskSlow", "MosaikDiskStalled", "MosaikFunctionFails",
	"MosaikFunctionUnanswered", "MosaikLogDropped", "MosaikMachineSlow", "MosaikStreamDrops",
}

// unexpected returns the alerts in got that are not in want. It omits latencyAlerts, except in the long tier, which runs
// on an idle host.
func unexpected(got, want []string) []string {
	return slices.DeleteFunc(slices.Clone(got), func(a string) bool {
		return slices.Contains(want, a) || tier.Current() != tier.Long && slices.Contains(latencyAlerts, strings.Fields(a)[0])
	})
}

// No alert fires in a healthy network. After a fault is injected for every alert, exactly the expected alerts fire, and
// every panel of the dashboard has data. Only the long tier rejects additional latencyAlerts.
func TestAlertsFireOnFaults(t *testing.T) {
	tier.Tool(t, "prometheus")
	w, start := newTestEnv(t), time.Now()
	var faults []fault
	for _, prepare := range []func(*testEnv) []fault{hostFaults, httpFaults, zoneFaults, stateMachineFaults, memberFaults, credentialFaults, diskFaults, memoryFaults, damageFaults, conflictFaults, mergeFaults, timeFaults, backupFaults, callAndStreamFaults, jobFaults, backlogFaults, scheduleFaults, consumerFaults, quotaFaults, logFaults, addressFaults, relayFaults, restartFaults} {
		faults = append(faults, prepare(w)...)
	}
	s := startPrometheus(t, w.targets)
	w.prometheus = s

	t.Logf("%d nodes run after %v", len(w.targets), time.Since(start).Round(time.Second))
	s.waitFor("all nodes are scraped three times, and no alert is pending for three seconds", func() string {
		up, err := s.query("up == 1 and sum_over_time(up[5m]) >= 3") // A rate needs several samples.
		if err != nil || len(up) != len(w.targets) {
			return fmt.Sprintf("%d of %d nodes are up, %v", len(up), len(w.targets), err)
		}
		for range 3 {
			if early := unexpected(s.alerts("pending", "firing"), nil); len(early) > 0 {
				return "alerts in a healthy network: " + strings.Join(early, ", ")
			}
			time.Sleep(time.Second)
		}
		return ""
	})

	t.Log("the network is healthy after", time.Since(start).Round(time.Second))
	var want, tested []string
	for _, f := range faults {
		f.inject()
		for _, a := range f.alerts {
			want = append(want, a)
			tested = append(tested, strings.Fields(a)[0])
		}
	}
	slices.Sort(want)
	s.waitFor("exactly the alerts that the faults cause", func() string {
		got := s.alerts("firing")
		missing := slices.DeleteFunc(slices.Clone(want), func(a string) bool { return slices.Contains(got, a) })
		extra := unexpected(got, want)
		if len(missing) == 0 && len(extra) == 0 {
			return ""
		}
		return fmt.Sprintf("missing: %q, unexpected: %q", missing, extra)
	})
	t.Log("all alerts fire after", time.Since(start).Round(time.Second))
	checkDashboard(t, s)
	for _, a := range readRules(t).alerts() {
		if !slices.Contains(tested, a.Alert) {
			t.Errorf("no fault causes %s here", a.Alert)
		}
	}
}

// hostFaults powers off two of three hosts, and the only host of another network.
func hostFaults(w *testEnv) []fault {
	s := w.service("hosts", 3)
	s.group("lost", make([]replica, 3))
	single := w.service("single", 1)
	return []fault{{
		alerts: []string{"MosaikNodeDown hosts1", "MosaikNodeDown hosts2", "MosaikGroupOffline lost"},
		inject: func() { s.kill(1); s.kill(2) },
	}, {
		alerts: []string{"MosaikNodeDown single0", "MosaikAllNodesDown"},
		inject: func() { single.kill(0) },
	}}
}

// memoryFaults fills the memory of one node, and most of the memory of another.
func memoryFaults(w *testEnv) []fault {
	var full, tight memorytest.Heap
	w.service("memory", 1, full.Option).add(tight.Option)
	return []fault{{
		alerts: []string{"MosaikMemoryFull memory0", "MosaikMemoryAlmostFull memory1"},
		inject: func() { full.SetMiB(200); tight.SetMiB(180) },
	}}
}

// zoneFaults adds a third member to a group in one zone. The new member is in another zone, so the first zone has two of
// three votes.
func zoneFaults(w *testEnv) []fault {
	s := w.service("zones", 2, mosaik.WithZone("a"))
	other := s.add(mosaik.WithZone("b"))
	s.DiscoverAll(w.ctx)
	for i := range 2 {
		join[add](w, s.Node(i), "uneven", new(replica), groups.ExpectMembers(2))
	}
	return []fault{{
		alerts: []string{"MosaikZoneHoldsQuorum uneven"},
		inject: func() { join[add](w, other, "uneven", new(replica), groups.ExpectMembers(2)) },
	}}
}

// stateMachineFaults makes state machines hang, lag, panic and diverge.
func stateMachineFaults(w *testEnv) []fault {
	s := w.service("machines", 4)
	hang, lag, slow, panics, state := make([]replica, 3), make([]replica, 3), make([]replica, 3), make([]replica, 3), make([]replica, 4)
	s.group("hang", hang)
	lags := s.group("lag", lag)
	s.group("slow", slow)
	s.group("panic", panics)
	s.group("state", state[:3])
	done := make(chan struct{})
	w.Cleanup(func() { close(done) })
	set := func(r *replica, f func()) { r.apply.Store(&f) }
	return []fault{{
		alerts: []string{"MosaikMachineSlow hang"},
		inject: func() { set(&hang[2], func() { <-done }) },
	}, {
		alerts: []string{"MosaikMemberLags lag"},
		inject: func() {
			late := 2
			if lags[late].IsLeader() { // A slow leader would throttle the commands instead of lagging.
				late = 1
			}
			set(&lag[late], func() {
				select {
				case <-time.After(time.Second):
				case <-done:
				}
			})
			w.load.Go(func() {
				for range 1500 {
					lags[0].Execute(w.ctx, add{1})
				}
			})
		},
	}, {
		alerts: []string{"MosaikCommandsSlow slow"},
		inject: func() {
			for i := range slow {
				set(&slow[i], func() { time.Sleep(1500 * time.Millisecond) })
			}
		},
	}, {
		alerts: []string{"MosaikGroupFailed panic", "MosaikGroupAtRisk panic"},
		inject: func() { set(&panics[2], func() { panic(errBroken) }) },
	}, {
		alerts: []string{"MosaikStateDiverged state", "MosaikMemberStuck state", "MosaikCommandsFail state"},
		inject: func() {
			state[1].diverge.Store(true)
			fail := func() error { return errBroken }
			state[3].restore.Store(&fail)
			late := join[add](w, s.Node(3), "state", &state[3])
			for range 4 {
				w.repeat(0, func(ctx context.Context) { late.Execute(ctx, add{1}) })
			}
		},
	}}
}

// memberFaults gives members another program, or an expired ticket.
func memberFaults(w *testEnv) []fault {
	s := w.service("members", 3)
	types, upgrade := s.group("types", make([]replica, 3)), s.group("upgrade", make([]replica, 3))
	issuer := tickettest.New("alarms")
	issuer.Give(w, time.Hour, s.Nodes()...)
	s.group("ticket", make([]replica, 3), groups.RequireTicket(issuer))
	return []fault{{
		alerts: []string{"MosaikMemberOffline types", "MosaikGroupAtRisk types"},
		inject: func() {
			types[2].Close()
			join[addText](w, s.Node(2), "types", new(replica))
		},
	}, {
		alerts: []string{"MosaikUpgradeUnfinished upgrade"},
		inject: func() {
			upgrade[2].Close()
			join[addNote](w, s.Node(2), "upgrade", new(replica))
		},
	}, {
		alerts: []string{"MosaikTicketRefused ticket", "MosaikGroupAtRisk ticket"},
		inject: func() {
			if err := s.Node(2).Discovery().RemoveTicketsOf(issuer.Class()); err != nil {
				w.Fatal(err)
			}
			issuer.Give(w, -time.Minute, s.Node(2))
		},
	}}
}

// credentialFaults gives a node a ticket that is near the end of its lifetime.
func credentialFaults(w *testEnv) []fault {
	check := func(err error) {
		if err != nil {
			w.Fatal(err)
		}
	}
	path := filepath.Join(w.TempDir(), "node.jwt")
	node := w.service("credentials", 1, mosaik.WithTicketFile(path)).Node(0)
	key, err := jwt.GenerateKey("EdDSA")
	check(err)
	signer, err := jwt.NewIssuer(key)
	check(err)
	ticket, err := signer.Issue(node.ID(), 30*time.Hour, jwt.IssuedAt(time.Now().Add(-29*time.Hour)))
	check(err)
	return []fault{{[]string{"MosaikCredentialExpires credentials0"}, func() { check(os.WriteFile(path, ticket.Data, 0o600)) }}}
}

// diskFaults fails one of five disks and stalls another. It fills one disk and nearly fills another, and slows down the
// only disk of a second service.
func diskFaults(w *testEnv) []fault {
	all := []*disk{w.newDisk(), w.newDisk(), w.newDisk(), w.newDisk(), w.newDisk()}
	slow, full := w.newDisk(), w.newDisk()
	w.service("spare", 0).addOn(full)
	s := w.service("stores", 0)
	for _, d := range all {
		s.addOn(d)
	}
	s.DiscoverAll(w.ctx)
	s.group("stores", make([]replica, len(all)))
	alone := w.service("alone", 0)
	alone.addOn(slow)
	alone.group("slow disk", make([]replica, 1), groups.ExpectMembers(1))
	hung := make(chan struct{})
	w.Cleanup(func() { close(hung) })
	return []fault{{
		alerts: []string{"MosaikStoreFailed stores1", "MosaikDiskStalled stores2", "MosaikGroupAtRisk stores"},
		inject: func() {
			all[1].set(func(d *disk) { d.broken = true })
			all[2].set(func(d *disk) { d.hung = hung })
		},
	}, {
		alerts: []string{"MosaikDiskSlow alone0", "MosaikCommandsSlow slow disk"},
		inject: func() { slow.set(func(d *disk) { d.slow = 700 * time.Millisecond }) },
	}, {
		alerts: []string{"MosaikDiskFull spare0", "MosaikDiskAlmostFull stores3"},
		inject: func() {
			full.set(func(d *disk) { d.used = diskSize })
			all[3].set(func(d *disk) { d.used = diskSize * 0.95 })
		},
	}}
}

// damageFaults deletes the only copies of the parts of a log.
func damageFaults(w *testEnv) []fault {
	d := w.newDisk()
	l, err := collections.NewLog[string](w.service("damage", 0).addOn(d), "files", collections.ExpectMembers(1), collections.KeepBytes(100_000))
	if err != nil {
		w.Fatal(err)
	}
	for range 30 {
		if _, err := l.Append(w.ctx, strings.Repeat("x", 1000)); err != nil {
			w.Fatal(err)
		}
	}
	return []fault{{[]string{"MosaikDataDamaged log files", "MosaikDamageFound log files"}, func() {
		parts, _ := filepath.Glob(filepath.Join(d.dir, "store", "parts", "*", "*"))
		for _, path := range parts {
			os.Remove(path)
		}
		w.load.Go(func() {
			for range l.Read(w.ctx, collections.Oldest(), collections.Next()) {
				break
			}
		})
	}}}
}

// conflictFaults connects two installations of one program, each with two durable members.
func conflictFaults(w *testEnv) []fault {
	s := w.service("installations", 0)
	var members []*member[add]
	for i := range 4 {
		s.addOn(w.newDisk())
		members = append(members, join[add](w, s.Node(i), "twice", new(replica), groups.ExpectMembers(2)))
	}
	connect := func(a, b int) {
		if err := s.Node(a).Discovery().Dial(w.ctx, s.Node(b).Addr()); err != nil {
			w.Error(err)
		}
	}
	connect(0, 1)
	connect(2, 3)
	return []fault{{[]string{"MosaikHistoryConflict twice"}, func() {
		for _, m := range members { // a history without writes would just join the other
			if err := m.When().Online(w.ctx); err != nil {
				w.Error(err)
			}
			if _, err := m.Execute(w.ctx, add{1}); err != nil {
				w.Error(err)
			}
		}
		connect(0, 2)
	}}}
}

// mergeFaults connects two histories whose merge policy discards the commands of the loser.
func mergeFaults(w *testEnv) []fault {
	s := w.service("merges", 0)
	var members []*member[add]
	for i := range 2 {
		s.addOn(w.newDisk())
		members = append(members, join[add](w, s.Node(i), "merged", new(replica), groups.ExpectMembers(1), groups.MergeSurface()))
	}
	return []fault{{[]string{"MosaikWritesDropped merged"}, func() {
		for _, m := range members {
			if err := m.When().Online(w.ctx); err != nil {
				w.Error(err)
			}
			if _, err := m.Execute(w.ctx, add{1}); err != nil {
				w.Error(err)
			}
		}
		if err := s.Node(0).Discovery().Dial(w.ctx, s.Node(1).Addr()); err != nil {
			w.Error(err)
		}
	}}}
}

// tick is an item of a stream.
type tick struct {
	Number int
	Text   string
}

// callAndStreamFaults stops the handler of a function, and the consumer of a stream.
func callAndStreamFaults(w *testEnv) []fault {
	s := w.service("calls", 2)
	h, err := functions.Serve(s.Node(0), "gone", func(context.Context, int) (int, error) { return 0, nil })
	if err != nil {
		w.Fatal(err)
	}
	caller, err := functions.NewCaller[int, int](s.Node(1), "gone", functions.Timeout(200*time.Millisecond))
	if err != nil {
		w.Fatal(err)
	}
	w.repeat(50*time.Millisecond, func(ctx context.Context) { caller.Call(ctx, 1) })

	// stream returns a function that makes the consumer stop reading.
	stream := func(name string, policy streams.Policy) func() {
		p, err := streams.Produce[tick](s.Node(0), streams.Named(name), streams.OnLag(policy), streams.BufferBytes(64<<10))
		if err != nil {
			w.Fatal(err)
		}
		c, err := streams.Consume[tick](s.Node(1), streams.Named(name))
		if err != nil {
			w.Fatal(err)
		}
		text := strings.Repeat("x", 4<<10)
		w.repeat(5*time.Millisecond, func(ctx context.Context) { p.Send(ctx, tick{1, text}) })
		consuming, stop := context.WithCancel(w.ctx)
		w.load.Go(func() {
			for range c.All(consuming) {
			}
		})
		return stop
	}
	return []fault{
		{[]string{"MosaikFunctionUnanswered gone"}, func() { h.Close() }},
		{[]string{"MosaikStreamDrops ticks"}, stream("ticks", streams.DropOldest)},
		{[]string{"MosaikStreamStalled trades"}, stream("trades", streams.Block)},
	}
}

// jobFaults makes all jobs of a queue fail.
func jobFaults(w *testEnv) []fault {
	s := w.service("jobs", 1)
	q, err := collections.NewPriorityQueue[int, int, string](s.Node(0), "mails")
	if err != nil {
		w.Fatal(err)
	}
	var fail atomic.Bool
	w.load.Go(func() {
		q.RunPool(w.ctx, collections.Pool{}, func(context.Context, *collections.Job[int, int, string]) error {
			if fail.Load() {
				return collections.Permanent(errBroken)
			}
			return nil
		})
	})
	next := 0
	w.repeat(200*time.Millisecond, func(ctx context.Context) { next++; q.Push(ctx, 1, next, "a mail") })
	return []fault{{[]string{"MosaikJobsSetAside queue mails"}, func() { fail.Store(true) }}}
}

// backlogFaults stops the worker pool of a queue, and enqueues a job in a queue without workers. A plain priority queue beside
// them keeps an entry without an alert.
func backlogFaults(w *testEnv) []fault {
	s := w.service("backlogs", 1)
	open := func(name string) *collections.PriorityQueue[int, int, string] {
		q, err := collections.NewPriorityQueue[int, int, string](s.Node(0), name)
		if err != nil {
			w.Fatal(err)
		}
		return q
	}
	if _, err := open("ranking").Push(w.ctx, 1, 1, "an entry"); err != nil {
		w.Fatal(err)
	}
	q := open("reports")
	working, stop := context.WithCancel(w.ctx)
	w.load.Go(func() {
		q.RunPool(working, collections.Pool{}, func(context.Context, *collections.Job[int, int, string]) error { return nil })
	})
	next := 0
	w.repeat(200*time.Millisecond, func(ctx context.Context) { next++; q.Push(ctx, 1, next, "a report") })
	forgotten := open("invoices")
	enqueue := func() {
		if _, err := forgotten.Enqueue(w.ctx, collections.JobSpec[int, int, string]{Key: 1, Value: "an invoice"}); err != nil {
			w.Error(err)
		}
	}
	return []fault{
		{[]string{"MosaikQueueNotDraining queue reports"}, stop},
		{[]string{"MosaikQueueNotDraining queue invoices"}, enqueue},
	}
}

// scheduleFaults stores a unique schedule whose first job hangs.
func scheduleFaults(w *testEnv) []fault {
	q, err := collections.NewPriorityQueue[int, string, string](w.service("schedules", 1).Node(0), "nightly")
	if err != nil {
		w.Fatal(err)
	}
	w.load.Go(func() {
		q.RunPool(w.ctx, collections.Pool{}, func(context.Context, *collections.Job[int, string, string]) error {
			<-w.ctx.Done()
			return nil
		})
	})
	job := collections.JobSpec[int, string, string]{Key: "report", Value: "a report", Unique: true}
	return []fault{{[]string{"MosaikScheduleStopped queue nightly"}, func() {
		if err := q.SetSchedule(w.ctx, collections.ScheduleSpec{Name: "report", Every: time.Second}, job); err != nil {
			w.Fatal(err)
		}
	}}}
}

// consumerFaults lets the cursors of two logs fall behind, and makes an item of a third log a dead letter.
func consumerFaults(w *testEnv) []fault {
	node := w.service("consumers", 1).Node(0)
	check := func(err error) {
		if err != nil {
			w.Fatal(err)
		}
	}
	// open returns a log with an idle cursor, and a function that appends to it.
	open := func(name string, percent int) (*collections.Log[string], func()) {
		l, err := collections.NewLog[string](node, name, collections.KeepBytes(100_000))
		check(err)
		return l, func() {
			check(l.Cursor("audit").Seek(w.ctx, collections.Oldest()))
			for range percent {
				_, err := l.Append(w.ctx, strings.Repeat("x", 1000))
				check(err)
			}
		}
	}
	_, fill := open("orders", 80)
	_, overflow := open("clicks", 150)
	fills, appendOne := open("fills", 1)
	return []fault{
		{[]string{"MosaikLogConsumerBehind log orders"}, fill},
		{[]string{"MosaikLogConsumerBehind log clicks", "MosaikLogItemsLost log clicks"}, overflow},
		{[]string{"MosaikLogDeadLetters log fills"}, func() {
			appendOne()
			job, err := fills.Workers("settlement").Take(w.ctx, time.Minute)
			check(err)
			check(job.Fail(w.ctx, collections.Permanent(errors.New("no such account"))))
		}},
	}
}

// quotaFaults fills the quota of a map.
func quotaFaults(w *testEnv) []fault {
	m, err := collections.NewMap[int, string](w.service("quotas", 1).Node(0), "stock", collections.Quota(100))
	if err != nil {
		w.Fatal(err)
	}
	return []fault{{[]string{"MosaikCollectionNearQuota map stock"}, func() {
		if _, err := m.Put(w.ctx, 1, strings.Repeat("x", 90)); err != nil {
			w.Error(err)
		}
	}}}
}

// blockingHandler is a log handler that starts to block when block is closed, and resumes when unblock is closed.
type blockingHandler struct {
	slog.Handler
	block, unblock chan struct{}
}

func (b blockingHandler) Enabled(context.Context, slog.Level) bool { return true }
func (b blockingHandler) WithAttrs([]slog.Attr) slog.Handler       { return b }
func (b blockingHandler) WithGroup(string) slog.Handler            { return b }

func (b blockingHandler) Handle(context.Context, slog.Record) error {
	select {
	case <-b.block:
		<-b.unblock
	default:
	}
	return nil
}

// logFaults makes a function panic on every call, and blocks the log.
func logFaults(w *testEnv) []fault {
	log := blockingHandler{slog.DiscardHandler, make(chan struct{}), make(chan struct{})}
	s := w.service("logs", 1, mosaik.WithLogger(slog.New(log)))
	w.Cleanup(func() { close(log.unblock) })
	panics := make(chan struct{})
	if _, err := functions.Serve(s.Node(0), "panics", func(context.Context, int) (int, error) {
		select {
		case <-panics:
			panic(errBroken)
		default:
			return 0, nil
		}
	}); err != nil {
		w.Fatal(err)
	}
	caller, err := functions.NewCaller[int, int](s.Node(0), "panics")
	if err != nil {
		w.Fatal(err)
	}
	w.repeat(2*time.Millisecond, func(ctx context.Context) { caller.Call(ctx, 1) })
	return []fault{{
		alerts: []string{"MosaikFunctionFails panics", "MosaikLogDropped logs0"},
		inject: func() { close(log.block); close(panics) },
	}}
}

// addressFaults restarts a node with another secret.
func addressFaults(w *testEnv) []fault {
	s := w.service("addresses", 0)
	at := []string{freeAddress(w.T), freeAddress(w.T)}
	opts := func(i int, secret string) []mosaik.Option {
		return []mosaik.Option{mosaik.WithListen(at[i]), mosaik.WithPeers(at...), mosaik.WithSecret(secret)}
	}
	s.add(opts(0, "the secret")...)
	s.add(opts(1, "the secret")...)
	s.WaitFor("the nodes find each other", func() bool { return s.Node(0).Status().Known == 1 && s.Node(1).Status().Known == 1 })
	return []fault{{
		alerts: []string{"MosaikAddressUnreached addresses0"},
		inject: func() {
			s.Close(1)
			s.Add(opts(1, "another secret")...)
		},
	}}
}

// awaitScrape waits until Prometheus has scraped a node after this call, or until ctx is canceled.
func (s *server) awaitScrape(ctx context.Context, instance string) {
	expr := fmt.Sprintf("timestamp(mosaik_node_start_time_seconds{instance=%q}) > %d", instance, time.Now().Unix()+1)
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if series, _ := s.query(expr); len(series) > 0 {
			return
		}
	}
}

// restartFaults kills "mosaik node" repeatedly.
func restartFaults(w *testEnv) []fault {
	binary := filepath.Join(w.TempDir(), "mosaik")
	if err := build.Programs(binary, nil, "./cmd/mosaik"); err != nil {
		w.Fatal(err)
	}
	address, data := freeAddress(w.T), w.TempDir()
	w.targets = append(w.targets, target{"processes0", address})
	var running *proctest.Process
	start := func() {
		cmd := exec.Command(binary, "node", "processes", "--http", address, "--data", data, "--map", "stock", "--queue", "orders", "--lock", "leader")
		running = proctest.Start(w.T, cmd, proctest.MergeStderr())
	}
	start()
	var restarts sync.WaitGroup
	w.Cleanup(func() { restarts.Wait(); running.Kill() })
	return []fault{{
		alerts: []string{"MosaikNodeRestarts processes0"},
		inject: func() {
			restarts.Go(func() {
				for range 6 { // The alert needs at least four different start times after the first.
					running.Kill()
					start()
					w.prometheus.awaitScrape(w.ctx, "processes0")
				}
			})
		},
	}}
}
