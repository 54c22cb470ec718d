package collections_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

// methodCall is the name of a method, followed by its arguments after the context.
type methodCall []any

// on calls the method of a handle. It returns the results as text, without Outcome.Duplicate.
func (c methodCall) on(ctx context.Context, handle any) (text string, duplicate bool, err error) {
	ctx, isDuplicate := collections.DetectDuplicate(ctx)
	args := []reflect.Value{reflect.ValueOf(ctx)}
	for _, arg := range c[1:] {
		if c[0] == "Import" {
			arg = strings.NewReader(arg.(string))
		}
		args = append(args, reflect.ValueOf(arg))
	}
	results := reflect.ValueOf(handle).MethodByName(c[0].(string)).Call(args)
	for _, r := range results[:len(results)-1] {
		text += fmt.Sprintf("%+v ", r)
	}
	err, _ = results[len(results)-1].Interface().(error)
	return strings.Replace(text, fmt.Sprint("Duplicate:", isDuplicate()), "", 1), isDuplicate(), err
}

// stepKind describes the write methods of a kind of collection.
type stepKind struct {
	replica, client func(*mosaik.Network) any
	// reset restores the state that the calls expect.
	reset []methodCall
	// Each of calls is retried as every call of the same method, because a retry may compute other arguments.
	calls []methodCall
}

func stepTarget[H any](open func(*mosaik.Network, string, ...collections.Option) (H, error), opts ...collections.Option) func(*mosaik.Network) any {
	return func(node *mosaik.Network) any { return must(open(node, "target", opts...)) }
}

