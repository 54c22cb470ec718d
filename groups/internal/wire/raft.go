package wire

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// The library's messages have a protobuf encoding of their own. This one is smaller and decodes into a few blocks of
// memory instead of one piece for each field; messages that members never exchange have no place in it.

// Bits of a raft message's flags.
const (
	flagReject byte = 1 << iota
	flagEntries
	flagContext
	flagSnapshot
	flagTime
)

// Exchanged says which types of raft messages members exchange. Everything else is local to a node, or is not used
// here: proposals and reads travel in messages of our own.
func IsPeerMessage(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow, raftpb.MsgSnap:
		return true
	default:
		return false
	}
}

func isVote(t raftpb.MessageType) bool { return t == raftpb.MsgVoteResp || t == raftpb.MsgPreVoteResp }

// header is what a message has before its context, entries and snapshot.
type header struct {
	typ                                          raftpb.MessageType
	flags                                        byte
	to, from, term, logTerm, index, commit, hint uint64
}

func headerOf(x *Raft) header {
	m := x.Msg
	h := header{
		typ: m.GetType(), to: m.GetTo(), from: m.GetFrom(), term: m.GetTerm(), logTerm: m.GetLogTerm(), index: m.GetIndex(),
		commit: m.GetCommit(), hint: m.GetRejectHint(),
	}
	for i, is := range [...]bool{m.GetReject(), len(m.Entries) > 0, len(m.Context) > 0, m.Snapshot != nil, x.Time != 0} {
		if is {
			h.flags |= 1 << i // as the constants above
		}
	}
	return h
}

func (h *header) fields(c *wirefmt.Cursor, x *Raft) {
	typ := byte(h.typ)
	wirefmt.Byte(c, &typ)
	wirefmt.Byte(c, &h.flags)
	h.typ = raftpb.MessageType(typ)
	if !IsPeerMessage(h.typ) || h.flags >= flagTime<<1 || (h.typ == raftpb.MsgSnap) != (h.flags&flagSnapshot != 0) {
		c.Fail("a raft message of type %d with the flags %x", typ, h.flags)
		return
	}
	wirefmt.Uint(c, &h.to)
	wirefmt.Uint(c, &h.from)
	wirefmt.Uint(c, &h.term)
	wirefmt.Uint(c, &h.logTerm)
	wirefmt.Uint(c, &h.index)
	wirefmt.Uint(c, &h.commit)
	if h.flags&flagTime != 0 {
		if moment(c, &x.Time); x.Time == 0 {
			c.Fail("a message without the time that it announces")
		}
		if isVote(h.typ) {
			wirefmt.Uint(c, &x.TimeTerm)
		}
	}
	if h.flags&flagReject != 0 {
		wirefmt.Uint(c, &h.hint)
	}
}

// rafted is a message of the library with what it points to.
type rafted struct {
	header
	msg    raftpb.Message
	reject bool
}

// Fields implements [wirefmt.Message].
func (x *Raft) Fields(c *wirefmt.Cursor) {
	c.Array(x.HistoryID[:])
	var flags byte
	if c.Writes() {
		h := headerOf(x)
		h.fields(c, x)
		flags = h.flags
	} else {
		r := new(rafted)
		r.fields(c, x)
		flags = r.flags
		m := &r.msg
		m.Type, m.To, m.From, m.Term, m.LogTerm, m.Index, m.Commit = &r.typ, &r.to, &r.from, &r.term, &r.logTerm, &r.index, &r.commit
		if flags&flagReject != 0 {
			r.reject = true
			m.Reject, m.RejectHint = &r.reject, &r.hint
		}
		x.Msg = m
	}
	if flags&flagContext != 0 {
		if c.Bytes(&x.Msg.Context, math.MaxInt); len(x.Msg.Context) == 0 {
			c.Fail("a message without the context that it announces")
		}
	}
	if flags&flagEntries != 0 {
		entries(c, x.Msg)
	}
	if flags&flagSnapshot != 0 {
		snapshot(c, &x.Msg.Snapshot)
	}
}

// entried is an entry with what it points to.
type entried struct {
	entry       raftpb.Entry
	typ         raftpb.EntryType
	term, index uint64
}

func (e *entried) fields(c *wirefmt.Cursor) {
	typ := byte(e.typ)
	wirefmt.Byte(c, &typ)
	wirefmt.Uint(c, &e.term)
	c.Part(&e.entry.Data)
	if e.typ = raftpb.EntryType(typ); e.typ != raftpb.EntryNormal && e.typ != raftpb.EntryConfChangeV2 {
		c.Fail("an entry of type %d", typ)
	}
}

// entryOne is the one entry of a message, which most that have any have.
type entryOne struct {
	entry [1]entried
	list  [1]*raftpb.Entry
}

// entryMin is the least that an encoded entry takes, and entriesMost how many entries a message may hold. Entries with
// commands take some twenty bytes at least, so this is more than the library puts into one of its messages (one MiB).
const (
	entryMin    = 3
	entriesMost = 1 << 16
)

// entries are those of a message, which follow on its index.
func entries(c *wirefmt.Cursor, m *raftpb.Message) {
	n := c.Length(len(m.Entries), entriesMost, entryMin)
	if c.Writes() {
		for _, e := range m.Entries {
			x := entried{typ: e.GetType(), term: e.GetTerm()}
			x.entry.Data = e.Data
			x.fields(c)
		}
		return
	}
	if n == 0 || m.GetIndex() > math.MaxUint64-uint64(n) {
		c.Fail("%d entries after %d", n, m.GetIndex())
		return
	}
	c.Own()
	var block []entried
	if n == 1 {
		one := new(entryOne)
		block, m.Entries = one.entry[:], one.list[:]
	} else {
		block, m.Entries = make([]entried, n), make([]*raftpb.Entry, n)
	}
	for i := range block {
		e := &block[i]
		e.fields(c)
		e.index = m.GetIndex() + 1 + uint64(i)
		e.entry.Type, e.entry.Term, e.entry.Index = &e.typ, &e.term, &e.index
		m.Entries[i] = &e.entry
	}
}
