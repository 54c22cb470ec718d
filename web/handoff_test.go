package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// jobPath is an idleQueue with a server on each voter. Its methods take positions in idleQueue.nodes, and use slots as the
// provided clients do.
type jobPath struct {
	*idleQueue
	sequence int
}

// The positions of a jobPath.
const (
	atLeader = iota
	atFollower
	atOtherFollower
)

// withJobPath runs a test on a queue that has completed one job, and therefore has its final format.
func withJobPath(t *testing.T, test func(*testing.T, *jobPath)) { withVoters(t, 3, test) }

// withVoters is withJobPath for a larger queue. Only the first three positions have servers.
func withVoters(t *testing.T, voters int, test func(*testing.T, *jobPath)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &jobPath{idleQueue: newIdleQueue(t, voters)}
		for at, node := range p.nodes[:3] {
			p.handlers[at] = quietHandler(p.Node(node))
			p.push(at)
			p.done(at, <-p.take(t.Context(), at))
		}
		time.Sleep(time.Second)
		test(t, p)
	})
}

// slot returns the headers of a write with a new slot.
func (p *jobPath) slot() []string {
	p.sequence++
	return []string{idempotencyKeyHeader, fmt.Sprintf("%s%d.1.a", slotKeyPrefix, p.sequence), idempotencyHeader, inSlot, serverHeader, anyServer}
}

func (p *jobPath) push(at int) reply {
	p.t.Helper()
	return p.want(at, 200, "", fmt.Sprint("PUT queues/c?key=job", p.sequence), `"job"`, p.slot()...)
}

// take starts a poll.
func (p *jobPath) take(ctx context.Context, at int) <-chan reply {
	response, request := make(chan reply, 1), localRequest("POST", "/api/queues/c/take?wait=25s", "", p.slot()...)
	go func() {
		w, start := httptest.NewRecorder(), time.Now()
		p.handlers[at].ServeHTTP(w, request.WithContext(ctx))
		response <- reply{w.Code, w.Header(), w.Body.String(), time.Since(start)}
	}()
	return response
}

// wait starts a poll, and lets it wait for a second.
func (p *jobPath) wait(ctx context.Context, at int) <-chan reply {
	defer time.Sleep(time.Second)
	return p.take(ctx, at)
}

// done completes the job in the response to a poll, which must be its first attempt.
func (p *jobPath) done(at int, taken reply) {
	p.t.Helper()
	if j := p.jobIn(taken); j.Attempt != 1 {
		p.t.Errorf("the job is in attempt %d", j.Attempt)
	}
	p.want(at, 200, `"ok":true`, "POST queues/c/jobs/"+taken.id()+"/done", "", p.slot()...)
}

func (p *jobPath) jobIn(taken reply) (j struct {
	Attempt int
	Waited  int64 `json:"waited_ms"`
}) {
	p.t.Helper()
	if err := json.Unmarshal([]byte(taken.body), &j); err != nil || taken.status != 200 {
		p.t.Fatalf("the poll has no job: %d %s", taken.status, taken.body)
	}
	return j
}

// commits returns the number of entries that f adds to the log.
func (p *jobPath) commits(f func()) int {
	const entries = "mosaik_groups_log_entries"
	before := p.sum(entries)
	f()
	time.Sleep(time.Second)
	return int(p.sum(entries)-before) / len(p.nodes)
}

func (p *jobPath) wantEmpty(at int) {
	p.t.Helper()
	p.want(at, 200, `"ready":0,"delayed":0,"taken":0,"failed":0`, "GET queues/c/jobs/stats?strong", "")
}

func TestJobTakesTwoCommits(t *testing.T) {
	t.Parallel()
	for producer := range 3 {
		for worker := range 3 {
			t.Run(fmt.Sprintf("producer at %d, worker at %d", producer, worker), func(t *testing.T) {
				withJobPath(t, func(t *testing.T, p *jobPath) {
					for _, quiet := range []time.Duration{0, 0, 20 * time.Second} {
						taken := p.wait(t.Context(), worker)
						time.Sleep(quiet)
						if n := p.commits(func() { p.push(producer); p.done(worker, <-taken) }); n != 2 {
							t.Errorf("after %v without jobs, a job takes %d commits", quiet, n)
						}
					}
					p.wantEmpty(producer)
				})
			})
		}
	}
}

