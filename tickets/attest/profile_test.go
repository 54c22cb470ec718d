package attest_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/attest/fake"
)

func publisher(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

func public(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// signedProfile returns the content of a signed profile file for a guest.
func signedProfile(t *testing.T, g fake.Guest, key ed25519.PrivateKey) string {
	t.Helper()
	p, err := g.Profile().Sign(key)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.MarshalIndent(p, "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// profileDir returns a directory with the profile files 0.json, 1.json and so on.
func profileDir(t *testing.T, texts ...string) string {
	t.Helper()
	dir := t.TempDir()
	for i, text := range texts {
		writeProfile(t, dir, i, text)
	}
	return dir
}

func writeProfile(t *testing.T, dir string, i int, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".json")), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// The signature covers every field, and remains valid when the file is reformatted.
func TestSignedProfile(t *testing.T) {
	t.Parallel()
	key := publisher("ops")
	text := signedProfile(t, guest, key)
	compact := new(bytes.Buffer)
	if err := json.Compact(compact, []byte(text)); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{text, compact.String(), "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") + "\r\n"} {
		p, err := attest.ParseProfile([]byte(text))
		if err != nil || !p.SignedBy(public(key)) || p.SignedBy(public(publisher("dev"))) || p.SignedBy(nil) {
			t.Errorf("%v: the signature is not the publisher's in %q", err, text)
		}
	}
	p, err := attest.ParseProfile([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*attest.Profile){
		"name":      func(p *attest.Profile) { p.Name += "1" },
		"kind":      func(p *attest.Profile) { p.Kind = "tdx" },
		"registers": func(p *attest.Profile) { p.Registers = map[string]attest.Digest{"boot": p.Registers["boot"]} },
		"parts":     func(p *attest.Profile) { p.Parts = nil },
		"steps":     func(p *attest.Profile) { p.Steps = []attest.Step{{}} },
		"acpi":      func(p *attest.Profile) { p.ACPI = attest.ACPIMeasured },
	} {
		q := p
		change(&q)
		if q.SignedBy(public(key)) {
			t.Errorf("%s is not signed", name)
		}
	}
}

func TestParseProfile(t *testing.T) {
	t.Parallel()
	for text, reason := range map[string]string{
		"":                        "EOF",
		"{}":                      "name is",
		"{\"name\": \"caf\xe9\"}": "line 1: the text is not UTF-8",
		`{"name": "x", "kind": "tdx", "registers": {}}`:                                                                                     "registers is empty",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": ""}}`:                                                                           "0 bytes, want 1",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "0g"}}`:                                                                         "hexadecimal",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "acpi": "on"}`:                                                           "acpi is",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "level": "high"}`:                                                        `unknown field "level"`,
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}} {}`:                                                                      "trailing data",
		`{"name": "x", "kind": "snp", "registers": {"host_data": "00"}}`:                                                                    "every program would match",
		`{"name": "x", "kind": "snp", "registers": {"measurement": "` + strings.Repeat("00", 48) + `"}}`:                                    "",
		`{"name": "x", "registers": {"mrtd": "00"}}`:                                                                                        "kind is",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "parts": [{}]}`:                                                          "has no name",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "steps": [{"register": "a", "name": "b", "digest": "01", "place": -1}]}`: "negative place",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "steps": [{"name": "b", "digest": "01"}]}`:                               "no register",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "steps": [{"register": "a", "name": "b", "digest": "01", "place": 3}]}`:  "",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "acpi": "off"}`:                                                          "",
		`{"name": "x", "kind": "tdx", "registers": {"mrtd": "AB", "rtmr1": "cd01"}}`:                                                        "",
		`{"name": "` + strings.Repeat("x", 201) + `", "kind": "tdx", "registers":{}}`:                                                       "1 to 200 bytes",
	} {
		_, err := attest.ParseProfile([]byte(text))
		if reason == "" && err != nil || reason != "" && (err == nil || !strings.Contains(err.Error(), reason)) {
			t.Errorf("%s: %v, want %q", text, err, reason)
		}
	}
}

// withoutLog is a verifier that drops the event log from the claims.
type withoutLog struct{ attest.Verifier }

func (w withoutLog) Verify(e attest.Evidence, report [64]byte, now time.Time) (attest.Claims, error) {
	c, err := w.Verifier.Verify(e, report, now)
	c.Events = nil
	return c, err
}

