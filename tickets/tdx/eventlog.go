package tdx

import (
	"bytes"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/measure"
)

// A guest's event log (CCEL) uses the TCG crypto-agile format. The first event has a legacy layout and describes the
// log. All other events have this layout:
//
//	4 bytes      register: 1 to 4 for rtmr0 to rtmr3
//	4 bytes      event type
//	4 bytes      number of digests
//	2+n bytes    algorithm and digest, for each digest
//	4+n bytes    the measured data, or its name
const (
	firstEventSize = 32 // size of the first event without its data
	maxEvents      = 1000
	sha384         = 0x0c // id of the only algorithm that TDX uses

	eventNoAction     = 0x3 // not measured
	eventSeparator    = 0x4
	eventTag          = 0x6
	eventPlatform     = 0xa
	eventText         = 0xd
	eventVariable     = 0x80000001
	eventBoot         = 0x80000002
	eventApplication  = 0x80000003
	eventAction       = 0x80000007
	eventAuthority    = 0x800000e0
	maxEventName      = 60
	variableNameStart = 32 // follows the GUID (16 bytes), the name length (8) and the value length (8)
)

var errLog = errors.New("the event log is malformed")

// parseLog parses an event log, and returns its events and its size without the padding.
func parseLog(raw []byte) (events []attest.Event, size int, err error) {
	c := &cursor{b: raw}
	c.next(firstEventSize - 4)
	c.nextPrefixed()
	for size = len(raw) - len(c.b); len(c.b) > 0 && !c.truncated; size = len(raw) - len(c.b) {
		register := c.uint32()
		if register == 0 || register == 1<<32-1 { // padding
			break
		}
		kind, digests := c.uint32(), c.uint32()
		if register > 4 || digests != 1 {
			return nil, 0, errLog
		}
		algorithm := c.uint16()
		digest, data := c.next(sha512.Size384), c.nextPrefixed()
		if c.truncated || algorithm != sha384 || len(events) == maxEvents {
			return nil, 0, errLog
		}
		if kind != eventNoAction {
			events = append(events, attest.Event{Register: fmt.Sprint("rtmr", register-1), Name: eventName(kind, data), Digest: bytes.Clone(digest)})
		}
	}
	if c.truncated {
		return nil, 0, errLog
	}
	return events, size, nil
}

// eventName names the measured component. The names are stored in signed profiles, so they must not change.
func eventName(kind uint32, data []byte) string {
	switch kind {
	case eventSeparator:
		return "separator"
	case eventPlatform:
		if bytes.HasPrefix(data, []byte("ACPI")) {
			return "ACPI tables"
		}
	case eventTag: // measured by the kernel's EFI stub
		switch {
		case bytes.Contains(data, []byte("LoadOptions")):
			return "command line"
		case bytes.Contains(data, []byte("initrd")):
			return "initrd"
		}
	case eventApplication:
		// a kernel that the host passes to the firmware
		if bytes.Contains(data, []byte("k\x00e\x00r\x00n\x00e\x00l\x00")) {
			return "kernel"
		}
		return "EFI application"
	case eventVariable, eventBoot, eventAuthority:
		if len(data) >= variableNameStart {
			n := binary.LittleEndian.Uint64(data[16:])
			if name := data[variableNameStart:]; n <= maxEventName && int(n)*2 <= len(name) {
				return "variable " + printable(fromUTF16(name[:n*2]))
			}
		}
	case eventText, eventAction:
		return printable(string(bytes.Trim(data, "\x00")))
	}
	return fmt.Sprintf("event %#x", kind)
}

func fromUTF16(b []byte) string {
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = binary.LittleEndian.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}

// printable truncates s and replaces its non-printable characters.
func printable(s string) string {
	s = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, " "))
	if runes := []rune(s); len(runes) > maxEventName {
		s = string(runes[:maxEventName]) + "…"
	}
	return s
}

// verifiedEvents returns the events of the registers that the log reproduces. It omits registers that the guest has
// extended since it booted.
func verifiedEvents(log []byte, registers map[string]attest.Digest) []attest.Event {
	events, _, err := parseLog(log)
	if err != nil {
		return nil // The log is optional; the registers are authoritative.
	}
	found := measure.Registers(events)
	return slices.DeleteFunc(events, func(e attest.Event) bool { return !bytes.Equal(found[e.Register], registers[e.Register]) })
}
