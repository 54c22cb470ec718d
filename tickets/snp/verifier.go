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
	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/expiry"
)

// Kind is the kind of the evidence. Its quote is a report, followed by the VCEK as DER if the host has passed it on.
const Kind = "snp"

// Option configures a verifier.
type Option func(*settings)

type settings struct {
	err       error // the first that an option has caused
	path      string
	chainOnly bool
	minimum   map[string]TCB      // by product
	roots     []*x509.Certificate // nil: AMD's
}

func (s *settings) fail(option string, err error) {
	if s.err == nil {
		s.err = fmt.Errorf("snp: %s: %w", option, err)
	}
}

// Collateral sets the folder, or the one file, with what AMD publishes: the revocation list (CRL) of each product of
// [MinTCB], the VCEKs of hosts that do not pass theirs on to guests, and ASKs that are newer than this package. Files are PEM
// or DER. Of a folder those are read whose names end in .crl, .pem, .der, .crt or .cer, up to 1 MiB.
//
// Changes of the files apply within a second. A week before a revocation list expires, a warning is logged each day with
// [slog.Default]. When it has expired, all evidence of its product is rejected. If a file becomes unreadable, or a list is
// missing or older than the one in use, the previous content remains in use, with a warning.
func Collateral(path string) Option {
	return func(s *settings) {
		if s.path != "" || path == "" {
			s.fail("Collateral", errors.New("there must be one path"))
		}
		s.path = path
	}
}

// MinTCB accepts machines of a product, "Milan", "Genoa" or "Turin", if no part of their firmware is older than least.
// Machines of products without a minimum are rejected. AMD does not sign which level is current: take it from AMD's
// security bulletins, and raise it after each that concerns you.
//
// The minimum is not part of the verifier's signature, so that groups continue while you raise it on one node after the
// other. Give all nodes the same.
func MinTCB(product string, least TCB) Option {
	return func(s *settings) {
		switch _, twice := s.minimum[product]; {
		case twice:
			s.fail("MinTCB", fmt.Errorf("there are two for %s, want one", product))
		case least == TCB{}:
			s.fail("MinTCB", fmt.Errorf("all versions for %s are 0, which accepts any firmware; use ChainOnly for trials", product))
		case least.FMC > 0 && product != turin:
			s.fail("MinTCB", fmt.Errorf("FMC is %d for %s, want 0: only Turin has it", least.FMC, product))
		}
		s.minimum[product] = least
	}
}

// ChainOnly verifies signatures up to AMD's root certificates and nothing else: the verifier needs no collateral and no
// minimum, and accepts machines whose firmware has known faults and machines whose keys are revoked. Hosts must pass their
// VCEK on. Use it for trials.
func ChainOnly() Option { return func(s *settings) { s.chainOnly = true } }

// Roots replaces AMD's ARKs and ASKs, for tests with another vendor. The common name of an ARK is "ARK-" and its product.
func Roots(certificates ...*x509.Certificate) Option {
	return func(s *settings) {
		if len(certificates) == 0 || slices.Contains(certificates, nil) {
			s.fail("Roots", errors.New("a certificate is missing"))
		}
		s.roots = certificates
	}
}

// verifier implements attest.Verifier. Only the content of the collateral changes.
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

