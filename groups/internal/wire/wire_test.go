package wire

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func drawHistoryID(t *rapid.T) (g HistoryID) {
	copy(g[:], rapid.SliceOfN(rapid.Byte(), len(g), len(g)).Draw(t, "historyID"))
	return g
}

func drawPeer(t *rapid.T) (p id.PeerID) {
	copy(p[:], rapid.SliceOfN(rapid.Byte(), len(p), len(p)).Draw(t, "peer"))
	return p
}

func drawItems(t *rapid.T) (items []Item) {
	for range rapid.IntRange(0, 4).Draw(t, "items") {
		items = append(items, Item{
			Count:   rapid.Uint32Range(1, math.MaxUint32).Draw(t, "count"),
			Payload: rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "payload"),
		})
	}
	return items
}

// drawRaft draws a message as the raft library would create it, with unused fields left at zero.
func drawRaft(t *rapid.T) *raftpb.Message {
	var types []raftpb.MessageType
	for v := range raftpb.MessageType_name {
		if x := raftpb.MessageType(v); IsPeerMessage(x) && x != raftpb.MsgSnap {
			types = append(types, x)
		}
	}
	number := rapid.Uint64()
	m := &raftpb.Message{
		Type: rapid.SampledFrom(types).Draw(t, "type").Enum(), To: new(number.Draw(t, "to")), From: new(number.Draw(t, "from")),
		Term: new(number.Draw(t, "term")), LogTerm: new(number.Draw(t, "logterm")),
		Index: new(rapid.Uint64Range(0, math.MaxUint64-10).Draw(t, "index")), Commit: new(number.Draw(t, "commit")),
	}
	if rapid.Bool().Draw(t, "reject") {
		m.Reject, m.RejectHint = new(true), new(number.Draw(t, "hint"))
	}
	if rapid.Bool().Draw(t, "has context") {
		m.Context = rapid.SliceOfN(rapid.Byte(), 1, 20).Draw(t, "context")
	}
	for i := range rapid.IntRange(0, 4).Draw(t, "entries") {
		m.Entries = append(m.Entries, &raftpb.Entry{
			Type: rapid.SampledFrom([]raftpb.EntryType{raftpb.EntryNormal, raftpb.EntryConfChangeV2}).Draw(t, "entry").Enum(),
			Term: new(number.Draw(t, "entry term")), Index: new(m.GetIndex() + 1 + uint64(i)),
			Data: rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "data"),
		})
	}
	return m
}

func drawTime(t *rapid.T) clock.Time {
	return clock.Time(rapid.Int64Range(0, int64(clock.MaxTime)).Draw(t, "time"))
}

func drawTypes(t *rapid.T) (list Types) {
	for _, text := range rapid.SliceOf(rapid.StringN(1, -1, 100)).Draw(t, "types") {
		list = list.Add(text)
	}
	return list
}

