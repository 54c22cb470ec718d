package node

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// protocolBackup is the protocol for requesting a backup of a group from a node. The request is a [backupRequest] in
// JSON. The response is a line with a [responseHeader] in JSON, followed by the backup unless the header has an error.
//
// The state of a group is normally restricted to holders of its key. The node serves only processes of the same user on
// the same host, which could read the state from its memory or files anyway. They authenticate with a proof; see
// [local.Registry.Prove].
const protocolBackup = "backup/1"

const (
	maxHeaderSize = 4 << 10          // maximum size of a request or a response header, in bytes
	stallTimeout  = 30 * time.Second // time allowed for the peer to make progress
)

type backupRequest struct {
	Proof string `json:"proof"`
	Group id.ID  `json:"group"`
}

type responseHeader struct {
	Error string `json:"error,omitempty"`
}

// Backuper is a service that can write a backup of one of its groups.
type Backuper interface {
	Backup(ctx context.Context, what id.ID, w io.Writer) error
}

// serveBackup handles a backup request.
func (n *Node) serveBackup(s transport.Stream) {
	var req backupRequest
	err := readRequest(s, &req)
	if err != nil {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	out := &responseWriter{s: s}
	if err = n.backup(req, out); err == nil {
		s.Close()
		return
	}
	if out.wroteHeader { // the response can no longer carry the cause
		n.Logger.Warn("aborted a backup", "group", req.Group.Short(), "err", err)
		s.Abort(link.CodeCancelled) // the client rejects an incomplete backup
		return
	}
	n.Logger.Debug("failed to serve a backup", "peer", s.Peer(), "err", err)
	if out.writeHeader(responseHeader{Error: err.Error()}) != nil {
		s.Abort(link.CodeCancelled)
		return
	}
	s.Close()
}

// readRequest reads the stream until EOF and decodes it as JSON.
func readRequest(s transport.Stream, request any) error {
	s.SetReadDeadline(time.Now().Add(ioTimeout))
	body, err := io.ReadAll(io.LimitReader(s, maxHeaderSize+1))
	if err != nil {
		return err
	}
	if len(body) > maxHeaderSize {
		return errors.New("request too large")
	}
	return json.Unmarshal(body, request)
}

func (n *Node) backup(req backupRequest, w io.Writer) error {
	if !n.verifyProof(req.Proof) {
		return errors.New("the node serves backups only to processes of its user on its host")
	}
	if !n.backupMu.TryLock() {
		return errors.New("another backup is in progress on the node")
	}
	defer n.backupMu.Unlock()
	return withService(n, func(_ context.Context, b Backuper) error {
		return b.Backup(context.Background(), req.Group, w) // A backup has no timeout.
	})
}

// verifyProof reports whether a proof was created on this host by the user of this process.
func (n *Node) verifyProof(proof string) bool {
	for _, dir := range local.Dirs() {
		if r, err := local.Open(dir, n.Network, n.ID()); err == nil && r.Proven(proof) {
			return true
		}
	}
	return false
}

// responseWriter writes a response header followed by the body. A write fails if it makes no progress for
// stallTimeout.
type responseWriter struct {
	s           transport.Stream
	wroteHeader bool
}

func (w *responseWriter) Write(p []byte) (int, error) {
	if !w.wroteHeader {
		if err := w.writeHeader(responseHeader{}); err != nil {
			return 0, err
		}
	}
	return link.WriteAll(w.s, p, stallTimeout)
}

func (w *responseWriter) writeHeader(v responseHeader) error {
	w.wroteHeader = true
	if len(v.Error) > maxHeaderSize/8 { // JSON escaping expands a byte to at most six
		v.Error = v.Error[:maxHeaderSize/8]
	}
	text, err := json.Marshal(v)
	if err == nil {
		w.s.SetWriteDeadline(time.Now().Add(ioTimeout))
		_, err = w.s.Write(append(text, '\n'))
	}
	return err
}

// BackupOf requests a backup of a group from a node of the same user on this host and writes it to w. If it fails, the
// caller must discard the output.
func (n *Node) BackupOf(ctx context.Context, peer id.PeerID, group id.ID, w io.Writer) error {
	req := &backupRequest{Group: group}
	err := n.requestLocal(ctx, peer, protocolBackup, req, &req.Proof, w, "does not support backups")
	if err != nil && ctx.Err() == nil && link.CodeOf(err) == link.CodeCancelled {
		return fmt.Errorf("%s has aborted the backup, and its log shows the cause: %w", n.Names.Describe(peer), err)
	}
	return err
}

// prove creates a proof in each usable directory of the registry, and returns those directories.
func (n *Node) prove(proof *string) (dirs []string, withdraw func()) {
	var undo []func()
	for _, dir := range local.Dirs() {
		r, err := local.Open(dir, n.Network, n.ID())
		if err != nil {
			continue
		}
		made, remove, err := r.Prove(*proof)
		undo = append(undo, remove)
		if err == nil {
			*proof, dirs = made, append(dirs, dir)
		}
	}
	return dirs, func() {
		for _, remove := range undo {
			remove()
		}
	}
}

// requestLocal sends a request to a node of the same user on this host and copies the response body to w. It first sets
// *proof, which is a field of the request. unsupported completes the error for a node that lacks the protocol.
func (n *Node) requestLocal(ctx context.Context, peer id.PeerID, protocol string, req any, proof *string, w io.Writer, unsupported string) error {
	_, withdraw := n.prove(proof)
	defer withdraw()
	s, err := n.Host.Open(ctx, peer, protocol)
	if err != nil {
		return err
	}
	defer s.Abort(link.CodeSuccess)
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	request, err := json.Marshal(req)
	if err == nil {
		_, err = s.Write(request)
	}
	if err = errors.Join(err, s.CloseWrite()); err != nil {
		return err
	}
	in := bufio.NewReaderSize(timeoutReader{s}, 64<<10)
	line, err := in.ReadSlice('\n')
	var header responseHeader
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case link.CodeOf(err) == link.CodeUnknownProtocol:
		return fmt.Errorf("%s runs a version that %s", n.Names.Describe(peer), unsupported)
	case err != nil:
		return err
	case len(line) > maxHeaderSize || json.Unmarshal(bytes.TrimSpace(line), &header) != nil:
		return errors.New("malformed response")
	case header.Error != "":
		return fmt.Errorf("%s: %s", n.Names.Describe(peer), header.Error)
	}
	_, err = io.Copy(w, in)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}

// timeoutReader fails a read that receives no data for twice stallTimeout. A node may need that long to prepare a
// snapshot.
type timeoutReader struct{ s transport.Stream }

func (r timeoutReader) Read(p []byte) (int, error) {
	r.s.SetReadDeadline(time.Now().Add(2 * stallTimeout))
	return r.s.Read(p)
}
