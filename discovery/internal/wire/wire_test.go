package wire

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/tickets"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var testKey = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, ed25519.SeedSize))

var testNetwork = id.Of("wire test")

func genID(t *rapid.T, label string) id.ID {
	return id.ID(rapid.SliceOfN(rapid.Byte(), id.Size, id.Size).Draw(t, label))
}

func genEntry(t *rapid.T) *Entry {
	name := rapid.StringMatching(`([a-zé✓]([a-zé✓ ]{0,8}[a-zé✓])?)?`)
	ids := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Named { return Named{genID(t, "id"), name.Draw(t, "name")} }), 0, 4)
	start := rapid.Int64Range(0, 1<<41).Draw(t, "start")
	e := &Entry{
		Network:  testNetwork,
		Peer:     id.PeerIDOf(testKey),
		Name:     name.Draw(t, "name"),
		Start:    start,
		Update:   start + rapid.Int64Range(0, 1<<20).Draw(t, "update"),
		Protocol: rapid.StringMatching(`[a-z/0-9]{0,8}`).Draw(t, "protocol"),
		Addrs:    rapid.SliceOfN(rapid.StringMatching(`/ip4/[0-9.]{1,12}`), 0, 4).Draw(t, "addrs"),
		Tags:     ids.Draw(t, "tags"),
		Streams:  ids.Draw(t, "streams"),
		Groups:   ids.Draw(t, "groups"),
	}
	for range rapid.IntRange(0, 3).Draw(t, "tickets") {
		e.Tickets = append(e.Tickets, tickets.Ticket{Class: genID(t, "class"), Data: rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "data")})
	}
	e.Sort()
	return e
}

func genUpdate(t *rapid.T) Update {
	u := genPayload(t)
	u.Age = rapid.Int64Range(0, 1<<20).Draw(t, "age")
	return u
}

func genPayload(t *rapid.T) Update {
	kind := rapid.IntRange(1, 4).Draw(t, "kind")
	e := genEntry(t)
	at := e.Update + rapid.Int64Range(0, 1000).Draw(t, "at")
	beat := &Heartbeat{Peer: e.Peer, Start: e.Start, Version: e.Update, At: at}
	beat.Sign(testNetwork, testKey)
	depart := &Departure{Peer: e.Peer, Start: e.Start, At: at}
	depart.Sign(testNetwork, testKey)
	switch kind {
	case kindEntry:
		return Update{Entry: SignEntry(e, testKey)}
	case kindHeartbeat:
		return Update{Heartbeat: beat}
	case kindDeparture:
		return Update{Departure: depart}
	default:
		return Update{Entry: SignEntry(e, testKey), Heartbeat: beat}
	}
}

func genFrame(t *rapid.T) Frame {
	prefixes := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Prefix { id := genID(t, "prefix"); return Prefix(id[:PrefixSize]) }), 0, 3)
	switch rapid.IntRange(frameGreeting, frameNeighbors).Draw(t, "frame") {
	case frameGreeting:
		e := genEntry(t)
		return &Greeting{Isolated: rapid.Bool().Draw(t, "isolated"), Clock: rapid.Int64Range(0, 1<<41).Draw(t, "clock"), Self: Update{Entry: SignEntry(e, testKey)}}
	case frameUpdates:
		u := Updates{}
		for range rapid.IntRange(0, 3).Draw(t, "n") {
			u = append(u, genUpdate(t))
		}
		return u
	case frameWants:
		w := make(Wants, rapid.IntRange(0, 3).Draw(t, "n"))
		for i := range w {
			w[i] = id.PeerID(genID(t, "want"))
		}
		return w
	case frameNeighbors:
		return Neighbors{id.PeerID(genID(t, "neighbor"))}
	case frameKeepAlive:
		return KeepAlive{}
	case frameOpen:
		o := &Open{Step: rapid.Int64Range(1, 1<<40).Draw(t, "step"), Self: Update{Entry: SignEntry(genEntry(t), testKey)}}
		o.Digests = make([]uint64, 16<<rapid.IntRange(0, 2).Draw(t, "buckets"))
		for i := range o.Digests {
			o.Digests[i] = rapid.Uint64().Draw(t, "digest")
		}
		return o
	case frameRows:
		rs := new(Rows)
		for b := range uint32(rapid.IntRange(0, 3).Draw(t, "buckets")) {
			rs.Buckets = append(rs.Buckets, 5*b)
		}
		for range rapid.IntRange(0, 3).Draw(t, "rows") {
			p := genID(t, "row")
			rs.Rows = append(rs.Rows, Row{
				Prefix: Prefix(p[:PrefixSize]), Start: 1, Update: 1 << 40, LastAlive: 1 << 41,
				Departed: rapid.Bool().Draw(t, "departed"), Check: rapid.Uint32().Draw(t, "check"), Age: rapid.Int64Range(0, 1<<20).Draw(t, "age"),
			})
		}
		return rs
	case framePrefixes:
		p := &Prefixes{Entries: prefixes.Draw(t, "entries"), Heartbeats: prefixes.Draw(t, "heartbeats")}
		if len(p.Entries) == 0 {
			p.Entries = nil
		}
		if len(p.Heartbeats) == 0 {
			p.Heartbeats = nil
		}
		return p
	default:
		return Done{}
	}
}

func TestFrameRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		f := genFrame(t)
		body := f.Append(nil)
		got, err := Decode(body)
		if err != nil {
			t.Fatalf("decode %#v: %v", f, err)
		}
		if again := got.Append(nil); !bytes.Equal(again, body) {
			t.Fatalf("re-encoding differs:\n%x\n%x", body, again)
		}
	})
}

func TestDecodeRejectsTruncatedAndPaddedFrames(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		body := genFrame(t).Append(nil)
		if f, err := Decode(body[:rapid.IntRange(0, len(body)-1).Draw(t, "cut")]); err == nil {
			if o, ok := f.(*Open); !ok || o.Self.Entry != nil { // the entry at the end of an Open frame is optional
				t.Fatalf("decoded a prefix as %#v", f)
			}
		}
		if f, err := Decode(append(body, 0)); !errors.Is(err, wirefmt.ErrMalformed) {
			t.Fatalf("decoded with trailing bytes as %#v, %v", f, err)
		}
	})
}

func TestEntryRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		e := genEntry(t)
		got, err := DecodeEntry(e.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", e) {
			t.Fatalf("got  %+v\nwant %+v", got, e)
		}
		if n := len(e.Append(nil)); n > e.size() {
			t.Fatalf("entry has %d bytes, size returned %d", n, e.size())
		}
	})
}

func TestChangedBytesNeverVerify(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := SignEntry(genEntry(t), testKey)
		if err := s.Verify(); err != nil {
			t.Fatal(err)
		}
		raw := s.Append(nil)
		raw[rapid.IntRange(0, len(raw)-1).Draw(t, "at")] ^= byte(1 << rapid.IntRange(0, 7).Draw(t, "bit"))
		if d, err := DecodeSigned(raw); err == nil && d.Verify() == nil {
			t.Fatal("verified after a change")
		}
	})
}

// defects: 56
func TestSignaturesAreBoundToNetworkAndKind(t *testing.T) {
	t.Parallel()
	peer := id.PeerIDOf(testKey)
	b := &Heartbeat{Peer: peer, Start: 1, Version: 2, At: 3}
	b.Sign(testNetwork, testKey)
	if err := b.Verify(testNetwork); err != nil {
		t.Error(err)
	}
	if err := b.Verify(id.Of("other")); !errors.Is(err, ErrBadSignature) {
		t.Errorf("heartbeat on another network: %v", err)
	}
	d := &Departure{Peer: peer, Start: 1, At: 3}
	d.Sign(testNetwork, testKey)
	if err := d.Verify(testNetwork); err != nil {
		t.Error(err)
	}
	if err := d.Verify(id.Of("other")); !errors.Is(err, ErrBadSignature) {
		t.Errorf("departure on another network: %v", err)
	}
	// A signature over the same bytes in another domain must not verify.
	crossed := &Departure{Peer: peer, Start: 1, At: 3, Sig: sign(testKey, domainHeartbeat, testNetwork, d.body())}
	if err := crossed.Verify(testNetwork); !errors.Is(err, ErrBadSignature) {
		t.Errorf("departure with a heartbeat's signature: %v", err)
	}
}

