package fleettest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	electionGroup = groups.Group[struct{}, struct{}, struct{}]
	leadFunc      = func(context.Context, uint64) error
)

// handoverLimit is how long a successor and Close wait for a function.
const handoverLimit = 7500 * time.Millisecond

// shift is one call of a function of Lead. to is zero while it runs.
type shift struct {
	node     int
	from, to time.Time
}

// shifts records the calls of all members.
type shifts struct {
	mu  sync.Mutex
	all []*shift
}

func (s *shifts) begin(node int) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, &shift{node: node, from: time.Now()})
	return func() { s.crash(node) }
}

// crash ends the calls of a node.
func (s *shifts) crash(node int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.all {
		if x.node == node && x.to.IsZero() {
			x.to = time.Now()
		}
	}
}

// work returns a function that runs until cleanup after the end of its context.
func (s *shifts) work(node int, cleanup time.Duration) leadFunc {
	return func(ctx context.Context, _ uint64) error {
		defer s.begin(node)()
		<-ctx.Done()
		time.Sleep(cleanup)
		return ctx.Err()
	}
}

func (s *shifts) working() (nodes []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.all {
		if x.to.IsZero() {
			nodes = append(nodes, x.node)
		}
	}
	return nodes
}

func (s *shifts) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all)
}

// measure returns the longest overlap of two calls and the longest time without any, for the calls that began after since.
func (s *shifts) measure(since time.Time) (overlap, gap time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	covered := since
	for _, x := range s.all {
		to := x.to
		if to.IsZero() {
			to = time.Now()
		}
		if !x.from.Before(since) {
			gap, overlap = max(gap, x.from.Sub(covered)), max(overlap, min(covered.Sub(x.from), to.Sub(x.from)))
		}
		if to.After(covered) {
			covered = to
		}
	}
	return overlap, max(gap, time.Since(covered))
}

// election is a network of members whose programs call Lead.
type election struct {
	*testing.T
	shifts
	net      *testnet.Sim
	rtt      time.Duration
	members  []*electionGroup
	programs sync.WaitGroup

	logMu sync.Mutex
	log   strings.Builder
}

func runElection(t *testing.T, name string, rtt time.Duration, body func(*election)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			e := &election{T: t, net: testnet.Simulated(t, 0), rtt: rtt}
			t.Cleanup(e.programs.Wait)
			body(e)
		})
	})
}

func (e *election) Write(line []byte) (int, error) {
	e.logMu.Lock()
	defer e.logMu.Unlock()
	return e.log.Write(line)
}

func (e *election) logged(text string) int {
	e.logMu.Lock()
	defer e.logMu.Unlock()
	return strings.Count(e.log.String(), text)
}

// join adds a member and waits until it is ready. All members prefer a leader with the tag eu.
func (e *election) join(opts ...mosaik.Option) int {
	node := e.net.Add(append(opts, mosaik.WithLogger(slog.New(slog.NewTextHandler(e, &slog.HandlerOptions{Level: slog.LevelWarn}))))...)
	e.net.SetLinks(testnet.Link{Delay: max(e.rtt/2, time.Millisecond)})
	e.net.DiscoverAll(e.Context())
	var preference []groups.Option
	if strings.Contains(e.Name(), "prefer") {
		preference = append(preference, groups.PreferLeader("eu"))
	}
	g := must(groups.JoinElection(node, groups.OpenKey("election"), preference...))(e.T)
	e.members = append(e.members, g)
	e.net.WaitFor("readiness", func() bool { return g.Status().Ready })
	return len(e.members) - 1
}

// lead calls Lead once on a member.
func (e *election) lead(node int, work leadFunc) {
	g := e.members[node]
	e.programs.Go(func() { _ = g.Lead(e.Context(), work) })
}

// boot starts three members, and waits until the group is idle. The first one leads.
func (e *election) boot(program func(node int)) {
	for range 3 {
		program(e.join())
	}
	time.Sleep(15 * time.Second)
	if w := e.working(); !slices.Equal(w, []int{0}) {
		e.Fatalf("the nodes %v work", w)
	}
}

func (e *election) bootWith(cleanup time.Duration) {
	e.boot(func(node int) { e.lead(node, e.work(node, cleanup)) })
}

func (e *election) transfer(ctx context.Context, from, to int) error {
	return e.members[from].LeadershipTransfer(ctx, e.net.Node(to).ID())
}

// expect waits, and then requires that one other member than the first works, and checks the calls since a time.
func (e *election) expect(since time.Time, maxOverlap, maxGap time.Duration) {
	e.Helper()
	time.Sleep(time.Minute)
	overlap, gap := e.measure(since)
	if w := e.working(); len(w) != 1 || w[0] == 0 || overlap > maxOverlap || gap > maxGap {
		e.Errorf("the nodes %v work, after an overlap of %v and a gap of %v; the log is\n%s", w, overlap, gap, &e.log)
	}
}

