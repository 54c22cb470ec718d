//go:build linux

package failover

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// The operations of a driver. A missing register or counter has the value zero.
const (
	opGet     = "get"     // returns the register Key
	opPut     = "put"     // sets the register Key to Value, and returns its previous value
	opSwap    = "swap"    // sets the register Key to Value if it has the value Old, and returns 1 if it did
	opAdd     = "add"     // adds 1 to the counter Key, and returns the sum
	opCount   = "count"   // returns the counter Key
	opPush    = "push"    // enqueues a job with Value
	opAcquire = "acquire" // acquires the key Key of the keyed lock, or the plain lock if Key is empty; returns the token
	opRelease = "release" // releases the lease of the request with the ID Value; fails if the lease was lost
)

// request is a line of a driver's input.
type request struct {
	ID    int64  `json:"id"`
	Op    string `json:"op"`
	Key   string `json:"key"`
	Value int64  `json:"value"`
	Old   int64  `json:"old"`
}

// response is a line of a driver's output. If ID is zero, the driver's worker pool has started the job with Value.
type response struct {
	ID    int64  `json:"id"`
	Value int64  `json:"value"`
	Error string `json:"error"`
}

// workload calls the drivers and records the history.
type workload struct {
	c       *cluster
	lastID  atomic.Int64
	stop    context.CancelFunc
	callers sync.WaitGroup

	mu      sync.Mutex // guards the following fields
	pending map[int64]chan response
	calls   []call
	starts  []jobStart
}

// driver is a running client program.
type driver struct {
	name string
	*proctest.Process
}

const (
	// callInterval is the average delay between two calls of one caller.
	callInterval = 40 * time.Millisecond
	// keyLifetime is how long the callers use one register or counter. It keeps the search for a linearization short.
	keyLifetime = 15 * time.Second
)

func startWorkload(c *cluster, commands map[string]*exec.Cmd, seed uint64) *workload {
	w := &workload{c: c, pending: make(map[int64]chan response)}
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	c.t.Cleanup(func() { w.finish() })
	var drivers []driver
	for name, cmd := range commands {
		d := driver{name, c.startOn(appHost, name, cmd, proctest.OnLine(w.receive))}
		if first := w.call(d, request{Op: opGet, Key: "start"}); first.err != "" {
			c.t.Fatalf("%s: %s", name, first.err)
		}
		drivers = append(drivers, d)
	}
	w.calls = nil // the first calls include the start of the process
	stream := uint64(0)
	for _, d := range drivers {
		for _, step := range []func(driver, *rand.Rand){w.useRegister, w.useRegister, w.useCounter, w.pushJob, w.holdLock(""), w.holdLock("a")} {
			stream++
			rng := rand.New(rand.NewPCG(seed, stream))
			w.callers.Go(func() {
				for ctx.Err() == nil {
					step(d, rng)
					time.Sleep(time.Duration(rng.Int64N(int64(2 * callInterval))))
				}
			})
		}
	}
	return w
}

func (w *workload) now() time.Duration { return time.Since(w.c.start) }

func (w *workload) currentKey() string { return fmt.Sprint(int64(w.now() / keyLifetime)) }

func (w *workload) useRegister(d driver, rng *rand.Rand) {
	key := w.currentKey()
	if rng.IntN(2) == 0 {
		w.call(d, request{Op: opPut, Key: key, Value: w.lastID.Add(1)})
	} else if read := w.call(d, request{Op: opGet, Key: key}); read.result != 0 {
		w.call(d, request{Op: opSwap, Key: key, Old: read.result, Value: w.lastID.Add(1)})
	}
}

func (w *workload) useCounter(d driver, rng *rand.Rand) {
	w.call(d, request{Op: []string{opAdd, opAdd, opCount}[rng.IntN(3)], Key: w.currentKey()})
}

func (w *workload) pushJob(d driver, _ *rand.Rand) {
	w.call(d, request{Op: opPush, Value: w.lastID.Add(1)})
}

func (w *workload) holdLock(key string) func(driver, *rand.Rand) {
	return func(d driver, rng *rand.Rand) {
		if acquired := w.call(d, request{Op: opAcquire, Key: key}); acquired.err == "" {
			time.Sleep(time.Duration(rng.Int64N(int64(4 * callInterval))))
			w.call(d, request{Op: opRelease, Key: key, Value: acquired.ID})
		}
	}
}

// call sends a request to a driver, waits for the response, and records both.
func (w *workload) call(d driver, r request) call {
	r.ID = w.lastID.Add(1)
	done := make(chan response, 1)
	w.mu.Lock()
	w.pending[r.ID] = done
	w.mu.Unlock()
	line, _ := json.Marshal(r)
	x := call{request: r, driver: d.name, start: w.now()}
	_, _ = d.Write(append(line, '\n')) // fails only if the driver has exited
	select {
	case res := <-done:
		x.result, x.err = res.Value, res.Error
	case <-d.Exited():
		x.err = "the driver has exited"
	case <-time.After(setupTimeout):
		x.err = "the driver does not respond"
	}
	x.end = w.now()
	if x.err != "" || x.end-x.start > time.Second {
		w.c.logf("%v", x)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pending, r.ID)
	w.calls = append(w.calls, x)
	return x
}

// receive handles a line of a driver's output.
func (w *workload) receive(line string) {
	var res response
	if err := json.Unmarshal([]byte(line), &res); err != nil {
		w.c.t.Errorf("a driver printed %q: %v", line, err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if res.ID == 0 {
		w.starts = append(w.starts, jobStart{res.Value, w.now()})
	} else if done := w.pending[res.ID]; done != nil {
		done <- res
	}
}

// finish stops the callers and returns their calls. The worker pools keep running.
func (w *workload) finish() *history {
	w.stop()
	w.callers.Wait()
	return &history{calls: w.calls}
}

func (w *workload) jobStarts() []jobStart {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.starts)
}
