package snp

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/expiry"
	"github.com/mosaik-go/mosaik/tickets/internal/verifyopt"
)

// Kind is the kind of SEV-SNP evidence. The quote is a report, followed by the DER-encoded VCEK if the host provides
// it.
const Kind = "snp"

// Option configures a verifier.
type Option func(*settings)

// settings holds the options of a verifier. It is immutable after NewVerifier returns.
type settings struct {
	verifyopt.Settings

	// minimum is the minimum TCB of each accepted product.
	minimum map[string]TCB
}

// Collateral sets the directory or file that holds AMD's published data: the revocation list (CRL) of each product with
// a [MinTCB], the VCEKs of hosts that do not provide them to guests, and any ASKs that are newer than this package.
// Files are PEM or DER. In a directory, the verifier reads the files whose names end in .crl, .pem, .der, .crt or .cer,
// up to 1 MiB in total, which is about 700 VCEKs in DER.
//
// Changes to the files apply within a second. During the last week of a revocation list, a daily warning is logged with
// [slog.Default]. After the list expires, all evidence from its product is rejected. If a file becomes unreadable, or a
// list is missing or older than the list in use, the previous content remains in use and a warning is logged.
func Collateral(path string) Option {
	return func(s *settings) { s.SetCollateral(path) }
}

// MinTCB accepts hosts of a product ("Milan", "Genoa" or "Turin") if no firmware component is older than in minimum.
// Products without a minimum are rejected. All models of a product share the minimum, although their microcode versions
// differ. AMD does not sign which level is current, so take the minimum from AMD's security bulletins, and raise it
// after each relevant bulletin.
//
// The minimum is not part of the verifier's signature, so groups keep their ids during a rolling update of the minimum.
// Give all nodes the same minimum.
func MinTCB(product string, minimum TCB) Option {
	return func(s *settings) {
		switch _, twice := s.minimum[product]; {
		case twice:
			s.Fail("MinTCB", fmt.Errorf("the option is set twice for %s", product))
		case minimum == TCB{}:
			s.Fail("MinTCB", fmt.Errorf("all versions for %s are 0, which accepts any firmware; use ChainOnly for trials", product))
		case minimum.FMC > 0 && product != turin:
			s.Fail("MinTCB", fmt.Errorf("FMC is %d for %s, want 0: only Turin has it", minimum.FMC, product))
		}
		s.minimum[product] = minimum
	}
}

// ChainOnly verifies only the signature chain to AMD's root certificates. The verifier then needs no collateral and no
// minimum, and accepts vulnerable firmware and revoked keys. Hosts must provide their VCEK. Use it only for trials.
func ChainOnly() Option { return func(s *settings) { s.ChainOnly = true } }

// Roots replaces AMD's ARKs and ASKs, for tests. The common name of an ARK must be "ARK-" followed by its product.
func Roots(certificates ...*x509.Certificate) Option {
	return func(s *settings) { s.SetRoots(certificates) }
}

// verifier implements attest.Verifier. It is immutable, except for the reloaded collateral.
type verifier struct {
	*settings
	base     collateral                     // the built-in certificates
	files    *fileutil.Reloader[collateral] // nil with ChainOnly
	reminder expiry.Reminder
}

var (
	_ attest.Verifier = (*verifier)(nil)
	_ tickets.Reviser = (*verifier)(nil)
)

