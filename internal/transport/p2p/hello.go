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
	"github.com/mosaik-go/mosaik/internal/handshake"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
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
// to raise its own incarnation above that of an earlier run.
const (
	controlProtocol = "hello/1"
	controlFrameMax = 4 << 10
	helloTimeout    = 5 * time.Second // for the whole hello, from when the connection is established
	causePoll       = 5 * time.Millisecond

	proofsMost = 1 + transport.FormerSecretsMost

	proofPurpose = "mosaik network secret v1"
)

// The first byte of a control frame is its type.
const (
	frameHello byte = iota + 1
	frameProof
	framePing
	framePong
	frameGoodbye
)

const helloSize = 1 + id.Size + 1 + 1 + 8 + 8 + handshake.NonceSize

type hello struct {
	network     id.ID
	speaks      transport.Versions
	incarnation transport.Incarnation
	order       uint64 // increases with each connection that the sender dials; zero from the acceptor
	nonce       handshake.Nonce
}

func (m *hello) encode() []byte {
	b := append([]byte{frameHello}, m.network[:]...)
	b = append(b, m.speaks.Min, m.speaks.Max)
	b = binary.BigEndian.AppendUint64(b, uint64(m.incarnation))
	b = binary.BigEndian.AppendUint64(b, m.order)
	return append(b, m.nonce[:]...)
}

// errBadFrame reports an unexpected or malformed control frame.
var errFrame = &link.CloseError{Code: link.CodeProtocolViolation}

func decodeHello(b []byte) (m hello, err error) {
	if len(b) != helloSize || b[0] != frameHello {
		return m, errFrame
	}
	b = b[1+copy(m.network[:], b[1:]):]
	m.speaks = transport.Versions{Min: b[0], Max: b[1]}
	m.incarnation = transport.Incarnation(binary.BigEndian.Uint64(b[2:]))
	m.order = binary.BigEndian.Uint64(b[10:])
	copy(m.nonce[:], b[18:])
	if m.incarnation <= 0 {
		return m, errFrame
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
		return nil, errFrame
	}
	b = b[1:]
	n := len(b) / handshake.ProofSize
	if n < 1 || n > proofsMost || n*handshake.ProofSize != len(b) {
		return nil, errFrame
	}
	proofs := make([]handshake.Proof, n)
	for i := range proofs {
		copy(proofs[i][:], b[i*handshake.ProofSize:])
	}
	return proofs, nil
}

// openControl opens the control stream and runs the dialer's side of it.
func (c *conn) dial() {
	if !c.begin() {
		return
	}
	defer close(c.controlled)
	raw, err := c.raw.NewStream(network.WithNoDial(c.host.ctx, "hello"))
	if err != nil {
		c.fail(err)
		return
	}
	c.greetOn(raw, (*control).initiate)
}

// acceptControl runs the acceptor's side of a control stream.
func (c *conn) accept(raw network.Stream) {
	if c.dialed || !c.begin() {
		c.close(link.CodeProtocolViolation) // This is a second control stream, or the connection is already closed.
		raw.ResetWithError(network.StreamErrorCode(link.CodeOf(c.ended())))
		return
	}
	defer close(c.controlled)
	c.greetOn(raw, (*control).respond)
}

// claimControl reserves the connection's only control stream. It returns false if the stream is already claimed or the
// connection is closed.
func (c *conn) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.begun || c.closed != nil {
		return false
	}
	c.begun = true
	return true
}

func (c *conn) hasBegun() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.begun
}

// runControl performs the hello with the given function, and then runs the heartbeat until the connection closes.
func (c *conn) greetOn(raw network.Stream, say func(*control) (hello, time.Duration, error)) {
	if err := raw.SetProtocol(scopeProtocol); err != nil {
		raw.ResetWithError(network.StreamErrorCode(link.CodeOverloaded))
		c.close(link.CodeOverloaded)
		return
	}
	c.mu.Lock()
	c.control = raw
	c.mu.Unlock()
	raw.SetDeadline(c.born.Add(helloTimeout))
	ctl := newControl(c, raw)
	theirs, rtt, err := say(ctl)
	if err == nil {
		if why := c.up(theirs, rtt); why != nil {
			err = why
		}
	}
	if err != nil {
		why := c.reason(ctl.explain(err))
		c.end(why)
		if !why.Remote {
			ctl.excuse(why.Code)
		}
		c.hangUp()
		return
	}
	ctl.run()
}

