//go:build linux && amd64

// Command init is the init process of a guest that "mosaik tdx build" creates. It loads the kernel modules, configures
// the network by DHCP, runs the program, and stops the guest when the program exits.
//
// The builder compiles it as a separate module, so it must not import other packages of mosaik. After changing its
// dependencies, regenerate init.mod and init.sum in the parent directory.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"unsafe"
)

// config is the content of /config.json in the guest.
type config struct {
	Args []string `json:"args"` // arguments of the program
	Env  []string `json:"env"`  // environment of the program, as NAME=VALUE

	Confined bool `json:"confined"` // whether to verify that the kernel has not started its ACPI interpreter
}

// Package syscall does not define these constants.
const (
	sysFinitModule = 313
	drainTerminal  = 0x5409 // TCSBRK, which with the argument 1 waits until all output is sent
)

func main() {
	if os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, "init: this program must run as PID 1 of a guest; see \"mosaik tdx build --help\"")
		os.Exit(2)
	}
	if err := run(); err != nil {
		logf("%v", err)
	}
	syscall.Syscall(syscall.SYS_IOCTL, os.Stdout.Fd(), drainTerminal, 1)
	// Without ACPI the kernel cannot power off, so reboot instead. QEMU then exits because of -no-reboot.
	syscall.Sync()
	if err := syscall.Reboot(syscall.LINUX_REBOOT_CMD_RESTART); err != nil {
		logf("restart: %v", err)
	}
	select {}
}

func logf(format string, args ...any) { fmt.Printf("init: "+format+"\n", args...) }

func run() error {
	for _, m := range []struct{ kind, path string }{
		{"devtmpfs", "/dev"}, {"proc", "/proc"}, {"sysfs", "/sys"}, {"tmpfs", "/run"}, {"tmpfs", "/tmp"},
	} {
		if err := mount(m.kind, m.path); err != nil && !errors.Is(err, syscall.EBUSY) {
			return err
		}
	}
	data, err := os.ReadFile("/config.json")
	if err != nil {
		return err
	}
	var c config
	if err := json.Unmarshal(data, &c); err != nil {
		return fmt.Errorf("/config.json: %w", err)
	}
	if c.Confined {
		if err := pollConsole(); err != nil {
			logf("console: %v", err)
		}
		if err := checkConfined(); err != nil {
			return err
		}
	}
	loadModules()
	if err := mount("configfs", "/sys/kernel/config"); err != nil {
		logf("attestation is unavailable: %v", err)
	}
	if err := startNetwork(); err != nil {
		logf("the network is unavailable: %v", err)
	}
	const maxOpenFiles = 1 << 20
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: maxOpenFiles, Max: maxOpenFiles}); err != nil {
		logf("raise the open file limit: %v", err)
	}
	return supervise(&c)
}

func mount(kind, path string) error {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	if err := syscall.Mount(kind, path, kind, 0, ""); err != nil {
		return fmt.Errorf("mount %s: %w", path, err)
	}
	return nil
}

// loadModules loads the modules in /modules in name order. It ignores errors for modules whose device is absent.
func loadModules() {
	const compressed = 4 // MODULE_INIT_COMPRESSED_FILE
	files, _ := filepath.Glob("/modules/*")
	slices.Sort(files)
	none := []byte{0}
	for _, path := range files {
		f, err := os.Open(path)
		if err != nil {
			logf("%v", err)
			continue
		}
		_, _, errno := syscall.Syscall(sysFinitModule, f.Fd(), uintptr(unsafe.Pointer(&none[0])), compressed)
		f.Close()
		if errno != 0 && errno != syscall.EEXIST && errno != syscall.ENODEV {
			logf("module %s: %v", filepath.Base(path), errno)
		}
	}
}

// supervise runs the program until it exits, and reaps orphaned processes in the meantime.
func supervise(c *config) error {
	env := append([]string{"PATH=/", "HOME=/run", "TMPDIR=/tmp"}, c.Env...)
	program, err := os.StartProcess("/program", append([]string{"/program"}, c.Args...), &os.ProcAttr{Env: env, Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		return err
	}
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case err == syscall.EINTR:
		case err != nil:
			return fmt.Errorf("wait for the program: %w", err)
		case pid == program.Pid:
			logf("the program exited with code %d", status.ExitStatus())
			return nil
		}
	}
}
