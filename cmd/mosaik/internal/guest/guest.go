// Package guest builds reproducible VM images that run one program and can attest it. An image consists of a kernel, an
// initrd with the program, the firmware, and the profile of their measurements.
package guest

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/tdx/image"
)

const (
	// CommandLine is the default kernel command line. An image that uses it boots only under emulation.
	CommandLine = "console=ttyS0 acpi=off panic=-1"

	// BaseCommandLine is the default command line for [Spec.Confined].
	BaseCommandLine = "console=ttyS0 panic=-1"

	// confineParameters skips acpi_init, the only function that loads the code (AML) in the ACPI tables. By then, Linux
	// has read the static tables that describe the interrupt controllers. The PCI bus is described in AML, so the
	// kernel must probe for it.
	confineParameters = "initcall_blacklist=acpi_init pci=lastbus=1"
)

const maxInputSize = 1 << 30 // limit for a kernel or firmware file, in bytes

// Spec describes the inputs of an image.
type Spec struct {
	// Name identifies the program and its version in the profile.
	Name string
	// Program and Init are static executables for linux/amd64.
	Program, Init []byte
	// Args and Env are passed to the program. The elements of Env have the form NAME=VALUE.
	Args, Env []string
	// Files holds additional files by their path in the guest.
	Files map[string][]byte
	// Kernel is the path of a Debian package linux-image-*, or of a kernel that needs no modules.
	Kernel string
	// Firmware is the path of the Debian package ovmf, or of a firmware file.
	Firmware string
	// CommandLine is the kernel command line.
	CommandLine string
	// Confined extends CommandLine so that the kernel does not run the code in ACPI tables.
	Confined bool
}

// Image holds the files that QEMU boots, and their profile.
type Image struct {
	image.Files
	Profile attest.Profile
}

// Build builds an image in memory. Equal inputs yield identical bytes.
func Build(s Spec) (*Image, error) {
	for name, exe := range map[string][]byte{"program": s.Program, "init": s.Init} {
		if err := checkStatic(exe); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	out := &Image{CommandLine: s.CommandLine}
	if s.Confined {
		if image.IgnoresACPI(s.CommandLine) {
			return nil, errors.New("the command line has acpi=off, which contradicts --acpi confined")
		}
		out.CommandLine = strings.TrimSpace(confineParameters + " " + s.CommandLine) // The kernel ignores what follows "--".
	}
	files, err := readInput(s.Kernel, "boot/vmlinuz-", func(name string) bool {
		return strings.HasPrefix(name, "boot/vmlinuz-") || moduleName(name) != ""
	})
	if err != nil {
		return nil, err
	}
	names, err := loadOrder(files)
	if err != nil {
		return nil, err
	}
	out.Kernel = lastWithPrefix(files, "boot/vmlinuz-")
	firmware, err := readInput(s.Firmware, "usr/share/ovmf/OVMF.fd", func(name string) bool { return name == "usr/share/ovmf/OVMF.fd" })
	if err != nil {
		return nil, err
	}
	out.Firmware = lastWithPrefix(firmware, "usr/share/ovmf/OVMF.fd")

	entries, err := s.entries()
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		entries = append(entries, entry{path: fmt.Sprintf("modules/%02d-%s", i, path.Base(name)), mode: modeFile | 0o444, content: files[name]})
	}
	var initrd bytes.Buffer
	if err := writeCPIO(&initrd, entries); err != nil {
		return nil, err
	}
	out.Initrd = initrd.Bytes()
	out.Profile, err = image.Measure(s.Name, out.Files)
	if s.Confined {
		out.Profile.ACPI = attest.ACPIConfined
	}
	return out, err
}

// checkStatic returns an error unless exe is a static x86-64 executable. The guest has no shared libraries.
func checkStatic(exe []byte) error {
	f, err := elf.NewFile(bytes.NewReader(exe))
	if err != nil {
		return fmt.Errorf("not a Linux executable: %w", err)
	}
	defer f.Close()
	if f.Machine != elf.EM_X86_64 || f.Type != elf.ET_EXEC && f.Type != elf.ET_DYN {
		return fmt.Errorf("ELF type %v for %v, want an x86-64 executable", f.Type, f.Machine)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return errors.New("the executable needs shared libraries, which the guest lacks: link it statically (CGO_ENABLED=0 in Go)")
		}
	}
	return nil
}

