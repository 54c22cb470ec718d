package tdx

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// vendor simulates Intel and one host. It generates all keys, signs quotes and publishes collateral.
type vendor struct {
	now                                   time.Time
	root, authority, signer, pck, quoting identity

	issuer    *identity // issuer of pck; nil means authority
	tcb       tcbInfo
	qe        qeIdentity
	revoked   []*x509.Certificate
	crlUntil  time.Time
	processor processor
	body      []byte // quote body
	version   uint16
	bodyKind  uint16 // body type in version 5
	report    []byte // report of the quoting enclave
	qeData    []byte
}

// identity is a key with its certificate.
type identity struct {
	*x509.Certificate
	key *ecdsa.PrivateKey
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// certify generates a key and its certificate, which is self-signed if issuer is nil.
func certify(name string, now time.Time, issuer *identity, ca bool, more ...pkix.Extension) identity {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	c := &x509.Certificate{
		SerialNumber: must(rand.Int(rand.Reader, big.NewInt(1<<62))), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-365 * 24 * time.Hour), NotAfter: now.Add(365 * 24 * time.Hour),
		BasicConstraintsValid: true, IsCA: ca, KeyUsage: x509.KeyUsageDigitalSignature, ExtraExtensions: more,
	}
	if ca {
		c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	}
	if issuer == nil {
		issuer = &identity{c, key}
	}
	der := must(x509.CreateCertificate(rand.Reader, c, issuer.Certificate, &key.PublicKey, issuer.key))
	return identity{must(x509.ParseCertificate(der)), key}
}

// newVendor returns a vendor with one up-to-date host.
func newVendor() *vendor {
	v := &vendor{now: time.Date(2030, 5, 1, 0, 0, 0, 0, time.UTC), version: 4, bodyKind: 3}
	v.root = certify("Root CA", v.now, nil, true)
	v.authority = certify("PCK Platform CA", v.now, &v.root, true)
	v.signer = certify("TCB Signing", v.now, &v.root, false)
	v.quoting = identity{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	v.processor = processor{model: "00a06f000000", pce: "0000", hostID: "000102030405060708090a0b0c0d0e0f", pceSVN: 11}
	for i := range v.processor.svn {
		v.processor.svn[i] = 3
	}
	issue, next := v.now.Add(-24*time.Hour), v.now.Add(29*24*time.Hour)
	v.crlUntil = next
	versions := func(s status, sgx, tdx, pce, isv int) (l level) {
		for range 16 {
			l.TCB.SGX, l.TCB.TDX = append(l.TCB.SGX, component{sgx}), append(l.TCB.TDX, component{tdx})
		}
		l.TCB.TDX[1].SVN = 0
		l.TCB.PCESVN, l.TCB.ISVSVN, l.TCBStatus = pce, isv, s
		if s != upToDate {
			l.AdvisoryIDs = []string{"SA-" + string(s)}
		}
		return l
	}
	signer, none := make(attest.Digest, 48), make(attest.Digest, 8)
	mask := attest.Digest{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	v.tcb = tcbInfo{ID: "TDX", Version: 3, IssueDate: issue, NextUpdate: next, FMSPC: v.processor.model, PCEID: "0000", TCBEvaluationDataNumber: 20,
		TDXModule: module{MRSigner: signer, Attributes: none, AttributesMask: mask},
		TDXModuleIdentities: []module{{ID: "TDX_01", MRSigner: signer, Attributes: none, AttributesMask: mask,
			TCBLevels: []level{versions(upToDate, 0, 0, 0, 5), versions(outOfDate, 0, 0, 0, 3), versions(revoked, 0, 0, 0, 1)}}},
		TCBLevels: []level{versions(upToDate, 3, 3, 11, 0), versions(hardeningNeeded, 2, 2, 10, 0), versions(outOfDate, 1, 1, 5, 0)}}
	enclave := make(attest.Digest, 32)
	enclave[0] = 0xdc
	v.qe = qeIdentity{ID: "TD_QE", Version: 2, IssueDate: issue, NextUpdate: next, MiscSelect: make(attest.Digest, 4), MiscSelectMask: attest.Digest{255, 255, 255, 255},
		Attributes: append(attest.Digest{0x11}, make([]byte, 15)...), AttributesMask: append(attest.Digest{0xfb}, make([]byte, 15)...), MRSigner: enclave, ISVProdID: 2,
		TCBLevels: []level{versions(upToDate, 0, 0, 0, 4), versions(outOfDate, 0, 0, 0, 2)}}

	v.body = make([]byte, bodySize)
	copy(v.body, []byte{5, 1, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3})
	v.body[123] = 0x10 // SEPT_VE_DISABLE, which all Linux guests have
	v.report = make([]byte, reportSize)
	v.report[48] = 0x15 // One of these bits is outside the mask.
	copy(v.report[128:], enclave)
	v.report[256], v.report[258] = 2, 4
	v.qeData = []byte("some data")
	return v
}

// extension returns the SGX extension of the PCK certificate.
func (v *vendor) extension() pkix.Extension {
	entry := func(value any, number ...int) asn1.RawValue {
		oid := append(slices.Clone(oidProcessor), number...)
		return asn1.RawValue{FullBytes: must(asn1.Marshal(struct {
			ID    asn1.ObjectIdentifier
			Value any
		}{oid, value}))}
	}
	bytes := func(digits string) []byte { return must(hex.DecodeString(digits)) }
	var levels []asn1.RawValue
	for i, svn := range v.processor.svn {
		levels = append(levels, entry(svn, fieldLevel, i+1))
	}
	levels = append(levels, entry(v.processor.pceSVN, fieldLevel, 17), entry(make([]byte, 16), fieldLevel, 18))
	all := []asn1.RawValue{entry(bytes(v.processor.hostID), fieldPPID), entry(levels, fieldLevel), entry(bytes(v.processor.pce), fieldPCE),
		entry(bytes(v.processor.model), fieldModel)}
	return pkix.Extension{Id: oidProcessor, Value: must(asn1.Marshal(all))}
}

// sign returns a signature that consists of R and S.
func (i identity) sign(text []byte) []byte {
	digest := sha256.Sum256(text)
	r, s, err := ecdsa.Sign(rand.Reader, i.key, digest[:])
	if err != nil {
		panic(err)
	}
	return append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
}

func chainOf(all ...identity) (text []byte) {
	for _, i := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.Raw})...)
	}
	return text
}

