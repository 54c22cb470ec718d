package tdx

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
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

// Kind is the kind of TDX evidence.
const Kind = "tdx"

const (
	attributeDebug     = 0xff    // any of these bits lets the host read the guest's memory or profile it
	attributeNoVE      = 1 << 28 // SEPT_VE_DISABLE: the host cannot cause exceptions in the guest by unmapping its pages
	attributeMigration = 1 << 29 // the guest can migrate to another host

	// attributesKnown are the bits that an accepted guest may have: SEPT_VE_DISABLE, PKS, KL and PERFMON.
	attributesKnown uint64 = attributeNoVE | 1<<30 | 1<<31 | 1<<63
)

// Option configures a verifier.
type Option func(*settings)

// settings holds the options of a verifier. It is immutable after NewVerifier returns.
type settings struct {
	verifyopt.Settings

	// allowed lists the accepted TCB statuses.
	allowed []status
}

// Collateral sets the file with Intel's data for one processor model: the status of its firmware versions and the
// revoked keys. The file has the JSON format that the tools of Intel and others share. For several models, pass a
// directory; the verifier reads all *.json files in it.
//
// Intel's collateral is valid for 30 days. Changes to the file apply within a second. During the last week of the
// collateral, a daily warning is logged with [slog.Default]. After it expires, all evidence from its model is rejected.
// A file with older collateral than the collateral in use is ignored, and a warning is logged.
func Collateral(path string) Option {
	return func(s *settings) { s.SetCollateral(path) }
}

// ChainOnly verifies only the signature chain to Intel's root certificate. The verifier then needs no collateral, and
// accepts vulnerable firmware and revoked keys. Use it only for trials.
func ChainOnly() Option { return func(s *settings) { s.ChainOnly = true } }

// AllowLevel accepts hosts with the given TCB statuses in addition to UpToDate. The valid values are Intel's
// SWHardeningNeeded, ConfigurationNeeded, ConfigurationAndSWHardeningNeeded, OutOfDate and
// OutOfDateConfigurationNeeded.
func AllowLevel(levels ...string) Option {
	return func(s *settings) {
		for _, l := range levels {
			if l := status(l); l == revoked || !slices.Contains(statuses, l) {
				s.Fail("AllowLevel", fmt.Errorf("%q is not a level that can be allowed; want one of %s", l, joinStatuses(statuses[1:len(statuses)-1])))
			}
			s.allowed = append(s.allowed, status(l))
		}
	}
}

func joinStatuses(all []status) string {
	var out []string
	for _, s := range all {
		out = append(out, string(s))
	}
	return strings.Join(out, ", ")
}

// Roots replaces Intel's root certificate, for tests.
func Roots(certificates ...*x509.Certificate) Option {
	return func(s *settings) { s.SetRoots(certificates) }
}

// verifier implements attest.Verifier. It is immutable, except for the reloaded collateral.
type verifier struct {
	*settings
	files    *fileutil.Reloader[[]collateral] // nil with ChainOnly
	reminder expiry.Reminder
}

var (
	_ attest.Verifier = (*verifier)(nil)
	_ tickets.Reviser = (*verifier)(nil)
)

// NewVerifier returns a verifier of TDX quotes. It requires either [Collateral] or [ChainOnly]. A quote is accepted if
//
//   - its signatures chain to Intel's root certificate, and no key in the chain is revoked,
//   - the quoting enclave and the TDX module are Intel's,
//   - the host's firmware is UpToDate, or has a status that [AllowLevel] permits,
//   - the guest can be neither debugged nor migrated,
//   - the guest has the attribute SEPT_VE_DISABLE, no unknown attribute and no service TD, and
//   - it contains the 64 bytes that bind it to the ticket.
//
// The verifier is a [tickets.Reviser]: peers are disconnected within a second after new collateral excludes them.
func NewVerifier(opts ...Option) (attest.Verifier, error) {
	s := &settings{allowed: []status{upToDate}}
	for _, o := range opts {
		o(s)
	}
	switch {
	case s.Err != nil:
		return nil, fmt.Errorf("tdx: %w", s.Err)
	case s.CollateralPath == "" && !s.ChainOnly:
		return nil, errors.New("tdx: new verifier: cannot check firmware versions; set Collateral, or ChainOnly for trials")
	case s.CollateralPath != "" && s.ChainOnly:
		return nil, errors.New("tdx: new verifier: Collateral and ChainOnly contradict each other")
	}
	if s.Roots == nil {
		root, err := parseRoot(intelRoot)
		if err != nil {
			return nil, fmt.Errorf("tdx: new verifier: %w", err)
		}
		s.Roots = []*x509.Certificate{root}
	}
	v := &verifier{settings: s, reminder: expiry.Reminder{Name: "TDX", Path: s.CollateralPath}}
	if s.CollateralPath != "" {
		v.files = &fileutil.Reloader[[]collateral]{Path: s.CollateralPath, AllowDir: true, Parse: s.collateralParser()}
		if _, err := v.files.Load(time.Now()); err != nil {
			return nil, fmt.Errorf("tdx: Collateral: %w", err)
		}
	}
	return v, nil
}

// Signature implements [attest.Verifier]. It excludes the collateral.
func (v *verifier) Signature() id.ID {
	allowed := slices.Compact(slices.Sorted(slices.Values(v.allowed)))
	return v.DeriveID("mosaik tdx verifier 1").Derive([]byte(joinStatuses(allowed)), fmt.Append(nil, v.ChainOnly))
}

// Revision implements tickets.Reviser.
func (v *verifier) Revision() uint64 {
	if v.files == nil {
		return 0
	}
	return v.files.Revision(time.Now())
}

