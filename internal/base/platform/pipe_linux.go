package platform

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ShrinkPipe reduces the buffer of a pipe to one page. It fails if the file is not a pipe or holds more data. It has no
// effect on systems other than Linux.
func ShrinkPipe(file syscall.Conn) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var errSet error
	err = raw.Control(func(fd uintptr) { _, errSet = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, os.Getpagesize()) })
	return errors.Join(err, errSet)
}
