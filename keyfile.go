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
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// keyBlock is the type of the PEM block in a key file, as other programs write and read it too.
const keyBlock = "PRIVATE KEY"

const keyFileMost = 1 << 20 // bytes

// WithKeyFile gives the node the identity that is kept in the file: an Ed25519 private key in PKCS #8, PEM encoded. If
// there is no such file it is made, with a fresh key that only its owner may read, so that the node has the same
// identity whenever it starts. A node with durable storage needs that, see [WithStorage]. The file <path>.incarnation
// beside it numbers the node's starts, so that a clock that was wrong once does no harm. Like every identity the file
// belongs to one running node at a time. Only one of WithKeyFile, [WithPrivateKey] and [WithSeed] can be given, once.
//
// On Windows the file inherits the access control list of its directory, so choose a directory that other users cannot read.
//
// Beside the key, in <path>.peers-<network>, the node keeps the addresses of its peers, and tries them after a restart.
func WithKeyFile(path string) Option {
	return func(c *node.Config) error {
		path, err := filepath.Abs(path) // the program may change its working directory
		if err != nil {
			return fmt.Errorf("WithKeyFile: %w", err)
		}
		key, err := readKey(path)
		if errors.Is(err, fs.ErrNotExist) {
			if err = makeKey(path); err == nil {
				key, err = readKey(path)
			}
		}
		if err != nil {
			return fmt.Errorf("WithKeyFile: %w", err)
		}
		c.Book = peerFile(path)
		if err := setIdentity(c, "WithKeyFile", key); err != nil {
			return err
		}
		c.Memory = incarnationFile(path + ".incarnation")
		return nil
	}
}

func readKey(path string) (ed25519.PrivateKey, error) {
	text, err := input.ReadFile(path, keyFileMost)
	for end := time.Now().Add(time.Second); err == nil && len(text) == 0 && time.Now().Before(end); text, err = input.ReadFile(path, keyFileMost) {
		time.Sleep(10 * time.Millisecond) // another process may be about to write it
	}
	if err != nil {
		return nil, err
	}
	if len(text) == 0 { // the machine may have failed while the file was made, see nameOnce
		return nil, fmt.Errorf("%s is empty: restore it, or delete it to get a new identity", path)
	}
	lines := strings.Split(input.Setting(string(text)), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i]) // a block that was copied from YAML is indented
	}
	block, _ := pem.Decode([]byte(strings.Join(lines, "\n")))
	if block == nil || block.Type != keyBlock {
		return nil, fmt.Errorf("%s holds no PEM block of type %s", path, keyBlock)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("%s holds a %T, want an Ed25519 private key", path, parsed)
	}
	return key, nil
}

// makeKey writes a fresh key, whole or not at all. If another process is faster its key stays.
func makeKey(path string) error {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	file := fileutil.AtomicFile{Path: path, TempPattern: ".key-*", NoReplace: true}
	if err := file.WriteBytes(pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der})); err != nil {
		// If the file exists, another process created it or only the directory sync failed. The next start would use it.
		if _, statErr := os.Lstat(path); statErr != nil {
			return notMade(path, err)
		}
	}
	return nil
}

// notMade says why a key file was not made. The name of the temporary file is left out.
func notMade(path string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		err = e.Err
	}
	return fmt.Errorf("make %s: %w", path, err)
}
