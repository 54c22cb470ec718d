package tdx

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/alloc"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/measure"
)

// checkAllocs fails the test if a parser allocates too much memory for the size of its input.
func checkAllocs(t *testing.T, input []byte, parse func()) {
	t.Helper()
	if err := alloc.Check(len(input), parse); err != nil {
		t.Error(err)
	}
}

func FuzzQuote(f *testing.F) {
	for _, q := range realQuotes {
		f.Add(readTestdata(f, "dcap-qvl/"+q.file))
	}
	v := newVendor()
	f.Add(v.quote(testReportData))
	check := newVerifier(f, ChainOnly())
	f.Fuzz(func(t *testing.T, text []byte) {
		var err error
		checkAllocs(t, text, func() { _, err = check.Verify(attest.Evidence{Kind: Kind, Quote: text}, testReportData, v.now) })
		if err == nil {
			t.Error("a quote without Intel's signature is accepted")
		}
		if q, err := Read(text); err == nil && len(q.Registers) != 8 {
			t.Errorf("there are %d registers", len(q.Registers))
		}
	})
}

// Certificates are parsed before their signatures are verified, so the parser sees untrusted input.
func FuzzProcessor(f *testing.F) {
	f.Add(newVendor().extension().Value)
	f.Fuzz(func(t *testing.T, text []byte) {
		var p processor
		var err error
		checkAllocs(t, text, func() { p, err = parseProcessor(text) })
		if err == nil && len(p.model) != 12 {
			t.Errorf("the model is %q", p.model)
		}
	})
}

func FuzzCollateral(f *testing.F) {
	v := newVendor()
	for _, q := range realQuotes {
		f.Add(readTestdata(f, "dcap-qvl/"+q.file+"_collateral.json"))
	}
	f.Add([]byte(must(json.Marshal(v.publish()))))
	s := newVerifier(f, ChainOnly()).settings
	f.Fuzz(func(t *testing.T, text []byte) {
		var c *collateral
		var err error
		checkAllocs(t, text, func() { c, err = s.readCollateral(text) })
		if err == nil && c.until.Before(time.Unix(0, 0)) {
			t.Error("the collateral was never valid")
		}
	})
}

// Assessing a host never panics, whatever the signed collateral contains.
func FuzzAssess(f *testing.F) {
	v := newVendor()
	f.Add([]byte(must(json.Marshal(v.tcb))), []byte(must(json.Marshal(v.qe))), v.body, v.report)
	f.Fuzz(func(t *testing.T, tcb, qe, guest, enclave []byte) {
		c := new(collateral)
		if json.Unmarshal(tcb, &c.tcb) != nil || json.Unmarshal(qe, &c.qe) != nil || c.tcb.check() != nil || c.qe.check() != nil ||
			len(guest) < bodySize || len(enclave) < reportSize {
			return
		}
		if a, err := c.assess(&quote{body: parseBody(guest), qe: parseEnclaveReport(enclave)}, &v.processor); err == nil && a.status == "" {
			t.Error("there is no status")
		}
	})
}

func FuzzEventLog(f *testing.F) {
	f.Add(readTestdata(f, "go-eventlog/CCEL_unpadded.data.bin"))
	f.Fuzz(func(t *testing.T, text []byte) {
		checkAllocs(t, text, func() {
			if events, _, err := parseLog(text); err == nil {
				measure.Registers(events)
			}
		})
	})
}
