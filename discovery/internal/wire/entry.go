package wire

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
	"github.com/mosaik-go/mosaik/tickets"
)

// What an entry may hold. An entry goes to every peer of the network, so it has to stay small.
const (
	MaxEntryBytes  = 64 << 10 // the encoded entry
	MaxAddrs       = 32
	MaxAddrBytes   = 256
	MaxTags        = 256
	MaxStreams     = 1024
	MaxGroups      = 1536
	MaxFunctions   = 512
	MaxTickets     = 64
	MaxTicketBytes = 16 << 10
	maxProtocol    = 32
)

// entryFormat is the first byte of an encoded entry.
const entryFormat = 3

// ErrIncompatible reports an entry of a format that this version does not know.
var ErrIncompatible = errors.New("incompatible entry format")

// LimitError reports that something exceeds what an entry may hold.
type LimitError struct {
	What      string
	Have, Max int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%s: %d, at most %d allowed", e.What, e.Have, e.Max)
}

// Named is the id of a tag, stream or group, and its readable name; empty: it has none.
type Named struct {
	ID   id.ID
	Name string
}

// Entry is what a peer says of itself. Addrs, Tags, Streams, Groups, Functions (by id) and Tickets (by ticket id) are
// strictly ascending. Entries are shared and never changed once made.
type Entry struct {
	Network       id.ID
	Peer          id.PeerID
	Name          string // of the peer, readable
	Start, Update int64  // the version, milliseconds since the Unix epoch
	Protocol      string
	Addrs         []string
	Tags          []Named
	Streams       []Named
	Groups        []Named
	Functions     []Named
	Tickets       []tickets.Ticket
}

// Sort brings the lists into their order and removes duplicates. The lists must belong to the caller.
func (e *Entry) Sort() {
	slices.Sort(e.Addrs)
	e.Addrs = slices.Compact(e.Addrs)
	for _, list := range e.named() {
		*list = SortNamed(*list)
	}
	slices.SortFunc(e.Tickets, compareTickets)
	e.Tickets = slices.CompactFunc(e.Tickets, func(a, b tickets.Ticket) bool { return compareTickets(a, b) == 0 })
}

func (e *Entry) named() []*[]Named { return []*[]Named{&e.Tags, &e.Streams, &e.Groups, &e.Functions} }

// SortNamed sorts a list by id, in place. Of several with one id it keeps the first that has a name.
func SortNamed(list []Named) []Named {
	slices.SortStableFunc(list, func(a, b Named) int {
		if c := a.ID.Compare(b.ID); c != 0 || (a.Name == "") == (b.Name == "") {
			return c
		} else if a.Name == "" {
			return 1
		}
		return -1
	})
	return slices.CompactFunc(list, func(a, b Named) bool { return a.ID == b.ID })
}

// Fit leaves out names of groups, streams and tags, the last first, until the entry is small enough or has none left.
func (e *Entry) Fit() {
	excess := e.size() - MaxEntryBytes
	for _, list := range slices.Backward(e.named()) {
		if excess <= 0 {
			return
		}
		*list = slices.Clone(*list)
		for i := len(*list) - 1; i >= 0 && excess > 0; i-- {
			excess -= len((*list)[i].Name)
			(*list)[i].Name = ""
		}
	}
}

func compareTickets(a, b tickets.Ticket) int { return a.ID().Compare(b.ID()) }

// Check returns a *[LimitError] when the entry holds more than it may.
func (e *Entry) Check() error {
	for _, l := range []LimitError{
		{"addresses", len(e.Addrs), MaxAddrs},
		{"tags", len(e.Tags), MaxTags},
		{"streams", len(e.Streams), MaxStreams},
		{"groups", len(e.Groups), MaxGroups},
		{"functions", len(e.Functions), MaxFunctions},
		{"tickets", len(e.Tickets), MaxTickets},
		{"bytes of the protocol name", len(e.Protocol), maxProtocol},
		{"bytes of the name", len(e.Name), names.Max},
	} {
		if l.Have > l.Max {
			return &l
		}
	}
	for _, a := range e.Addrs {
		if len(a) > MaxAddrBytes {
			return &LimitError{"bytes of an address", len(a), MaxAddrBytes}
		}
	}
	for _, t := range e.Tickets {
		if len(t.Data) > MaxTicketBytes {
			return &LimitError{"bytes of a ticket", len(t.Data), MaxTicketBytes}
		}
	}
	if n := e.size(); n > MaxEntryBytes {
		return &LimitError{"bytes of the entry", n, MaxEntryBytes}
	}
	return nil
}

// size returns an upper bound of the encoded size that is at most a few dozen bytes too high.
func (e *Entry) size() int {
	n := 1 + 2*id.Size + 1 + len(e.Name) + 2*8 + 1 + len(e.Protocol) + 6*3
	for _, a := range e.Addrs {
		n += 2 + len(a)
	}
	for _, list := range e.named() {
		for _, x := range *list {
			n += id.Size + 1 + len(x.Name)
		}
	}
	for _, t := range e.Tickets {
		n += id.Size + 3 + len(t.Data)
	}
	return n
}

// Fields implements [wirefmt.Message], for what follows the format.
func (e *Entry) Fields(c *wirefmt.Cursor) {
	c.Array(e.Network[:])
	c.Array(e.Peer[:])
	name(c, &e.Name)
	moment(c, &e.Start)
	moment(c, &e.Update)
	if e.Update < e.Start {
		c.Fail("an update before the start")
	}
	c.Text(&e.Protocol, maxProtocol)
	wirefmt.List(c, &e.Addrs, MaxAddrs, 1, func(addr *string, c *wirefmt.Cursor) { c.Text(addr, MaxAddrBytes) })
	wirefmt.Ascending(c, e.Addrs, strings.Compare)
	for i, most := range []int{MaxTags, MaxStreams, MaxGroups, MaxFunctions} {
		named(c, e.named()[i], most)
	}
	wirefmt.List(c, &e.Tickets, MaxTickets, id.Size+1, func(t *tickets.Ticket, c *wirefmt.Cursor) {
		c.Array(t.Class[:])
		c.Bytes(&t.Data, MaxTicketBytes)
	})
	wirefmt.Ascending(c, e.Tickets, compareTickets)
}

// Append appends the encoding of a sorted entry to dst.
func (e *Entry) Append(dst []byte) []byte { return wirefmt.Append(append(dst, entryFormat), e) }

// DecodeEntry reads an encoded entry. The entry shares no memory with b.
func DecodeEntry(b []byte) (*Entry, error) {
	switch {
	case len(b) == 0 || len(b) > MaxEntryBytes:
		return nil, fmt.Errorf("entry: %w: %d bytes, at most %d allowed", wirefmt.ErrMalformed, len(b), MaxEntryBytes)
	case b[0] != entryFormat:
		return nil, fmt.Errorf("entry: format %d: %w", b[0], ErrIncompatible)
	}
	e := new(Entry)
	if err := wirefmt.Decode(b[1:], e); err != nil {
		return nil, fmt.Errorf("entry: %w", err)
	}
	return e, nil
}
