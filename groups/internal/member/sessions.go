package member

import "container/list"

// Sessions deduplicates calls by tracking the last sequence number of each session in the log. When the table is full,
// it evicts the least recently used session. Its content depends only on the log, so all replicas evict the same
// sessions. It is not safe for concurrent use.
type Sessions struct {
	limit int
	byID  map[uint64]*list.Element
	lru   *list.List // elements are *session, least recently used first
}

type session struct {
	id    uint64
	calls uint64
}

// defaultMaxSessions is the default capacity of a Sessions table.
const defaultMaxSessions = 4096

// NewSessions returns an empty table with the given capacity. The capacity is 4096 if limit is not positive.
func NewSessions(limit int) *Sessions {
	if limit <= 0 {
		limit = defaultMaxSessions
	}
	return &Sessions{limit: limit, byID: make(map[uint64]*list.Element), lru: list.New()}
}

// Calls returns the sequence number of the session's last call, or zero if the session is unknown.
func (s *Sessions) Calls(id uint64) uint64 {
	if e := s.byID[id]; e != nil {
		return e.Value.(*session).calls
	}
	return 0
}

// Accept records a call and returns true if its sequence number is the next in its session. Otherwise it changes
// nothing.
func (s *Sessions) Accept(id, number uint64) bool {
	e := s.byID[id]
	if e == nil {
		if number != 1 {
			return false
		}
		s.add(id, 1)
		return true
	}
	x := e.Value.(*session)
	if number != x.calls+1 {
		return false
	}
	x.calls = number
	s.lru.MoveToBack(e)
	return true
}

// add adds a session, and evicts the least recently used session if the table is full.
func (s *Sessions) add(id, calls uint64) {
	s.byID[id] = s.lru.PushBack(&session{id, calls})
	if s.lru.Len() > s.limit {
		delete(s.byID, s.lru.Remove(s.lru.Front()).(*session).id)
	}
}

// Len returns the number of sessions.
func (s *Sessions) Len() int { return s.lru.Len() }

// All calls yield for each session, least recently used first.
func (s *Sessions) All(yield func(id, calls uint64) bool) {
	for e := s.lru.Front(); e != nil; e = e.Next() {
		if x := e.Value.(*session); !yield(x.id, x.calls) {
			return
		}
	}
}

// Load replaces the content of the table with the given sessions, which must be in the order of All.
func (s *Sessions) Load(each func(yield func(id, calls uint64) bool)) {
	clear(s.byID)
	s.lru.Init()
	each(func(id, calls uint64) bool {
		s.add(id, calls)
		return true
	})
}

// Clone returns a copy.
func (s *Sessions) Clone() *Sessions {
	c := NewSessions(s.limit)
	c.Load(s.All)
	return c
}