// CheckCollateral returns an error if a part of the collateral is not valid at the time now. "mosaik tdx collateral" calls it.
func (v *verifier) CheckCollateral(now time.Time) error {
	if v.files == nil {
		return nil
	}
	all, err := v.files.Load(now)
	for i := 0; i < len(all) && err == nil; i++ {
		err = expiry.Check(all[i].from, all[i].until, now)
	}
	return err
}

// Verify implements [attest.Verifier].
func (v *verifier) Verify(e attest.Evidence, report [64]byte, now time.Time) (c attest.Claims, err error) {
	if e.Kind != Kind {
		return c, fmt.Errorf("the evidence is of kind %q, want %q", e.Kind, Kind)
	}
	q, err := parseQuote(e.Quote)
	if err != nil {
		return c, err
	}
	chain, p, err := v.verifySignatures(q, now)
	if err != nil {
		return c, err
	}
	switch {
	case q.body.attributes&attributeDebug != 0:
		return c, errors.New("the guest can be debugged: the owner of the host can read its memory")
	case q.body.attributes&attributeMigration != 0:
		return c, errors.New("the guest can be migrated to another host")
	case q.body.attributes&^attributesKnown != 0:
		return c, fmt.Errorf("the guest has unknown attributes: %#x", q.body.attributes&^attributesKnown)
	case q.body.attributes&attributeNoVE == 0:
		return c, errors.New("the guest lacks the attribute SEPT_VE_DISABLE: start it with sept-ve-disable=on")
	case q.body.serviceTD:
		return c, errors.New("a service TD is bound to the guest, and may be able to read its state")
	case q.body.report != report:
		return c, errors.New("the quote is bound to another ticket")
	}
	c = attest.Claims{Registers: q.body.registers, Machine: p.hostID, Level: "unknown", Until: expiry.Earliest(chain)}
	if len(e.Log) > 0 {
		c.Events = verifiedEvents(e.Log, q.body.registers)
	}
	if v.files == nil {
		return c, nil
	}
	a, until, err := v.assess(q, chain, p, now)
	if err != nil {
		return attest.Claims{}, err
	}
	if until.Before(c.Until) {
		c.Until = until
	}
	c.Level, c.Advisories = string(a.status), a.advisories
	return c, nil
}

// verifySignatures checks all signatures of a quote. It returns the PCK certificate chain and the processor that it
// describes.
func (v *verifier) verifySignatures(q *quote, now time.Time) (chain []*x509.Certificate, p *processor, err error) {
	chain, err = parseChain(q.chain)
	if err == nil && len(chain) != maxChain {
		err = fmt.Errorf("the chain has %d certificates, want %d", len(chain), maxChain)
	}
	if err == nil {
		_, err = v.verifyChain(chain, now)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("the certificates in the quote: %w", err)
	}
	proc, err := processorOf(chain[0])
	if err != nil {
		return nil, nil, err
	}
	key, err := p256Key(chain[0])
	if err != nil {
		return nil, nil, err
	}
	if !signedBy(key, q.qeSigned, q.qeSignature) {
		return nil, nil, errors.New("the report of the quoting enclave is not signed by the processor's key")
	}
	digest := sha256.Sum256(slices.Concat(q.key, q.qeData))
	if !bytes.Equal(q.qe.data, append(digest[:], make([]byte, 32)...)) {
		return nil, nil, errors.New("the key of the quote is not the quoting enclave's")
	}
	attestationKey, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), append([]byte{4}, q.key...))
	if err != nil || !signedBy(attestationKey, q.signed, q.signature) {
		return nil, nil, errors.New("the signature of the quote is wrong")
	}
	return chain, &proc, nil
}

// assess checks the host against the collateral. It also returns the time at which the collateral expires.
func (v *verifier) assess(q *quote, chain []*x509.Certificate, p *processor, now time.Time) (a assessment, until time.Time, err error) {
	all, loadErr := v.files.Load(now)
	var c *collateral
	for i := range all {
		if candidate := &all[i]; candidate.tcb.FMSPC == p.model && candidate.tcb.PCEID == p.pce && bytes.Equal(candidate.authority.RawSubjectPublicKeyInfo, chain[1].RawSubjectPublicKeyInfo) &&
			(c == nil || candidate.tcb.TCBEvaluationDataNumber > c.tcb.TCBEvaluationDataNumber) {
			c = candidate
		}
	}
	if c == nil {
		err = fmt.Errorf("no collateral for processor model %s and CA %s", p.model, chain[1].Subject.CommonName)
	} else {
		err = expiry.Check(c.from, c.until, now)
	}
	if err != nil && loadErr != nil {
		err = fmt.Errorf("%w; new collateral could not be read: %w", err, loadErr)
	}
	if err != nil {
		return a, until, err
	}
	v.reminder.Remind(c.key(), c.tcb.FMSPC, c.until, now)
	for _, cert := range append(slices.Clone(chain), c.signer) {
		if c.isRevoked(cert) {
			return a, until, fmt.Errorf("the certificate %s of %s is revoked", hex.EncodeToString(cert.SerialNumber.Bytes()), cert.Subject.CommonName)
		}
	}
	if a, err = c.assess(q, p); err != nil {
		return a, until, err
	}
	if !slices.Contains(v.allowed, a.status) {
		reason := ""
		if len(a.advisories) > 0 {
			reason = "; see " + strings.Join(a.advisories, ", ")
		}
		return a, until, fmt.Errorf("the host's firmware is %s, want %s%s", a.status, joinStatuses(v.allowed), reason)
	}
	return a, c.until, nil
}
