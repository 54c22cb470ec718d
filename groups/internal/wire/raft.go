package wire

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// This file replaces the protobuf encoding of raft messages. The custom encoding is smaller, and decoding it takes a
// few allocations instead of one per field. It cannot represent messages that members never exchange.

// Flags of an encoded raft message.
const (
	flagReject byte = 1 << iota
	flagEntries
	flagContext
	flagSnapshot
	flagTime
	flagStored
)

// IsPeerMessage reports whether members exchange raft messages of type t. All other types are local to a node or
// unused: proposals travel as [Forward], and reads as [Read].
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

// header holds the fields of a raft message that precede its context, entries and snapshot.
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
	for i, set := range [...]bool{m.GetReject(), len(m.Entries) > 0, len(m.Context) > 0, m.Snapshot != nil, x.Time != 0, x.Stored != 0} {
		if set {
			h.flags |= 1 << i // in the order of the flag constants
		}
	}
	return h
}

func (h *header) fields(c *wirefmt.Coder, x *Raft) {
	typ := byte(h.typ)
	wirefmt.Byte(c, &typ)
	wirefmt.Byte(c, &h.flags)
	h.typ = raftpb.MessageType(typ)
	if !IsPeerMessage(h.typ) || h.flags >= flagStored<<1 || (h.typ == raftpb.MsgSnap) != (h.flags&flagSnapshot != 0) {
		c.Fail("invalid raft message: type %d, flags %x", typ, h.flags)
		return
	}
	wirefmt.Uint(c, &h.to)
	wirefmt.Uint(c, &h.from)
	wirefmt.Uint(c, &h.term)
	wirefmt.Uint(c, &h.logTerm)
	wirefmt.Uint(c, &h.index)
	wirefmt.Uint(c, &h.commit)
	if h.flags&flagTime != 0 {
		groupTime(c, &x.Time)
		if x.Time == 0 {
			c.Fail("message has the time flag but no time")
		}
		if isVote(h.typ) {
			wirefmt.Uint(c, &x.TimeTerm)
		}
	}
	if h.flags&flagStored != 0 {
		wirefmt.Uint(c, &x.Stored)
		if x.Stored == 0 || h.typ != raftpb.MsgApp {
			c.Fail("invalid announcement in a message of type %d", typ)
		}
	}
	if h.flags&flagReject != 0 {
		wirefmt.Uint(c, &h.hint)
	}
}

// decodedMessage holds a raft message and the targets of its pointer fields in one allocation.
type decodedMessage struct {
	header
	msg    raftpb.Message
	reject bool
}

// Fields implements [wirefmt.Message].
func (x *Raft) Fields(c *wirefmt.Coder) {
	c.Array(x.HistoryID[:])
	var flags byte
	if c.Writes() {
		h := headerOf(x)
		h.fields(c, x)
		flags = h.flags
	} else {
		r := new(decodedMessage)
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
		c.Bytes(&x.Msg.Context, math.MaxInt)
		if len(x.Msg.Context) == 0 {
			c.Fail("message has the context flag but no context")
		}
	}
	if flags&flagEntries != 0 {
		entries(c, x.Msg)
	}
	if flags&flagSnapshot != 0 {
		snapshot(c, &x.Msg.Snapshot)
	}
}

// decodedEntry holds a log entry and the targets of its pointer fields in one allocation.
type decodedEntry struct {
	entry       raftpb.Entry
	typ         raftpb.EntryType
	term, index uint64
}

func (e *decodedEntry) fields(c *wirefmt.Coder) {
	typ := byte(e.typ)
	wirefmt.Byte(c, &typ)
	wirefmt.Uint(c, &e.term)
	c.Part(&e.entry.Data)
	e.typ = raftpb.EntryType(typ)
	if e.typ != raftpb.EntryNormal && e.typ != raftpb.EntryConfChangeV2 {
		c.Fail("invalid entry type %d", typ)
	}
}

// singleEntry saves an allocation in the common case of a message with exactly one entry.
type singleEntry struct {
	entry [1]decodedEntry
	list  [1]*raftpb.Entry
}

// minEntrySize is the minimum size of an encoded entry in bytes, and maxEntries limits the entries in a message. An
// entry with commands takes at least about 20 bytes, so the raft library reaches its message size limit of 1 MiB first.
const (
	minEntrySize = 3
	maxEntries   = 1 << 16
)

// entries encodes or decodes the entries of m. Their indexes are implicit and start at the index of m plus one.
func entries(c *wirefmt.Coder, m *raftpb.Message) {
	n := c.Length(len(m.Entries), maxEntries, minEntrySize)
	if c.Writes() {
		for _, e := range m.Entries {
			x := decodedEntry{typ: e.GetType(), term: e.GetTerm()}
			x.entry.Data = e.Data
			x.fields(c)
		}
		return
	}
	if n == 0 || m.GetIndex() > math.MaxUint64-uint64(n) {
		c.Fail("invalid range of %d entries after index %d", n, m.GetIndex())
		return
	}
	c.CloneInput()
	var block []decodedEntry
	if n == 1 {
		one := new(singleEntry)
		block, m.Entries = one.entry[:], one.list[:]
	} else {
		block, m.Entries = make([]decodedEntry, n), make([]*raftpb.Entry, n)
	}
	for i := range block {
		e := &block[i]
		e.fields(c)
		e.index = m.GetIndex() + 1 + uint64(i)
		e.entry.Type, e.entry.Term, e.entry.Index = &e.typ, &e.term, &e.index
		m.Entries[i] = &e.entry
	}
}
