// Package tsm requests signed attestation reports through configfs-tsm, the vendor-neutral interface of Linux in
// confidential VMs.
//
// Its tests are in the packages that import it.
package tsm

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets/attest"
)

// ReportDir is the configfs directory for requests. The kernel populates each directory that is created in it.
const ReportDir = "/sys/kernel/config/tsm/report"

const maxFileSize = 1 << 20

// Files abstracts the file operations on configfs, so that tests can replace the kernel.
type Files interface {
	Mkdir(path string) error
	ReadFile(path string) ([]byte, error)
	WriteFile(path string, data []byte) error
	Remove(path string) error
}

// System implements [Files] with the operating system's file system.
type System struct{}

func (System) Mkdir(path string) error                  { return os.Mkdir(path, 0o700) }
func (System) ReadFile(path string) ([]byte, error)     { return input.ReadFile(path, maxFileSize) }
func (System) WriteFile(path string, data []byte) error { return os.WriteFile(path, data, 0o200) }
func (System) Remove(path string) error                 { return os.Remove(path) }

// Device is the configfs-tsm provider of one vendor. It is safe for concurrent use.
type Device struct {
	Files    Files
	Provider string // name of the kernel module, such as "tdx_guest"
	Aux      bool   // whether the provider has an auxblob file

	// The following fields are used in error messages.
	Name   string // name of the technology, such as "TDX"
	Noun   string // the vendor's term for a signed report, such as "quote"
	Remedy string // advice for the case that the kernel returns no report

	mu sync.Mutex // serializes requests, as the kernel does
}

// Probe returns an error that wraps [attest.ErrUnavailable] if the kernel cannot attest.
func (d *Device) Probe() error {
	return d.request(func(string) error { return nil })
}

// Get returns a signed report that contains data, and the auxiliary data from the host. It verifies neither.
func (d *Device) Get(data [64]byte) (out, aux []byte, err error) {
	err = d.request(func(dir string) (err error) {
		if err := d.Files.WriteFile(path.Join(dir, "inblob"), data[:]); err != nil {
			return err
		}
		out, err = d.Files.ReadFile(path.Join(dir, "outblob"))
		if err == nil && len(out) == 0 { // Some kernels return no error.
			err = fmt.Errorf("the %s is empty", d.Noun)
		}
		if err != nil {
			return fmt.Errorf("%w: %s: %w", attest.ErrUnavailable, d.Remedy, err)
		}
		if d.Aux {
			aux, err = d.Files.ReadFile(path.Join(dir, "auxblob"))
		}
		return err
	})
	return out, aux, err
}

// request creates a request directory, calls use with its path, and removes it.
func (d *Device) request(use func(dir string) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	dir := path.Join(ReportDir, "mosaik-"+rand.Text())
	err := d.Files.Mkdir(dir)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %w; run the program as root, or give its user write access to the directory", attest.ErrUnavailable, err)
	case err != nil:
		return fmt.Errorf("%w: the kernel does not support attestation: %w", attest.ErrUnavailable, err)
	}
	provider, err := d.Files.ReadFile(path.Join(dir, "provider"))
	if name := strings.TrimSpace(string(provider)); err == nil && name != d.Provider {
		err = fmt.Errorf("%w: this guest attests with %s, not with %s", attest.ErrUnavailable, name, d.Name)
	}
	if err == nil {
		err = use(dir)
	}
	return errors.Join(err, d.Files.Remove(dir))
}
