package fleettest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// diskFaults holds the faults of a pod's disk.
type diskFaults struct {
	sync      atomic.Int64 // the duration of a sync
	hungSyncs atomic.Bool  // no write becomes durable
	hungCalls atomic.Bool  // calls that write do not return
}

func (d *diskFaults) heal() {
	d.sync.Store(0)
	d.hungSyncs.Store(false)
	d.hungCalls.Store(false)
}

func waitWhile(hung *atomic.Bool) {
	for hung.Load() {
		time.Sleep(time.Second)
	}
}

type fullStore interface {
	logstore.Store
	logstore.Lister
	logstore.Eraser
	logstore.AddressBook
	logstore.Notebook
}

// faultyStore adds faults to a store.
type faultyStore struct {
	fullStore
	faults *diskFaults
}

func (s *faultyStore) SaveNote(group id.ID, note []byte) error {
	waitWhile(&s.faults.hungCalls)
	return s.fullStore.SaveNote(group, note)
}

func (s *faultyStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	waitWhile(&s.faults.hungCalls)
	written := make(chan func(), 1) // the latest notification
	log, err := s.fullStore.Open(group, func(seq uint64, err error) {
		select {
		case <-written:
		default:
		}
		written <- func() { notify(seq, err) }
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &faultyLog{Log: log, faults: s.faults, cancel: cancel}
	l.syncer.Go(func() {
		for {
			select {
			case confirm := <-written:
				backoff.Sleep(ctx, time.Duration(s.faults.sync.Load()))
				waitWhile(&s.faults.hungSyncs)
				confirm()
			case <-ctx.Done():
				return
			}
		}
	})
	return l, nil
}

type faultyLog struct {
	logstore.Log
	faults *diskFaults
	cancel context.CancelFunc
	syncer sync.WaitGroup
}

func (l *faultyLog) Submit(b logstore.Batch) (uint64, bool, error) {
	waitWhile(&l.faults.hungCalls)
	return l.Log.Submit(b)
}

func (l *faultyLog) Close() error {
	l.cancel()
	l.syncer.Wait()
	return l.Log.Close()
}
