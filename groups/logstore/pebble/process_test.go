//go:build unix

package pebble_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// The tests in this file run each node in a separate process of this test binary, so that nodes can be killed. Each
// process executes calls continuously and prints the outcome of each call on a line, so the test knows the outcome even
// if the process is killed immediately afterwards.

// tally is a state machine that counts how often each id was applied.
type tally struct{ count map[uint64]uint32 }

func newTally() *tally { return &tally{make(map[uint64]uint32)} }

func (*tally) Signature() id.ID { return id.Of("tally v1") }

func (tl *tally) Apply(_ groups.ApplyContext, callID uint64) []byte {
	tl.count[callID]++
	return nil
}

// Query returns all ids and their counts, 12 bytes each.
func (tl *tally) Query(struct{}) []byte {
	b := make([]byte, 0, 12*len(tl.count))
	for callID, n := range tl.count {
		b = binary.BigEndian.AppendUint64(b, callID)
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return b
}

// nodeSpec specifies the node that a process runs.
type nodeSpec struct {
	Network     string
	Index       int
	Incarnation int
	Dir         string
	Members     int
	Workers     int
}

const nodeEnv = "MOSAIK_TEST_NODE"

// A process prints lines that consist of one of these letters and a number. For calls, the number is the id of the
// call.
const (
	lineOnline     = 'O' // the group is online on this node
	lineQuiet      = 'Q' // all workers have stopped
	lineClosed     = 'C' // the node has shut down gracefully
	lineStarted    = 'S' // a call has started
	lineApplied    = 'A' // a call was acknowledged
	lineNotApplied = 'N' // a call failed with ErrNotApplied
	lineUnknown    = 'U' // the outcome of a call is unknown
)

// nodeMain runs one node. SIGUSR1 stops its workers, SIGUSR2 dumps its state to a file, and SIGTERM shuts it down
// gracefully.
func nodeMain(text string) error {
	var spec nodeSpec
	if err := json.Unmarshal([]byte(text), &spec); err != nil {
		return err
	}
	store, err := pebble.Open(filepath.Join(spec.Dir, "store"))
	if err != nil {
		return err
	}
	net, err := mosaik.New(context.Background(), spec.Network,
		mosaik.WithSeed(fmt.Sprint(spec.Network, spec.Index)), mosaik.WithStorage(store), mosaik.WithListen("127.0.0.1:0"))
	if err != nil {
		return err
	}
	g, err := groups.Join(net, groups.KeyFrom("the key of "+spec.Network), newTally, groups.ExpectMembers(spec.Members),
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 500 * time.Millisecond, RemoveAfter: 20 * time.Second, Patience: 30 * time.Second}))
	if err != nil {
		return err
	}
	var out sync.Mutex
	emit := func(letter byte, callID uint64) {
		out.Lock()
		defer out.Unlock()
		fmt.Printf("%c %d\n", letter, callID)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() {
		for g.When().Online(ctx) == nil {
			emit(lineOnline, uint64(g.Committed()))
			if g.When().Offline(ctx) != nil {
				return
			}
		}
	})
	for w := range spec.Workers {
		wg.Go(func() {
			first := uint64(spec.Index)<<56 | uint64(spec.Incarnation)<<40 | uint64(w)<<32
			for n := uint64(1); ctx.Err() == nil; n++ {
				callID := first | n
				emit(lineStarted, callID)
				_, err := g.Execute(context.Background(), callID)
				switch {
				case err == nil:
					emit(lineApplied, callID)
				case errors.Is(err, groups.ErrNotApplied):
					fmt.Fprintf(os.Stderr, "node %d: %d: %v\n", spec.Index, callID, err)
					emit(lineNotApplied, callID)
				default:
					fmt.Fprintf(os.Stderr, "node %d: %d: %v\n", spec.Index, callID, err)
					emit(lineUnknown, callID)
				}
				if errors.Is(err, groups.ErrClosed) {
					return
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2)
	for s := range signals {
		if s == syscall.SIGTERM {
			break
		}
		if s == syscall.SIGUSR1 {
			stop()
			wg.Wait()
			emit(lineQuiet, 0)
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		res, err := g.Query(ctx, struct{}{}, groups.Strong)
		cancel()
		if err != nil {
			return err
		}
		path := filepath.Join(spec.Dir, "state")
		if err := errors.Join(os.WriteFile(path+".new", res.Value, 0o600), os.Rename(path+".new", path)); err != nil {
			return err
		}
	}
	err = errors.Join(net.Close(), store.Close()) // Calls may still be in flight.
	stop()
	wg.Wait()
	emit(lineClosed, 0)
	return err
}

// fleet is a set of nodes that each run in a separate process.
type fleet struct {
	t     *testing.T
	spec  nodeSpec
	dirs  []string
	nodes []*nodeProcess

	registry string // directory through which the nodes discover each other

	mu    sync.Mutex // guards all following fields
	state map[uint64]byte
	calls map[byte]int
	bad   []string // calls that failed on a node that the test had not stopped
}

type nodeProcess struct {
	*proctest.Process
	incarnation int
	online      chan struct{} // closed on the first lineOnline
	quiet       chan struct{} // closed on lineQuiet
	closing     bool
	closed      bool
	once        sync.Once
}

func newFleet(t *testing.T, n, workers int) *fleet {
	t.Helper()
	f := &fleet{
		t:     t,
		spec:  nodeSpec{Network: fmt.Sprintf("%s %x", t.Name(), rand.Uint64()), Members: n, Workers: workers},
		nodes: make([]*nodeProcess, n),
		state: make(map[uint64]byte),
		calls: make(map[byte]int),

		registry: filepath.Join(t.TempDir(), "registry"),
	}
	for range n {
		f.dirs = append(f.dirs, t.TempDir())
	}
	return f
}

// start starts or restarts node i.
func (f *fleet) start(i int) {
	f.t.Helper()
	p := &nodeProcess{online: make(chan struct{}), quiet: make(chan struct{}), incarnation: 1}
	if old := f.nodes[i]; old != nil {
		p.incarnation = old.incarnation + 1
	}
	spec := f.spec
	spec.Index, spec.Incarnation, spec.Dir = i, p.incarnation, f.dirs[i]
	text, _ := json.Marshal(spec)
	p.Process = proctest.Start(f.t, proctest.Self(nodeEnv+"="+string(text), local.Env+"="+f.registry),
		proctest.OnLine(func(line string) { f.record(p, line) }))
	f.nodes[i] = p
}

// record processes a line that a node has printed.
func (f *fleet) record(p *nodeProcess, line string) {
	var letter byte
	var callID uint64
	if _, err := fmt.Sscanf(line, "%c %d", &letter, &callID); err != nil {
		return
	}
	f.mu.Lock()
	switch letter {
	case lineOnline:
		p.once.Do(func() { close(p.online) })
	case lineQuiet:
		close(p.quiet)
	case lineClosed:
		p.closed = true
	default:
		f.state[callID] = letter
		f.calls[letter]++
		if (letter == lineNotApplied || letter == lineUnknown) && !p.closing {
			f.bad = append(f.bad, line)
		}
	}
	f.mu.Unlock()
}

// kill sends SIGKILL to node i if it is running, and records its remaining output.
func (f *fleet) kill(i int) {
	if p := f.nodes[i]; p != nil {
		p.Kill()
	}
}

// stop shuts node i down gracefully.
func (f *fleet) stop(i int) {
	f.t.Helper()
	p := f.nodes[i]
	f.mu.Lock()
	p.closing = true
	f.mu.Unlock()
	p.Signal(syscall.SIGTERM)
	if err := p.Wait(); err != nil || !p.closed {
		f.t.Errorf("node %d did not close: %v", i, err)
	}
}

func (f *fleet) waitOnline(i int) {
	f.t.Helper()
	f.wait(i, "online", f.nodes[i].online)
}

func (f *fleet) wait(i int, what string, line <-chan struct{}) {
	f.t.Helper()
	select {
	case <-line:
	case <-time.After(time.Minute):
		f.t.Fatalf("node %d is not %s", i, what)
	case <-f.nodes[i].Exited():
		f.t.Fatalf("node %d has exited", i)
	}
}

func (f *fleet) counts() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return fmt.Sprintf("%d calls started, %d acknowledged, %d without effect, %d unknown",
		f.calls[lineStarted], f.calls[lineApplied], f.calls[lineNotApplied], f.calls[lineUnknown])
}

// check compares the state of each node with the outcomes that the callers saw.
func (f *fleet) check() {
	f.t.Helper()
	var all []map[uint64]uint32
	for i := range f.nodes {
		f.nodes[i].Signal(syscall.SIGUSR1)
	}
	for i := range f.nodes {
		f.wait(i, "quiet", f.nodes[i].quiet)
	}
	for i := range f.nodes {
		f.nodes[i].Signal(syscall.SIGUSR2)
	}
	for i := range f.nodes {
		path := filepath.Join(f.dirs[i], "state")
		deadline := time.Now().Add(time.Minute)
		b, err := os.ReadFile(path)
		for ; err != nil; b, err = os.ReadFile(path) {
			if time.Now().After(deadline) {
				f.t.Fatalf("node %d did not dump its state: %v", i, err)
			}
			time.Sleep(50 * time.Millisecond)
		}
		have := make(map[uint64]uint32)
		for ; len(b) > 0; b = b[12:] {
			have[binary.BigEndian.Uint64(b)] = binary.BigEndian.Uint32(b[8:])
		}
		all = append(all, have)
	}
	for i := range f.nodes {
		f.stop(i)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, have := range all {
		lost, doubled, unexpected, invented := 0, 0, 0, 0
		for callID, letter := range f.state {
			n := have[callID]
			switch {
			case n > 1:
				doubled++
			case n == 0 && letter == lineApplied:
				lost++
			case n == 1 && letter == lineNotApplied:
				unexpected++
			}
		}
		for callID := range have {
			if _, ok := f.state[callID]; !ok {
				invented++
			}
		}
		if lost+doubled+unexpected+invented > 0 {
			f.t.Errorf("node %d: %d acknowledged and lost, %d applied twice, %d applied despite ErrNotApplied, %d never sent",
				i, lost, doubled, unexpected, invented)
		}
	}
}

func testDuration(short, long time.Duration) time.Duration {
	return tier.Pick(short, short, long)
}

// TestKilledProcesses kills one node or all nodes at random times under load. Afterwards, every acknowledged command
// must be applied exactly once.
//
// defects: 9
func TestKilledProcesses(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	f := newFleet(t, 3, 8)
	for i := range f.nodes {
		f.start(i)
	}
	for i := range f.nodes {
		f.waitOnline(i)
	}
	kills, blackouts := 0, 0
	for end := time.Now().Add(testDuration(6*time.Second, 12*time.Second)); time.Now().Before(end); {
		time.Sleep(rand.N(1500 * time.Millisecond))
		if rand.N(3) == 0 {
			for i := range f.nodes {
				f.nodes[i].Signal(os.Kill)
			}
			for i := range f.nodes {
				f.kill(i)
			}
			for i := range f.nodes {
				f.start(i)
			}
			for i := range f.nodes {
				f.waitOnline(i)
			}
			blackouts++
			continue
		}
		i := rand.N(3)
		f.kill(i)
		time.Sleep(rand.N(500 * time.Millisecond))
		f.start(i)
		if rand.N(2) == 0 {
			f.waitOnline(i)
		}
		kills++
	}
	for i := range f.nodes {
		f.waitOnline(i)
	}
	f.check()
	t.Logf("%d nodes killed, %d times all at once; %s", kills, blackouts, f.counts())
}

// TestRollingRestart gracefully restarts five nodes in turn under load. No call may fail on a running node, and no call
// on a stopping node may have an unknown outcome.
func TestRollingRestart(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	f := newFleet(t, 5, 4)
	for i := range f.nodes {
		f.start(i)
	}
	for i := range f.nodes {
		f.waitOnline(i)
	}
	time.Sleep(3 * time.Second) // Wait until all nodes are voters.
	for i := range f.nodes {
		f.stop(i)
		f.start(i)
		f.waitOnline(i)
		time.Sleep(200 * time.Millisecond)
	}
	f.mu.Lock()
	if len(f.bad) > 0 || f.calls[lineUnknown] > 0 {
		t.Errorf("%d calls failed on running nodes: %.20q; %d unknown outcomes", len(f.bad), f.bad, f.calls[lineUnknown])
	}
	f.mu.Unlock()
	f.check()
	t.Logf("%s", f.counts())
}
