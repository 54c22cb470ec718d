package demo

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// WorkerCommand is the first argument with which [Run] starts its own executable as a worker. The flags --network and
// --name follow it. The program must then call [RunWorker].
const WorkerCommand = "demo-worker"

const (
	callTimeout      = 15 * time.Second       // limit for one command or audit
	statusInterval   = 100 * time.Millisecond // time between status reports
	sendersPerWorker = 4                      // number of goroutines that submit commands
	maxAmount        = 9
)

// worker is one process of the demo. It joins the group and submits commands on request.
type worker struct {
	name  string
	net   *mosaik.Network
	group *groups.Group[add, string, tally]

	// out serializes the reports of the status goroutine and the request loop.
	out struct {
		sync.Mutex
		*json.Encoder
	}

	senders       sync.WaitGroup
	cancelSenders context.CancelFunc // stops the senders; nil while they are stopped

	mu      sync.Mutex              // guards all following fields
	counts  report                  // only Acked, Unknown, Calls and Gap are used
	latency *hdrhistogram.Histogram // in microseconds
	lastAck time.Time               // time of the last acknowledgment, or of the start of sending
}

// RunWorker starts a node in the network, handles the requests from in, and writes reports to out. It returns when in
// reaches EOF.
func RunWorker(ctx context.Context, network, name string, in io.Reader, out io.Writer) error {
	net, err := mosaik.New(ctx, network, mosaik.WithReach(mosaik.Host), mosaik.WithMembers(1), mosaik.WithName(name), mosaik.WithTags(name))
	if err != nil {
		return err
	}
	defer net.Close()
	group, err := groups.Join(net, groups.KeyFrom(network), newLedger)
	if err != nil {
		return err
	}
	defer group.Close()

	w := &worker{name: name, net: net, group: group, latency: hdrhistogram.New(1, int64(time.Minute/time.Microsecond), 3)}
	w.out.Encoder = json.NewEncoder(out)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var reporter sync.WaitGroup
	reporter.Go(func() { w.reportStatus(ctx) })
	defer reporter.Wait()
	defer cancel()
	defer w.stopSenders()

	requests := bufio.NewScanner(in)
	for requests.Scan() {
		word, rest, _ := strings.Cut(requests.Text(), " ")
		switch word {
		case requestStart:
			w.startSenders(ctx)
		case requestPause:
			w.stopSenders()
			w.sendReport(report{Kind: "paused"})
		case requestAudit:
			w.audit(ctx, strings.Fields(rest))
		default:
			return fmt.Errorf("unknown request %q", word)
		}
	}
	return requests.Err()
}

func (w *worker) startSenders(ctx context.Context) {
	if w.cancelSenders != nil {
		return
	}
	ctx, w.cancelSenders = context.WithCancel(ctx)
	w.mu.Lock()
	w.lastAck = time.Now()
	w.mu.Unlock()
	for range sendersPerWorker {
		w.senders.Go(func() {
			for ctx.Err() == nil {
				w.send()
			}
		})
	}
}

// stopSenders stops the senders and waits for their in-flight commands.
func (w *worker) stopSenders() {
	if w.cancelSenders == nil {
		return
	}
	w.cancelSenders()
	w.senders.Wait()
	w.cancelSenders = nil
}

// send executes one command and records its outcome. The call uses a separate context, so that stopping the senders
// does not give in-flight commands an unknown outcome.
func (w *worker) send() {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	amount := 1 + rand.Int64N(maxAmount)

	sent := time.Now()
	_, err := w.group.Execute(ctx, add{By: w.name, Amount: amount})
	now := time.Now()

	w.mu.Lock()
	switch {
	case err == nil:
		w.counts.Acked += amount
		w.counts.Calls++
		w.latency.RecordValue(max(1, now.Sub(sent).Microseconds())) // out-of-range values are dropped
		w.counts.Gap = max(w.counts.Gap, now.Sub(w.lastAck).Milliseconds())
		w.lastAck = now
	case errors.Is(err, groups.ErrNotApplied):
		// The command had no effect.
	default:
		w.counts.Unknown += amount
	}
	w.mu.Unlock()
	if err != nil {
		time.Sleep(50 * time.Millisecond) // a closed group fails immediately; avoid spinning
	}
}

// audit reads the group's sum for each name with a strong read, and reports the sums.
func (w *worker) audit(ctx context.Context, names []string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r := report{Kind: "audit", Tallies: make(map[string]int64)}
	for _, name := range names {
		res, err := w.group.Query(ctx, name, groups.Strong)
		if err != nil {
			r.Error = err.Error()
			break
		}
		r.Tallies[name] = res.Value.Of
	}
	w.sendReport(r)
}

func (w *worker) reportStatus(ctx context.Context) {
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()
	for {
		w.sendReport(report{Kind: "status"})
		if !chans.Wait(ctx, tick.C) {
			return
		}
	}
}

// sendReport adds the current status to r and writes it.
func (w *worker) sendReport(r report) {
	kind, tallies, failure := r.Kind, r.Tallies, r.Error
	w.mu.Lock()
	r = w.counts
	r.P50, r.P99 = w.latency.ValueAtQuantile(50), w.latency.ValueAtQuantile(99)
	w.mu.Unlock()
	r.Kind, r.Tallies, r.Error = kind, tallies, failure

	r.Peer = w.net.ID().Short()
	r.Peers = w.net.Discovery().Catalog().Len()
	if leader, ok := w.group.Leader(); ok {
		r.Leader = leader.Short()
	}
	r.Leading = w.group.IsLeader()
	r.Members = len(w.group.Members())
	st := w.group.Status()
	r.Online, r.Why, r.Voters = st.Online, st.Reason, st.Voters
	r.Committed = uint64(w.group.Committed())
	if res, err := w.group.Query(context.Background(), w.name, groups.Weak); err == nil {
		r.Total = res.Value.Total
	}

	w.out.Lock()
	defer w.out.Unlock()
	w.out.Encode(r) // an error means that the demo has exited; EOF on standard input then stops the worker
}
