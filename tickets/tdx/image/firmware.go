package image

import (
	"bytes"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

const (
	maxFirmwareSize = 64 << 20 // bytes
	pageSize        = 4096
	chunkSize       = 256 // bytes measured by one MR.EXTEND operation

	sectionExtend = 1 << 0 // the content is measured in addition to the address
	sectionLate   = 1 << 1 // the section is added after the measurement is final
	maxSections   = 64
)

// guid returns a GUID in the mixed-endian encoding of UEFI.
func guid(a uint32, b, c uint16, rest ...byte) []byte {
	out := binary.LittleEndian.AppendUint32(nil, a)
	out = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(out, b), c)
	return append(out, rest...)
}

var (
	tableFooter = guid(0x96b582de, 0x1fb2, 0x45f7, 0xba, 0xea, 0xa3, 0x66, 0xc5, 0x5a, 0x08, 0x2d)
	tdxMetadata = guid(0xe47a6535, 0x984a, 0x4798, 0x86, 0x5e, 0x46, 0x85, 0xa7, 0xbf, 0x8e, 0xc2)
)

var errNoTDX = errors.New("the firmware has no TDX metadata: use OVMF from Debian 13 or later")

// section is a region of the guest's initial memory.
type section struct {
	Offset, Size        uint32 // location in the firmware file
	Address, MemorySize uint64
	Kind, Attributes    uint32
}

// sections parses the TDX metadata (TDVF descriptor), which it locates through the GUID table at the end of the
// firmware.
func sections(firmware []byte) ([]section, error) {
	const trailerSize = 0x20 // bytes after the table
	if len(firmware) > maxFirmwareSize {
		return nil, fmt.Errorf("the firmware has %d bytes, want at most %d", len(firmware), maxFirmwareSize)
	}
	if len(firmware) < pageSize || !bytes.Equal(firmware[len(firmware)-trailerSize-16:len(firmware)-trailerSize], tableFooter) {
		return nil, errNoTDX
	}
	// An entry consists of its data, its total length (2 bytes) and its GUID. The last entry is the footer, whose
	// length covers the whole table.
	end := len(firmware) - trailerSize - 18
	size := int(binary.LittleEndian.Uint16(firmware[end:]))
	if size < 18 || size > end {
		return nil, errNoTDX
	}
	for table := firmware[max(0, end+18-size):end]; len(table) >= 18; {
		length := int(binary.LittleEndian.Uint16(table[len(table)-18:]))
		if length < 18 || length > len(table) {
			return nil, errNoTDX
		}
		if bytes.Equal(table[len(table)-16:], tdxMetadata) && length == 22 {
			back := uint64(binary.LittleEndian.Uint32(table[len(table)-22:]))
			if back > uint64(len(firmware)) {
				return nil, errNoTDX
			}
			return parseSections(firmware[uint64(len(firmware))-back:])
		}
		table = table[:len(table)-length]
	}
	return nil, errNoTDX
}

func parseSections(b []byte) ([]section, error) {
	const header, each = 16, 32
	if len(b) < header || string(b[:4]) != "TDVF" {
		return nil, errNoTDX
	}
	n := binary.LittleEndian.Uint32(b[12:])
	if n == 0 || n > maxSections || len(b) < header+int(n)*each {
		return nil, errNoTDX
	}
	all := make([]section, n)
	return all, binary.Read(bytes.NewReader(b[header:]), binary.LittleEndian, all)
}

// measureFirmware returns the mrtd register of a guest with this firmware. The TDX module computes mrtd while the host
// adds the firmware to the guest's memory, page by page.
func measureFirmware(firmware []byte) (attest.Digest, error) {
	all, err := sections(firmware)
	if err != nil {
		return nil, err
	}
	h := sha512.New384()
	step := func(name string, address uint64, content []byte) {
		var head [128]byte
		copy(head[:], name)
		binary.LittleEndian.PutUint64(head[16:], address)
		h.Write(head[:])
		h.Write(content)
	}
	for _, s := range all {
		if s.Attributes&sectionLate != 0 {
			continue
		}
		if s.MemorySize%pageSize != 0 || s.MemorySize > maxFirmwareSize || uint64(s.Offset)+uint64(s.Size) > uint64(len(firmware)) ||
			s.Attributes&sectionExtend != 0 && uint64(s.Size) != s.MemorySize {
			return nil, fmt.Errorf("the firmware's TDX metadata has an invalid section at %#x", s.Address)
		}
		for at := uint64(0); at < s.MemorySize; at += pageSize {
			step("MEM.PAGE.ADD", s.Address+at, nil)
			if s.Attributes&sectionExtend == 0 {
				continue
			}
			for in := at; in < at+pageSize; in += chunkSize {
				step("MR.EXTEND", s.Address+in, firmware[uint64(s.Offset)+in:][:chunkSize])
			}
		}
	}
	return h.Sum(nil), nil
}
