package guest

import (
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/ulikunitz/xz"
)

// guestModules are the kernel modules that a guest needs for networking and attestation. A module that is missing from
// the kernel package is assumed to be built in.
var guestModules = []string{"virtio_pci", "virtio_net", "configfs", "tsm", "tdx-guest", "vsock", "vmw_vsock_virtio_transport"}

// maxModuleSize is the maximum uncompressed size of a module, in bytes.
const maxModuleSize = 64 << 20

// moduleName returns the name of the module in a file, or "" if the file is not a module.
func moduleName(file string) string {
	name, _, ok := strings.Cut(path.Base(file), ".ko")
	if !ok {
		return ""
	}
	return strings.ReplaceAll(name, "-", "_")
}

// loadOrder returns the files of guestModules and their dependencies, with each module after its dependencies.
func loadOrder(files map[string][]byte) ([]string, error) {
	byName := make(map[string]string)
	for file := range files {
		if name := moduleName(file); name != "" {
			byName[name] = file
		}
	}
	var out []string
	var add func(name string, depth int) error
	add = func(name string, depth int) error {
		file, ok := byName[strings.ReplaceAll(name, "-", "_")]
		if !ok || slices.Contains(out, file) {
			return nil
		}
		if depth > len(byName) {
			return fmt.Errorf("module %s depends on itself", name)
		}
		needs, err := dependencies(file, files[file])
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		for _, n := range needs {
			if err := add(n, depth+1); err != nil {
				return err
			}
		}
		if !slices.Contains(out, file) {
			out = append(out, file)
		}
		return nil
	}
	for _, name := range guestModules {
		if err := add(name, 0); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// dependencies returns the names of the modules that a module needs.
func dependencies(file string, content []byte) ([]string, error) {
	if strings.HasSuffix(file, ".xz") {
		r, err := xz.NewReader(bytes.NewReader(content))
		if err != nil {
			return nil, err
		}
		if content, err = io.ReadAll(io.LimitReader(r, maxModuleSize)); err != nil {
			return nil, err
		}
	}
	f, err := elf.NewFile(bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	section := f.Section(".modinfo")
	if section == nil {
		return nil, nil
	}
	info, err := section.Data()
	if err != nil {
		return nil, err
	}
	for field := range strings.SplitSeq(string(info), "\x00") {
		if names, ok := strings.CutPrefix(field, "depends="); ok && names != "" {
			return strings.Split(names, ","), nil
		}
	}
	return nil, nil
}
