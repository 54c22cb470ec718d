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
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// protocolBackup is the protocol by which a process asks a node for the state of one of its groups. The request is a
// [backupRequest] in JSON. The answer is a line with a [backupAnswer] in JSON and then, if that has no error, the backup.
//
// The state of a group is for those that know its key. A process of the same user on the same host could read that from
// the node's memory or files anyway; it shows who it is by a proof, see [local.Registry.Prove]. No one else is answered.
const protocolBackup = "backup/1"

const (
	maxBackupLine = 4 << 10          // bytes of a request, or of the answer's first line
	backupStall   = 30 * time.Second // time for the other side to take or send something
)

type backupRequest struct {
	Proof string `json:"proof"`
	Group id.ID  `json:"group"`
}

type backupAnswer struct {
	Error string `json:"error,omitempty"`
}

// Keeper is a service that can write the state of what it runs, such as a group.
type Keeper interface {
	Backup(ctx context.Context, what id.ID, w io.Writer) error
}

// giveBackup answers a request.
func (n *Node) giveBackup(s transport.Stream) {
	var q backupRequest
	err := readRequest(s, &q)
	if err != nil {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	out := &answering{s: s}
	if err = n.backup(q, out); err == nil {
		s.Close()
		return
	}
	n.Logger.Debug("backup not given", "peer", s.Peer(), "err", err)
	if out.begun {
		s.Abort(link.CodeCancelled) // the asking side rejects what is incomplete
		return
	}
	if out.line(backupAnswer{Error: err.Error()}) != nil {
		s.Abort(link.CodeCancelled)
		return
	}
	s.Close()
}

// readRequest reads a request in JSON, up to the end of the stream.
func readRequest(s transport.Stream, request any) error {
	s.SetReadDeadline(time.Now().Add(answerTimeout))
	body, err := io.ReadAll(io.LimitReader(s, maxBackupLine+1))
	if err != nil {
		return err
	}
	if len(body) > maxBackupLine {
		return errors.New("too long")
	}
	return json.Unmarshal(body, request)
}

func (n *Node) backup(q backupRequest, w io.Writer) error {
	if !n.proven(q.Proof) {
		return errors.New("the node gives backups only to processes of its user on its host")
	}
	if !n.saving.TryLock() {
		return errors.New("the node makes another backup now")
	}
	defer n.saving.Unlock()
	n.mu.Lock()
	services := n.services
	n.mu.Unlock()
	for _, a := range services {
		if k, ok := a.service.(Keeper); ok {
			return k.Backup(context.Background(), q.Group, w)
		}
	}
	return errors.New("the node has no groups")
}

// proven reports whether a proof was made on this host by the user of this process.
func (n *Node) proven(proof string) bool {
	for _, dir := range local.Dirs() {
		if r, err := local.Open(dir, n.Network, n.ID()); err == nil && r.Proven(proof) {
			return true
		}
	}
	return false
}

// answering writes a backup behind the first line of an answer. A receiver that takes nothing for backupStall ends it.
type answering struct {
	s     transport.Stream
	begun bool
}

func (a *answering) Write(p []byte) (int, error) {
	if !a.begun {
		if err := a.line(backupAnswer{}); err != nil {
			return 0, err
		}
	}
	a.s.SetWriteDeadline(time.Now().Add(backupStall))
	return a.s.Write(p)
}

func (a *answering) line(v backupAnswer) error {
	a.begun = true
	if len(v.Error) > maxBackupLine/8 { // in JSON a byte takes six at most
		v.Error = v.Error[:maxBackupLine/8]
	}
	text, err := json.Marshal(v)
	if err == nil {
		a.s.SetWriteDeadline(time.Now().Add(answerTimeout))
		_, err = a.s.Write(append(text, '\n'))
	}
	return err
}

// BackupOf writes the state of a group to w that a node of this user on this host has. If it fails, what was written is
// no backup.
func (n *Node) BackupOf(ctx context.Context, peer id.PeerID, group id.ID, w io.Writer) error {
	q := &backupRequest{Group: group}
	return n.requestLocal(ctx, peer, protocolBackup, q, &q.Proof, w, "gives no backups")
}

// requestLocal sends a request to a node of this user on this host, and copies the body of the response to w. It sets
// *proof, a field of the request, first. unsupported describes a node that does not know the protocol.
func (n *Node) requestLocal(ctx context.Context, peer id.PeerID, protocol string, q any, proof *string, w io.Writer, unsupported string) error {
	for _, dir := range local.Dirs() {
		r, err := local.Open(dir, n.Network, n.ID())
		if err != nil {
			continue
		}
		made, withdraw, err := r.Prove(*proof)
		defer withdraw()
		if err == nil {
			*proof = made
		}
	}
	s, err := n.Host.Open(ctx, peer, protocol)
	if err != nil {
		return err
	}
	defer s.Abort(link.CodeSuccess)
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	request, err := json.Marshal(q)
	if err == nil {
		_, err = s.Write(request)
	}
	if err = errors.Join(err, s.CloseWrite()); err != nil {
		return err
	}
	in := bufio.NewReaderSize(stalling{s}, 64<<10)
	line, err := in.ReadSlice('\n')
	var a backupAnswer
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case link.CodeOf(err) == link.CodeUnknownProtocol:
		return fmt.Errorf("%s runs a program of a version that %s", n.Names.Describe(peer), unsupported)
	case err != nil:
		return err
	case len(line) > maxBackupLine || json.Unmarshal(bytes.TrimSpace(line), &a) != nil:
		return errors.New("the answer makes no sense")
	case a.Error != "":
		return fmt.Errorf("%s: %s", n.Names.Describe(peer), a.Error)
	}
	if _, err = io.Copy(w, in); ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}

// stalling fails a read that gets nothing for a while. A node may need as long to prepare a state.
type stalling struct{ s transport.Stream }

func (r stalling) Read(p []byte) (int, error) {
	r.s.SetReadDeadline(time.Now().Add(2 * backupStall))
	return r.s.Read(p)
}
