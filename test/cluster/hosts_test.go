package cluster

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// host is a simulated machine.
type host struct {
	name, ip string
	ns       string // network namespace; empty without namespaces
	net      *network
	etcHosts string // the file that the host sees as /etc/hosts
	cores    string // the cores that the host may use, as for taskset(1); empty for all
	cgroup   string // directory of the control group; empty without a CPU limit
}

const (
	// subnet is the prefix of the simulated machines' IP addresses.
	subnet = "10.213.77."

	// dockerIP is the address of every host's first interface, which leads nowhere, like Docker's bridge.
	dockerIP = "172.17.0.1"

	// here is the last byte of the test process's own address.
	here = 254
)

// makeHosts creates a network namespace for each host. If that is not possible, the hosts are
// loopback addresses, and the test's log says so.
func makeHosts(t *testing.T, names ...string) map[string]host {
	t.Helper()

	n := newNetwork(t)
	var hosts map[string]host
	err := n.connect("", fmt.Sprintf("crl%d", os.Getpid()), here)
	if err == nil {
		hosts, err = makeNamespaces(t, n, names)
	}
	if err != nil {
		t.Logf("NO NETWORK NAMESPACES here (%v): using addresses 127.0.0.2 and up instead", err)
		return loopbackHosts(names)
	}

	t.Logf("%d network namespaces, addresses %s1 and up", len(names), subnet)
	return hosts
}

// networks counts the networks of this process, so that their namespaces have different names.
var networks atomic.Int32

func makeNamespaces(t *testing.T, n *network, names []string) (map[string]host, error) {
	number := networks.Add(1)

	hosts := map[string]host{}
	for i, name := range names {
		h := host{
			name: name,
			ip:   fmt.Sprintf("%s%d", subnet, i+1),
			ns:   fmt.Sprintf("carillon%d-%d-%s", os.Getpid(), number, name),
			net:  n,
		}
		h.etcHosts = writeEtcHosts(t, name, names)
		if err := h.create(t); err != nil {
			return nil, err
		}
		hosts[name] = h
	}
	return hosts, nil
}

// writeEtcHosts writes a file like that of Debian and Ubuntu, which map a host's own name to a loopback address.
func writeEtcHosts(t *testing.T, own string, all []string) (path string) {
	text := "127.0.0.1 localhost\n127.0.1.1 " + own + "\n"
	for i, name := range all {
		if name != own {
			text += fmt.Sprintf("%s%d %s\n", subnet, i+1, name)
		}
	}

	path = filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func loopbackHosts(names []string) map[string]host {
	hosts := map[string]host{}
	for i, name := range names {
		hosts[name] = host{name: name, ip: fmt.Sprintf("127.0.0.%d", i+2)}
	}
	return hosts
}

// create creates the host's namespace and connects it to the network.
func (h host) create(t *testing.T) error {
	if err := ip("netns", "add", h.ns); err != nil {
		return err
	}
	t.Cleanup(func() { _ = ip("netns", "del", h.ns) })

	for _, command := range []string{"link set lo up", "link add docker0 up type bridge", "addr add " + dockerIP + "/16 dev docker0"} {
		if err := h.configure(command); err != nil {
			return err
		}
	}
	return h.net.connect(h.ns, "eth0", h.address())
}

// configure runs a command of ip(8) on the host.
func (h host) configure(command string) error {
	return ip(append([]string{"-n", h.ns}, strings.Fields(command)...)...)
}

// address returns the last byte of the host's IP address.
func (h host) address() byte { return netip.MustParseAddr(h.ip).As4()[3] }

func ip(args ...string) error {
	out, err := exec.Command("ip", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// process is a process on a host, with its children.
type process struct {
	name string
	cmd  *exec.Cmd
	log  string
	done chan struct{}
}

// run starts a command on a host. Its output goes to a log, which is shown if the test fails.
func (h host) run(t *testing.T, name string, env []string, stdout io.Writer, command ...string) *process {
	t.Helper()
	if h.ns != "" {
		const withEtcHosts = `mount --bind "$0" /etc/hosts && exec "$@"`
		command = append([]string{"ip", "netns", "exec", h.ns, "sh", "-c", withEtcHosts, h.etcHosts}, command...)
	}
	if h.cores != "" {
		command = append([]string{"taskset", "--cpu-list", h.cores}, command...)
	}
	command = h.enterCgroup(command)

	p := &process{
		name: name,
		cmd:  exec.Command(command[0], command[1:]...),
		log:  filepath.Join(logDir(t), name+".log"),
		done: make(chan struct{}),
	}
	out, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		t.Fatal(err)
	}

	p.cmd.Dir = root
	p.cmd.Env = append(os.Environ(), env...)
	p.cmd.Stderr = out
	p.cmd.Stdout = out
	if stdout != nil {
		p.cmd.Stdout = stdout
	}
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = p.cmd.Wait()
		out.Close()
		close(p.done)
	}()

	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("== %s\n%s", p.name, lastLines(p.text(), 25))
		}
	})
	return p
}

// text returns the process's log so far.
func (p *process) text() string {
	b, _ := os.ReadFile(p.log)
	return string(b)
}

// kill kills the process and its children at once, as if the machine were switched off.
func (p *process) kill() {
	if !p.alive() {
		return
	}

	// The children have their own process groups, so they are listed first and killed one by one.
	descendants := children(p.cmd.Process.Pid)
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
	for _, child := range descendants {
		_ = syscall.Kill(child, syscall.SIGKILL)
	}

	<-p.done
}

// signal sends a signal to the process, not to its children.
func (p *process) signal(s syscall.Signal) {
	if p.alive() {
		_ = syscall.Kill(p.cmd.Process.Pid, s)
	}
}

// alive reports whether the process still runs. Check it before sending a signal, because PIDs are reused.
func (p *process) alive() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// signalAll sends a signal to the process and its children.
func (p *process) signalAll(s syscall.Signal) {
	if !p.alive() {
		return
	}
	for _, pid := range append(children(p.cmd.Process.Pid), p.cmd.Process.Pid) {
		_ = syscall.Kill(pid, s)
	}
}

// children returns the PIDs of all descendants of a process.
func children(pid int) (pids []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		for field := range strings.FieldsSeq(string(text)) {
			var child int
			if _, err := fmt.Sscan(field, &child); err == nil {
				pids = append(pids, child)
				pids = append(pids, children(child)...)
			}
		}
	}
	return pids
}

// ended reports whether the process ends by itself within a timeout.
func (p *process) ended(timeout time.Duration) bool {
	// With a timeout of 0, the select below could choose either case.
	if !p.alive() {
		return true
	}

	select {
	case <-p.done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// diagnose describes a process that hangs, in one line. It ends the process and its children with
// SIGQUIT, so that their log has the stacks of all goroutines.
func (p *process) diagnose() string {
	text, _ := os.ReadFile(p.log)
	count := len(children(p.cmd.Process.Pid))

	p.signalAll(syscall.SIGQUIT)
	p.ended(5 * time.Second)
	return fmt.Sprintf("it has %d child processes, and its log ends with %q", count, lastLines(string(text), 8))
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// logDir returns the test's log directory, which go test -artifacts keeps.
func logDir(t *testing.T) string { return t.ArtifactDir() }
