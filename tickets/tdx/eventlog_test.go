package tdx

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// The event log of a real boot reproduces the registers in the quote from the same boot. Both files are test data of
// go-tdx-guest.
func TestEventLog(t *testing.T) {
	t.Parallel()
	quote, log := readTestdata(t, "go-tdx-guest/cos-113-tdx-quote.dat"), readTestdata(t, "go-tdx-guest/ccel_data_unpadded.dat")
	q, err := parseQuote(quote)
	if err != nil {
		t.Fatal(err)
	}
	events := verifiedEvents(log, q.body.registers)
	if len(events) != 43 {
		t.Errorf("%d events of the boot: %+v", len(events), events)
	}
	padded := append(bytes.Clone(log), bytes.Repeat([]byte{0xff}, 100)...)
	if again := verifiedEvents(padded, q.body.registers); len(again) != len(events) {
		t.Errorf("with padding there are %d events", len(again))
	}
	v := newVerifier(t, ChainOnly())
	c, err := v.Verify(attest.Evidence{Kind: Kind, Quote: quote, Log: log}, q.body.report, time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC))
	if err != nil || len(c.Events) != len(events) {
		t.Errorf("%d events, %v", len(c.Events), err)
	}
	log[bytes.Index(log, []byte("grub_cmd"))-10] ^= 1 // Corrupt a digest of rtmr2.
	if left := verifiedEvents(log, q.body.registers); len(left) == 0 || slices.ContainsFunc(left, func(e attest.Event) bool { return e.Register == "rtmr2" }) {
		t.Errorf("with a flipped bit there are %d events", len(left))
	}
}

func TestEventNames(t *testing.T) {
	t.Parallel()
	events, _, err := parseLog(readTestdata(t, "go-eventlog/CCEL_unpadded.data.bin"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range events {
		names = append(names, e.Register+" "+e.Name)
	}
	want := []string{
		"rtmr0 event 0x8000000b", "rtmr0 event 0x8000000a", "rtmr0 variable SecureBoot", "rtmr0 variable PK", "rtmr0 variable KEK", "rtmr0 variable db",
		"rtmr0 variable dbx", "rtmr0 separator", "rtmr0 ACPI tables", "rtmr0 ACPI tables", "rtmr0 ACPI tables", "rtmr1 kernel",
		"rtmr0 variable BootOrder", "rtmr0 variable Boot0000", "rtmr1 Calling EFI Application from Boot Option", "rtmr0 separator",
		"rtmr2 command line", "rtmr1 Exit Boot Services Invocation", "rtmr1 Exit Boot Services Returned with Success",
	}
	if !slices.Equal(names, want) {
		t.Errorf("the events are %q", names)
	}
}
