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
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/tickets"
)

const (
	maxTicketSize       = 16 << 10 // limit for any ticket in a peer entry, in bytes
	maxUncompressedSize = 64 << 10 // limit for a decompressed ticket, in bytes
	maxKind             = 64
	reportDomain        = "mosaik attest 1" // domain separator of the report data
)

// Proof is the decoded content of an attestation ticket.
type Proof struct {
	Network  id.ID     // Network is the only network on which the ticket is valid.
	Peer     id.PeerID // Peer is the only peer for which the ticket is valid.
	Issued   time.Time // Issued and Expires are based on the peer's clock.
	Expires  time.Time
	Evidence Evidence
}

// Issue returns a ticket that attests the local guest. The ticket is valid for one peer on one network, for the
// duration life, which is truncated to milliseconds. The error wraps [ErrUnavailable] if the host cannot attest.
//
// The peer's private key must never leave the guest's memory, because anyone with the key can use the ticket elsewhere.
// [Keep] enforces this.
func Issue(ctx context.Context, a Attester, network id.ID, peer id.PeerID, life time.Duration) (tickets.Ticket, error) {
	if a == nil {
		return tickets.Ticket{}, errors.New("attest: issue a ticket: the attester is nil")
	}
	if life < time.Millisecond {
		return tickets.Ticket{}, fmt.Errorf("attest: issue a ticket: the lifetime is %v, want at least 1ms", life)
	}
	now := time.UnixMilli(time.Now().UnixMilli())
	p := Proof{Network: network, Peer: peer, Issued: now, Expires: now.Add(life)}
	e, err := a.Attest(ctx, p.Report())
	if err != nil {
		return tickets.Ticket{}, fmt.Errorf("attest: issue a ticket: %w", err)
	}
	p.Evidence = e
	data, err := p.marshal()
	if errors.Is(err, errTooLarge) && len(e.Log) > 0 {
		p.Evidence.Log = nil // The log is optional.
		data, err = p.marshal()
	}
	if err != nil {
		return tickets.Ticket{}, fmt.Errorf("attest: issue a ticket: %w", err)
	}
	return tickets.Ticket{Class: class, Data: data}, nil
}

// Read decodes a ticket without verifying its evidence. Use the result only for display; use a validator for
// authorization.
func Read(t tickets.Ticket) (Proof, error) {
	if t.Class != class {
		return Proof{}, fmt.Errorf("attest: read a ticket: the class is %s, want %s", t.Class.Short(), class.Short())
	}
	return unmarshal(t.Data)
}

// Report returns the report data that binds evidence to this ticket: a digest of the network, the peer and the times.
func (p *Proof) Report() (report [64]byte) {
	c := wirefmt.To(nil)
	label := reportDomain
	c.Text(&label, len(reportDomain))
	p.boundFields(&c)
	h := blake3.New()
	_, _ = h.Write(c.Written())
	_, _ = h.Digest().Read(report[:])
	return report
}

// boundFields encodes or decodes the fields to which the evidence is bound.
func (p *Proof) boundFields(c *wirefmt.Coder) {
	c.Array(p.Network[:])
	c.Array(p.Peer[:])
	timeField(c, &p.Issued)
	timeField(c, &p.Expires)
}

// timeField encodes or decodes a time as Unix milliseconds.
func timeField(c *wirefmt.Coder, t *time.Time) {
	const maxMillis = 1 << 48 // the year 10889
	ms := t.UnixMilli()
	wirefmt.Int(c, &ms, maxMillis)
	if !c.Writes() {
		*t = time.UnixMilli(ms)
	}
}

// wireProof is the wire encoding of a Proof, before compression.
type wireProof Proof

// Fields implements wirefmt.Message.
func (p *wireProof) Fields(c *wirefmt.Coder) {
	(*Proof)(p).boundFields(c)
	c.Text(&p.Evidence.Kind, maxKind)
	c.Bytes(&p.Evidence.Quote, maxUncompressedSize)
	c.Bytes(&p.Evidence.Log, maxUncompressedSize)
}

var errTooLarge = fmt.Errorf("the evidence does not fit into a ticket of at most %d bytes", maxTicketSize)

func (p *Proof) marshal() ([]byte, error) {
	raw := wirefmt.Append(nil, (*wireProof)(p))
	if len(raw) > maxUncompressedSize {
		return nil, errTooLarge
	}
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(raw); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	if out.Len() > maxTicketSize {
		return nil, errTooLarge
	}
	return out.Bytes(), nil
}

func unmarshal(data []byte) (p Proof, err error) {
	if len(data) > maxTicketSize {
		return p, fmt.Errorf("the ticket has %d bytes, want at most %d", len(data), maxTicketSize)
	}
	in := bytes.NewReader(data)
	r := flate.NewReader(in)
	raw, err := io.ReadAll(io.LimitReader(r, maxUncompressedSize+1))
	switch {
	case err != nil:
		return p, fmt.Errorf("the ticket is malformed: %w", err)
	case len(raw) > maxUncompressedSize:
		return p, fmt.Errorf("the content of the ticket has more than %d bytes", maxUncompressedSize)
	case in.Len() > 0:
		return p, errors.New("the ticket is malformed: trailing data after its end")
	}
	if err := wirefmt.Decode(raw, (*wireProof)(&p)); err != nil {
		return Proof{}, fmt.Errorf("the ticket is malformed: %w", err)
	}
	return p, nil
}
