package snp

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/tsm"
)

const (
	provider = "sev_guest" // name of the kernel module

	// The host's certificate table starts with entries that consist of a GUID, an offset and a length. An all-zero
	// entry terminates the list.
	entrySize = 24
	guidVCEK  = "\x63\xda\x75\x8d\xe6\x64\x45\x64\xad\xc5\xf4\xb9\x3b\xe8\xac\xcd"
)

// NewAttester returns an attester for the local guest. The error wraps [attest.ErrUnavailable] outside an SEV-SNP
// guest, or if the kernel cannot attest. Attestation requires Linux 6.7 or later with the modules configfs, tsm and
// sev-guest, and configfs mounted at /sys/kernel/config. The process must be able to create directories in
// /sys/kernel/config/tsm/report, which by default requires root.
//
// The evidence includes the VCEK if the host provides it. Otherwise verifiers need the VCEK in their [Collateral].
//
// Canceling the context does not interrupt Attest while the kernel waits for the host.
func NewAttester() (attest.Attester, error) {
	a := newAttester(tsm.System{})
	if err := a.device.Probe(); err != nil {
		return nil, fmt.Errorf("snp: new attester: %w", err)
	}
	return a, nil
}

// attester implements attest.Attester.
type attester struct{ device *tsm.Device }

func newAttester(files tsm.Files) *attester {
	return &attester{&tsm.Device{Files: files, Provider: provider, Aux: true, Name: "SEV-SNP", Noun: "report",
		Remedy: "the guest must run at VMPL 0, and the host must respond to its requests"}}
}

// Attest implements [attest.Attester].
func (a *attester) Attest(ctx context.Context, data [64]byte) (e attest.Evidence, err error) {
	if err := ctx.Err(); err != nil {
		return e, err
	}
	raw, table, err := a.device.Get(data)
	var r *report
	if err == nil {
		r, _, err = parseReport(raw)
	}
	if err == nil && r.data() != data {
		err = errors.New("the kernel returned a report for other data")
	}
	if err != nil {
		return e, fmt.Errorf("snp: get a report: %w", err)
	}
	key, err := findVCEK(table)
	if err != nil {
		slog.Warn("the certificate table of the host cannot be read: other nodes need the VCEK in their collateral", "error", err)
	}
	return attest.Evidence{Kind: Kind, Quote: slices.Concat(r[:], key)}, nil
}

// findVCEK returns the DER-encoded VCEK in a certificate table, or nil if there is none.
func findVCEK(table []byte) ([]byte, error) {
	for e := table; len(e) >= entrySize && !allZero(e[:entrySize]); e = e[entrySize:] {
		if string(e[:16]) != guidVCEK {
			continue
		}
		at, size := uint64(binary.LittleEndian.Uint32(e[16:])), uint64(binary.LittleEndian.Uint32(e[20:]))
		if at+size > uint64(len(table)) {
			return nil, fmt.Errorf("the VCEK ends at byte %d, but the table has %d", at+size, len(table))
		}
		all, err := splitDER(table[at : at+size])
		if err != nil {
			return nil, fmt.Errorf("the VCEK: %w", err)
		}
		if _, err := parseVCEK(all[0]); err != nil {
			return nil, err
		}
		return all[0], nil
	}
	return nil, nil
}