func stepKinds() map[string]stepKind {
	type (
		write = collections.MapWrite[string, int]
		entry = collections.Entry[int, string, int]
	)
	one := collections.ExpectMembers(1)
	many := map[string]int{"a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6, "g": 7, "h": 8, "i": 9}
	increment, remove := func(n int, _ bool) (int, bool) { return n + 1, true }, func(int, bool) (int, bool) { return 0, false }
	hourly := collections.ScheduleSpec{Name: "s", Every: time.Hour}
	return map[string]stepKind{
		"map": {stepTarget(collections.NewMap[string, int], one), stepTarget(collections.NewMapClient[string, int]), []methodCall{{"Clear"}, {"Put", "a", 1}}, []methodCall{
			{"Put", "a", 2}, {"Put", "b", 3, collections.TTL(time.Hour)}, {"PutIfAbsent", "a", 2}, {"PutIfAbsent", "b", 3}, {"PutIfAbsent", "b", 4},
			{"PutAll", maps.All(many)}, {"PutAll", maps.All(map[string]int{})}, {"Delete", "a"}, {"Delete", "b"}, {"DeleteMany", "a", "b"}, {"DeleteMany"},
			{"DeletePrefix", "a"}, {"DeletePrefix", "b"},
			{"CompareAndSwap", "a", 1, 2}, {"CompareAndSwap", "a", 2, 3}, {"CompareAndDelete", "a", 1}, {"CompareAndDelete", "a", 2},
			{"Update", "a", increment}, {"Update", "a", remove}, {"Add", "a", 1}, {"Add", "b", 5}, {"Clear"}, {"Import", `{"key":"b","value":2}`}, {"Import", ""},
			{"Apply", write{Add: many}}, {"Apply", write{If: []collections.Condition[string, int]{{Key: "a", Absent: true}}, Add: many}}, {"Apply", write{}},
			{"Tx", func(tx *collections.Tx[string, int]) error { tx.Put("b", tx.Len()); return nil }},
			{"Tx", func(*collections.Tx[string, int]) error { return nil }}, {"DeleteSource", "s"},
		}},
		"set": {stepTarget(collections.NewSet[int], one), stepTarget(collections.NewSetClient[int]), []methodCall{{"Clear"}, {"Add", 1}}, []methodCall{
			{"Add", 2}, {"AddAll", 1, 2, 3}, {"AddAll"}, {"Remove", 1}, {"RemoveAll", 1, 2}, {"RemoveAll"}, {"Clear"}, {"Import", `{"key":2}`},
			{"Tx", func(ctx context.Context, tx *collections.Set[int]) error { return errorOf(tx.Add(ctx, tx.Len()+1)) }},
		}},
		"vec": {stepTarget(collections.NewVec[int], one), stepTarget(collections.NewVecClient[int]), []methodCall{{"Clear"}, {"Extend", 1, 2, 3}}, []methodCall{
			{"PushBack", 4}, {"PushFront", 4}, {"Insert", 1, 4}, {"Insert", 9, 5}, {"Set", 0, 4}, {"Set", 9, 5}, {"Extend", 4, 5}, {"Extend"},
			{"PopBack"}, {"PopFront"}, {"Remove", 1}, {"Remove", 9}, {"Swap", 0, 1}, {"Truncate", 1}, {"Clear"}, {"Import", `{"value":4}`},
			{"CompareAndSwap", 0, 1, 4}, {"CompareAndSwap", 1, 1, 5}, {"CompareAndSwap", 9, 1, 6}, {"CompareAndRemove", 0, 1}, {"CompareAndRemove", 1, 7},
			{"Tx", func(ctx context.Context, tx *collections.Vec[int]) error { return errorOf(tx.PushBack(ctx, 4)) }},
		}},
		"cell": {stepTarget(collections.NewCell[int], one), stepTarget(collections.NewCellClient[int]), []methodCall{{"Store", 1}}, []methodCall{
			{"Store", 2}, {"StoreIfEmpty", 2}, {"CompareAndSwap", 1, 2}, {"CompareAndSwap", 2, 3}, {"CompareAndClear", 1}, {"CompareAndClear", 2},
			{"Update", increment}, {"Update", remove}, {"Add", 2}, {"Clear"}, {"Import", `{"value":4}`},
		}},
		"once": {stepTarget(collections.NewOnce[int], one), stepTarget(collections.NewOnceClient[int]), nil, []methodCall{{"Store", 1}, {"Store", 2}}},
		"queue": {
			stepTarget(collections.NewPriorityQueue[int, string, int], one), stepTarget(collections.NewPriorityQueueClient[int, string, int]),
			[]methodCall{{"Clear"}, {"Enqueue", intSpec{Priority: 1, Key: "a", Value: 1}, intSpec{Key: "later", Delay: time.Hour}}, {"SetSchedule", hourly, intSpec{}}},
			[]methodCall{
				{"Push", 2, "a", 2}, {"Push", 2, "b", 3}, {"PushAfter", time.Hour, 2, "a", 2}, {"PushAll", entry{Key: "b"}}, {"PushAll"},
				{"PushIf", new(1), time.Hour, 2, "a", 2}, {"PushIf", new(2), time.Hour, 2, "a", 3},
				{"Enqueue", intSpec{Key: "a", Unique: true}}, {"Enqueue", intSpec{Key: "b", Unique: true}}, {"Enqueue"},
				{"PopMin"}, {"PopMax"}, {"Remove", "a"}, {"RemoveMany", "a", "b"}, {"RemoveMany"}, {"SetPriority", "a", 2}, {"SetValue", "a", 2},
				{"CompareAndSwap", "a", 1, 2}, {"CompareAndSwap", "a", 2, 3}, {"CompareAndRemove", "a", 1}, {"CompareAndRemove", "a", 2},
				{"RemoveRange", 0, 5}, {"RemoveRange", 5, 0}, {"RemoveBelow", 5}, {"RemoveAbove", 0}, {"Clear"}, {"ClearAll"}, {"Import", `{"priority":1,"key":"b","value":2}`},
				{"Retry", "later"}, {"RetryMany", "later"}, {"RetryMany"}, {"RetryDelayed"}, {"RetryFailed"}, {"PurgeFailed"}, {"Purge", collections.JobReady},
				{"SetPolicy", collections.JobPolicy{MaxAttempts: 3}}, {"SetPaused", false},
				{"SetSchedule", hourly, intSpec{Value: 1}}, {"SetSchedulePaused", "s", true}, {"DeleteSchedule", "s"},
				{"Tx", func(ctx context.Context, tx *jobQueue) error { return errorOf(tx.PopMax(ctx)) }},
			},
		},
		"log": {stepTarget(collections.NewLog[int], one), stepTarget(collections.NewLogClient[int]), nil, []methodCall{
			{"AppendIf", uint64(2), 1}, {"AppendIf", uint64(1), 1}, {"Append", 1, 2}, {"Append"},
			{"Trim", collections.AtOffset(2)}, {"SetRetention", collections.KeepFor(time.Hour)},
		}},
	}
}

func errorOf[T any](_ T, err error) error { return err }

// runAttempts runs a new job, whose attempts call the functions in turn.
func (w *stepWorld) runAttempts(attempts ...func(context.Context)) {
	must(w.queue.Enqueue(w.Context(), 0))
	running, stop := context.WithCancel(w.Context())
	defer stop()
	must(0, w.queue.Run(running, jobs.Pool{}, func(ctx context.Context, j *jobs.Job[int]) error {
		must(j.ID(ctx)) // the steps then send only their own requests
		attempts[0](ctx)
		attempts = attempts[1:]
		if len(attempts) > 0 {
			return collections.Snooze(time.Millisecond)
		}
		stop()
		return nil
	}))
}

// Every write method gives a retry its first outcome. A retry with other arguments may fail instead, but never writes.
func TestStepWriteMethods(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, kind := range stepKinds() {
		for _, role := range []string{"replica", "local client", "remote client"} {
			t.Run(name+"/"+role, func(t *testing.T) {
				withStepWorld(t, func(w *stepWorld) {
					w.net.SetLinks(testnet.Link{Delay: time.Millisecond})
					replica := kind.replica(w.net.Node(0))
					handle := replica
					switch role {
					case "local client":
						handle = kind.client(w.net.Node(0))
					case "remote client":
						handle = kind.client(w.net.Node(1))
					}
					kind.checkComplete(w.T, handle)
					for i, call := range kind.calls {
						for j, again := range kind.calls {
							if again[0] == call[0] && reflect.ValueOf(handle).MethodByName(call[0].(string)).IsValid() {
								kind.checkCall(w, replica, handle, call, again, i == j, role == "remote client")
							}
						}
					}
				})
			})
		}
	}
}

// checkComplete fails if the table lacks a write method that returns an Outcome.
func (k stepKind) checkComplete(t *testing.T, handle any) {
	for m := range reflect.TypeOf(handle).Methods() {
		writes := m.Type.NumOut() == 2 && strings.HasPrefix(m.Type.Out(0).Name(), "Outcome[") && m.Name != "Lookup"
		if writes && !slices.ContainsFunc(k.calls, func(c methodCall) bool { return c[0] == m.Name }) {
			t.Errorf("the table lacks %s", m.Name)
		}
	}
}

// checkCall runs a job whose retry makes the call again, which is the same call if equal is set.
func (k stepKind) checkCall(w *stepWorld, replica, handle any, call, again methodCall, equal, remote bool) {
	for _, c := range k.reset {
		_, _, err := c.on(w.Context(), replica)
		checkNoError(w.T, err)
	}
	var first, state string
	repeat := func(ctx context.Context) {
		got, duplicate, err := again.on(collections.Step(ctx, "s"), handle)
		rejected := !equal && errors.Is(err, collections.ErrStepReused)
		if !rejected && (got != first || !duplicate || err != nil) {
			w.Errorf("%v, then %v: got %s(duplicate: %v, %v), want %s", call, again, got, duplicate, err, first)
		}
		if got := contentsOf(ctx, replica); got != state {
			w.Errorf("%v, then %v: the contents are %s, want %s", call, again, got, state)
		}
	}
	attempts := []func(context.Context){func(ctx context.Context) {
		text, duplicate, err := call.on(collections.Step(ctx, "s"), handle)
		if duplicate || err != nil {
			w.Errorf("%v: duplicate: %v, %v", call, duplicate, err)
		}
		first, state = text, contentsOf(ctx, replica)
	}, repeat}
	if remote && equal {
		attempts = append(attempts, func(ctx context.Context) {
			loseResponse(w.T, collections.Step(ctx, "s"), handle, call)
			repeat(ctx)
		})
	}
	w.runAttempts(attempts...)
}

// loseResponse repeats a call with longer timeouts, until one ends while its write is in flight. The links must have a delay.
func loseResponse(t *testing.T, ctx context.Context, handle any, call methodCall) {
	for timeout := time.Millisecond / 2; ; timeout += time.Millisecond {
		limited, cancel := context.WithTimeout(ctx, timeout)
		_, _, err := call.on(limited, handle)
		cancel()
		if errors.Is(err, collections.ErrOutcomeUnknown) {
			return
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v: got %v, want a timeout", call, err)
			return
		}
	}
}

func contentsOf(ctx context.Context, replica any) string {
	if log, ok := replica.(*collections.Log[int]); ok {
		return fmt.Sprint(must(log.Info(ctx)).Next)
	}
	var text strings.Builder
	must(0, replica.(interface {
		Export(context.Context, io.Writer) error
	}).Export(ctx, &text))
	return text.String()
}

// A replica may repeat a write with a function after an unknown outcome.
func TestStepUnknownOutcomeOnReplica(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		must(w.sums.Put(w.Context(), "n", 0))
		m := must(collections.NewMap[string, int](w.net.Node(1), "sums", collections.Observer()))
		waitOnline(w.T, m)
		w.net.SetLinks(testnet.Link{Delay: time.Millisecond})
		for _, call := range []methodCall{
			{"Add", "n", 1},
			{"Update", "n", func(n int, _ bool) (int, bool) { return n + 1, true }},
			{"Tx", func(tx *collections.Tx[string, int]) error { n, _ := tx.Get("n"); tx.Put("n", n+1); return nil }},
		} {
			w.runAttempts(func(ctx context.Context) {
				ctx = collections.Step(ctx, "s")
				loseResponse(w.T, ctx, m, call)
				if _, _, err := call.on(ctx, m); err != nil {
					w.Errorf("%v: %v", call, err)
				}
			})
		}
		w.wantSum("n", 3)
	})
}

