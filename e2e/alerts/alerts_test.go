package alerts

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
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
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
)

// fault is something that goes wrong, and the alarms that it causes, with what they are about.
type fault struct {
	alarms []string
	happen func()
}

// No alarm fires while all is well. Then everything goes wrong that there are alarms for, and exactly those fire. The
// dashboard shows something everywhere.
func TestAlarms(t *testing.T) {
	tier.Tool(t, "prometheus")
	w, began := newWorld(t), time.Now()
	var faults []fault
	for _, prepare := range []func(*world) []fault{hosts, machines, members, stores, installations, calls, jobs, quotas, logs, addresses, processes} {
		faults = append(faults, prepare(w)...)
	}
	s := startPrometheus(t, w.targets)

	t.Logf("%d nodes run after %v", len(w.targets), time.Since(began).Round(time.Second))
	s.waitFor("all nodes are scraped, and no alarm is near for three seconds", func() string {
		up, err := s.query("up == 1")
		if err != nil || len(up) != len(w.targets) {
			return fmt.Sprintf("%d of %d nodes are up, %v", len(up), len(w.targets), err)
		}
		for range 3 {
			if early := s.alerts("pending", "firing"); len(early) > 0 {
				return "alarms while all is well: " + strings.Join(early, ", ")
			}
			time.Sleep(time.Second)
		}
		return ""
	})

	t.Log("all is well after", time.Since(began).Round(time.Second))
	var want, tested []string
	for _, f := range faults {
		f.happen()
		for _, a := range f.alarms {
			want = append(want, a)
			tested = append(tested, strings.Fields(a)[0])
		}
	}
	slices.Sort(want)
	s.waitFor("exactly the alarms that the faults cause", func() string {
		got := s.alerts("firing")
		if slices.Equal(got, want) {
			return ""
		}
		lacks := func(list []string) func(string) bool {
			return func(a string) bool { return slices.Contains(list, a) }
		}
		return fmt.Sprintf("missing: %q, too many: %q", slices.DeleteFunc(slices.Clone(want), lacks(got)), slices.DeleteFunc(got, lacks(want)))
	})
	t.Log("all alarms fire after", time.Since(began).Round(time.Second))
	checkDashboard(t, s)
	for _, a := range readRules(t).alerts() {
		if !slices.Contains(tested, a.Alert) {
			t.Errorf("no fault causes %s here", a.Alert)
		}
	}
}

// Two of three hosts lose their power.
func hosts(w *world) []fault {
	s := w.service("hosts", 3)
	s.group("lost", make([]replica, 3))
	return []fault{{
		alarms: []string{"MosaikNodeDown hosts1", "MosaikNodeDown hosts2", "MosaikGroupOffline lost"},
		happen: func() { s.kill(1); s.kill(2) },
	}}
}

// State machines hang, are slow, panic, and are not deterministic.
func machines(w *world) []fault {
	s := w.service("machines", 4)
	hang, lag, slow, panics, state := make([]replica, 3), make([]replica, 3), make([]replica, 3), make([]replica, 3), make([]replica, 4)
	s.group("hang", hang)
	lags := s.group("lag", lag)
	s.group("slow", slow)
	s.group("panic", panics)
	s.group("state", state[:3])
	over := make(chan struct{})
	w.Cleanup(func() { close(over) })
	set := func(r *replica, f func()) { r.apply.Store(&f) }
	return []fault{{
		alarms: []string{"MosaikMachineSlow hang"},
		happen: func() { set(&hang[2], func() { <-over }) },
	}, {
		alarms: []string{"MosaikMemberLags lag"},
		happen: func() {
			late := 2
			if lags[late].IsLeader() { // which takes no more commands than it can apply
				late = 1
			}
			set(&lag[late], func() {
				select {
				case <-time.After(time.Second):
				case <-over:
				}
			})
			w.load.Go(func() {
				for range 1500 {
					lags[0].Execute(w.ctx, add{1})
				}
			})
		},
	}, {
		alarms: []string{"MosaikCommandsSlow slow"},
		happen: func() {
			for i := range slow {
				set(&slow[i], func() { time.Sleep(1500 * time.Millisecond) })
			}
		},
	}, {
		alarms: []string{"MosaikGroupFailed panic", "MosaikGroupAtRisk panic"},
		happen: func() { set(&panics[2], func() { panic(errBroken) }) },
	}, {
		alarms: []string{"MosaikStateDiverged state", "MosaikMemberStuck state", "MosaikCommandsFail state"},
		happen: func() {
			state[1].odd.Store(true)
			fail := func() error { return errBroken }
			state[3].restore.Store(&fail)
			late := join[add](w, s.Node(3), "state", &state[3])
			for range 4 {
				w.again(0, func(ctx context.Context) { late.Execute(ctx, add{1}) })
			}
		},
	}}
}

