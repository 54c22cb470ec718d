package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
)

// savedState is the state of one group on a provider. Call load, then optionally size, then write, and finally discard.
type savedState interface {
	// load prepares the state. Parts that are in stored need not be written.
	load(ctx context.Context, c *cut, stored partIndex) error
	// size returns the number of bytes that write will write, if no parts are stored.
	size(ctx context.Context) (int64, error)
	// write writes the group's file and returns its description, without the file's name.
	write(ctx context.Context, w io.Writer) (Group, error)
	discard(ctx context.Context)
}

// counter counts the bytes written to it.
type counter int64

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

// markedState is a state that a session has saved.
type markedState struct {
	client *capture.Client
	group  id.ID
	stored partIndex
	capture.Description
}

func (s *markedState) request(op capture.Op, key uint64) capture.Request {
	return capture.Request{Op: op, Groups: []id.ID{s.group}, Key: key}
}

func (s *markedState) isStored(ref snap.PartRef) bool {
	_, ok := s.stored[ref.Hash]
	return ok
}

func (s *markedState) load(ctx context.Context, c *cut, stored partIndex) error {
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

func (s *markedState) size(ctx context.Context) (int64, error) {
	var state counter
	if err := s.client.Copy(ctx, s.request(capture.OpState, 0), &state); err != nil {
		return 0, err
	}
	return format.Size(&s.Header, s.Parts, int64(state))
}

func (s *markedState) write(ctx context.Context, w io.Writer) (g Group, err error) {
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
func (s *markedState) discard(ctx context.Context) {
	_ = s.client.Copy(ctx, s.request(capture.OpDiscard, 0), io.Discard)
}

// outdatedState is the state of a group on a node of an earlier release, which sends a complete file.
type outdatedState struct {
	node  *outdatedNode
	group id.ID
	spool *os.File // holds the file if size was called
}

func (*outdatedState) load(context.Context, *cut, partIndex) error { return nil }

func (s *outdatedState) size(ctx context.Context) (_ int64, err error) {
	if s.spool, err = os.CreateTemp("", "mosaik-backup-"); err != nil {
		return 0, err
	}
	if err := s.node.self.BackupOf(ctx, s.node.ID, s.group, s.spool); err != nil {
		return 0, err
	}
	return s.spool.Seek(0, io.SeekCurrent)
}

func (s *outdatedState) write(ctx context.Context, w io.Writer) (g Group, err error) {
	r, pipe := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		pipe.CloseWithError(s.copyTo(ctx, pipe))
	}()
	defer assembly{r, done}.Close()
	summary, err := format.Check(io.TeeReader(r, w))
	if err != nil {
		return g, err
	}
	g.describe(summary.Header)
	g.File = File{Size: summary.Size, BLAKE3: summary.Hash}
	return g, nil
}

func (s *outdatedState) copyTo(ctx context.Context, w io.Writer) error {
	if s.spool == nil {
		return s.node.self.BackupOf(ctx, s.node.ID, s.group, w)
	}
	_, err := s.spool.Seek(0, io.SeekStart)
	if err == nil {
		_, err = io.Copy(w, s.spool)
	}
	return err
}

func (s *outdatedState) discard(context.Context) {
	if s.spool != nil {
		s.spool.Close()
		os.Remove(s.spool.Name())
	}
}