// A step cannot return a lease token, which may have expired before a retry, but it can use one. Leases that a process holds ignore it.
func TestStepAndLeases(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		replica := must(collections.NewLock(w.net.Node(0), "lock", collections.ExpectMembers(1)))
		lock := must(collections.NewLockClient(w.net.Node(1), "lock"))
		token, _, err := lock.AcquireLease(w.Context(), time.Hour, time.Minute)
		checkNoError(w.T, err)
		attempt := func(ctx context.Context) {
			if err := lock.ReleaseLease(collections.Step(ctx, "release"), token); err != nil {
				w.Error(err)
			}
			ctx = collections.Step(ctx, "acquire")
			for handle, method := range map[any]string{lock: "AcquireLease", w.log.Cursor("c"): "AcquireLease", w.queue.Client(): "TakeLease", w.log.Workers("g"): "TakeLease"} {
				_, _, err := methodCall{method, time.Hour, time.Second}.on(ctx, handle)
				checkIs(w.T, err, collections.ErrNotApplied)
			}
			for _, acquire := range []func(context.Context) (*collections.Lease, error){replica.Acquire, lock.Acquire} {
				lease, err := acquire(ctx)
				if err == nil {
					err = lease.Release(ctx)
				}
				if err != nil {
					w.Error(err)
				}
			}
		}
		w.runAttempts(attempt, attempt)
	})
}

