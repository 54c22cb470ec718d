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
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

var (
	lasts = flag.Duration("hostile.for", 10*time.Second, "how long TestThroughput lasts")
	turn  = flag.Duration("hostile.turn", time.Second, "how long it measures before the hostile peers start or stop")
	rate  = flag.Int("hostile.rate", 200, "connections of strangers a second")
	alone = flag.Bool("hostile.apart", false, "honest nodes have one processor, and hostile peers another")
	keep  = flag.Int("hostile.keep", 25, "percentage of their throughput that honest nodes must keep")
)

// settle is a pause before each measurement. In it, strangers use up what they can cost a node at once.
const settle = time.Second

// hostileProcess is the process of the hostile peers.
type hostileProcess struct {
	t *testing.T
	*proctest.Process
}

func startHostile(t *testing.T, b briefing) (p *hostileProcess, relay id.PeerAddr) {
	t.Helper()
	var opts []proctest.Option
	if *alone {
		opts = append(opts, proctest.Via(apart))
	}
	p = &hostileProcess{t, proctest.Start(t, proctest.Self(peersEnv+"=1"), opts...)}
	t.Cleanup(func() {
		p.CloseInput()
		p.Finish()
	})
	p.ask(b, &relay)
	return p, relay
}

func (p *hostileProcess) ask(line, answer any) {
	p.t.Helper()
	must(p.t, json.NewEncoder(p).Encode(line))
	must(p.t, json.Unmarshal([]byte(p.Next()), answer))
}

// load counts the commands that honest nodes execute.
type load struct{ done atomic.Int64 }

// run has many callers on each member until ctx ends.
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

// rates are how many commands are executed in a second, and in a second of the processor time that the honest nodes use.
type rates struct{ wall, processor []float64 }

// measure adds what is done now, once things have settled.
func (l *load) measure(r *rates) {
	time.Sleep(settle)
	began, used, before := time.Now(), processorTime(), l.done.Load()
	time.Sleep(*turn)
	done := float64(l.done.Load() - before)
	r.wall = append(r.wall, done/time.Since(began).Seconds())
	r.processor = append(r.processor, done/(processorTime()-used).Seconds())
}

// processorTime returns what this process has used.
func processorTime() time.Duration {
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

// attack is a network with hostile peers, which can be started and stopped.
type attack struct {
	*hostileProcess
	relay id.PeerAddr
	fool  *mosaik.Network // an honest node that has the address of the relay
}

func newAttack(t *testing.T, o *office, verify jwt.Key, net *testnet.Net, secret string) *attack {
	t.Helper()
	_, stolen, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	b := briefing{Network: net.Name(), ID: net.Node(0).NetworkID(), Secret: secret, Rate: *rate, Stolen: stolen}
	for _, n := range net.Nodes() {
		b.Nodes = append(b.Nodes, n.Addr())
	}
	b.Keys, err = verify.JWK()
	must(t, err)
	b.Tickets[0] = net.Node(1).Discovery().Me().Tickets()[0]
	b.Tickets[1], err = o.Issue(id.PeerIDOf(stolen), time.Hour, jwt.TokenID("stolen"))
	must(t, err)
	o.revoke("stolen")
	a := &attack{fool: net.Node(1)}
	a.hostileProcess, a.relay = startHostile(t, b)
	return a
}

// during runs do while the hostile peers are at work, and returns what they report.
func (a *attack) during(do func()) (r report) {
	a.t.Helper()
	ctx, stop := context.WithCancel(a.t.Context())
	a.ask("start", &r)
	var dials sync.WaitGroup
	dials.Go(func() {
		every(ctx, 200*time.Millisecond, func() { _ = a.fool.Discovery().SyncWith(ctx, a.relay) })
	})
	do()
	stop()
	dials.Wait()
	a.ask("stop", &r)
	return r
}

// Honest nodes keep their throughput while hostile peers do all that the other tests of this package have one by one.
// Unless the two are apart, what counts is the throughput in a second of processor time.
func TestThroughput(t *testing.T) {
	tier.Need(t, tier.Long, "it measures throughput")
	const secret = "secret"
	key, err := jwt.GenerateKey("EdDSA")
	must(t, err)
	public, err := key.Public()
	must(t, err)
	o, err := officeOf(key)
	must(t, err)
	net, s, members := honest(t, o, 3, testnet.Nodes(mosaik.WithSecret(secret)))
	a := newAttack(t, o, public, net, secret)

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var l load
	ended := make(chan error, 1)
	go func() { ended <- l.run(ctx, append(members, s.member)) }()
	var without, with rates
	total := report{Refused: make(map[string]int)}
	for begin := time.Now(); time.Since(begin) < *lasts; {
		l.measure(&without)
		r := a.during(func() { l.measure(&with); l.measure(&with) })
		l.measure(&without)
		for reason, n := range r.Refused {
			total.Refused[reason] += n
		}
		total.Closed += r.Closed
		total.Relayed += r.Relayed
		total.Twins += r.Twins
		total.Gained = append(total.Gained, r.Gained...)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	t.Logf("hostile peers: %+v", total)
	if len(total.Gained) > 0 || total.Refused[link.CodeBadProof.String()] == 0 { // a busy machine may not get to the rest
		t.Error("hostile peers got in, or were not there")
	}
	t.Logf("commands a second: %.0f, with hostile peers %.0f", median(without.wall), median(with.wall))
	before, during := median(without.processor), median(with.processor)
	if *alone {
		before, during = median(without.wall), median(with.wall)
	} else {
		t.Logf("in a second of processor time: %.0f, with hostile peers %.0f", before, during)
	}
	t.Logf("honest nodes keep %.0f %%", 100*during/before)
	if during < before*float64(*keep)/100 {
		t.Errorf("honest nodes keep less than %d %% of their throughput", *keep)
	}
}
