package remote

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

const bulkSize = 1 << 20

func serveBulk(ctx context.Context, request []byte, send func(wirefmt.Message) error) wirefmt.Message {
	switch string(request) {
	case "download":
		return make(payload, bulkSize)
	case "stream":
		send(make(payload, bulkSize))
	case "hang":
		<-ctx.Done()
	}
	return payload{}
}

// withSlowSession runs a test with a session to serveBulk at 1 Mbit/s. The member reports the given delay to its quorum.
func withSlowSession(t *testing.T, delay grouphealth.Delay, do func(*testing.T, *Session, *Metrics)) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2, testnet.Links(testnet.Link{Delay: 20 * time.Millisecond, Bandwidth: 125_000}))
		net.DiscoverAll(t.Context())
		member, client, m := node.Of(net.Node(0)), node.Of(net.Node(1)), new(Metrics)
		e := NewEndpoint(NewGuard(member.Disc, testAccess, member.Logger), serveBulk, func() State { return State{Online: true, Delay: delay} }, m)
		defer e.Close(0)
		srv := &server{node: member, lookup: func(id.ID) *Endpoint { return e }}
		member.Host.Handle(protocolClients, srv.serveLink)
		dialer := NewDialer(&node.Node{Host: client.Host, Config: client.Config})
		defer dialer.Close()
		guard := NewGuard(client.Disc, testAccess, client.Logger)
		defer guard.Close()
		s, err := dialer.Open(t.Context(), member.ID(), Config{Guard: guard, StallTimeout: time.Second, Changed: func() {}})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		do(t, s, m)
	})
}

// stalls reports whether the session is stalled or silent during a call with a timeout.
func stalls(t *testing.T, s *Session, request payload, timeout time.Duration) (stalled bool) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	var call sync.WaitGroup
	defer call.Wait()
	call.Go(func() {
		defer cancel()
		if _, err := s.Call(ctx, nil, Quorum, request, nil); err != nil && string(request) != "hang" {
			t.Error(err)
		}
	})
	for ctx.Err() == nil {
		time.Sleep(checkInterval / 2)
		h := s.Health()
		stalled = stalled || h.Stalled || h.Silent
	}
	return stalled
}

func TestTransferIsNotAStall(t *testing.T) {
	withSlowSession(t, grouphealth.Delay{}, func(t *testing.T, s *Session, _ *Metrics) {
		if stalls(t, s, make(payload, bulkSize), time.Minute) {
			t.Error("an upload stalled the session")
		}
		if stalls(t, s, payload("download"), time.Minute) {
			t.Error("a download stalled the session")
		}
		if !stalls(t, s, payload("hang"), 3*time.Second) {
			t.Error("a call without a response did not stall the session")
		}
	})
}

func TestSlowQuorumIsNotAStall(t *testing.T) {
	for _, delay := range []grouphealth.Delay{{RoundTrip: time.Second}, {Transferring: true}} {
		withSlowSession(t, delay, func(t *testing.T, s *Session, _ *Metrics) {
			if stalls(t, s, payload("hang"), 4*time.Second) {
				t.Errorf("the session stalled despite %+v", delay)
			}
		})
	}
}

func TestSmallCallOvertakesBulkData(t *testing.T) {
	withSlowSession(t, grouphealth.Delay{}, func(t *testing.T, s *Session, _ *Metrics) {
		for _, request := range []payload{make(payload, bulkSize), payload("download"), payload("stream")} {
			var bulk sync.WaitGroup
			bulk.Go(func() {
				size := len(request)
				response, err := s.Call(t.Context(), nil, Waiting, request, func(chunk []byte) error {
					size += len(chunk)
					return nil
				})
				if err != nil || size+len(response) < bulkSize {
					t.Errorf("%.8q moved %d bytes and returned %v", request, size+len(response), err)
				}
			})
			time.Sleep(time.Second)
			start := time.Now()
			if _, err := s.Call(t.Context(), nil, Quorum, payload{}, nil); err != nil || time.Since(start) > time.Second {
				t.Errorf("a call beside %.8q returned %v after %v", request, err, time.Since(start))
			}
			bulk.Wait()
		}
	})
}

// A canceled write must not overwrite a later write that has overtaken it.
func TestMemberIgnoresWithdrawnRequest(t *testing.T) {
	withSlowSession(t, grouphealth.Delay{}, func(t *testing.T, s *Session, m *Metrics) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s.Call(ctx, nil, Quorum, make(payload, bulkSize), nil)
		if _, err := s.Call(t.Context(), nil, Quorum, make(payload, bulkSize/16), nil); err != nil || m.Requests.Get() != 1 {
			t.Errorf("the next call returned %v, and the member started %d requests", err, m.Requests.Get())
		}
	})
}