// NewVerifier returns a verifier of SEV-SNP reports. It needs [Collateral] and [MinTCB], or [ChainOnly] instead. It accepts a
// report if
//
//   - it is signed by the VCEK for its processor and its TCB, the VCEK leads to a root certificate of AMD, and the ASK is not
//     revoked (AMD does not revoke single VCEKs),
//   - the firmware of the machine has at least the minimum, had it when the guest started, and cannot be rolled back
//     below it,
//   - the guest cannot be debugged, can have no migration agent, and has requested the report at VMPL 0, the highest
//     privilege,
//   - it contains the 64 bytes that bind it to the ticket.
//
// The verifier is a [tickets.Reviser]: peers that new collateral excludes are disconnected within a second.
func NewVerifier(opts ...Option) (attest.Verifier, error) {
	s := &settings{minimum: make(map[string]TCB)}
	for _, o := range opts {
		o(s)
	}
	switch {
	case s.err != nil:
		return nil, s.err
	case s.chainOnly && (s.path != "" || len(s.minimum) > 0):
		return nil, errors.New("snp: new verifier: ChainOnly contradicts Collateral and MinTCB")
	case !s.chainOnly && (s.path == "" || len(s.minimum) == 0):
		return nil, errors.New("snp: new verifier: it cannot know which keys are revoked and which firmware is current; " +
			"give it Collateral and MinTCB, or ChainOnly for trials")
	}
	v := &verifier{settings: s, reminder: expiry.Reminder{Name: "SEV-SNP", Path: s.path}}
	certificates, err := s.certificates()
	if err == nil {
		v.base, err = builtIn(certificates)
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
	if s.path != "" {
		v.files = &fileutil.Reloader[collateral]{Path: s.path, AllowDir: true, Extensions: endings, Parse: s.parseCollateral(v.base)}
		if _, err := v.files.Load(time.Now()); err != nil {
			return nil, fmt.Errorf("snp: Collateral: %w", err)
		}
	}
	return v, nil
}

// certificates returns those of [Roots], or AMD's.
func (s *settings) certificates() ([]*x509.Certificate, error) {
	if s.roots != nil {
		return s.roots, nil
	}
	all, err := split(amd)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificates(slices.Concat(all...))
}

// Signature implements [attest.Verifier]. AMD's certificates are not part of it, so that it stays when a product is added.
func (v *verifier) Signature() id.ID {
	out := id.Of("mosaik snp verifier 1")
	for _, root := range v.roots {
		out = out.Derive(root.Raw)
	}
	return out.Derive(fmt.Append(nil, v.chainOnly))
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
	r, passed, err := parseReport(e.Quote)
	if err != nil {
		return c, err
	}
	known, unread := v.base, error(nil)
	if v.files != nil {
		known, unread = v.files.Load(now)
	}
	product, until, err := v.authentic(&known, r, passed, now)
	if err != nil && unread != nil {
		err = fmt.Errorf("%w; new collateral could not be read: %w", err, unread)
	}
	if err != nil {
		return c, err
	}
	k := r.signer()
	level, launch := k.level(k.tcb), k.level([8]byte(r[atLaunchTCB:]))
	current, committed := k.level([8]byte(r[atCurrentTCB:])), k.level([8]byte(r[atCommittedTCB:]))
	switch least, listed := v.minimum[product]; {
	case r.number(atPolicy)&policyDebug != 0:
		return c, errors.New("the guest can be debugged: the owner of the machine can read its memory; start it without bit 19 in its policy")
	case r.number(atPolicy)&policyMigration != 0:
		return c, errors.New("the guest can be moved to another machine, with its memory: start it without bit 18 in its policy")
	case r.number(atVMPL) != 0:
		return c, fmt.Errorf("the report was requested at VMPL %d, want 0: run the guest without an SVSM or a paravisor", r.number(atVMPL))
	case r.data() != data:
		return c, errors.New("the report was made for another ticket")
	case !listed && !v.chainOnly:
		return c, fmt.Errorf("this node has no MinTCB for %s: add one to accept the machine, which has %v", product, level)
	case level.below(least):
		return c, fmt.Errorf("the firmware of the machine is %s %v, want at least %v: update it", product, level, least)
	case current.below(least):
		return c, fmt.Errorf("the machine runs firmware %s %v, want at least %v: update it", product, current, least)
	case committed.below(least):
		return c, fmt.Errorf("the firmware is provisional and can be rolled back to %s %v, want at least %v: commit it", product, committed, least)
	case launch.below(least):
		return c, fmt.Errorf("the guest was started on firmware %s %v, want at least %v: restart the guest", product, launch, least)
	}
	return attest.Claims{Registers: r.registers(), Machine: k.machine(), Level: fmt.Sprint(product, " ", level), Until: until}, nil
}

// authentic checks the signature of a report. The VCEK is the one that the host has passed on, or else one in the
// collateral: that of the host can be out of date.
func (v *verifier) authentic(c *collateral, r *report, passed []byte, now time.Time) (product string, until time.Time, err error) {
	keys := c.keys[r.signer()]
	err = errors.New("the host passes no VCEK on")
	if len(passed) > 0 {
		var k *vcek
		if k, err = parseVCEK(passed); err == nil && k.id == r.signer() {
			keys = append([]*vcek{k}, keys...)
		} else if err == nil {
			err = errors.New("the VCEK of the host is for another processor or TCB than the report")
		}
	}
	if len(keys) == 0 {
		return "", until, fmt.Errorf("%w: save %s as a file *.der in the collateral", err, r.address())
	}
	for _, k := range keys {
		if product, until, err = v.trust(c, k, now); err != nil {
			continue
		}
		if !r.signedBy(k.key) { // all certificates for a processor and a TCB have one key
			err = errors.New("the signature of the report is wrong")
		}
		break
	}
	return product, until, err
}

// trust checks that a VCEK leads to a root certificate at the time now, and returns until when it does.
func (v *verifier) trust(c *collateral, k *vcek, now time.Time) (product string, until time.Time, err error) {
	i := slices.IndexFunc(c.authorities, func(a authority) bool {
		return bytes.Equal(k.RawIssuer, a.ask.RawSubject) && k.CheckSignatureFrom(a.ask) == nil
	})
	if i < 0 {
		return "", until, fmt.Errorf("the VCEK is not signed by a known ASK: if AMD has a new %.64q, add it to the collateral", k.Issuer.CommonName)
	}
	a := c.authorities[i]
	chain := []*x509.Certificate{k.Certificate, a.ask, a.ark}
	for _, one := range chain {
		if now.Before(one.NotBefore) || !now.Before(one.NotAfter) {
			return "", until, fmt.Errorf("the certificate %s is valid from %s to %s: check the clock of this node, or fetch a new one",
				one.Subject.CommonName, expiry.Stamp(one.NotBefore), expiry.Stamp(one.NotAfter))
		}
	}
	product, until = productOf(a.ark), expiry.Earliest(chain)
	if _, listed := v.minimum[product]; !listed { // Verify rejects it, unless it has ChainOnly
		return product, until, nil
	}
	list := c.lists[product]
	if err := expiry.Check(list.ThisUpdate, list.NextUpdate, now); err != nil {
		return "", until, fmt.Errorf("%s%s/crl: %w", service, product, err)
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
