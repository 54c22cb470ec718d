// Package slowdisk provides an in-memory log store with slow syncs, for tests in virtual time.
package slowdisk

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Store behaves like a busy disk: a write waits for the sync in progress, and then for its own. It is safe for concurrent use.
type Store struct {
	logstore.Store
	phase   time.Duration // keeps the syncs of different stores from coinciding
	latency atomic.Int64
}

// New returns an empty store whose syncs take a millisecond.
func New() *Store {
	s := &Store{Store: logstore.Memory(), phase: rand.N(time.Hour)}
	s.SetLatency(time.Millisecond)
	return s
}

// SetLatency sets the duration of later syncs, which must be positive.
func (s *Store) SetLatency(d time.Duration) { s.latency.Store(int64(d)) }

// Durable implements logstore.Store.
func (*Store) Durable() bool { return true }

// Open implements logstore.Store.
func (s *Store) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	if err != nil {
		return nil, err
	}
	return &slowLog{Log: l, store: s, notify: notify}, nil
}

type slowLog struct {
	logstore.Log
	store  *Store
	notify func(uint64, error)

	mu              sync.Mutex // guards the following fields
	submitted, safe uint64
	closed          bool
}

func (l *slowLog) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	if _, _, err := l.Log.Submit(b); err != nil {
		return 0, false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.submitted++
	seq = l.submitted
	latency := time.Duration(l.store.latency.Load())
	elapsed := (time.Duration(time.Now().UnixNano()) + l.store.phase) % latency
	time.AfterFunc(2*latency-elapsed, func() { l.confirm(seq) })
	return seq, false, nil
}

func (l *slowLog) confirm(seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed && seq > l.safe {
		l.safe = seq
		l.notify(seq, nil)
	}
}

func (l *slowLog) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	return l.Log.Close()
}