func TestDecodeEntryRejectsInvalidInput(t *testing.T) {
	t.Parallel()
	peer := id.PeerIDOf(testKey)
	good := &Entry{Network: testNetwork, Peer: peer, Start: 5, Update: 9, Protocol: "p", Tags: []Named{{id.Of("a"), "a"}, {id.Of("b"), ""}}}
	good.Sort()
	body := good.Append(nil)
	at := 1 + 2*id.Size + 1 // offset of the start field
	replaced := func(i int, with ...byte) []byte {
		return bytes.Join([][]byte{body[:i], with, body[i+1:]}, nil)
	}
	for name, b := range map[string][]byte{
		"empty":               {},
		"another format":      replaced(0, 9),
		"overlong varint":     replaced(at, 0x85, 0x00),
		"update before start": replaced(at, 10),
		"oversized":           make([]byte, MaxEntryBytes+1),
		"unsorted tags":       (&Entry{Network: testNetwork, Peer: peer, Tags: []Named{good.Tags[1], good.Tags[0]}}).Append(nil),
		"tag twice":           (&Entry{Network: testNetwork, Peer: peer, Tags: []Named{good.Tags[0], good.Tags[0]}}).Append(nil),
		"too many tags":       (&Entry{Network: testNetwork, Peer: peer, Tags: make([]Named, MaxTags+1)}).Append(nil),
		"name too long":       (&Entry{Network: testNetwork, Peer: peer, Name: strings.Repeat("n", 65)}).Append(nil),
		"name of two lines":   (&Entry{Network: testNetwork, Peer: peer, Name: "a\nb"}).Append(nil),
		"name in latin 1":     (&Entry{Network: testNetwork, Peer: peer, Name: "caf\xe9"}).Append(nil),
		"tag with an escape":  (&Entry{Network: testNetwork, Peer: peer, Tags: []Named{{id.Of("a"), "\x1b[2J"}}}).Append(nil),
		"address too long":    (&Entry{Network: testNetwork, Peer: peer, Addrs: []string{string(make([]byte, MaxAddrBytes+1))}}).Append(nil),
		"ticket too large":    (&Entry{Network: testNetwork, Peer: peer, Tickets: []tickets.Ticket{{Data: make([]byte, MaxTicketBytes+1)}}}).Append(nil),
		"time out of range":   (&Entry{Network: testNetwork, Peer: peer, Start: maxTime + 1, Update: maxTime + 1}).Append(nil),
	} {
		if e, err := DecodeEntry(b); err == nil {
			t.Errorf("%s: decoded as %+v", name, e)
		}
	}
	if _, err := DecodeEntry(replaced(0, 9)); !errors.Is(err, ErrIncompatible) {
		t.Errorf("another format: got %v, want ErrIncompatible", err)
	}
	if _, err := DecodeEntry(body); err != nil {
		t.Errorf("the unchanged entry: %v", err)
	}
}

func TestUpdateAboutTwoPeersIsRejected(t *testing.T) {
	t.Parallel()
	other := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{8}, ed25519.SeedSize))
	e := SignEntry(&Entry{Network: testNetwork, Peer: id.PeerIDOf(testKey), Start: 1, Update: 1}, testKey)
	b := &Heartbeat{Peer: id.PeerIDOf(other), Start: 1, Version: 1, At: 1}
	b.Sign(testNetwork, other)
	if f, err := Decode((Updates{{Entry: e, Heartbeat: b}}).Append(nil)); !errors.Is(err, wirefmt.ErrMalformed) {
		t.Errorf("got %#v, %v", f, err)
	}
}

