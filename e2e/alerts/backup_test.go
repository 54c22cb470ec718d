package alerts

import (
	"encoding/binary"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// oldBackupStore is a store that recorded a backup two days ago. A group stores that time as a note of 8 bytes.
type oldBackupStore struct{ logstore.Store }

func (oldBackupStore) SaveNote(id.ID, []byte) error { return nil }

func (oldBackupStore) LoadNote(id.ID) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, uint64(time.Now().Add(-48*time.Hour).Unix())), nil
}

// backupFaults starts a group whose last backup is old.
func backupFaults(w *testEnv) []fault {
	s := w.service("backups", 1)
	return []fault{{
		alerts: []string{"MosaikBackupOld unsaved"},
		inject: func() {
			join[add](w, s.Node(0), "unsaved", new(replica), groups.WithStorage(oldBackupStore{logstore.Memory()}), groups.ExpectMembers(1))
		},
	}}
}