// drawMessage draws a message of normal operation. lifecycleMessages covers the remaining kinds.
func drawMessage(t *rapid.T) Message {
	g, number := drawHistoryID(t), rapid.Uint64()
	n := func(what string) uint64 { return number.Draw(t, what) }
	flag := func(what string) bool { return rapid.Bool().Draw(t, what) }
	preference := rapid.Uint8Range(0, MaxPreference).Draw(t, "preference")
	switch rapid.IntRange(0, 21).Draw(t, "kind") {
	case 0:
		m := &Hello{Seq: n("seq"), Heard: n("heard"), Ask: flag("ask"), HistoryID: g, Nonce: n("nonce"), Member: n("member"), Preference: preference,
			Leaving: flag("leaving"), Joining: flag("joining"), Leader: drawPeer(t), Commands: n("commands"), Forced: n("forced"), Cut: n("cut"), Frozen: flag("frozen"),
			Committed: n("committed"), CommittedTerm: n("its term"), Time: drawTime(t), Types: drawTypes(t),
			Condition: Condition(rapid.SampledFrom([]uint64{0, 1, 5, math.MaxUint64}).Draw(t, "condition"))}
		if m.Condition&HasWall != 0 {
			m.Wall = drawTime(t)
		}
		if m.Condition&HasZone != 0 {
			m.Zone = rapid.StringN(0, -1, maxZoneLen).Draw(t, "zone")
		}
		if m.Condition&HasFlags != 0 {
			m.Flags = Flags(n("flags"))
		}
		return m
	case 18:
		return &CompareRequest{HistoryID: g, Round: n("round")}
	case 19:
		return &HashRequest{HistoryID: g, Round: n("round"), Index: n("index"), OnDemand: flag("on demand"), Repeat: flag("repeat")}
	case 20:
		return &HashResponse{HistoryID: g, Round: n("round"), Finding: Finding(n("finding")), Commands: n("commands"), Agreed: n("agreed"),
			Hash: id.ID(drawPeer(t)), Encoding: id.ID(drawPeer(t)), Cooldown: MaxCooldown >> (n("cooldown") % 64)}
	case 21:
		return &Comparison{HistoryID: g, Round: n("round"), Commands: n("commands"), Agreed: n("agreed"), Members: int(n("members") % MaxMembers),
			Exceptions: []Exception{{drawPeer(t), Finding(n("finding"))}}}
	case 17:
		return &AdvanceTime{HistoryID: g, To: drawTime(t)}
	case 1:
		return &Join{HistoryID: g, Member: n("member"), Nonce: n("nonce"), Preference: preference, Durable: flag("durable")}
	case 2:
		return &Removed{HistoryID: g, Member: n("member")}
	case 3:
		return &Leave{HistoryID: g, Member: n("member")}
	case 4:
		return &Left{HistoryID: g, Member: n("member")}
	case 5:
		m := &Forward{HistoryID: g, Member: n("member"), Session: n("session"), First: n("first"), Attempt: n("attempt"), Ack: flag("ack"), Items: drawItems(t)}
		for i := range m.Items {
			if flag("traced") {
				m.Items[i].Trace, m.Traced = new(Trace), true
				m.Items[i].Trace.SpanContext = trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{byte(i + 1)}, TraceFlags: trace.FlagsSampled, Remote: true})
			}
		}
		return m
	case 6:
		return &Ack{HistoryID: g, First: n("first"), Calls: n("calls"), Index: n("index")}
	case 7:
		return &Expect{HistoryID: g, Next: n("next"), Attempt: n("attempt")}
	case 8:
		m := &Read{HistoryID: g, ID: n("id"), Term: n("term")}
		if m.Term != 0 {
			m.Member = n("member")
		}
		return m
	case 9:
		if flag("stored") {
			return &Stored{HistoryID: g, Member: n("member"), Term: n("term"), Index: n("index")}
		}
		return &ReadIndex{HistoryID: g, ID: n("id"), Index: n("index"), Term: n("term")}
	case 10:
		return &Pulse{Member: n("member"), Term: n("term")}
	case 11:
		return &Pulsed{Term: n("term")}
	case 12:
		if flag("no majority") {
			m := &NoMajority{Voters: n("voters"), Here: n("here"), Next: NextStep(rapid.Uint8Range(0, uint8(numNextSteps)-1).Draw(t, "next"))}
			for range rapid.IntRange(0, MaxAbsent).Draw(t, "absent") {
				m.Absent = append(m.Absent, Absent{Peer: drawPeer(t), Silent: n("silent"), Dead: flag("dead"), Durable: flag("durable")})
			}
			return m
		}
		return &SnapshotError{Text: string(rapid.SliceOfN(rapid.Byte(), 0, MaxSnapshotError).Draw(t, "text"))}
	case 13:
		return &Lease{HistoryID: g, Term: n("term"), At: n("at")}
	case 14:
		return &Leased{HistoryID: g, Term: n("term"), At: n("at")}
	default:
		m := &Raft{HistoryID: g, Time: drawTime(t), Msg: drawRaft(t)}
		if m.Time != 0 && isVote(m.Msg.GetType()) {
			m.TimeTerm = n("the leader's term")
		}
		if m.Msg.GetType() == raftpb.MsgApp {
			m.Stored = n("stored")
		}
		return m
	}
}

func equalMessages(a, b Message) bool {
	x, isRaft := a.(*Raft)
	y, too := b.(*Raft)
	if isRaft && too {
		return x.HistoryID == y.HistoryID && x.Time == y.Time && x.TimeTerm == y.TimeTerm && x.Stored == y.Stored && proto.Equal(x.Msg, y.Msg)
	}
	return reflect.DeepEqual(a, b)
}

// Every message survives a round trip and does not alias its input. Truncated or extended encodings are rejected.
func TestMessagesRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := drawMessage(t)
		b := Append([]byte("before"), m)[len("before"):]
		src := bytes.Clone(b)
		got, err := Decode(src)
		clear(src)
		if err != nil || !equalMessages(got, m) {
			t.Fatalf("%+v, %v, want %+v", got, err, m)
		}
		if again := Append(nil, got); !bytes.Equal(again, b) {
			t.Fatalf("encoded again: %x, want %x", again, b)
		}
		for n := range b {
			if _, err := Decode(b[:n]); !errors.Is(err, ErrMalformed) {
				t.Fatalf("truncated to %d bytes: %v", n, err)
			}
		}
		if _, err := Decode(append(b, 0)); !errors.Is(err, ErrMalformed) {
			t.Fatalf("with a trailing byte: %v", err)
		}
	})
}

