package image

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/ulikunitz/xz/lzma"
)

// Most of the firmware is in an LZMA-compressed volume, which is the content of a GUID-defined section with this
// header:
//
//	3 bytes   size, or ff ff ff
//	1 byte    type
//	4 bytes   extended size, only if the size is ff ff ff
//	16 bytes  GUID of the compression format
//	2 bytes   offset of the content from the start of the section
//	2 bytes   attributes
const (
	sectionGuided = 2 // type of a GUID-defined section

	maxVolumes     = 4  // Debian's firmware has one
	maxRatio       = 16 // limits the size of all volumes relative to the firmware; Debian's ratio is 4
	lzmaProperties = 0x5d
)

var lzmaSection = guid(0xee4e5898, 0x3914, 0x4259, 0x9d, 0x6e, 0xdc, 0x7b, 0xd7, 0x94, 0x03, 0xcf)

// initrdFirst reports whether the firmware prepends "initrd=initrd" to the kernel command line, rather than appending
// it. It finds the string in a volume, where it has a space on the side of the command line.
func initrdFirst(firmware []byte) (bool, error) {
	left := maxRatio * uint64(len(firmware))
	for at, tried := 0, 0; len(firmware) >= pageSize && tried < maxVolumes; { // Each attempt allocates a decompressor.
		i := bytes.Index(firmware[at:], lzmaSection)
		if i < 0 {
			break
		}
		volume, size := openVolume(sectionContent(firmware, at+i), left)
		at += i + len(lzmaSection)
		if volume == nil {
			continue
		}
		tried++
		left -= size
		switch findFirst(volume, "\x00initrd=initrd \x00", " initrd=initrd\x00") {
		case 0:
			return true, nil
		case 1:
			return false, nil
		}
	}
	return false, errors.New("cannot determine how the firmware starts a kernel: use OVMF from Debian 13 or later")
}

// sectionContent returns the firmware from the start of a section's content, given the offset of the section's GUID. It
// returns nil if the GUID is not part of a section header.
func sectionContent(firmware []byte, guidOffset int) []byte {
	start, rest := guidOffset-4, firmware[guidOffset+len(lzmaSection):]
	if guidOffset >= 8 && bytes.Equal(firmware[guidOffset-8:guidOffset-4], []byte{0xff, 0xff, 0xff, sectionGuided}) {
		start = guidOffset - 8
	} else if start < 0 || firmware[guidOffset-1] != sectionGuided {
		return nil
	}
	if len(rest) < 4 {
		return nil
	}
	start += int(binary.LittleEndian.Uint16(rest))
	if start < len(firmware)-len(rest)+4 || start > len(firmware) {
		return nil
	}
	return firmware[start:]
}

// openVolume returns a decompressing reader for a volume of at most maxSize bytes, or nil if b does not start with such
// a volume.
func openVolume(b []byte, maxSize uint64) (volume io.Reader, size uint64) {
	const header = 13 // properties (1 byte), dictionary size (4), uncompressed size (8)
	if len(b) < header || b[0] != lzmaProperties {
		return nil, 0
	}
	size = binary.LittleEndian.Uint64(b[5:])
	if size > maxSize {
		return nil, 0
	}
	r, err := lzma.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, 0
	}
	return r, size
}

// findFirst returns the index of the pattern that it finds first in a volume, or -1 if it finds none.
func findFirst(volume io.Reader, patterns ...string) int {
	const overlap = 32 // must exceed the length of each pattern
	window, kept := make([]byte, 16<<10), 0
	for {
		n, err := volume.Read(window[kept:])
		seen := window[:kept+n]
		for i, pattern := range patterns {
			if bytes.Contains(seen, []byte(pattern)) {
				return i
			}
		}
		if err != nil {
			return -1
		}
		kept = copy(window, seen[max(0, len(seen)-overlap):])
	}
}
