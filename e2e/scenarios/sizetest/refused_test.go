package sizetest

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// The nodes of a roll-out that has started before the previous one has finished.
const (
	leaderNode = iota // reaches both members
	oldestNode
	newestNode // refuses oldestNode
	clientNode // reaches only newestNode
)

// addNode adds one of these nodes. They must be added in order, and only once the leader has bootstrapped the group, because a
// refused peer would block that.
func addNode(t *testing.T, net *testnet.Sim, i int) *mosaik.Network {
	v := transport.SupportedVersions.Max
	versions := []transport.Versions{
		leaderNode: {Min: v - 2, Max: v - 1},
		oldestNode: {Min: v - 3, Max: v - 2},
		newestNode: {Min: v - 1, Max: v},
		clientNode: {Min: v, Max: v},
	}
	added := net.Add(func(c *node.Config) error {
		newHost := c.NewHost
		c.NewHost = func(cfg transport.Config) (transport.Host, error) {
			cfg.Versions = versions[i]
			return newHost(cfg)
		}
		return nil
	})
	switch i {
	case oldestNode, newestNode:
		check(t, added.Discovery().SyncWith(t.Context(), net.Node(leaderNode).Addr()))
	case clientNode:
		check(t, added.Discovery().SyncWith(t.Context(), net.Node(newestNode).Addr()))
	}
	return added
}

// openMembers opens a collection on the three members.
func openMembers[C interface{ Strong(context.Context) error }](t *testing.T, net *testnet.Sim,
	open func(*mosaik.Network, string, ...collections.Option) (C, error),
) (oldest, newest C) {
	member := func(i int, opts ...groups.Option) C {
		c := must(open(addNode(t, net, i), "c", collections.ExpectMembers(1), collections.WithGroup(opts...)))(t)
		check(t, c.Strong(t.Context()))
		return c
	}
	member(leaderNode)
	oldest, newest = member(oldestNode, groups.WithPreference(groups.Observer)), member(newestNode, groups.WithPreference(groups.Observer))
	time.Sleep(30 * time.Second) // newestNode notices the mismatch
	return oldest, newest
}

func TestLargeCallWaitsForRefusedMember(t *testing.T) {
	simulate(t, 0, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		oldest, newest := openMembers(t, net, collections.NewMap[string, string])
		value := largest[:2<<20]
		wantRejected := func(_ any, err error) {
			t.Helper()
			wantError(t, err, groups.ErrNotApplied, "(upgrade ")
			if errors.Is(err, groups.ErrUnsupportedByMember) || errors.Is(err, groups.ErrTooLarge) {
				t.Fatalf("callers would downgrade or discard the write: %v", err)
			}
		}
		for range 5 { // the refusal does not expire
			wantRejected(newest.Put(ctx, "k", value))
			time.Sleep(2 * time.Minute)
		}
		must(newest.Put(ctx, "k", largest[:1_000_000]))(t)

		client := must(collections.NewMapClient[string, string](addNode(t, net, clientNode), "c"))(t)
		must(client.Put(ctx, "k", "small"))(t)
		net.SetLink(clientNode, newestNode, testnet.Link{Bandwidth: len(value)})
		start := time.Now()
		_, err := client.Put(ctx, "k", value)
		if elapsed := time.Since(start); elapsed >= 2*time.Second {
			t.Errorf("the client has sent the value again: the call took %v, and one transfer takes 1s", elapsed)
		}
		wantRejected(nil, err)

		// A server would instruct the client to omit the deduplication if it took the error for a collection without it.
		token := strings.Repeat("t", 32)
		request := httptest.NewRequestWithContext(ctx, "PUT", "/api/maps/c?key=k", strings.NewReader(`"`+value+`"`))
		request.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}, "Idempotency-Key": {"a"}}
		response := httptest.NewRecorder()
		web.Handler(net.Node(clientNode), web.Token(token), web.AllCollections()).ServeHTTP(response, request)
		if response.Code != http.StatusServiceUnavailable || !strings.Contains(response.Body.String(), "(upgrade ") {
			t.Errorf("the response is %d %.300s", response.Code, response.Body)
		}

		check(t, oldest.Strong(ctx))
		got, _ := oldest.Get("k")
		wantText(t, got, "small")
		check(t, oldest.Close())
		time.Sleep(time.Second)
		must(client.Put(ctx, "k", value))(t)
	})
}

// The job neither runs again nor becomes a dead letter.
func TestLargeResultWaitsForRefusedMember(t *testing.T) {
	simulate(t, 0, func(t *testing.T, net *testnet.Sim) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		oldest, newest := openMembers(t, net, collections.NewPriorityQueue[int, string, string])
		must(newest.SetPolicy(ctx, collections.JobPolicy{ResultTTL: time.Hour, MaxAttempts: 2}))(t)
		must(newest.Enqueue(ctx, collections.JobSpec[int, string, string]{Key: "job"}))(t)
		client := must(collections.NewPriorityQueueClient[int, string, string](addNode(t, net, clientNode), "c"))(t)
		result := largest[:300_000]
		var runs atomic.Int32
		stopped := make(chan error)
		go func() {
			stopped <- client.RunPool(ctx, collections.Pool{Lease: time.Second}, func(_ context.Context, job *collections.Job[int, string, string]) error {
				runs.Add(1)
				return job.SetResult(result)
			})
		}()
		defer func() {
			cancel()
			check(t, <-stopped)
		}()

		waitCtx, stopWaiting := context.WithTimeout(ctx, time.Minute)
		defer stopWaiting()
		_, err := newest.Wait(waitCtx, "job")
		wantError(t, err, context.DeadlineExceeded, "")
		check(t, oldest.Close())
		wantText(t, string(must(newest.Wait(ctx, "job"))(t).Result), `"`+result+`"`)
		if n := runs.Load(); n != 1 {
			t.Errorf("the job has run %d times", n)
		}
	})
}

// Every release applies the large commands of other state machines.
func TestLargeCommandBesideRefusedMember(t *testing.T) {
	simulate(t, 0, func(t *testing.T, net *testnet.Sim) {
		must(join(t, addNode(t, net, leaderNode), 1).Execute(t.Context(), "a"))(t)
		observer := groups.WithPreference(groups.Observer)
		oldest, newest := join(t, addNode(t, net, oldestNode), 1, observer), join(t, addNode(t, net, newestNode), 1, observer)
		must(oldest.Execute(t.Context(), "b"))(t)
		time.Sleep(30 * time.Second) // newestNode notices the mismatch
		must(newest.Execute(t.Context(), largest))(t)
		if got := must(oldest.Query(t.Context(), struct{}{}, groups.Strong))(t).Value; got != 2+len(largest) {
			t.Errorf("the member has applied %d bytes", got)
		}
	})
}