// Members of a group have another program, or no valid ticket.
func members(w *world) []fault {
	s := w.service("members", 3)
	types, upgrade := s.group("types", make([]replica, 3)), s.group("upgrade", make([]replica, 3))
	issuer := tickettest.New("alarms")
	issuer.Give(w, time.Hour, s.Nodes()...)
	s.group("ticket", make([]replica, 3), groups.RequireTicket(issuer))
	return []fault{{
		alarms: []string{"MosaikMemberOffline types", "MosaikGroupAtRisk types"},
		happen: func() {
			types[2].Close()
			join[addText](w, s.Node(2), "types", new(replica))
		},
	}, {
		alarms: []string{"MosaikUpgradeUnfinished upgrade"},
		happen: func() {
			upgrade[2].Close()
			join[addNote](w, s.Node(2), "upgrade", new(replica))
		},
	}, {
		alarms: []string{"MosaikTicketRefused ticket", "MosaikGroupAtRisk ticket"},
		happen: func() {
			if err := s.Node(2).Discovery().RemoveTicketsOf(issuer.Class()); err != nil {
				w.Fatal(err)
			}
			issuer.Give(w, -time.Minute, s.Node(2))
		},
	}}
}

// Of five disks one fails and one hangs. Another service has one disk, which is slow.
func stores(w *world) []fault {
	all := newDisks(w.T, 6)
	slow := all[5]
	all = all[:5]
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
		alarms: []string{"MosaikStoreFailed stores1", "MosaikDiskStalled stores2", "MosaikGroupAtRisk stores"},
		happen: func() {
			all[1].set(func(d *disk) { d.broken = true })
			all[2].set(func(d *disk) { d.hung = hung })
		},
	}, {
		alarms: []string{"MosaikDiskSlow alone0", "MosaikCommandsSlow slow disk"},
		happen: func() { slow.set(func(d *disk) { d.slow = 700 * time.Millisecond }) },
	}}
}

// Two installations of one program, each with two members on disk, meet.
func installations(w *world) []fault {
	s := w.service("installations", 0)
	var members []*member[add]
	for i := range 4 {
		s.addOn(&disk{dir: w.TempDir()})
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
		for _, m := range members {
			if err := m.When().Online(w.ctx); err != nil {
				w.Error(err)
			}
		}
		connect(0, 2)
	}}}
}

// tick is an item of a stream.
type tick struct {
	Number int
	Text   string
}

// A function is served no more, and a consumer takes no items.
func calls(w *world) []fault {
	s := w.service("calls", 2)
	h, err := functions.Serve(s.Node(0), "gone", func(context.Context, int) (int, error) { return 0, nil })
	if err != nil {
		w.Fatal(err)
	}
	caller, err := functions.NewCaller[int, int](s.Node(1), "gone", functions.Timeout(200*time.Millisecond))
	if err != nil {
		w.Fatal(err)
	}
	w.again(50*time.Millisecond, func(ctx context.Context) { caller.Call(ctx, 1) })

	p, err := streams.Produce[tick](s.Node(0), streams.Named("ticks"), streams.OnLag(streams.DropOldest), streams.BufferBytes(64<<10))
	if err != nil {
		w.Fatal(err)
	}
	c, err := streams.Consume[tick](s.Node(1), streams.Named("ticks"))
	if err != nil {
		w.Fatal(err)
	}
	text := strings.Repeat("x", 4<<10)
	w.again(5*time.Millisecond, func(ctx context.Context) { p.Send(ctx, tick{1, text}) })
	taking, stop := context.WithCancel(w.ctx)
	w.load.Go(func() {
		for range c.All(taking) {
		}
	})
	return []fault{
		{[]string{"MosaikFunctionUnanswered gone"}, func() { h.Close() }},
		{[]string{"MosaikStreamDrops ticks"}, stop},
	}
}

