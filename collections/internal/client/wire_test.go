package client

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// v0.15 has two flags between the results of a write and the number of ready jobs.
func TestWriteResponseOfPreviousRelease(t *testing.T) {
	x := &exchange.Write{Commands: make([]replica.Command, 1), Results: []exchange.WriteResult{{Version: 7}}, ReadyJobs: 5}
	b := wirefmt.Append(nil, &exchange.ResponseMessage{X: x})
	end := b[len(b)-4:]
	if string(end) != "\x07\x00\x00\x05" {
		t.Fatalf("the response ends with %x", end)
	}
	end[1], end[2] = 1, 1
	got := &exchange.Write{Commands: x.Commands}
	if err := wirefmt.Decode(b, &exchange.ResponseMessage{X: got}); err != nil || got.ReadyJobs != 5 || got.Results[0].Version != 7 {
		t.Errorf("decoded %+v, %v", got, err)
	}
}
