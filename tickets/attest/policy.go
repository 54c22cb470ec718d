package attest

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// Policy is an option of [Require].
type Policy func(*policy)

type policy struct {
	err error // first error of an option

	accepted    []Profile
	profilePath string
	files       *fileutil.Reloader[profileSet]
	publisher   ed25519.PublicKey
	machines    []string
	anyACPI     bool

	maxAge, maxLifetime time.Duration
	notBefore           time.Time
}

// profileSet is the parsed content of the profile files.
type profileSet struct {
	profiles []Profile
	unsigned []string // names of the files that lack the publisher's signature
}

func (p *policy) fail(option string, err error) {
	if p.err == nil {
		p.err = fmt.Errorf("attest: %s: %w", option, err)
	}
}

// Accept accepts peers whose measurements match one of the profiles. The profiles are part of the validator's
// signature, so changing them changes the id of a group. Use [Profiles] for programs that are upgraded.
func Accept(profiles ...Profile) Policy {
	return func(p *policy) {
		if len(profiles) == 0 {
			p.fail("Accept", errors.New("no profile"))
		}
		for _, profile := range profiles {
			if err := profile.validate(); err != nil {
				p.fail("Accept", err)
			}
		}
		p.accepted = append(slices.Clip(p.accepted), profiles...)
	}
}

// Profiles accepts peers whose measurements match one of the profiles in a directory or a single file. In a directory,
// it reads all *.json files, up to 1 MiB in total.
//
// Changes apply within a second. Add a file before starting a new version of the program, and delete a file to
// disconnect the peers that run its version. If a file becomes unreadable, its previous content remains in use. If no
// profile is left, all previous profiles remain in use. Both cases log a warning with [slog.Default].
//
// The path and the profiles are not part of the validator's signature, so groups keep their ids across upgrades. Give
// all nodes the same profiles.
func Profiles(path string) Policy {
	return func(p *policy) {
		if p.profilePath != "" || path == "" {
			p.fail("Profiles", errors.New("exactly one path is required"))
		}
		p.profilePath = path
	}
}

// Publisher restricts [Profiles] to the profiles that were signed with this key by [Profile.Sign]. The key is part of
// the validator's signature.
func Publisher(key ed25519.PublicKey) Policy {
	return func(p *policy) {
		if len(key) != ed25519.PublicKeySize {
			p.fail("Publisher", fmt.Errorf("the key has %d bytes, want %d", len(key), ed25519.PublicKeySize))
		}
		if p.publisher != nil {
			p.fail("Publisher", errors.New("the option can be set only once"))
		}
		p.publisher = slices.Clone(key)
	}
}

// Machines accepts only the hosts with these ids, which are case-insensitive; see [Claims.Machine]. Without this
// option, any of the vendor's processors is accepted, including a processor whose keys were extracted with physical
// access. The ids are part of the validator's signature.
func Machines(ids ...string) Policy {
	return func(p *policy) {
		if len(ids) == 0 || slices.Contains(ids, "") {
			p.fail("Machines", errors.New("an id is missing or empty"))
		}
		for _, host := range ids {
			p.machines = append(p.machines, strings.ToLower(host))
		}
	}
}

// AllowAnyACPI accepts profiles without an [ACPI] policy. The owner of the host can then modify the running program.
func AllowAnyACPI() Policy {
	return func(p *policy) { p.anyACPI = true }
}

// MaxAge rejects tickets that were issued more than d ago.
func MaxAge(d time.Duration) Policy {
	return func(p *policy) {
		p.requirePositive("MaxAge", d)
		p.maxAge = d
	}
}

// MaxLifetime rejects tickets whose lifetime, from issue to expiry, exceeds d.
func MaxLifetime(d time.Duration) Policy {
	return func(p *policy) {
		p.requirePositive("MaxLifetime", d)
		p.maxLifetime = d
	}
}

func (p *policy) requirePositive(option string, d time.Duration) {
	if d <= 0 {
		p.fail(option, fmt.Errorf("%v, want more than 0", d))
	}
}

// NotBefore rejects tickets that were issued before t.
func NotBefore(t time.Time) Policy {
	return func(p *policy) { p.notBefore = t }
}

// load validates the combination of options and reads the profile files.
func (p *policy) load() error {
	switch {
	case p.err != nil:
		return p.err
	case len(p.accepted) == 0 && p.profilePath == "":
		return errors.New("attest: require: the validator would accept every program; set Profiles or Accept")
	case p.publisher != nil && p.profilePath == "":
		return errors.New("attest: require: Publisher needs Profiles")
	}
	for _, profile := range p.accepted {
		if err := p.checkACPI(&profile); err != nil {
			return fmt.Errorf("attest: Accept: %w", err)
		}
	}
	if p.profilePath == "" {
		return nil
	}
	p.files = &fileutil.Reloader[profileSet]{Path: p.profilePath, AllowDir: true, Parse: p.parseProfiles}
	if _, err := p.files.Load(time.Now()); err != nil {
		return fmt.Errorf("attest: Profiles: %w", err)
	}
	return nil
}

// checkACPI rejects a profile without an ACPI policy, unless [AllowAnyACPI] is set.
func (p *policy) checkACPI(profile *Profile) error {
	if profile.ACPI == "" && !p.anyACPI {
		return fmt.Errorf(`profile %s has no ACPI policy, so the owner of the host could modify the program through ACPI tables; `+
			`set "acpi", or use AllowAnyACPI`, profile.Name)
	}
	return nil
}

// parseProfiles parses the files of [Profiles].
func (p *policy) parseProfiles(files []fileutil.File) (out profileSet, err error) {
	for _, file := range files {
		profile, err := ParseProfile([]byte(file.Text))
		if err != nil {
			return out, file.Wrap(err)
		}
		if p.publisher != nil && !profile.SignedBy(p.publisher) {
			out.unsigned = append(out.unsigned, file.Name)
			continue
		}
		if err := p.checkACPI(&profile); err != nil {
			return out, file.Wrap(err)
		}
		out.profiles = append(out.profiles, profile)
	}
	if len(out.profiles) > maxProfiles {
		return out, fmt.Errorf("more than %d profiles", maxProfiles)
	}
	if len(out.profiles) == 0 {
		return out, fmt.Errorf("no profile%s", out.unsignedNote())
	}
	return out, nil
}

// unsignedNote returns a suffix for error messages that names the unsigned files, or "" if there are none.
func (s *profileSet) unsignedNote() string {
	const maxNames = 3
	names := s.unsigned
	switch {
	case len(names) == 0:
		return ""
	case len(names) > maxNames:
		return fmt.Sprintf("; %s without the signature of the publisher", humanize.Count(len(names), "file"))
	}
	return fmt.Sprintf("; without the signature of the publisher: %s", strings.Join(names, ", "))
}

// signature identifies the policy. It does not depend on the order of the options.
func (p *policy) signature(v Verifier) id.ID {
	var profiles []string
	for _, profile := range p.accepted {
		profiles = append(profiles, string(profile.signedBytes()))
	}
	verifier := v.Signature()
	out := class.Derive([]byte("validator v1"), verifier[:], p.publisher)
	for _, list := range [][]string{profiles, p.machines} {
		var parts [][]byte
		for _, text := range slices.Compact(slices.Sorted(slices.Values(list))) {
			parts = append(parts, []byte(text))
		}
		out = out.Derive(parts...)
	}
	since := int64(0)
	if !p.notBefore.IsZero() {
		since = p.notBefore.UnixMilli()
	}
	return out.Derive(fmt.Append(nil, p.profilePath != "", p.anyACPI, int64(p.maxAge), int64(p.maxLifetime), since))
}
