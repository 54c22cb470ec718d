package alerts

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// timeFaults starts a group from a backup that was made in the year 2000, the time of a synctest bubble.
func timeFaults(w *testEnv) []fault {
	var backup bytes.Buffer
	synctest.Test(w.T, func(t *testing.T) {
		g, err := groups.Join(testnet.Simulated(t, 1).Node(0), groups.RandomKey(), func() *tally[add] { return &tally[add]{replica: new(replica)} })
		if err == nil {
			_, err = g.Execute(t.Context(), add{1})
		}
		if err == nil {
			_, err = g.Backup(t.Context(), &backup)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	source := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
	})
	s := w.service("clocks", 1)
	return []fault{{
		alerts: []string{"MosaikTimeDiffers old"},
		inject: func() {
			join[add](w, s.Node(0), "old", new(replica), groups.StartFrom(source), groups.ExpectMembers(1))
		},
	}}
}
