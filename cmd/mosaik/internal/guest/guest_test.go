package guest

import (
	"archive/tar"
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ulikunitz/xz"
	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/internal/testutil/alloc"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testELF returns a small ELF file with a .modinfo section.
func testELF(t testing.TB, kind elf.Type, machine elf.Machine, info string, programs ...elf.Prog64) []byte {
	t.Helper()
	const names = "\x00.modinfo\x00.shstrtab\x00"
	dataOffset := uint64(64 + 56*len(programs))
	head := elf.Header64{Type: uint16(kind), Machine: uint16(machine), Version: 1, Phoff: 64, Phentsize: 56, Phnum: uint16(len(programs)),
		Shoff: dataOffset + uint64(len(info)+len(names)), Ehsize: 64, Shentsize: 64, Shnum: 3, Shstrndx: 2}
	copy(head.Ident[:], "\x7fELF\x02\x01\x01")
	var out bytes.Buffer
	for _, part := range []any{head, programs, []byte(info + names), []elf.Section64{{},
		{Name: 1, Type: uint32(elf.SHT_PROGBITS), Off: dataOffset, Size: uint64(len(info))},
		{Name: 10, Type: uint32(elf.SHT_STRTAB), Off: dataOffset + uint64(len(info)), Size: uint64(len(names))}}} {
		if err := binary.Write(&out, binary.LittleEndian, part); err != nil {
			t.Fatal(err)
		}
	}
	return out.Bytes()
}

func compressXZ(t testing.TB, text []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := xz.WriterConfig{DictCap: min(8<<20, max(4<<10, len(text)/2))}.NewWriter(&out)
	if err == nil {
		_, err = w.Write(text)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// testDeb returns a Debian package that contains the files.
func testDeb(t testing.TB, files map[string][]byte) []byte {
	t.Helper()
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := w.WriteHeader(&tar.Header{Name: "./" + name, Mode: 0o644, Size: int64(len(files[name]))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(files[name]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	out := []byte("!<arch>\n")
	for _, part := range []struct {
		name string
		text []byte
	}{{"debian-binary", []byte("2.0\n")}, {"control.tar.xz", []byte("odd")}, {"data.tar.xz", compressXZ(t, data.Bytes())}} {
		out = fmt.Appendf(out, "%-16s%-12d%-6d%-6d%-8s%-10d`\n", part.name, 0, 0, 0, "100644", len(part.text))
		out = append(out, part.text...)
		if len(part.text)%2 == 1 {
			out = append(out, '\n')
		}
	}
	return out
}

func testdata(t testing.TB, name string) []byte {
	t.Helper()
	text, err := os.ReadFile("../../../../tickets/tdx/image/testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// testSpec returns a spec whose packages are in a temporary directory.
func testSpec(t testing.TB) Spec {
	t.Helper()
	dir := t.TempDir()
	save := func(name string, files map[string][]byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, testDeb(t, files), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	module := func(info string) []byte { return compressXZ(t, testELF(t, elf.ET_REL, elf.EM_X86_64, info)) }
	program := testELF(t, elf.ET_EXEC, elf.EM_X86_64, "")
	return Spec{Name: "orders 1", Program: program, Init: program, Args: []string{"-x"}, CommandLine: CommandLine,
		Files: map[string][]byte{"/etc/ssl/certs/ca.pem": []byte("ca")},
		Kernel: save("linux.deb", map[string][]byte{
			"boot/vmlinuz-6.12": testdata(t, "kernel"), "boot/config-6.12": []byte("x"),
			"usr/lib/modules/6.12/kernel/net/virtio_net.ko.xz":   module("license=GPL\x00depends=net_failover\x00"),
			"usr/lib/modules/6.12/kernel/net/net_failover.ko.xz": module("depends=failover\x00"),
			"usr/lib/modules/6.12/kernel/net/failover.ko.xz":     module("depends=\x00"),
			"usr/lib/modules/6.12/kernel/coco/tdx-guest.ko.xz":   module("depends=tsm\x00"),
			"usr/lib/modules/6.12/kernel/coco/tsm.ko.xz":         module(""),
			"usr/lib/modules/6.12/kernel/other.ko.xz":            module(""),
		}),
		Firmware: save("ovmf.deb", map[string][]byte{"usr/share/ovmf/OVMF.fd": testdata(t, "firmware.fd")}),
	}
}

// listCPIO returns the paths in an initrd.
func listCPIO(t *testing.T, initrd []byte) (paths []string) {
	t.Helper()
	for at := 0; ; {
		number := func(i int) (n int) {
			if _, err := fmt.Sscanf(string(initrd[at+6+8*i:at+14+8*i]), "%X", &n); err != nil {
				t.Fatal(err)
			}
			return n
		}
		name := string(initrd[at+110 : at+110+number(11)-1])
		if name == "TRAILER!!!" {
			return paths
		}
		paths = append(paths, name)
		size := number(6)
		at = (at + 110 + number(11) + 3) &^ 3
		at = (at + size + 3) &^ 3
	}
}

// Two builds yield identical bytes, and each kernel module follows its dependencies. The builder reads Debian packages
// from files and does not download them.
//
// defects: 94
func TestBuildIsReproducible(t *testing.T) {
	t.Parallel()
	one, err := Build(testSpec(t))
	if err != nil {
		t.Fatal(err)
	}
	two, err := Build(testSpec(t))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(one.Initrd, two.Initrd) || one.Profile.Compare("tdx", attest.Claims{Registers: two.Profile.Registers}) != nil {
		t.Error("two builds differ")
	}
	if one.Profile.ACPI != attest.ACPIOff || one.Profile.Name != "orders 1" {
		t.Errorf("the profile is %+v", one.Profile)
	}
	want := []string{"dev", "etc", "etc/ssl", "etc/ssl/certs", "modules", "dev/console", "init", "program", "config.json", "etc/ssl/certs/ca.pem",
		"modules/00-failover.ko.xz", "modules/01-net_failover.ko.xz", "modules/02-virtio_net.ko.xz", "modules/03-tsm.ko.xz", "modules/04-tdx-guest.ko.xz"}
	if got := listCPIO(t, one.Initrd); !slices.Equal(got, want) {
		t.Errorf("the initrd has %q", got)
	}

	dir := filepath.Join(t.TempDir(), "image")
	if err := one.Write(dir, []byte("{}\n"), map[string][]byte{"program": nil}); err != nil {
		t.Fatal(err)
	}
	if sum, err := exec.LookPath("sha256sum"); err == nil {
		check := exec.Command(sum, "-c", "--strict", "build.lock")
		check.Dir = dir
		if output, err := check.CombinedOutput(); err != nil || strings.Count(string(output), "OK") != 5 {
			t.Errorf("build.lock: %v\n%s", err, output)
		}
	}
}

func TestBuildRejectsInvalidInput(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Spec){
		"program: not a Linux executable": func(s *Spec) { s.Program = []byte("#!/bin/sh") },
		"init: ELF type ET_REL":           func(s *Spec) { s.Init = testELF(t, elf.ET_REL, elf.EM_X86_64, "") },
		"for EM_AARCH64":                  func(s *Spec) { s.Program = testELF(t, elf.ET_EXEC, elf.EM_AARCH64, "") },
		"needs shared libraries": func(s *Spec) {
			s.Program = testELF(t, elf.ET_DYN, elf.EM_X86_64, "", elf.Prog64{Type: uint32(elf.PT_INTERP)})
		},
		"the package has no boot/vmlinuz-": func(s *Spec) { s.Kernel = s.Firmware },
		"the package has no usr/share":     func(s *Spec) { s.Firmware = s.Kernel },
		syscall.ENOENT.Error():             func(s *Spec) { s.Kernel = "none.deb" },
		"is invalid or already in use":     func(s *Spec) { s.Files = map[string][]byte{"../init": nil} },
	} {
		s := testSpec(t)
		change(&s)
		if _, err := Build(s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func readAll(deb []byte) (map[string][]byte, error) {
	return readDeb(bytes.NewReader(deb), int64(len(deb)), func(string) bool { return true })
}

// A small package cannot cause excessive allocations in the builder.
func TestAllocations(t *testing.T) {
	noise := make([]byte, 128<<10)
	rand.NewChaCha8([32]byte{}).Read(noise)
	long := strings.Repeat("x/", 10<<10)
	names := make(map[string][]byte)
	for i := range 100 {
		names[fmt.Sprint(i, "/", long)] = nil
	}
	for name, c := range map[string]struct {
		files map[string][]byte
		fits  bool
	}{
		"a file":          {map[string][]byte{"a": noise}, true},
		"a file of zeros": {map[string][]byte{"a": make([]byte, 1<<20)}, false},
		"some zeros":      {map[string][]byte{"a": noise, "b": make([]byte, 9*len(noise))}, true},
		"many zeros":      {map[string][]byte{"a": noise, "b": make([]byte, 11*len(noise))}, false},
		"long names":      {names, false},
	} {
		text := testDeb(t, c.files)
		var err error
		if err := alloc.Check(len(text), func() { _, err = readAll(text) }); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if (err == nil) != c.fits {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzPackage(f *testing.F) {
	f.Add(testDeb(f, map[string][]byte{"a": []byte("b")}))
	f.Fuzz(func(t *testing.T, text []byte) {
		var files map[string][]byte
		var err error
		if err := alloc.Check(len(text), func() { files, err = readAll(text) }); err != nil {
			t.Error(err)
		}
		if err == nil && files == nil {
			t.Error("neither files nor an error")
		}
	})
}

func FuzzModule(f *testing.F) {
	f.Add(testELF(f, elf.ET_REL, elf.EM_X86_64, "depends=a,b\x00"))
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = dependencies("x.ko", text) })
}

// A confined image is emulated with the devices of a TDX guest, and its measured command line disables the ACPI interpreter.
func TestConfinedImage(t *testing.T) {
	t.Parallel()
	s := testSpec(t)
	s.Confined = true
	if _, err := Build(s); err == nil || !strings.Contains(err.Error(), "acpi=off") {
		t.Errorf("with acpi=off: %v", err)
	}
	s.CommandLine = BaseCommandLine + " -- x"
	built, err := Build(s)
	if err != nil {
		t.Fatal(err)
	}
	kernel, _, _ := strings.Cut(built.CommandLine, " -- ")
	if built.Profile.ACPI != attest.ACPIConfined || !strings.Contains(kernel, "initcall_blacklist=acpi_init") {
		t.Errorf("acpi is %q, and the command line is %q", built.Profile.ACPI, built.CommandLine)
	}
	if script := string(runScript(built.CommandLine)); !strings.Contains(script, "pic=off,smm=off") {
		t.Errorf("the script emulates other devices than a TDX guest has:\n%s", script)
	}
}
