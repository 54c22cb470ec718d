package attest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// Profile holds the expected measurements of a program. A profile file contains its JSON encoding.
type Profile struct {
	// Name identifies the program and its version in error messages, such as "orders 1.4.2".
	Name string `json:"name"`
	// Kind is the kind of evidence: "tdx" or "snp".
	Kind string `json:"kind"`

	// Registers holds the expected measurements by register name. All of them must match. Unlisted registers may have
	// any value.
	Registers map[string]Digest `json:"registers"`

	// Steps are required events in registers whose other events may vary, such as the ACPI tables of guests with
	// different processors. Such a register is not listed in Registers. Steps are checked against the event log, so
	// evidence without a log is rejected.
	Steps []Step `json:"steps,omitempty"`

	// Parts are the events that produce the registers, in order. They do not affect validation; they only let error
	// messages name the component that differs.
	Parts []Event `json:"parts,omitempty"`

	// ACPI states how the guest is protected from code in its ACPI tables.
	ACPI ACPI `json:"acpi,omitempty"`

	// Signature is the publisher's signature; see [Profile.Sign].
	Signature []byte `json:"signature,omitempty"`
}

// Step is an event at a fixed position in the log of its register.
type Step struct {
	Event
	Place int `json:"place"` // zero-based index among the register's events
}

// ACPI is a policy that prevents ACPI tables from modifying the program in a guest. The owner of the host supplies
// these tables. They can contain code, which an ordinary kernel runs with access to all memory.
type ACPI string

const (
	// ACPIOff means that the measured kernel command line contains acpi=off, so the kernel ignores the tables. An Intel
	// TDX guest then receives no timer interrupts.
	ACPIOff ACPI = "off"
	// ACPIConfined means that the measured kernel does not run the code in the tables, or denies it access to its
	// memory.
	ACPIConfined ACPI = "confined"
	// ACPIMeasured means that the tables are measured, and that the profile contains them as steps or contains their
	// register. SEV-SNP does not measure the tables, so this value is invalid for the kind "snp".
	ACPIMeasured ACPI = "measured"
)

const (
	maxProfiles   = 1000
	maxRegisters  = 64
	maxParts      = 256
	maxName       = 200 // bytes
	snpDigestSize = 48  // bytes
)

// ParseProfile decodes and validates a profile in JSON. It rejects unknown fields, because they could be restrictions
// added by a later version. It does not check the signature; see [Profile.SignedBy].
func ParseProfile(text []byte) (Profile, error) {
	text, err := input.Decode(text)
	if err != nil {
		return Profile{}, fmt.Errorf("attest: read a profile: %w", err)
	}
	var p Profile
	dec := json.NewDecoder(strings.NewReader(input.Text(string(text))))
	dec.DisallowUnknownFields()
	err = dec.Decode(&p)
	if err == nil {
		if _, more := dec.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("trailing data after the JSON object")
		}
	}
	if err == nil {
		err = p.validate()
	}
	if err != nil {
		return Profile{}, fmt.Errorf("attest: read a profile: %w", err)
	}
	return p, nil
}

