package tdx

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/tsm/tsmtest"
)

// The attester returns evidence that a verifier accepts and that fits into a ticket.
func TestAttest(t *testing.T) {
	t.Parallel()
	v := newVendor()
	log := readTestdata(t, "go-eventlog/CCEL_unpadded.data.bin")
	k := &tsmtest.Kernel{
		Provider:   provider,
		Sign:       func(report [64]byte) []byte { return append(v.quote(report), make([]byte, 100)...) },
		OtherFiles: map[string][]byte{logFile: slices.Concat(log, bytes.Repeat([]byte{0xff}, 1000))},
	}
	a := newAttester(k)
	if err := a.device.Probe(); err != nil {
		t.Fatal(err)
	}
	e, err := a.Attest(t.Context(), testReportData)
	if err != nil || !bytes.Equal(e.Log, log) {
		t.Fatalf("%d bytes of log, %v", len(e.Log), err)
	}
	checkVerify(t, "quote", newVerifier(t, Collateral(v.file(t)), Roots(v.root.Certificate)), e.Quote, v.now, "UpToDate")

	s := tickets.Subject{Peer: id.PeerID{1}, Network: id.Of("network")}
	ticket, err := attest.Issue(t.Context(), a, s.Network, s.Peer, 1e9)
	if err != nil {
		t.Fatal(err)
	}
	if len(ticket.Data) > 5000 {
		t.Errorf("a ticket has %d bytes", len(ticket.Data))
	}
	if len(k.Requests) > 0 {
		t.Errorf("request directories were not removed: %q", slices.Collect(maps.Keys(k.Requests)))
	}
}

// The attester's error states why the host cannot attest.
func TestAttestUnavailable(t *testing.T) {
	t.Parallel()
	for want, k := range map[string]*tsmtest.Kernel{
		"does not support attestation": {MkdirErr: fs.ErrNotExist},
		"no such device":               {MkdirErr: syscall.ENXIO},
		"run the program as root":      {MkdirErr: syscall.EACCES},
		"attests with sev_guest":       {Provider: "sev_guest"},
		"the quote is empty":           {Provider: provider},
	} {
		_, err := newAttester(k).Attest(t.Context(), testReportData)
		if !errors.Is(err, attest.ErrUnavailable) || !strings.Contains(err.Error(), want) || len(k.Requests) > 0 {
			t.Errorf("got %v, want %q; %d request directories remain", err, want, len(k.Requests))
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := newAttester(new(tsmtest.Kernel)).Attest(ctx, testReportData); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
}
