package tdx

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// A quote has the following layout. Integers are little-endian.
//
//	 48 bytes  header: version, key type, TEE type, vendor of the quoting enclave
//	  6 bytes  type and size of the body (version 5 only)
//	584 bytes  body: measurements, attributes and report data; up to 1024 bytes in version 5
//	  4 bytes  size of the remainder
//	 64 bytes  signature of the header and the body, by the attestation key
//	 64 bytes  attestation key of the quoting enclave
//	  6 bytes  type and size of the remainder
//	384 bytes  report of the quoting enclave, which contains a digest of the attestation key
//	 64 bytes  signature of that report, by the processor's key (PCK)
//	2+n bytes  authentication data, which the digest also covers
//	6+n bytes  PCK certificate chain, in PEM
const (
	headerSize   = 48
	bodySize     = 584
	maxBodySize  = 1024
	reportSize   = 384
	maxQuoteSize = 64 << 10

	keyP256      = 2    // key type: ECDSA with P-256
	teeTDX       = 0x81 // TEE type
	certReport   = 6    // certification data type: report of the quoting enclave
	certChain    = 5    // certification data type: PEM certificate chain
	quoteVersion = 4    // the lower of the two supported versions
)

// intelQE is Intel's vendor id in the quote header.
var intelQE = []byte{0x93, 0x9a, 0x72, 0x33, 0xf7, 0x9c, 0x4c, 0xa9, 0x94, 0x0a, 0x0d, 0xb3, 0x95, 0x7f, 0x06, 0x07}

// quote is a parsed quote. Its slices alias the input.
type quote struct {
	version   uint16
	signed    []byte // header and body
	body      body
	signature []byte // signature of signed
	key       []byte // attestation key that made the signature

	qe          enclaveReport
	qeSigned    []byte // raw bytes of qe
	qeSignature []byte
	qeData      []byte // authentication data; qe contains the digest of key and qeData
	chain       []byte
}

// body is the processor's report about the guest.
type body struct {
	svn              []byte // security versions of the TDX module and of the processor's TDX firmware
	moduleSigner     []byte
	moduleAttributes []byte
	attributes       uint64 // attributes of the guest
	registers        map[string]attest.Digest
	report           [64]byte
	serviceTD        bool // whether MRSERVICETD (version 5 only) is nonzero
}

// enclaveReport is the processor's report about the quoting enclave.
type enclaveReport struct {
	misc, attributes, signer []byte
	product, svn             uint16
	data                     []byte
}

// cursor reads consecutive fields from a byte slice. After the first short read, it sets truncated and returns zeros.
type cursor struct {
	b         []byte
	truncated bool
}

func (c *cursor) next(n int) []byte {
	if c.truncated || n < 0 || n > len(c.b) {
		c.truncated = true
		return make([]byte, min(max(n, 0), maxBodySize))
	}
	part := c.b[:n:n]
	c.b = c.b[n:]
	return part
}

func (c *cursor) uint16() uint16 { return binary.LittleEndian.Uint16(c.next(2)) }
func (c *cursor) uint32() uint32 { return binary.LittleEndian.Uint32(c.next(4)) }

// nextPrefixed reads a field that is prefixed with its 32-bit length.
func (c *cursor) nextPrefixed() []byte {
	n := c.uint32()
	if c.truncated || uint64(n) > uint64(len(c.b)) {
		c.truncated = true
		return nil
	}
	return c.next(int(n))
}

var errShort = errors.New("the quote is malformed: too short")

// parseQuote checks the format of a quote, but none of its signatures.
func parseQuote(raw []byte) (*quote, error) {
	if len(raw) > maxQuoteSize {
		return nil, fmt.Errorf("the quote has %d bytes, want at most %d", len(raw), maxQuoteSize)
	}
	c := &cursor{b: raw}
	header := &cursor{b: c.next(headerSize)}
	q := &quote{version: header.uint16()}
	key, tee := header.uint16(), header.uint32()
	header.next(4)
	vendor := header.next(len(intelQE))
	switch {
	case c.truncated:
		return nil, errShort
	case q.version != quoteVersion && q.version != quoteVersion+1:
		return nil, fmt.Errorf("the quote has version %d, want %d or %d", q.version, quoteVersion, quoteVersion+1)
	case tee != teeTDX:
		return nil, fmt.Errorf("the quote has TEE type %#x, want %#x for TDX", tee, teeTDX)
	case key != keyP256:
		return nil, fmt.Errorf("the quote is signed with a key of type %d, want %d for P-256", key, keyP256)
	case !bytes.Equal(vendor, intelQE):
		return nil, fmt.Errorf("the quoting enclave has vendor %x, want Intel's %x", vendor, intelQE)
	}
	size := bodySize
	if q.version > quoteVersion {
		kind := c.uint16()
		size = int(c.uint32())
		if kind < 2 || kind > 4 || size < bodySize || size > maxBodySize {
			return nil, fmt.Errorf("the quote has a body of type %d with %d bytes, want a TD report", kind, size)
		}
	}
	guest := c.next(size)
	q.signed = raw[:len(raw)-len(c.b)]
	rest := &cursor{b: c.nextPrefixed()}
	if c.truncated {
		return nil, errShort
	}
	if len(bytes.Trim(c.b, "\x00")) > 0 {
		return nil, errors.New("the quote is malformed: trailing data after its end")
	}
	q.body = parseBody(guest)
	return q, q.parseSignatures(rest)
}

// parseBody parses a body of at least bodySize bytes.
func parseBody(b []byte) body {
	c := &cursor{b: b}
	out := body{registers: make(map[string]attest.Digest)}
	out.svn = c.next(16)
	c.next(48) // MRSEAM; the module's version and signer are checked instead
	out.moduleSigner, out.moduleAttributes = c.next(48), c.next(8)
	out.attributes = binary.LittleEndian.Uint64(c.next(8))
	c.next(8) // XFAM, the processor features available to the guest
	for _, name := range []string{"mrtd", "mrconfigid", "mrowner", "mrownerconfig", "rtmr0", "rtmr1", "rtmr2", "rtmr3"} {
		out.registers[name] = bytes.Clone(c.next(48))
	}
	copy(out.report[:], c.next(64))
	c.next(16) // current version of the TDX module
	out.serviceTD = len(bytes.Trim(c.next(48), "\x00")) > 0
	return out
}

// parseSignatures parses the signature data that follows the body.
func (q *quote) parseSignatures(c *cursor) error {
	q.signature, q.key = c.next(64), c.next(64)
	kind := c.uint16()
	inner := &cursor{b: c.nextPrefixed()}
	if !c.truncated && kind != certReport {
		return fmt.Errorf("the quote has certification data of type %d, want %d", kind, certReport)
	}
	q.qeSigned, q.qeSignature = inner.next(reportSize), inner.next(64)
	q.qeData = inner.next(int(inner.uint16()))
	kind = inner.uint16()
	q.chain = inner.nextPrefixed()
	switch {
	case c.truncated, inner.truncated:
		return errShort
	case kind != certChain:
		return fmt.Errorf("the quote has certificates of type %d, want %d for PEM", kind, certChain)
	case len(c.b) > 0, len(inner.b) > 0:
		return errors.New("the quote is malformed: inconsistent sizes")
	}
	q.qe = parseEnclaveReport(q.qeSigned)
	return nil
}

func parseEnclaveReport(b []byte) enclaveReport {
	return enclaveReport{
		misc: b[16:20], attributes: b[48:64], signer: b[128:160],
		product: binary.LittleEndian.Uint16(b[256:]), svn: binary.LittleEndian.Uint16(b[258:]),
		data: b[320:384],
	}
}