// All jobs of a queue fail.
func jobs(w *world) []fault {
	s := w.service("jobs", 1)
	q, err := collections.NewPriorityQueue[int, int, string](s.Node(0), "mails", collections.MaxAttempts(1))
	if err != nil {
		w.Fatal(err)
	}
	var fail atomic.Bool
	w.load.Go(func() {
		q.Work(w.ctx, time.Minute, func(context.Context, *collections.Job[int, int, string]) error {
			if fail.Load() {
				return errBroken
			}
			return nil
		})
	})
	next := 0
	w.again(200*time.Millisecond, func(ctx context.Context) { next++; q.Push(ctx, 1, next, "a mail") })
	return []fault{{[]string{"MosaikJobsSetAside queue mails"}, func() { fail.Store(true) }}}
}

// A map fills its quota.
func quotas(w *world) []fault {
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

// blocked is a log that stops once it is told to.
type blocked struct {
	slog.Handler
	from, until chan struct{}
}

func (b blocked) Enabled(context.Context, slog.Level) bool { return true }
func (b blocked) WithAttrs([]slog.Attr) slog.Handler       { return b }
func (b blocked) WithGroup(string) slog.Handler            { return b }

func (b blocked) Handle(context.Context, slog.Record) error {
	select {
	case <-b.from:
		<-b.until
	default:
	}
	return nil
}

// A function panics at each call, and the log blocks.
func logs(w *world) []fault {
	log := blocked{slog.DiscardHandler, make(chan struct{}), make(chan struct{})}
	s := w.service("logs", 1, mosaik.WithLogger(slog.New(log)))
	w.Cleanup(func() { close(log.until) })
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
	w.again(2*time.Millisecond, func(ctx context.Context) { caller.Call(ctx, 1) })
	return []fault{{
		alarms: []string{"MosaikFunctionFails panics", "MosaikLogDropped logs0"},
		happen: func() { close(log.from); close(panics) },
	}}
}

// A node comes back with another secret.
func addresses(w *world) []fault {
	s := w.service("addresses", 0)
	at := []string{freeAddress(w.T), freeAddress(w.T)}
	opts := func(i int, secret string) []mosaik.Option {
		return []mosaik.Option{mosaik.WithListen(at[i]), mosaik.WithPeers(at...), mosaik.WithSecret(secret)}
	}
	s.add(opts(0, "the secret")...)
	s.add(opts(1, "the secret")...)
	s.WaitFor("the nodes find each other", func() bool { return s.Node(0).Status().Known == 1 && s.Node(1).Status().Known == 1 })
	return []fault{{
		alarms: []string{"MosaikAddressUnreached addresses0"},
		happen: func() {
			s.Close(1)
			s.Add(opts(1, "another secret")...)
		},
	}}
}

// awaitScrape returns when a program that has just been started serves its metrics, and Prometheus has had time to read them.
func awaitScrape(ctx context.Context, address string) {
	pause := 100 * time.Millisecond
	client := http.Client{Timeout: time.Second}
	for ctx.Err() == nil {
		answer, err := client.Get("http://" + address + "/metrics")
		if err == nil {
			answer.Body.Close()
			pause = 2500 * time.Millisecond
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		if err == nil {
			return
		}
	}
}

// The service "mosaik node" ends again and again.
func processes(w *world) []fault {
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
		alarms: []string{"MosaikNodeRestarts processes0"},
		happen: func() {
			restarts.Go(func() {
				for range 6 { // four are enough, if Prometheus misses none
					running.Kill()
					start()
					awaitScrape(w.ctx, address)
				}
			})
		},
	}}
}
