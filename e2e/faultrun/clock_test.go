//go:build linux

package faultrun

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

// Linux has no per-process wall clock, and tests must not change the host's clock. However, each process reads the
// clock through its private mapping of the vDSO. stepClock patches that mapping to add an offset to the wall clock. As
// with a real clock step, the monotonic clock is not affected.

// clockCode calls clock_gettime. For the wall clock, it adds the number of seconds that is stored after the code:
//
//	mov eax, 228; syscall; test edi, edi; jne end; mov rcx, [seconds]; add [rsi], rcx; end: ret
var clockCode = []byte{
	0xb8, 228, 0, 0, 0, 0x0f, 0x05, 0x85, 0xff, 0x75, 10, 0x48, 0x8b, 0x0d, 6, 0, 0, 0, 0x48, 0x01, 0x0e, 0xc3, 0xcc, 0xcc,
}

const auxvVDSO = 33 // AT_SYSINFO_EHDR

var errClockUnsupported = errors.New("stepping a process's clock is not supported on this host")

// stepClock sets the wall clock offset of a stopped process, in whole seconds.
func stepClock(pid int, by time.Duration) error {
	if runtime.GOARCH != "amd64" {
		return errClockUnsupported
	}
	proc := "/proc/" + strconv.Itoa(pid)
	aux, err := os.ReadFile(proc + "/auxv")
	if err != nil {
		return err
	}
	var base int64
	for ; len(aux) >= 16; aux = aux[16:] {
		if binary.LittleEndian.Uint64(aux) == auxvVDSO {
			base = int64(binary.LittleEndian.Uint64(aux[8:]))
		}
	}
	mem, err := os.OpenFile(proc+"/mem", os.O_RDWR, 0)
	if err != nil || base == 0 {
		return errors.Join(errClockUnsupported, err)
	}
	defer mem.Close()
	image := make([]byte, 4096*2)
	n, err := mem.ReadAt(image, base)
	if n < 4096 {
		return fmt.Errorf("%w: %w", errClockUnsupported, err)
	}
	f, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return err
	}
	symbols, err := f.DynamicSymbols()
	if err != nil {
		return err
	}
	var clock, scratch int64 // offsets of the function that Go calls and of unused code to overwrite
	for _, s := range symbols {
		switch {
		case s.Name == "__vdso_clock_gettime":
			clock = int64(s.Value)
		case s.Name == "__vdso_gettimeofday" && int(s.Size) >= len(clockCode)+16:
			scratch = int64(s.Value+7) &^ 7
		}
	}
	if clock == 0 || scratch == 0 {
		return errClockUnsupported
	}
	code := binary.LittleEndian.AppendUint64(bytes.Clone(clockCode), uint64(int64(by/time.Second)))
	if _, err := mem.WriteAt(code, base+scratch); err != nil {
		return fmt.Errorf("%w: %w", errClockUnsupported, err)
	}
	jump := binary.LittleEndian.AppendUint32([]byte{0xe9}, uint32(int32(scratch-clock-5)))
	_, err = mem.WriteAt(jump, base+clock)
	return err
}

// startWithClock starts a process whose wall clock has an offset from its first instruction. The process is traced, so
// that the kernel stops it as soon as the program is loaded.
func startWithClock(cmd *exec.Cmd, start func() error, by time.Duration) error {
	if by == 0 {
		return start()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr.Ptrace = true
	if err := start(); err != nil {
		return err
	}
	pid := cmd.Process.Pid
	var status syscall.WaitStatus
	_, err := syscall.Wait4(pid, &status, 0, nil)
	if err == nil && !status.Stopped() {
		err = fmt.Errorf("traced process did not stop after exec: %#x", status)
	}
	if err == nil {
		err = stepClock(pid, by)
	}
	return errors.Join(err, syscall.PtraceDetach(pid))
}

// awaitStopped waits until all threads of a process that was sent SIGSTOP are stopped.
func awaitStopped(pid int) error {
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		threads, err := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/task/*/stat")
		if err != nil || len(threads) == 0 {
			return fmt.Errorf("process %d has exited: %w", pid, os.ErrProcessDone)
		}
		all := true
		for _, path := range threads {
			stat, err := os.ReadFile(path)
			if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // the thread has exited
			} else if err != nil {
				return err
			}
			i := bytes.LastIndexByte(stat, ')')
			all = all && i > 0 && len(stat) > i+2 && stat[i+2] == 'T'
		}
		if all {
			return nil
		}
	}
	return errors.New("timed out waiting for the process to stop")
}
