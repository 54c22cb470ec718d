package p2p

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// The control stream is the first stream of every connection. The dialer opens it, and the two sides exchange the
// hello:
//
//	dialer   -> hello{network, versions, incarnation, dial sequence number, nonce}
//	acceptor -> hello{network, versions, incarnation, 0, nonce}
//	dialer   -> proof{mac…}     one per network secret, and a zero proof if the secret is absent or optional
//	acceptor -> proof{mac}      for a secret that both sides know, or a zero proof if both sides accept that
//
// A host has several secrets during a secret rotation.
//
// To reject the peer, a side sends a close frame with the reason instead of its next message, and closes the connection
// with the same code. After the hello, the stream carries heartbeats until a close frame is sent. A close frame with
// CodeSupplanted also carries the newer incarnation and the time since it was last seen, because the receiver may have
// to raise its incarnation, if the newer incarnation belongs to an earlier run of the same node.
const (
	controlProtocol   = "hello/1"
	maxControlFrame   = 4 << 10
	helloTimeout      = 5 * time.Second // for the whole hello, from when the connection is established
	closePollInterval = 5 * time.Millisecond

	maxProofs = 1 + transport.MaxFormerSecrets

	proofPurpose = "mosaik network secret v1"
)

// The first byte of a control frame is its type.
const (
	frameHello byte = iota + 1
	frameProof
	framePing
	framePong
	frameClose
)

const helloSize = 1 + id.Size + 1 + 1 + 8 + 8 + handshake.NonceSize

type hello struct {
	network     id.ID
	versions    transport.Versions
	incarnation transport.Incarnation
	dialSeq     uint64 // increases with each connection that the sender dials; zero from the acceptor
	nonce       handshake.Nonce
}

func (m *hello) encode() []byte {
	b := append([]byte{frameHello}, m.network[:]...)
	b = append(b, m.versions.Min, m.versions.Max)
	b = binary.BigEndian.AppendUint64(b, uint64(m.incarnation))
	b = binary.BigEndian.AppendUint64(b, m.dialSeq)
	return append(b, m.nonce[:]...)
}

// errBadFrame reports an unexpected or malformed control frame.
var errBadFrame = &link.CloseError{Code: link.CodeProtocolViolation}

func decodeHello(b []byte) (m hello, err error) {
	if len(b) != helloSize || b[0] != frameHello {
		return m, errBadFrame
	}
	b = b[1+copy(m.network[:], b[1:]):]
	m.versions = transport.Versions{Min: b[0], Max: b[1]}
	m.incarnation = transport.Incarnation(binary.BigEndian.Uint64(b[2:]))
	m.dialSeq = binary.BigEndian.Uint64(b[10:])
	copy(m.nonce[:], b[18:])
	if m.incarnation <= 0 {
		return m, errBadFrame
	}
	return m, nil
}

func encodeProofs(proofs []handshake.Proof) []byte {
	b := []byte{frameProof}
	for _, p := range proofs {
		b = append(b, p[:]...)
	}
	return b
}

func decodeProofs(b []byte) ([]handshake.Proof, error) {
	if len(b) == 0 || b[0] != frameProof {
		return nil, errBadFrame
	}
	b = b[1:]
	n := len(b) / handshake.ProofSize
	if n < 1 || n > maxProofs || n*handshake.ProofSize != len(b) {
		return nil, errBadFrame
	}
	proofs := make([]handshake.Proof, n)
	for i := range proofs {
		copy(proofs[i][:], b[i*handshake.ProofSize:])
	}
	return proofs, nil
}

// openControl opens the control stream and runs the dialer's side of it.
func (c *conn) openControl() {
	if !c.claimControl() {
		return
	}
	defer close(c.controlDone)
	raw, err := c.raw.NewStream(network.WithNoDial(c.host.ctx, "hello"))
	if err != nil {
		c.fail(err)
		return
	}
	c.runControl(raw, (*control).initiate)
}

// acceptControl runs the acceptor's side of a control stream.
func (c *conn) acceptControl(raw network.Stream) {
	if c.dialed || !c.claimControl() {
		c.close(link.CodeProtocolViolation) // This is a second control stream, or the connection is already closed.
		raw.ResetWithError(network.StreamErrorCode(link.CodeOf(c.closedError())))
		return
	}
	defer close(c.controlDone)
	c.runControl(raw, (*control).respond)
}

// claimControl reserves the connection's only control stream. It returns false if the stream is already claimed or the
// connection is closed.
func (c *conn) claimControl() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.controlClaimed || c.closeErr != nil {
		return false
	}
	c.controlClaimed = true
	return true
}

func (c *conn) isControlClaimed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.controlClaimed
}

