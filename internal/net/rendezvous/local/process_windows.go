package local

import (
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"
)

// pidNamespace identifies the scope in which pids are valid, which is one installation of Windows. Cloned machines and containers can
// share the id of the installation, but have their own host names. The boot is not needed, because start times are absolute.
func pidNamespace() string {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, `SOFTWARE\Microsoft\Cryptography`, registry.QUERY_VALUE|registry.WOW64_64KEY)
	if err != nil {
		return ""
	}
	defer key.Close()
	installation, _, _ := key.GetStringValue("MachineGuid")
	host, _ := os.Hostname()
	if installation == "" || host == "" {
		return ""
	}
	return installation + " " + host
}

// pidIsFree reports whether no process has the pid. Windows denies access to some processes, which therefore exist.
func pidIsFree(pid int) bool {
	_, _, err := inspect(pid)
	return errors.Is(err, errNoProcess)
}

// errNoProcess reports that no process has a pid.
var errNoProcess = errors.New("registry: no such process")

// inspect reports whether a process has exited, and returns its creation time. A process keeps its pid after the exit for as long as
// another process has a handle on it.
func inspect(pid int) (exited bool, startTime string, err error) {
	handle, err := windows.OpenProcess(windows.SYNCHRONIZE|windows.PROCESS_QUERY_LIMITED_INFORMATION, false, uint32(pid))
	switch {
	case err == windows.ERROR_INVALID_PARAMETER:
		return false, "", errNoProcess
	case err != nil:
		return false, "", err
	}
	defer windows.CloseHandle(handle)
	// The exit code cannot tell, because a process can exit with the code that means "still active".
	event, errWait := windows.WaitForSingleObject(handle, 0)
	var times windows.Rusage
	errTimes := windows.GetProcessTimes(handle, &times.CreationTime, &times.ExitTime, &times.KernelTime, &times.UserTime)
	return event == windows.WAIT_OBJECT_0, strconv.FormatInt(times.CreationTime.Nanoseconds(), 10), errors.Join(errWait, errTimes)
}
