// Command rke2 stands in for RKE2's binary, and passes its arguments to machines/guest.
//
// It is a compiled program so that /proc/<MainPID>/exe still reports the running version after
// an installer has replaced the file.
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
)

const python = "/usr/bin/python3"

// The linker sets the version.
var version string

func main() {
	command := ""
	if len(os.Args) == 2 {
		command = os.Args[1]
	}
	argv := append([]string{python, "-m", "guest"}, os.Args[1:]...)
	os.Setenv("PYTHONPATH", "/usr/local/lib/machines-lab")
	os.Setenv("PYTHONDONTWRITEBYTECODE", "1")
	os.Setenv("MACHINES_LAB_RKE2_VERSION", version)
	switch command {
	case "--version":
		fmt.Printf("rke2 version %s\n", version)
	case "server", "agent":
		os.Exit(supervise(argv))
	default:
		log.Fatal(syscall.Exec(python, argv, os.Environ()))
	}
}

// supervise runs a child that shares this process's signals and fate, and returns its exit status.
func supervise(argv []string) int {
	// The kernel sends Pdeathsig when the thread that started the child exits.
	runtime.LockOSThread()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	child := exec.Command(argv[0], argv[1:]...)
	child.Stdout, child.Stderr = os.Stdout, os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := child.Start(); err != nil {
		log.Fatal(err)
	}
	go func() {
		for received := range signals {
			child.Process.Signal(received)
		}
	}()
	child.Wait()
	return child.ProcessState.ExitCode()
}
