package pebble

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// The database has the following keys. The first byte is 1 for the data of the store and 2 for the data of a group.
//
//	1 'v'              version of this layout, one byte
//	1 'f' number       entry file: its group, and the highest index in it
//	1 'o'              identity of the node that owns the store
//	1 'p' network      peer addresses, see logstore.AddressBook
//	1 'u' random       purge request: the exclusive upper bound of a group's keys; every layout may have or ignore it
//	2 group 'b'        position before the first entry, as a raftpb.SnapshotMetadata
//	2 group 'h'        hard state: term, vote and commit index, 8 bytes each
//	2 group 'n'        note, see logstore.Notebook
//	2 group 'r'        the engine's record
//	2 group 's'        schema of the commands
//	2 group 'e' index  log entry, see entries.go
//
// Integers in keys are big-endian, so entries sort by index. Pebble checksums all keys and values.
const (
	storeSpace byte = 1
	groupSpace byte = 2

	baseField   byte = 'b'
	entryField  byte = 'e'
	noteField   byte = 'n'
	recordField byte = 'r'
	schemaField byte = 's'
	stateField  byte = 'h'
)

var (
	versionKey = []byte{storeSpace, 'v'}
	ownerKey   = []byte{storeSpace, 'o'}
	// filesEnd is the exclusive upper bound of the keys of entry files.
	filesEnd = []byte{storeSpace, 'f' + 1}
	// The keys of purge requests are in [purgesStart, purgesEnd).
	purgesStart, purgesEnd = []byte{storeSpace, 'u'}, []byte{storeSpace, 'u' + 1}
)

// newPurgeKey returns a unique key, so that a running purge cannot delete a later request for the same group.
func newPurgeKey() []byte { return []byte(string(purgesStart) + rand.Text()) }

func peersKey(network id.ID) []byte { return append([]byte{storeSpace, 'p'}, network[:]...) }

// fieldKeySize and entryKeySize are the lengths in bytes of the keys of a group.
const (
	fieldKeySize = 1 + id.Size + 1
	entryKeySize = fieldKeySize + 8
)

func fieldKey(group id.ID, field byte) []byte {
	k := make([]byte, 0, entryKeySize)
	k = append(append(k, groupSpace), group[:]...)
	return append(k, field)
}

func entryKey(group id.ID, index uint64) []byte {
	return binary.BigEndian.AppendUint64(fieldKey(group, entryField), index)
}

// entriesEnd returns the exclusive upper bound of the entry keys of a group.
func entriesEnd(group id.ID) []byte { return fieldKey(group, entryField+1) }

func indexOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[fieldKeySize:]) }

const stateSize = 24

func putState(b []byte, s *raftpb.HardState) {
	binary.BigEndian.PutUint64(b, s.GetTerm())
	binary.BigEndian.PutUint64(b[8:], s.GetVote())
	binary.BigEndian.PutUint64(b[16:], s.GetCommit())
}

func decodeState(b []byte) (*raftpb.HardState, error) {
	if len(b) != stateSize {
		return nil, fmt.Errorf("%w: hard state of %d bytes", logstore.ErrCorrupt, len(b))
	}
	term, vote, commit := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}, nil
}

func encodeBase(m *raftpb.SnapshotMetadata) ([]byte, error) { return proto.Marshal(m) }

func decodeBase(b []byte) (*raftpb.SnapshotMetadata, error) {
	m := new(raftpb.SnapshotMetadata)
	if err := proto.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("%w: start position of the log: %v", logstore.ErrCorrupt, err)
	}
	return m, nil
}

func fileKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{storeSpace, 'f'}, number)
}

func encodeFile(group id.ID, f entryFile) []byte {
	return binary.BigEndian.AppendUint64(group[:], f.last)
}

func decodeFile(key, v []byte) (id.ID, entryFile, error) {
	if len(key) != 2+8 || len(v) != id.Size+8 {
		return id.ID{}, entryFile{}, fmt.Errorf("%w: description of an entry file with %d bytes", logstore.ErrCorrupt, len(v))
	}
	return id.ID(v), entryFile{number: binary.BigEndian.Uint64(key[2:]), last: binary.BigEndian.Uint64(v[id.Size:])}, nil
}