// validate rejects malformed profiles, and profiles that would match every program.
func (p *Profile) validate() error {
	invalid := func(s string) bool { return s == "" || len(s) > maxName || input.Text(s) != s }
	switch {
	case invalid(p.Name):
		return fmt.Errorf("name is %q, want a string of 1 to %d bytes", p.Name, maxName)
	case invalid(p.Kind):
		return fmt.Errorf(`kind is %q, want the kind of evidence, such as "tdx"`, p.Kind)
	case len(p.Registers) == 0:
		return fmt.Errorf("%s: registers is empty: every program would match", p.Name)
	case len(p.Registers) > maxRegisters, len(p.Steps) > maxParts, len(p.Parts) > maxParts:
		return fmt.Errorf("%s: more than %d registers, or more than %d steps or parts", p.Name, maxRegisters, maxParts)
	case p.ACPI != "" && p.ACPI != ACPIOff && p.ACPI != ACPIConfined && p.ACPI != ACPIMeasured:
		return fmt.Errorf("%s: acpi is %q, want %q, %q or %q", p.Name, p.ACPI, ACPIOff, ACPIConfined, ACPIMeasured)
	case p.ACPI == ACPIMeasured && p.Kind == "snp":
		return fmt.Errorf("%s: acpi is %q, but SEV-SNP does not measure ACPI tables; want %q or %q", p.Name, p.ACPI, ACPIOff, ACPIConfined)
	case p.Kind == "snp" && len(p.Registers["measurement"]) != snpDigestSize && len(p.Registers["id_key_digest"]) != snpDigestSize &&
		len(p.Registers["author_key_digest"]) != snpDigestSize:
		return fmt.Errorf(`%s: registers has no "measurement" of %d bytes, nor the digest of a key that has signed it: every program would match`, p.Name, snpDigestSize)
	}
	for _, name := range []string{"rtmr1", "rtmr2"} {
		if d := p.Registers[name]; p.Kind == "tdx" && len(d) > 0 && len(bytes.Trim(d, "\x00")) == 0 {
			return fmt.Errorf("%s: %s is all zeros, so it was not measured and every program would match; "+
				"boot the guest directly, with Linux 6.9 or later", p.Name, name)
		}
	}
	for name, want := range p.Registers {
		if invalid(name) || len(want) == 0 || len(want) > maxDigestSize {
			return fmt.Errorf("%s: register %q has no name or no digest", p.Name, name)
		}
	}
	for _, step := range p.Steps {
		if invalid(step.Register) || invalid(step.Name) || len(step.Digest) == 0 || len(step.Digest) > maxDigestSize || step.Place < 0 {
			return fmt.Errorf("%s: step %q has no register, no name or no digest, or a negative place", p.Name, step.Name)
		}
	}
	for _, part := range p.Parts {
		if invalid(part.Name) || len(part.Digest) == 0 || len(part.Digest) > maxDigestSize {
			return fmt.Errorf("%s: part %q has no name or no digest", p.Name, part.Name)
		}
	}
	return nil
}

// Sign returns a copy of the profile signed with the publisher's key, replacing any previous signature. See
// [Publisher].
func (p Profile) Sign(key ed25519.PrivateKey) (Profile, error) {
	if err := p.validate(); err != nil {
		return Profile{}, fmt.Errorf("attest: sign a profile: %w", err)
	}
	if len(key) != ed25519.PrivateKeySize {
		return Profile{}, fmt.Errorf("attest: sign a profile: the key has %d bytes, want %d", len(key), ed25519.PrivateKeySize)
	}
	p.Signature = ed25519.Sign(key, p.signedBytes())
	return p, nil
}

// SignedBy reports whether the profile has a valid signature by the publisher.
func (p Profile) SignedBy(publisher ed25519.PublicKey) bool {
	return len(publisher) == ed25519.PublicKeySize && ed25519.Verify(publisher, p.signedBytes(), p.Signature)
}

// signedBytes returns the message that a publisher signs, which covers all fields except the signature. New fields must
// be omitted when empty, so that existing signatures remain valid.
func (p Profile) signedBytes() []byte {
	p.Signature = nil
	text, err := json.Marshal(p)
	if err != nil {
		// It contains only strings, integers and bytes.
		panic(fmt.Sprintf("attest: cannot encode a profile: %v", err))
	}
	return append([]byte("mosaik profile 1\n"), text...)
}

