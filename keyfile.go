package mosaik

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/node"
)

// keyBlockType is the standard PEM block type for PKCS #8 keys.
const keyBlockType = "PRIVATE KEY"

const maxKeyFileSize = 1 << 20 // bytes

// WithKeyFile loads the node's identity from a file, so that the node keeps its identity across restarts. Durable
// storage requires a stable identity; see [WithStorage]. The file contains a PEM-encoded Ed25519 private key in PKCS #8
// form. If it does not exist, it is created with a new key and is readable only by its owner. On Windows the file
// inherits the access control list of its directory, so choose a directory that other users cannot read.
//
// The node writes two more files next to the key. <path>.incarnation orders the node's starts even if the clock was
// wrong. <path>.peers-<network> stores peer addresses, which the node dials after a restart.
//
// Only one running node may use the file at a time. At most one of WithKeyFile, [WithPrivateKey] and [WithSeed] may be
// passed, and only once.
func WithKeyFile(path string) Option {
	return func(c *node.Config) error {
		path, err := filepath.Abs(path) // the program may change its working directory
		if err != nil {
			return fmt.Errorf("WithKeyFile: %w", err)
		}
		key, err := readKey(path)
		if errors.Is(err, fs.ErrNotExist) {
			if err = createKeyFile(path); err == nil {
				key, err = readKey(path)
			}
		}
		if err != nil {
			return fmt.Errorf("WithKeyFile: %w", err)
		}
		c.AddressBook = peerFile(path)
		if err := setIdentity(c, "WithKeyFile", key); err != nil {
			return err
		}
		c.IncarnationStore = incarnationFile(path + ".incarnation")
		return nil
	}
}

func readKey(path string) (ed25519.PrivateKey, error) {
	var text []byte
	read := func() (err error) {
		text, err = input.ReadFile(path, maxKeyFileSize)
		return err
	}
	err := platform.RetryInUse(read) // On Windows, the file is in use while its creator removes the temporary name.
	for deadline := time.Now().Add(time.Second); err == nil && len(text) == 0 && time.Now().Before(deadline); err = platform.RetryInUse(read) {
		time.Sleep(10 * time.Millisecond) // another process may be about to write it
	}
	if err != nil {
		return nil, err
	}
	if len(text) == 0 { // the host may have crashed while the file was being created
		return nil, fmt.Errorf("%s is empty: restore it, or delete it to get a new identity", path)
	}
	blocks, err := input.PEM(text)
	if err != nil {
		return nil, fmt.Errorf("%s contains no usable PEM block of type %s: %w", path, keyBlockType, err)
	}
	if blocks[0].Type != keyBlockType {
		return nil, fmt.Errorf("%s starts with a PEM block of type %s, want %s", path, blocks[0].Type, keyBlockType)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(blocks[0].Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("%s contains a %T, want an Ed25519 private key", path, parsed)
	}
	return key, nil
}

// createKeyFile atomically creates a file with a new key. If another process creates the file first, its key is kept.
func createKeyFile(path string) error {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	file := fileutil.AtomicFile{Path: path, TempPattern: ".key-*", NoReplace: true}
	if err := file.WriteBytes(pem.EncodeToMemory(&pem.Block{Type: keyBlockType, Bytes: der})); err != nil {
		// If the file exists, another process created it or only the directory sync failed. The next start would use it.
		if _, statErr := os.Lstat(path); statErr != nil {
			return keyFileError(path, err)
		}
	}
	return nil
}

// keyFileError returns the error for a key file that could not be created, without the name of the temporary file.
func keyFileError(path string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		err = e.Err
	}
	return fmt.Errorf("create %s: %w", path, err)
}