// runControl performs the hello with the given function, and then runs the heartbeat until the connection closes.
func (c *conn) runControl(raw network.Stream, exchange func(*control) (hello, time.Duration, error)) {
	if err := raw.SetProtocol(scopeProtocol); err != nil {
		raw.ResetWithError(network.StreamErrorCode(link.CodeOverloaded))
		c.close(link.CodeOverloaded)
		return
	}
	c.mu.Lock()
	c.control = raw
	c.mu.Unlock()
	raw.SetDeadline(c.createdAt.Add(helloTimeout))
	ctl := newControl(c, raw)
	remote, rtt, err := exchange(ctl)
	if err == nil {
		if reason := c.markUsable(remote, rtt); reason != nil {
			err = reason
		}
	}
	if err != nil {
		reason := c.classifyError(ctl.explainWriteError(err))
		c.markClosed(reason)
		if !reason.Remote {
			ctl.sendRejection(reason.Code)
		}
		c.teardown()
		return
	}
	ctl.readLoop()
}

// sendRejection sends the reason for a rejection, and briefly waits for the peer to close the connection.
func (ctl *control) sendRejection(code link.Code) {
	ctl.raw.SetDeadline(time.Now().Add(closeWait))
	if ctl.send(nil, ctl.conn.closeFrame(code)) != nil {
		return
	}
	io.Copy(io.Discard, ctl.raw)
}

// Sizes of a close frame. It has a type and a code. With CodeSupplanted, the newer incarnation and the milliseconds
// since it was last seen follow.
const (
	closeFrameSize      = 1 + 4
	supplantedFrameSize = closeFrameSize + 8 + 8
)

// closeFrame returns the frame that reports why this side closes the connection.
func (c *conn) closeFrame(code link.Code) []byte {
	if code != link.CodeSupplanted {
		return encodeClose(code)
	}
	return encodeSupplanted(c.host.newestOf(c.peer))
}

func encodeClose(code link.Code) []byte {
	return binary.BigEndian.AppendUint32([]byte{frameClose}, uint32(code))
}

func encodeSupplanted(newest transport.Incarnation, sinceSeen time.Duration) []byte {
	b := binary.BigEndian.AppendUint64(encodeClose(link.CodeSupplanted), uint64(newest))
	return binary.BigEndian.AppendUint64(b, uint64(sinceSeen.Milliseconds()))
}

// read returns the next frame. It returns a close frame as a *[link.CloseError].
func (ctl *control) read() ([]byte, error) {
	b, err := ctl.in.Next()
	if err != nil || len(b) == 0 || b[0] != frameClose {
		return b, err
	}
	reason := &link.CloseError{Remote: true}
	if len(b) >= closeFrameSize {
		reason.Code = link.Code(binary.BigEndian.Uint32(b[1:]))
	}
	switch {
	case len(b) == supplantedFrameSize && reason.Code == link.CodeSupplanted:
		newest, sinceSeen := binary.BigEndian.Uint64(b[closeFrameSize:]), binary.BigEndian.Uint64(b[closeFrameSize+8:])
		if newest > math.MaxInt64 || sinceSeen > uint64(transport.SilentForever.Milliseconds()) {
			return nil, errBadFrame
		}
		ctl.conn.host.handleSupplanted(ctl.conn.peer, transport.Incarnation(newest), time.Duration(sinceSeen)*time.Millisecond+ctl.conn.maxTransitTime())
	case len(b) != closeFrameSize || reason.Code == link.CodeSupplanted:
		return nil, errBadFrame
	}
	return nil, reason
}

// maxTransitTime returns an upper bound for how long a rejection was in flight, which adds to the age that the
// rejection reports. After the hello it returns zero, because the close frame then refers to an incarnation that has
// just started.
func (c *conn) maxTransitTime() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.helloDone {
		return 0
	}
	return time.Duration(monoNow()-c.helloSentAt.Load()) + time.Millisecond // The close frame rounds to milliseconds.
}

// fail closes the connection because of an error on its control stream.
func (c *conn) fail(err error) { c.closeWithReason(c.classifyError(err)) }

// classifyError converts an error on the control stream to a close reason.
func (c *conn) classifyError(err error) *link.CloseError {
	typed, ok := errors.AsType[*link.CloseError](closeError(err))
	switch reason := c.closeReason(); {
	case ok && typed.Code != link.CodeUnexpectedClose:
		return typed
	case reason != nil:
		return reason
	case isTimeout(err):
		return &link.CloseError{Code: link.CodeTimeout}
	case err == io.ErrUnexpectedEOF:
		return errBadFrame // The frame is truncated.
	default:
		return c.awaitRemoteReason()
	}
}

