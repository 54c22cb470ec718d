package snp

import (
	"bytes"
	"crypto/x509"
	_ "embed" // AMD's certificates
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets/internal/expiry"
)

// service is the address of AMD's key distribution service. Errors name it; this package never contacts it.
const service = "https://kdsintf.amd.com/vcek/v1/"

// amd has the ASK and the ARK of Milan, Genoa and Turin, which the service has as PRODUCT/cert_chain. The first expires in
// October 2045.
//
//go:embed amd.pem
var amd []byte

// endings are those of the files that are read in a folder.
var endings = []string{".crl", ".pem", ".der", ".crt", ".cer"}

// authority is an ASK, and the ARK that has signed it.
type authority struct{ ask, ark *x509.Certificate }

// productOf returns the line of processors that an ARK is for.
func productOf(ark *x509.Certificate) string {
	return strings.TrimPrefix(ark.Subject.CommonName, "ARK-")
}

// collateral is what a verifier knows of AMD's keys.
type collateral struct {
	roots       []*x509.Certificate
	authorities []authority                     // the latest first: it replaces a revoked certificate for the same key
	lists       map[string]*x509.RevocationList // the latest for each product, with a checked signature
	keys        map[keyID][]*vcek
}

// builtIn returns the collateral that consists of these ARKs and ASKs.
func builtIn(certificates []*x509.Certificate) (c collateral, err error) {
	c.roots = slices.DeleteFunc(slices.Clone(certificates), func(one *x509.Certificate) bool { return !bytes.Equal(one.RawIssuer, one.RawSubject) })
	for _, one := range certificates {
		err = errors.Join(err, c.addAuthority(one))
	}
	return c, err
}

// addAuthority adds an ASK. It ignores the roots, because AMD publishes both in one file.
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
		if len(list.Raw) < len(der) { // the parser ignores them, and they may be a newer list
			return errors.New("there are bytes behind the revocation list: a DER file holds one")
		}
		return c.addList(list)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("it is neither a revocation list nor a certificate, or it is not complete: %w", err)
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

func (c *collateral) addList(list *x509.RevocationList) error {
	for _, ark := range c.roots {
		if bytes.Equal(list.RawIssuer, ark.RawSubject) && list.CheckSignatureFrom(ark) == nil {
			if other := c.lists[productOf(ark)]; other == nil || list.ThisUpdate.After(other.ThisUpdate) {
				c.lists[productOf(ark)] = list
			}
			return nil
		}
	}
	return fmt.Errorf("the revocation list of %.64q is not signed by a root certificate of AMD", list.Issuer.CommonName)
}

// parseCollateral returns a parser that adds files to the built-in certificates. It demands a revocation list for each
// product with a minimum, and refuses a list that is older than the one in use.
func (s *settings) parseCollateral(base collateral) func([]fileutil.File) (collateral, error) {
	var inUse map[string]*x509.RevocationList
	return func(pages []fileutil.File) (collateral, error) {
		c := base
		c.lists, c.keys = make(map[string]*x509.RevocationList), make(map[keyID][]*vcek)
		for _, page := range pages {
			all, err := split([]byte(page.Text))
			for i := 0; err == nil && i < len(all); i++ {
				err = c.add(all[i])
			}
			if err != nil {
				return c, page.Wrap(err)
			}
		}
		for _, product := range slices.Sorted(maps.Keys(s.minimum)) {
			switch list, before := c.lists[product], inUse[product]; {
			case list == nil:
				return c, fmt.Errorf("there is no revocation list for %s: save %s%[1]s/crl as %[1]s.crl", product, service)
			case before != nil && list.ThisUpdate.Before(before.ThisUpdate):
				return c, fmt.Errorf("the revocation list for %s is of %s, older than the one in use", product, expiry.Stamp(list.ThisUpdate))
			}
		}
		inUse = c.lists
		return c, nil
	}
}

// split returns the DER in a file: the file itself, or each of its PEM blocks.
func split(file []byte) (all [][]byte, err error) {
	if len(file) > 1 && file[0] == 0x30 && file[1] > 0x80 { // a sequence of more than 127 bytes
		return [][]byte{file}, nil
	}
	var text []byte
	for line := range strings.Lines(input.Text(string(file))) {
		text = append(text, strings.TrimLeft(line, " \t")...) // indented, as in YAML
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block.Bytes)
	}
	switch begun := bytes.Count(text, []byte("-----BEGIN")); {
	case begun == 0:
		return nil, fmt.Errorf("it is neither PEM nor DER: it begins with %.40q", file)
	case begun != len(all):
		return nil, errors.New("a PEM block is damaged or not complete")
	}
	return all, nil
}
