package ssh

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// ErrNoSlurm is returned by SlurmHosts outside an allocation.
var ErrNoSlurm = errors.New("there is no host file, and this is not a Slurm allocation (SLURM_JOB_NODELIST is not set)")

// InAllocation reports whether this process runs in a Slurm allocation.
func InAllocation() bool { return os.Getenv("SLURM_JOB_NODELIST") != "" }

// SlurmHosts returns the hosts of the Slurm allocation that this process runs in.
func SlurmHosts(ctx context.Context) ([]Host, error) {
	list := os.Getenv("SLURM_JOB_NODELIST")
	if list == "" {
		return nil, ErrNoSlurm
	}
	names, err := expandHostlist(list)
	if err != nil {
		return nil, fmt.Errorf("SLURM_JOB_NODELIST=%s: %w", list, err)
	}

	addresses := nodeAddresses(ctx, list)
	var hosts []Host
	for _, n := range names {
		hosts = append(hosts, Host{Name: n, Address: addresses[n]})
	}
	return hosts, nil
}

// nodeAddresses asks sinfo for the address (NodeAddr) of each Slurm node in a list, because a NodeName need not be
// a host name. The result is empty if the site hides its nodes from users; the caller then falls back to the names.
func nodeAddresses(ctx context.Context, list string) map[string]string {
	out, err := exec.CommandContext(ctx, "sinfo", "--all", "--noheader", "--Node", "--nodes="+list, "--format=%N %o").Output()
	if err != nil {
		return nil
	}

	addresses := map[string]string{}
	for line := range strings.Lines(string(out)) {
		if fields := strings.Fields(line); len(fields) == 2 {
			addresses[fields[0]] = fields[1]
		}
	}
	return addresses
}

// Requeued reports whether Slurm has started this job before.
func Requeued() bool {
	n, err := strconv.Atoi(os.Getenv("SLURM_RESTART_COUNT"))
	return err == nil && n > 0
}

// maxHosts is the most hosts that a list may expand to.
const maxHosts = 1 << 16

// expandHostlist expands Slurm's notation: "gpu[01-03,7]-a,login" is gpu01-a, gpu02-a, gpu03-a,
// gpu7-a and login.
func expandHostlist(list string) (hosts []string, err error) {
	for _, item := range splitHostlist(list) {
		expanded, err := expandItem(item)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, expanded...)
		if len(hosts) > maxHosts {
			return nil, fmt.Errorf("more than %d hosts", maxHosts)
		}
	}
	return hosts, nil
}

// splitHostlist splits a list at the commas outside brackets.
func splitHostlist(list string) (items []string) {
	depth := 0
	start := 0
	for i, r := range list {
		switch {
		case r == '[':
			depth++
		case r == ']':
			depth--
		case r == ',' && depth == 0:
			items = append(items, list[start:i])
			start = i + 1
		}
	}
	return append(items, list[start:])
}

// expandItem expands the brackets in one item of a host list.
func expandItem(item string) ([]string, error) {
	prefix, rest, ok := strings.Cut(item, "[")
	if !ok {
		if item == "" || strings.ContainsAny(item, "] ") {
			return nil, fmt.Errorf("%q is not a host name", item)
		}
		return []string{item}, nil
	}

	ranges, tail, ok := strings.Cut(rest, "]")
	if !ok {
		return nil, fmt.Errorf("%q: a bracket is not closed", item)
	}

	suffixes := []string{""}
	if tail != "" {
		var err error
		if suffixes, err = expandItem(tail); err != nil {
			return nil, err
		}
	}

	var hosts []string
	for r := range strings.SplitSeq(ranges, ",") {
		numbers, err := expandRange(r)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", item, err)
		}
		for _, n := range numbers {
			for _, suffix := range suffixes {
				hosts = append(hosts, prefix+n+suffix)
			}
			if len(hosts) > maxHosts {
				return nil, fmt.Errorf("%q expands to more than %d hosts", item, maxHosts)
			}
		}
	}
	return hosts, nil
}

// expandRange expands "7" or "01-03", and keeps leading zeros.
func expandRange(r string) (numbers []string, err error) {
	from, to, ok := strings.Cut(r, "-")
	if !ok {
		to = from
	}

	first, firstErr := strconv.ParseUint(from, 10, 32)
	last, lastErr := strconv.ParseUint(to, 10, 32)
	areNumbers := firstErr == nil && lastErr == nil
	if !areNumbers || last < first || last-first >= maxHosts {
		return nil, fmt.Errorf("%q is not a range of numbers", r)
	}

	for n := first; n <= last; n++ {
		numbers = append(numbers, fmt.Sprintf("%0*d", len(from), n))
	}
	return numbers, nil
}
