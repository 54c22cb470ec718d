//go:build unix && !linux

package hostile

import "errors"

func onSeparateCPU(func() error) error { return errors.New("-hostile.apart needs Linux") }
