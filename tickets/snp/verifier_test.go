package snp

import (
	"bytes"
	"crypto/elliptic"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

var testReportData = [64]byte{1, 2, 3}

// TestVerify changes one property of the host or the collateral at a time, and checks the reason for each rejection.
func TestVerify(t *testing.T) {
	t.Parallel()
	raise := func(change func(*TCB)) func(*vendor) {
		return func(v *vendor) {
			least := v.minimum[v.product]
			change(&least)
			v.minimum[v.product] = least
		}
	}
	keep := func(v *vendor) { v.collateral = append(v.collateral, v.vcek()) }
	newASK := func(v *vendor) { v.ask = certify("SEV-"+v.product, newKey(elliptic.P256()), v.from, &v.ark) }
	for name, c := range map[string]struct {
		change func(*vendor)
		want   string
	}{
		"unchanged":         {func(*vendor) {}, ""},
		"version 1":         {func(v *vendor) { v.body[0] = 1 }, "has version 1"},
		"version 2":         {func(v *vendor) { v.body[0] = 2 }, ""},
		"version 4":         {func(v *vendor) { v.body[0] = 4 }, ""},
		"version 5":         {func(v *vendor) { v.body[0] = 5 }, ""},
		"version 6":         {func(v *vendor) { v.body[0] = 6 }, "has version 6"},
		"debug":             {func(v *vendor) { v.body[10] |= 8 }, "can be debugged"},
		"migration":         {func(v *vendor) { v.body[10] |= 4 }, "migrated to another host"},
		"VMPL 1":            {func(v *vendor) { v.body[0x30] = 1 }, "at VMPL 1"},
		"VMPL, high byte":   {func(v *vendor) { v.body[0x33] = 0xff }, "at VMPL 4278190080"},
		"algorithm":         {func(v *vendor) { v.body[0x34] = 2 }, "algorithm 2"},
		"author key":        {func(v *vendor) { v.body[0x48] = 1 }, ""},
		"VLEK":              {func(v *vendor) { v.body[0x48] = 1 << 2 }, "signed with a VLEK"},
		"no key":            {func(v *vendor) { v.body[0x48] = 7 << 2 }, "MaskChipKey"},
		"no processor id":   {func(v *vendor) { clear(v.body[0x1a0:0x1e0]) }, "MaskChipId"},
		"other processor":   {func(v *vendor) { v.chip[len(v.chip)-1]++ }, "for another processor or TCB"},
		"VCEK of older TCB": {func(v *vendor) { v.versions[3]-- }, "for another processor or TCB"},
		"VCEK without id":   {func(v *vendor) { v.chip = nil }, "no chip id"},
		"VCEK, long id":     {func(v *vendor) { v.chip = append(v.chip, 0) }, "no chip id"},
		"VCEK without TCB":  {func(v *vendor) { delete(v.versions, 8) }, "has no TCB"},
		"VCEK, version 456": {func(v *vendor) { v.versions[8] += 256 }, "has no TCB"},
		"VCEK of P-256":     {func(v *vendor) { v.key = newKey(elliptic.P256()) }, "not on P-384"},
		"huge VCEK":         {func(v *vendor) { v.chip = make([]byte, maxVCEKSize) }, "want at most 4096"},
		"expired VCEK":      {func(v *vendor) { v.from = v.now.Add(-365 * day) }, "SEV-VCEK is valid from"},
		"future VCEK":       {func(v *vendor) { v.from = v.now.Add(time.Second) }, "check the local clock"},

		"no VCEK":                  {func(v *vendor) { v.withholdsVCEK = true }, "provides no VCEK: save https://"},
		"VCEK in the collateral":   {func(v *vendor) { keep(v); v.withholdsVCEK = true }, ""},
		"host VCEK for older TCB":  {func(v *vendor) { keep(v); v.versions[3]-- }, ""},
		"host VCEK expired":        {func(v *vendor) { keep(v); v.from = v.now.Add(-400 * day) }, ""},
		"other key":                {func(v *vendor) { keep(v); v.withholdsVCEK, v.key = true, newKey(elliptic.P384()) }, "signature of the report is wrong"},
		"forged in the collateral": {func(v *vendor) { v.ask = newVendor(v.product).ask; keep(v); v.withholdsVCEK = true }, "not signed by a known ASK"},

		"unknown ASK":           {newASK, "not signed by a known ASK"},
		"ASK in the collateral": {func(v *vendor) { newASK(v); v.collateral = [][]byte{v.ask.Raw, v.ark.Raw} }, ""},
		"revoked ASK":           {func(v *vendor) { v.revoked = []signer{v.ask} }, "is revoked"},
		"other ASK revoked":     {func(v *vendor) { v.revoked = []signer{newVendor(v.product).ask} }, ""},
		"ASK certified again": {func(v *vendor) {
			v.revoked, v.collateral = []signer{v.ask}, [][]byte{certify("SEV-"+v.product, v.ask.key, v.now, &v.ark).Raw}
		}, ""},
		"expired ASK": {func(v *vendor) {
			v.ask = certify("SEV-old", newKey(elliptic.P256()), v.now.Add(-400*day), &v.ark)
			v.collateral = [][]byte{v.ask.Raw}
		}, "SEV-old is valid from"},
		"expired list": {func(v *vendor) { v.crlFrom = v.now.Add(-30 * day) }, "this node's collateral expired"},
		"future list":  {func(v *vendor) { v.crlFrom = v.now.Add(time.Second) }, "the local clock is wrong"},
		"the later of two lists": {func(v *vendor) {
			v.revoked, v.crlFrom = []signer{v.ask}, v.now
			v.collateral, v.revoked, v.crlFrom = [][]byte{v.crl()}, nil, v.from
		}, "is revoked"},

		"newer firmware":               {raise(func(m *TCB) { m.SNP-- }), ""},
		"old bootloader":               {raise(func(m *TCB) { m.Bootloader++; m.Microcode-- }), "want at least"},
		"old TEE":                      {raise(func(m *TCB) { m.TEE++ }), "update it"},
		"old SNP":                      {raise(func(m *TCB) { m.SNP++ }), "update it"},
		"old microcode":                {raise(func(m *TCB) { m.Microcode++; m.Bootloader-- }), "update it"},
		"old when running":             {func(v *vendor) { v.body[0x03f]-- }, "the host runs firmware"},
		"provisional":                  {func(v *vendor) { v.body[0x1e7]-- }, "can be rolled back"},
		"provisional, both new enough": {func(v *vendor) { v.body[0x03f]++ }, ""},
		"old at the start":             {func(v *vendor) { v.body[0x1f7]-- }, "restart the guest"},
	} {
		for _, product := range []string{"Milan", "Turin"} {
			v := newVendor(product)
			roots := v.roots()
			c.change(v)
			opts, _ := v.options(t)
			_, err := verify(newVerifier(t, append(opts, roots)...), v.quote(testReportData), v.now)
			checkError(t, product+", "+name, err, c.want)
		}
	}
}

// Each product has its own minimum and its own revocation list.
func TestMinimumAndCRLPerProduct(t *testing.T) {
	t.Parallel()
	milan, turin := newVendor("Milan"), newVendor("Turin")
	milan.revoked, milan.collateral = []signer{turin.ask}, [][]byte{turin.crl()}
	opts, _ := milan.options(t)
	opts = append(opts, Roots(milan.ark.Certificate, milan.ask.Certificate, turin.ask.Certificate, turin.ark.Certificate))
	for want, more := range map[string][]Option{
		"no MinTCB for Turin: set it to accept the host, which has {FMC: 2, Bootloader: 3": nil,
		"want at least {FMC: 3,": {MinTCB("Turin", TCB{FMC: 3})},
		"":                       {MinTCB("Turin", TCB{FMC: 2})},
	} {
		_, err := verify(newVerifier(t, slices.Concat(opts, more)...), turin.quote(testReportData), turin.now)
		checkError(t, "Turin", err, want)
	}
}

func TestClaimsAndBinding(t *testing.T) {
	t.Parallel()
	v := newVendor("Genoa")
	fields := map[string][2]int{"policy": {8, 16}, "family_id": {16, 32}, "image_id": {32, 48}, "measurement": {144, 192},
		"host_data": {192, 224}, "id_key_digest": {224, 272}, "author_key_digest": {272, 320}}
	for _, span := range fields {
		v.body[span[0]], v.body[span[1]-1] = byte(span[0]/8), byte(span[1]/8)
	}
	check, quote := newVerifier(t, ChainOnly(), v.roots()), v.quote(testReportData)
	c, err := verify(check, quote, v.now)
	if err != nil || len(c.Registers) != len(fields) {
		t.Fatalf("%v, %v", c.Registers, err)
	}
	for name, span := range fields {
		if want := v.body[span[0]:span[1]]; !bytes.Equal(c.Registers[name], want) {
			t.Errorf("%s is %s, want %x", name, c.Registers[name], want)
		}
	}
	for i := range testReportData {
		other := testReportData
		other[i]++
		_, err := check.Verify(attest.Evidence{Kind: Kind, Quote: quote}, other, v.now)
		checkError(t, "other data", err, "bound to another ticket")
	}
	for want, e := range map[string]attest.Evidence{
		`of kind "tdx"`:         {Kind: "tdx", Quote: quote},
		"has 1183 bytes":        {Kind: Kind, Quote: quote[:reportSize-1]},
		"the VCEK is malformed": {Kind: Kind, Quote: append(bytes.Clone(quote), 0)},
	} {
		_, err := check.Verify(e, testReportData, v.now)
		checkError(t, "evidence", err, want)
	}
	_, err = verify(newVerifier(t, ChainOnly()), quote, v.now)
	checkError(t, "with AMD's roots", err, "not signed by a known ASK")
}

func TestInvalidOptions(t *testing.T) {
	t.Parallel()
	v, least := newVendor("Milan"), TCB{SNP: 1}
	files, milan := Collateral("testdata/steward"), MinTCB("Milan", least)
	for _, c := range []struct {
		opts []Option
		want string
	}{
		{nil, "set Collateral and MinTCB"},
		{[]Option{files}, "set Collateral and MinTCB"},
		{[]Option{milan}, "set Collateral and MinTCB"},
		{[]Option{ChainOnly(), files}, "contradicts"},
		{[]Option{ChainOnly(), milan}, "contradicts"},
		{[]Option{files, files, milan}, "one path"},
		{[]Option{files, milan, milan}, "twice for Milan"},
		{[]Option{files, MinTCB("Milan", TCB{})}, "accepts any firmware"},
		{[]Option{files, MinTCB("Milan", TCB{FMC: 1})}, "only Turin"},
		{[]Option{files, MinTCB("milan", least)}, "want one of Milan, Genoa, Turin"},
		{[]Option{files, MinTCB("Turin", least)}, "save https://kdsintf.amd.com/vcek/v1/Turin/crl as Turin.crl"},
		{[]Option{Collateral("testdata/none"), milan}, "testdata/none"},
		{[]Option{Collateral("testdata/steward/milan.crl"), milan}, ""},
		{[]Option{ChainOnly(), Roots()}, "is missing"},
		{[]Option{ChainOnly(), Roots(v.ask.Certificate)}, "not signed by a root"},
	} {
		_, err := NewVerifier(c.opts...)
		checkError(t, "options", err, c.want)
	}
	strict, trial := newVerifier(t, files, milan).Signature(), newVerifier(t, ChainOnly()).Signature()
	if strict == trial || trial == newVerifier(t, ChainOnly(), v.roots()).Signature() {
		t.Error("ChainOnly or Roots is not part of the signature")
	}
	if strict != newVerifier(t, files, MinTCB("Milan", TCB{SNP: 2})).Signature() {
		t.Error("a higher minimum changes the signature")
	}
}

// Collateral files are parsed in all variants that editors produce. Otherwise the error names the file and the cause.
func TestCollateralFileFormats(t *testing.T) {
	t.Parallel()
	v, other := newVendor("Milan"), newVendor("Milan")
	list := string(asPEM("X509 CRL", v.crl()))
	text := list + string(asPEM("CERTIFICATE", v.vcek()))
	wide := "\xff\xfe"
	for _, c := range text {
		wide += string(c) + "\x00"
	}
	for name, c := range map[string]struct{ text, want string }{
		"PEM":              {text, ""},
		"BOM and CRLF":     {"\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), ""},
		"two BOMs":         {strings.ReplaceAll(text, "-----BEGIN", "\ufeff-----BEGIN"), ""},
		"UTF-16":           {wide, ""},
		"indented":         {"  " + strings.ReplaceAll(text, "\n", "\n  "), ""},
		"with a comment":   {"0 revoked\n" + text + "end", ""},
		"empty":            {"", "all.pem: the content is neither PEM nor DER"},
		"error page":       {"<html>429 Too Many Requests", `it starts with "<html>429`},
		"truncated PEM":    {text[:len(text)-40], "incomplete"},
		"two lists as DER": {string(v.crl()) + string(v.crl()), "trailing data after the revocation list"},
		"truncated DER":    {string(v.crl()[:100]), "incomplete"},
		"foreign list":     {string(other.crl()), `list of "ARK-Milan" is not signed by a root`},
		"foreign root":     {string(other.ark.Raw), `certificate "ARK-Milan" is not signed by a root`},
		"foreign ASK":      {string(other.ask.Raw), `certificate "SEV-Milan" is not signed by a root`},
	} {
		dir := t.TempDir()
		write(t, dir, "all.pem", []byte(c.text))
		write(t, dir, "README", []byte("not read"))
		check, err := NewVerifier(Collateral(dir), MinTCB("Milan", TCB{SNP: 1}), v.roots())
		if err == nil {
			_, err = verify(check.(*verifier), v.report(testReportData), v.now)
		}
		checkError(t, name, err, c.want)
	}
}

// New collateral files take effect. A corrupt, older or missing list does not undo a revocation.
func TestCollateralIsReloaded(t *testing.T) {
	var log bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	synctest.Test(t, func(t *testing.T) {
		v := newVendor("Genoa")
		opts, dir := v.options(t)
		check := newVerifier(t, append(opts, v.roots())...)
		step := func(name, want string) {
			t.Helper()
			for range 2 {
				time.Sleep(fileutil.ReloadInterval)
				check.Revision()
			}
			_, err := verify(check, v.report(testReportData), time.Now())
			checkError(t, name, err, want)
		}
		step("at first", "provides no VCEK")
		write(t, dir, "host.der", v.vcek())
		step("with the VCEK", "")
		time.Sleep(23 * day)
		step("six days before the expiry", "")
		if n := strings.Count(log.String(), "SEV-SNP expires soon"); n != 1 {
			t.Errorf("there are %d reminders, want 1:\n%s", n, &log)
		}
		old, before := v.crl(), check.Revision()
		v.revoked, v.crlFrom = []signer{v.ask}, time.Now()
		write(t, dir, "list.crl", v.crl())
		step("revoked", "is revoked")
		if check.Revision() == before {
			t.Error("the revision has not changed")
		}
		for want, text := range map[string][]byte{"older than the list in use": old, "incomplete": old[:50]} {
			write(t, dir, "list.crl", text)
			step(want, want)
			step(want, "is revoked")
		}
		if err := os.Remove(filepath.Join(dir, "list.crl")); err != nil {
			t.Fatal(err)
		}
		step("without a list", "is revoked")
	})
}
