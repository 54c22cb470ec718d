package member_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/testnet"
)

// sequencesOf returns all sequences of one to three of the values.
func sequencesOf(values ...int) (all [][]int) {
	for _, a := range values {
		all = append(all, []int{a})
		for _, b := range values {
			all = append(all, []int{a, b})
			for _, c := range values {
				all = append(all, []int{a, b, c})
			}
		}
	}
	return all
}

// Every append of a batch counts toward the size at which a log without KeepBytes is full.
func TestBatchesAtSizeLimitOfLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		l, err := collections.NewLog[string](net.Node(0), "l", collections.ExpectMembers(1))
		if err != nil {
			t.Fatal(err)
		}
		client, err := collections.NewLogClient[string](net.Node(1), "l")
		if err != nil {
			t.Fatal(err)
		}
		appendOne := func() {
			if _, err := client.Append(t.Context(), ""); err != nil {
				t.Fatal(err)
			}
		}
		appendOne()
		member.FillLog(l, 2000)
		appendOne() // the member notices the new size when it applies a command
		checkBatchAdmission(t, l)
		checkBatchedAppends(t, client, l)
	})
}

// roomOf returns the number of bytes that a log can still take, and the offset of its next item.
func roomOf(t *testing.T, l *collections.Log[string]) (room int, next uint64) {
	t.Helper()
	info, err := l.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return int(info.MaxBytes - info.Bytes), info.Next
}

// checkBatchAdmission checks that a member admits a batch if and only if all its appends fit together. A client cannot
// observe the exact sum, because it repeats the appends of a rejected batch concurrently.
func checkBatchAdmission(t *testing.T, l *collections.Log[string]) {
	room, _ := roomOf(t, l)
	for _, sizes := range sequencesOf(0, 1, room/2, room-1, room, room+1) {
		total := 0
		for _, size := range sizes {
			total += size
		}
		var want error
		switch {
		case total <= room:
		case len(sizes) == 1:
			want = collections.ErrLogFull
		default:
			want = fault.ErrBatchRejected
		}
		if err := member.AdmitAppends(t.Context(), l, sizes); !errors.Is(err, want) {
			t.Errorf("appends of %v bytes with room for %d: got %v, want %v", sizes, room, err, want)
		}
	}
}

// checkBatchedAppends checks that the result of a client's append does not depend on the other commands of its batch:
// an item that exceeds the room is rejected, and the small items beside it are appended.
func checkBatchedAppends(t *testing.T, client *collections.LogClient[string], l *collections.Log[string]) {
	// A client batches only items below 4 KiB. It sends five requests at once, and then collects appends in a batch.
	const canceled, small, large, requestsInFlight = 0, 1, 3000, 5
	for _, batch := range sequencesOf(canceled, small, large) {
		_, want := roomOf(t, l)
		var appends sync.WaitGroup
		for _, size := range append(slices.Repeat([]int{large}, requestsInFlight), batch...) {
			ctx, cancel := context.WithCancel(t.Context())
			appends.Go(func() {
				defer cancel()
				wantErr := map[int]error{canceled: context.Canceled, large: collections.ErrLogFull}[size]
				if _, err := client.Append(ctx, strings.Repeat("x", size)); !errors.Is(err, wantErr) {
					t.Errorf("%d bytes in the batch %v: got %v, want %v", size, batch, err, wantErr)
				}
			})
			synctest.Wait()
			switch size {
			case canceled:
				cancel()
			case small:
				want++
			}
		}
		appends.Wait()
		if room, next := roomOf(t, l); room < 0 || next != want {
			t.Fatalf("after the batch %v: the room is %d bytes and the next offset is %d, want %d", batch, room, next, want)
		}
	}
}
