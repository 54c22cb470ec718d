package backup

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/internal/bridge/backupprogress"
)

// Write saves all groups that the node has joined at one point in time, and writes them to w as a tar archive.
// Extracting the archive gives a directory as from [WriteDir].
//
// If a group is offline or its state machine is not a Snapshotter, Write fails before it writes anything; see
// [Exclude]. A [Reader] rejects incomplete output. Check [Manifest.Warnings] after a success.
//
// If the node's store has a group that is not joined, not excluded and not replaced by a successor, Write writes a valid
// archive of the other groups, and returns their manifest together with an error.
//
// Before and after the manifest, which ends the archive, Write syncs w if it is a regular file, and flushes w if it has
// the method Flush() error. Only then do the members record the time of the backup.
func Write(ctx context.Context, net *mosaik.Network, w io.Writer, opts ...Option) (*Manifest, error) {
	o := applyOptions(opts)
	if o.incremental {
		return nil, errors.New("backup: an incremental backup needs a directory")
	}
	c, err := takeCut(ctx, net, o, func(capture.Group) error { return nil })
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	defer c.close()
	if err := writeArchive(ctx, c, w); err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	if err := c.checkComplete(); err != nil { // It is not recorded, because scripts discard an archive after an error.
		return c.manifest, fmt.Errorf("backup: %w", err)
	}
	c.record(ctx)
	return c.manifest, nil
}

func writeArchive(ctx context.Context, c *cut, w io.Writer) error {
	m, out := c.manifest, tar.NewWriter(w)
	if err := m.firstFailure(); err != nil {
		return err
	}
	start := func(name string, size int64) error {
		return out.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: m.Time})
	}
	writeManifest := func(name string) error {
		data, err := m.encode()
		if err == nil {
			err = start(name, int64(len(data)))
		}
		if err == nil {
			_, err = out.Write(data)
		}
		return err
	}
	for _, g := range c.members {
		m.Groups = append(m.Groups, Group{ID: g.ID, Name: g.Name, File: File{Name: fileStem(g.Group) + groupSuffix}})
	}
	if err := writeManifest(contentsName); err != nil {
		return err
	}
	writeGroup := func(member *member, name string) (g Group, err error) {
		state := member.provider.saved(member.ID)
		defer state.discard(ctx)
		if err := state.load(ctx, c, nil); err != nil {
			return g, err
		}
		size, err := state.size(ctx)
		if err == nil {
			err = start(name, size)
		}
		if err == nil {
			g, err = state.write(ctx, backupprogress.Writer(ctx, out, member.Name, size))
		}
		g.File.Name = name
		return g, err
	}
	for i, member := range c.members {
		g, err := writeGroup(member, m.Groups[i].File.Name)
		if err != nil {
			return fmt.Errorf("%s: %w", m.Groups[i].Label(), err)
		}
		m.Groups[i] = g
	}
	if err := flush(w); err != nil {
		return err
	}
	if err := writeManifest(ManifestName); err != nil {
		return err
	}
	if err := out.Close(); err != nil {
		return err
	}
	return flush(w)
}

// flush empties the buffers of w, so that a write error is known before the backup is recorded.
func flush(w io.Writer) error {
	switch w := w.(type) {
	case interface{ Flush() error }:
		return w.Flush()
	case *os.File:
		if info, err := w.Stat(); err == nil && info.Mode().IsRegular() {
			return w.Sync()
		}
	}
	return nil
}
