// Package verifyopt implements the options that the TDX and SEV-SNP verifiers have in common.
//
// Its tests are in the packages that import it.
package verifyopt

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/id"
)

// Settings holds the common options of a verifier. The zero value has no option set. Settings must not be modified once
// the verifier is in use.
type Settings struct {
	// Err is the error of the first invalid option, or nil.
	Err error
	// CollateralPath is the file or directory with the vendor's collateral. It is empty if ChainOnly is set.
	CollateralPath string
	// ChainOnly restricts verification to the signature chain.
	ChainOnly bool
	// Roots replaces the vendor's built-in certificates if it is not nil.
	Roots []*x509.Certificate
}

// Fail records that the named option is invalid, unless an earlier option was invalid.
func (s *Settings) Fail(option string, err error) {
	if s.Err == nil {
		s.Err = fmt.Errorf("%s: %w", option, err)
	}
}

// SetCollateral implements the Collateral option.
func (s *Settings) SetCollateral(path string) {
	if s.CollateralPath != "" || path == "" {
		s.Fail("Collateral", errors.New("exactly one path is required"))
	}
	s.CollateralPath = path
}

// SetRoots implements the Roots option.
func (s *Settings) SetRoots(certificates []*x509.Certificate) {
	if len(certificates) == 0 || slices.Contains(certificates, nil) {
		s.Fail("Roots", errors.New("a certificate is missing"))
	}
	s.Roots = certificates
}

// DeriveID returns the common part of a verifier's signature, which depends on the domain separator and on Roots. The
// signature is part of group ids, so the derivation must not change.
func (s *Settings) DeriveID(domain string) id.ID {
	out := id.Of(domain)
	for _, root := range s.Roots {
		out = out.Derive(root.Raw)
	}
	return out
}
