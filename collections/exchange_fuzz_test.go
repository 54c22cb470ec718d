package collections

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
	"github.com/mosaik-go/mosaik/testnet"
)

// FuzzExchange checks both sides of the client protocol. A member survives any request, and a client can decode its chunks and
// its response. A client survives any response. The encoding of a decoded request is stable.
func FuzzExchange(f *testing.F) {
	kinds := []kind{kindMap, kindVec, kindQueue, kindKeyedLock, kindLog}
	add := func(k kind, x exchange) {
		f.Add(uint8(slices.Index(kinds, k)), wirefmt.Append(nil, &requestMessage{x: x}), wirefmt.Append(nil, &responseMessage{x: x}))
	}
	write := func(op replica.Op) exchange {
		x := &writeExchange{commands: []replica.Command{replica.NewCommand(0, op)}}
		x.resetResults()
		return x
	}
	for _, number := range slices.Sorted(maps.Keys(methods)) {
		switch {
		case number == methodWrite:
			add(kindMap, write(replica.Op{Act: replica.Delete, Key: "k"}))
			add(kindQueue, write(replica.ClaimOp("worker", time.Second, 0)))
			add(kindKeyedLock, write(replica.GrantOp("holder", time.Second, 0, true)))
		case number >= methodLogLocate:
			add(kindLog, methods[number]())
		default:
			add(kindQueue, methods[number]())
		}
	}
	f.Fuzz(func(t *testing.T, kindIndex uint8, request, response []byte) {
		synctest.Test(t, func(t *testing.T) { // a request may have a deadline, so time must not pass while it is encoded
			var first, second requestMessage
			if wirefmt.Decode(request, &first) != nil {
				return
			}
			encoded := wirefmt.Append(nil, &first)
			if err := wirefmt.Decode(encoded, &second); err != nil || !bytes.Equal(wirefmt.Append(nil, &second), encoded) {
				t.Fatalf("the request %x changes when it is decoded and encoded again: %v", encoded, err)
			}
			_ = wirefmt.Decode(response, &responseMessage{x: second.x}) // must not panic
			serveAndDecode(t, kinds[int(kindIndex)%len(kinds)], request, first.x)
		})
	})
}

// serveAndDecode serves a request on a new member of a kind, and decodes the results into x as a client does.
func serveAndDecode(t *testing.T, k kind, request []byte, x exchange) {
	o, _ := parseOptions("c", nil)
	m, err := openMember(testnet.Simulated(t, 1).Node(0), k, &o, false, typePairOf[string, int]{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer m.close()
	if err := m.ensureDeclared(t.Context()); err != nil {
		t.Fatal(err)
	}
	receive := func(response wirefmt.Message) error {
		if err := wirefmt.Decode(wirefmt.Append(nil, response), &responseMessage{x: x}); err != nil {
			t.Errorf("a client cannot decode the response of a %s: %v", k.name, err)
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_ = receive(m.service.hostOf(m.group.ID()).serve(ctx, request, receive))
	if err := m.strong(t.Context()); err != nil {
		t.Fatalf("the %s has failed after the request: %v", k.name, err)
	}
}
