package tdxcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/tdx"
)

// bootQuote and bootLog are a quote and the event log from the same boot. Its command line does not have acpi=off.
const (
	bootQuote = realLog + "cos-113-tdx-quote.dat"
	bootLog   = realLog + "ccel_data_unpadded.dat"
)

var noTDX = failingHost(fs.ErrNotExist)

func failingHost(cause error) tdxHost {
	return tdxHost{newAttester: func() (attest.Attester, error) { return nil, fmt.Errorf("%w: %w", attest.ErrUnavailable, cause) }}
}

// recordedAttester always returns the same evidence.
type recordedAttester attest.Evidence

func (a recordedAttester) Attest(context.Context, [64]byte) (attest.Evidence, error) {
	return attest.Evidence(a), nil
}

// runTDX runs a subcommand of "mosaik tdx" on the given fake host.
func runTDX(t *testing.T, host tdxHost, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	var out, log strings.Builder
	cmd := tdxCommandOn(host)
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&log)
	err = cmd.ExecuteContext(t.Context())
	return out.String(), log.String(), err
}

// tdxFails checks that a command prints no result and fails with an error that contains want.
func tdxFails(t *testing.T, host tdxHost, want string, args ...string) {
	t.Helper()
	if out, _, err := runTDX(t, host, args...); out != "" || err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%q: got %v and %d bytes of output, want the error %q", args, err, len(out), want)
	}
}

// tdxWarns checks that a command succeeds and that its standard error contains want, or is empty if want is empty. It
// returns the standard output.
func tdxWarns(t *testing.T, host tdxHost, want string, args ...string) string {
	t.Helper()
	out, log, err := runTDX(t, host, args...)
	if err != nil || !strings.Contains(log, want) || want == "" && log != "" {
		t.Errorf("%q: got %v and %q on standard error, want %q", args, err, log, want)
	}
	return out
}

func readEvidence(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func writeEvidence(t *testing.T, text []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestTDXLearnACPIOff checks that "learn --acpi off" fails if the guest is known to use ACPI, and warns if that cannot
// be determined.
func TestTDXLearnACPIOff(t *testing.T) {
	t.Parallel()
	guest := func(commandLine string, log []byte) tdxHost {
		a := recordedAttester{Kind: tdx.Kind, Quote: readEvidence(t, bootQuote), Log: log}
		return tdxHost{func() (attest.Attester, error) { return a, nil }, writeEvidence(t, []byte(commandLine+"\n"))}
	}
	tdxFails(t, noTDX, "the guest has an event log", "learn", "x", bootQuote, "--log", bootLog, "--acpi", "off")
	tdxWarns(t, noTDX, "--acpi off is not checked", "learn", "x", bootQuote, "--acpi", "off")
	tdxFails(t, guest("console=ttyS0", nil), "does not have acpi=off", "learn", "x", "--acpi", "off")
	tdxFails(t, guest("acpi=off", readEvidence(t, bootLog)), "the guest has an event log", "learn", "x", "--acpi", "off")
	m := guest("console=ttyS0 acpi=off", nil)
	mustContain(t, tdxWarns(t, m, "", "learn", "x", "--acpi", "off"), `"acpi": "off"`)
	m.cmdlinePath += ".missing"
	tdxWarns(t, m, "--acpi off is not checked", "learn", "x", "--acpi", "off")
}

// TestTDXLogOfAnotherQuote checks that an event log that matches no register is an error, and that a partial match is a
// warning.
func TestTDXLogOfAnotherQuote(t *testing.T) {
	t.Parallel()
	profile := writeEvidence(t, []byte(tdxWarns(t, noTDX, "", "learn", "x", bootQuote, "--log", bootLog, "--acpi", "measured")))
	for _, log := range []string{realLog + "../go-eventlog/CCEL_unpadded.data.bin", realLog + "LICENSE", writeEvidence(t, nil)} {
		for _, args := range [][]string{{"inspect"}, {"learn", "x"}, {"check", profile}} {
			tdxFails(t, noTDX, "is not the event log of this quote", append(args, bootQuote, "--log", log)...)
		}
	}
	log := readEvidence(t, bootLog)
	log[bytes.Index(log, []byte("grub_cmd"))-10] ^= 1 // corrupt a digest in rtmr2
	tdxWarns(t, noTDX, "the event log does not match rtmr2:", "inspect", bootQuote, "--log", writeEvidence(t, log))
}

// TestTDXWarnings checks that the commands warn about a profile that attest.Require rejects, and that "check" lists the
// checks that it skipped.
func TestTDXWarnings(t *testing.T) {
	t.Parallel()
	const rejected = "attest.Require rejects"
	text := []byte(tdxWarns(t, noTDX, rejected, "learn", "x", bootQuote))
	if !json.Valid(text) {
		t.Fatalf("the output is not JSON: %s", text)
	}
	tdxWarns(t, noTDX, rejected, "check", writeEvidence(t, text), bootQuote)
	tdxWarns(t, noTDX, "firmware and revoked keys are not checked", "check", writeEvidence(t, text), bootQuote)
	measure := []string{"measure", "x", "--firmware", realImage + "firmware.fd", "--kernel", realImage + "kernel", "--initrd", realImage + "kernel"}
	tdxWarns(t, noTDX, rejected, measure...)
	tdxWarns(t, noTDX, "does not boot in a TDX guest", append(measure, "--append", "acpi=off")...)
	tdxWarns(t, noTDX, "", append(measure, "--acpi", "confined")...)
}

// TestTDXBuildMessages checks that "build" reports its progress, and that the profile does not claim acpi=off if the
// command line lacks it.
func TestTDXBuildMessages(t *testing.T) {
	tier.Need(t, tier.Long, "it compiles a part of the standard library")
	t.Parallel()
	dir := t.TempDir()
	program := filepath.Join(dir, "main.go")
	if err := os.WriteFile(program, []byte("package main\n\nfunc main() {}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, log, err := runTDX(t, noTDX, "build", program, "--name", "x", "--out", filepath.Join(dir, "image"), "--append", "console=ttyS0",
		"--kernel", realImage+"kernel", "--firmware", realImage+"firmware.fd")
	if err != nil {
		t.Fatal(err)
	}
	mustContain(t, log, "compiling "+program, "compiling the guest's init", "unpacking", "attest.Require rejects")
	if p, err := attest.ParseProfile(readEvidence(t, filepath.Join(dir, "image", "profile.json"))); err != nil || p.ACPI != "" {
		t.Errorf("acpi is %q, want none; %v", p.ACPI, err)
	}
}

// TestTDXWithoutQuote checks that the error starts with the cause when no TDX quote is available.
func TestTDXWithoutQuote(t *testing.T) {
	t.Parallel()
	const noGuest = "this host is not a TDX guest"
	if _, _, err := runTDX(t, noTDX, "inspect"); !errors.Is(err, attest.ErrUnavailable) || !strings.HasPrefix(err.Error(), noGuest) {
		t.Errorf("got %v, want %q first", err, noGuest)
	}
	if _, _, err := runTDX(t, failingHost(fs.ErrPermission), "inspect"); err == nil || strings.Contains(err.Error(), noGuest) {
		t.Errorf("guest without root privileges: got %v", err)
	}
	for _, report := range []string{"go-sev-guest/attestation.bin", "tee-attestation-verification/turin_attestation_report.bin"} {
		tdxFails(t, noTDX, "looks like an AMD SEV-SNP report", "inspect", "../../../../tickets/snp/testdata/"+report)
	}
	tdxFails(t, noTDX, "the quote has version", "inspect", bootLog)
}
