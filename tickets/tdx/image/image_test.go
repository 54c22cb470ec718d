package image

import (
	"bytes"
	"crypto/sha512"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ulikunitz/xz/lzma"
	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/internal/testutil/alloc"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testFirmware returns an 8 KiB firmware in the layout of OVMF, with one volume that contains text and a GUID table at
// the end.
func testFirmware(t testing.TB, text string) []byte {
	t.Helper()
	const size = 2 * pageSize
	le := binary.LittleEndian
	out := make([]byte, size)
	var packed bytes.Buffer
	w, err := lzma.WriterConfig{Size: int64(len(text)), DictCap: 1 << 12}.NewWriter(&packed)
	if err == nil {
		_, err = w.Write([]byte(text))
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	at := 64 // offset of the section
	out[at+3] = sectionGuided
	copy(out[at+4:], lzmaSection)
	le.PutUint16(out[at+20:], 24)
	copy(out[at+24:], packed.Bytes())

	sections := []section{
		{0, size, 0xffffe000, size, 0, sectionExtend},
		{0, 0, 0x800000, pageSize, 2, 0},
		{0, 0, 0x900000, pageSize, 3, sectionLate},
	}
	description := []byte("TDVF\x00\x00\x00\x00\x01\x00\x00\x00\x03\x00\x00\x00")
	if description, err = binary.Append(description, le, sections); err != nil {
		t.Fatal(err)
	}
	copy(out[size-1024:], description)
	entry := le.AppendUint16(le.AppendUint32(nil, 1024), 22)
	entry = append(entry, tdxMetadata...)
	other := append([]byte{7, 7, 20, 0}, make([]byte, 16)...)
	table := append(append(entry, other...), 0, 0)
	le.PutUint16(table[len(table)-2:], uint16(len(table)+16))
	table = append(table, tableFooter...)
	copy(out[size-0x20-len(table):], table)
	return out
}

// testKernel returns a small EFI executable with two sections and a signature.
func testKernel() []byte {
	le := binary.LittleEndian
	out := make([]byte, 0x400)
	copy(out, "MZ")
	le.PutUint32(out[0x3c:], 0x40)
	copy(out[0x40:], "PE\x00\x00")
	le.PutUint16(out[0x46:], 2)   // number of sections
	le.PutUint16(out[0x54:], 240) // size of the optional header
	optional := out[0x58:]
	le.PutUint16(optional, 0x20b)
	le.PutUint32(optional[60:], 0x200) // size of all headers
	le.PutUint32(optional[64:], 0x12345678)
	le.PutUint32(optional[112+4*8:], 0x3c0)
	le.PutUint32(optional[112+4*8+4:], 0x40)
	for i, begin := range []uint32{0x300, 0x200} { // The sections are not in file order.
		s := optional[240+i*40:]
		le.PutUint32(s[16:], 0x80)
		le.PutUint32(s[20:], begin)
	}
	for i := 0x200; i < len(out); i++ {
		out[i] = byte(i / 16)
	}
	return out
}

func testFiles(t testing.TB) Files {
	return Files{Firmware: testFirmware(t, "volume\x00initrd=initrd \x00"), Kernel: testKernel(), Initrd: []byte("initrd"), CommandLine: "console=ttyS0 acpi=off"}
}

// The test firmware and kernel are also stored in testdata, for the tests of other packages.
func TestTestdataIsCurrent(t *testing.T) {
	t.Parallel()
	for name, want := range map[string][]byte{"firmware.fd": testFirmware(t, "volume\x00initrd=initrd \x00"), "kernel": testKernel()} {
		path := filepath.Join("testdata", name)
		got, err := os.ReadFile(path)
		if os.Getenv("UPDATE") != "" {
			err = os.WriteFile(path, want, 0o644)
			got = want
		}
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s is out of date (%v); set UPDATE=1 to regenerate it", path, err)
		}
	}
}

// The profile contains every component, and only measured bytes affect it.
func TestMeasure(t *testing.T) {
	t.Parallel()
	p, err := Measure("x", testFiles(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Registers) != 3 || len(p.Parts) != 7 || p.ACPI != attest.ACPIOff {
		t.Errorf("got %+v", p)
	}
	line := sha512.Sum384(utf16("initrd=initrd console=ttyS0 acpi=off"))
	if got := p.Parts[5]; got.Name != "command line" || !bytes.Equal(got.Digest, line[:]) {
		t.Errorf("the command line is %+v", got)
	}
	// from the logs of real guests
	for i, want := range []string{"77a0dab2312b", "394341b7182c", "214b0bef1379", "0a2e01c85dea"} {
		if got := p.Parts[i+1]; !strings.HasPrefix(got.Digest.String(), want) {
			t.Errorf("%s has the digest %s, want %s…", got.Name, got.Digest, want)
		}
	}
	for name, c := range map[string]struct {
		change func(*Files)
		want   string // expected mismatch
	}{
		"nothing":      {func(*Files) {}, ""},
		"firmware":     {func(f *Files) { f.Firmware[3000]++ }, "mrtd differs"},
		"kernel":       {func(f *Files) { f.Kernel[0x210]++ }, "kernel differs"},
		"checksum":     {func(f *Files) { f.Kernel[0x58+64]++ }, ""},
		"signature":    {func(f *Files) { f.Kernel[0x3d0]++ }, ""},
		"end":          {func(f *Files) { f.Kernel[0x3b0]++ }, "kernel differs"},
		"command line": {func(f *Files) { f.CommandLine += " debug" }, "command line differs"},
		"initrd":       {func(f *Files) { f.Initrd = []byte("x") }, "initrd differs"},
	} {
		f := testFiles(t)
		c.change(&f)
		q, err := Measure("x", f)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		err = p.Compare(q.Kind, attest.Claims{Registers: q.Registers, Events: q.Parts})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
	older := testFiles(t)
	older.Firmware = testFirmware(t, "volume initrd=initrd\x00")
	if q, err := Measure("x", older); err != nil || bytes.Equal(q.Parts[5].Digest, p.Parts[5].Digest) {
		t.Errorf("the digest does not reflect that older firmware appends initrd=initrd: %v", err)
	}
}

func TestIgnoresACPI(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		"acpi=off": true, "a acpi=off b": true, "": false, "acpi=force": false, "acpi=off acpi=force": false, "-- acpi=off": false, "xacpi=off": false,
		`a="b acpi=off c"`: false, `a="b acpi=off`: false, `acpi=off "acpi=force"`: false, `"--" acpi=off`: false, `a="b -- c" acpi=off`: true,
	} {
		if IgnoresACPI(line) != want {
			t.Errorf("%q: want %v", line, want)
		}
	}
}

func TestMeasureRejectsInvalidFiles(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Files){
		"no TDX metadata": func(f *Files) { f.Firmware = f.Firmware[:pageSize] },
		"has no TDX metadata": func(f *Files) { // The table has length zero.
			f.Firmware[len(f.Firmware)-0x20-18], f.Firmware[len(f.Firmware)-0x20-17] = 0, 0
		},
		"invalid section":                  func(f *Files) { f.Firmware[len(f.Firmware)-1024+16]++ },
		"how the firmware starts a kernel": func(f *Files) { f.Firmware = testFirmware(t, "volume") },
		"not an EFI executable":            func(f *Files) { f.Kernel = []byte("\x7fELF") },
		"the initrd is empty":              func(f *Files) { f.Initrd = nil },
		"the command line is not ASCII":    func(f *Files) { f.CommandLine = "ü" },
	} {
		f := testFiles(t)
		change(&f)
		if _, err := Measure("x", f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// MOSAIK_DEBIAN names a directory with the unpacked Debian packages ovmf 2025.02-8+deb13u1 and the cloud kernel
// 6.12.117-1. The expected digests come from gce-tcb-verifier and from the firmware itself under emulation.
func TestDebianMeasurements(t *testing.T) {
	t.Parallel()
	root := os.Getenv("MOSAIK_DEBIAN")
	if root == "" {
		t.Skip("MOSAIK_DEBIAN is not set")
	}
	for path, c := range map[string]struct {
		measure func([]byte) (attest.Digest, error)
		want    string
	}{
		"usr/share/ovmf/OVMF.fd":                  {measureFirmware, "bdc6fb145880f06f30c8b346b8dce2a99d9351b56892df22f80fcf6574caa9f9c31df8e8576d53b4d0cd1c3f28910e11"},
		"boot/vmlinuz-6.12.117+deb13-cloud-amd64": {measureKernel, "5ef198d6dfa8ff7d7058a13b473baf58fe8e98c13a94c86a5a8a69d8a5f4bac6e46e02f55f3400fd20427efa158ebe0b"},
	} {
		text, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := c.measure(text); err != nil || got.String() != c.want {
			t.Errorf("%s: %s, %v", path, got, err)
		}
	}
}

// firmwareWithVolumes returns a firmware with many sections that share the same content.
func firmwareWithVolumes(content []byte) []byte {
	var packed bytes.Buffer
	w, err := lzma.WriterConfig{Size: int64(len(content)), DictCap: 16 << 20}.NewWriter(&packed)
	if err == nil {
		_, err = w.Write(content)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		panic(err)
	}
	const head, sections = 24, 1000
	var out []byte
	for i := range sections {
		out = append(append(out, 0, 0, 0, sectionGuided), lzmaSection...)
		out = append(binary.LittleEndian.AppendUint16(out, uint16((sections-i)*head)), 0, 0)
	}
	return append(out, packed.Bytes()...)
}

// A small file cannot cause excessive allocations in the parsers.
func TestAllocations(t *testing.T) {
	executable := testKernel()
	binary.LittleEndian.PutUint16(executable[0x46:], 1<<16-1)
	executable = append(executable, bytes.Repeat([]byte{1, 0, 0, 0}, 10<<16)...) // Each section has one byte.
	for name, c := range map[string]struct {
		text  []byte
		parse func([]byte)
	}{
		"real firmware":       {testFirmware(t, "volume initrd=initrd\x00"), func(b []byte) { _, _ = initrdFirst(b) }},
		"zeros in a firmware": {firmwareWithVolumes(make([]byte, 90<<10)), func(b []byte) { _, _ = initrdFirst(b) }},
		"too many zeros":      {firmwareWithVolumes(make([]byte, 4<<20)), func(b []byte) { _, _ = initrdFirst(b) }},
		"sections":            {executable, func(b []byte) { _, _ = measureKernel(b) }},
	} {
		if err := alloc.Check(len(c.text), func() { c.parse(c.text) }); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzFirmware(f *testing.F) {
	f.Add(testFirmware(f, "volume initrd=initrd\x00"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if err := alloc.Check(len(text), func() {
			_, _ = measureFirmware(text)
			_, _ = initrdFirst(text)
		}); err != nil {
			t.Error(err)
		}
	})
}

func FuzzKernel(f *testing.F) {
	f.Add(testKernel())
	f.Fuzz(func(t *testing.T, text []byte) {
		if err := alloc.Check(len(text), func() { _, _ = measureKernel(text) }); err != nil {
			t.Error(err)
		}
	})
}
