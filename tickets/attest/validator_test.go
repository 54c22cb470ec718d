package attest_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/attest/fake"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	guest   = fake.Guest{Kernel: "linux 6.12", CommandLine: "acpi=off", Program: "orders 1", Machine: "rack-7"}
	other   = fake.Guest{Kernel: "linux 6.12", CommandLine: "acpi=off", Program: "orders 2", Machine: "rack-8"}
	subject = tickets.Subject{Peer: id.PeerID{1}, Network: id.Of("network")}
)

func newValidator(t *testing.T, opts ...attest.Policy) tickets.Validator {
	t.Helper()
	v, err := attest.Require(fake.NewVerifier(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func issue(t *testing.T, a attest.Attester, life time.Duration) tickets.Ticket {
	t.Helper()
	ticket, err := attest.Issue(t.Context(), a, subject.Network, subject.Peer, life)
	if err != nil {
		t.Fatal(err)
	}
	return ticket
}

// checkValidate checks that the ticket is accepted for the duration life or, if reason is not empty, that it is
// rejected with an error that contains reason.
func checkValidate(t *testing.T, v tickets.Validator, ticket tickets.Ticket, s tickets.Subject, life time.Duration, reason string) {
	t.Helper()
	e, err := v.Validate(t.Context(), ticket.Data, s)
	switch {
	case reason == "" && (err != nil || time.Until(e.At).Round(time.Millisecond) != life):
		t.Errorf("accepted for %v, %v, want %v", time.Until(e.At), err, life)
	case reason != "" && (err == nil || !strings.Contains(err.Error(), reason)):
		t.Errorf("got %v, want %q", err, reason)
	}
}

// The validator checks the evidence, then the program, the host, the peer, the network and the times. Its error names
// the component that differs.
//
// defects: 90
func TestValidatorConditions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		expected := attest.Accept(guest.Profile())
		v := newValidator(t, expected)
		ticket := issue(t, guest, time.Hour)
		checkValidate(t, v, ticket, subject, time.Hour, "")

		changed := guest
		changed.Kernel = "linux 6.13"
		checkValidate(t, v, issue(t, changed, time.Hour), subject, 0, "the program is not orders 1 (fake): kernel differs: got ")
		changed = guest
		changed.CommandLine = ""
		checkValidate(t, v, issue(t, changed, time.Hour), subject, 0, "command line differs")
		checkValidate(t, v, issue(t, other, time.Hour), subject, 0, "program differs")
		checkValidate(t, newValidator(t, attest.Accept(other.Profile()), expected), ticket, subject, time.Hour, "")

		otherPeer, otherNetwork := subject, subject
		otherPeer.Peer, otherNetwork.Network = id.PeerID{2}, id.Of("another")
		checkValidate(t, v, ticket, otherPeer, 0, "bound to another peer")
		checkValidate(t, v, ticket, otherNetwork, 0, "bound to another network")
		otherPeer.Network = otherNetwork.Network
		checkValidate(t, v, ticket, otherPeer, 0, "bound to another peer")
		checkValidate(t, v, issue(t, other, time.Hour), otherPeer, 0, "program differs")
		checkValidate(t, newValidator(t, expected, attest.Machines("rack-8")), ticket, otherPeer, 0, "the host rack-7 is not")
		checkValidate(t, newValidator(t, expected, attest.Machines("rack-8", "RACK-7")), ticket, subject, time.Hour, "")

		checkValidate(t, newValidator(t, expected, attest.MaxLifetime(time.Hour)), ticket, subject, time.Hour, "")
		checkValidate(t, newValidator(t, expected, attest.MaxLifetime(time.Hour-time.Millisecond)), ticket, subject, 0, "valid for 1h")
		checkValidate(t, newValidator(t, expected, attest.NotBefore(time.Now())), ticket, subject, time.Hour, "")
		checkValidate(t, newValidator(t, expected, attest.NotBefore(time.Now().Add(time.Millisecond))), ticket, subject, 0, "or later")
		young := newValidator(t, expected, attest.MaxAge(10*time.Minute))
		checkValidate(t, young, ticket, subject, 10*time.Minute, "")
		time.Sleep(10 * time.Minute)
		checkValidate(t, young, ticket, subject, 0, "")
		time.Sleep(time.Millisecond)
		checkValidate(t, young, ticket, subject, 0, "issued 10m ago, want at most 10m")
		time.Sleep(50*time.Minute - 2*time.Millisecond)
		checkValidate(t, v, ticket, subject, time.Millisecond, "")
		time.Sleep(time.Millisecond)
		checkValidate(t, v, ticket, subject, 0, "the ticket expired at")
		checkValidate(t, newValidator(t, attest.Accept(other.Profile())), ticket, otherPeer, 0, "program differs")
	})
}

