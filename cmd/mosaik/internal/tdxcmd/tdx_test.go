package tdxcmd

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

const (
	realTDX   = "../../../../tickets/tdx/testdata/dcap-qvl/"
	realLog   = "../../../../tickets/tdx/testdata/go-tdx-guest/"
	realImage = "../../../../tickets/tdx/image/testdata/"
)

// fakeIntelService starts a server that mimics Intel's collateral service with recorded, signed collateral. If change
// is not nil, it can modify each response; an empty body becomes a 404.
func fakeIntelService(t *testing.T, change func(path string, h http.Header, body string) string) *httptest.Server {
	t.Helper()
	var f map[string]string
	text, err := os.ReadFile(realTDX + "tdx_quote_collateral.json")
	if err == nil {
		err = json.Unmarshal(text, &f)
	}
	if err != nil {
		t.Fatal(err)
	}
	der := func(digits string) string {
		b, err := hex.DecodeString(digits)
		if err != nil {
			t.Error(err)
		}
		return string(b)
	}
	signed := func(name, part string) string {
		return `{"` + name + `":` + f[part] + `,"signature":"` + f[part+"_signature"] + `"}`
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, header, chain := "", "", ""
		uri, early := strings.CutSuffix(r.URL.RequestURI(), "update=early")
		if early {
			w.Header().Set("Early", "yes")
		}
		switch strings.TrimRight(uri, "?&") {
		case "/tdx/certification/v4/tcb?fmspc=B0C06F000000":
			body, header, chain = signed("tcbInfo", "tcb_info"), "TCB-Info-Issuer-Chain", f["tcb_info_issuer_chain"]
		case "/tdx/certification/v4/qe/identity":
			body, header, chain = signed("enclaveIdentity", "qe_identity"), "SGX-Enclave-Identity-Issuer-Chain", f["qe_identity_issuer_chain"]
		case "/sgx/certification/v4/pckcrl?encoding=der&ca=platform":
			body, header, chain = der(f["pck_crl"]), "SGX-PCK-CRL-Issuer-Chain", f["pck_crl_issuer_chain"]
		case "/sgx/certification/v4/rootcacrl": // hexadecimal, as Intel's caching service returns it
			body = f["root_ca_crl"]
		case "/root.der":
			body = der(f["root_ca_crl"])
		default:
			http.NotFound(w, r)
			return
		}
		if chain != "" {
			w.Header().Set(header, url.PathEscape(chain))
		}
		if change != nil {
			body = change(r.URL.Path, w.Header(), body)
			if body == "" {
				http.NotFound(w, r)
				return
			}
		}
		_, _ = w.Write([]byte(body))
	}))
	t.Cleanup(s.Close)
	return s
}

