package main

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

// A quote and the event log of the same boot, whose command line has no acpi=off.
const (
	bootQuote = realLog + "cos-113-tdx-quote.dat"
	bootLog   = realLog + "ccel_data_unpadded.dat"
)

var noTDX = failingMachine(fs.ErrNotExist)

func failingMachine(cause error) tdxMachine {
	return tdxMachine{newAttester: func() (attest.Attester, error) { return nil, fmt.Errorf("%w: %w", attest.ErrUnavailable, cause) }}
}

// recordedAttester always returns the same evidence.
type recordedAttester attest.Evidence

func (a recordedAttester) Attest(context.Context, [64]byte) (attest.Evidence, error) {
	return attest.Evidence(a), nil
}

// runTDX runs a command of "mosaik tdx" on a machine.
func runTDX(t *testing.T, m tdxMachine, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	var out, log strings.Builder
	cmd := tdxCommandOn(m)
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&log)
	err = cmd.ExecuteContext(t.Context())
	return out.String(), log.String(), err
}

// tdxFails checks that a command prints no result, and that its error has a text.
func tdxFails(t *testing.T, m tdxMachine, want string, args ...string) {
	t.Helper()
	if out, _, err := runTDX(t, m, args...); out != "" || err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%q: got %v and %d bytes of output, want the error %q", args, err, len(out), want)
	}
}

// tdxWarns checks that a command succeeds with a text on standard error, or with none if want is empty. It returns the output.
func tdxWarns(t *testing.T, m tdxMachine, want string, args ...string) string {
	t.Helper()
	out, log, err := runTDX(t, m, args...)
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

// "learn --acpi off" fails if the guest visibly uses ACPI, and warns if that is not visible.
func TestTDXLearnACPIOff(t *testing.T) {
	t.Parallel()
	guest := func(commandLine string, log []byte) tdxMachine {
		a := recordedAttester{Kind: tdx.Kind, Quote: readEvidence(t, bootQuote), Log: log}
		return tdxMachine{func() (attest.Attester, error) { return a, nil }, writeEvidence(t, []byte(commandLine+"\n"))}
	}
	tdxFails(t, noTDX, "the guest has an event log", "learn", "x", bootQuote, "--log", bootLog, "--acpi", "off")
	tdxWarns(t, noTDX, "--acpi off is not checked", "learn", "x", bootQuote, "--acpi", "off")
	tdxFails(t, guest("console=ttyS0", nil), "does not have acpi=off", "learn", "x", "--acpi", "off")
	tdxFails(t, guest("acpi=off", readEvidence(t, bootLog)), "the guest has an event log", "learn", "x", "--acpi", "off")
	m := guest("console=ttyS0 acpi=off", nil)
	mustContain(t, tdxWarns(t, m, "", "learn", "x", "--acpi", "off"), `"acpi": "off"`)
	m.commandLine += ".missing"
	tdxWarns(t, m, "--acpi off is not checked", "learn", "x", "--acpi", "off")
}

// A log that explains no register is an error, and one that explains only some is a warning.
func TestTDXLogOfAnotherQuote(t *testing.T) {
	t.Parallel()
	profile := writeEvidence(t, []byte(tdxWarns(t, noTDX, "", "learn", "x", bootQuote, "--log", bootLog, "--acpi", "measured")))
	for _, log := range []string{realLog + "../go-eventlog/CCEL_unpadded.data.bin", realLog + "LICENSE", writeEvidence(t, nil)} {
		for _, args := range [][]string{{"inspect"}, {"learn", "x"}, {"check", profile}} {
			tdxFails(t, noTDX, "is not the event log of this quote", append(args, bootQuote, "--log", log)...)
		}
	}
	log := readEvidence(t, bootLog)
	log[bytes.Index(log, []byte("grub_cmd"))-10] ^= 1 // a digest of rtmr2
	tdxWarns(t, noTDX, "the event log does not match rtmr2:", "inspect", bootQuote, "--log", writeEvidence(t, log))
}

// Commands warn about a profile that attest.Require refuses, and "check" says what it has not checked.
func TestTDXWarnings(t *testing.T) {
	t.Parallel()
	const refused = "attest.Require refuses"
	text := []byte(tdxWarns(t, noTDX, refused, "learn", "x", bootQuote))
	if !json.Valid(text) {
		t.Fatalf("the output is not JSON: %s", text)
	}
	tdxWarns(t, noTDX, refused, "check", writeEvidence(t, text), bootQuote)
	tdxWarns(t, noTDX, "firmware and revoked keys are not checked", "check", writeEvidence(t, text), bootQuote)
	measure := []string{"measure", "x", "--firmware", realImage + "firmware.fd", "--kernel", realImage + "kernel", "--initrd", realImage + "kernel"}
	tdxWarns(t, noTDX, refused, measure...)
	tdxWarns(t, noTDX, "does not boot in a TDX guest", append(measure, "--append", "acpi=off")...)
	tdxWarns(t, noTDX, "", append(measure, "--acpi", "confined")...)
}

// "build" names its steps, and does not claim acpi=off for a command line without it.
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
	mustContain(t, log, "compiling "+program, "compiling the guest's init", "unpacking", "attest.Require refuses")
	if p, err := attest.ParseProfile(readEvidence(t, filepath.Join(dir, "image", "profile.json"))); err != nil || p.ACPI != "" {
		t.Errorf("acpi is %q, want none; %v", p.ACPI, err)
	}
}

// Without a TDX quote, the error begins with what is missing.
func TestTDXWithoutQuote(t *testing.T) {
	t.Parallel()
	const noGuest = "this machine is not a TDX guest"
	if _, _, err := runTDX(t, noTDX, "inspect"); !errors.Is(err, attest.ErrUnavailable) || !strings.HasPrefix(err.Error(), noGuest) {
		t.Errorf("got %v, want %q first", err, noGuest)
	}
	if _, _, err := runTDX(t, failingMachine(fs.ErrPermission), "inspect"); err == nil || strings.Contains(err.Error(), noGuest) {
		t.Errorf("a guest, but not as root: %v", err)
	}
	for _, report := range []string{"go-sev-guest/attestation.bin", "tee-attestation-verification/turin_attestation_report.bin"} {
		tdxFails(t, noTDX, "looks like an AMD SEV-SNP report", "inspect", "../../tickets/snp/testdata/"+report)
	}
	tdxFails(t, noTDX, "the quote has version", "inspect", bootLog)
}
