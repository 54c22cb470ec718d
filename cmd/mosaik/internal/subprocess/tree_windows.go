package subprocess

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// killedExitCode is the exit code of killed processes, as with [os.Process.Kill].
const killedExitCode = 1

// Supervisor runs commands. The zero value is ready for use, and the methods are safe for concurrent use.
type Supervisor struct{}

// Close does nothing, because a job object needs no helper process.
func (*Supervisor) Close() {}

// tree is a running command with its descendants. They are in a job object that kills them when its only handle is closed,
// which Windows does when this process dies.
type tree struct{ job windows.Handle }

// start starts child in a new job object. The child is suspended until then, so that none of its descendants can escape.
func (*Supervisor) start(child *exec.Cmd, _ startOptions) (*tree, error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, fmt.Errorf("create a job object: %w", err)
	}
	t := &tree{job}
	child.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED}
	if err := child.Start(); err != nil {
		t.release()
		return nil, err
	}
	if err := t.adopt(uint32(child.Process.Pid)); err != nil {
		_ = child.Process.Kill() // It has not run yet.
		_ = child.Wait()
		t.release()
		return nil, fmt.Errorf("run the command in a job object: %w", err)
	}
	return t, nil
}

// adopt adds a suspended process to the job, and resumes it.
func (t *tree) adopt(pid uint32) error {
	if err := t.setLimits(windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE); err != nil {
		return err
	}
	process, err := windows.OpenProcess(windows.PROCESS_SET_QUOTA|windows.PROCESS_TERMINATE, false, pid)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(process)
	if err := windows.AssignProcessToJobObject(t.job, process); err != nil {
		return err
	}
	return resume(pid)
}

// resume resumes the threads of a process. It has to search for them, because package os closes the handle of the first thread.
func resume(pid uint32) error {
	snapshot, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(snapshot)
	entry := windows.ThreadEntry32{Size: uint32(unsafe.Sizeof(windows.ThreadEntry32{}))}
	for err = windows.Thread32First(snapshot, &entry); err == nil; err = windows.Thread32Next(snapshot, &entry) {
		if entry.OwnerProcessID != pid {
			continue
		}
		thread, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, entry.ThreadID)
		if err != nil {
			return err
		}
		_, err = windows.ResumeThread(thread)
		if err := errors.Join(err, windows.CloseHandle(thread)); err != nil {
			return err
		}
	}
	if errors.Is(err, windows.ERROR_NO_MORE_FILES) {
		return nil
	}
	return err
}

func (t *tree) setLimits(flags uint32) error {
	limits := &windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION{}
	limits.BasicLimitInformation.LimitFlags = flags
	var pinner runtime.Pinner // The call takes the address as a number, so the value must not move with the stack.
	pinner.Pin(limits)
	defer pinner.Unpin()
	_, err := windows.SetInformationJobObject(t.job, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(limits)), uint32(unsafe.Sizeof(*limits)))
	return err
}

// accounting is JOBOBJECT_BASIC_ACCOUNTING_INFORMATION.
type accounting struct {
	_               [4]int64  // CPU times
	_               [2]uint32 // page faults, and all processes so far
	activeProcesses uint32
	_               uint32 // processes that have exceeded a limit
}

// running returns the number of processes in the job.
func (t *tree) running() (int, error) {
	info := &accounting{}
	var pinner runtime.Pinner // see setLimits
	pinner.Pin(info)
	defer pinner.Unpin()
	err := windows.QueryInformationJobObject(t.job, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(info)), uint32(unsafe.Sizeof(*info)), nil)
	return int(info.activeProcesses), err
}

// kill kills all processes. It fails if some remain after killTimeout.
func (t *tree) kill() error {
	if err := windows.TerminateJobObject(t.job, killedExitCode); err != nil {
		return fmt.Errorf("kill the processes of the command: %w", err)
	}
	for deadline := time.Now().Add(killTimeout); ; time.Sleep(pollInterval) {
		switch n, err := t.running(); {
		case err != nil:
			return fmt.Errorf("count the processes of the command: %w", err)
		case n == 0:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("%d processes of the command have not ended yet", n)
		}
	}
}

// end kills all processes, because Windows has no signal that asks a process to exit.
func (t *tree) end() error { return t.kill() }

// expire is the same as end.
func (t *tree) expire() error { return t.kill() }

// extend does nothing, because a job object has no deadline.
func (*tree) extend(time.Time) {}

// forward does nothing, because a console sends signals to all of its processes.
func (*tree) forward(os.Signal) {}

// release leaves the remaining processes alone from here on.
func (t *tree) release() {
	_ = t.setLimits(0) // Neither call can fail for a valid handle.
	_ = windows.CloseHandle(t.job)
}