// A profile can require individual events in a register whose other events vary.
func TestProfileSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := guest.Profile()
		all := p.Parts // the kernel, then the command line and the program, which share a register
		delete(p.Registers, "system")
		p.Parts = nil
		steps := func(place int) attest.Policy {
			q := p
			q.Steps = []attest.Step{{Event: all[2], Place: place}}
			return attest.Accept(q)
		}
		changed := guest
		changed.CommandLine = "acpi=off debug"
		ticket := issue(t, changed, time.Hour)
		checkValidate(t, newValidator(t, steps(1)), ticket, subject, time.Hour, "")
		checkValidate(t, newValidator(t, steps(0)), ticket, subject, 0, "program differs: got ")
		checkValidate(t, newValidator(t, steps(2)), ticket, subject, 0, "program is missing")
		checkValidate(t, newValidator(t, steps(1)), issue(t, other, time.Hour), subject, 0, "program differs: got ")
		v, err := attest.Require(withoutLog{fake.NewVerifier()}, steps(1))
		if err != nil {
			t.Fatal(err)
		}
		checkValidate(t, v, ticket, subject, 0, "no event log for system")
	})
}

// Adding and deleting profile files admits and rejects program versions while the validator is in use.
func TestProfilesAreReloaded(t *testing.T) {
	t.Parallel()
	key := publisher("ops")
	dir := profileDir(t, signedProfile(t, guest, key))
	synctest.Test(t, func(t *testing.T) {
		v := newValidator(t, attest.Profiles(dir), attest.Publisher(public(key)))
		revision := v.(tickets.Reviser).Revision
		one, two := issue(t, guest, time.Hour), issue(t, other, time.Hour)
		next := func(changes bool) {
			t.Helper()
			before := revision()
			for range 3 {
				time.Sleep(100 * time.Millisecond)
				revision()
			}
			if changed := revision() != before; changed != changes {
				t.Errorf("the revision changed: %v, want %v", changed, changes)
			}
		}
		checkValidate(t, v, one, subject, time.Hour, "")
		checkValidate(t, v, two, subject, 0, "program differs")

		writeProfile(t, dir, 1, signedProfile(t, other, publisher("dev")))
		next(true)
		checkValidate(t, v, two, subject, 0, "without the signature of the publisher: 1.json")
		writeProfile(t, dir, 1, signedProfile(t, other, key))
		next(true)
		checkValidate(t, v, two, subject, time.Hour-600*time.Millisecond, "")
		checkValidate(t, v, one, subject, time.Hour-600*time.Millisecond, "")

		writeProfile(t, dir, 1, "{")
		next(true)
		checkValidate(t, v, two, subject, time.Hour-900*time.Millisecond, "")
		third := other
		third.Program = "orders 3"
		checkValidate(t, v, issue(t, third, time.Hour), subject, 0, "new profiles could not be read")

		if err := os.Remove(filepath.Join(dir, "1.json")); err != nil {
			t.Fatal(err)
		}
		next(true)
		checkValidate(t, v, two, subject, 0, "program differs")
	})
}

func FuzzParseProfile(f *testing.F) {
	f.Add([]byte(`{"name": "x", "kind": "tdx", "registers": {"mrtd": "00"}, "parts": [{"register": "a", "name": "b", "digest": "01"}], "acpi": "off"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := attest.ParseProfile(text)
		if err != nil {
			return
		}
		again, err := json.Marshal(p)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := attest.ParseProfile(again); err != nil {
			t.Errorf("%s: %v", again, err)
		}
	})
}

// A TDX register that is zero was never extended, so it matches every kernel or initrd.
func TestUnmeasuredRegister(t *testing.T) {
	t.Parallel()
	for register, rejected := range map[string]bool{"rtmr1": true, "rtmr2": true, "rtmr3": false} {
		text := fmt.Sprintf(`{"name": "x", "kind": "tdx", "registers": {"mrtd": "01", %q: "%096d"}}`, register, 0)
		if _, err := attest.ParseProfile([]byte(text)); (err != nil) != rejected || rejected && !strings.Contains(err.Error(), register+" is all zeros") {
			t.Errorf("%s: %v", register, err)
		}
	}
}
