package attest

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/humanize"
)

// Policy sets a condition of the validator that [Require] returns.
type Policy func(*policy)

type policy struct {
	err error // the first that an option has caused

	accepted  []Profile
	folder    string
	files     *fileutil.Reloader[published]
	publisher ed25519.PublicKey
	machines  []string
	anyACPI   bool

	maxAge, maxLifetime time.Duration
	notBefore           time.Time
}

// published is what the files of profiles contain.
type published struct {
	profiles []Profile
	unsigned []string // files without the publisher's signature
}

func (p *policy) fail(option string, err error) {
	if p.err == nil {
		p.err = fmt.Errorf("attest: %s: %w", option, err)
	}
}

// Accept accepts peers whose measurements fit one of these profiles. The profiles are part of the validator's signature:
// groups that accept other profiles have other ids. Use [Profiles] for programs that get new versions.
func Accept(profiles ...Profile) Policy {
	return func(p *policy) {
		if len(profiles) == 0 {
			p.fail("Accept", errors.New("there is no profile"))
		}
		for _, one := range profiles {
			if err := one.check(); err != nil {
				p.fail("Accept", err)
			}
		}
		p.accepted = append(slices.Clip(p.accepted), profiles...)
	}
}

// Profiles accepts peers whose measurements fit one of the profiles in a folder, or in one file. Of a folder it reads all
// files whose names end in .json, up to 1 MiB. Changes apply within a second: add a file before you start a new version of
// the program, and delete the file of a version to disconnect the peers that run it. If a file becomes unreadable, its previous
// content remains in use, and so do all previous profiles if none is left; a warning is logged with [slog.Default].
//
// The path and the profiles are not part of the validator's signature, so that groups continue when the program gets a new
// version. Give all nodes the same profiles.
func Profiles(path string) Policy {
	return func(p *policy) {
		if p.folder != "" || path == "" {
			p.fail("Profiles", errors.New("there must be one path"))
		}
		p.folder = path
	}
}

// Publisher restricts [Profiles] to those that the owner of this key has signed with [Profile.Sign]. The key is part of the
// validator's signature.
func Publisher(key ed25519.PublicKey) Policy {
	return func(p *policy) {
		if len(key) != ed25519.PublicKeySize {
			p.fail("Publisher", fmt.Errorf("the key has %d bytes, want %d", len(key), ed25519.PublicKeySize))
		}
		if p.publisher != nil {
			p.fail("Publisher", errors.New("there can be one"))
		}
		p.publisher = slices.Clone(key)
	}
}

// Machines accepts only machines with these ids, see [Claims]. Upper and lower case are equal. Attestation alone accepts
// every machine of the vendor, also one whose owner has extracted its keys with access to the hardware. The ids are part
// of the validator's signature.
func Machines(ids ...string) Policy {
	return func(p *policy) {
		if len(ids) == 0 || slices.Contains(ids, "") {
			p.fail("Machines", errors.New("an id is missing or empty"))
		}
		for _, one := range ids {
			p.machines = append(p.machines, strings.ToLower(one))
		}
	}
}

// AllowAnyACPI accepts profiles that do not say what they do about ACPI tables. The owner of the machine can then change
// the program while it runs, see [ACPI].
func AllowAnyACPI() Policy {
	return func(p *policy) { p.anyACPI = true }
}

// MaxAge rejects tickets that were issued more than d ago.
func MaxAge(d time.Duration) Policy {
	return func(p *policy) {
		p.positive("MaxAge", d)
		p.maxAge = d
	}
}

// MaxLifetime rejects tickets that are valid for longer than d from their issue.
func MaxLifetime(d time.Duration) Policy {
	return func(p *policy) {
		p.positive("MaxLifetime", d)
		p.maxLifetime = d
	}
}

func (p *policy) positive(option string, d time.Duration) {
	if d <= 0 {
		p.fail(option, fmt.Errorf("%v, want more than 0", d))
	}
}

// NotBefore rejects tickets that were issued before t.
func NotBefore(t time.Time) Policy {
	return func(p *policy) { p.notBefore = t }
}

// open checks the options together, and reads the profiles.
func (p *policy) open() error {
	switch {
	case p.err != nil:
		return p.err
	case len(p.accepted) == 0 && p.folder == "":
		return errors.New("attest: require: it would accept every program; give it Profiles or Accept")
	case p.publisher != nil && p.folder == "":
		return errors.New("attest: require: Publisher needs Profiles")
	}
	for _, one := range p.accepted {
		if err := p.judge(&one); err != nil {
			return fmt.Errorf("attest: Accept: %w", err)
		}
	}
	if p.folder == "" {
		return nil
	}
	p.files = &fileutil.Reloader[published]{Path: p.folder, AllowDir: true, Parse: p.parse}
	if _, err := p.files.Load(time.Now()); err != nil {
		return fmt.Errorf("attest: Profiles: %w", err)
	}
	return nil
}

// judge checks what a profile says about ACPI.
func (p *policy) judge(one *Profile) error {
	if one.ACPI == "" && !p.anyACPI {
		return fmt.Errorf(`profile %s does not say what it does about ACPI tables, with which the owner of the machine can change the program; `+
			`set "acpi", or use AllowAnyACPI`, one.Name)
	}
	return nil
}

// parse reads the files of [Profiles].
func (p *policy) parse(pages []fileutil.File) (out published, err error) {
	for _, page := range pages {
		one, err := ParseProfile([]byte(page.Text))
		if err != nil {
			return out, page.Wrap(err)
		}
		if p.publisher != nil && !one.SignedBy(p.publisher) {
			out.unsigned = append(out.unsigned, page.Name)
			continue
		}
		if err := p.judge(&one); err != nil {
			return out, page.Wrap(err)
		}
		out.profiles = append(out.profiles, one)
	}
	if len(out.profiles) > maxProfiles {
		return out, fmt.Errorf("there are more than %d profiles", maxProfiles)
	}
	if len(out.profiles) == 0 {
		return out, fmt.Errorf("there is no profile%s", out.ignored())
	}
	return out, nil
}

// ignored names the files without the publisher's signature.
func (s *published) ignored() string {
	const most = 3
	names := s.unsigned
	switch {
	case len(names) == 0:
		return ""
	case len(names) > most:
		return fmt.Sprintf("; %s without the signature of the publisher", humanize.Count(len(names), "file"))
	}
	return fmt.Sprintf("; without the signature of the publisher: %s", strings.Join(names, ", "))
}

// signature identifies the conditions, in whatever order they were given.
func (p *policy) signature(v Verifier) id.ID {
	var profiles []string
	for _, one := range p.accepted {
		profiles = append(profiles, string(one.signed()))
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
	return out.Derive(fmt.Append(nil, p.folder != "", p.anyACPI, int64(p.maxAge), int64(p.maxLifetime), since))
}