// handover is the time for a transfer and a token.
func (e *election) handover() time.Duration { return time.Second + 5*e.rtt }

// eachTiming runs a case with short and long cleanups and round trips.
func eachTiming(t *testing.T, name string, body func(e *election, cleanup time.Duration)) {
	timings := [][2]time.Duration{{5 * time.Second, 0}, {0, 800 * time.Millisecond}, {5 * time.Second, 800 * time.Millisecond}, {0, 0}, {time.Second, 100 * time.Millisecond}}
	for _, x := range tier.Pick(timings[:1], timings, timings) {
		runElection(t, fmt.Sprintf("%s,cleanup=%v,rtt=%v", name, x[0], x[1]), x[1], func(e *election) { body(e, x[0]) })
	}
}

func TestHealthyHandover(t *testing.T) {
	t.Parallel()
	for name, move := range map[string]func(*election, time.Duration) error{
		"transfer": func(e *election, _ time.Duration) error { return e.transfer(e.Context(), 0, 1) },
		"close":    func(e *election, _ time.Duration) error { return e.members[0].Close() },
		"leave": func(e *election, _ time.Duration) error {
			ctx, cancel := context.WithTimeout(e.Context(), 2*e.handover()) // can be shorter than the cleanup
			defer cancel()
			return e.members[0].Leave(ctx)
		},
		"node": func(e *election, _ time.Duration) error { return e.net.Node(0).Close() },
		"prefer": func(e *election, cleanup time.Duration) error {
			e.net.Close(2) // makes room for a voter
			node := e.join(mosaik.WithTags("eu"))
			e.lead(node, e.work(node, cleanup))
			return nil
		},
	} {
		eachTiming(t, name, func(e *election, cleanup time.Duration) {
			e.bootWith(cleanup)
			start := time.Now()
			if err := move(e, cleanup); err != nil {
				e.Error(err)
			}
			e.expect(start, 0, e.handover())
			if e.logged("function of Lead") > 0 {
				e.Errorf("the log is\n%s", &e.log)
			}
		})
	}
}

// The second successor has not heard from the first leader for a while, and gets its token from a nearer member.
func TestTwoHandovers(t *testing.T) {
	t.Parallel()
	runElection(t, "", 0, func(e *election) {
		e.bootWith(6 * time.Second)
		for node := 1; node < 3; node++ {
			e.net.SetLink(0, node, testnet.Link{Delay: 50 * time.Millisecond})
		}
		start := time.Now()
		must(0, e.transfer(e.Context(), 0, 1))(e.T)
		time.Sleep(4 * time.Second)
		must(0, e.transfer(e.Context(), 1, 2))(e.T)
		e.expect(start, 0, time.Second)
	})
}

func TestCommandsDoNotWaitForFunction(t *testing.T) {
	t.Parallel()
	runElection(t, "", 0, func(e *election) {
		e.bootWith(5 * time.Second)
		start := time.Now()
		must(0, e.transfer(e.Context(), 0, 1))(e.T)
		must(e.members[2].Execute(e.Context(), struct{}{}))(e.T)
		if took := time.Since(start); took > time.Second {
			e.Errorf("the command has taken %v", took)
		}
	})
}

func TestBalancingDoesNotInterruptFunction(t *testing.T) {
	t.Parallel()
	tier.Need(t, tier.CI, "starts many groups")
	runElection(t, "", 0, func(e *election) {
		const elections = 12 // more than balancing tolerates on one node
		var calls atomic.Int64
		for range 3 {
			node := e.net.Node(e.join())
			must(collections.NewMap[string, int](node, "m"))(e.T)
			for i := range elections {
				g := must(groups.JoinElection(node, groups.OpenKey(fmt.Sprint(i))))(e.T)
				e.programs.Go(func() {
					_ = g.Lead(e.Context(), func(context.Context, uint64) error { calls.Add(1); return nil })
				})
			}
			time.Sleep(10 * time.Second)
		}
		time.Sleep(time.Minute)
		if calls.Load() != elections {
			e.Errorf("%d elections have had %d leaders", elections, calls.Load())
		}
	})
}

