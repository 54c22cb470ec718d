//go:build !only

package main

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/bench/certs"
	"github.com/mosaik-go/mosaik/bench/server"
)

func init() { systems[floorSystem] = startFloor }

// floorFileSize is the size of a member's file, which it overwrites cyclically.
const floorFileSize = 4 << 20

// floorMember does only the I/O that replication needs, for one call at a time. The first member sends a message over TLS
// to the other two, syncs its file, and waits for the first response. The others sync their files before they respond.
// The goroutines end with the process.
type floorMember struct {
	keyless
	file   *os.File // nil in memory
	offset int64

	mu        sync.Mutex // held during a call
	followers []net.Conn // empty on a follower
	sequence  uint64
	acks      chan uint64
}

func startFloor(ctx context.Context, p memberConfig) (member, error) {
	config, err := certs.Mutual(p.Certs)
	if err != nil {
		return nil, err
	}
	m := &floorMember{acks: make(chan uint64, 1024)}
	if p.Durable {
		m.file, err = os.Create(filepath.Join(p.Dir, "log"))
		for written := 0; err == nil && written < floorFileSize; written += os.Getpagesize() {
			_, err = m.file.Write(make([]byte, os.Getpagesize())) // later syncs then write no metadata
		}
		if err != nil {
			return nil, err
		}
	}
	if p.Index > 0 {
		listener, err := tls.Listen("tcp", p.Addrs[p.Index], config)
		if err == nil {
			go m.follow(listener)
		}
		return m, err
	}
	for _, address := range p.Addrs[1:] {
		var conn net.Conn
		err := server.Poll(ctx, func() (err error) {
			conn, err = tls.Dial("tcp", address, config)
			return err
		})
		if err != nil {
			return nil, err
		}
		m.followers = append(m.followers, conn)
		go m.readAcks(conn)
	}
	return m, nil
}

// follow stores and acknowledges the messages of the leader, until an error occurs.
func (m *floorMember) follow(listener net.Listener) {
	conn, err := listener.Accept()
	for message := slices.Clone(payload); err == nil; {
		_, err = io.ReadFull(conn, message)
		if err == nil {
			err = m.store(message)
		}
		if err == nil {
			_, err = conn.Write(message[:8])
		}
	}
}

func (m *floorMember) readAcks(conn net.Conn) {
	for ack := make([]byte, 8); ; {
		_, err := io.ReadFull(conn, ack)
		if err != nil {
			return
		}
		m.acks <- binary.BigEndian.Uint64(ack)
	}
}

func (m *floorMember) store(message []byte) error {
	if m.file == nil {
		return nil
	}
	m.offset = (m.offset + int64(len(message))) % floorFileSize
	_, err := m.file.WriteAt(message, m.offset)
	if err != nil {
		return err
	}
	return unix.Fdatasync(int(m.file.Fd()))
}

func (m *floorMember) execute(ctx context.Context) error {
	if !m.isLeader() {
		return errUnsupported
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sequence++
	message := slices.Clone(payload)
	binary.BigEndian.PutUint64(message, m.sequence)
	for _, conn := range m.followers {
		_, err := conn.Write(message)
		if err != nil {
			return err
		}
	}
	err := m.store(message)
	for acked := uint64(0); err == nil && acked < m.sequence; {
		select {
		case acked = <-m.acks:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (m *floorMember) read(context.Context) error { return errUnsupported }
func (m *floorMember) isLeader() bool             { return len(m.followers) > 0 }