// Learn attests the local guest and returns the profile of the running program. The profile contains the named
// registers, or all registers if none is named. Use it for groups whose members all run the same program. Learn does
// not set [Profile.ACPI].
func Learn(ctx context.Context, a Attester, v Verifier, name string, registers ...string) (Profile, error) {
	fail := func(err error) (Profile, error) { return Profile{}, fmt.Errorf("attest: learn a profile: %w", err) }
	switch {
	case a == nil:
		return fail(errors.New("the attester is nil"))
	case v == nil:
		return fail(errors.New("the verifier is nil"))
	}
	report := (&Proof{}).Report()
	e, err := a.Attest(ctx, report)
	if err != nil {
		return fail(err)
	}
	c, err := v.Verify(e, report, time.Now())
	if err != nil {
		return fail(err)
	}
	if len(registers) == 0 {
		registers = slices.Sorted(maps.Keys(c.Registers))
	}
	p := Profile{Name: name, Kind: e.Kind, Registers: make(map[string]Digest)}
	for _, r := range registers {
		if len(c.Registers[r]) == 0 {
			return fail(fmt.Errorf("unknown register %q; want one of %s", r, strings.Join(slices.Sorted(maps.Keys(c.Registers)), ", ")))
		}
		p.Registers[r] = c.Registers[r]
	}
	for _, event := range c.Events {
		if p.Registers[event.Register] != nil {
			p.Parts = append(p.Parts, event)
		}
	}
	if err := p.validate(); err != nil {
		return fail(err)
	}
	return p, nil
}

// Compare returns nil if claims from evidence of the given kind match the profile. Otherwise the error names the
// component that differs, or the register if the components are unknown.
func (p Profile) Compare(kind string, c Claims) error {
	if _, err := p.compare(kind, &c); err != nil {
		return fmt.Errorf("the program is not %s: %w", p.Name, err)
	}
	return nil
}

// compare returns the number of matching registers and the first mismatch, if any. The number is -1 if the kinds
// differ.
func (p *Profile) compare(kind string, c *Claims) (equal int, err error) {
	if p.Kind != kind {
		return -1, fmt.Errorf("the evidence is of kind %q, want %q", kind, p.Kind)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Registers)) {
		if bytes.Equal(c.Registers[name], p.Registers[name]) {
			equal++
		} else if err == nil {
			err = p.describeMismatch(name, c)
		}
	}
	for i := range p.Steps {
		if err == nil {
			err = p.Steps[i].compare(c)
		}
	}
	return equal, err
}

// compare returns nil if the event log contains the step at its position.
func (s *Step) compare(c *Claims) error {
	events := eventsOf(c.Events, s.Register)
	switch {
	case len(events) == 0:
		return fmt.Errorf("%s cannot be checked: the ticket has no event log for %s", s.Name, s.Register)
	case len(events) <= s.Place:
		return fmt.Errorf("%s is missing, want %s", s.Name, s.Digest.short())
	case !bytes.Equal(events[s.Place].Digest, s.Digest):
		return fmt.Errorf("%s differs: got %s, want %s", s.Name, events[s.Place].Digest.short(), s.Digest.short())
	}
	return nil
}

// eventsOf returns the events of one register.
func eventsOf(all []Event, register string) (out []Event) {
	for _, e := range all {
		if e.Register == register {
			out = append(out, e)
		}
	}
	return out
}

// describeMismatch returns the error for a register that differs. It names the component if both the profile and the
// claims have events for the register.
func (p *Profile) describeMismatch(register string, c *Claims) error {
	want, got := eventsOf(p.Parts, register), eventsOf(c.Events, register)
	if len(got) > 0 {
		for i, part := range want {
			if i == len(got) {
				return fmt.Errorf("%s is missing, want %s", part.Name, part.Digest.short())
			}
			if !bytes.Equal(part.Digest, got[i].Digest) {
				return fmt.Errorf("%s differs: got %s, want %s", part.Name, got[i].Digest.short(), part.Digest.short())
			}
		}
		if len(want) > 0 && len(got) > len(want) {
			return fmt.Errorf("unexpected additional measurement: %s, %s", got[len(want)].Name, got[len(want)].Digest.short())
		}
	}
	parts := ""
	if len(want) > 0 {
		var names []string
		for _, part := range want {
			names = append(names, part.Name)
		}
		parts = " (" + strings.Join(names, ", ") + ")"
	}
	return fmt.Errorf("%s%s differs: got %s, want %s", register, parts, c.Registers[register].short(), p.Registers[register].short())
}
