package member

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/testnet"
)

// FuzzExchange checks both sides of the client protocol. A member survives any request, and a client can decode its chunks and
// its response. A client survives any response. The encoding of a decoded request is stable.
func FuzzExchange(f *testing.F) {
	kinds := []engine.Kind{engine.KindMap, engine.KindVec, engine.KindQueue, engine.KindKeyedLock, engine.KindLog}
	add := func(k engine.Kind, x exchange.Exchange) {
		f.Add(uint8(slices.Index(kinds, k)), wirefmt.Append(nil, &exchange.RequestMessage{X: x}), wirefmt.Append(nil, &exchange.ResponseMessage{X: x}))
	}
	write := func(op replica.Op) exchange.Exchange {
		x := &exchange.Write{Commands: []replica.Command{replica.NewCommand(0, op)}}
		x.ResetResults()
		return x
	}
	for _, number := range slices.Sorted(maps.Keys(exchange.Methods)) {
		_, isWrite := exchange.Methods[number]().(*exchange.Write)
		switch {
		case isWrite:
			add(engine.KindMap, write(replica.Op{Act: replica.Delete, Key: "k"}))
			add(engine.KindQueue, write(replica.ClaimOp("worker", time.Second, 0)))
			add(engine.KindKeyedLock, write(replica.GrantOp("holder", time.Second, 0, true)))
		case number >= exchange.MethodLogLocate:
			add(engine.KindLog, exchange.Methods[number]())
		default:
			add(engine.KindQueue, exchange.Methods[number]())
		}
	}
	for _, k := range kinds {
		for _, d := range []replica.Delivery{{Claim: replica.JobRef{Key: replica.JobKey("w", 1), Token: 1}}, {Cursor: replica.CursorRef{Name: "c"}}} {
			add(k, &exchange.ReadStepMark{Delivery: d})
			add(k, write(d.PrepareOp()))
		}
	}
	step := replica.Identity{Mode: replica.BySource, Name: "c", Step: &replica.StepMark{Finished: []replica.Range{{First: 1, Last: 2}}}}
	add(engine.KindMap, &exchange.ReadRecorded{Identity: step})
	f.Fuzz(func(t *testing.T, kindIndex uint8, request, response []byte) {
		synctest.Test(t, func(t *testing.T) { // a request may have a deadline, so time must not pass while it is encoded
			var first, second exchange.RequestMessage
			if wirefmt.Decode(request, &first) != nil {
				return
			}
			encoded := wirefmt.Append(nil, &first)
			if err := wirefmt.Decode(encoded, &second); err != nil || !bytes.Equal(wirefmt.Append(nil, &second), encoded) {
				t.Fatalf("the request %x changes when it is decoded and encoded again: %v", encoded, err)
			}
			_ = wirefmt.Decode(response, &exchange.ResponseMessage{X: second.X}) // must not panic
			serveAndDecode(t, kinds[int(kindIndex)%len(kinds)], request, first.X)
		})
	})
}

// serveAndDecode serves a request on a new member of a kind, and decodes the results into x as a client does.
func serveAndDecode(t *testing.T, k engine.Kind, request []byte, x exchange.Exchange) {
	m := openDeclared(t, testnet.Simulated(t, 1).Node(0), k, 0)
	defer m.Close()
	receive := func(response wirefmt.Message) error {
		if err := wirefmt.Decode(wirefmt.Append(nil, response), &exchange.ResponseMessage{X: x}); err != nil {
			t.Errorf("a client cannot decode the response of a %s: %v", k.Name, err)
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_ = receive(m.service.hostOf(m.group.ID()).serve(ctx, request, receive))
	if err := m.Strong(t.Context()); err != nil {
		t.Fatalf("the %s has failed after the request: %v", k.Name, err)
	}
}
