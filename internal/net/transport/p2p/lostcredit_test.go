package p2p

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
)

// delayed returns a connection whose other end receives the data of c after a delay.
func delayed(c net.Conn, delay time.Duration) net.Conn {
	near, far := net.Pipe()
	forward := func(to, from net.Conn) {
		type packet struct {
			due  time.Time
			data []byte
		}
		queue := make(chan packet, 4096)
		go func() {
			defer to.Close()
			for p := range queue {
				time.Sleep(time.Until(p.due))
				to.Write(p.data)
			}
		}()
		defer close(queue)
		for buf := make([]byte, 128<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			queue <- packet{time.Now().Add(delay), append([]byte(nil), buf[:n]...)}
		}
	}
	go forward(near, c)
	go forward(c, near)
	return far
}

// A stream whose window has grown can use all of it, and no more, which would close the connection.
func TestGrownWindowIsWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		open := func(c net.Conn, server bool) network.MuxedConn {
			m, err := newMuxer().NewConn(c, server, &network.NullScope{})
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		sender, receiver := open(a, false), open(delayed(b, 50*time.Millisecond), true)
		defer time.Sleep(time.Second) // for the packets in flight
		defer sender.Close()
		defer receiver.Close()
		time.Sleep(time.Second)
		out, err := sender.OpenStream(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		out.SetWriteDeadline(time.Now().Add(time.Minute))
		written := make(chan int)
		go func() {
			n, _ := out.Write(make([]byte, 64<<20))
			written <- n
		}()
		in, err := receiver.AcceptStream()
		if err != nil {
			t.Fatal(err)
		}
		const consumed = 36 << 20 // halfway between two updates
		if _, err := io.ReadFull(in, make([]byte, consumed)); err != nil {
			t.Fatal(err)
		}
		ahead := <-written - consumed
		if _, err := io.ReadFull(in, make([]byte, ahead)); err != nil || ahead <= 8<<20 || ahead > 16<<20 {
			t.Errorf("the sender was %d bytes ahead, want 8 to 16 MiB: %v", ahead, err)
		}
	})
}

func TestCreditRepairInDoubt(t *testing.T) {
	const w = initialMuxerWindow
	var r creditRepair
	update := func(stream, n uint32) uint32 {
		frame := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{0, muxerTypeWindowUpdate, 0, 0}, stream), n)
		r.repair(frame)
		return binary.BigEndian.Uint32(frame[muxerLengthOffset:])
	}
	if doubling, half := update(1, w), update(1, w); doubling != w+w/2 || half != w {
		t.Errorf("a doubling became %d, and half of the new window %d", doubling, half)
	}
	for i := range uint32(maxGrownStreams) {
		update(3+2*i, w)
	}
	if forgotten, otherSide := update(1, w), update(2, w); forgotten != w || otherSide != w+w/2 || len(r.windows) != 1 {
		t.Errorf("a forgotten stream got %d, and one of the other side %d", forgotten, otherSide)
	}
	if fixed, later := update(4, w+w/2), update(4, w); fixed != w+w/2 || later != w {
		t.Errorf("with a fixed yamux, the updates became %d and %d", fixed, later)
	}
}
