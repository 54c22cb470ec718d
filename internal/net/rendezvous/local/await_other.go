//go:build !linux

package local

import "context"

// await returns immediately. The caller polls for the exit instead.
func (p process) await(context.Context) {}
