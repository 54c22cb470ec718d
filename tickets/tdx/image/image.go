// Package image computes what a virtual machine with Intel TDX measures when it boots, from the files that it is started
// with. So the profile of a program, see package tickets/attest, can be made without such a machine.
//
// Attestation is experimental: it has never run on real hardware.
//
// The result is for machines that QEMU starts directly with a kernel, an initrd and a command line, with the firmware OVMF
// of Debian 13 or later. The formulas are tested with firmware and kernels of Debian, and with logs of real machines. No
// machine with TDX has confirmed them together: compare one with "mosaik tdx check" first.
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

// maxCommandLine is the greatest length of a command line that the kernel reads, in bytes.
const maxCommandLine = 2047

// Files are what QEMU gets: -bios, -kernel, -initrd and -append.
type Files struct {
	Firmware, Kernel, Initrd []byte
	CommandLine              string // in ASCII, without "initrd=initrd", which the firmware adds
}

// Measure returns the profile of a machine that is booted with these files. The name is of the program and its version. The
// profile has the registers mrtd, rtmr1 and rtmr2, and all parts. It says [attest.ACPIOff] if the command line has acpi=off,
// and nothing about ACPI otherwise.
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

// parameter matches one parameter of a kernel's command line. Spaces between double quotes do not end it.
var parameter = regexp.MustCompile(`(?:[^\s"]|"[^"]*"?)+`)

// IgnoresACPI reports whether the kernel ignores ACPI tables: the command line has acpi=off and no other value for acpi.
func IgnoresACPI(commandLine string) bool {
	off := false
	for _, word := range parameter.FindAllString(commandLine, -1) {
		if word == "--" || word == `"--"` { // the rest is for the first process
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
