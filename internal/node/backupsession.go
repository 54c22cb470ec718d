package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// protocolBackupSession opens a session in which a node provides the states of its groups. The request is a line with
// a [sessionRequest] in JSON, and the response is a line with a [sessionResponse]. Authorization works as in
// [Node.requestLocal].
//
// The client also listens on a Unix socket in the registry's directory. If the node can connect to it, the session
// continues there, which avoids encrypting the data. Otherwise it continues on the stream.
const protocolBackupSession = "backup/2"

type sessionRequest struct {
	Proof string `json:"proof"`
}

type sessionResponse struct {
	Error  string `json:"error,omitempty"`
	Socket bool   `json:"socket,omitempty"` // the node has connected to the socket
}

// Conn is a stream or a socket that carries a backup session.
type Conn interface {
	io.ReadWriteCloser
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// BackupServer is a service that serves backup sessions.
type BackupServer interface {
	// ServeBackup serves a session until the connection is closed, and closes the connection.
	ServeBackup(Conn)
}

// BackupServer returns the node's group service, or false if the node has neither joined nor stored a group.
func (n *Node) BackupServer() (server BackupServer, ok bool) {
	_, err := n.LoadStoredGroups()
	if err != nil {
		n.Logger.Warn("cannot list the stored groups for a backup", "err", err)
	}
	err = withService(n, func(_ context.Context, s BackupServer) error {
		server = s
		return nil
	})
	return server, err == nil
}

// socketPath returns the path of the socket for a valid proof. It is short, because the limit is about 100 bytes.
func socketPath(dir, proof string) string { return filepath.Join(dir, proof[:10]+".sock") }

func (n *Node) serveBackupSession(s transport.Stream) {
	defer s.Close()
	var req sessionRequest
	if readLine(s, &req) != nil {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	server, ok := n.BackupServer()
	var response sessionResponse
	var conn Conn = s
	switch {
	case !n.verifyProof(req.Proof):
		response.Error = "the node serves backups only to processes of its user on its host"
	case !ok:
		response.Error = "the node has no groups"
	default:
		if socket := n.dialSocket(req.Proof); socket != nil {
			defer socket.Close()
			conn, response.Socket = socket, true
		}
	}
	if writeLine(s, response) == nil && response.Error == "" {
		server.ServeBackup(conn)
	}
}

// dialSocket connects to the client's socket, or returns nil.
func (n *Node) dialSocket(proof string) net.Conn {
	for _, dir := range local.Dirs() {
		if _, err := local.Open(dir, n.Network, n.ID()); err != nil { // the directory is not private
			continue
		}
		if c, err := net.DialTimeout("unix", socketPath(dir, proof), time.Second); err == nil {
			return c
		}
	}
	return nil
}

// OpenBackupSession opens a backup session with a node of the same user on this host.
func (n *Node) OpenBackupSession(ctx context.Context, peer id.PeerID) (Conn, error) {
	var req sessionRequest
	dirs, withdraw := n.prove(&req.Proof)
	defer withdraw()
	accepted := make(chan net.Conn, len(dirs))
	for _, dir := range dirs {
		l, err := net.Listen("unix", socketPath(dir, req.Proof))
		if err != nil {
			continue
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			if c, err := l.Accept(); err == nil {
				accepted <- c
			}
		}()
		defer func() { l.Close(); <-done }()
	}
	s, err := n.Host.Open(ctx, peer, protocolBackupSession)
	var response sessionResponse
	if err == nil {
		defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
		if err = writeLine(s, req); err == nil {
			err = readLine(s, &response)
		}
		if err == nil && response == (sessionResponse{}) {
			return s, nil
		}
		s.Close()
	}
	switch {
	case err != nil:
		return nil, err
	case response.Error != "":
		return nil, fmt.Errorf("%s: %s", n.Names.Describe(peer), response.Error)
	}
	select {
	case c := <-accepted:
		return c, nil
	case <-time.After(ioTimeout):
		return nil, errors.New("the node has not connected to the socket")
	}
}

func writeLine(s transport.Stream, v any) error {
	s.SetWriteDeadline(time.Now().Add(ioTimeout))
	return json.NewEncoder(s).Encode(v)
}

// readLine decodes one line of JSON, and does not read beyond it.
func readLine(s transport.Stream, v any) error {
	s.SetReadDeadline(time.Now().Add(ioTimeout))
	line := make([]byte, maxHeaderSize)
	for i := range line {
		if _, err := io.ReadFull(s, line[i:i+1]); err != nil {
			return err
		}
		if line[i] == '\n' {
			return json.Unmarshal(line[:i], v)
		}
	}
	return errors.New("line too long")
}
