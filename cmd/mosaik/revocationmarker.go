package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
)

// revocationMarker is a file that records that a network has revocations. "mosaik web" has no store, so it could not
// otherwise tell an outage of the storage nodes from a network without them after a restart.
type revocationMarker struct {
	exists bool // an earlier run has written the file
	cancel context.CancelFunc
	writer sync.WaitGroup
}

// openRevocationMarker looks for the marker of a network, and writes it once the node has read the revocations. The caller
// must call close.
func openRevocationMarker(net *mosaik.Network, access []collections.Option, log *slog.Logger) (*revocationMarker, error) {
	store, err := metastore.Open(net, metastore.Options{Access: access})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &revocationMarker{exists: hasRevocationMarker(net), cancel: cancel}
	m.writer.Go(func() {
		if m.exists || store.AwaitRevocations(ctx) != nil {
			return
		}
		err := writeRevocationMarker(net)
		if err != nil {
			log.Warn("cannot record that the network has revocations, so a restart during an outage would accept revoked tokens; use --require-revocations", "err", err)
		}
	})
	return m, nil
}

// close stops waiting for the revocations.
func (m *revocationMarker) close() {
	m.cancel()
	m.writer.Wait()
}

func revocationMarkerPath(net *mosaik.Network) (string, error) {
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "mosaik", "revocations", net.NetworkID().String()), err
}

func hasRevocationMarker(net *mosaik.Network) bool {
	path, err := revocationMarkerPath(net)
	if err != nil {
		return false
	}
	_, err = os.Stat(path)
	return err == nil
}

func writeRevocationMarker(net *mosaik.Network) error {
	path, err := revocationMarkerPath(net)
	if err != nil {
		return err
	}
	err = os.MkdirAll(filepath.Dir(path), 0o700)
	if err != nil {
		return err
	}
	return fileutil.AtomicFile{Path: path, TempPattern: "tmp-*"}.WriteBytes(nil)
}
