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

// This file handles local requests, such as for a merge or a recovery. A request is a value in JSON. The response is a line with a
// [responseHeader] in JSON, followed by a body unless the header has an error.
//
// Access to a group is normally restricted to holders of its key. The node serves these requests only for processes of the same user
// on the same host, which could access its memory or files anyway. They authenticate with a proof; see [local.Registry.Prove].

const (
	maxHeaderSize = 4 << 10          // maximum size of a request or a response header, in bytes
	stallTimeout  = 30 * time.Second // time allowed for the peer to make progress
)

type responseHeader struct {
	Error string `json:"error,omitempty"`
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

// verifyProof reports whether a proof was created on this host by the user of this process.
func (n *Node) verifyProof(proof string) bool {
	for _, dir := range local.Dirs() {
		if r, err := local.Open(dir, n.Network, n.ID()); err == nil && r.Proven(proof) {
			return true
		}
	}
	return false
}

// writeResponse writes the response to a local request. It fails if it makes no progress for stallTimeout.
func writeResponse(s transport.Stream, body string, failure error) error {
	var header responseHeader
	if failure != nil {
		text := failure.Error()
		header.Error = text[:min(len(text), maxHeaderSize/8)] // JSON escaping expands a byte to at most six
	}
	line, err := json.Marshal(header)
	if err == nil {
		_, err = link.WriteAll(s, append(append(line, '\n'), body...), stallTimeout)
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
// *proof, which is a field of the request.
func (n *Node) requestLocal(ctx context.Context, peer id.PeerID, protocol string, req any, proof *string, w io.Writer) error {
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
		return fmt.Errorf("%s is unlisted, so it serves no requests", n.Names.Describe(peer))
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

// timeoutReader fails a read that receives no data for twice stallTimeout. An action may take almost that long; see
// actionTimeout.
type timeoutReader struct{ s transport.Stream }

func (r timeoutReader) Read(p []byte) (int, error) {
	r.s.SetReadDeadline(time.Now().Add(2 * stallTimeout))
	return r.s.Read(p)
}
