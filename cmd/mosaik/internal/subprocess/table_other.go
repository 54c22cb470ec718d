//go:build unix && !linux && !darwin

package subprocess

import (
	"errors"
	"os"
)

// On these systems the process table is not read, so only the command's process group ends; see family.probe.

func executable() (string, error)       { return os.Executable() }
func listProcesses() ([]process, error) { return nil, errors.ErrUnsupported }
func readProcess(int) (process, error)  { return process{}, errors.ErrUnsupported }
func environment(int) []byte            { return nil }
