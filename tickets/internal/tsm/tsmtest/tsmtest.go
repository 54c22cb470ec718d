// Package tsmtest provides a fake configfs-tsm kernel interface for tests of attesters.
package tsmtest

import (
	"bytes"
	"io/fs"
	"path/filepath"

	"github.com/mosaik-go/mosaik/tickets/internal/tsm"
)

// Kernel implements [tsm.Files] in memory. It is not safe for concurrent use.
type Kernel struct {
	Provider   string
	MkdirErr   error                      // error that Mkdir returns, if not nil
	Sign       func(data [64]byte) []byte // returns the content of outblob; if nil, outblob is empty
	Aux        []byte                     // content of auxblob; if nil, the file does not exist
	OtherFiles map[string][]byte          // files outside the report directory, by path

	Requests map[string][]byte // maps each existing request directory to its inblob
}

func (k *Kernel) Mkdir(path string) error {
	if k.MkdirErr != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: k.MkdirErr}
	}
	if filepath.Dir(path) != tsm.ReportDir || k.Requests[path] != nil {
		return fs.ErrExist
	}
	if k.Requests == nil {
		k.Requests = make(map[string][]byte)
	}
	k.Requests[path] = []byte{}
	return nil
}

func (k *Kernel) ReadFile(path string) ([]byte, error) {
	if text, ok := k.OtherFiles[path]; ok {
		return bytes.Clone(text), nil
	}
	data, ok := k.Requests[filepath.Dir(path)]
	switch name := filepath.Base(path); {
	case ok && name == "provider":
		return []byte(k.Provider + "\n"), nil
	case ok && name == "outblob" && k.Sign == nil:
		return nil, nil
	case ok && name == "outblob" && len(data) == 64:
		return k.Sign([64]byte(data)), nil
	case ok && name == "auxblob" && len(data) == 64 && k.Aux != nil:
		return bytes.Clone(k.Aux), nil
	}
	return nil, fs.ErrNotExist
}

func (k *Kernel) WriteFile(path string, data []byte) error {
	if _, ok := k.Requests[filepath.Dir(path)]; !ok || filepath.Base(path) != "inblob" {
		return fs.ErrNotExist
	}
	k.Requests[filepath.Dir(path)] = bytes.Clone(data)
	return nil
}

func (k *Kernel) Remove(path string) error {
	if _, ok := k.Requests[path]; !ok {
		return fs.ErrNotExist
	}
	delete(k.Requests, path)
	return nil
}
