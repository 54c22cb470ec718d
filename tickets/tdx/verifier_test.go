package tdx

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

var testReportData = [64]byte{1, 2, 3}

// checkVerify verifies a quote and compares the result with want; see resultMatches.
func checkVerify(t *testing.T, name string, v *verifier, quote []byte, now time.Time, want string) attest.Claims {
	t.Helper()
	c, err := v.Verify(attest.Evidence{Kind: Kind, Quote: quote}, testReportData, now)
	if !resultMatches(c, err, want) {
		t.Errorf("%s: %q, %v, want %q", name, c.Level, err, want)
	}
	return c
}

// resultMatches reports whether a verification had the wanted result. A single word is the level of accepted evidence,
// and several words are a substring of the error.
func resultMatches(c attest.Claims, err error, want string) bool {
	if strings.Contains(want, " ") {
		return err != nil && strings.Contains(err.Error(), want)
	}
	return err == nil && c.Level == want
}

// TestVerify changes one property of the host or the collateral at a time, and checks the reason for each rejection.
//
// defects: 88
func TestVerify(t *testing.T) {
	t.Parallel()
	allowAll := AllowLevel("SWHardeningNeeded", "OutOfDate", "ConfigurationNeeded", "ConfigurationAndSWHardeningNeeded", "OutOfDateConfigurationNeeded")
	for name, c := range map[string]struct {
		change func(*vendor)
		opts   []Option
		want   string
	}{
		"up to date":            {func(*vendor) {}, nil, "UpToDate"},
		"version 5":             {func(v *vendor) { v.version, v.body = 5, append(v.body, make([]byte, 64)...) }, nil, "UpToDate"},
		"version 5, old body":   {func(v *vendor) { v.version, v.bodyKind = 5, 2 }, nil, "UpToDate"},
		"SGX enclave":           {func(v *vendor) { v.version, v.bodyKind = 5, 1 }, nil, "body of type 1"},
		"module 1.0":            {func(v *vendor) { v.body[0], v.body[1] = 3, 0 }, nil, "UpToDate"},
		"module 1.0, old":       {func(v *vendor) { v.body[0], v.body[1] = 1, 0 }, []Option{allowAll}, "OutOfDate"},
		"debug":                 {func(v *vendor) { v.body[120] = 1 }, nil, "can be debugged"},
		"profiling":             {func(v *vendor) { v.body[120] = 0x20 }, nil, "can be debugged"},
		"no SEPT_VE_DISABLE":    {func(v *vendor) { v.body[123] = 0 }, nil, "lacks the attribute SEPT_VE_DISABLE"},
		"reserved attribute":    {func(v *vendor) { v.body[121] = 2 }, nil, "unknown attributes: 0x200"},
		"harmless attributes":   {func(v *vendor) { v.body[123], v.body[127] = 0xd0, 0x80 }, nil, "UpToDate"},
		"service TD":            {func(v *vendor) { v.version, v.body = 5, append(v.body, make([]byte, 64)...); v.body[647] = 1 }, nil, "service TD"},
		"migration":             {func(v *vendor) { v.body[123] |= 0x20 }, nil, "migrated to another host"},
		"old processor":         {func(v *vendor) { v.processor.svn[7] = 2 }, nil, "SWHardeningNeeded, want UpToDate; see SA-SWHardeningNeeded"},
		"old processor allowed": {func(v *vendor) { v.processor.svn[7] = 2 }, []Option{allowAll}, "SWHardeningNeeded"},
		"old PCE":               {func(v *vendor) { v.processor.pceSVN = 5 }, []Option{allowAll}, "OutOfDate"},
		"old firmware for TDX":  {func(v *vendor) { v.body[15] = 1 }, []Option{allowAll}, "OutOfDate"},
		"older than all":        {func(v *vendor) { v.processor.svn[0] = 0 }, []Option{allowAll}, "the processor is older"},
		"old module":            {func(v *vendor) { v.body[0] = 4 }, nil, "is OutOfDate, want UpToDate"},
		"revoked module":        {func(v *vendor) { v.body[0] = 2 }, []Option{allowAll}, "is Revoked"},
		"module older than all": {func(v *vendor) { v.body[0] = 0 }, []Option{allowAll}, "the TDX module has version 0"},
		"unknown module":        {func(v *vendor) { v.body[1] = 9 }, nil, "the TDX module TDX_09 is not in"},
		"foreign module":        {func(v *vendor) { v.body[64] = 1 }, nil, "the TDX module is not signed by Intel"},
		"attributes of module":  {func(v *vendor) { v.body[112] = 1 }, nil, "other attributes"},
		"old module, current processor that needs configuration": {func(v *vendor) {
			v.body[0], v.tcb.TCBLevels[0].TCBStatus = 4, configurationNeeded
		}, []Option{allowAll}, "OutOfDateConfigurationNeeded"},
		"revoked processor, current module": {func(v *vendor) { v.tcb.TCBLevels[0].TCBStatus = revoked }, []Option{allowAll}, "is Revoked"},
		"old quoting enclave":               {func(v *vendor) { v.report[258] = 3 }, nil, "is OutOfDate"},
		"older quoting enclave":             {func(v *vendor) { v.report[258] = 1 }, []Option{allowAll}, "the quoting enclave has version 1"},
		"signer of quoting enclave":         {func(v *vendor) { v.report[128]++ }, nil, "the quoting enclave is not Intel's"},
		"product of quoting enclave":        {func(v *vendor) { v.report[256]++ }, nil, "the quoting enclave is not Intel's"},
		"debug quoting enclave":             {func(v *vendor) { v.report[48] |= 2 }, nil, "the quoting enclave is not Intel's"},
		"selection of quoting enclave":      {func(v *vendor) { v.report[16] = 1 }, nil, "the quoting enclave is not Intel's"},
		"revoked key":                       {func(v *vendor) { v.quote(testReportData); v.revoked = append(v.revoked, v.pck.Certificate) }, []Option{allowAll}, "of PCK Certificate is revoked"},
		"revoked authority":                 {func(v *vendor) { v.revoked = append(v.revoked, v.authority.Certificate) }, []Option{allowAll}, "of PCK Platform CA is revoked"},
		"revoked signer":                    {func(v *vendor) { v.revoked = append(v.revoked, v.signer.Certificate) }, []Option{allowAll}, "of TCB Signing is revoked"},
		"other model":                       {func(v *vendor) { v.tcb.FMSPC = "00B06F000000" }, nil, "no collateral for processor model 00a06f000000"},
		"other authority": {func(v *vendor) {
			other := certify("PCK Processor CA", v.now, &v.root, true)
			v.issuer = &other
		}, nil, "and CA PCK Processor CA"},
		"expired revocations": {func(v *vendor) { v.crlUntil = v.now }, nil, "this node's collateral expired at 2030-05-01"},
		"expired identity":    {func(v *vendor) { v.qe.NextUpdate = v.now }, nil, "this node's collateral expired"},
		"future collateral":   {func(v *vendor) { v.tcb.IssueDate = v.now.Add(time.Second) }, nil, "the local clock is wrong"},
		"key without processor": {func(v *vendor) {
			v.pck = certify("PCK Certificate", v.now, &v.authority, false)
		}, nil, "not a PCK certificate"},
		"expired key": {func(v *vendor) {
			v.pck = certify("PCK Certificate", v.now.Add(-2*365*24*time.Hour), &v.authority, false, v.extension())
		}, nil, "the certificates in the quote"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newVendor()
			c.change(v)
			quote := v.quote(testReportData)
			checkVerify(t, name, newVerifier(t, append(c.opts, Collateral(v.file(t)), Roots(v.root.Certificate))...), quote, v.now, c.want)
		})
	}
}

