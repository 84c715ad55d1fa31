package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// period is the accounting period of a control group's CPU quota, in microseconds. It is short, so that a
// throttled node is not silent for long.
const period = 20000

// limitProcessor lets a host use only a share of one core, so that it gets no faster when others
// die. It needs control groups, version 1 or 2.
func (h *host) limitProcessor(t *testing.T, share float64) {
	name := fmt.Sprintf("carillon%d-%s", os.Getpid(), h.name)
	quota := fmt.Sprint(int(share * period))

	v1 := filepath.Join("/sys/fs/cgroup/cpu", name)
	err1 := configureCgroup(t, v1, map[string]string{"cpu.cfs_period_us": fmt.Sprint(period), "cpu.cfs_quota_us": quota})
	if err1 == nil {
		h.cgroup = v1
		return
	}

	v2 := filepath.Join("/sys/fs/cgroup", name)
	if err2 := configureCgroup(t, v2, map[string]string{"cpu.max": quota + " " + fmt.Sprint(period)}); err2 != nil {
		t.Logf("NO CONTROL GROUPS here: when a machine dies, the others get faster (%v)", errors.Join(err1, err2))
		return
	}
	h.cgroup = v2
}

// changeShare changes the share of a core that limitProcessor has set.
func (h host) changeShare(share float64) error {
	if h.cgroup == "" {
		return errors.ErrUnsupported
	}

	// Try the file of version 2 first, and then that of version 1.
	quota := []byte(fmt.Sprint(int(share * period)))
	if os.WriteFile(filepath.Join(h.cgroup, "cpu.max"), quota, 0o644) == nil {
		return nil
	}
	return os.WriteFile(filepath.Join(h.cgroup, "cpu.cfs_quota_us"), quota, 0o644)
}

func configureCgroup(t *testing.T, dir string, settings map[string]string) error {
	if _, err := os.Stat(filepath.Dir(dir) + "/cgroup.procs"); err != nil {
		return err
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	t.Cleanup(func() { _ = os.Remove(dir) })

	for file, value := range settings {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(value), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// enterCgroup returns a command that runs another one with the host's share of a core.
func (h host) enterCgroup(command []string) []string {
	if h.cgroup == "" {
		return command
	}
	script := "echo $$ > " + filepath.Join(h.cgroup, "cgroup.procs") + ` && exec "$@"`
	return append([]string{"sh", "-c", script, "sh"}, command...)
}
