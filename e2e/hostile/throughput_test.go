//go:build unix

package hostile

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

var (
	duration     = flag.Duration("hostile.for", 10*time.Second, "duration of TestThroughput")
	sampleTime   = flag.Duration("hostile.turn", time.Second, "duration of each measurement")
	rate         = flag.Int("hostile.rate", 200, "hostile connection attempts per second")
	separateCPUs = flag.Bool("hostile.apart", false, "pin honest nodes and hostile peers to separate CPUs")
	minPercent   = flag.Int("hostile.keep", 25, "percentage of their throughput that honest nodes must keep")
)

// warmup is the delay before each measurement. It lets the strangers use up the nodes' burst allowance.
const warmup = time.Second

// hostileProcess is the process of the hostile peers.
type hostileProcess struct {
	t *testing.T
	*proctest.Process
}

func startHostile(t *testing.T, b peersConfig) (p *hostileProcess, relay id.PeerAddr) {
	t.Helper()
	var opts []proctest.Option
	if *separateCPUs {
		opts = append(opts, proctest.Via(onSeparateCPU))
	}
	p = &hostileProcess{t, proctest.Start(t, proctest.Self(peersEnv+"=1"), opts...)}
	t.Cleanup(func() {
		p.CloseInput()
		p.Finish()
	})
	p.request(b, &relay)
	return p, relay
}

func (p *hostileProcess) request(line, resp any) {
	p.t.Helper()
	must(p.t, json.NewEncoder(p).Encode(line))
	must(p.t, json.Unmarshal([]byte(p.Next()), resp))
}

// load counts the commands that honest nodes execute.
type load struct{ done atomic.Int64 }

// run runs 32 callers per member until ctx is done.
func (l *load) run(ctx context.Context, members []*member) error {
	errs := make([]error, 32*len(members))
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			for {
				_, err := members[i%len(members)].group.Execute(ctx, 1)
				if ctx.Err() != nil {
					return
				}
				if err != nil {
					errs[i] = err
					return
				}
				l.done.Add(1)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// rates holds throughput samples, in commands per second of wall time and per second of the honest nodes' CPU time.
type rates struct{ wall, cpu []float64 }

// measure adds a sample to r after the warmup.
func (l *load) measure(r *rates) {
	time.Sleep(warmup)
	start, used, before := time.Now(), cpuTime(), l.done.Load()
	time.Sleep(*sampleTime)
	done := float64(l.done.Load() - before)
	r.wall = append(r.wall, done/time.Since(start).Seconds())
	r.cpu = append(r.cpu, done/(cpuTime()-used).Seconds())
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func median(all []float64) float64 {
	all = slices.Sorted(slices.Values(all))
	return all[len(all)/2]
}

// attack controls the hostile peers of a test network.
type attack struct {
	*hostileProcess
	relay  id.PeerAddr
	dialer *mosaik.Network // an honest node that dials the relay
}

func newAttack(t *testing.T, o *issuer, verify jwt.Key, net *testnet.Net, secret string) *attack {
	t.Helper()
	_, stolen, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	b := peersConfig{Network: net.Name(), ID: net.Node(0).NetworkID(), Secret: secret, Rate: *rate, Stolen: stolen}
	for _, n := range net.Nodes() {
		b.Nodes = append(b.Nodes, n.Addr())
	}
	b.Keys, err = verify.JWK()
	must(t, err)
	b.Tickets[0] = net.Node(1).Discovery().Me().Tickets()[0]
	b.Tickets[1], err = o.Issue(id.PeerIDOf(stolen), time.Hour, jwt.TokenID("stolen"))
	must(t, err)
	o.revoke("stolen")
	a := &attack{dialer: net.Node(1)}
	a.hostileProcess, a.relay = startHostile(t, b)
	return a
}

// during runs do while the hostile peers are active, and returns their report.
func (a *attack) during(do func()) (r report) {
	a.t.Helper()
	ctx, stop := context.WithCancel(a.t.Context())
	a.request("start", &r)
	var dials sync.WaitGroup
	dials.Go(func() {
		every(ctx, 200*time.Millisecond, func() { _ = a.dialer.Discovery().SyncWith(ctx, a.relay) })
	})
	do()
	stop()
	dials.Wait()
	a.request("stop", &r)
	return r
}

// Honest nodes keep their throughput while hostile peers do everything that the other tests cover individually. Without
// -hostile.apart, throughput is measured per second of CPU time.
func TestThroughput(t *testing.T) {
	tier.Need(t, tier.Long, "it measures throughput")
	const secret = "secret"
	key, err := jwt.GenerateKey("EdDSA")
	must(t, err)
	public, err := key.Public()
	must(t, err)
	o, err := issuerWithKey(key)
	must(t, err)
	net, s, members := startHonestNodes(t, o, 3, testnet.Nodes(mosaik.WithSecret(secret)))
	a := newAttack(t, o, public, net, secret)

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var l load
	ended := make(chan error, 1)
	go func() { ended <- l.run(ctx, append(members, s.member)) }()
	var without, with rates
	total := report{Rejected: make(map[string]int)}
	for start := time.Now(); time.Since(start) < *duration; {
		l.measure(&without)
		r := a.during(func() { l.measure(&with); l.measure(&with) })
		l.measure(&without)
		for reason, n := range r.Rejected {
			total.Rejected[reason] += n
		}
		total.Closed += r.Closed
		total.Relayed += r.Relayed
		total.Equivocations += r.Equivocations
		total.Gained = append(total.Gained, r.Gained...)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	t.Logf("hostile peers: %+v", total)
	// on a busy host, the other counts may be zero
	if len(total.Gained) > 0 || total.Rejected[link.CodeBadProof.String()] == 0 {
		t.Error("hostile peers gained access, or made no attempt")
	}
	t.Logf("commands per second: %.0f, with hostile peers %.0f", median(without.wall), median(with.wall))
	before, during := median(without.cpu), median(with.cpu)
	if *separateCPUs {
		before, during = median(without.wall), median(with.wall)
	} else {
		t.Logf("commands per CPU second: %.0f, with hostile peers %.0f", before, during)
	}
	t.Logf("honest nodes keep %.0f %%", 100*during/before)
	if during < before*float64(*minPercent)/100 {
		t.Errorf("honest nodes keep less than %d %% of their throughput", *minPercent)
	}
}
