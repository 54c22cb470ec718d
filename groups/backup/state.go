package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
)

// counter counts the bytes written to it.
type counter int64

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

// savedState is the state of one group on a provider. Call load, then optionally size, then write, and finally discard.
type savedState struct {
	client *capture.Client
	group  id.ID
	stored partIndex
	capture.Description
}

func (s *savedState) request(op capture.Op, key uint64) capture.Request {
	return capture.Request{Op: op, Groups: []id.ID{s.group}, Key: key}
}

func (s *savedState) isStored(ref snap.PartRef) bool {
	_, ok := s.stored[ref.Hash]
	return ok
}

// load prepares the state. Parts that are in stored need not be written.
func (s *savedState) load(ctx context.Context, c *cut, stored partIndex) error {
	s.stored = stored
	err := s.client.Call(ctx, s.request(capture.OpDescribe, 0), &s.Description)
	if err == nil && c.skipDamaged {
		err = s.Header.SkipDamaged(s.Parts, func(ref snap.PartRef) (bool, error) {
			if s.isStored(ref) {
				return false, nil
			}
			err := s.client.Copy(ctx, s.request(capture.OpPart, ref.Key), io.Discard)
			if errors.Is(err, capture.ErrDamaged) {
				return true, nil
			}
			return false, err
		})
	}
	s.Header.Manifest = c.manifest.ID
	s.Header.Increment = slices.ContainsFunc(s.Parts, s.isStored)
	return err
}

// size returns the number of bytes that write will write, if no parts are stored.
func (s *savedState) size(ctx context.Context) (int64, error) {
	var state counter
	if err := s.client.Copy(ctx, s.request(capture.OpState, 0), &state); err != nil {
		return 0, err
	}
	return format.Size(&s.Header, s.Parts, int64(state))
}

// write writes the group's file and returns its description, without the file's name.
func (s *savedState) write(ctx context.Context, w io.Writer) (g Group, err error) {
	out, err := format.NewWriter(w, &s.Header)
	if err != nil {
		return g, err
	}
	for _, ref := range s.Parts {
		if at, ok := s.stored[ref.Hash]; ok {
			err = out.WritePartRef(ref)
			if !slices.Contains(g.Bases, at.file) {
				g.Bases = append(g.Bases, at.file)
			}
		} else {
			err = out.WritePart(ref, func(w io.Writer) error { return s.client.Copy(ctx, s.request(capture.OpPart, ref.Key), w) })
		}
		if errors.Is(err, capture.ErrDamaged) {
			return g, fmt.Errorf("%w; --skip-damaged saves the rest and names what is missing", err)
		} else if err != nil {
			return g, err
		}
	}
	if err := s.client.Copy(ctx, s.request(capture.OpState, 0), out); err != nil {
		return g, err
	}
	err = out.Close()
	g.describe(&s.Header)
	g.File = File{Size: out.Digest().Size, BLAKE3: out.Digest().Hash}
	return g, err
}

// discard ignores errors, because the end of the session releases the state too.
func (s *savedState) discard(ctx context.Context) {
	_ = s.client.Copy(ctx, s.request(capture.OpDiscard, 0), io.Discard)
}