// NewVerifier returns a verifier of SEV-SNP reports. It requires either [Collateral] and [MinTCB], or [ChainOnly]. A
// report is accepted if
//
//   - it is signed by the VCEK for its processor and TCB, the VCEK chains to an AMD root certificate, and the ASK is
//     not revoked (AMD does not revoke individual VCEKs),
//   - the host's firmware meets the minimum, met it when the guest started, and cannot be rolled back below it,
//   - the guest's policy allows neither debugging nor a migration agent,
//   - the guest requested the report at VMPL 0, the highest privilege level, and
//   - it contains the 64 bytes that bind it to the ticket.
//
// The verifier does not check the platform information or the mitigation vectors in the report.
//
// The verifier is a [tickets.Reviser]: peers are disconnected within a second after new collateral excludes them.
func NewVerifier(opts ...Option) (attest.Verifier, error) {
	s := &settings{minimum: make(map[string]TCB)}
	for _, o := range opts {
		o(s)
	}
	switch {
	case s.Err != nil:
		return nil, fmt.Errorf("snp: %w", s.Err)
	case s.ChainOnly && (s.CollateralPath != "" || len(s.minimum) > 0):
		return nil, errors.New("snp: new verifier: ChainOnly contradicts Collateral and MinTCB")
	case !s.ChainOnly && (s.CollateralPath == "" || len(s.minimum) == 0):
		return nil, errors.New("snp: new verifier: cannot check revocations and firmware versions; " +
			"set Collateral and MinTCB, or ChainOnly for trials")
	}
	v := &verifier{settings: s, reminder: expiry.Reminder{Name: "SEV-SNP", Path: s.CollateralPath}}
	certificates, err := s.certificates()
	if err == nil {
		v.base, err = newCollateral(certificates)
	}
	if err != nil {
		return nil, fmt.Errorf("snp: Roots: %w", err)
	}
	var products []string
	for _, ark := range v.base.roots {
		products = append(products, productOf(ark))
	}
	for product := range s.minimum {
		if !slices.Contains(products, product) {
			return nil, fmt.Errorf("snp: MinTCB: the product is %q, want one of %s", product, strings.Join(products, ", "))
		}
	}
	if s.CollateralPath != "" {
		v.files = &fileutil.Reloader[collateral]{Path: s.CollateralPath, AllowDir: true, Extensions: collateralExtensions, Parse: s.collateralParser(v.base)}
		if _, err := v.files.Load(time.Now()); err != nil {
			return nil, fmt.Errorf("snp: Collateral: %w", err)
		}
	}
	return v, nil
}

// certificates returns the certificates given to [Roots], or AMD's built-in certificates.
func (s *settings) certificates() ([]*x509.Certificate, error) {
	if s.Roots != nil {
		return s.Roots, nil
	}
	all, err := splitDER(amdCertificates)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificates(slices.Concat(all...))
}

// Signature implements [attest.Verifier]. It excludes the built-in certificates, so that it does not change when a
// product is added.
func (v *verifier) Signature() id.ID {
	return v.DeriveID("mosaik snp verifier 1").Derive(fmt.Append(nil, v.ChainOnly))
}

// Revision implements tickets.Reviser.
func (v *verifier) Revision() uint64 {
	if v.files == nil {
		return 0
	}
	return v.files.Revision(time.Now())
}

// Verify implements [attest.Verifier].
func (v *verifier) Verify(e attest.Evidence, data [64]byte, now time.Time) (c attest.Claims, err error) {
	if e.Kind != Kind {
		return c, fmt.Errorf("the evidence is of kind %q, want %q", e.Kind, Kind)
	}
	r, hostVCEK, err := parseReport(e.Quote)
	if err != nil {
		return c, err
	}
	known, loadErr := v.base, error(nil)
	if v.files != nil {
		known, loadErr = v.files.Load(now)
	}
	product, until, err := v.verifySignature(&known, r, hostVCEK, now)
	if err != nil && loadErr != nil {
		err = fmt.Errorf("%w; new collateral could not be read: %w", err, loadErr)
	}
	if err != nil {
		return c, err
	}
	k := r.signer()
	level, launch := k.decodeTCB(k.tcb), k.decodeTCB([8]byte(r[offsetLaunchTCB:]))
	current, committed := k.decodeTCB([8]byte(r[offsetCurrentTCB:])), k.decodeTCB([8]byte(r[offsetCommittedTCB:]))
	switch least, listed := v.minimum[product]; {
	case r.uint32At(offsetPolicy)&policyDebug != 0:
		return c, errors.New("the guest can be debugged: the owner of the host can read its memory; start it without bit 19 in its policy")
	case r.uint32At(offsetPolicy)&policyMigration != 0:
		return c, errors.New("the guest can be migrated to another host: start it without bit 18 in its policy")
	case r.uint32At(offsetVMPL) != 0:
		return c, fmt.Errorf("the report was requested at VMPL %d, want 0: run the guest without an SVSM or a paravisor", r.uint32At(offsetVMPL))
	case r.data() != data:
		return c, errors.New("the report is bound to another ticket")
	case !listed && !v.ChainOnly:
		return c, fmt.Errorf("this node has no MinTCB for %s: set it to accept the host, which has %v", product, level)
	case level.below(least):
		return c, fmt.Errorf("the host's firmware is %s %v, want at least %v: update it", product, level, least)
	case current.below(least):
		return c, fmt.Errorf("the host runs firmware %s %v, want at least %v: update it", product, current, least)
	case committed.below(least):
		return c, fmt.Errorf("the firmware is provisional and can be rolled back to %s %v, want at least %v: commit it", product, committed, least)
	case launch.below(least):
		return c, fmt.Errorf("the guest was started on firmware %s %v, want at least %v: restart the guest", product, launch, least)
	}
	return attest.Claims{Registers: r.registers(), Machine: k.chipID(), Level: fmt.Sprint(product, " ", level), Until: until}, nil
}

