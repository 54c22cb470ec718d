package tdx

import (
	"bytes"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

// collateral is Intel's published data for one processor model. Its signatures are verified.
type collateral struct {
	from, until time.Time // intersection of the validity periods of all parts
	tcb         tcbInfo
	qe          qeIdentity
	authority   *x509.Certificate // CA that issues the PCK certificates
	crls        []*x509.RevocationList
	signer      *x509.Certificate // signer of tcb and qe
}

// collateralFile is the JSON encoding of collateral. Signed documents are embedded as strings, which preserves their
// bytes.
type collateralFile struct {
	TCBInfo            string `json:"tcb_info"`
	TCBInfoSignature   string `json:"tcb_info_signature"`
	TCBInfoChain       string `json:"tcb_info_issuer_chain"`
	QEIdentity         string `json:"qe_identity"`
	QEIdentitySig      string `json:"qe_identity_signature"`
	QEIdentityChain    string `json:"qe_identity_issuer_chain"`
	AuthorityCRL       string `json:"pck_crl"`
	AuthorityCRLIssuer string `json:"pck_crl_issuer_chain"`
	RootCRL            string `json:"root_ca_crl"`
}

// tcbInfo is Intel's TCB Info document, which rates firmware versions.
type tcbInfo struct {
	ID                      string
	Version                 int
	IssueDate, NextUpdate   time.Time
	FMSPC, PCEID            string
	TCBEvaluationDataNumber int
	TDXModule               module // module version 1.0, which is not in TDXModuleIdentities
	TDXModuleIdentities     []module
	TCBLevels               []level
}

// module identifies a version of the TDX module, the firmware that runs guests.
type module struct {
	ID                                   string
	MRSigner, Attributes, AttributesMask attest.Digest
	TCBLevels                            []level
}

// qeIdentity describes Intel's quoting enclave.
type qeIdentity struct {
	ID                         string
	Version                    int
	IssueDate, NextUpdate      time.Time
	MiscSelect, MiscSelectMask attest.Digest
	Attributes, AttributesMask attest.Digest
	MRSigner                   attest.Digest
	ISVProdID                  uint16
	TCBLevels                  []level
}

// level is a TCB level: a set of security versions and Intel's rating of them.
type level struct {
	TCB struct {
		SGX    []component `json:"sgxtcbcomponents"`
		TDX    []component `json:"tdxtcbcomponents"`
		PCESVN int
		ISVSVN int
	}
	TCBStatus   status
	AdvisoryIDs []string
}

type component struct{ SVN int }

// collateralParser returns a parser that verifies all signatures. The parser rejects collateral that is older than
// collateral it has already accepted.
func (s *settings) collateralParser() func([]fileutil.File) ([]collateral, error) {
	newest := make(map[string]int)
	return func(files []fileutil.File) (all []collateral, err error) {
		if len(files) == 0 {
			return nil, errors.New("no collateral found")
		}
		for _, file := range files {
			c, err := s.readCollateral([]byte(file.Text))
			if err != nil {
				return nil, file.Wrap(err)
			}
			all = append(all, *c)
		}
		for i, c := range all {
			if now, before := c.tcb.TCBEvaluationDataNumber, newest[c.key()]; now < before {
				return nil, files[i].Wrap(fmt.Errorf("the collateral for model %s has the evaluation number %d, but %d is already in use", c.tcb.FMSPC, now, before))
			}
		}
		for _, c := range all {
			newest[c.key()] = max(newest[c.key()], c.tcb.TCBEvaluationDataNumber)
		}
		return all, nil
	}
}

// key identifies the processors to which the collateral applies.
func (c *collateral) key() string { return c.tcb.FMSPC + c.authority.Subject.CommonName }

func (s *settings) readCollateral(text []byte) (*collateral, error) {
	var f collateralFile
	if err := json.Unmarshal([]byte(input.Text(string(text))), &f); err != nil {
		return nil, fmt.Errorf("invalid collateral: %w", err)
	}
	c := &collateral{until: time.Unix(1<<40, 0)}
	signer, err := s.decodeSignedJSON(c, f.TCBInfoChain, f.TCBInfo, f.TCBInfoSignature, &c.tcb)
	if err == nil {
		err = c.tcb.check()
	}
	if err != nil {
		return nil, fmt.Errorf("tcb_info: %w", err)
	}
	c.signer = signer
	c.narrowValidity(c.tcb.IssueDate, c.tcb.NextUpdate)
	if signer, err = s.decodeSignedJSON(c, f.QEIdentityChain, f.QEIdentity, f.QEIdentitySig, &c.qe); err == nil {
		err = c.qe.check()
	}
	if err == nil && !signer.Equal(c.signer) {
		err = errors.New("its signer differs from the signer of tcb_info")
	}
	if err != nil {
		return nil, fmt.Errorf("qe_identity: %w", err)
	}
	c.narrowValidity(c.qe.IssueDate, c.qe.NextUpdate)

	chain, err := parseChain([]byte(f.AuthorityCRLIssuer))
	if err != nil {
		return nil, fmt.Errorf("pck_crl_issuer_chain: %w", err)
	}
	c.authority = chain[0]
	authority, err := c.addCRL(f.AuthorityCRL, c.authority)
	var root *x509.Certificate
	if err == nil {
		root, err = s.verifyIssuerChain(c, chain, authority.ThisUpdate)
	}
	if err != nil {
		return nil, fmt.Errorf("pck_crl: %w", err)
	}
	if _, err = c.addCRL(f.RootCRL, root); err != nil {
		return nil, fmt.Errorf("root_ca_crl: %w", err)
	}
	return c, nil
}

// narrowValidity intersects the validity period of the collateral with the given period.
func (c *collateral) narrowValidity(from, until time.Time) {
	if from.After(c.from) {
		c.from = from
	}
	if until.Before(c.until) {
		c.until = until
	}
}

// verifyIssuerChain verifies the chain that signed a part of the collateral, as of the signing time, and returns the
// root.
func (s *settings) verifyIssuerChain(c *collateral, chain []*x509.Certificate, at time.Time) (*x509.Certificate, error) {
	if len(chain) != 2 {
		return nil, fmt.Errorf("the chain has %d certificates, want 2", len(chain))
	}
	for _, cert := range chain {
		c.narrowValidity(cert.NotBefore, cert.NotAfter)
	}
	return s.verifyChain(chain, at)
}

// decodeSignedJSON verifies and decodes a signed JSON document, and returns its signer.
func (s *settings) decodeSignedJSON(c *collateral, pemChain, text, signature string, to any) (*x509.Certificate, error) {
	chain, err := parseChain([]byte(pemChain))
	if err != nil {
		return nil, err
	}
	key, err := p256Key(chain[0])
	if err != nil {
		return nil, err
	}
	sig, err := hex.DecodeString(signature)
	if err != nil || !signedBy(key, []byte(text), sig) {
		return nil, errors.New("the signature is wrong: the document was modified")
	}
	var head struct{ IssueDate time.Time }
	if err := json.Unmarshal([]byte(text), &head); err != nil {
		return nil, err
	}
	if _, err := s.verifyIssuerChain(c, chain, head.IssueDate); err != nil {
		return nil, err
	}
	if chain[0].IsCA {
		return nil, fmt.Errorf("the CA %s must not sign it", chain[0].Subject.CommonName)
	}
	return chain[0], json.Unmarshal([]byte(text), to) // Decode last, because a small document can allocate many levels.
}

// addCRL verifies a hex-encoded revocation list and adds it to the collateral.
func (c *collateral) addCRL(text string, issuer *x509.Certificate) (*x509.RevocationList, error) {
	der, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return nil, err
	}
	list, err := x509.ParseRevocationList(der)
	if err == nil {
		err = list.CheckSignatureFrom(issuer)
	}
	if err != nil {
		return nil, err
	}
	c.narrowValidity(list.ThisUpdate, list.NextUpdate)
	c.crls = append(c.crls, list)
	return list, nil
}