func TestJobOfGoClientTakesTwoCommits(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		node := p.Add()
		p.DiscoverAll(t.Context())
		producer := valueOf[*collections.PriorityQueueClient[int, string, string]](t)(collections.NewPriorityQueueClient[int, string, string](node, "c"))
		defer producer.Close()
		push := func() {
			if o, err := producer.Push(t.Context(), 0, "go", "job"); err != nil || o.Duplicate || o.OK || o.Version == 0 {
				t.Fatalf("Push returned %+v, %v", o, err)
			}
		}
		push()
		p.done(atLeader, <-p.take(t.Context(), atLeader))
		for worker := range p.nodes { // The client uses one of the members.
			taken := p.wait(t.Context(), worker)
			if n := p.commits(func() { push(); p.done(worker, <-taken) }); n != 2 {
				t.Errorf("with the worker at %d, a job takes %d commits", worker, n)
			}
		}
	})
}

// The member of a worker that has left claims nothing, and the job is ready without a delay.
func TestHandoffAfterWorkerHasLeft(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		ctx, leave := context.WithCancel(t.Context())
		taken := p.wait(ctx, atFollower)
		leave()
		<-taken
		if r := p.push(atOtherFollower); r.took > 20*time.Millisecond {
			t.Errorf("the push took %v", r.took)
		}
		p.want(atOtherFollower, 200, `"ready":1,"delayed":0,"taken":0`, "GET queues/c/jobs/stats?strong", "")
	})
}

// A member that fails while its worker waits delays one push briefly, and does not add the job again when it returns.
func TestHandoffToFailedMember(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testnet.Sim, int){
		"frozen": (*testnet.Sim).Pause, "powered off": (*testnet.Sim).PowerOff, "killed": (*testnet.Sim).Kill, "closed": (*testnet.Sim).Close,
		"isolated": func(s *testnet.Sim, node int) { s.Isolate(node) },
	} {
		for _, worker := range []int{atFollower, atLeader} {
			t.Run(fmt.Sprintf("%s at %d", name, worker), func(t *testing.T) {
				withJobPath(t, func(t *testing.T, p *jobPath) {
					ctx, leave := context.WithCancel(t.Context())
					taken := p.wait(ctx, worker)
					fail(p.Sim, p.nodes[worker])
					leave()
					for _, limit := range []time.Duration{120 * time.Millisecond, 20 * time.Millisecond} {
						if r := p.push(atOtherFollower); r.took > limit && worker != atLeader {
							t.Errorf("the push took %v", r.took)
						}
						p.done(atOtherFollower, <-p.take(t.Context(), atOtherFollower))
					}
					if name == "frozen" {
						p.Resume(p.nodes[worker])
					}
					p.Heal()
					<-taken
					time.Sleep(10 * time.Second)
					p.wantEmpty(atOtherFollower)
				})
			})
		}
	}
}

// pushBriefly sends a push whose timeout ends during the handoff, so that only the worker's member can propose it.
func (p *jobPath) pushBriefly(at int) {
	p.t.Helper()
	if r := p.do(at, "PUT queues/c?key=a&timeout=50ms", `"job"`, p.slot()...); !strings.Contains(r.body, `"effect":"unknown"`) {
		p.t.Errorf("a push that another member may still propose has the response %d %s", r.status, r.body)
	}
}

// A push that times out during its handoff has an unknown effect, because the worker's member still proposes it. That member
// discards the push 25 seconds after it has requested it, while the slot's record would still prevent a second job.
func TestDelayedHandoff(t *testing.T) {
	t.Parallel()
	// A request for a push waits for 20 seconds. It is delayed too, because one long delay would break the connection.
	const requestDelay, pushAt, failureTime = 3 * time.Second, 22800 * time.Millisecond, 4 * time.Second
	for name, fail := range map[string]func(p *jobPath){
		"frozen": func(p *jobPath) {
			time.Sleep(failureTime)
			p.Pause(p.nodes[atFollower])
		},
		"without leader": func(p *jobPath) {
			p.CutOneWay(p.nodes[atLeader], p.nodes[atFollower])
			time.Sleep(failureTime)
		},
	} {
		for age, jobs := range map[time.Duration]int{23 * time.Second: 1, 25100 * time.Millisecond: 0} {
			t.Run(fmt.Sprintf("%s until %v", name, age), func(t *testing.T) {
				withJobPath(t, func(t *testing.T, p *jobPath) {
					taken := p.wait(t.Context(), atFollower) // The first handoff opens the session.
					p.push(atOtherFollower)
					p.done(atFollower, <-taken)

					p.Cut(p.nodes[atFollower], p.nodes[atOtherFollower])
					ctx, leave := context.WithCancel(t.Context())
					taken, requested := p.take(ctx, atFollower), time.Now()
					time.Sleep(requestDelay)
					p.Heal()
					time.Sleep(pushAt - requestDelay - failureTime)
					leave()
					<-taken
					fail(p)
					p.pushBriefly(atOtherFollower)
					time.Sleep(age - time.Since(requested))
					p.Resume(p.nodes[atFollower])
					p.Heal()
					time.Sleep(time.Minute)
					p.want(atLeader, 200, fmt.Sprintf(`"ready":%d,"delayed":0,"taken":0`, jobs), "GET queues/c/jobs/stats?strong", "")
				})
			})
		}
	}
}