// sendRejection sends the reason for a rejection, and briefly waits for the peer to close the connection.
func (ctl *control) excuse(code link.Code) {
	ctl.raw.SetDeadline(time.Now().Add(farewellWait))
	if ctl.send(nil, ctl.conn.goodbye(code)) != nil {
		return
	}
	io.Copy(io.Discard, ctl.raw)
}

// Sizes of a close frame. It has a type and a code. With CodeSupplanted, the newer incarnation and the milliseconds
// since it was last seen follow.
const (
	goodbyeSize    = 1 + 4
	supplantedSize = goodbyeSize + 8 + 8
)

// closeFrame returns the frame that reports why this side closes the connection.
func (c *conn) goodbye(code link.Code) []byte {
	if code != link.CodeSupplanted {
		return goodbye(code)
	}
	return supplanted(c.host.newestOf(c.peer))
}

func goodbye(code link.Code) []byte {
	return binary.BigEndian.AppendUint32([]byte{frameGoodbye}, uint32(code))
}

func supplanted(newest transport.Incarnation, quiet time.Duration) []byte {
	b := binary.BigEndian.AppendUint64(goodbye(link.CodeSupplanted), uint64(newest))
	return binary.BigEndian.AppendUint64(b, uint64(quiet.Milliseconds()))
}

// read returns the next frame. It returns a close frame as a *[link.CloseError].
func (ctl *control) read() ([]byte, error) {
	b, err := ctl.in.Next()
	if err != nil || len(b) == 0 || b[0] != frameGoodbye {
		return b, err
	}
	why := &link.CloseError{Remote: true}
	if len(b) >= goodbyeSize {
		why.Code = link.Code(binary.BigEndian.Uint32(b[1:]))
	}
	switch {
	case len(b) == supplantedSize && why.Code == link.CodeSupplanted:
		newest, quiet := binary.BigEndian.Uint64(b[goodbyeSize:]), binary.BigEndian.Uint64(b[goodbyeSize+8:])
		if newest > math.MaxInt64 || quiet > uint64(transport.Over.Milliseconds()) {
			return nil, errFrame
		}
		ctl.conn.host.supplanted(ctl.conn.peer, transport.Incarnation(newest), time.Duration(quiet)*time.Millisecond+ctl.conn.underWay())
	case len(b) != goodbyeSize || why.Code == link.CodeSupplanted:
		return nil, errFrame
	}
	return nil, why
}

// maxTransitTime returns an upper bound for how long a rejection was in flight, which adds to the age that the
// rejection reports. After the hello it returns zero, because the close frame then refers to an incarnation that has
// just started.
func (c *conn) underWay() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.greeted {
		return 0
	}
	return time.Duration(clock()-c.asked.Load()) + time.Millisecond // The close frame rounds to milliseconds.
}

// fail closes the connection because of an error on its control stream.
func (c *conn) fail(err error) { c.endAndHangUp(c.reason(err)) }

// classifyError converts an error on the control stream to a close reason.
func (c *conn) reason(err error) *link.CloseError {
	typed, ok := errors.AsType[*link.CloseError](closeError(err))
	switch why := c.why(); {
	case ok && typed.Code != link.CodeUnexpectedClose:
		return typed
	case why != nil:
		return why
	case isTimeout(err):
		return &link.CloseError{Code: link.CodeTimeout}
	case err == io.ErrUnexpectedEOF:
		return errFrame // The frame is truncated.
	default:
		return c.cause()
	}
}

