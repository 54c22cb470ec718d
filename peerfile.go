package mosaik

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/net/agent"
)

// maxPeerFileSize limits how many bytes of a file are read. It is more than a node writes.
const maxPeerFileSize = 4 << 20

// peerFile is an address book that is stored next to the key file with this path, in one file per network.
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
	return io.ReadAll(io.LimitReader(file, maxPeerFileSize))
}

// SavePeers implements agent.AddressBook.
func (f peerFile) SavePeers(network id.ID, data []byte) error {
	path := f.path(network)
	return fileutil.AtomicFile{Path: path, TempPath: path + ".new"}.WriteBytes(data)
}
