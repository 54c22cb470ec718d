package memory

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

// programEnv holds the data directory, and makes the test binary run as a program with its own replica.
const programEnv = "MOSAIK_TEST_PROGRAM"

// runProgram watches slowly, and prints the outcome of each write. It takes its limit from the environment.
func runProgram(dir string) error {
	ctx := context.Background()
	store, err := pebble.Open(filepath.Join(dir, "store"))
	if err != nil {
		return err
	}
	net, err := mosaik.New(ctx, network, mosaik.WithStorage(store), mosaik.WithKeyFile(filepath.Join(dir, "key")))
	if err != nil {
		return err
	}
	m, err := collections.NewMap[string, string](net, "data", collections.ExpectMembers(members))
	if err != nil {
		return err
	}
	go func() {
		for range m.Watch(ctx, 0) {
			time.Sleep(50 * time.Millisecond)
		}
	}()
	for i := 0; ; i++ {
		key := fmt.Sprint(os.Getpid(), "-", i)
		switch _, err := m.Put(ctx, key, valueOf(key)); {
		case err == nil:
			fmt.Println(applied, key)
			m.Get(key)
			continue
		case errors.Is(err, collections.ErrMemoryFull):
			fmt.Println(rejected, key)
		}
		time.Sleep(retryPause)
	}
}