// awaitRemoteReason determines why the connection broke. It waits briefly, because a stream can be reset without a
// reason just before the connection is closed with a reason.
func (c *conn) cause() *link.CloseError {
	for range farewellWait / causePoll {
		if c.raw.IsClosed() {
			break
		}
		time.Sleep(causePoll)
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
func (ctl *control) explain(err error) error {
	if _, typed := errors.AsType[*link.CloseError](closeError(err)); typed || isTimeout(err) {
		return err
	}
	if _, e := ctl.read(); e != nil {
		return e
	}
	return err
}

// localHello returns this side's hello, and records its incarnation and the send time.
func (ctl *control) hello() hello {
	c := ctl.conn
	m := hello{network: c.host.cfg.Network, speaks: c.host.cfg.Speaks, incarnation: c.host.Incarnation(), nonce: handshake.NewNonce()}
	c.said.Store(int64(m.incarnation))
	c.asked.Store(clock())
	if c.dialed {
		m.order = c.order
	}
	return m
}

// checkHello validates the peer's hello.
func (ctl *control) check(m hello) error {
	h := ctl.conn.host
	if m.network != h.cfg.Network {
		return &link.CloseError{Code: link.CodeDifferentNetwork}
	}
	if _, err := h.cfg.Speaks.Meet(m.speaks); err != nil {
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

func (ctl *control) initiate() (theirs hello, rtt time.Duration, err error) {
	mine, begin := ctl.hello(), time.Now()
	if err := ctl.send(append([]byte{byte(len(controlProtocol))}, controlProtocol...), mine.encode()); err != nil {
		return theirs, 0, err
	}
	if theirs, err = ctl.readHello(); err != nil {
		return theirs, 0, err
	}
	rtt = time.Since(begin)
	h := ctl.conn.host
	hs := handshake.Context{
		Purpose: proofPurpose, Network: h.cfg.Network,
		Initiator: h.self, Acceptor: ctl.conn.peer, NonceI: mine.nonce, NonceA: theirs.nonce,
	}
	offered := h.secrets.offered(ctl.conn.peer, theirs.speaks)
	if err := ctl.send(nil, encodeProofs(offered.prove(&hs, handshake.Initiator))); err != nil {
		return theirs, 0, err
	}
	if _, err = ctl.verify(&hs, offered, handshake.Acceptor); err != nil && link.CodeOf(closeError(err)) == link.CodeBadProof {
		h.secrets.refused(ctl.conn.peer, theirs.speaks, offered)
	}
	return theirs, rtt, err
}

func (ctl *control) respond() (theirs hello, rtt time.Duration, err error) {
	theirs, err = ctl.readHello()
	if err != nil && link.CodeOf(err) != link.CodeIncompatibleVersion {
		return theirs, 0, err
	}
	mine, begin := ctl.hello(), time.Now()
	// Respond even if the versions are incompatible, so that the peer can report both.
	if e := ctl.send(nil, mine.encode()); e != nil || err != nil {
		return theirs, 0, cmp.Or(err, e)
	}
	h := ctl.conn.host
	hs := handshake.Context{
		Purpose: proofPurpose, Network: h.cfg.Network,
		Initiator: ctl.conn.peer, Acceptor: h.self, NonceI: theirs.nonce, NonceA: mine.nonce,
	}
	common, err := ctl.verify(&hs, h.secrets.accepted(theirs.speaks), handshake.Initiator)
	if err != nil {
		return theirs, 0, err
	}
	rtt = time.Since(begin)
	return theirs, rtt, ctl.send(nil, encodeProofs(common.prove(&hs, handshake.Acceptor)))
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
	return m, ctl.check(m)
}

// verify reads the peer's proofs and returns the credential that both sides have.
func (ctl *control) verify(hs *handshake.Context, own credentials, r handshake.Role) (common credentials, err error) {
	b, err := ctl.read()
	if err != nil {
		return common, err
	}
	proofs, err := decodeProofs(b)
	if err != nil {
		return common, err
	}
	common, ok := own.verify(hs, r, proofs)
	if !ok {
		return common, &link.CloseError{Code: link.CodeBadProof}
	}
	return common, nil
}
