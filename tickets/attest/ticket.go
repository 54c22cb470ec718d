package attest

import (
	"bytes"
	"compress/flate"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
	"github.com/mosaik-go/mosaik/tickets"
)

const (
	maxTicket   = 16 << 10 // bytes of any ticket on the entry of a node
	maxUnpacked = 64 << 10 // bytes of the content of a ticket
	maxKind     = 64
	binding     = "mosaik attest 1" // begins what the report is the digest of
)

// Proof is the content of a ticket.
type Proof struct {
	Network  id.ID     // the ticket is valid on this network only
	Peer     id.PeerID // and for this peer only
	Issued   time.Time // by the clock of the peer's machine
	Expires  time.Time
	Evidence Evidence
}

// Issue returns a ticket that proves what the machine of this process runs. It is valid on one network, for one peer and
// for the duration life, counted in milliseconds. The error wraps [ErrUnavailable] if the machine cannot attest.
//
// Issue only for a peer whose private key never leaves the memory of this machine: with the key, the ticket can be used
// elsewhere. [Keep] checks that.
func Issue(ctx context.Context, a Attester, network id.ID, peer id.PeerID, life time.Duration) (tickets.Ticket, error) {
	if a == nil {
		return tickets.Ticket{}, errors.New("attest: issue a ticket: the attester is nil")
	}
	if life < time.Millisecond {
		return tickets.Ticket{}, fmt.Errorf("attest: issue a ticket: its life is %v, want at least 1ms", life)
	}
	now := time.UnixMilli(time.Now().UnixMilli())
	p := Proof{Network: network, Peer: peer, Issued: now, Expires: now.Add(life)}
	e, err := a.Attest(ctx, p.Report())
	if err != nil {
		return tickets.Ticket{}, fmt.Errorf("attest: issue a ticket: %w", err)
	}
	p.Evidence = e
	data, err := p.pack()
	if errors.Is(err, errTooLarge) && len(e.Log) > 0 {
		p.Evidence.Log = nil // it only explains
		data, err = p.pack()
	}
	if err != nil {
		return tickets.Ticket{}, fmt.Errorf("attest: issue a ticket: %w", err)
	}
	return tickets.Ticket{Class: class, Data: data}, nil
}

// Read decodes a ticket. It does not check the evidence: use the result to show the ticket, and a validator to decide on
// access.
func Read(t tickets.Ticket) (Proof, error) {
	if t.Class != class {
		return Proof{}, fmt.Errorf("attest: read a ticket: it is of class %s, want %s", t.Class.Short(), class.Short())
	}
	return unpack(t.Data)
}

// Report returns what evidence for this ticket must contain: a digest of the network, the peer and the times.
func (p *Proof) Report() (report [64]byte) {
	c := wirefmt.To(nil)
	label := binding
	c.Text(&label, len(binding))
	p.bound(&c)
	h := blake3.New()
	_, _ = h.Write(c.Written())
	_, _ = h.Digest().Read(report[:])
	return report
}

// bound describes the fields that the evidence is bound to.
func (p *Proof) bound(c *wirefmt.Cursor) {
	c.Array(p.Network[:])
	c.Array(p.Peer[:])
	moment(c, &p.Issued)
	moment(c, &p.Expires)
}

// moment is a time in milliseconds since 1970.
func moment(c *wirefmt.Cursor, t *time.Time) {
	const most = 1 << 48 // the year 10889
	ms := t.UnixMilli()
	wirefmt.Int(c, &ms, most)
	if !c.Writes() {
		*t = time.UnixMilli(ms)
	}
}

// content is a proof in a ticket.
type content Proof

// Fields implements wirefmt.Message.
func (p *content) Fields(c *wirefmt.Cursor) {
	(*Proof)(p).bound(c)
	c.Text(&p.Evidence.Kind, maxKind)
	c.Bytes(&p.Evidence.Quote, maxUnpacked)
	c.Bytes(&p.Evidence.Log, maxUnpacked)
}

var errTooLarge = fmt.Errorf("the evidence does not fit into a ticket, which has at most %d bytes", maxTicket)

func (p *Proof) pack() ([]byte, error) {
	text := wirefmt.Append(nil, (*content)(p))
	if len(text) > maxUnpacked {
		return nil, errTooLarge
	}
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(text); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	if out.Len() > maxTicket {
		return nil, errTooLarge
	}
	return out.Bytes(), nil
}

func unpack(data []byte) (p Proof, err error) {
	if len(data) > maxTicket {
		return p, fmt.Errorf("the ticket has %d bytes, want at most %d", len(data), maxTicket)
	}
	in := bytes.NewReader(data)
	r := flate.NewReader(in)
	text, err := io.ReadAll(io.LimitReader(r, maxUnpacked+1))
	switch {
	case err != nil:
		return p, fmt.Errorf("the ticket is damaged: %w", err)
	case len(text) > maxUnpacked:
		return p, fmt.Errorf("the content of the ticket has more than %d bytes", maxUnpacked)
	case in.Len() > 0:
		return p, errors.New("the ticket is damaged: there are bytes behind its end")
	}
	if err := wirefmt.Decode(text, (*content)(&p)); err != nil {
		return Proof{}, fmt.Errorf("the ticket is damaged: %w", err)
	}
	return p, nil
}
