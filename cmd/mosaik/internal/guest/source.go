package guest

import (
	"embed"
	"io/fs"
	"os"
	"path/filepath"
)

var (
	//go:embed init/main.go init/confined.go init/network.go init/dhcp.go init/lease.go
	initSource embed.FS

	// initGoMod and initGoSum pin the dependencies of the init process to the versions in mosaik's go.mod. They have other
	// file names because Go cannot embed files of a nested module. TestInitModuleIsCurrent generates them.
	//
	//go:embed init.mod
	initGoMod []byte
	//go:embed init.sum
	initGoSum []byte
)

// WriteInitModule writes the source of the guest's init process into the empty directory dir, as a Go module with pinned
// dependencies. Compile it for linux/amd64 without cgo. The go command takes the dependencies from the module cache or
// the module proxy, and verifies them against the module's go.sum.
func WriteInitModule(dir string) error {
	source, err := fs.Sub(initSource, "init")
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, source); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "go.mod"), initGoMod, 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "go.sum"), initGoSum, 0o644)
}
