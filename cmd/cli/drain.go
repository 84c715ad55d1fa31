package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"carillon/cluster/agent"
	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/wire"
)

func drainCommand() *cobra.Command {
	var f clusterFlags
	var dir string
	cmd := &cobra.Command{
		Use: "drain [MACHINE]", Short: "Makes a machine leave the cluster, without losing a step",
		Long: `Makes a machine leave the cluster: after the current step the other nodes take over its lanes,
and its process ends. The last machine saves the job first. The command returns when the machine
has left, however long that takes.

Without a name it is this machine, found by --dir; that needs no certificate. Use it in
shutdown hooks, such as Kubernetes' preStop.`,
		Args: arguments(0, 1, "MACHINE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return drainHere(cmd, dir)
			}
			c, err := f.dial(cmd)
			if err != nil {
				return err
			}
			defer c.Close()
			return drain(cmd, c, args[0])
		},
	}
	f.add(cmd)
	cmd.Flags().StringVar(&dir, "dir", stateDir(), "without MACHINE: the --dir of this machine's carillon node")
	return cmd
}

// drain repeats the request until the machine has left, because a new leader does not know
// of it.
func drain(cmd *cobra.Command, c *wire.Control, name string) error {
	absent := time.Time{} // when it was first missing in the list: a new leader's list is empty at first
	gone := func() (bool, error) {
		all, err := listMachines(cmd.Context(), c)
		present, listed := false, false
		for _, m := range all {
			listed = listed || m.Name == name
			present = present || m.Name == name && m.State != leader.StateLeft && m.State != leader.StateLost
		}
		switch {
		case listed:
			absent = time.Time{}
			return !present, err
		case absent.IsZero():
			absent = time.Now()
		}
		return time.Since(absent) > 2*leader.DefaultHeartbeatTimeout, err
	}
	if err := requestCluster(cmd.Context(), c, coordinator.VerbDrain, []byte(name), nil); err != nil {
		return err
	}
	err := waitUntil(cmd, func() (bool, error) {
		left, err := gone()
		if err == nil && !left {
			_ = requestCluster(cmd.Context(), c, coordinator.VerbDrain, []byte(name), nil) // an error may mean that it has just left
		}
		return left, err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s has left\n", name)
	return err
}

// waitUntil waits until done returns true or an error. Saving a large state takes minutes, so it
// has no time limit.
func waitUntil(cmd *cobra.Command, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-cmd.Context().Done():
			return cmd.Context().Err()
		}
	}
}

// drainHere sends SIGTERM to this machine's carillon node, and waits until it has ended.
func drainHere(cmd *cobra.Command, dir string) error {
	path := filepath.Join(dir, agent.PIDFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("no carillon node is running with --dir %s (%w)", dir, err)
	}
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || pid < 1 {
		return fmt.Errorf("%s: %q is not a process id", path, text)
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("process %d: %w", pid, err)
	}
	return waitUntil(cmd, func() (bool, error) {
		now, err := os.ReadFile(path) // the process removes the file last
		return err != nil || string(now) != string(text) || syscall.Kill(pid, 0) != nil, nil
	})
}
