package snp

import (
	"bytes"
	"crypto/x509"
	_ "embed" // for AMD's certificates
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets/internal/expiry"
)

// kdsURL is the base URL of AMD's Key Distribution Service. It appears in error messages; this package never contacts
// it.
const kdsURL = "https://kdsintf.amd.com/vcek/v1/"

// amdCertificates holds the ASKs and ARKs of Milan, Genoa and Turin, from PRODUCT/cert_chain at [kdsURL]. The earliest
// expiry is in October 2045.
//
//go:embed amd.pem
var amdCertificates []byte

// collateralExtensions are the extensions of the files that are read from a collateral directory.
var collateralExtensions = []string{".crl", ".pem", ".der", ".crt", ".cer"}

// authority is an ASK and the ARK that signed it.
type authority struct{ ask, ark *x509.Certificate }

// productOf returns the processor product line of an ARK.
func productOf(ark *x509.Certificate) string {
	return strings.TrimPrefix(ark.Subject.CommonName, "ARK-")
}

// collateral holds the AMD certificates and revocation lists that a verifier knows.
type collateral struct {
	roots []*x509.Certificate
	// authorities is sorted newest first, so that a reissued certificate supersedes a revoked certificate for the same
	// key.
	authorities []authority
	// crls holds the latest revocation list of each product. The signatures are verified.
	crls map[string]*x509.RevocationList
	keys map[keyID][]*vcek
}

// newCollateral returns collateral that consists of the given ARKs and ASKs.
func newCollateral(certificates []*x509.Certificate) (c collateral, err error) {
	c.roots = slices.DeleteFunc(slices.Clone(certificates), func(cert *x509.Certificate) bool { return !bytes.Equal(cert.RawIssuer, cert.RawSubject) })
	for _, cert := range certificates {
		err = errors.Join(err, c.addAuthority(cert))
	}
	return c, err
}

// addAuthority adds an ASK. It ignores known roots, because AMD publishes the ASK and the ARK in one file.
func (c *collateral) addAuthority(ask *x509.Certificate) error {
	if slices.ContainsFunc(c.roots, ask.Equal) {
		return nil
	}
	for _, ark := range c.roots {
		if bytes.Equal(ask.RawIssuer, ark.RawSubject) && ask.CheckSignatureFrom(ark) == nil {
			c.authorities = append(slices.Clip(c.authorities), authority{ask, ark})
			slices.SortStableFunc(c.authorities, func(a, b authority) int { return b.ask.NotBefore.Compare(a.ask.NotBefore) })
			return nil
		}
	}
	return fmt.Errorf("the certificate %.64q is not signed by a root certificate of AMD", ask.Subject.CommonName)
}

// add adds a revocation list, an ASK or a VCEK.
func (c *collateral) add(der []byte) error {
	if list, err := x509.ParseRevocationList(der); err == nil {
		if len(list.Raw) < len(der) { // The parser ignores trailing data, which may be a newer list.
			return errors.New("trailing data after the revocation list; a DER file must hold only one list")
		}
		return c.addCRL(list)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("not a revocation list or a certificate, or incomplete: %w", err)
	}
	if cert.IsCA {
		return c.addAuthority(cert)
	}
	k, err := parseVCEK(der)
	if err == nil {
		c.keys[k.id] = append(c.keys[k.id], k)
	}
	return err
}

func (c *collateral) addCRL(list *x509.RevocationList) error {
	for _, ark := range c.roots {
		if bytes.Equal(list.RawIssuer, ark.RawSubject) && list.CheckSignatureFrom(ark) == nil {
			if other := c.crls[productOf(ark)]; other == nil || list.ThisUpdate.After(other.ThisUpdate) {
				c.crls[productOf(ark)] = list
			}
			return nil
		}
	}
	return fmt.Errorf("the revocation list of %.64q is not signed by a root certificate of AMD", list.Issuer.CommonName)
}

// collateralParser returns a parser that adds the content of files to the built-in certificates. The parser requires a
// revocation list for each product with a minimum TCB, and rejects a list that is older than the list in use.
func (s *settings) collateralParser(base collateral) func([]fileutil.File) (collateral, error) {
	var inUse map[string]*x509.RevocationList
	return func(files []fileutil.File) (collateral, error) {
		c := base
		c.crls, c.keys = make(map[string]*x509.RevocationList), make(map[keyID][]*vcek)
		for _, file := range files {
			all, err := splitDER([]byte(file.Text))
			for i := 0; err == nil && i < len(all); i++ {
				err = c.add(all[i])
			}
			if err != nil {
				return c, file.Wrap(err)
			}
		}
		for _, product := range slices.Sorted(maps.Keys(s.minimum)) {
			switch list, before := c.crls[product], inUse[product]; {
			case list == nil:
				return c, fmt.Errorf("there is no revocation list for %s: save %s%[1]s/crl as %[1]s.crl", product, kdsURL)
			case before != nil && list.ThisUpdate.Before(before.ThisUpdate):
				return c, fmt.Errorf("the revocation list for %s was issued at %s and is older than the list in use", product, expiry.Format(list.ThisUpdate))
			}
		}
		inUse = c.crls
		return c, nil
	}
}

// splitDER returns the DER values in a file: either the whole file, or the content of each PEM block.
func splitDER(file []byte) (all [][]byte, err error) {
	if len(file) > 1 && file[0] == 0x30 && file[1] > 0x80 { // ASN.1 SEQUENCE of more than 127 bytes
		return [][]byte{file}, nil
	}
	blocks, err := input.PEM(file)
	if errors.Is(err, input.ErrNoPEM) {
		return nil, fmt.Errorf("the content is neither PEM nor DER: it starts with %.40q", file)
	}
	for _, block := range blocks {
		all = append(all, block.Bytes)
	}
	return all, err
}
