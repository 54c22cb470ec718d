package snp

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/tsm/tsmtest"
)

// guest returns an attester for a snapshot of the vendor's host.
func (v *vendor) guest() *attester {
	host := *v
	host.body = bytes.Clone(v.body)
	k := &tsmtest.Kernel{Provider: "sev_guest", Sign: host.report, Aux: []byte{}}
	if !v.withholdsVCEK {
		k.Aux = certTable(v.vcek())
	}
	return newAttester(k)
}

// The evidence consists of the report, followed by the VCEK if the host's table contains a valid VCEK.
func TestAttest(t *testing.T) {
	t.Parallel()
	quote := recordedQuote(t, "genoa")
	report, key := quote[:reportSize], quote[reportSize:]
	for name, c := range map[string]struct{ table, want []byte }{
		"DER":             {certTable(key), quote},
		"PEM":             {certTable(asPEM("CERTIFICATE", key)), quote},
		"no table":        {[]byte{}, report},
		"zeros":           {make([]byte, 4096), report},
		"truncated table": {certTable(key)[:2000], report},
		"truncated VCEK":  {certTable(key[:500]), report},
		"no VCEK":         {certTable(nil), report},
	} {
		k := &tsmtest.Kernel{Provider: provider, Sign: func([64]byte) []byte { return report }, Aux: c.table}
		e, err := newAttester(k).Attest(t.Context(), [64]byte(report[0x50:]))
		if err != nil || e.Kind != "snp" || !bytes.Equal(e.Quote, c.want) || len(k.Requests) > 0 {
			t.Errorf("%s: %d bytes, want %d; %d request directories remain; %v", name, len(e.Quote), len(c.want), len(k.Requests), err)
		}
	}
	sign := func(data [64]byte) []byte {
		return bytes.Replace(report, report[0x50:0xc0], append(data[:], report[0x90:0xc0]...), 1)
	}
	ticket, err := attest.Issue(t.Context(), newAttester(&tsmtest.Kernel{Provider: provider, Sign: sign, Aux: certTable(key)}), id.ID{}, id.PeerID{}, time.Hour)
	if err != nil || len(ticket.Data) > 2500 {
		t.Errorf("a ticket has %d bytes, %v", len(ticket.Data), err)
	}
}

// The attester's error states why the host cannot attest.
func TestAttestFails(t *testing.T) {
	t.Parallel()
	for want, k := range map[string]*tsmtest.Kernel{
		"does not support attestation":     {MkdirErr: fs.ErrNotExist},
		"with tdx_guest, not with SEV-SNP": {Provider: "tdx_guest"},
		"the report is empty":              {Provider: provider},
	} {
		_, err := newAttester(k).Attest(t.Context(), testReportData)
		if !errors.Is(err, attest.ErrUnavailable) || !strings.Contains(err.Error(), want) || len(k.Requests) > 0 {
			t.Errorf("got %v, want %q; %d request directories remain", err, want, len(k.Requests))
		}
	}
	v := newVendor("Milan")
	_, err := newAttester(&tsmtest.Kernel{Provider: provider, Aux: []byte{}, Sign: func([64]byte) []byte { return v.report([64]byte{}) }}).Attest(t.Context(), testReportData)
	checkError(t, "other data", err, "a report for other data")
	v.body[0x48] = 1 << 2
	_, err = v.guest().Attest(t.Context(), testReportData)
	checkError(t, "VLEK", err, "signed with a VLEK")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := v.guest().Attest(ctx, testReportData); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
}

// A consumer with a learned and signed profile accepts the producer that runs the program on a listed host. Its status
// reports why the other producers are rejected. It disconnects the producer when the ASK is revoked.
func TestAttestationBetweenNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v := newVendor("Genoa")
		opts, dir := v.options(t)
		check := newVerifier(t, append(opts, v.roots())...)
		machine := strings.Repeat("AB", 64)
		guests := []*attester{v.guest()}
		for _, change := range []func(){
			func() { v.body[0x90]++ },
			func() { v.body[0x90]--; v.body[0x1a0]++; v.chip[0]++ },
			func() { v.withholdsVCEK = true },
		} {
			change()
			guests = append(guests, v.guest())
		}

		profile := must(attest.Learn(t.Context(), guests[0], check, "orders 1", "measurement"))
		for acpi, want := range map[attest.ACPI]string{"": "has no ACPI policy", attest.ACPIMeasured: "SEV-SNP does not measure ACPI"} {
			profile.ACPI = acpi
			_, err := attest.Require(check, attest.Accept(profile))
			checkError(t, "acpi", err, want)
		}
		profile.ACPI = attest.ACPIOff
		publisher := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		write(t, dir, "orders.json", must(json.Marshal(must(profile.Sign(publisher)))))
		proven := must(attest.Require(check, attest.Profiles(dir), attest.Publisher(publisher.Public().(ed25519.PublicKey)), attest.Machines(machine)))

		net := testnet.Simulated(t, 1+len(guests))
		net.DiscoverAll(t.Context())
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		in := must(streams.Consume[string](net.Node(0), streams.RequireTicket(proven)))
		for i, guest := range guests {
			go attest.Keep(ctx, net.Node(i+1), guest, time.Minute)
			must(streams.Produce[string](net.Node(i + 1)))
		}
		time.Sleep(70 * time.Second) // Wait until the first tickets have expired.
		if p := in.Producers(); len(p) != 1 || p[0].Producer() != net.Node(1).ID() {
			t.Fatalf("connected to %v: %s", p, in.Status())
		}
		for _, want := range []string{"measurement differs", "is not on the list of accepted hosts", "ucodeSPL=200"} {
			if status := in.Status().String(); !strings.Contains(status, want) {
				t.Errorf("the status lacks %q: %s", want, status)
			}
		}
		v.revoked, v.crlFrom = []signer{v.ask}, time.Now()
		write(t, dir, "list.crl", v.crl())
		time.Sleep(time.Second)
		if p := in.Producers(); len(p) != 0 {
			t.Errorf("after the revocation it is connected to %v", p)
		}
	})
}
