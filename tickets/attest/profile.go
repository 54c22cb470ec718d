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

	"github.com/mosaik-go/mosaik/internal/input"
)

// Profile says which measurements a program has. Its JSON form is the content of a profile file.
type Profile struct {
	Name string `json:"name"` // of the program and its version, such as "orders 1.4.2"; errors show it
	Kind string `json:"kind"` // of the evidence: "tdx" or "snp"

	// Registers has the expected measurements by name of the register. All must be equal. Registers that are not in it can
	// have any value.
	Registers map[string]Digest `json:"registers"`

	// Steps are what machines must have measured at given places of registers whose other steps can differ, such as the
	// ACPI tables of machines with different processors. Such a register is not in Registers. To check the steps, the
	// verifier needs the machine's event log: a ticket whose evidence has none is rejected.
	Steps []Step `json:"steps,omitempty"`

	// Parts are the steps that lead to the registers, in their order. They decide nothing: if a register differs, errors
	// name the part that differs.
	Parts []Event `json:"parts,omitempty"`

	// ACPI says what keeps the owner of the machine from changing the program through ACPI tables.
	ACPI ACPI `json:"acpi,omitempty"`

	// Signature is the publisher's, see [Profile.Sign].
	Signature []byte `json:"signature,omitempty"`
}

// Step is an event at a place of its register.
type Step struct {
	Event
	Place int `json:"place"` // number of events before it in the register
}

// ACPI says why the ACPI tables of a virtual machine cannot change its program. The owner of the machine supplies these
// tables, they can contain code, and an ordinary kernel runs that code with access to all memory.
type ACPI string

const (
	// ACPIOff: the measured command line of the kernel has acpi=off, so the kernel ignores the tables. A guest with Intel TDX
	// gets no timer interrupts then.
	ACPIOff ACPI = "off"
	// ACPIConfined: the measured kernel does not run the code in the tables, or keeps that code from accessing its memory.
	ACPIConfined ACPI = "confined"
	// ACPIMeasured: the tables are measured, and the profile has them as steps, or the register that they are in.
	// SEV-SNP does not measure them, so profiles of kind "snp" cannot have this value.
	ACPIMeasured ACPI = "measured"
)

const (
	maxProfiles  = 1000
	maxRegisters = 64
	maxParts     = 256
	maxName      = 200 // bytes
	snpDigest    = 48  // bytes
)

// ParseProfile reads the JSON form of a profile. It fails if there is a field that this version does not know, because the
// field could restrict what the profile accepts. It does not check the signature, see [Profile.SignedBy].
func ParseProfile(text []byte) (Profile, error) {
	var p Profile
	dec := json.NewDecoder(strings.NewReader(input.Text(string(text))))
	dec.DisallowUnknownFields()
	err := dec.Decode(&p)
	if err == nil {
		if _, more := dec.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("there is more text behind it")
		}
	}
	if err == nil {
		err = p.check()
	}
	if err != nil {
		return Profile{}, fmt.Errorf("attest: read a profile: %w", err)
	}
	return p, nil
}

func (p *Profile) check() error {
	unfit := func(s string) bool { return s == "" || len(s) > maxName || input.Text(s) != s }
	switch {
	case unfit(p.Name):
		return fmt.Errorf("name is %q, want a text of 1 to %d bytes", p.Name, maxName)
	case unfit(p.Kind):
		return fmt.Errorf(`kind is %q, want the kind of evidence, such as "tdx"`, p.Kind)
	case len(p.Registers) == 0:
		return fmt.Errorf("%s: registers is empty: every program would fit", p.Name)
	case len(p.Registers) > maxRegisters, len(p.Steps) > maxParts, len(p.Parts) > maxParts:
		return fmt.Errorf("%s: it has more than %d registers, or more than %d steps or parts", p.Name, maxRegisters, maxParts)
	case p.ACPI != "" && p.ACPI != ACPIOff && p.ACPI != ACPIConfined && p.ACPI != ACPIMeasured:
		return fmt.Errorf("%s: acpi is %q, want %q, %q or %q", p.Name, p.ACPI, ACPIOff, ACPIConfined, ACPIMeasured)
	case p.ACPI == ACPIMeasured && p.Kind == "snp":
		return fmt.Errorf("%s: acpi is %q, but SEV-SNP does not measure ACPI tables; want %q or %q", p.Name, p.ACPI, ACPIOff, ACPIConfined)
	case p.Kind == "snp" && len(p.Registers["measurement"]) != snpDigest && len(p.Registers["id_key_digest"]) != snpDigest &&
		len(p.Registers["author_key_digest"]) != snpDigest:
		return fmt.Errorf(`%s: registers has no "measurement" of %d bytes, nor the digest of a key that has signed it: every program would fit`, p.Name, snpDigest)
	}
	for _, name := range []string{"rtmr1", "rtmr2"} {
		if d := p.Registers[name]; p.Kind == "tdx" && len(d) > 0 && len(bytes.Trim(d, "\x00")) == 0 {
			return fmt.Errorf("%s: %s is all zeros, so it was not measured and every program would match; "+
				"boot the guest directly, with Linux 6.9 or later", p.Name, name)
		}
	}
	for name, want := range p.Registers {
		if unfit(name) || len(want) == 0 || len(want) > maxDigest {
			return fmt.Errorf("%s: register %q has no name, or no digest", p.Name, name)
		}
	}
	for _, step := range p.Steps {
		if unfit(step.Register) || unfit(step.Name) || len(step.Digest) == 0 || len(step.Digest) > maxDigest || step.Place < 0 {
			return fmt.Errorf("%s: step %q has no register, no name or no digest, or a negative place", p.Name, step.Name)
		}
	}
	for _, part := range p.Parts {
		if unfit(part.Name) || len(part.Digest) == 0 || len(part.Digest) > maxDigest {
			return fmt.Errorf("%s: part %q has no name, or no digest", p.Name, part.Name)
		}
	}
	return nil
}

