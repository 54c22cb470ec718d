package tdx

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// status is Intel's TCB status, the rating of a firmware level.
type status string

const (
	upToDate                     status = "UpToDate"
	hardeningNeeded              status = "SWHardeningNeeded"
	configurationNeeded          status = "ConfigurationNeeded"
	configurationHardeningNeeded status = "ConfigurationAndSWHardeningNeeded"
	outOfDate                    status = "OutOfDate"
	outOfDateConfigurationNeeded status = "OutOfDateConfigurationNeeded"
	revoked                      status = "Revoked"
)

// statuses lists all known statuses. AllowLevel accepts all except the last.
var statuses = []status{upToDate, hardeningNeeded, configurationNeeded, configurationHardeningNeeded, outOfDate,
	outOfDateConfigurationNeeded, revoked}

// checkStatuses returns an error if a level has an unknown status.
func checkStatuses(all ...[]level) error {
	for _, l := range slices.Concat(all...) {
		if !slices.Contains(statuses, l.TCBStatus) {
			return fmt.Errorf("a level has the unknown status %q", l.TCBStatus)
		}
	}
	return nil
}

// combine merges the status of the platform with the status of the TDX module or the quoting enclave. By Intel's rules,
// a component never improves the status, and worsens it only if the component is out of date or revoked.
func (s status) combine(part status) status {
	switch {
	case s == revoked || part == revoked:
		return revoked
	case part != outOfDate:
		return s
	case s == upToDate || s == hardeningNeeded:
		return outOfDate
	case s == configurationNeeded || s == configurationHardeningNeeded:
		return outOfDateConfigurationNeeded
	}
	return s
}

// assessment is the combined status of a host, with the advisories that apply to it.
type assessment struct {
	status     status
	advisories []string
}

func (a *assessment) add(l *level) {
	if a.status == "" {
		a.status = l.TCBStatus
	} else {
		a.status = a.status.combine(l.TCBStatus)
	}
	a.advisories = append(a.advisories, l.AdvisoryIDs...)
}

// assess combines the levels of the processor, the TDX module and the quoting enclave.
func (c *collateral) assess(q *quote, p *processor) (a assessment, err error) {
	platform := c.tcb.platformLevel(q.body.svn, p)
	if platform == nil {
		return a, errors.New("the firmware of the processor is older than all levels that Intel lists")
	}
	a.add(platform)
	module, err := c.tcb.moduleLevel(&q.body)
	if err != nil {
		return a, err
	}
	if module != nil {
		a.add(module)
	}
	enclave, err := c.qe.level(&q.qe)
	if err != nil {
		return a, err
	}
	a.add(enclave)
	slices.Sort(a.advisories)
	a.advisories = slices.Compact(a.advisories)
	return a, nil
}

// platformLevel returns the first level whose versions the processor meets, or nil. The levels are sorted newest first.
func (t *tcbInfo) platformLevel(svn []byte, p *processor) *level {
	first := 0
	if svn[1] > 0 {
		first = 2 // The first two bytes are the version of the TDX module, which has separate levels.
	}
	atLeast := func(l *level) bool {
		for i, want := range l.TCB.SGX {
			if p.svn[i] < want.SVN {
				return false
			}
		}
		for i := first; i < len(svn); i++ {
			if int(svn[i]) < l.TCB.TDX[i].SVN {
				return false
			}
		}
		return p.pceSVN >= l.TCB.PCESVN
	}
	for i := range t.TCBLevels {
		if l := &t.TCBLevels[i]; atLeast(l) {
			return l
		}
	}
	return nil
}

// moduleLevel checks the signer of the TDX module and returns its level. It returns nil for version 1.0, which has no
// levels.
func (t *tcbInfo) moduleLevel(b *body) (*level, error) {
	m := &t.TDXModule
	if b.svn[1] > 0 {
		id := fmt.Sprintf("TDX_%02X", b.svn[1])
		i := slices.IndexFunc(t.TDXModuleIdentities, func(m module) bool { return strings.EqualFold(m.ID, id) })
		if i < 0 {
			return nil, fmt.Errorf("the TDX module %s is not in Intel's list", id)
		}
		m = &t.TDXModuleIdentities[i]
	}
	if !bytes.Equal(b.moduleSigner, m.MRSigner) || !equalMasked(b.moduleAttributes, m.Attributes, m.AttributesMask) {
		return nil, errors.New("the TDX module is not signed by Intel, or has other attributes")
	}
	if b.svn[1] == 0 {
		return nil, nil
	}
	return levelForSVN(m.TCBLevels, int(b.svn[0]), "the TDX module")
}

// level checks that the report comes from Intel's quoting enclave, and returns the enclave's level.
func (q *qeIdentity) level(r *enclaveReport) (*level, error) {
	if !bytes.Equal(r.signer, q.MRSigner) || r.product != q.ISVProdID || !equalMasked(r.misc, q.MiscSelect, q.MiscSelectMask) ||
		!equalMasked(r.attributes, q.Attributes, q.AttributesMask) {
		return nil, errors.New("the quoting enclave is not Intel's")
	}
	return levelForSVN(q.TCBLevels, int(r.svn), "the quoting enclave")
}

func levelForSVN(levels []level, svn int, what string) (*level, error) {
	for i := range levels {
		if levels[i].TCB.ISVSVN <= svn {
			return &levels[i], nil
		}
	}
	return nil, fmt.Errorf("%s has version %d, older than all levels that Intel lists", what, svn)
}

// equalMasked reports whether got and want are equal in the bits that are set in mask.
func equalMasked(got []byte, want, mask attest.Digest) bool {
	if len(got) != len(want) || len(got) != len(mask) {
		return false
	}
	for i := range got {
		if got[i]&mask[i] != want[i]&mask[i] {
			return false
		}
	}
	return true
}
