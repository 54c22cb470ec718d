package snp_test

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/snp"
)

// This example verifies a recorded report at a time when AMD's revocation list was valid. A program would pass the
// verifier to attest.Require instead.
func ExampleNewVerifier() {
	verifier, err := snp.NewVerifier(
		snp.Collateral("testdata/steward"), // contains the revocation list and the VCEK
		snp.MinTCB("Milan", snp.TCB{Bootloader: 2, SNP: 6, Microcode: 93}),
	)
	if err != nil {
		log.Fatal(err)
	}
	report, err := os.ReadFile("testdata/steward/report.bin")
	if err != nil {
		log.Fatal(err)
	}

	// A validator computes the expected report data from the ticket. This example takes it from the report.
	data := [64]byte(report[0x50:])
	now := time.Date(2023, 2, 1, 0, 0, 0, 0, time.UTC)
	claims, err := verifier.Verify(attest.Evidence{Kind: snp.Kind, Quote: report}, data, now)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(claims.Level)
	// Output: Milan {Bootloader: 2, TEE: 0, SNP: 6, Microcode: 93}
}
