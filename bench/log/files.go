package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/bench/harness"
)

// fileStore appends to three files with group commit. It has no framing, checksums or network, so it is a bound on what
// the disk allows.
type fileStore struct {
	files []*os.File

	mu sync.Mutex // guards pending and started
	// pending holds the items of the next group, and started is the number of groups whose writes have started.
	pending []byte
	started int

	syncMu sync.Mutex // held while a group is written; guards spare and err
	spare  []byte
	err    error
}

func openFiles(_ context.Context, dir string, c *harness.Cleanup) (store, error) {
	s := new(fileStore)
	for i := range replicas {
		f, err := os.Create(filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return nil, err
		}
		c.Add(func() { f.Close() })
		s.files = append(s.files, f)
	}
	return s, nil
}

func (s *fileStore) append(_ context.Context, items [][]byte) error {
	s.mu.Lock()
	for _, item := range items {
		s.pending = append(s.pending, item...)
	}
	group := s.started
	s.mu.Unlock()

	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	s.mu.Lock()
	written := group < s.started // by another caller
	if !written {
		s.pending, s.spare, s.started = s.spare[:0], s.pending, s.started+1
	}
	s.mu.Unlock()
	if !written {
		s.err = errors.Join(s.err, s.write(s.spare))
	}
	return s.err
}

// write writes and syncs the files concurrently.
func (s *fileStore) write(data []byte) error {
	return harness.Concurrently(len(s.files), func(i int) error {
		if _, err := s.files[i].Write(data); err != nil {
			return err
		}
		return unix.Fdatasync(int(s.files[i].Fd()))
	})
}

func (s *fileStore) replay(_ context.Context, n int64, size int) error {
	in, item := bufio.NewReaderSize(io.NewSectionReader(s.files[0], 0, math.MaxInt64), 1<<20), make([]byte, size)
	for range n {
		if _, err := io.ReadFull(in, item); err != nil {
			return err
		}
	}
	return nil
}
