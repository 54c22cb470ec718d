package tdx

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/tsm"
)

const (
	logFile  = "/sys/firmware/acpi/tables/data/CCEL"
	provider = "tdx_guest" // name of the kernel module
)

// NewAttester returns an attester for the local guest. The error wraps [attest.ErrUnavailable] outside a TDX guest, or
// if the kernel cannot attest. Attestation requires Linux 6.7 or later with the modules configfs, tsm and tdx-guest,
// and configfs mounted at /sys/kernel/config. Only Linux 6.9 and later measure the command line and the initrd. The
// process must be able to create directories in /sys/kernel/config/tsm/report, which by default requires root.
//
// Canceling the context does not interrupt Attest while the kernel waits for the host's quoting service, which can take
// up to 30 s.
func NewAttester() (attest.Attester, error) {
	a := newAttester(tsm.System{})
	if err := a.device.Probe(); err != nil {
		return nil, fmt.Errorf("tdx: new attester: %w", err)
	}
	return a, nil
}

// attester implements attest.Attester.
type attester struct{ device *tsm.Device }

func newAttester(files tsm.Files) *attester {
	return &attester{&tsm.Device{Files: files, Provider: provider, Name: "TDX", Noun: "quote",
		Remedy: "the host must run a quote generation service"}}
}

// Attest implements [attest.Attester].
func (a *attester) Attest(ctx context.Context, report [64]byte) (e attest.Evidence, err error) {
	if err := ctx.Err(); err != nil {
		return e, err
	}
	raw, _, err := a.device.Get(report)
	var q *quote
	if err == nil {
		q, err = parseQuote(raw)
	}
	if err == nil && q.body.report != report {
		err = errors.New("the kernel returned a quote for other report data")
	}
	if err != nil {
		return e, fmt.Errorf("tdx: get a quote: %w", err)
	}
	return attest.Evidence{Kind: Kind, Quote: bytes.TrimRight(raw, "\x00"), Log: a.eventLog()}, nil
}

// eventLog returns the event log without its padding, or nil. There is no log if the kernel ignores ACPI tables.
func (a *attester) eventLog() []byte {
	raw, err := a.device.Files.ReadFile(logFile)
	if err != nil {
		return nil
	}
	if _, n, err := parseLog(raw); err == nil {
		return raw[:n]
	}
	return nil
}
