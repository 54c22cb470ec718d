//go:build !unix

package local

import "io/fs"

// owned and exposed accept every file. These systems have no Unix owners and modes, and their temporary directory is
// already private to the user.
func owned(fs.FileInfo) bool   { return true }
func exposed(fs.FileInfo) bool { return false }
