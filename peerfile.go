package mosaik

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
)

// peerFileMost bounds what is read of a file: more than a node writes.
const peerFileMost = 4 << 20

// peerFile is the address book beside the key file of this name: one file for each network.
type peerFile string

var _ agent.AddressBook = peerFile("")

func (f peerFile) path(network id.ID) string { return string(f) + ".peers-" + network.Short() }

// LoadPeers implements agent.AddressBook.
func (f peerFile) LoadPeers(network id.ID) ([]byte, error) {
	file, err := os.Open(f.path(network))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(input.Reader(io.LimitReader(file, peerFileMost)))
}

// SavePeers implements agent.AddressBook.
func (f peerFile) SavePeers(network id.ID, data []byte) error {
	path := f.path(network)
	return fileutil.AtomicFile{Path: path, TempPath: path + ".new"}.WriteBytes(data)
}