// A short frame that declares large lengths allocates little memory. The test is not parallel because it measures
// allocations.
//
// defects: 51
func TestDeclaredLengthsDoNotAllocate(t *testing.T) {
	huge := binary.AppendUvarint(nil, 1<<40)
	many := binary.AppendUvarint(nil, MaxRows)
	head := append([]byte{entryFormat}, make([]byte, 2*id.Size+1)...) // no name
	entry := func(rest ...[]byte) []byte {
		return slices.Concat(append([][]byte{head, {1}, {1}, {0}}, rest...)...) // start, update, no protocol
	}
	inGreeting := func(entry []byte) []byte {
		return slices.Concat([]byte{frameGreeting, 0, 0, kindEntry}, binary.AppendUvarint(nil, uint64(len(entry))), entry, make([]byte, 64))
	}
	for name, body := range map[string][]byte{
		"updates":      slices.Concat([]byte{frameUpdates}, binary.AppendUvarint(nil, MaxUpdates)),
		"wants":        slices.Concat([]byte{frameWants}, binary.AppendUvarint(nil, MaxWants)),
		"buckets":      slices.Concat([]byte{frameRows}, binary.AppendUvarint(nil, MaxBuckets)),
		"rows":         slices.Concat([]byte{frameRows, 0}, many),
		"prefixes":     slices.Concat([]byte{framePrefixes}, many),
		"digests":      slices.Concat([]byte{frameOpen}, make([]byte, 16), []byte{1, 14}),
		"an entry":     slices.Concat([]byte{frameGreeting, 0, 0, kindEntry}, binary.AppendUvarint(nil, MaxEntryBytes)),
		"a huge entry": slices.Concat([]byte{frameGreeting, 0, 0, kindEntry}, huge),
		"addresses":    inGreeting(entry([]byte{MaxAddrs})),
		"tags":         inGreeting(entry([]byte{0}, binary.AppendUvarint(nil, MaxTags))),
		"streams":      inGreeting(entry([]byte{0, 0}, binary.AppendUvarint(nil, MaxStreams))),
		"functions":    inGreeting(entry([]byte{0, 0, 0, 0}, binary.AppendUvarint(nil, MaxFunctions))),
		"tickets":      inGreeting(entry([]byte{0, 0, 0, 0, 0}, []byte{MaxTickets})),
		"one ticket":   inGreeting(entry([]byte{0, 0, 0, 0, 0, 1}, make([]byte, id.Size), binary.AppendUvarint(nil, MaxTicketBytes))),
	} {
		const runs = 100
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range runs {
			if f, err := Decode(body); err == nil {
				t.Fatalf("%s: decoded as %#v", name, f)
			}
		}
		runtime.ReadMemStats(&after)
		if per := (after.TotalAlloc - before.TotalAlloc) / runs; per > 8<<10 {
			t.Errorf("%s: %d bytes were allocated for a frame of %d", name, per, len(body))
		}
	}
}

// TestGoldenBytes fails if the wire format changes. Such a change requires new protocol IDs.
func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	e := &Entry{
		Network: id.ID{1}, Peer: id.PeerIDOf(testKey), Start: 1000, Update: 1001, Protocol: "mosaik/1",
		Addrs: []string{"/ip4/127.0.0.1/tcp/1"}, Name: "n", Tags: []Named{{id.ID{2}, "t"}}, Groups: []Named{{id.ID{3}, ""}},
		Tickets: []tickets.Ticket{{Class: id.ID{4}, Data: []byte("t")}},
	}
	s := SignEntry(e, testKey)
	b := &Heartbeat{Peer: e.Peer, Start: 1000, Version: 1001, At: 1002}
	b.Sign(e.Network, testKey)
	d := &Departure{Peer: e.Peer, Start: 1000, At: 1003}
	d.Sign(e.Network, testKey)
	got := id.Of(hex.EncodeToString(Updates{{Entry: s}, {Heartbeat: b}, {Departure: d}, {Entry: s, Heartbeat: b}}.Append(nil))).String()
	const want = "caa35c0afbf8325bd3f193327218176d6a094dd9e7545a7ebacee997aa218872"
	if got != want {
		t.Errorf("digest of the encoding is %s, want %s", got, want)
	}
}