// readInput returns the wanted files of a Debian package, which must contain a file with the prefix name. If from is
// not a package, readInput returns its content under name.
func readInput(from, name string, want func(string) bool) (map[string][]byte, error) {
	if strings.HasSuffix(from, ".deb") {
		files, err := readPackage(from, want)
		if err == nil && lastWithPrefix(files, name) == nil {
			err = fmt.Errorf("%s: the package has no %s", from, name)
		}
		return files, err
	}
	content, err := input.ReadFile(from, maxInputSize)
	return map[string][]byte{name: content}, err
}

// lastWithPrefix returns the content of the last file, in name order, whose name has the prefix, or nil.
func lastWithPrefix(files map[string][]byte, prefix string) (content []byte) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if strings.HasPrefix(name, prefix) {
			content = files[name]
		}
	}
	return content
}

// entries returns the entries of the initrd, except for the kernel modules.
func (s *Spec) entries() ([]entry, error) {
	config, err := json.Marshal(map[string]any{"args": s.Args, "env": s.Env, "confined": s.Confined})
	if err != nil {
		return nil, err
	}
	all := []entry{
		{path: "init", mode: modeFile | 0o555, content: s.Init},
		{path: "program", mode: modeFile | 0o555, content: s.Program},
		{path: "config.json", mode: modeFile | 0o444, content: config},
	}
	dirs := map[string]bool{"dev": true, "etc": true, "modules": true}
	for _, name := range slices.Sorted(maps.Keys(s.Files)) {
		clean := strings.TrimPrefix(path.Clean("/"+name), "/")
		if clean == "" || slices.ContainsFunc(all, func(e entry) bool { return e.path == clean }) {
			return nil, fmt.Errorf("guest path %s is invalid or already in use", name)
		}
		for dir := path.Dir(clean); dir != "."; dir = path.Dir(dir) {
			dirs[dir] = true
		}
		all = append(all, entry{path: clean, mode: modeFile | 0o555, content: s.Files[name]})
	}
	var out []entry
	for _, dir := range slices.Sorted(maps.Keys(dirs)) { // Sorting puts a directory before its content.
		out = append(out, entry{path: dir, mode: modeDir | 0o755})
	}
	out = append(out, entry{path: "dev/console", mode: modeDevice | 0o600, device: [2]uint32{5, 1}})
	return append(out, all...), nil
}

// Write writes the files kernel, initrd, firmware.fd, profile.json and run.sh into dir. It also writes build.lock,
// which lists the digests of these files and of the sources.
func (i *Image) Write(dir string, profile []byte, sources map[string][]byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	files := map[string][]byte{
		"kernel": i.Kernel, "initrd": i.Initrd, "firmware.fd": i.Firmware, "profile.json": profile, "run.sh": runScript(i.CommandLine),
	}
	var lock bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		fmt.Fprintf(&lock, "# %x  %s\n", sha256.Sum256(sources[name]), name)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		mode := os.FileMode(0o644)
		if name == "run.sh" {
			mode = 0o755
		}
		if err := os.WriteFile(filepath.Join(dir, name), files[name], mode); err != nil {
			return err
		}
		fmt.Fprintf(&lock, "%x  %s\n", sha256.Sum256(files[name]), name)
	}
	return os.WriteFile(filepath.Join(dir, "build.lock"), lock.Bytes(), 0o644)
}

// runScript returns the shell script that starts the image in QEMU.
func runScript(commandLine string) []byte {
	emulated := "-machine q35,pic=off,smm=off" // QEMU omits these devices from a TDX guest.
	if image.IgnoresACPI(commandLine) {
		emulated = "-machine q35"
	}
	return []byte(`#!/bin/sh
# Starts the image in an Intel TDX guest. Requires QEMU 10.1 or later, a TDX host, and Intel's quote generation service.
# EMULATE=1 starts it on any host, without attestation.
# MEMORY is in MiB. NET adds options for QEMU's user network, such as hostfwd=udp::4001-:4001.
set -eu
cd "$(dirname "$0")"
if [ "${EMULATE:-}" ]; then
	set -- -accel tcg -cpu max ` + emulated + ` "$@"
else
	set -- -accel kvm -cpu host -machine q35,kernel-irqchip=split,confidential-guest-support=tdx \
		-object '{"qom-type":"tdx-guest","id":"tdx","quote-generation-socket":{"type":"vsock","cid":"2","port":"4050"}}' \
		-bios firmware.fd "$@"
fi
exec qemu-system-x86_64 -m "${MEMORY:-1024}" -nodefaults -no-reboot -display none -serial stdio \
	-netdev "user,id=net${NET:+,$NET}" -device virtio-net-pci,netdev=net,romfile= \
	-kernel kernel -initrd initrd -append ` + "'" + strings.ReplaceAll(commandLine, "'", `'\''`) + "'" + ` "$@"
`)
}