// A ticket that violates all conditions is rejected for each of them in turn as the earlier violations are fixed.
func TestRejectionOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ticket := issue(t, other, time.Hour)
		time.Sleep(2 * time.Hour)
		s := tickets.Subject{}
		opts := []attest.Policy{attest.Accept(guest.Profile()), attest.Machines("x"), attest.MaxAge(time.Minute), attest.NotBefore(time.Now()), attest.MaxLifetime(time.Minute)}
		for _, c := range []struct {
			reason string
			fix    func()
		}{
			{"program differs", func() { opts[0] = attest.Accept(other.Profile()) }},
			{"the host rack-8", func() { opts[1] = attest.Machines("rack-8") }},
			{"another peer", func() { s.Peer = subject.Peer }},
			{"another network", func() { s.Network = subject.Network }},
			{"issued 2h ago", func() { opts[2] = attest.MaxAge(3 * time.Hour) }},
			{"or later", func() { opts[3] = attest.MaxAge(3 * time.Hour) }},
			{"valid for 1h", func() { opts[4] = attest.MaxLifetime(time.Hour) }},
			{"the ticket expired", func() {}},
		} {
			checkValidate(t, newValidator(t, opts...), ticket, s, 0, c.reason)
			c.fix()
		}
	})
}

// issueAhead returns a ticket that was issued by a guest whose clock was ahead by d.
func issueAhead(t *testing.T, d time.Duration) (ticket tickets.Ticket) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(d)
		ticket = issue(t, guest, time.Hour)
	})
	return ticket
}

// A ticket that was issued in the future is rejected with a NotYetError, unless it is within the tolerated clock skew.
func TestTicketFromTheFuture(t *testing.T) {
	t.Parallel()
	near, far := issueAhead(t, 30*time.Second), issueAhead(t, time.Minute)
	synctest.Test(t, func(t *testing.T) {
		v := newValidator(t, attest.Accept(guest.Profile()))
		checkValidate(t, v, near, subject, time.Hour+30*time.Second, "")
		_, err := v.Validate(t.Context(), far.Data, subject)
		early, ok := errors.AsType[*tickets.NotYetError](err)
		if !ok || time.Until(early.At) != 30*time.Second {
			t.Errorf("ticket issued a minute ahead: %v", err)
		}
	})
}

