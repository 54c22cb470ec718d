// Package tsmtest provides a fake configfs-tsm kernel interface for tests of attesters.
package tsmtest

import (
	"bytes"
	"io/fs"
	"path"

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

func (k *Kernel) Mkdir(file string) error {
	if k.MkdirErr != nil {
		return &fs.PathError{Op: "mkdir", Path: file, Err: k.MkdirErr}
	}
	if path.Dir(file) != tsm.ReportDir || k.Requests[file] != nil {
		return fs.ErrExist
	}
	if k.Requests == nil {
		k.Requests = make(map[string][]byte)
	}
	k.Requests[file] = []byte{}
	return nil
}

func (k *Kernel) ReadFile(file string) ([]byte, error) {
	if text, ok := k.OtherFiles[file]; ok {
		return bytes.Clone(text), nil
	}
	data, ok := k.Requests[path.Dir(file)]
	switch name := path.Base(file); {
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

func (k *Kernel) WriteFile(file string, data []byte) error {
	if _, ok := k.Requests[path.Dir(file)]; !ok || path.Base(file) != "inblob" {
		return fs.ErrNotExist
	}
	k.Requests[path.Dir(file)] = bytes.Clone(data)
	return nil
}

func (k *Kernel) Remove(file string) error {
	if _, ok := k.Requests[file]; !ok {
		return fs.ErrNotExist
	}
	delete(k.Requests, file)
	return nil
}