// While a worker waits at another member, full disks reject a push at once and without effect.
func TestNoHandoffWithFullDisks(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		taken := p.wait(t.Context(), atFollower)
		p.disksFull.Store(true)
		time.Sleep(5 * time.Second)
		if r := p.want(atLeader, 507, `"effect":"none"`, "PUT queues/c?key=a", `"job"`, p.slot()...); r.took > 20*time.Millisecond {
			t.Errorf("the push took %v", r.took)
		}
		p.disksFull.Store(false)
		time.Sleep(5 * time.Second)
		p.push(atLeader)
		p.done(atFollower, <-taken)
	})
}

// While a worker waits at another member, a push without a quorum fails without effect.
func TestNoHandoffWithoutQuorum(t *testing.T) {
	withVoters(t, 5, func(t *testing.T, p *jobPath) {
		ctx, leave := context.WithCancel(t.Context())
		taken := p.wait(ctx, atFollower)
		for _, at := range []int{atLeader, 3, 4} {
			p.PowerOff(p.nodes[at])
		}
		if err := p.replicas[p.nodes[atOtherFollower]].When().Offline(t.Context()); err != nil {
			t.Fatal(err)
		}
		p.want(atOtherFollower, 503, `"effect":"none"`, "PUT queues/c?key=a", `"job"`, p.slot()...)
		leave()
		<-taken
	})
}

// Both members propose the push while the leader is replaced, and the worker gets the job once.
func TestHandoffDuringLeaderChange(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		taken := p.wait(t.Context(), atFollower)
		p.PowerOff(p.nodes[atLeader])
		p.want(atOtherFollower, 200, `"ok":false`, "PUT queues/c?key=a", `"job"`, p.slot()...) // It has not replaced itself.
		p.done(atFollower, <-taken)
		time.Sleep(10 * time.Second)
		p.wantEmpty(atOtherFollower)
	})
}

// A distant worker does not slow down the producer.
func TestNoHandoffToDistantMember(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		for _, at := range []int{atLeader, atOtherFollower} {
			p.SetLink(p.nodes[at], p.nodes[atFollower], testnet.Link{Delay: 40 * time.Millisecond})
		}
		time.Sleep(5 * time.Minute)
		taken := p.wait(t.Context(), atFollower)
		if r := p.push(atLeader); r.took > 20*time.Millisecond {
			t.Errorf("the push took %v", r.took)
		}
		p.done(atFollower, <-taken)
	})
}

// requests returns the number of requests that the members receive from each other during f.
func (p *jobPath) requests(f func()) int {
	const requests = "mosaik_collections_client_requests_total"
	before := p.sum(requests)
	f()
	return int(p.sum(requests) - before)
}

// A member has one request for a push in flight at each nearby voter, and none if its commits are too slow for a handoff.
func TestHandoffRequests(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		toLeader, toFollower time.Duration
		want                 int
	}{
		"nearby members":   {time.Millisecond, time.Millisecond, 2},
		"distant follower": {time.Millisecond, 15 * time.Millisecond, 1},
		"distant leader":   {60 * time.Millisecond, time.Millisecond, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withJobPath(t, func(t *testing.T, p *jobPath) {
				p.SetLink(p.nodes[atFollower], p.nodes[atLeader], testnet.Link{Delay: c.toLeader})
				p.SetLink(p.nodes[atFollower], p.nodes[atOtherFollower], testnet.Link{Delay: c.toFollower})
				for range 2 {
					time.Sleep(5 * time.Minute) // The members measure the links, and the earlier requests end.
					n := p.requests(func() {
						for range 3 {
							p.want(atFollower, 204, "", "POST queues/c/take?wait=1s", "", p.slot()...)
						}
					})
					if n != c.want {
						t.Errorf("the member has sent %d requests, want %d", n, c.want)
					}
				}
			})
		})
	}
}

