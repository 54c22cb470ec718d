package tdx

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// Crafted inputs do not cause excessive allocations in the parsers. All inputs are signed by untrusted keys.
func TestAllocations(t *testing.T) {
	v := newVendor()
	check := newVerifier(t, ChainOnly())
	le := binary.LittleEndian

	// Each field of the extension takes 7 bytes.
	extension := sequence(bytes.Repeat([]byte{0x30, 5, 6, 1, 42, 5, 0}, 9000))
	v.pck = certify("PCK Certificate", v.now, &v.authority, false, pkix.Extension{Id: oidProcessor, Value: extension[:8000]},
		pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: sequence(bytes.Repeat([]byte{0x82, 0}, 9000))}) // empty names
	quote := v.quote(testReportData)

	event := le.AppendUint32(le.AppendUint32(le.AppendUint32(nil, 2), eventPlatform), 1)
	event = append(le.AppendUint16(event, sha384), make([]byte, 48+4)...)
	log := append(make([]byte, firstEventSize), bytes.Repeat(event, maxEvents)...)
	text := append(bytes.Clone(event[:62]), le.AppendUint32(nil, 1<<20)...)
	le.PutUint32(text[4:], eventText)
	text = append(append(make([]byte, firstEventSize), text...), bytes.Repeat([]byte{0xff, 'x'}, 1<<19)...)

	levels := v.publish()
	levels.TCBInfo = `{"issueDate":"` + v.now.Format(time.RFC3339) + `","tcbLevels":[` + strings.Repeat("{},", 300<<10) + `{}]}`
	levels.TCBInfoSignature = hex.EncodeToString(v.signer.sign([]byte(levels.TCBInfo)))
	keys := v.publish()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: v.now, NextUpdate: v.now.Add(time.Hour)}
	for i := range 10_000 {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: big.NewInt(int64(i + 1)), RevocationTime: v.now})
	}
	keys.AuthorityCRL = hex.EncodeToString(must(x509.CreateRevocationList(rand.Reader, list, v.authority.Certificate, v.authority.key)))

	for name, c := range map[string]struct {
		text  []byte
		parse func([]byte)
	}{
		"fields of a processor":    {extension, func(b []byte) { _, _ = parseProcessor(b) }},
		"certificates in a quote":  {quote, func(b []byte) { _, _ = check.Verify(attest.Evidence{Kind: Kind, Quote: b}, testReportData, v.now) }},
		"a quote to read":          {quote, func(b []byte) { _, _ = Read(b) }},
		"many events":              {log, func(b []byte) { _, _, _ = parseLog(b) }},
		"a long string in the log": {text, func(b []byte) { _, _, _ = parseLog(b) }},
		"levels of firmware":       {must(json.Marshal(levels)), func(b []byte) { _, _ = check.readCollateral(b) }},
		"revoked keys":             {must(json.Marshal(keys)), func(b []byte) { _, _ = check.readCollateral(b) }},
	} {
		t.Run(name, func(t *testing.T) { checkAllocs(t, c.text, func() { c.parse(c.text) }) })
	}
}

// sequence wraps the elements in an ASN.1 SEQUENCE.
func sequence(elements []byte) []byte {
	return must(asn1.Marshal(asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true, Bytes: elements}))
}