// An oversize entry loses as few display names as possible, and loses group names before stream and tag names.
func TestFitDropsNames(t *testing.T) {
	t.Parallel()
	list := func(n int, kind byte) (out []Named) {
		for i := range n {
			out = append(out, Named{id.ID{byte(i >> 8), byte(i), kind}, strings.Repeat("n", 60)})
		}
		return out
	}
	e := &Entry{Name: "db1/prices", Tags: list(2, 1), Streams: list(3, 2), Groups: list(1500, 3)}
	before := e.Groups
	e.Fit()
	if err := e.Check(); err != nil {
		t.Error(err)
	}
	if e.Name == "" || e.Tags[1].Name == "" || e.Streams[2].Name == "" || e.Groups[0].Name == "" || e.Groups[1499].Name != "" {
		t.Errorf("name %q; tags %q, streams %q, groups %q to %q", e.Name, e.Tags[1].Name, e.Streams[2].Name, e.Groups[0].Name, e.Groups[1499].Name)
	}
	if size := len(e.Append(nil)); size < MaxEntryBytes-200 {
		t.Errorf("only %d bytes are left", size)
	}
	if before[1499].Name == "" {
		t.Error("the list of another entry was changed")
	}
}

// defects: 65
func TestCheckNamesExceededLimit(t *testing.T) {
	t.Parallel()
	big := make([]tickets.Ticket, 5)
	for i := range big {
		big[i].Data = bytes.Repeat([]byte{byte(i)}, MaxTicketBytes)
	}
	for what, e := range map[string]*Entry{
		"tags":                {Tags: make([]Named, MaxTags+1)},
		"streams":             {Streams: make([]Named, MaxStreams+1)},
		"groups":              {Groups: make([]Named, MaxGroups+1)},
		"functions":           {Functions: make([]Named, MaxFunctions+1)},
		"tickets":             {Tickets: make([]tickets.Ticket, MaxTickets+1)},
		"addresses":           {Addrs: make([]string, MaxAddrs+1)},
		"bytes of the name":   {Name: strings.Repeat("n", 65)},
		"bytes of an address": {Addrs: []string{string(make([]byte, MaxAddrBytes+1))}},
		"bytes of a ticket":   {Tickets: []tickets.Ticket{{Data: make([]byte, MaxTicketBytes+1)}}},
		"bytes of the entry":  {Tickets: big},
	} {
		l, ok := errors.AsType[*LimitError](e.Check())
		if !ok || l.What != what || l.Have <= l.Max {
			t.Errorf("%s: got %v", what, e.Check())
		}
	}
	if err := (&Entry{Tags: make([]Named, MaxTags)}).Check(); err != nil {
		t.Errorf("at the limit: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	add := func(t *rapid.T) { f.Add(genFrame(t).Append(nil)) }
	for i := range 20 {
		rapid.Custom(func(t *rapid.T) int { add(t); return 0 }).Example(i)
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, body []byte) {
		frame, err := Decode(body)
		if err != nil {
			if frame != nil {
				t.Fatalf("got a frame together with the error %v", err)
			}
			return
		}
		again := frame.Append(nil)
		if !bytes.Equal(again, body) {
			t.Fatalf("two encodings of one frame:\n%x\n%x", body, again)
		}
		if u, ok := frame.(Updates); ok {
			for _, x := range u {
				x.Peer()
				x.Start()
				x.Verify(testNetwork)
			}
		}
	})
}

func FuzzDecodeSigned(f *testing.F) {
	e := SignEntry(&Entry{Network: testNetwork, Peer: id.PeerIDOf(testKey), Start: 1, Update: 2}, testKey)
	f.Add(e.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeSigned(b)
		if err != nil {
			return
		}
		if !bytes.Equal(s.Append(nil), b) || !bytes.Equal(s.Entry.Append(nil), s.Body) {
			t.Fatal("two encodings of one entry")
		}
		// A decoded entry is within all limits. The size check is exempt, because it uses an upper bound.
		if l, ok := errors.AsType[*LimitError](s.Check()); ok && l.What != "bytes of the entry" {
			t.Fatal(l)
		}
	})
}

func FuzzDecodeEntry(f *testing.F) {
	for i := range 20 {
		rapid.Custom(func(t *rapid.T) int { f.Add(genEntry(t).Append(nil)); return 0 }).Example(i)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := DecodeEntry(b)
		if err != nil {
			if e != nil || !errors.Is(err, wirefmt.ErrMalformed) && !errors.Is(err, ErrIncompatible) {
				t.Fatalf("%+v, %v", e, err)
			}
			return
		}
		if !bytes.Equal(e.Append(nil), b) {
			t.Fatal("two encodings of one entry")
		}
	})
}