// isRevoked reports whether a certificate is in its issuer's revocation list.
func (c *collateral) isRevoked(cert *x509.Certificate) bool {
	for _, list := range c.crls {
		if !bytes.Equal(list.RawIssuer, cert.RawIssuer) {
			continue
		}
		for _, e := range list.RevokedCertificateEntries {
			if e.SerialNumber.Cmp(cert.SerialNumber) == 0 {
				return true
			}
		}
	}
	return false
}

func (t *tcbInfo) check() error {
	if t.ID != "TDX" || t.Version != 3 {
		return fmt.Errorf("got id %q and version %d, want TDX and 3", t.ID, t.Version)
	}
	t.FMSPC, t.PCEID = strings.ToLower(t.FMSPC), strings.ToLower(t.PCEID)
	for _, l := range t.TCBLevels {
		if len(l.TCB.SGX) != 16 || len(l.TCB.TDX) != 16 {
			return errors.New("a level does not have 16 versions")
		}
	}
	all := [][]level{t.TCBLevels}
	for _, m := range t.TDXModuleIdentities {
		all = append(all, m.TCBLevels)
	}
	return checkStatuses(all...)
}

func (q *qeIdentity) check() error {
	if q.ID != "TD_QE" || q.Version != 2 {
		return fmt.Errorf("got id %q and version %d, want TD_QE and 2", q.ID, q.Version)
	}
	return checkStatuses(q.TCBLevels)
}
