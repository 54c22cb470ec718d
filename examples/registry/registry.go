package main

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// registry maps keys to addresses.
type registry = collections.MapClient[string, string]

// ownKey waits until a key is free, also during outages, and stores the address in it.
func ownKey(ctx context.Context, r *registry, key, addr string) (*collections.Lease, error) {
	for {
		lease, ok, err := r.PutEphemeral(ctx, key, addr)
		temporary := errors.Is(err, groups.ErrOffline) || errors.Is(err, collections.ErrOutcomeUnknown)
		if ok || err != nil && !temporary {
			return lease, err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// register keeps an instance registered until ctx is done.
func register(ctx context.Context, r *registry, key, addr string) error {
	for {
		lease, err := ownKey(ctx, r, key, addr)
		if err != nil {
			return err
		}
		select {
		case <-lease.Done(): // The lease is lost, so register again.
		case <-ctx.Done():
			return lease.Release(context.WithoutCancel(ctx))
		}
	}
}

// gracePeriod is how long instances have to register again after an outage of the servers. Servers that have restarted in
// memory first wait for the leases that they have forgotten, which takes up to 32 s with "mosaik node".
const gracePeriod = 45 * time.Second

// discover calls update with all addresses by key, at the start and after each change. update must not modify the map.
// It must return quickly, because discover cannot notice an outage meanwhile.
func discover(ctx context.Context, r *registry, prefix string, update func(map[string]string)) {
	changes := make(chan collections.Change[string, string])
	go func() {
		defer close(changes)
		for c := range r.WatchPrefix(collections.WithReady(ctx), prefix, 0) {
			changes <- c
		}
	}()
	live, ready := make(map[string]string), false
	var reported map[string]string
	var keepUntil time.Time // No instance is removed from the list before this time.
	for tick := time.Tick(time.Second / 2); ; {
		select {
		case <-tick:
		case c, open := <-changes:
			if !open {
				return
			}
			switch c.Kind {
			case collections.Put:
				live[c.Key] = c.New
			case collections.Deleted, collections.Expired:
				delete(live, c.Key)
			case collections.Cleared:
				clear(live)
			case collections.Reset:
				clear(live)
				ready = false
			case collections.Ready:
				ready = true
			}
		}
		if reported != nil && (!ready || !r.Connection().Online) {
			keepUntil = time.Now().Add(gracePeriod)
		}
		if !ready {
			continue
		}
		list := make(map[string]string)
		if time.Now().Before(keepUntil) {
			maps.Copy(list, reported)
		}
		maps.Copy(list, live)
		if reported == nil || !maps.Equal(list, reported) {
			reported = list
			update(list)
		}
	}
}

// campaign waits until this process is the leader, and calls lead. It cancels lead's context if the lease is lost.
func campaign(ctx context.Context, r *registry, addr string, lead func(ctx context.Context, token uint64)) error {
	lease, err := ownKey(ctx, r, "leader", addr)
	if err != nil {
		return err
	}
	term, cancel := context.WithCancel(ctx)
	go func() {
		<-lease.Done()
		cancel()
	}()
	lead(term, lease.Token())
	return lease.Release(context.WithoutCancel(ctx))
}