// After a handoff that was too slow, the worker's member stops requesting pushes from that peer for some seconds.
func TestHandoffBacksOff(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		taken := p.wait(t.Context(), atFollower)
		p.Cut(p.nodes[atLeader], p.nodes[atFollower])
		if r := p.push(atOtherFollower); !regexp.MustCompile(`"version":"?[1-9]`).MatchString(r.body) {
			t.Errorf("the push that its own member has proposed has no version: %s", r.body)
		}
		p.Heal()
		p.done(atFollower, <-taken)
		for _, want := range []int{0, 1} {
			if n := p.requests(func() { taken = p.wait(t.Context(), atFollower) }); n != want {
				t.Errorf("the member has sent %d requests, want %d", n, want)
			}
			p.push(atFollower)
			p.done(atFollower, <-taken)
			time.Sleep(10 * time.Second)
		}
	})
}

// The worker's member reports that a push has replaced an attempted job, because the producer's member does not learn that.
func TestHandoffReportsReplacedJob(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		push := func() { p.want(atLeader, 200, "", "PUT queues/c?key=a", `"job"`, p.slot()...) }
		push()
		job := "POST queues/c/jobs/" + (<-p.take(t.Context(), atLeader)).id()
		p.want(atLeader, 200, "", job+"/stable-id", "") // Only the jobs of handlers that use steps are reported.
		p.want(atLeader, 200, "", job+"/snooze?delay=1h", "")
		taken := p.wait(t.Context(), atFollower)
		push()
		p.done(atFollower, <-taken)
		if n := p.sum("mosaik_collections_attempted_jobs_discarded_total"); n != 1 {
			t.Errorf("%v replaced jobs are counted, want 1", n)
		}
	})
}

// waited_ms covers nearly all of the wait, and nothing after the start of the lease.
func TestTakeReportsItsWait(t *testing.T) {
	t.Parallel()
	for name, push := range map[string]func(*jobPath){
		"early claim": func(p *jobPath) { p.push(atFollower) },
		"handoff":     func(p *jobPath) { p.push(atLeader) },
		"offer":       func(p *jobPath) { p.want(atLeader, 200, "", "PUT queues/c?key=a", `"job"`) },
	} {
		t.Run(name, func(t *testing.T) {
			withJobPath(t, func(t *testing.T, p *jobPath) {
				beforePoll := p.sequence
				taken := p.take(t.Context(), atFollower)
				time.Sleep(20 * time.Second)
				push(p)
				if j := p.jobIn(<-taken); j.Waited < 19_500 || j.Waited > 20_000 {
					t.Errorf("waited_ms is %d", j.Waited)
				}
				time.Sleep(5 * time.Second)
				p.sequence = beforePoll // The next poll has the same slot.
				repeated := <-p.take(t.Context(), atLeader)
				if j := p.jobIn(repeated); j.Waited > repeated.took.Milliseconds() || j.Attempt != 1 {
					t.Errorf("the repetition has %+v after %v", j, repeated.took)
				}
				time.Sleep(29 * time.Second) // The repetition has restarted the lease.
				if r := p.do(atLeader, "POST queues/c/take", ""); r.status != 204 {
					t.Errorf("the lease has expired early: %d %s", r.status, r.body)
				}
			})
		})
	}
}

// Producers and workers at all members run each job exactly once, although pushes race with polls that time out.
func TestConcurrentHandoffs(t *testing.T) {
	withJobPath(t, func(t *testing.T, p *jobPath) {
		const jobsPerProducer = 40
		var (
			wg   sync.WaitGroup
			runs atomic.Int32
		)
		for at := range p.nodes {
			// Each goroutine has its own range of slots.
			producer, worker := &jobPath{p.idleQueue, (2*at + 1) * 1e6}, &jobPath{p.idleQueue, (2*at + 2) * 1e6}
			wg.Go(func() {
				for i := range jobsPerProducer {
					time.Sleep(time.Duration(i*(at+7)%50) * time.Millisecond)
					if r := producer.push(at); r.took >= 100*time.Millisecond {
						t.Errorf("a push took %v", r.took)
					}
				}
			})
			wg.Go(func() {
				for end := time.Now().Add(5 * time.Second); time.Now().Before(end); {
					if r := worker.do(at, "POST queues/c/take?wait=30ms", "", worker.slot()...); r.status == 200 {
						runs.Add(1)
						worker.done(at, r)
					}
				}
			})
		}
		wg.Wait()
		if n := int(runs.Load()); n != len(p.nodes)*jobsPerProducer {
			t.Errorf("%d jobs have run", n)
		}
		p.wantEmpty(atLeader)
	})
}