// TestGoldenBytes pins the encodings, so that any change to the protocol fails a test.
func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	g := HistoryID{1, 2}
	for want, m := range map[string]Message{
		"02" + "01020000000000000000000000000000" + "07" + "ac02" + "01" + "01": &Join{HistoryID: g, Member: 7, Nonce: 300, Preference: 1, Durable: true},
		"04" + "01020000000000000000000000000000" + "07":                        &Removed{HistoryID: g, Member: 7},
		"05" + "01020000000000000000000000000000" + "07":                        &Leave{HistoryID: g, Member: 7},
		"06" + "01020000000000000000000000000000" + "07":                        &Left{HistoryID: g, Member: 7},
		"07" + "01020000000000000000000000000000" + "07" + "08" + "05" + "03" + "01" + "02" + "02026162" + "0100": &Forward{HistoryID: g, Member: 7, Session: 8, First: 5, Attempt: 3, Ack: true,
			Items: []Item{{Count: 2, Payload: []byte("ab")}, {Count: 1}}},
		"15" + "02" + "6869": &SnapshotError{Text: "hi"},
		"1a" + "02" + "01" + "03" + "01" + strings.Repeat("07", 32) + "0a" + "00" + "01": &NoMajority{Voters: 2, Here: 1, Next: AwaitingMembers,
			Absent: []Absent{{Peer: id.PeerID(bytes.Repeat([]byte{7}, 32)), Silent: 10, Durable: true}}},
		"08" + "01020000000000000000000000000000" + "05" + "02" + "09": &Ack{HistoryID: g, First: 5, Calls: 2, Index: 9},
		"09" + "01020000000000000000000000000000" + "05" + "03":        &Expect{HistoryID: g, Next: 5, Attempt: 3},
		"0a" + "01020000000000000000000000000000" + "0b":               &Read{HistoryID: g, ID: 11},
		"0b" + "01020000000000000000000000000000" + "0b" + "0c":        &ReadIndex{HistoryID: g, ID: 11, Index: 12},
		"0c" + "01020000000000000000000000000000" + "03" + "02" + "02" + "01" + "04" + "03" + "0a" + "09" + "01" + "00" + "04" + "026869": &Raft{HistoryID: g,
			Msg: &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: new(uint64(2)), From: new(uint64(1)), Term: new(uint64(4)), LogTerm: new(uint64(3)),
				Index: new(uint64(10)), Commit: new(uint64(9)), Entries: []*raftpb.Entry{{Term: new(uint64(4)), Index: new(uint64(11)), Data: []byte("hi")}}}},
		"0c" + "01020000000000000000000000000000" + "09" + "04" + "02" + "01" + "04" + "00" + "00" + "00" + "08" + "0100000000000000": &Raft{HistoryID: g,
			Msg: &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), To: new(uint64(2)), From: new(uint64(1)), Term: new(uint64(4)),
				Context: binary.LittleEndian.AppendUint64(nil, 1)}},
		"0c" + "01020000000000000000000000000000" + "08" + "10" + "02" + "01" + "04" + "00" + "00" + "09" + "ac02": &Raft{HistoryID: g, Time: 300,
			Msg: &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: new(uint64(2)), From: new(uint64(1)), Term: new(uint64(4)), Commit: new(uint64(9))}},
	} {
		if got := hex.EncodeToString(Append(nil, m)); got != want {
			t.Errorf("%T is\n%s, want\n%s", m, got, want)
		}
	}
}

