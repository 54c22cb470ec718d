package tdx

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// A quote has these parts, with integers in little-endian order:
//
//	 48 bytes  header: version, type of key, type of machine, vendor of the quoting enclave
//	  6 bytes  in version 5 only: type and size of the body
//	584 bytes  body: measurements, attributes and the report; in version 5 up to 1024 bytes
//	  4 bytes  size of the rest
//	 64 bytes  signature of all before the size, with the quoting enclave's key for this machine
//	 64 bytes  that key
//	  6 bytes  type and size of the rest
//	384 bytes  report of the quoting enclave, which has a digest of the key
//	 64 bytes  signature of the report, with the processor's key
//	2+n bytes  data that is in the digest too
//	6+n bytes  certificates of the processor's key, as PEM
const (
	headerSize  = 48
	bodySize    = 584
	maxBodySize = 1024
	reportSize  = 384
	maxQuote    = 64 << 10

	keyP256      = 2    // type of key: ECDSA with P-256
	teeTDX       = 0x81 // type of machine
	certReport   = 6    // type of certification data: a report of the quoting enclave
	certChain    = 5    // type of certification data: certificates as PEM
	quoteVersion = 4    // the lower of the two versions
)

// intelQE is the id of Intel as the vendor of the quoting enclave.
var intelQE = []byte{0x93, 0x9a, 0x72, 0x33, 0xf7, 0x9c, 0x4c, 0xa9, 0x94, 0x0a, 0x0d, 0xb3, 0x95, 0x7f, 0x06, 0x07}

// quote is a parsed quote. It shares memory with what it was parsed from.
type quote struct {
	version   uint16
	signed    []byte // header and body
	body      body
	signature []byte // of signed
	key       []byte // that made it

	qe          report
	qeSigned    []byte // the bytes of qe
	qeSignature []byte
	qeData      []byte // what qe has the digest of, besides key
	chain       []byte
}

// body is what the processor says about the guest.
type body struct {
	svn              []byte // versions of the TDX module and of the processor's firmware for TDX
	moduleSigner     []byte
	moduleAttributes []byte
	attributes       uint64 // of the guest
	registers        map[string]attest.Digest
	report           [64]byte
	serviceTD        bool // MRSERVICETD, which only version 5 has, is not zero
}

// report is what the processor says about the quoting enclave.
type report struct {
	misc, attributes, signer []byte
	product, svn             uint16
	data                     []byte
}

// cursor cuts parts from a byte string. After the first part that is missing all others are empty.
type cursor struct {
	b       []byte
	missing bool
}

func (c *cursor) cut(n int) []byte {
	if c.missing || n < 0 || n > len(c.b) {
		c.missing = true
		return make([]byte, min(max(n, 0), maxBodySize))
	}
	part := c.b[:n:n]
	c.b = c.b[n:]
	return part
}

func (c *cursor) uint16() uint16 { return binary.LittleEndian.Uint16(c.cut(2)) }
func (c *cursor) uint32() uint32 { return binary.LittleEndian.Uint32(c.cut(4)) }

// sized cuts a part that has its size in front.
func (c *cursor) sized() []byte {
	n := c.uint32()
	if c.missing || uint64(n) > uint64(len(c.b)) {
		c.missing = true
		return nil
	}
	return c.cut(int(n))
}

var errShort = errors.New("the quote is damaged: it is too short")

// parseQuote checks the form of a quote and none of its signatures.
func parseQuote(text []byte) (*quote, error) {
	if len(text) > maxQuote {
		return nil, fmt.Errorf("the quote has %d bytes, want at most %d", len(text), maxQuote)
	}
	c := &cursor{b: text}
	header := &cursor{b: c.cut(headerSize)}
	q := &quote{version: header.uint16()}
	key, tee := header.uint16(), header.uint32()
	header.cut(4)
	vendor := header.cut(len(intelQE))
	switch {
	case c.missing:
		return nil, errShort
	case q.version != quoteVersion && q.version != quoteVersion+1:
		return nil, fmt.Errorf("the quote has version %d, want %d or %d", q.version, quoteVersion, quoteVersion+1)
	case tee != teeTDX:
		return nil, fmt.Errorf("the quote is of machine type %#x, want %#x for TDX", tee, teeTDX)
	case key != keyP256:
		return nil, fmt.Errorf("the quote is signed with a key of type %d, want %d for P-256", key, keyP256)
	case !bytes.Equal(vendor, intelQE):
		return nil, fmt.Errorf("the quoting enclave is of vendor %x, want Intel's %x", vendor, intelQE)
	}
	size := bodySize
	if q.version > quoteVersion {
		kind := c.uint16()
		if size = int(c.uint32()); kind < 2 || kind > 4 || size < bodySize || size > maxBodySize {
			return nil, fmt.Errorf("the quote has a body of type %d with %d bytes, want one of a TDX guest", kind, size)
		}
	}
	guest := c.cut(size)
	q.signed = text[:len(text)-len(c.b)]
	rest := &cursor{b: c.sized()}
	if c.missing {
		return nil, errShort
	}
	if len(bytes.Trim(c.b, "\x00")) > 0 {
		return nil, errors.New("the quote is damaged: there are bytes behind its end")
	}
	q.body = parseBody(guest)
	return q, q.parseSignatures(rest)
}

// parseBody reads a body with at least bodySize bytes.
func parseBody(b []byte) body {
	c := &cursor{b: b}
	out := body{registers: make(map[string]attest.Digest)}
	out.svn = c.cut(16)
	c.cut(48) // measurement of the TDX module; its version and signer are checked
	out.moduleSigner, out.moduleAttributes = c.cut(48), c.cut(8)
	out.attributes = binary.LittleEndian.Uint64(c.cut(8))
	c.cut(8) // features of the processor that the guest can use
	for _, name := range []string{"mrtd", "mrconfigid", "mrowner", "mrownerconfig", "rtmr0", "rtmr1", "rtmr2", "rtmr3"} {
		out.registers[name] = bytes.Clone(c.cut(48))
	}
	copy(out.report[:], c.cut(64))
	c.cut(16) // current version of the TDX module
	out.serviceTD = len(bytes.Trim(c.cut(48), "\x00")) > 0
	return out
}

// parseSignatures reads what follows the body.
func (q *quote) parseSignatures(c *cursor) error {
	q.signature, q.key = c.cut(64), c.cut(64)
	kind := c.uint16()
	inner := &cursor{b: c.sized()}
	if !c.missing && kind != certReport {
		return fmt.Errorf("the quote has certification data of type %d, want %d", kind, certReport)
	}
	q.qeSigned, q.qeSignature = inner.cut(reportSize), inner.cut(64)
	q.qeData = inner.cut(int(inner.uint16()))
	kind = inner.uint16()
	q.chain = inner.sized()
	switch {
	case c.missing, inner.missing:
		return errShort
	case kind != certChain:
		return fmt.Errorf("the quote has certificates of type %d, want %d for PEM", kind, certChain)
	case len(c.b) > 0, len(inner.b) > 0:
		return errors.New("the quote is damaged: its sizes do not fit")
	}
	q.qe = parseReport(q.qeSigned)
	return nil
}

func parseReport(b []byte) report {
	return report{
		misc: b[16:20], attributes: b[48:64], signer: b[128:160],
		product: binary.LittleEndian.Uint16(b[256:]), svn: binary.LittleEndian.Uint16(b[258:]),
		data: b[320:384],
	}
}