// DoneAndEnqueue finishes the job, so it happens once with or without a step. Its successor is a new job, even with the same key.
func TestStepDoneAndEnqueue(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		must(w.queue.Enqueue(w.Context(), 1, jobs.Key("k")))
		w.runJobs(func(ctx context.Context, j *jobs.Job[int]) error {
			if err := w.add(ctx, "sum", j.Value()); err != nil || j.Value() == 100 {
				return err
			}
			for range 2 {
				if err := j.DoneAndEnqueue(collections.Step(ctx, "next"), jobs.New(10*j.Value(), jobs.Key("k"))); err != nil {
					w.Error(err)
				}
			}
			return nil
		})
		w.wantSum("sum", 111)
	})
}

// A new reader starts with small responses. It still delivers a batch with an outcome whole.
func TestStepBatchSpansResponses(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		openPayments(w.T, w.net.Node(0))
		log := must(collections.NewLogClient[payment](w.net.Node(1), "payments"))
		for n := 1; n <= 24; n++ {
			appendPayments(w.T, log, n, n, 100<<10)
		}
		handle := func(ctx context.Context, batch []paymentItem) error {
			if len(batch) < 5 {
				return nil
			}
			var numbers []int
			for _, item := range batch {
				numbers = append(numbers, item.Value.N)
			}
			return errors.Join(fmt.Errorf("%w: %v", errStepCrash, numbers), w.add(ctx, "sum", 1))
		}
		run := func(ctx context.Context) error { return log.Cursor("c").Run(ctx, handle) }
		first, second := w.during(run), w.during(run)
		if !errors.Is(first, errStepCrash) || fmt.Sprint(first) != fmt.Sprint(second) {
			w.Errorf("got %v, and then %v", first, second)
		}
		w.wantSum("sum", 1)
	})
}

// A recreated queue or log numbers its elements like its predecessor, but they are new.
func TestStepAfterRecreation(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		ctx, sums, w := t.Context(), openCounters(t, net.Node(0)), &stepWorld{T: t}
		add := func(ctx context.Context) error { return errorOf(sums.Add(collections.Step(ctx, "s"), "sum", 1)) }
		for range 2 {
			queue, log := openJobs(t, net.Node(0)), openPayments(t, net.Node(0))
			must(queue.Enqueue(ctx, numberedJobs(2)...))
			appendPayments(t, log, 1, 2, 0)
			checkNoError(t, errors.Join(
				w.during(func(ctx context.Context) error {
					return queue.RunPool(ctx, collections.Pool{}, func(ctx context.Context, _ *intJob) error { return add(ctx) })
				}),
				w.during(func(ctx context.Context) error {
					return log.Workers("g").RunPool(ctx, collections.Pool{}, func(ctx context.Context, _ *paymentJob) error { return add(ctx) })
				}),
				w.during(func(ctx context.Context) error {
					return log.Cursor("c").Run(ctx, func(ctx context.Context, _ []paymentItem) error { return add(ctx) }, collections.BatchSize(1))
				}),
				queue.Close(), log.Close(),
			))
		}
		checkEntries(t, sums.All(), map[string]int{"sum": 12})
	})
}
