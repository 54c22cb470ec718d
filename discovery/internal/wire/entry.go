package wire

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/tickets"
)

// Limits of an entry. Every peer receives every entry, so entries must stay small.
const (
	MaxEntryBytes  = 64 << 10 // size of the encoded entry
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

// ErrIncompatible reports an entry in an unknown format.
var ErrIncompatible = errors.New("incompatible entry format")

// LimitError reports that an entry exceeds a limit.
type LimitError struct {
	What      string
	Have, Max int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%s: %d, at most %d allowed", e.What, e.Have, e.Max)
}

// Named is the ID of a tag, stream, group or function, with an optional display name.
type Named struct {
	ID   id.ID
	Name string
}

// Entry is a peer's description of itself. All lists are strictly ascending: addresses by value, and the other lists by
// ID. Entries are shared and must not be modified after construction.
type Entry struct {
	Network id.ID
	Peer    id.PeerID
	// Name is the peer's display name.
	Name string
	// Start and Update form the version, in Unix milliseconds.
	Start, Update int64
	Protocol      string
	Addrs         []string
	Tags          []Named
	Streams       []Named
	Groups        []Named
	Functions     []Named
	Tickets       []tickets.Ticket
}

// Sort sorts the lists in place and removes duplicates. The caller must own the lists.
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

// SortNamed sorts a list by ID, in place. Among duplicates it keeps the first item that has a name.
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

// MergeNamed returns the same as [SortNamed] for the concatenation of two results of SortNamed, in linear time. It does not
// modify a and b.
func MergeNamed(a, b []Named) []Named {
	out := make([]Named, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch order := a[0].ID.Compare(b[0].ID); {
		case order < 0:
			out, a = append(out, a[0]), a[1:]
		case order > 0:
			out, b = append(out, b[0]), b[1:]
		default:
			out, a, b = append(out, Named{ID: a[0].ID, Name: cmp.Or(a[0].Name, b[0].Name)}), a[1:], b[1:]
		}
	}
	return append(append(out, a...), b...)
}

// Fit drops display names until the entry is within MaxEntryBytes or has no such names left. It works backward through
// the functions, groups, streams and tags.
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

// Check returns a *[LimitError] if the entry exceeds a limit.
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

// MinSize returns the size that [Entry.Fit] could reduce the entry to if it had the given number of groups.
func (e *Entry) MinSize(groups int) int {
	other := *e
	other.Tags, other.Streams, other.Groups, other.Functions = nil, nil, nil, nil
	return other.size() + (len(e.Tags)+len(e.Streams)+groups+len(e.Functions))*(id.Size+1)
}

// GroupList is the complete list of a peer's groups, which may be longer than an entry allows.
type GroupList []Named

// Limits of a GroupList.
const (
	MaxJoinedGroups   = 16384
	MaxGroupListBytes = 3 + MaxJoinedGroups*(id.Size+1+names.Max)
)

// Fields implements [wirefmt.Message].
func (l *GroupList) Fields(c *wirefmt.Coder) { named(c, (*[]Named)(l), MaxJoinedGroups) }

// Fields implements [wirefmt.Message]. It covers everything after the format byte.
func (e *Entry) Fields(c *wirefmt.Coder) {
	c.Array(e.Network[:])
	c.Array(e.Peer[:])
	name(c, &e.Name)
	millis(c, &e.Start)
	millis(c, &e.Update)
	if e.Update < e.Start {
		c.Fail("update time precedes start time")
	}
	c.Text(&e.Protocol, maxProtocol)
	wirefmt.List(c, &e.Addrs, MaxAddrs, 1, func(addr *string, c *wirefmt.Coder) { c.Text(addr, MaxAddrBytes) })
	wirefmt.Ascending(c, e.Addrs, strings.Compare)
	for i, limit := range []int{MaxTags, MaxStreams, MaxGroups, MaxFunctions} {
		named(c, e.named()[i], limit)
	}
	wirefmt.List(c, &e.Tickets, MaxTickets, id.Size+1, func(t *tickets.Ticket, c *wirefmt.Coder) {
		c.Array(t.Class[:])
		c.Bytes(&t.Data, MaxTicketBytes)
	})
	wirefmt.Ascending(c, e.Tickets, compareTickets)
}

// Append appends the encoding of a sorted entry to dst.
func (e *Entry) Append(dst []byte) []byte { return wirefmt.Append(append(dst, entryFormat), e) }

// DecodeEntry decodes an entry. The result shares no memory with b.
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
