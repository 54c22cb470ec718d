package tdx

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func readTestdata(t testing.TB, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", path))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func newVerifier(t testing.TB, opts ...Option) *verifier {
	t.Helper()
	v, err := NewVerifier(opts...)
	if err != nil {
		t.Fatal(err)
	}
	return v.(*verifier)
}

// reportOf returns the report data in a quote.
func reportOf(t testing.TB, text []byte) [64]byte {
	t.Helper()
	q, err := parseQuote(text)
	if err != nil {
		t.Fatal(err)
	}
	return q.body.report
}

// realQuotes are quotes from real hosts, each with matching Intel collateral. They are test data of the crate dcap-qvl
// 0.7.1.
var realQuotes = []struct {
	file  string
	when  time.Time
	level string // expected level, or the reason for the rejection
}{
	{"tdx_quote", time.Date(2025, 6, 20, 0, 0, 0, 0, time.UTC), "UpToDate"},
	{"tdx_quote_outdated", time.Date(2026, 2, 20, 0, 0, 0, 0, time.UTC), "older than all"},
	{"tdx_quote_td15ex", time.Date(2026, 10, 10, 0, 0, 0, 0, time.UTC), "UpToDate"},
}

// Real quotes are accepted only while their collateral is valid.
func TestRealQuotes(t *testing.T) {
	t.Parallel()
	for _, q := range realQuotes {
		text := readTestdata(t, "dcap-qvl/"+q.file)
		v := newVerifier(t, Collateral("testdata/dcap-qvl/"+q.file+"_collateral.json"))
		report := reportOf(t, text)
		e := attest.Evidence{Kind: Kind, Quote: text}
		c, err := v.Verify(e, report, q.when)
		if !resultMatches(c, err, q.level) {
			t.Errorf("%s: %s %v, %v", q.file, c.Level, c.Advisories, err)
		}
		if err != nil {
			continue
		}
		if c.Until.Sub(q.when) < 24*time.Hour || c.Until.Sub(q.when) > 30*24*time.Hour {
			t.Errorf("%s: valid until %v", q.file, c.Until)
		}
		for when, want := range map[time.Time]string{
			c.Until: "this node's collateral expired", c.Until.Add(-time.Second): "", q.when.Add(-10 * 24 * time.Hour): "the local clock",
		} {
			if _, err := v.Verify(e, report, when); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s at %v: %v, want %q", q.file, when, err, want)
			}
		}
	}
}

// Real quotes without matching collateral are verified with ChainOnly. They are test data of go-tdx-guest.
func TestRealQuotesWithoutCollateral(t *testing.T) {
	t.Parallel()
	v := newVerifier(t, ChainOnly())
	recorded := readTestdata(t, "go-tdx-guest/tdx_prod_quote_SPR_E4.dat")
	before, _, _ := bytes.Cut(recorded, []byte("\nextra bytes")) // go-tdx-guest appends this marker.
	verify := func(text []byte) (attest.Claims, error) {
		return v.Verify(attest.Evidence{Kind: Kind, Quote: text}, reportOf(t, text), time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC))
	}
	if c, err := verify(readTestdata(t, "go-tdx-guest/cos-113-tdx-quote.dat")); err != nil || c.Level != "unknown" || len(c.Registers["mrtd"]) != 48 {
		t.Errorf("with its padding: %+v, %v", c, err)
	}
	// The attributes are checked after the signatures.
	if _, err := verify(before); err == nil || !strings.Contains(err.Error(), "lacks the attribute SEPT_VE_DISABLE") {
		t.Errorf("an early guest: %v", err)
	}
	if _, err := parseQuote(recorded); err == nil || !strings.Contains(err.Error(), "trailing data after its end") {
		t.Errorf("with other bytes at the end: %v", err)
	}
}

// Changing any byte of a quote invalidates it.
func TestFlippedBytes(t *testing.T) {
	t.Parallel()
	text := readTestdata(t, "dcap-qvl/tdx_quote")
	v := newVerifier(t, ChainOnly())
	report, now := reportOf(t, text), realQuotes[0].when
	step := tier.Pick(37, 37, 1)
	for i := 0; i < len(text); i += step {
		changed := bytes.Clone(text)
		changed[i] ^= 1
		if _, err := v.Verify(attest.Evidence{Kind: Kind, Quote: changed}, report, now); err == nil {
			t.Errorf("byte %d can be changed", i)
		}
	}
}