// The evidence is bound to every field of the ticket, so changing any byte invalidates it.
func TestTamperedTicket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ticket := issue(t, guest, time.Hour)
		v := newValidator(t, attest.Accept(guest.Profile()))
		p, err := attest.Read(ticket)
		if err != nil {
			t.Fatal(err)
		}
		for i := range ticket.Data {
			changed := bytes.Clone(ticket.Data)
			changed[i] ^= 1
			if _, err := v.Validate(t.Context(), changed, subject); err == nil {
				t.Errorf("byte %d can be changed", i)
			}
		}
		for name, change := range map[string]func(*attest.Proof){
			"network": func(p *attest.Proof) { p.Network[31]++ },
			"peer":    func(p *attest.Proof) { p.Peer[31]++ },
			"issued":  func(p *attest.Proof) { p.Issued = p.Issued.Add(time.Millisecond) },
			"expires": func(p *attest.Proof) { p.Expires = p.Expires.Add(time.Millisecond) },
		} {
			q := p
			change(&q)
			a, b := p.Report(), q.Report()
			if a == b || bytes.Equal(a[32:], b[32:]) {
				t.Errorf("%s is not in both halves of the report", name)
			}
			if _, err := fake.NewVerifier().Verify(p.Evidence, q.Report(), time.Now()); err == nil || !strings.Contains(err.Error(), "another ticket") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// Validators have equal signatures if and only if their settings are equal. The content of profile files is excluded.
func TestSignature(t *testing.T) {
	t.Parallel()
	a, b := attest.Accept(guest.Profile()), attest.Accept(other.Profile())
	if newValidator(t, a, b).Signature() != newValidator(t, b, a, a).Signature() {
		t.Error("the order of profiles is part of the signature")
	}
	key, another := publisher("ops"), publisher("dev")
	one, two := profileDir(t, signedProfile(t, guest, key)), profileDir(t, signedProfile(t, other, key))
	if newValidator(t, attest.Profiles(one)).Signature() != newValidator(t, attest.Profiles(two)).Signature() {
		t.Error("the content of files is part of the signature")
	}
	seen := make(map[id.ID]int)
	for i, opts := range [][]attest.Policy{
		{a}, {b}, {a, b}, {a, attest.AllowAnyACPI()}, {a, attest.Machines("x")}, {a, attest.Machines("x", "y")},
		{a, attest.MaxAge(time.Hour)}, {a, attest.MaxLifetime(time.Hour)}, {a, attest.NotBefore(time.Unix(1, 0))},
		{attest.Profiles(one)}, {attest.Profiles(one), attest.Publisher(public(key))},
		{attest.Profiles(profileDir(t, signedProfile(t, guest, another))), attest.Publisher(public(another))},
	} {
		s := newValidator(t, opts...).Signature()
		if j, twice := seen[s]; twice {
			t.Errorf("settings %d and %d have the same signature", j, i)
		}
		seen[s] = i
	}
}

func TestRequireRejectsInvalidOptions(t *testing.T) {
	t.Parallel()
	expected := attest.Accept(guest.Profile())
	noACPI := guest.Profile()
	noACPI.ACPI = ""
	for reason, opts := range map[string][]attest.Policy{
		"accept every program":     nil,
		"Publisher needs Profiles": {expected, attest.Publisher(public(publisher("ops")))},
		"the key has 3 bytes":      {expected, attest.Publisher(ed25519.PublicKey("abc"))},
		"use AllowAnyACPI":         {attest.Accept(noACPI)},
		"Accept: no profile":       {attest.Accept()},
		"registers is empty":       {attest.Accept(attest.Profile{Name: "x", Kind: "fake"})},
		syscall.ENOENT.Error():     {attest.Profiles("/nonexistent")},
		"one path":                 {attest.Profiles("a"), attest.Profiles("b")},
		"an id is missing":         {expected, attest.Machines()},
		"MaxAge: 0s":               {expected, attest.MaxAge(0)},
		"MaxLifetime: -1s":         {expected, attest.MaxLifetime(-time.Second)},
	} {
		if _, err := attest.Require(fake.NewVerifier(), opts...); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}
	if _, err := attest.Require(nil, expected); err == nil {
		t.Error("a nil verifier was accepted")
	}
	newValidator(t, attest.Accept(noACPI), attest.AllowAnyACPI())
}

// largeAttester returns incompressible evidence with a quote and a log of the given sizes.
type largeAttester struct{ quote, log int }

func (l largeAttester) Attest(context.Context, [64]byte) (attest.Evidence, error) {
	noise := make([]byte, l.quote+l.log)
	for i, x := 0, uint32(1); i < len(noise); i++ {
		x = x*1664525 + 1013904223
		noise[i] = byte(x >> 24)
	}
	return attest.Evidence{Kind: "large", Quote: noise[:l.quote], Log: noise[l.quote:]}, nil
}

// An event log that does not fit into the ticket is dropped.
func TestLargeEvidence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		largeAttester
		kept int // expected size of the log
	}{{largeAttester{5000, 5000}, 5000}, {largeAttester{5000, 20_000}, 0}, {largeAttester{5000, 100_000}, 0}} {
		p, err := attest.Read(issue(t, c.largeAttester, time.Hour))
		if err != nil || len(p.Evidence.Quote) != c.quote || len(p.Evidence.Log) != c.kept {
			t.Errorf("%+v: %d and %d bytes, %v", c, len(p.Evidence.Quote), len(p.Evidence.Log), err)
		}
	}
	for _, l := range []largeAttester{{20_000, 0}, {100_000, 5000}} {
		if _, err := attest.Issue(t.Context(), l, subject.Network, subject.Peer, time.Hour); err == nil || !strings.Contains(err.Error(), "does not fit") {
			t.Errorf("%+v: %v", l, err)
		}
	}
	if _, err := attest.Issue(t.Context(), guest, subject.Network, subject.Peer, 0); err == nil {
		t.Error("a ticket with zero lifetime was issued")
	}
}

