package discovery

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
)

var (
	entryNetwork = id.Of("entry test")
	entryKey     = keyOf(1)
	entryAddr    = PeerAddr{ID: id.PeerIDOf(entryKey), Addrs: []string{"/ip4/127.0.0.1/tcp/2", "/ip4/127.0.0.1/tcp/1"}}
)

func testEntry(t *testing.T) PeerEntry {
	t.Helper()
	e, err := NewEntry(entryNetwork, entryAddr).WithTags("a", "b")
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func signedBytes(t *testing.T, e PeerEntry) []byte {
	t.Helper()
	s, err := e.sign(entryKey)
	if err != nil {
		t.Fatal(err)
	}
	return s.Append(nil)
}

// discovery: entry/signed…invalid_signature
func TestEntryWithInvalidSignature(t *testing.T) {
	t.Parallel()
	raw := signedBytes(t, testEntry(t))
	for bit := range 8 {
		bad := bytes.Clone(raw)
		bad[len(bad)-1] ^= 1 << bit
		if s, err := decodeSigned(bad); !errors.Is(err, wire.ErrBadSignature) || s != nil {
			t.Errorf("bit %d of the last byte flipped: %v", bit, err)
		}
	}
}

// discovery: entry/signed…modified_entry
func TestEntryModifiedUnderASignature(t *testing.T) {
	t.Parallel()
	e := testEntry(t)
	other, err := e.WithTags("admin")
	if err != nil {
		t.Fatal(err)
	}
	raw, forged := signedBytes(t, e), signedBytes(t, other)
	copy(forged[len(forged)-64:], raw[len(raw)-64:]) // reuse the original signature
	if _, err := decodeSigned(forged); !errors.Is(err, wire.ErrBadSignature) {
		t.Errorf("other content with an old signature: %v", err)
	}
}

// discovery: entry/valid_signed…
func TestSignedEntryRoundTrip(t *testing.T) {
	t.Parallel()
	e := testEntry(t)
	raw := signedBytes(t, e)
	s, err := decodeSigned(raw)
	if err != nil {
		t.Fatal(err)
	}
	if got := (PeerEntry{s.Entry}); !got.Equal(e) || got.ID() != e.ID() {
		t.Errorf("got %v, want %v", got, e)
	}
	if !bytes.Equal(s.Append(nil), raw) {
		t.Error("the second encoding differs from the first")
	}
}

// discovery: entry/version_increments_on_add_tags, …_remove_tags, …_add_streams, …_remove_streams, …_update_address
func TestVersionIncrements(t *testing.T) {
	t.Parallel()
	stream := id.Of("stream")
	base := testEntry(t)
	base, err := base.WithStreams(stream)
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(PeerEntry) (PeerEntry, error){
		"add tags":       func(e PeerEntry) (PeerEntry, error) { return e.WithTags("c") },
		"remove tags":    func(e PeerEntry) (PeerEntry, error) { return e.WithoutTags("a") },
		"add streams":    func(e PeerEntry) (PeerEntry, error) { return e.WithStreams(id.Of("another")) },
		"remove streams": func(e PeerEntry) (PeerEntry, error) { return e.WithoutStreams(stream) },
		"add groups":     func(e PeerEntry) (PeerEntry, error) { return e.WithGroups(id.Of("group")) },
		"add a ticket": func(e PeerEntry) (PeerEntry, error) {
			return e.WithTicket(tickets.Ticket{Class: id.Of("class"), Data: []byte("x")})
		},
		"update address":   func(e PeerEntry) (PeerEntry, error) { return e.WithAddr(PeerAddr{ID: e.ID(), Addrs: []string{"/x"}}) },
		"the same address": func(e PeerEntry) (PeerEntry, error) { return e.WithAddr(e.Addr()) },
	} {
		before := base.Version()
		after, err := change(base)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if !after.Version().NewerThan(before) || after.StartedAt() != base.StartedAt() {
			t.Errorf("%s: from version %v to %v", name, before, after.Version())
		}
		if base.Version() != before {
			t.Errorf("%s changed the entry it was called on", name)
		}
	}
}

// An edit that changes nothing does not create a new version.
func TestNoOpEditKeepsVersion(t *testing.T) {
	t.Parallel()
	ticket := tickets.Ticket{Class: id.Of("class"), Data: []byte("x")}
	e, err := testEntry(t).WithTicket(ticket)
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(PeerEntry) (PeerEntry, error){
		"existing tags":     func(e PeerEntry) (PeerEntry, error) { return e.WithTags("a", "b") },
		"missing tags":      func(e PeerEntry) (PeerEntry, error) { return e.WithoutTags("z") },
		"the same ticket":   func(e PeerEntry) (PeerEntry, error) { return e.WithTicket(ticket) },
		"an unknown ticket": func(e PeerEntry) (PeerEntry, error) { return e.WithoutTicket(id.Of("z")) },
		"an unknown class":  func(e PeerEntry) (PeerEntry, error) { return e.WithoutTicketsOf(id.Of("z")) },
		"an unknown group":  func(e PeerEntry) (PeerEntry, error) { return e.WithoutGroups(id.Of("z")) },
	} {
		if after, err := change(e); err != nil || after.Version() != e.Version() {
			t.Errorf("%s: from version %v to %v, %v", name, e.Version(), after.Version(), err)
		}
	}
}

// discovery: entry/version_increments_monotonically…
func TestVersionIncrementsMonotonically(t *testing.T) {
	t.Parallel()
	e := testEntry(t)
	last := e.Version()
	for i, change := range []func() (PeerEntry, error){
		func() (PeerEntry, error) { return e.WithTags("c") },
		func() (PeerEntry, error) { return e.WithStreams(id.Of("s")) },
		func() (PeerEntry, error) { return e.WithoutTags("c") },
		func() (PeerEntry, error) { return e.WithAddr(PeerAddr{ID: e.ID(), Addrs: []string{"/y"}}) },
	} {
		var err error
		if e, err = change(); err != nil {
			t.Fatal(err)
		}
		if !e.Version().NewerThan(last) {
			t.Errorf("change %d: %v is not newer than %v", i, e.Version(), last)
		}
		last = e.Version()
	}
}

// discovery: entry/is_newer_than…
func TestIsNewerThan(t *testing.T) {
	t.Parallel()
	original := testEntry(t)
	updated, err := original.WithTags("c")
	if err != nil {
		t.Fatal(err)
	}
	a, b := original.Version(), updated.Version()
	if !b.NewerThan(a) || a.NewerThan(b) || a.NewerThan(a) {
		t.Errorf("%v and %v are ordered wrongly", a, b)
	}
	if restarted := (Version{Start: b.Start + 1}); !restarted.NewerThan(b) || restarted.Compare(b) != 1 || b.Compare(restarted) != -1 {
		t.Error("the incarnation does not take precedence over the update time")
	}
	if got := (Version{1, 7*24*3600*1000 + 5}); got.String() != "1.604800005" || got.Short() != "5" {
		t.Errorf("%v, short %v", got, got.Short())
	}
	// The version also increases within one millisecond, and after the clock was set back.
	for _, now := range []time.Time{time.UnixMilli(b.Update), time.UnixMilli(0)} {
		if next := b.next(now); !next.NewerThan(b) {
			t.Errorf("the version after %v at %v is %v", b, now, next)
		}
	}
}

func TestEntryAccessors(t *testing.T) {
	t.Parallel()
	group, stream := id.Of("group"), id.Of("stream")
	one := tickets.Ticket{Class: id.Of("class"), Data: []byte("1")}
	two := tickets.Ticket{Class: id.Of("other class"), Data: []byte("2")}
	e := testEntry(t)
	for _, change := range []func(PeerEntry) (PeerEntry, error){
		func(e PeerEntry) (PeerEntry, error) { return e.WithGroups(group, group) },
		func(e PeerEntry) (PeerEntry, error) { return e.WithStreams(stream) },
		func(e PeerEntry) (PeerEntry, error) { return e.WithTicket(one) },
		func(e PeerEntry) (PeerEntry, error) { return e.WithTicket(two) },
	} {
		var err error
		if e, err = change(e); err != nil {
			t.Fatal(err)
		}
	}
	if e.NetworkID() != entryNetwork || e.ID() != entryAddr.ID || e.Protocol() == "" {
		t.Errorf("%v of network %v", e, e.NetworkID())
	}
	if !e.HasTag("a") || e.HasTag("z") || !e.HasTagID(id.Of("b")) || len(e.Tags()) != 2 {
		t.Errorf("tags %v", e.Tags())
	}
	if !e.HasGroup(group) || e.HasGroup(stream) || !slices.Equal(e.Groups(), []id.ID{group}) {
		t.Errorf("groups %v", e.Groups())
	}
	if !e.HasStream(stream) || e.HasStream(group) || !slices.Equal(e.Streams(), []id.ID{stream}) {
		t.Errorf("streams %v", e.Streams())
	}
	if got := e.TicketsOf(one.Class); len(e.Tickets()) != 2 || len(got) != 1 || got[0].ID() != one.ID() {
		t.Errorf("tickets %v, of the class %v", e.Tickets(), got)
	}
	if got := e.Addr(); got.ID != entryAddr.ID || !slices.IsSorted(got.Addrs) || len(got.Addrs) != 2 {
		t.Errorf("address %v", got)
	}
	if up := e.Uptime(); up < 0 || up > time.Minute {
		t.Errorf("uptime %v", up)
	}
	if e.UpdatedAt().Before(e.StartedAt()) {
		t.Errorf("updated at %v, started at %v", e.UpdatedAt(), e.StartedAt())
	}
	if s := e.String(); !strings.Contains(s, e.ID().Short()) || !strings.Contains(s, "2 tickets") {
		t.Errorf("printed as %q", s)
	}
	// Returned slices are copies.
	e.Tags()[0], e.Groups()[0], e.Addr().Addrs[0], e.Tickets()[0].Data[0] = id.ID{}, id.ID{}, "", 0
	if !e.HasTag("a") || !e.HasTag("b") || !e.HasGroup(group) || e.Addr().Addrs[0] == "" || e.Tickets()[0].Data[0] == 0 {
		t.Error("modifying a returned slice changed the entry")
	}
	if e, err := e.WithoutTicketsOf(one.Class); err != nil || len(e.Tickets()) != 1 {
		t.Errorf("after removing a class: %v, %v", e.Tickets(), err)
	}
	if e, err := e.WithoutTicket(two.ID()); err != nil || len(e.Tickets()) != 1 || e.Tickets()[0].Class != one.Class {
		t.Errorf("after removing a ticket: %v, %v", e.Tickets(), err)
	}
}

func TestEntryErrors(t *testing.T) {
	t.Parallel()
	e := testEntry(t)
	if _, err := e.sign(keyOf(2)); err == nil {
		t.Error("signed with another key")
	}
	if _, err := e.sign(nil); err == nil {
		t.Error("signed without a key")
	}
	if _, err := e.WithAddr(PeerAddr{ID: PeerID{9}}); !errors.Is(err, ErrPeerIDChanged) {
		t.Errorf("with another peer's address: %v", err)
	}
	var many []string
	for n := range MaxTags + 1 {
		many = append(many, fmt.Sprint(n))
	}
	if got, err := e.WithTags(many...); err == nil || got.Version() != e.Version() {
		t.Errorf("with too many tags: %v, %v", got, err)
	} else if l, ok := errors.AsType[*LimitError](err); !ok || l.What != "tags" || l.Max != MaxTags {
		t.Errorf("with too many tags: %v", err)
	}
	if _, err := e.WithTicket(tickets.Ticket{Data: make([]byte, MaxTicketBytes+1)}); err == nil {
		t.Error("an oversize ticket was accepted")
	}
	for _, raw := range [][]byte{nil, {0}, bytes.Repeat([]byte{0xff}, 100)} {
		if _, err := decodeSigned(raw); err == nil {
			t.Errorf("%x was unmarshaled", raw)
		}
	}
	// The zero value is an entry without a peer, and its methods work.
	var zero PeerEntry
	if !zero.ID().IsZero() || zero.HasTag("a") || len(zero.Tickets()) != 0 || !zero.Equal(PeerEntry{}) || zero.String() == "" {
		t.Errorf("the zero entry is %v", zero)
	}
}
