package tdx_test

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/tdx"
)

// This example verifies a recorded quote at a time when its collateral was valid. A program would pass the verifier to
// attest.Require instead.
func ExampleNewVerifier() {
	verifier, err := tdx.NewVerifier(tdx.Collateral("testdata/dcap-qvl/tdx_quote_collateral.json"))
	if err != nil {
		log.Fatal(err)
	}
	raw, err := os.ReadFile("testdata/dcap-qvl/tdx_quote")
	if err != nil {
		log.Fatal(err)
	}
	quote, err := tdx.Read(raw)
	if err != nil {
		log.Fatal(err)
	}

	// A validator computes the expected report data from the ticket. This example takes it from the quote.
	now := time.Date(2025, 6, 20, 0, 0, 0, 0, time.UTC)
	claims, err := verifier.Verify(attest.Evidence{Kind: tdx.Kind, Quote: raw}, quote.Report, now)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(claims.Level)
	// Output: UpToDate
}
