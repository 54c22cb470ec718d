package tdx

import "github.com/mosaik-go/mosaik/tickets/attest"

// Quote is the decoded content of a TDX quote.
type Quote struct {
	Version int
	// Registers holds the measurements; the package documentation lists their names.
	Registers map[string]attest.Digest
	// Report is the report data that the guest supplied.
	Report [64]byte
	// Debug is true if the owner of the host can read the guest's memory.
	Debug bool
	// Model is the processor model (FMSPC), which selects the collateral.
	Model string
	// Machine is the id of the processor.
	Machine string
	// Authority is the issuer of the PCK certificate: "Intel SGX PCK Platform CA" or "Intel SGX PCK Processor CA".
	Authority string
}

// Read decodes a quote without checking its signatures. Use the result only for display; use a verifier for
// authorization.
func Read(text []byte) (Quote, error) {
	q, err := parseQuote(text)
	if err != nil {
		return Quote{}, err
	}
	chain, err := parseChain(q.chain)
	if err != nil {
		return Quote{}, err
	}
	p, err := processorOf(chain[0])
	if err != nil {
		return Quote{}, err
	}
	return Quote{int(q.version), q.body.registers, q.body.report, q.body.attributes&attributeDebug != 0, p.model, p.hostID,
		chain[0].Issuer.CommonName}, nil
}
