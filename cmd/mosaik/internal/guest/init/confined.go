//go:build linux && amd64

package main

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

// checkConfined returns an error if the kernel has started its ACPI interpreter, which registers /sys/bus/acpi. A
// kernel without CONFIG_KALLSYMS ignores the parameter that disables the interpreter.
func checkConfined() error {
	if _, err := os.Stat("/sys/bus/acpi"); !errors.Is(err, os.ErrNotExist) {
		return errors.New("the kernel has ignored initcall_blacklist=acpi_init and runs the code in ACPI tables; use a kernel with CONFIG_KALLSYMS")
	}
	return nil
}

// pollConsole makes the kernel poll the serial port. Without an 8259, only the ACPI interpreter could route its interrupt.
func pollConsole() error {
	const irq = 3        // index of the irq field
	var serial [18]int32 // struct serial_struct
	for _, call := range []uintptr{syscall.TIOCGSERIAL, syscall.TIOCSSERIAL} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, os.Stdout.Fd(), call, uintptr(unsafe.Pointer(&serial))); errno != 0 {
			return errno
		}
		serial[irq] = 0
	}
	// Writes fail after the change until the port has been closed and opened again.
	for fd := range 3 {
		syscall.Close(fd)
	}
	fd, err := syscall.Open("/dev/console", syscall.O_RDWR|syscall.O_NOCTTY, 0) // It gets the lowest descriptor, 0.
	if err != nil {
		return err
	}
	return errors.Join(syscall.Dup2(fd, 1), syscall.Dup2(fd, 2))
}
