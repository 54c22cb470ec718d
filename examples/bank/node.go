//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

// event is a line of JSON that a node writes to the supervisor.
type event struct {
	Online     bool   `json:",omitempty"` // the group is online
	Teller     string `json:",omitempty"` // the teller that the transfer belongs to
	Submitted  uint64 `json:",omitempty"` // number of a transfer that was submitted
	Acked      uint64 `json:",omitempty"` // number of a transfer that was acknowledged
	Unknown    uint64 `json:",omitempty"` // number of a transfer whose outcome is unknown
	NotApplied uint64 `json:",omitempty"` // number of a transfer that was not applied
	Stopped    bool   `json:",omitempty"` // all tellers have stopped
	Books      *books `json:",omitempty"` // the response to SIGUSR2
	Violation  string `json:",omitempty"` // the error of a failed audit
}

// runNode runs one node: a durable member of the group, and four tellers that submit transfers. SIGUSR1 stops the
// tellers, SIGUSR2 requests the books, and SIGTERM shuts the node down.
func runNode(index, incarnation int, name, dir string) error {
	store, err := pebble.Open(filepath.Join(dir, "store"))
	if err != nil {
		return err
	}
	defer store.Close()
	net, err := mosaik.New(context.Background(), name,
		mosaik.WithKeyFile(filepath.Join(dir, "node.key")), mosaik.WithStorage(store))
	if err != nil {
		return err
	}
	defer net.Close()
	bank, err := groups.Join(net, groups.KeyFrom("vault of "+name), newBooks, groups.ExpectMembers(3),
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 500 * time.Millisecond}))
	if err != nil {
		return err
	}
	var mu sync.Mutex
	out := json.NewEncoder(os.Stdout)
	emit := func(e event) {
		mu.Lock()
		defer mu.Unlock()
		out.Encode(e)
	}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGTERM)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() {
		if bank.When().Online(ctx) == nil {
			emit(event{Online: true})
		}
	})
	for i := range 4 {
		wg.Go(func() { runTeller(ctx, bank, fmt.Sprintf("%d.%d.%d", index, incarnation, i), emit) })
	}
	wg.Go(func() { auditLoop(ctx, bank, emit) })
	for s := range signals {
		switch s {
		case syscall.SIGUSR1:
			stop()
			wg.Wait()
			emit(event{Stopped: true})
		case syscall.SIGUSR2:
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			now, err := bank.Query(ctx, struct{}{}, groups.Strong)
			cancel()
			if err != nil {
				return err
			}
			emit(event{Books: now.Value})
		default:
			return nil
		}
	}
	return nil
}

type bankGroup = groups.Group[transfer, struct{}, *books]

// runTeller submits transfers between random accounts until ctx is canceled.
func runTeller(ctx context.Context, bank *bankGroup, name string, emit func(event)) {
	for n := uint64(1); ctx.Err() == nil; n++ {
		emit(event{Teller: name, Submitted: n})
		_, err := bank.Execute(context.Background(), transfer{
			Teller: name, Number: n, From: rand.N(accounts), To: rand.N(accounts), Amount: 1 + rand.Int64N(openingBalance/4),
		})
		switch {
		case err == nil:
			emit(event{Teller: name, Acked: n})
		case errors.Is(err, groups.ErrNotApplied):
			emit(event{Teller: name, NotApplied: n})
		default:
			emit(event{Teller: name, Unknown: n})
		}
	}
}

// auditLoop audits the books with strong reads until ctx is canceled or an audit fails.
func auditLoop(ctx context.Context, bank *bankGroup, emit func(event)) {
	for ctx.Err() == nil {
		now, err := bank.Query(ctx, struct{}{}, groups.Strong)
		if err == nil {
			err = now.Value.audit()
			if err != nil {
				emit(event{Violation: err.Error()})
				return
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
}