// Sign returns the profile with the signature of a publisher, in place of another one. See [Publisher].
func (p Profile) Sign(key ed25519.PrivateKey) (Profile, error) {
	if err := p.check(); err != nil {
		return Profile{}, fmt.Errorf("attest: sign a profile: %w", err)
	}
	if len(key) != ed25519.PrivateKeySize {
		return Profile{}, fmt.Errorf("attest: sign a profile: the key has %d bytes, want %d", len(key), ed25519.PrivateKeySize)
	}
	p.Signature = ed25519.Sign(key, p.signed())
	return p, nil
}

// SignedBy reports whether the signature of the profile is by this key.
func (p Profile) SignedBy(publisher ed25519.PublicKey) bool {
	return len(publisher) == ed25519.PublicKeySize && ed25519.Verify(publisher, p.signed(), p.Signature)
}

// signed returns what a publisher signs: all fields but the signature. Fields that later versions add must be left out
// while they are empty.
func (p Profile) signed() []byte {
	p.Signature = nil
	text, err := json.Marshal(p)
	if err != nil {
		panic(fmt.Sprintf("attest: a profile has no JSON form: %v", err)) // it has texts and bytes only
	}
	return append([]byte("mosaik profile 1\n"), text...)
}

// Learn returns a profile of the program that this process is part of, from an attestation of its own machine. The profile
// has the registers that are named, or all of them if none is. Use it for groups whose members all run the same program.
// Learn does not fill in what the profile says about ACPI.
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
			return fail(fmt.Errorf("there is no register %q; there are %s", r, strings.Join(slices.Sorted(maps.Keys(c.Registers)), ", ")))
		}
		p.Registers[r] = c.Registers[r]
	}
	for _, event := range c.Events {
		if p.Registers[event.Register] != nil {
			p.Parts = append(p.Parts, event)
		}
	}
	if err := p.check(); err != nil {
		return fail(err)
	}
	return p, nil
}

// Compare returns nil if the claims of evidence of this kind fit the profile. Otherwise the error names the part of the
// program that differs, or the register if the parts are not known.
func (p Profile) Compare(kind string, c Claims) error {
	if _, err := p.compare(kind, &c); err != nil {
		return fmt.Errorf("the program is not %s: %w", p.Name, err)
	}
	return nil
}

// compare returns nil if the measurements fit the profile. Otherwise it returns the first difference, and how many
// registers are equal.
func (p *Profile) compare(kind string, c *Claims) (equal int, err error) {
	if p.Kind != kind {
		return -1, fmt.Errorf("the evidence is of kind %q, want %q", kind, p.Kind)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Registers)) {
		if bytes.Equal(c.Registers[name], p.Registers[name]) {
			equal++
		} else if err == nil {
			err = p.explain(name, c)
		}
	}
	for i := range p.Steps {
		if err == nil {
			err = p.Steps[i].compare(c)
		}
	}
	return equal, err
}

// compare returns nil if the machine has measured the step at its place.
func (s *Step) compare(c *Claims) error {
	events := eventsOf(c.Events, s.Register)
	switch {
	case len(events) == 0:
		return fmt.Errorf("%s cannot be checked: the ticket has no event log that leads to %s", s.Name, s.Register)
	case len(events) <= s.Place:
		return fmt.Errorf("%s is missing, want %s", s.Name, s.Digest.short())
	case !bytes.Equal(events[s.Place].Digest, s.Digest):
		return fmt.Errorf("%s differs: it is %s, want %s", s.Name, events[s.Place].Digest.short(), s.Digest.short())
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

// explain returns what differs in a register: a part if both sides have the parts, or else the register.
func (p *Profile) explain(register string, c *Claims) error {
	want, is := eventsOf(p.Parts, register), eventsOf(c.Events, register)
	if len(is) > 0 {
		for i, part := range want {
			if i == len(is) {
				return fmt.Errorf("%s is missing, want %s", part.Name, part.Digest.short())
			}
			if !bytes.Equal(part.Digest, is[i].Digest) {
				return fmt.Errorf("%s differs: it is %s, want %s", part.Name, is[i].Digest.short(), part.Digest.short())
			}
		}
		if len(want) > 0 && len(is) > len(want) {
			return fmt.Errorf("there is more than expected: %s, %s", is[len(want)].Name, is[len(want)].Digest.short())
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
	return fmt.Errorf("%s%s differs: it is %s, want %s", register, parts, c.Registers[register].short(), p.Registers[register].short())
}