func TestLeaderCannotWork(t *testing.T) {
	t.Parallel()
	for name, retryAfter := range map[string]time.Duration{"once": time.Hour, "retry": time.Second, "spin": 0} {
		eachTiming(t, name, func(e *election, cleanup time.Duration) {
			broken, fail := context.WithCancel(e.Context())
			e.boot(func(node int) {
				if node > 0 {
					e.lead(node, e.work(node, cleanup))
					return
				}
				g := e.members[0]
				e.programs.Go(func() {
					for again := true; again; again = backoff.Sleep(e.Context(), retryAfter+time.Millisecond) {
						_ = g.Lead(e.Context(), func(context.Context, uint64) error {
							if broken.Err() == nil {
								_ = e.work(0, 0)(broken, 0)
							}
							return errors.New("the database is unreachable")
						})
					}
				})
			})
			start := time.Now()
			fail()
			e.expect(start, 0, e.handover())
		})
	}
}

func TestAllFunctionsFail(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, retryAfter := range []time.Duration{10 * time.Millisecond, time.Second} {
		runElection(t, retryAfter.String(), 0, func(e *election) {
			for range 3 {
				g := e.members[e.join()]
				e.programs.Go(func() {
					for backoff.Sleep(e.Context(), retryAfter) {
						_ = g.Lead(e.Context(), func(context.Context, uint64) error { return errors.New("the database is down") })
					}
				})
			}
			before := e.members[0].Status().Term
			time.Sleep(time.Minute)
			if changes := e.members[0].Status().Term - before; changes < 3 || changes > 32 {
				e.Errorf("the leader has changed %d times in a minute", changes)
			}
		})
	}
}

// keepFailing calls Lead again and again on a member, with a function that fails after a time. It returns the number of calls.
func (e *election) keepFailing(node int, after, retryAfter time.Duration) *atomic.Int64 {
	g, calls := e.members[node], new(atomic.Int64)
	e.programs.Go(func() {
		for again := true; again; again = backoff.Sleep(e.Context(), retryAfter) {
			_ = g.Lead(e.Context(), func(ctx context.Context, _ uint64) error {
				calls.Add(1)
				backoff.Sleep(ctx, after)
				return errors.New("the mail server is down")
			})
		}
	})
	return calls
}

func TestFailingFunctionBesideWorkingOne(t *testing.T) {
	t.Parallel()
	for name, result := range map[string]error{"fails": errors.New("the database is down"), "returns": nil} {
		runElection(t, name, 0, func(e *election) {
			healthy, stop := context.WithCancel(e.Context())
			defer stop()
			e.boot(func(node int) {
				work := e.work(node, 0)
				if node == 0 {
					work = func(ctx context.Context, token uint64) error {
						defer context.AfterFunc(ctx, stop)()
						_ = e.work(0, 0)(healthy, token)
						return result
					}
				}
				e.lead(node, work)
			})
			calls := e.keepFailing(0, 0, 5*time.Second)
			e.keepFailing(1, 0, time.Second)
			e.keepFailing(2, 0, time.Second)
			time.Sleep(31 * time.Second)
			if e.count() != 1 || calls.Load() != 7 {
				e.Fatalf("the working function was called %d times, and the failing one %d times", e.count(), calls.Load())
			}
			start := time.Now()
			stop()
			e.expect(start, 0, e.handover())
			if e.count() != 2 { // the successor starts both functions at once
				e.Errorf("the working function was called %d times", e.count())
			}
		})
	}
}

func TestStuckFunctionBesideWorkingOne(t *testing.T) {
	t.Parallel()
	runElection(t, "", 0, func(e *election) {
		e.bootWith(0)
		ctx, cancel := context.WithTimeout(e.Context(), time.Second)
		defer cancel()
		_ = e.members[0].Lead(ctx, func(context.Context, uint64) error { time.Sleep(2 * handoverLimit); return nil })
		if e.count() != 1 {
			e.Errorf("the working function was called %d times", e.count())
		}
	})
}

// One of the two functions is always running, but neither works.
func TestFunctionsFailInTurn(t *testing.T) {
	t.Parallel()
	for _, lifetime := range []time.Duration{time.Second, 5 * time.Second} {
		runElection(t, "", 0, func(e *election) {
			e.join()
			for range 2 {
				e.keepFailing(0, lifetime, time.Millisecond)
				time.Sleep(lifetime / 2)
			}
			e.join()
			node := e.join()
			time.Sleep(15 * time.Second)
			start := time.Now()
			e.lead(node, e.work(node, 0))
			e.expect(start, 0, e.handover())
		})
	}
}

// A retry that keeps running counts as working, although nothing else happens on its member.
func TestRetryBesideStuckFunction(t *testing.T) {
	t.Parallel()
	runElection(t, "", 0, func(e *election) {
		e.join()
		g, ctx := e.members[0], e.Context()
		canceled, cancel := context.WithCancel(ctx)
		defer cancel()
		e.programs.Go(func() {
			_ = g.Lead(canceled, func(context.Context, uint64) error { cancel(); time.Sleep(time.Minute); return nil })
		})
		time.Sleep(10*time.Second + handoverLimit)
		_ = g.Lead(ctx, func(context.Context, uint64) error { return context.DeadlineExceeded })
		e.lead(0, e.work(0, 0))
		time.Sleep(20 * time.Second)
		if slices.Contains(e.net.Node(0).Status().Groups[0].NoteCodes, status.CodeNoCandidate) {
			e.Errorf("the member has the note %q", g.Status().Note)
		}
	})
}

