package snp

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// readTestdata returns a file from testdata. The directories contain data from real hosts, each with its original
// license:
//
//	go-sev-guest                    verify/testdata of github.com/google/go-sev-guest v0.15.0
//	steward                         extracted from crates/attestation/src/snp/milan.signed.crl.csr of github.com/enarx/steward, bb0ea54f
//	tee-attestation-verification    tests/test_data of github.com/microsoft/TEE-Attestation-Verification, 220ffb3b
func readTestdata(t testing.TB, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", path))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// recordedQuote returns the quote of a real host with the product "milan", "genoa" or "turin".
func recordedQuote(t testing.TB, product string) []byte {
	path := "tee-attestation-verification/" + product
	return slices.Concat(readTestdata(t, path+"_attestation_report.bin"), must(splitDER(readTestdata(t, path+"_vcek.pem")))[0])
}

var recordedAt = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func newVerifier(t testing.TB, opts ...Option) *verifier {
	t.Helper()
	v, err := NewVerifier(opts...)
	if err != nil {
		t.Fatal(err)
	}
	return v.(*verifier)
}

// verify verifies a quote against the report data that it contains.
func verify(v *verifier, quote []byte, now time.Time) (attest.Claims, error) {
	return v.Verify(attest.Evidence{Kind: Kind, Quote: quote}, [64]byte(quote[0x50:]), now)
}

// checkError checks that err contains want, or that err is nil if want is empty.
func checkError(t testing.TB, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

// The digest guards against accidental changes to the built-in certificates.
func TestBuiltInCertificates(t *testing.T) {
	t.Parallel()
	const want = "834fdbb2ab4d4c4e9c2bfc29dd7f972ebdbed34227d5a364ffc31f480e22b70c"
	if got := fmt.Sprintf("%x", sha256.Sum256(slices.Concat(must(splitDER(amdCertificates))...))); got != want {
		t.Errorf("their digest is %s, want %s", got, want)
	}
}

// Real reports from each product are accepted. If the VCEK is missing, the error contains its URL.
func TestRealReports(t *testing.T) {
	t.Parallel()
	v := newVerifier(t, ChainOnly())
	for _, c := range []struct {
		product, level, machine string
		digits                  int
		query                   string
	}{
		{"Milan", "{Bootloader: 4, TEE: 0, SNP: 24, Microcode: 219}", "4ffb5cb4", 128, "blSPL=4&teeSPL=0&snpSPL=24&ucodeSPL=219"},
		{"Genoa", "{Bootloader: 10, TEE: 0, SNP: 23, Microcode: 84}", "b1e24a27", 128, "blSPL=10&teeSPL=0&snpSPL=23&ucodeSPL=84"},
		{"Turin", "{FMC: 1, Bootloader: 1, TEE: 1, SNP: 4, Microcode: 81}", "59790fb1", 16, "fmcSPL=1&blSPL=1&teeSPL=1&snpSPL=4&ucodeSPL=81"},
	} {
		quote := recordedQuote(t, strings.ToLower(c.product))
		got, err := verify(v, quote, recordedAt)
		if err != nil || got.Level != c.product+" "+c.level || !strings.HasPrefix(got.Machine, c.machine) || len(got.Machine) != c.digits || got.Until.Year() != 2033 {
			t.Errorf("%s: %+v, %v", c.product, got, err)
		}
		_, err = verify(v, quote[:reportSize], recordedAt)
		checkError(t, c.product, err, "https://kdsintf.amd.com/vcek/v1/"+c.product+"/"+got.Machine+"?"+c.query+" ")
	}
	_, err := verify(v, slices.Concat(readTestdata(t, "go-sev-guest/attestation.bin"), readTestdata(t, "go-sev-guest/vcek.testcer")), recordedAt)
	checkError(t, "a guest for debugging", err, "can be debugged")
	_, err = verify(v, readTestdata(t, "go-sev-guest/attestation.bin"), recordedAt)
	checkError(t, "version 2 without a VCEK", err, "/{Milan,Genoa}/3ac3fe21")
}

// A report whose VCEK is in the collateral is accepted only while the matching revocation list is valid.
func TestRealCollateral(t *testing.T) {
	t.Parallel()
	v := newVerifier(t, Collateral("testdata/steward"), MinTCB("Milan", TCB{Bootloader: 2, SNP: 6, Microcode: 93}), MinTCB("Genoa", TCB{SNP: 1}))
	report, until := readTestdata(t, "steward/report.bin"), time.Date(2023, 5, 9, 23, 0, 0, 0, time.UTC)
	for when, want := range map[time.Time]string{
		until.Add(-100 * day): "",
		until:                 "Milan/crl: this node's collateral expired at 2023-05-09",
		until.Add(-300 * day): "SEV-VCEK is valid from 2022-09-29",
	} {
		c, err := verify(v, report, when)
		checkError(t, when.String(), err, want)
		if err == nil && !c.Until.Equal(until) {
			t.Errorf("valid until %v, want %v", c.Until, until)
		}
	}
}

// Changing any byte of a report or its VCEK invalidates the evidence.
func TestFlippedBytes(t *testing.T) {
	t.Parallel()
	v, quote := newVerifier(t, ChainOnly()), recordedQuote(t, "turin")
	for i := 0; i < len(quote); i++ {
		changed := bytes.Clone(quote)
		changed[i] ^= 1
		if _, err := verify(v, changed, recordedAt); err == nil {
			t.Errorf("byte %d can be changed", i)
		}
		i += tier.Pick(36, 36, 0)
	}
}
