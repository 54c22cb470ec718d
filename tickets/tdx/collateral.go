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

	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

// collateral is what Intel publishes about one model of processor, with checked signatures.
type collateral struct {
	from, until time.Time // when it is valid
	tcb         tcbInfo
	qe          qeIdentity
	authority   *x509.Certificate // that issues the keys of processors
	revoked     []*x509.RevocationList
	signer      *x509.Certificate // of tcb and qe
}

// collateralFile is the JSON form of collateral. Texts that are signed are in it as texts.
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

// tcbInfo says which versions of firmware are current.
type tcbInfo struct {
	ID                      string
	Version                 int
	IssueDate, NextUpdate   time.Time
	FMSPC, PCEID            string
	TCBEvaluationDataNumber int
	TDXModule               module // of version 1.0, which has no identity of its own
	TDXModuleIdentities     []module
	TCBLevels               []level
}

// module is a version of the TDX module, the firmware that runs guests.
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

// level is a set of versions and what Intel says about them.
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

// parseCollateral returns a parser that checks all signatures. It refuses a file that is older than one it has read.
func (s *settings) parseCollateral() func([]fileutil.File) ([]collateral, error) {
	newest := make(map[string]int)
	return func(pages []fileutil.File) (all []collateral, err error) {
		if len(pages) == 0 {
			return nil, errors.New("there is no collateral")
		}
		for _, page := range pages {
			c, err := s.readCollateral([]byte(page.Text))
			if err != nil {
				return nil, page.Wrap(err)
			}
			all = append(all, *c)
		}
		for i, c := range all {
			if now, before := c.tcb.TCBEvaluationDataNumber, newest[c.key()]; now < before {
				return nil, pages[i].Wrap(fmt.Errorf("the collateral for model %s has number %d, older than %d, which is in use", c.tcb.FMSPC, now, before))
			}
		}
		for _, c := range all {
			newest[c.key()] = max(newest[c.key()], c.tcb.TCBEvaluationDataNumber)
		}
		return all, nil
	}
}

// key identifies which processors the collateral is for.
func (c *collateral) key() string { return c.tcb.FMSPC + c.authority.Subject.CommonName }

func (s *settings) readCollateral(text []byte) (*collateral, error) {
	var f collateralFile
	if err := json.Unmarshal([]byte(input.Text(string(text))), &f); err != nil {
		return nil, fmt.Errorf("it is no collateral: %w", err)
	}
	c := &collateral{until: time.Unix(1<<40, 0)}
	signer, err := s.signedJSON(c, f.TCBInfoChain, f.TCBInfo, f.TCBInfoSignature, &c.tcb)
	if err == nil {
		err = c.tcb.check()
	}
	if err != nil {
		return nil, fmt.Errorf("tcb_info: %w", err)
	}
	c.signer = signer
	c.valid(c.tcb.IssueDate, c.tcb.NextUpdate)
	if signer, err = s.signedJSON(c, f.QEIdentityChain, f.QEIdentity, f.QEIdentitySig, &c.qe); err == nil {
		err = c.qe.check()
	}
	if err == nil && !signer.Equal(c.signer) {
		err = errors.New("it is not signed like tcb_info")
	}
	if err != nil {
		return nil, fmt.Errorf("qe_identity: %w", err)
	}
	c.valid(c.qe.IssueDate, c.qe.NextUpdate)

	chain, err := parseChain([]byte(f.AuthorityCRLIssuer))
	if err != nil {
		return nil, fmt.Errorf("pck_crl_issuer_chain: %w", err)
	}
	c.authority = chain[0]
	authority, err := c.revocations(f.AuthorityCRL, c.authority)
	var root *x509.Certificate
	if err == nil {
		root, err = s.trusted(c, chain, authority.ThisUpdate)
	}
	if err != nil {
		return nil, fmt.Errorf("pck_crl: %w", err)
	}
	if _, err = c.revocations(f.RootCRL, root); err != nil {
		return nil, fmt.Errorf("root_ca_crl: %w", err)
	}
	return c, nil
}

// valid restricts when the collateral is valid.
func (c *collateral) valid(from, until time.Time) {
	if from.After(c.from) {
		c.from = from
	}
	if until.Before(c.until) {
		c.until = until
	}
}

// trusted checks a chain that signs a part of the collateral, at the time when it did, and returns the root.
func (s *settings) trusted(c *collateral, chain []*x509.Certificate, at time.Time) (*x509.Certificate, error) {
	if len(chain) != 2 {
		return nil, fmt.Errorf("there are %d certificates, want 2", len(chain))
	}
	for _, cert := range chain {
		c.valid(cert.NotBefore, cert.NotAfter)
	}
	return s.trust(chain, at)
}

// signedJSON decodes a signed text and returns its signer.
func (s *settings) signedJSON(c *collateral, pemChain, text, signature string, to any) (*x509.Certificate, error) {
	chain, err := parseChain([]byte(pemChain))
	if err != nil {
		return nil, err
	}
	key, err := keyOf(chain[0])
	if err != nil {
		return nil, err
	}
	sig, err := hex.DecodeString(signature)
	if err != nil || !signedBy(key, []byte(text), sig) {
		return nil, errors.New("the signature is wrong: the text was changed")
	}
	var head struct{ IssueDate time.Time }
	if err := json.Unmarshal([]byte(text), &head); err != nil {
		return nil, err
	}
	if _, err := s.trusted(c, chain, head.IssueDate); err != nil {
		return nil, err
	}
	if chain[0].IsCA {
		return nil, fmt.Errorf("%s must not sign it", chain[0].Subject.CommonName)
	}
	return chain[0], json.Unmarshal([]byte(text), to) // now that the signer is known: a small text can have many levels
}

// revocations decodes a list of revoked certificates, as hexadecimal digits.
func (c *collateral) revocations(text string, issuer *x509.Certificate) (*x509.RevocationList, error) {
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
	c.valid(list.ThisUpdate, list.NextUpdate)
	c.revoked = append(c.revoked, list)
	return list, nil
}

// isRevoked reports whether a certificate is in the list of its issuer.
func (c *collateral) isRevoked(cert *x509.Certificate) bool {
	for _, list := range c.revoked {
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
		return fmt.Errorf("it has id %q and version %d, want TDX and 3", t.ID, t.Version)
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
	return known(all...)
}

func (q *qeIdentity) check() error {
	if q.ID != "TD_QE" || q.Version != 2 {
		return fmt.Errorf("it has id %q and version %d, want TD_QE and 2", q.ID, q.Version)
	}
	return known(q.TCBLevels)
}
