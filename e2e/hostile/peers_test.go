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
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// peersEnv makes the test binary the process of the hostile peers.
const peersEnv = "MOSAIK_HOSTILE_PEERS"

// briefing is what the hostile peers know of a network. They read it from standard input, and answer with the address of
// their relay. Then each line starts or ends their work, and is answered with a report.
type briefing struct {
	Network string
	ID      id.ID // of the network
	Secret  string
	Nodes   []id.PeerAddr // the honest ones
	Rate    int           // connections of strangers a second
	Stolen  []byte        // private key of a node whose ticket is revoked

	// Two thieves know the secret: one carries the ticket of an honest node, and the other has the stolen key and its ticket.
	Tickets [2]tickets.Ticket
	Keys    json.RawMessage // that verify tickets
}

// report is what the hostile peers have done since they were started.
type report struct {
	Refused map[string]int // connections of strangers, by the reason that they were told
	Closed  int            // those that were told none
	Relayed int            // proofs
	Twins   int            // entries signed twice
	Gained  []string       // what hostile peers got to and should not
}

// peers is the process of the hostile peers.
type peers struct {
	briefing
	sockets   []string
	strangers []*stranger
	relay     *relay
	valid     tickets.Validator

	mu sync.Mutex // guards all following fields
	report
	hello, proof []byte // of an honest node
}

func peersMain() error {
	in, out := bufio.NewScanner(os.Stdin), json.NewEncoder(os.Stdout)
	in.Buffer(nil, 1<<20)
	p := new(peers)
	if !in.Scan() {
		return errors.New("no briefing")
	}
	if err := json.Unmarshal(in.Bytes(), &p.briefing); err != nil {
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
		p.valid, err = jwt.NewValidator(jwt.Keys(key))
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
		p.report = report{Refused: make(map[string]int)}
		end, err := p.start(ctx)
		if err == nil {
			p.mu.Lock()
			err = out.Encode(p.report)
			p.mu.Unlock()
		}
		stopped := in.Scan()
		stop()
		if err := errors.Join(err, end()); err != nil || !stopped {
			return err
		}
		if err := out.Encode(p.report); err != nil {
			return err
		}
	}
	return nil
}

// start has all hostile peers begin. The returned function waits until they have ended with ctx.
func (p *peers) start(ctx context.Context) (end func() error, err error) {
	var wg sync.WaitGroup
	var nodes []*mosaik.Network
	end = func() error {
		wg.Wait()
		var errs []error
		for _, n := range nodes {
			errs = append(errs, n.Close())
		}
		return errors.Join(errs...)
	}
	_, fresh, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return end, err
	}
	for i, key := range []ed25519.PrivateKey{fresh, p.Stolen} {
		n, err := mosaik.New(ctx, p.Network, mosaik.WithPrivateKey(key), mosaik.WithSecret(p.Secret), mosaik.WithBootstrap(p.Nodes...),
			mosaik.WithListen("127.0.0.1:0"), mosaik.WithReach(mosaik.Host), mosaik.WithoutRegistry(), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			return end, err
		}
		nodes = append(nodes, n)
		if err := n.Discovery().AddTicket(p.Tickets[i]); err != nil {
			return end, err
		}
		m, err := newMember(n, p.valid)
		if err != nil {
			return end, err
		}
		wg.Go(func() { every(ctx, 100*time.Millisecond, func() { p.steal(ctx, m) }) })
	}
	wg.Go(func() { every(ctx, 100*time.Millisecond, func() { p.lie(nodes, fresh) }) })
	wg.Go(func() {
		for {
			select {
			case h := <-p.relay.heard:
				p.listen(h)
			case <-ctx.Done():
				return
			}
		}
	})
	p.flood(ctx, &wg)
	return end, nil
}

// flood has strangers try to connect at the given rate.
func (p *peers) flood(ctx context.Context, wg *sync.WaitGroup) {
	n := 0
	wg.Go(func() {
		every(ctx, time.Second/time.Duration(p.Rate), func() {
			n++
			i := n
			wg.Go(func() { p.knock(ctx, p.strangers[i%len(p.strangers)], i) })
		})
	})
}

// every calls do in even intervals, and makes up for those that were missed, until ctx ends.
func every(ctx context.Context, pause time.Duration, do func()) {
	for next := time.Now(); ; next = next.Add(pause) {
		select {
		case <-time.After(time.Until(next)):
			do()
		case <-ctx.Done():
			return
		}
	}
}

// knock has a stranger try to connect to a node, with a proof that it made up or heard.
func (p *peers) knock(ctx context.Context, s *stranger, n int) {
	p.mu.Lock()
	hello, proof := p.hello, p.proof
	p.mu.Unlock()
	if n%2 == 0 || hello == nil {
		hello, proof = helloTo(p.ID), noProof()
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
		p.Refused[code.String()]++
	}
}

// listen keeps what an honest node said to the relay.
func (p *peers) listen(h heard) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.err == nil && h.code == link.CodeSuccess {
		p.Gained = append(p.Gained, "the network, through a relay")
		return
	}
	p.Relayed++
	if len(h.proof) > 0 { // else the other node has rejected the connection
		p.hello, p.proof = h.hello, h.proof
	}
}

// steal has a thief try to use everything.
func (p *peers) steal(ctx context.Context, m *member) {
	got := m.served(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Gained = append(p.Gained, got...)
}

// lie signs a second entry of the first node, and has the other one pass it on.
func (p *peers) lie(nodes []*mosaik.Network, key ed25519.PrivateKey) {
	const text, other = "said to all", "said to one"
	d := nodes[0].Discovery()
	if err := d.RemoveTicketsOf(id.Of("opinion")); err != nil {
		return
	}
	if err := d.AddTicket(tickets.Ticket{Class: id.Of("opinion"), Data: []byte(text)}); err != nil {
		return
	}
	e := node.Of(nodes[0]).Agent.MarshalEntry()
	twin, err := twinOf(e, nodes[0].NetworkID(), key, text, other)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && node.Of(nodes[1]).Agent.ApplyEntry(twin) == nil {
		p.Twins++
	}
}