// TestTDXCollateral checks that the command fetches collateral, and replaces the file only if the collateral is valid.
func TestTDXCollateral(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "collateral.json")
	fetch := func(s *httptest.Server, more ...string) error {
		cmd := tdxCollateralCommand(func() time.Time { return time.Date(2025, 7, 1, 0, 0, 0, 0, time.UTC) })
		cmd.SetArgs(append([]string{path, "--from", s.URL + "/", "--model", "b0c06f000000"}, more...))
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		return cmd.ExecuteContext(t.Context())
	}
	if err := fetch(fakeIntelService(t, nil)); err != nil {
		t.Fatal(err)
	}
	out, err := run(t, "tdx", "inspect", realTDX+"tdx_quote", "--collateral", path)
	if err != nil || !strings.Contains(out, "rejected        this node's collateral expired at 2025-07-19") {
		t.Errorf("%s, %v", out, err)
	}
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	noRoot := func(path string, _ http.Header, body string) string {
		return map[bool]string{false: body}[strings.HasSuffix(path, "rootcacrl")]
	}
	s := fakeIntelService(t, noRoot)
	if err := fetch(s, "--root-crl", s.URL+"/root.der"); err != nil {
		t.Error(err)
	}
	onlyEarly := fakeIntelService(t, func(path string, h http.Header, body string) string {
		if strings.HasPrefix(path, "/tdx/") && h.Get("Early") == "" {
			return ""
		}
		return body
	})
	if early, standard := fetch(onlyEarly, "--update", "early"), fetch(onlyEarly); early != nil || standard == nil {
		t.Errorf("from a service with only the early list: %v with --update early, %v without", early, standard)
	}
	for want, change := range map[string]func(string, http.Header, string) string{
		"use --root-crl": noRoot,
		"the signature is wrong": func(_ string, _ http.Header, body string) string {
			return strings.Replace(body, "OutOfDate", "UpToDate", 1)
		},
		"not tcbInfo with a signature": func(string, http.Header, string) string { return "hello" },
		"no header TCB-Info":           func(_ string, h http.Header, body string) string { h.Del("TCB-Info-Issuer-Chain"); return body },
		"more than":                    func(string, http.Header, string) string { return strings.Repeat("x", maxEvidenceBytes+1) },
	} {
		if err := fetch(fakeIntelService(t, change)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	for want, args := range map[string][]string{
		"--from and --model are required": {"tdx", "collateral", path},
		"FILE is missing":                 {"tdx", "collateral"},
		"12 hexadecimal":                  {"tdx", "collateral", path, "--from", s.URL, "--model", "x"},
		"neither standard":                {"tdx", "collateral", path, "--from", s.URL, "--model", "b0c06f000000", "--update", "x"},
		"expired at 2025-07-19":           {"tdx", "collateral", path, "--from", onlyEarly.URL, "--model", "b0c06f000000", "--update", "early"},
		"neither platform":                {"tdx", "collateral", path, "--from", s.URL, "--model", "b0c06f000000", "--ca", "x"},
	} {
		if _, err := run(t, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}
	after, err := os.ReadFile(path)
	if err != nil || string(after) != string(before) {
		t.Errorf("the file was changed: %v", err)
	}
	if left, _ := filepath.Glob(filepath.Join(filepath.Dir(path), ".*")); len(left) > 0 {
		t.Errorf("temporary files remain: %q", left)
	}
}

// TestTDXMeasure checks that the command computes a profile, and rejects invalid flags and boot files.
func TestTDXMeasure(t *testing.T) {
	t.Parallel()
	files := []string{"--firmware", realImage + "firmware.fd", "--kernel", realImage + "kernel", "--initrd", realImage + "kernel"}
	if out, err := run(t, append([]string{"tdx", "measure", "x", "--append", "acpi=off", "--acpi", "off"}, files...)...); err != nil || !strings.Contains(out, `"acpi": "off"`) {
		t.Errorf("%s, %v", out, err)
	}
	for want, args := range map[string][]string{
		"--firmware is missing":  nil,
		"does not have acpi=off": append([]string{"--acpi", "off"}, files...),
		"see \"mosaik tdx learn": {"--acpi", "measured", "--firmware", "none"}, // checked before any file is read
		`unknown policy "on"`:    {"--acpi", "on", "--firmware", "none"},
		"no TDX metadata":        {"--firmware", realTDX + "tdx_quote", "--kernel", realTDX + "tdx_quote", "--initrd", realTDX + "tdx_quote"},
	} {
		if _, err := run(t, append([]string{"tdx", "measure", "x"}, args...)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestTDXLearnAndCheck checks that a profile learned from a quote matches that quote and no other program.
func TestTDXLearnAndCheck(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	key, profile := filepath.Join(dir, "ops.key"), filepath.Join(dir, "profile.json")
	if _, err := run(t, "ticket", "keygen", key); err != nil {
		t.Fatal(err)
	}
	text, _, err := runTDX(t, noTDX, "learn", "orders 1", realTDX+"tdx_quote", "--acpi", "off", "--key", key)
	if err != nil || !strings.Contains(text, `"signature"`) {
		t.Fatalf("%s, %v", text, err)
	}
	if err := os.WriteFile(profile, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	public, err := os.ReadFile(key + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	publisher, err := jwt.ParseKey(public)
	if err != nil {
		t.Fatal(err)
	}
	if p, err := attest.ParseProfile([]byte(text)); err != nil || !p.SignedBy(publisher.Crypto().(ed25519.PublicKey)) {
		t.Errorf("the profile is not signed by the publisher: %v", err)
	}
	quote := realTDX + "tdx_quote"
	if out, _, err := runTDX(t, noTDX, "check", profile, quote); err != nil || out != "the program is orders 1\n" {
		t.Errorf("%s, %v", out, err)
	}
	if _, err := run(t, "tdx", "check", profile, realTDX+"tdx_quote_td15ex"); err == nil || !strings.Contains(err.Error(), "the program is not orders 1: mrtd differs") {
		t.Errorf("another program: got %v", err)
	}
	if _, err := run(t, "tdx", "learn", "orders 1", quote, "--acpi", "on"); err == nil || !strings.Contains(err.Error(), "acpi is") {
		t.Errorf("unknown ACPI policy: got %v", err)
	}
	out, err := run(t, "tdx", "inspect", quote, "--json")
	var i inspection
	if err == nil {
		err = json.Unmarshal([]byte(out), &i)
	}
	if err != nil || len(i.Registers) != 8 || i.Model != "b0c06f000000" || i.Refused != "" {
		t.Errorf("%s, %v", out, err)
	}
	if out, err = run(t, "tdx", "inspect", realLog+"cos-113-tdx-quote.dat",
		"--log", realLog+"ccel_data_unpadded.dat"); err != nil || !strings.Contains(out, `"Exit Boot Services Invocation"`) {
		t.Errorf("%s, %v", out, err)
	}
	if _, err := run(t, "tdx", "inspect", profile); err == nil || !strings.Contains(err.Error(), profile+": ") {
		t.Errorf("file that is not a quote: got %v", err)
	}
}

// TestTDXLearnACPITables checks that a profile contains the measured ACPI tables, but not the rest of their register.
func TestTDXLearnACPITables(t *testing.T) {
	t.Parallel()
	quote, log := realLog+"cos-113-tdx-quote.dat", []string{"--log", realLog + "ccel_data_unpadded.dat"}
	learn := []string{"tdx", "learn", "orders 1", quote, "--acpi", "measured"}
	if _, err := run(t, learn...); err == nil || !strings.Contains(err.Error(), "there is no event log") {
		t.Errorf("without a log: %v", err)
	}
	text, err := run(t, append(learn, log...)...)
	if err != nil {
		t.Fatal(err)
	}
	p, err := attest.ParseProfile([]byte(text))
	if err != nil || len(p.Registers) != 3 || len(p.Steps) == 0 || p.Steps[0].Name != "ACPI tables" || p.Steps[0].Register != "rtmr0" {
		t.Fatalf("%+v, %v", p, err)
	}
	profile := filepath.Join(t.TempDir(), "profile.json")
	check := func(want string, more ...string) {
		t.Helper()
		text, err := json.Marshal(p)
		if err == nil {
			err = os.WriteFile(profile, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		_, err = run(t, append([]string{"tdx", "check", profile, quote}, more...)...)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	check("", log...)
	check("ACPI tables cannot be checked")
	p.Steps[0].Digest = p.Steps[0].Digest[1:]
	check("ACPI tables differs", log...)
}

// TestTDXBuildIsReproducible checks that builds of the same source in different directories are identical.
func TestTDXBuildIsReproducible(t *testing.T) {
	tier.Need(t, tier.Long, "it compiles a part of the standard library")
	t.Parallel()
	build := func() map[string]string {
		dir := t.TempDir()
		for name, text := range map[string]string{
			"go.mod":  "module example.com/orders\n\ngo 1.27\n",
			"main.go": "package main\n\nimport \"fmt\"\n\nfunc main() { fmt.Println(\"hello\") }\n",
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		out := filepath.Join(dir, "image")
		if output, err := run(t, "tdx", "build", filepath.Join(dir, "main.go"), "--name", "orders 1", "--out", out, "--arg", "x", "--file", "etc/motd="+filepath.Join(dir, "go.mod"),
			"--kernel", realImage+"kernel", "--firmware", realImage+"firmware.fd"); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		files := make(map[string]string)
		for _, name := range []string{"kernel", "initrd", "firmware.fd", "profile.json", "run.sh", "build.lock"} {
			text, err := os.ReadFile(filepath.Join(out, name))
			if err != nil {
				t.Fatal(err)
			}
			files[name] = string(text)
		}
		return files
	}
	one, two := build(), build()
	for name := range one {
		if one[name] != two[name] {
			t.Errorf("%s differs", name)
		}
	}
}

// TestTDXLearnRejectsUnmeasuredInitrd uses the quote of a real guest whose kernel did not measure its initrd. No
// profile can be learned from it, because every program would match.
func TestTDXLearnRejectsUnmeasuredInitrd(t *testing.T) {
	t.Parallel()
	tdxFails(t, noTDX, "is all zeros", "learn", "orders", realTDX+"tdx_quote_outdated", "--acpi", "confined")
}
