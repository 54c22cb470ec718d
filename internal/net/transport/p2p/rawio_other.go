//go:build !linux || race || msan || asan

package p2p

import "net"

// Raw system calls are used only on Linux, and not with the race detector or a sanitizer, which must see each read and write.

func socketReader(c net.Conn) func([]byte) (int, error) { return c.Read }

func socketWriter(c net.Conn) func([]byte) (int, error) { return c.Write }
