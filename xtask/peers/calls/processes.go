// Child processes, their ports and their CPU time. This needs Linux.

package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const host = "127.0.0.1:"

var (
	self      = must(os.Executable())
	usedPorts = map[int]bool{}
)

// cpuMicroseconds returns the user and system time that a process has used.
func cpuMicroseconds(pid int) float64 {
	const userField, systemField, microsecondsPerTick = 11, 12, 1e4
	stat := string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))))
	fields := strings.Fields(stat[strings.LastIndex(stat, ")")+1:])
	ticks := must(strconv.Atoi(fields[userField])) + must(strconv.Atoi(fields[systemField]))
	return float64(ticks) * microsecondsPerTick
}

func (s *setup) stop() {
	s.hangUp()
	for _, process := range append([]*exec.Cmd{s.responder}, s.nodes...) {
		process.Process.Kill()
		process.Wait()
	}
}

func launch(program string, argv ...string) *exec.Cmd {
	command := exec.Command(program, argv...)
	command.Env = []string{} // The user's settings must not change a broker.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(0, command.Start())
	return command
}

func ports(count int) (free []string) {
	for len(free) < count {
		listener := must(net.Listen("tcp", host+"0"))
		port := listener.Addr().(*net.TCPAddr).Port
		listener.Close()
		if !usedPorts[port] {
			usedPorts[port] = true
			free = append(free, strconv.Itoa(port))
		}
	}
	return free
}

func await(what string, isThere func() bool) {
	for end := time.Now().Add(30 * time.Second); !isThere(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			panic("waited 30 s for " + what)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