// awaitRemoteReason determines why the connection broke. It waits briefly, because a stream can be reset without a
// reason just before the connection is closed with a reason.
func (c *conn) awaitRemoteReason() *link.CloseError {
	for range closeWait / closePollInterval {
		if c.raw.IsClosed() {
			break
		}
		time.Sleep(closePollInterval)
	}
	if c.raw.IsClosed() {
		// libp2p reveals the reason only in the error of the next operation.
		s, err := c.raw.NewStream(c.host.ctx)
		if err == nil {
			s.Reset()
		} else if typed, ok := errors.AsType[*link.CloseError](closeError(err)); ok {
			return typed
		}
	}
	return &link.CloseError{Code: link.CodeUnexpectedClose, Remote: true}
}

// explainWriteError replaces a write error with the peer's close reason, which only a read can return.
func (ctl *control) explainWriteError(err error) error {
	if _, typed := errors.AsType[*link.CloseError](closeError(err)); typed || isTimeout(err) {
		return err
	}
	if _, e := ctl.read(); e != nil {
		return e
	}
	return err
}

// localHello returns this side's hello, and records its incarnation and the send time.
func (ctl *control) localHello() hello {
	c := ctl.conn
	m := hello{network: c.host.cfg.Network, versions: c.host.cfg.Versions, incarnation: c.host.Incarnation(), nonce: handshake.NewNonce()}
	c.sentIncarnation.Store(int64(m.incarnation))
	c.helloSentAt.Store(monoNow())
	if c.dialed {
		m.dialSeq = c.dialSeq
	}
	return m
}

// checkHello validates the peer's hello.
func (ctl *control) checkHello(m hello) error {
	h := ctl.conn.host
	if m.network != h.cfg.Network {
		return &link.CloseError{Code: link.CodeDifferentNetwork}
	}
	if _, err := h.cfg.Versions.Negotiate(m.versions); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bannedLocked(ctl.conn.peer) {
		return &link.CloseError{Code: link.CodeBanned}
	}
	if st := h.peers[ctl.conn.peer]; st != nil && m.incarnation < st.newest {
		return &link.CloseError{Code: link.CodeSupplanted}
	}
	return nil
}

func (ctl *control) initiate() (remote hello, rtt time.Duration, err error) {
	local, start := ctl.localHello(), time.Now()
	if err := ctl.send(append([]byte{byte(len(controlProtocol))}, controlProtocol...), local.encode()); err != nil {
		return remote, 0, err
	}
	if remote, err = ctl.readHello(); err != nil {
		return remote, 0, err
	}
	rtt = time.Since(start)
	h := ctl.conn.host
	hs := handshake.Context{
		Purpose: proofPurpose, Network: h.cfg.Network,
		Initiator: h.self, Acceptor: ctl.conn.peer, NonceI: local.nonce, NonceA: remote.nonce,
	}
	if err := ctl.send(nil, encodeProofs(h.credentials.prove(&hs, handshake.Initiator))); err != nil {
		return remote, 0, err
	}
	_, err = ctl.verify(&hs, h.credentials, handshake.Acceptor)
	return remote, rtt, err
}

func (ctl *control) respond() (remote hello, rtt time.Duration, err error) {
	remote, err = ctl.readHello()
	if err != nil && link.CodeOf(err) != link.CodeIncompatibleVersion {
		return remote, 0, err
	}
	local, start := ctl.localHello(), time.Now()
	// Respond even if the versions are incompatible, so that the peer can report both.
	if e := ctl.send(nil, local.encode()); e != nil || err != nil {
		return remote, 0, cmp.Or(err, e)
	}
	h := ctl.conn.host
	hs := handshake.Context{
		Purpose: proofPurpose, Network: h.cfg.Network,
		Initiator: ctl.conn.peer, Acceptor: h.self, NonceI: remote.nonce, NonceA: local.nonce,
	}
	common, err := ctl.verify(&hs, h.credentials, handshake.Initiator)
	if err != nil {
		return remote, 0, err
	}
	rtt = time.Since(start)
	return remote, rtt, ctl.send(nil, encodeProofs(common.prove(&hs, handshake.Acceptor)))
}

// readHello reads and validates the peer's hello.
func (ctl *control) readHello() (hello, error) {
	b, err := ctl.read()
	if err != nil {
		return hello{}, err
	}
	m, err := decodeHello(b)
	if err != nil {
		return hello{}, err
	}
	return m, ctl.checkHello(m)
}

// verify reads the peer's proofs and returns the credential that both sides have.
func (ctl *control) verify(hs *handshake.Context, local credentials, r handshake.Role) (common credentials, err error) {
	b, err := ctl.read()
	if err != nil {
		return common, err
	}
	proofs, err := decodeProofs(b)
	if err != nil {
		return common, err
	}
	common, ok := local.verify(hs, r, proofs)
	if !ok {
		return common, &link.CloseError{Code: link.CodeBadProof}
	}
	return common, nil
}
