package hostile

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// peersEnv is the environment variable that makes the test binary run as the hostile peers.
const peersEnv = "MOSAIK_HOSTILE_PEERS"

// peersConfig describes the test network to the hostile peers. They read it from standard input and respond with the
// address of their relay. Each further input line starts or stops them, and they respond with a report.
type peersConfig struct {
	Network string
	ID      id.ID // network ID
	Secret  string
	Nodes   []id.PeerAddr // the honest nodes
	Rate    int           // connection attempts per second
	Stolen  []byte        // private key of a node whose ticket is revoked

	// Tickets holds the tickets of two thieves that know the secret. The first thief presents an honest node's ticket,
	// and the second uses the stolen key with its revoked ticket.
	Tickets [2]tickets.Ticket
	Keys    json.RawMessage // keys that verify tickets
}

// report counts what the hostile peers have done since they were last started.
type report struct {
	Rejected      map[string]int // rejected connections, by reason
	Closed        int            // connections that failed without a reason
	Relayed       int            // relayed proofs
	Equivocations int            // peer entries signed twice
	Gained        []string       // resources that were accessed without authorization
}

// peers is the state of the hostile process.
type peers struct {
	peersConfig
	sockets   []string
	strangers []*stranger
	relay     *relay
	validator tickets.Validator

	mu sync.Mutex // guards all following fields
	report
	hello, proof []byte // captured from an honest node
}

func peersMain() error {
	in, out := bufio.NewScanner(os.Stdin), json.NewEncoder(os.Stdout)
	in.Buffer(nil, 1<<20)
	p := new(peers)
	if !in.Scan() {
		return errors.New("no configuration on standard input")
	}
	if err := json.Unmarshal(in.Bytes(), &p.peersConfig); err != nil {
		return err
	}
	for _, n := range p.Nodes {
		s, err := socket(n)
		if err != nil {
			return err
		}
		p.sockets = append(p.sockets, s)
	}
	for range 50 {
		s, err := newStranger()
		if err != nil {
			return err
		}
		p.strangers = append(p.strangers, s)
	}
	key, err := jwt.ParseKey(p.Keys)
	if err == nil {
		p.validator, err = jwt.NewValidator(jwt.Keys(key))
	}
	if err == nil {
		p.relay, err = newRelay(p.sockets[len(p.sockets)-1])
	}
	if err != nil {
		return err
	}
	defer p.relay.close()
	if err := out.Encode(p.relay.addr()); err != nil {
		return err
	}
	for in.Scan() { // start
		ctx, stop := context.WithCancel(context.Background())
		p.report = report{Rejected: make(map[string]int)}
		wait, err := p.start(ctx)
		if err == nil {
			p.mu.Lock()
			err = out.Encode(p.report)
			p.mu.Unlock()
		}
		stopped := in.Scan()
		stop()
		if err := errors.Join(err, wait()); err != nil || !stopped {
			return err
		}
		if err := out.Encode(p.report); err != nil {
			return err
		}
	}
	return nil
}

// start starts all hostile peers, which run until ctx is done. The returned function waits for them to stop.
func (p *peers) start(ctx context.Context) (wait func() error, err error) {
	var wg sync.WaitGroup
	var nodes []*mosaik.Network
	wait = func() error {
		wg.Wait()
		var errs []error
		for _, n := range nodes {
			errs = append(errs, n.Close())
		}
		return errors.Join(errs...)
	}
	_, fresh, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return wait, err
	}
	for i, key := range []ed25519.PrivateKey{fresh, p.Stolen} {
		n, err := mosaik.New(ctx, p.Network, mosaik.WithPrivateKey(key), mosaik.WithSecret(p.Secret), mosaik.WithBootstrap(p.Nodes...),
			mosaik.WithListen("127.0.0.1:0"), mosaik.WithReach(mosaik.Host), mosaik.WithoutRegistry(), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			return wait, err
		}
		nodes = append(nodes, n)
		if err := n.Discovery().AddTicket(p.Tickets[i]); err != nil {
			return wait, err
		}
		m, err := newMember(n, p.validator)
		if err != nil {
			return wait, err
		}
		wg.Go(func() { every(ctx, 100*time.Millisecond, func() { p.tryServices(ctx, m) }) })
	}
	wg.Go(func() { every(ctx, 100*time.Millisecond, func() { p.equivocate(nodes, fresh) }) })
	wg.Go(func() {
		for {
			select {
			case h := <-p.relay.captures:
				p.recordCapture(h)
			case <-ctx.Done():
				return
			}
		}
	})
	p.flood(ctx, &wg)
	return wait, nil
}

// flood makes strangers connect at the configured rate.
func (p *peers) flood(ctx context.Context, wg *sync.WaitGroup) {
	n := 0
	wg.Go(func() {
		every(ctx, time.Second/time.Duration(p.Rate), func() {
			n++
			i := n
			wg.Go(func() { p.tryConnect(ctx, p.strangers[i%len(p.strangers)], i) })
		})
	})
}

// every calls do at the given interval until ctx is done. It catches up on missed calls.
func every(ctx context.Context, interval time.Duration, do func()) {
	for next := time.Now(); ; next = next.Add(interval) {
		select {
		case <-time.After(time.Until(next)):
			do()
		case <-ctx.Done():
			return
		}
	}
}

// tryConnect makes a stranger connect to a node with a forged or replayed proof.
func (p *peers) tryConnect(ctx context.Context, s *stranger, n int) {
	p.mu.Lock()
	hello, proof := p.hello, p.proof
	p.mu.Unlock()
	if n%2 == 0 || hello == nil {
		hello, proof = helloTo(p.ID), randomProof()
	}
	code, err := s.attempt(ctx, p.sockets[n%len(p.sockets)], hello, proof)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil:
		p.Closed++
	case code == link.CodeSuccess:
		p.Gained = append(p.Gained, "the network")
	default:
		p.Rejected[code.String()]++
	}
}

// recordCapture records the handshake that an honest node sent to the relay.
func (p *peers) recordCapture(h capture) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.err == nil && h.code == link.CodeSuccess {
		p.Gained = append(p.Gained, "the network, through a relay")
		return
	}
	p.Relayed++
	if len(h.proof) > 0 { // otherwise the second node rejected the hello
		p.hello, p.proof = h.hello, h.proof
	}
}

// tryServices makes a thief try to use the group, the stream and the function.
func (p *peers) tryServices(ctx context.Context, m *member) {
	got := m.accessible(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Gained = append(p.Gained, got...)
}

// equivocate signs a second peer entry for the first node, and lets the second node gossip it.
func (p *peers) equivocate(nodes []*mosaik.Network, key ed25519.PrivateKey) {
	const text, other = "version all", "version one"
	d := nodes[0].Discovery()
	if err := d.RemoveTicketsOf(id.Of("opinion")); err != nil {
		return
	}
	if err := d.AddTicket(tickets.Ticket{Class: id.Of("opinion"), Data: []byte(text)}); err != nil {
		return
	}
	e := node.Of(nodes[0]).Agent.MarshalEntry()
	conflicting, err := conflictingEntry(e, nodes[0].NetworkID(), key, text, other)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && node.Of(nodes[1]).Agent.ApplyEntry(conflicting) == nil {
		p.Equivocations++
	}
}