// The decoder rejects messages that no engine sends.
func TestDecodeRejectsInvalidMessages(t *testing.T) {
	t.Parallel()
	g := make([]byte, 16)
	join := func(rest ...byte) []byte { return append(append([]byte{kindJoin}, g...), rest...) }
	raft := func(rest ...byte) []byte { return append(append([]byte{kindRaft}, g...), rest...) }
	huge := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01}
	for name, b := range map[string][]byte{
		"empty input":                  {},
		"unknown kind":                 {255},
		"kind zero":                    make([]byte, 40),
		"invalid preference":           join(1, 1, 3, 0),
		"non-minimal varint":           join(0x81, 0x00, 1, 0, 0),
		"varint overflow":              join(append(bytes.Repeat([]byte{0xff}, 10), 1, 1, 0, 0)...),
		"invalid boolean":              append(append([]byte{kindForward}, g...), 1, 1, 1, 1, 2, 0),
		"item without commands":        append(append([]byte{kindForward}, g...), 1, 1, 1, 1, 0, 1, 0, 0),
		"more items than bytes":        append(append(append([]byte{kindForward}, g...), 1, 1, 1, 1, 0), huge...),
		"truncated item":               append(append([]byte{kindForward}, g...), 1, 1, 1, 1, 0, 1, 1, 9, 'x'),
		"raft proposal":                raft(byte(raftpb.MsgProp), 0, 1, 2, 3, 0, 0, 0),
		"local raft message":           raft(byte(raftpb.MsgHup), 0, 1, 2, 3, 0, 0, 0),
		"raft read request":            raft(byte(raftpb.MsgReadIndex), 0, 1, 2, 3, 0, 0, 0),
		"unknown flags":                raft(byte(raftpb.MsgApp), 0x80, 1, 2, 3, 0, 0, 0),
		"time flag without time":       raft(byte(raftpb.MsgHeartbeat), flagTime, 1, 2, 3, 0, 0, 0, 0),
		"heartbeat with announcement":  raft(byte(raftpb.MsgHeartbeat), flagStored, 1, 2, 3, 0, 0, 0, 1),
		"time out of range":            raft(append([]byte{byte(raftpb.MsgHeartbeat), flagTime, 1, 2, 3, 0, 0, 0}, huge...)...),
		"context flag without context": raft(byte(raftpb.MsgHeartbeat), flagContext, 1, 2, 3, 0, 0, 0, 0),
		"entry flag without entries":   raft(byte(raftpb.MsgApp), flagEntries, 1, 2, 3, 0, 0, 0, 0),
		"unsupported entry type":       raft(byte(raftpb.MsgApp), flagEntries, 1, 2, 3, 0, 0, 0, 1, byte(raftpb.EntryConfChange), 1, 0),
		"entry index overflow":         raft(append(append([]byte{byte(raftpb.MsgApp), flagEntries, 1, 2, 3, 0}, huge...), 0, 1, 0, 1, 0)...),
		"too many absent voters":       Append(nil, &NoMajority{Absent: make([]Absent, MaxAbsent+1)}),
		"invalid next step":            Append(nil, &NoMajority{Next: numNextSteps}),
		"oversized snapshot error":     Append(nil, &SnapshotError{Text: string(make([]byte, MaxSnapshotError+1))}),
		"more entries than bytes":      raft(append([]byte{byte(raftpb.MsgApp), flagEntries, 1, 2, 3, 0, 0, 0}, huge...)...),
	} {
		if m, err := Decode(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, m, err)
		}
	}
}

// Decoding allocates at most a constant multiple of the input size. This requires a limit on the number of entries,
// because even an empty entry takes more than 100 bytes in memory.
func TestDecodeAllocationIsBounded(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	head := append(append([]byte{kindRaft}, make([]byte, 16)...), byte(raftpb.MsgApp), flagEntries, 1, 2, 3, 0, 0, 0)
	entries := func(n int) []byte {
		b := binary.AppendUvarint(bytes.Clone(head), uint64(n))
		return append(b, make([]byte, 3*n)...)
	}
	if _, err := Decode(entries(maxEntries)); err != nil {
		t.Errorf("%d entries: %v", maxEntries, err)
	}
	big := entries(2 << 20)
	allocated := testing.Benchmark(func(b *testing.B) {
		b.ReportAllocs()
		for range b.N {
			if _, err := Decode(big); err == nil {
				b.Fatal("too many entries are accepted")
			}
		}
	}).AllocedBytesPerOp()
	if allocated > int64(2*len(big)) {
		t.Errorf("decoding %d bytes allocated %d bytes", len(big), allocated)
	}
}

// FuzzDecode checks that the encoding is canonical: every accepted input encodes back to the same bytes.
func FuzzDecode(f *testing.F) {
	g := HistoryID{1}
	for _, m := range append(lifecycleMessages,
		&Join{HistoryID: g, Member: 7, Nonce: 300, Preference: 1}, &Removed{HistoryID: g, Member: 7}, &Leave{HistoryID: g, Member: 7},
		&Left{HistoryID: g, Member: 7}, &Ack{HistoryID: g, First: 5, Calls: 2, Index: 9}, &Expect{HistoryID: g, Next: 5, Attempt: 3}, &Read{HistoryID: g, ID: 11},
		&ReadIndex{HistoryID: g, ID: 11, Index: 12},
		&Raft{HistoryID: g, Msg: &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(1)), Reject: new(true), RejectHint: new(uint64(3))}},
		&Raft{HistoryID: g, Msg: &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{Index: new(uint64(1)), Data: []byte("hi")}}}},
		&Raft{HistoryID: g, Msg: &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Context: []byte("context")}},
	) {
		f.Add(Append(nil, m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v", err)
			}
			return
		}
		if again := Append(nil, m); !bytes.Equal(again, b) {
			t.Fatalf("%+v was decoded from %x but encodes to %x", m, b, again)
		}
	})
}