// crl returns the hex-encoded revocation list of a CA.
func (v *vendor) crl(by identity) string {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: v.now.Add(-24 * time.Hour), NextUpdate: v.crlUntil}
	for _, c := range v.revoked {
		if c.Issuer.CommonName == by.Subject.CommonName {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: v.now})
		}
	}
	return hex.EncodeToString(must(x509.CreateRevocationList(rand.Reader, list, by.Certificate, by.key)))
}

// publish returns the collateral.
func (v *vendor) publish() collateralFile {
	tcb, qe := string(must(json.Marshal(v.tcb))), string(must(json.Marshal(v.qe)))
	chain := string(chainOf(v.signer, v.root))
	return collateralFile{
		TCBInfo: tcb, TCBInfoSignature: hex.EncodeToString(v.signer.sign([]byte(tcb))), TCBInfoChain: chain,
		QEIdentity: qe, QEIdentitySig: hex.EncodeToString(v.signer.sign([]byte(qe))), QEIdentityChain: chain,
		AuthorityCRL: v.crl(v.authority), AuthorityCRLIssuer: string(chainOf(v.authority, v.root)), RootCRL: v.crl(v.root),
	}
}

func save(t testing.TB, path string, f collateralFile) {
	t.Helper()
	if err := os.WriteFile(path, must(json.Marshal(f)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// file writes the collateral to a temporary file and returns its path.
func (v *vendor) file(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "collateral.json")
	save(t, path, v.publish())
	return path
}

// quote returns a quote from the host that contains the report data.
func (v *vendor) quote(report [64]byte) []byte {
	if v.issuer == nil {
		v.issuer = &v.authority
	}
	if v.pck.key == nil {
		v.pck = certify("PCK Certificate", v.now, v.issuer, false, v.extension())
	}
	le := binary.LittleEndian
	text := le.AppendUint16(nil, v.version)
	text = le.AppendUint16(text, keyP256)
	text = le.AppendUint32(text, teeTDX)
	text = append(append(append(text, 0, 0, 0, 0), intelQE...), make([]byte, 20)...)
	body := slices.Clone(v.body)
	copy(body[520:], report[:])
	if v.version > 4 {
		text = le.AppendUint32(le.AppendUint16(text, v.bodyKind), uint32(len(body)))
	}
	text = append(text, body...)

	public := must(v.quoting.key.PublicKey.Bytes())[1:]
	enclave := slices.Clone(v.report)
	digest := sha256.Sum256(slices.Concat(public, v.qeData))
	copy(enclave[320:], digest[:])
	chain := chainOf(v.pck, *v.issuer, v.root)
	inner := slices.Concat(enclave, v.pck.sign(enclave), le.AppendUint16(nil, uint16(len(v.qeData))), v.qeData,
		le.AppendUint32(le.AppendUint16(nil, certChain), uint32(len(chain))), chain)
	rest := slices.Concat(v.quoting.sign(text), public, le.AppendUint32(le.AppendUint16(nil, certReport), uint32(len(inner))), inner)
	return append(le.AppendUint32(text, uint32(len(rest))), rest...)
}