func TestNotACandidate(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"watcher", "preferred watcher"} {
		eachTiming(t, name, func(e *election, cleanup time.Duration) {
			e.join(mosaik.WithTags("eu"))
			e.join()
			node := e.join()
			time.Sleep(15 * time.Second)
			hasNote := func(node int) bool {
				return slices.Contains(e.net.Node(node).Status().Groups[0].NoteCodes, status.CodeNoCandidate)
			}
			if hasNote(0) || !e.members[0].IsLeader() {
				e.Fatal("a group without calls of Lead has changed")
			}
			start := time.Now()
			ctx, cancel := context.WithCancel(e.Context())
			g := e.members[node]
			e.programs.Go(func() { _ = g.Lead(ctx, e.work(node, cleanup)) })
			e.expect(start, 0, e.handover())
			if e.count() != 1 || hasNote(0) {
				e.Errorf("the function was called %d times, and the note is %q", e.count(), e.members[0].Status().Note)
			}
			cancel()
			e.net.WaitFor("a note on all members", func() bool { return hasNote(0) && hasNote(1) && hasNote(2) })
			e.net.Close(1)
			e.join()
			time.Sleep(15 * time.Second)
			if !hasNote(0) {
				e.Error("a new voter has ended the note")
			}
		})
	}
}

func TestNeverReturns(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"transfer", "close"} {
		runElection(t, how, 0, func(e *election) {
			e.boot(func(node int) {
				e.lead(node, func(ctx context.Context, token uint64) error {
					err := e.work(node, 0)(ctx, token)
					if node == 0 {
						<-e.Context().Done()
					}
					return err
				})
			})
			start := time.Now()
			if how == "close" {
				must(0, e.members[0].Close())(e.T)
			} else {
				must(0, e.transfer(e.Context(), 0, 1))(e.T)
			}
			e.expect(start, 0, handoverLimit+time.Second)
			if _, gap := e.measure(start); gap < handoverLimit-time.Second || e.logged("has not returned after") != 1 || e.logged("has not returned in time") != 1 {
				e.Errorf("the gap is %v, and the log is\n%s", gap, &e.log)
			}
			if how == "transfer" { // the stuck member passes the role on, and no successor waits for it again
				start = time.Now()
				_ = e.transfer(e.Context(), 1, 0)
				e.expect(start, 0, time.Second)
			}
		})
	}
}

// A failover does not wait for the function of a member that cannot report its end.
func TestFailoverDoesNotWait(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*testnet.Sim, int){
		"kill": (*testnet.Sim).Kill, "power off": (*testnet.Sim).PowerOff, "partition": func(net *testnet.Sim, node int) { net.Isolate(node) },
	} {
		runElection(t, name, 0, func(e *election) {
			e.bootWith(time.Minute)
			fault(e.net, 0)
			e.net.WaitFor("an election", func() bool { return e.members[1].IsLeader() || e.members[2].IsLeader() })
			time.Sleep(200 * time.Millisecond)
			if e.count() != 2 {
				e.Error("the new leader does not work")
			}
		})
	}
}

func TestFunctionGivesUpLeadership(t *testing.T) {
	t.Parallel()
	for name, giveUp := range map[string]func(context.Context, *election) error{
		"transfer": func(ctx context.Context, e *election) error { return e.transfer(ctx, 0, 1) },
		"leave":    func(ctx context.Context, e *election) error { return e.members[0].Leave(ctx) },
		"close":    func(_ context.Context, e *election) error { return e.members[0].Close() },
		"node":     func(_ context.Context, e *election) error { return e.net.Node(0).Close() },
	} {
		runElection(t, name, 0, func(e *election) {
			now, result := make(chan struct{}), make(chan error, 1)
			e.boot(func(node int) {
				work := e.work(node, 0)
				if node == 0 {
					work = func(ctx context.Context, _ uint64) error {
						defer e.begin(0)()
						<-now
						result <- giveUp(ctx, e)
						return nil
					}
				}
				e.lead(node, work)
			})
			start := time.Now()
			close(now)
			if err := <-result; err != nil || time.Since(start) > time.Second {
				e.Errorf("the call has returned %v after %v", err, time.Since(start))
			}
			e.expect(start, time.Second, time.Second)
		})
	}
}
