package snp

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/testutil/alloc"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

// checkAllocs fails the test if a parser allocates too much memory for the size of its input.
func checkAllocs(t *testing.T, input []byte, parse func()) {
	t.Helper()
	if err := alloc.Check(len(input), parse); err != nil {
		t.Error(err)
	}
}

// expensiveCertificate returns a certificate with many empty names, each of which allocates a slice element.
func expensiveCertificate(names int) []byte {
	v := newVendor("Milan")
	value := must(asn1.Marshal(asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true, Bytes: bytes.Repeat([]byte{0x82, 0}, names)}))
	return certify("SEV-VCEK", v.key, v.from, &v.ask, pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: value}).Raw
}

func FuzzEvidence(f *testing.F) {
	var signed [][]byte
	for _, product := range []string{"milan", "genoa", "turin"} {
		quote := recordedQuote(f, product)
		signed = append(signed, quote[:offsetSignature])
		f.Add(quote)
	}
	f.Add(newVendor("Milan").quote(testReportData))
	f.Add(append(newVendor("Milan").report(testReportData), expensiveCertificate(1800)...))
	check := newVerifier(f, ChainOnly())
	f.Fuzz(func(t *testing.T, text []byte) {
		var data [64]byte
		copy(data[:], text[min(offsetData, len(text)):])
		var err error
		checkAllocs(t, text, func() { _, err = check.Verify(attest.Evidence{Kind: Kind, Quote: text}, data, recordedAt) })
		if err == nil && !slices.ContainsFunc(signed, func(s []byte) bool { return bytes.HasPrefix(text, s) }) {
			t.Error("a report that no processor has signed is accepted")
		}
	})
}

func FuzzVCEK(f *testing.F) {
	f.Add(newVendor("Milan").vcek())
	f.Add(recordedQuote(f, "turin")[reportSize:])
	f.Add(expensiveCertificate(1800))
	f.Fuzz(func(t *testing.T, text []byte) {
		var k *vcek
		var err error
		checkAllocs(t, text, func() { k, err = parseVCEK(text) })
		if err == nil && len(k.id.chipID()) != 2*len(extension(k.Certificate, 4)) {
			t.Errorf("the chip id is %s", k.id.chipID())
		}
	})
}

func FuzzTable(f *testing.F) {
	key := newVendor("Turin").vcek()
	f.Add(certTable(key))
	f.Add(certTable(asPEM("CERTIFICATE", key)))
	f.Fuzz(func(t *testing.T, text []byte) {
		var key []byte
		checkAllocs(t, text, func() { key, _ = findVCEK(text) })
		if len(key) > maxVCEKSize {
			t.Errorf("the VCEK has %d bytes", len(key))
		}
	})
}

func FuzzCollateral(f *testing.F) {
	list := readTestdata(f, "steward/milan.crl")
	f.Add(list)
	f.Add(readTestdata(f, "steward/genoa.crl"))
	f.Add(slices.Concat(asPEM("X509 CRL", list), readTestdata(f, "tee-attestation-verification/milan_vcek.pem"), amdCertificates))
	f.Add(bytes.Repeat([]byte("-----BEGIN A-----\n-----END A-----\n"), 100))
	f.Add(expensiveCertificate(9000))
	base, s := newVerifier(f, ChainOnly()).base, settings{minimum: map[string]TCB{"Milan": {SNP: 1}}}
	f.Fuzz(func(t *testing.T, text []byte) {
		var c collateral
		var err error
		// The input is counted twice, because crypto/rsa allocates about 60 KB to verify a list of 866 bytes.
		checkAllocs(t, slices.Concat(text, text), func() { c, err = s.collateralParser(base)([]fileutil.File{{Text: string(text)}}) })
		if err == nil && !bytes.Contains(list, c.crls["Milan"].RawTBSRevocationList) {
			t.Error("a list that AMD has not signed is accepted")
		}
	})
}
