package link_test

import (
	"bytes"
	"encoding/binary"
	"net"
	"os"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// pipe is an unbuffered stream. A Write returns when the other side has read all of it, so a test controls the speed of
// the stream. In a synctest bubble, deadlines use virtual time.
type pipe struct {
	net.Conn

	mu          sync.Mutex
	writes      []int     // sizes of the calls of Write
	writeClosed bool      // CloseWrite was called
	code        link.Code // passed to Abort
	abortErr    error     // returned by reads and writes after Abort
}

// newPipe returns both sides of a stream.
func newPipe(t *testing.T) (*pipe, net.Conn) {
	local, remote := net.Pipe()
	t.Cleanup(func() {
		local.Close()
		remote.Close()
	})
	return &pipe{Conn: local}, remote
}

func (p *pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	p.writes = append(p.writes, len(b))
	p.mu.Unlock()
	n, err := p.Conn.Write(b)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil && p.abortErr != nil {
		err = p.abortErr
	}
	return n, err
}

func (p *pipe) CloseWrite() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeClosed = true
	return p.abortErr
}

func (p *pipe) Abort(code link.Code) error { return p.abort(&link.CloseError{Code: code}) }

// abort resets the stream on behalf of either side.
func (p *pipe) abort(err *link.CloseError) error {
	p.mu.Lock()
	if p.abortErr == nil {
		p.abortErr = err
		p.code = err.Code
	}
	p.mu.Unlock()
	return p.Conn.Close()
}

// state returns the calls that the stream has recorded.
func (p *pipe) state() (writes []int, writeClosed bool, code link.Code) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]int(nil), p.writes...), p.writeClosed, p.code
}

// frame returns the wire form of a frame.
func frame(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// header returns the header of a frame with a body of the given size.
func header(size uint32) []byte { return binary.BigEndian.AppendUint32(nil, size) }

func body(size int) []byte { return bytes.Repeat([]byte("m"), size) }
