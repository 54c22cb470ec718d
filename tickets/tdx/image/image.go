// Package image computes the boot measurements of an Intel TDX guest from its firmware, kernel, initrd and command
// line. It creates an [attest.Profile] without TDX hardware.
//
// Attestation is experimental: it has never run on real hardware.
//
// The result applies to guests that QEMU boots directly from a kernel, with the OVMF firmware of Debian 13 or later.
// The computations are tested against Debian's firmware and kernels, and against event logs of real guests. They have
// not been confirmed end to end on TDX hardware, so first compare a real guest with "mosaik tdx check".
package image

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/measure"
	"github.com/mosaik-go/mosaik/tickets/tdx"
)

// maxCommandLine is the maximum length of a kernel command line, in bytes.
const maxCommandLine = 2047

// Files holds the inputs of QEMU's options -bios, -kernel, -initrd and -append.
type Files struct {
	Firmware, Kernel, Initrd []byte
	CommandLine              string // ASCII, without the "initrd=initrd" that the firmware adds
}

// Measure returns the profile of a guest that boots from these files. The name identifies the program and its version.
// The profile contains the registers mrtd, rtmr1 and rtmr2, and all their parts. Its ACPI policy is [attest.ACPIOff] if
// the command line contains acpi=off, and is empty otherwise.
func Measure(name string, f Files) (attest.Profile, error) {
	fail := func(err error) (attest.Profile, error) {
		return attest.Profile{}, fmt.Errorf("image: measure %s: %w", name, err)
	}
	if len(f.Initrd) == 0 {
		return fail(errors.New("the initrd is empty"))
	}
	if i := strings.IndexFunc(f.CommandLine, func(r rune) bool { return r < ' ' || r > '~' }); i >= 0 || len(f.CommandLine) > maxCommandLine {
		return fail(fmt.Errorf("the command line is not ASCII, or has more than %d bytes", maxCommandLine))
	}
	firmware, err := measureFirmware(f.Firmware)
	if err != nil {
		return fail(err)
	}
	first, err := initrdFirst(f.Firmware)
	if err != nil {
		return fail(err)
	}
	kernel, err := measureKernel(f.Kernel)
	if err != nil {
		return fail(err)
	}
	line := f.CommandLine + " initrd=initrd"
	if first {
		line = "initrd=initrd " + f.CommandLine
	}
	action := func(name string) attest.Event {
		return attest.Event{Register: "rtmr1", Name: name, Digest: measure.Digest([]byte(name))}
	}
	parts := []attest.Event{
		{Register: "rtmr1", Name: "kernel", Digest: kernel},
		action("Calling EFI Application from Boot Option"),
		{Register: "rtmr1", Name: "separator", Digest: measure.Digest(make([]byte, 4))},
		action("Exit Boot Services Invocation"),
		action("Exit Boot Services Returned with Success"),
		{Register: "rtmr2", Name: "command line", Digest: measure.Digest(utf16(line))},
		{Register: "rtmr2", Name: "initrd", Digest: measure.Digest(f.Initrd)},
	}
	p := attest.Profile{Name: name, Kind: tdx.Kind, Registers: measure.Registers(parts), Parts: parts}
	p.Registers["mrtd"] = firmware
	if IgnoresACPI(f.CommandLine) {
		p.ACPI = attest.ACPIOff
	}
	return p, nil
}

// kernelParameter matches one parameter of a kernel command line, which may contain spaces between double quotes.
var kernelParameter = regexp.MustCompile(`(?:[^\s"]|"[^"]*"?)+`)

// IgnoresACPI reports whether a kernel with this command line ignores ACPI tables, which is the case if it contains
// acpi=off and no other value for acpi.
func IgnoresACPI(commandLine string) bool {
	off := false
	for _, word := range kernelParameter.FindAllString(commandLine, -1) {
		if word == "--" || word == `"--"` { // The remaining arguments are for the init process.
			break
		}
		if strings.HasPrefix(strings.TrimPrefix(word, `"`), "acpi=") {
			if word != "acpi=off" {
				return false
			}
			off = true
		}
	}
	return off
}