// Learn returns the profile of the local guest.
func TestLearn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, err := attest.Learn(t.Context(), guest, fake.NewVerifier(), "mine", "system")
		if err != nil || len(p.Registers) != 1 || len(p.Parts) != 2 {
			t.Fatalf("%+v, %v", p, err)
		}
		changed := guest
		changed.Kernel = "linux 6.13"
		v := newValidator(t, attest.Accept(p), attest.AllowAnyACPI())
		checkValidate(t, v, issue(t, changed, time.Hour), subject, time.Hour, "")
		checkValidate(t, v, issue(t, other, time.Hour), subject, 0, "the program is not mine: program differs")
		if _, err := attest.Learn(t.Context(), guest, fake.NewVerifier(), "mine", "rtmr9"); err == nil || !strings.Contains(err.Error(), "boot, system") {
			t.Errorf("an unknown register: %v", err)
		}
		if p, err = attest.Learn(t.Context(), guest, fake.NewVerifier(), "mine"); err != nil || len(p.Registers) != 2 {
			t.Errorf("all registers: %+v, %v", p, err)
		}
	})
}

// A failed constructor returns nil, so each function must reject a nil attester or verifier.
func TestNilAttesterOrVerifier(t *testing.T) {
	t.Parallel()
	check := func(err error, want string) {
		t.Helper()
		if err == nil || err.Error() != want {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	_, err := attest.Learn(t.Context(), nil, fake.NewVerifier(), "mine")
	check(err, "attest: learn a profile: the attester is nil")
	_, err = attest.Learn(t.Context(), guest, nil, "mine")
	check(err, "attest: learn a profile: the verifier is nil")
	_, err = attest.Issue(t.Context(), nil, subject.Network, subject.Peer, time.Hour)
	check(err, "attest: issue a ticket: the attester is nil")
	check(attest.Keep(t.Context(), new(fakeNode), nil, time.Hour), "attest: keep a ticket: the attester is nil")
	_, err = attest.Require(nil, attest.Accept(guest.Profile()))
	check(err, "attest: require: the verifier is nil")
}

// fixedAttester always returns the same evidence.
type fixedAttester struct{}

func (fixedAttester) Attest(context.Context, [64]byte) (attest.Evidence, error) {
	return attest.Evidence{Kind: "k", Quote: []byte("quote"), Log: []byte("log")}, nil
}

const (
	goldenReport = "cd88bed3c532cddd4838903bbc7cc7778d03651b677c1f3ff7b16c5bd311c0a60097f33a10aa623b9940e44391fb58cbaa6f6f9ad7ba4e4e3b50c72bd138501f"
	// goldenTicket was issued by fixedAttester at the start of the year 2000, for one hour.
	goldenTicket = "9a7d3d50bcff172bafd8db823def273dcd8872bf912b6723f5d2f5e78698a2885d671919f083861bfbae1d936ed83aebc63169c66cd6c2d2fc9254e69cfc7440000000ffff"
)

// The ticket encoding and the report data must not change, because nodes of other versions read them.
func TestGoldenTicket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		p := attest.Proof{Network: subject.Network, Peer: subject.Peer, Issued: now, Expires: now.Add(time.Hour)}
		report := p.Report()
		if got := hex.EncodeToString(report[:]); got != goldenReport {
			t.Errorf("the report is %s", got)
		}
		data, _ := hex.DecodeString(goldenTicket)
		q, err := attest.Read(tickets.Ticket{Class: attest.Class(), Data: data})
		if err != nil || q.Report() != report || q.Evidence.Kind != "k" || string(q.Evidence.Quote) != "quote" || string(q.Evidence.Log) != "log" {
			t.Errorf("read %+v, %v; a new ticket is %x", q, err, issue(t, fixedAttester{}, time.Hour).Data)
		}
	})
}

func FuzzRead(f *testing.F) {
	golden, _ := hex.DecodeString(goldenTicket)
	f.Add(golden)
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := attest.Read(tickets.Ticket{Class: attest.Class(), Data: data})
		if err == nil {
			p.Report()
		}
	})
}