// verifySignature checks the signature of a report. It tries the VCEK from the host first, and then the VCEKs in the
// collateral, because the host's VCEK can be outdated.
func (v *verifier) verifySignature(c *collateral, r *report, hostVCEK []byte, now time.Time) (product string, until time.Time, err error) {
	keys := c.keys[r.signer()]
	err = errors.New("the host provides no VCEK")
	if len(hostVCEK) > 0 {
		var k *vcek
		if k, err = parseVCEK(hostVCEK); err == nil && k.id == r.signer() {
			keys = append([]*vcek{k}, keys...)
		} else if err == nil {
			err = errors.New("the VCEK of the host is for another processor or TCB than the report")
		}
	}
	if len(keys) == 0 {
		return "", until, fmt.Errorf("%w: save %s as a *.der file in the collateral", err, r.vcekURL())
	}
	for _, k := range keys {
		if product, until, err = v.verifyChain(c, k, now); err != nil {
			continue
		}
		if !r.signedBy(k.key) { // All certificates for one processor and TCB have the same key.
			err = errors.New("the signature of the report is wrong")
		}
		break
	}
	return product, until, err
}

// verifyChain checks that a VCEK chains to a root certificate at the time now. It returns the product, and the time at
// which the chain or the revocation list expires.
func (v *verifier) verifyChain(c *collateral, k *vcek, now time.Time) (product string, until time.Time, err error) {
	i := slices.IndexFunc(c.authorities, func(a authority) bool {
		return bytes.Equal(k.RawIssuer, a.ask.RawSubject) && k.CheckSignatureFrom(a.ask) == nil
	})
	if i < 0 {
		return "", until, fmt.Errorf("the VCEK is not signed by a known ASK: if AMD has a new %.64q, add it to the collateral", k.Issuer.CommonName)
	}
	a := c.authorities[i]
	chain := []*x509.Certificate{k.Certificate, a.ask, a.ark}
	for _, cert := range chain {
		if now.Before(cert.NotBefore) || !now.Before(cert.NotAfter) {
			return "", until, fmt.Errorf("the certificate %s is valid from %s to %s: check the local clock, or fetch a new certificate",
				cert.Subject.CommonName, expiry.Format(cert.NotBefore), expiry.Format(cert.NotAfter))
		}
	}
	product, until = productOf(a.ark), expiry.Earliest(chain)
	if _, listed := v.minimum[product]; !listed { // Verify rejects the product unless ChainOnly is set.
		return product, until, nil
	}
	list := c.crls[product]
	if err := expiry.Check(list.ThisUpdate, list.NextUpdate, now); err != nil {
		return "", until, fmt.Errorf("%s%s/crl: %w", kdsURL, product, err)
	}
	v.reminder.Remind(product, product, list.NextUpdate, now)
	if slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(a.ask.SerialNumber) == 0 }) {
		return "", until, fmt.Errorf("the certificate %x of %s is revoked: add AMD's new ASK and a new VCEK to the collateral", a.ask.SerialNumber, a.ask.Subject.CommonName)
	}
	if list.NextUpdate.Before(until) {
		until = list.NextUpdate
	}
	return product, until, nil
}
