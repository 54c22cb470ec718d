package image

import (
	"bytes"
	"cmp"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

var errNoKernel = errors.New("the kernel is not an EFI executable: use an x86-64 kernel with an EFI stub, such as Debian's")

// measureKernel returns the digest that the firmware measures when it starts the kernel. This is the Authenticode hash,
// which excludes the checksum and the signatures of the PE file.
func measureKernel(kernel []byte) (attest.Digest, error) {
	const (
		checksum     = 64  // offset of CheckSum (4 bytes) in the optional header
		headerSize   = 60  // offset of SizeOfHeaders in the optional header
		directories  = 112 // offset of the data directories (8 bytes each) in the optional header
		signatures   = 4   // index of the certificate table among the data directories
		sectionSize  = 40
		optionalSize = directories + (signatures+1)*8
	)
	le := binary.LittleEndian
	size := uint64(len(kernel))
	if size < 0x40 || string(kernel[:2]) != "MZ" {
		return nil, errNoKernel
	}
	coff := uint64(le.Uint32(kernel[0x3c:])) + 4
	optional := coff + 20
	if optional+optionalSize > size || string(kernel[coff-4:coff]) != "PE\x00\x00" || le.Uint16(kernel[optional:]) != 0x20b {
		return nil, errNoKernel
	}
	headers := uint64(le.Uint32(kernel[optional+headerSize:]))
	table := optional + uint64(le.Uint16(kernel[coff+16:]))
	count := uint64(le.Uint16(kernel[coff+2:]))
	directory := optional + directories + signatures*8
	signed := uint64(le.Uint32(kernel[directory+4:])) // size of the signatures at the end of the file
	if headers > size || headers < directory+8 || table+count*sectionSize > size || signed > size {
		return nil, errNoKernel
	}
	h := sha512.New384()
	h.Write(kernel[:optional+checksum])
	h.Write(kernel[optional+checksum+4 : directory])
	h.Write(kernel[directory+8 : headers])

	type part struct{ offset, size uint64 }
	var parts []part
	for i := range count {
		s := kernel[table+i*sectionSize:]
		if p := (part{uint64(le.Uint32(s[20:])), uint64(le.Uint32(s[16:]))}); p.size > 0 {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.offset, b.offset) })
	hashed := headers
	for _, p := range parts {
		if p.offset+p.size > size || hashed+p.size > size {
			return nil, errNoKernel
		}
		h.Write(kernel[p.offset : p.offset+p.size])
		hashed += p.size
	}
	if hashed+signed > size {
		return nil, errNoKernel
	}
	h.Write(kernel[hashed : size-signed])
	return h.Sum(nil), nil
}

// utf16 encodes an ASCII string as null-terminated UTF-16LE, as the firmware passes it to the kernel.
func utf16(s string) []byte {
	out := new(bytes.Buffer)
	for _, r := range []byte(s) {
		out.Write([]byte{r, 0})
	}
	out.Write([]byte{0, 0})
	return out.Bytes()
}