// Invalid signatures and malformed quotes are detected without collateral.
func TestSignatures(t *testing.T) {
	t.Parallel()
	v := newVendor()
	trial := newVerifier(t, ChainOnly(), Roots(v.root.Certificate))
	good := v.quote(testReportData)
	if c := checkVerify(t, "good", trial, good, v.now, "unknown"); c.Machine != v.processor.hostID || !c.Until.Equal(v.pck.NotAfter) {
		t.Errorf("claims are %+v", c)
	}
	change := func(i int) []byte {
		out := append([]byte(nil), good...)
		out[i] ^= 1
		return out
	}
	const signatureOffset = headerSize + bodySize + 4
	for name, c := range map[string]struct {
		quote []byte
		want  string
	}{
		"version":        {change(0), "body of type 261"},
		"type of key":    {change(2), "a key of type 3"},
		"TEE type":       {change(4), "TEE type 0x80"},
		"vendor":         {change(12), "the quoting enclave has vendor"},
		"user data":      {change(30), "the signature of the quote is wrong"},
		"measurement":    {change(headerSize + 136), "the signature of the quote is wrong"},
		"size":           {change(signatureOffset - 4), "is malformed"},
		"signature":      {change(signatureOffset), "the signature of the quote is wrong"},
		"key":            {change(signatureOffset + 64), "the key of the quote is not the quoting enclave's"},
		"report":         {change(signatureOffset + 134), "not signed by the processor's key"},
		"data":           {change(signatureOffset + 134 + reportSize + 66), "the key of the quote is not the quoting enclave's"},
		"type of rest":   {change(signatureOffset + 128), "certification data of type 7"},
		"short":          {good[:len(good)-1], "too short"},
		"empty":          {nil, "too short"},
		"padding":        {append(good[:len(good):len(good)], 0, 0), "unknown"},
		"more":           {append(good[:len(good):len(good)], 0, 1), "trailing data after its end"},
		"large":          {make([]byte, maxQuoteSize+1), "at most"},
		"another ticket": {v.quote([64]byte{9}), "bound to another ticket"},
		"another vendor": {newVendor().quote(testReportData), "the certificates in the quote"},
	} {
		checkVerify(t, name, trial, c.quote, v.now, c.want)
	}
	if _, err := trial.Verify(attest.Evidence{Kind: "fake", Quote: good}, testReportData, v.now); err == nil || !strings.Contains(err.Error(), `of kind "fake"`) {
		t.Errorf("other evidence: %v", err)
	}
	checkVerify(t, "Intel", newVerifier(t, ChainOnly()), good, v.now, "the certificates in the quote")
}

// Collateral that Intel has not signed, or that was modified, is rejected entirely.
func TestInvalidCollateralIsRejected(t *testing.T) {
	t.Parallel()
	v := newVendor()
	rogue := newVendor()
	for name, c := range map[string]struct {
		change func(*collateralFile)
		want   string
	}{
		"levels":          {func(f *collateralFile) { f.TCBInfo = strings.Replace(f.TCBInfo, "OutOfDate", "UpToDate", 1) }, "tcb_info: the signature is wrong"},
		"identity":        {func(f *collateralFile) { f.QEIdentity += " " }, "qe_identity: the signature is wrong"},
		"other vendor":    {func(f *collateralFile) { *f = rogue.publish() }, "unknown authority"},
		"missing part":    {func(f *collateralFile) { f.QEIdentity = "" }, "qe_identity"},
		"swapped":         {func(f *collateralFile) { f.TCBInfo, f.TCBInfoSignature = f.QEIdentity, f.QEIdentitySig }, "want TDX and 3"},
		"rogue list":      {func(f *collateralFile) { f.AuthorityCRL = rogue.publish().AuthorityCRL }, "pck_crl"},
		"rogue root list": {func(f *collateralFile) { f.RootCRL = rogue.publish().RootCRL }, "root_ca_crl"},
		"lists exchanged": {func(f *collateralFile) { f.RootCRL = f.AuthorityCRL }, "root_ca_crl"},
		"list is no hex":  {func(f *collateralFile) { f.RootCRL = "x" }, "root_ca_crl"},
		"no certificates": {func(f *collateralFile) { f.TCBInfoChain = "" }, "has 0 certificates"},
		"signed by a key of a processor": {func(f *collateralFile) {
			v.quote(testReportData)
			f.TCBInfoSignature = attest.Digest(v.pck.sign([]byte(f.TCBInfo))).String()
			f.TCBInfoChain = string(chainOf(v.pck, v.authority, v.root))
		}, "has 3 certificates, want 2"},
		"signed by an authority": {func(f *collateralFile) {
			f.TCBInfoSignature = attest.Digest(v.authority.sign([]byte(f.TCBInfo))).String()
			f.TCBInfoChain = string(chainOf(v.authority, v.root))
		}, "must not sign it"},
	} {
		f := v.publish()
		c.change(&f)
		path := filepath.Join(t.TempDir(), "c.json")
		save(t, path, f)
		if _, err := NewVerifier(Collateral(path), Roots(v.root.Certificate)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
	v.tcb.TCBLevels[1].TCBStatus = "Fine"
	if _, err := NewVerifier(Collateral(v.file(t)), Roots(v.root.Certificate)); err == nil || !strings.Contains(err.Error(), "unknown status") {
		t.Errorf("an unknown status: %v", err)
	}
}

// New collateral takes effect, and older collateral does not replace it.
func TestCollateralIsReloaded(t *testing.T) {
	t.Parallel()
	v := newVendor()
	quote, path := v.quote(testReportData), v.file(t)
	check := newVerifier(t, Collateral(path), Roots(v.root.Certificate))
	before, first := v.publish(), check.Revision()
	checkVerify(t, "before", check, quote, v.now, "UpToDate")

	v.tcb.TCBEvaluationDataNumber++
	v.tcb.TCBLevels[0].TCBStatus = outOfDate
	save(t, path, v.publish())
	now := v.now.Add(fileutil.ReloadInterval)
	checkVerify(t, "after", check, quote, now, "is OutOfDate")
	for end := time.Now().Add(10 * time.Second); check.Revision() == first && time.Now().Before(end); {
		time.Sleep(fileutil.ReloadInterval)
	}
	if check.Revision() == first {
		t.Error("the revision does not show the change")
	}
	save(t, path, before)
	now = now.Add(2 * fileutil.ReloadInterval)
	checkVerify(t, "older", check, quote, now, "is OutOfDate")
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	checkVerify(t, "removed", check, quote, now.Add(2*fileutil.ReloadInterval), "is OutOfDate")
}

// One warning per day is logged for each model whose collateral expires soon.
func TestExpiryWarnings(t *testing.T) { // Not parallel, because it replaces the default logger.
	before := slog.Default()
	defer slog.SetDefault(before)
	var log bytes.Buffer
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))

	v := newVendor()
	v.crlUntil = v.now.Add(5 * 24 * time.Hour)
	dir := t.TempDir()
	var quotes [][]byte
	for _, model := range []string{"00a06f000000", "00b06f000000"} {
		v.processor.model, v.tcb.FMSPC, v.pck = model, model, identity{}
		save(t, filepath.Join(dir, model+".json"), v.publish())
		quotes = append(quotes, v.quote(testReportData))
	}
	check := newVerifier(t, Collateral(dir), Roots(v.root.Certificate))
	for _, c := range []struct {
		after time.Duration
		want  int // expected warnings per model
	}{{0, 1}, {23 * time.Hour, 0}, {24 * time.Hour, 1}} {
		log.Reset()
		for range 2 {
			for _, q := range quotes {
				checkVerify(t, "quote", check, q, v.now.Add(c.after), "UpToDate")
			}
		}
		for _, model := range []string{"00a06f000000", "00b06f000000"} {
			if n := strings.Count(log.String(), "model="+model); n != c.want {
				t.Errorf("after %v there are %d reminders for %s, want %d:\n%s", c.after, n, model, c.want, &log)
			}
		}
	}
}

func TestInvalidOptions(t *testing.T) {
	t.Parallel()
	for reason, opts := range map[string][]Option{
		"cannot check firmware versions": nil,
		"contradict":                     {ChainOnly(), Collateral("x")},
		syscall.ENOENT.Error():           {Collateral("/nonexistent")},
		"one path":                       {Collateral("")},
		`"Revoked" is not a level`:       {ChainOnly(), AllowLevel("Revoked")},
		`"new" is not a level`:           {ChainOnly(), AllowLevel("new")},
		"a certificate is missing":       {ChainOnly(), Roots()},
		"no collateral found":            {Collateral(t.TempDir())},
	} {
		if _, err := NewVerifier(opts...); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}
	a, b := newVerifier(t, ChainOnly(), AllowLevel("OutOfDate")), newVerifier(t, ChainOnly(), AllowLevel("OutOfDate", "OutOfDate"))
	if a.Signature() != b.Signature() || a.Signature() == newVerifier(t, ChainOnly()).Signature() {
		t.Error("the signature does not depend on exactly the levels")
	}
}
