package ssh

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"carillon/internal/typo"
)

// maxSlots is the highest value of Host.Slots.
const maxSlots = 64

// Host is one line of a host file.
type Host struct {
	Name    string `json:"name"`              // ssh's destination: host, user@host, or an alias from ssh's configuration
	Slots   int    `json:"slots,omitempty"`   // number of GPUs, or of node processes on the CPU; 0: as --devices says
	Address string `json:"address,omitempty"` // address at which the other hosts reach this one; "": its name
	Role    Role   `json:"role,omitempty"`

	// Ports are the public ports to which the coordinator's, Raft's and the first node's port are mapped. They are 0 if not mapped.
	Ports [3]int `json:"ports,omitzero"`
}

// Role says what a host runs. By default it trains, and runs a coordinator if no host has a role.
type Role string

// These are the roles that a host file can give.
const (
	CoordinatorOnly    Role = "coordinator"
	CoordinatorAndNode Role = "coordinator,node"
)

// These are the indices of Host.Ports, and the offsets from Config.Port.
const (
	coordinatorPort = iota
	raftPort
	nodePort
)

// publicAddress returns host:port at which others reach one of the host's ports. first is the port of a coordinator.
func (h Host) publicAddress(first, offset int) string {
	return net.JoinHostPort(h.Addr(), strconv.Itoa(cmp.Or(h.Ports[offset], first+offset)))
}

// listenAddress returns the listen address of one of the host's ports. That is on all interfaces, because a cloud translates a
// machine's public address, which is therefore on none of them. Only a host on loopback stays there.
func (h Host) listenAddress(first, offset int) string {
	host := ""
	if net.ParseIP(h.Addr()).IsLoopback() {
		host = h.Addr()
	}
	return net.JoinHostPort(host, strconv.Itoa(first+offset))
}

// devices returns the value of --devices for the host, given that of launch. If the host file sets slots, the value selects that
// many GPUs or CPU processes: with slots=2, "cuda" becomes "cuda:0,1", and "cpu" becomes "cpu:2".
func (h Host) devices(all string) (string, error) {
	if h.Slots == 0 {
		return all, nil
	}

	switch kind, list, _ := strings.Cut(all, ":"); kind {
	case "cuda":
		if list != "" {
			given := strings.Split(list, ",")
			if len(given) < h.Slots {
				return "", fmt.Errorf("host %s has slots=%d, but the device list %s has fewer GPUs", h.Name, h.Slots, all)
			}
			return "cuda:" + strings.Join(given[:h.Slots], ","), nil
		}

		numbers := make([]string, h.Slots)
		for i := range numbers {
			numbers[i] = strconv.Itoa(i)
		}
		return "cuda:" + strings.Join(numbers, ","), nil
	case "go", "cpu":
		return fmt.Sprintf("%s:%d", kind, h.Slots), nil
	}
	return "", fmt.Errorf("host %s has slots=%d, but the device list %q names no device type; use cuda, cpu or go", h.Name, h.Slots, all)
}

// Addr returns the host's Address, or else its name without a user.
func (h Host) Addr() string {
	withoutUser := h.Name[strings.LastIndexByte(h.Name, '@')+1:]
	return cmp.Or(h.Address, withoutUser)
}

// ReadHosts reads a host file in the form of DeepSpeed and MPI: one host per line, with an
// optional slots=N or :N after it, and the keys address, ports and role (see Host). # starts a comment.
// If path has commas and cannot be opened, it is read as a comma-separated list of hosts.
func ReadHosts(path string) ([]Host, error) {
	hosts, err := readHostFile(path)
	if _, cannotOpen := errors.AsType[*fs.PathError](err); !cannotOpen {
		return hosts, err
	}

	if strings.Contains(path, ",") {
		return parseHostList(path)
	}

	isAnyFile := func(string) bool { return true }
	if similar, ok := typo.File(path, isAnyFile); ok && errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w; did you mean %s?", err, similar)
	}
	return nil, fmt.Errorf("%w; expected a host file, or hosts with commas, as in \"gpu1,gpu2\" or \"gpu1,\"", err)
}

func readHostFile(path string) ([]Host, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	hosts, err := parseHosts(f)
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	return hosts, nil
}

// parseHostList parses a comma-separated list of hosts.
func parseHostList(list string) ([]Host, error) {
	hosts, err := parseHosts(strings.NewReader(strings.ReplaceAll(list, ",", "\n")))
	if err != nil {
		return nil, fmt.Errorf("%s: item %w", list, err)
	}
	return hosts, nil
}

// parseHosts parses the lines of a host file. Its errors begin with the line number.
func parseHosts(r io.Reader) (hosts []Host, err error) {
	seen := map[string]int{}
	lines := bufio.NewScanner(r)

	n := 1
	for ; lines.Scan(); n++ {
		line, _, _ := strings.Cut(strings.TrimPrefix(lines.Text(), "\ufeff"), "#") // Some editors write a byte-order mark.
		if line = strings.TrimSpace(line); line == "" {
			continue
		}

		h, err := parseHost(line)
		if err != nil {
			return nil, fmt.Errorf("%d: %w", n, err)
		}
		if firstLine := seen[h.Name]; firstLine > 0 {
			return nil, fmt.Errorf("%d: host %s is already on line %d; give it more slots there", n, h.Name, firstLine)
		}
		seen[h.Name] = n
		hosts = append(hosts, h)
	}

	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("%d: %w", n, err)
	}
	if len(hosts) == 0 {
		return nil, fmt.Errorf("1: no hosts; expected one host per line, such as: gpu1 slots=2")
	}
	return hosts, nil
}

func parseHost(line string) (h Host, err error) {
	fields := strings.Fields(line)

	var slots string
	h.Name, slots = splitSlots(fields[0])

	for _, field := range fields[1:] {
		switch key, value, _ := strings.Cut(field, "="); {
		case value == "":
			return h, fmt.Errorf("%q: expected KEY=VALUE after a host, such as slots=2", field)
		case key == "slots":
			slots = value
		case key == "max_slots" || key == "max-slots": // Only MPI needs them.
		case key == "address":
			h.Address = strings.TrimSuffix(strings.TrimPrefix(value, "["), "]")
		case key == "ports":
			if h.Ports, err = parsePorts(value); err != nil {
				return h, err
			}
		case key == "role":
			h.Role = Role(value)
			if h.Role != CoordinatorOnly && h.Role != CoordinatorAndNode {
				return h, fmt.Errorf("%q: expected role=%s or role=%s", field, CoordinatorOnly, CoordinatorAndNode)
			}
		default:
			return h, fmt.Errorf("%q: expected slots, address, ports or role after a host", field)
		}
	}

	if slots != "" {
		h.Slots, err = strconv.Atoi(slots)
		valid := err == nil && h.Slots >= 1 && h.Slots <= maxSlots
		if !valid {
			return h, fmt.Errorf("slots %q of host %s: expected a number from 1 to %d", slots, h.Name, maxSlots)
		}
	}

	if h.Address != "" && !isHostName(h.Address) {
		return h, fmt.Errorf("address %q of host %s: expected a host name or an IP address, without a port", h.Address, h.Name)
	}
	if !isHostName(Host{Name: h.Name}.Addr()) || strings.HasPrefix(h.Name, "-") || strings.ContainsAny(h.Name, "'\"\\;&|<>$`") {
		return h, fmt.Errorf("%q is not a host name", h.Name)
	}
	return h, nil
}

func isHostName(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil || (name != "" && !strings.ContainsAny(name, ":,/@"))
}

func parsePorts(list string) (ports [3]int, _ error) {
	err := fmt.Errorf("ports %q: expected the three public ports of the coordinator, of Raft and of the node, with commas", list)

	numbers := strings.Split(list, ",")
	if len(numbers) != len(ports) {
		return ports, err
	}
	for i, number := range numbers {
		port, parseErr := strconv.ParseUint(number, 10, 16)
		if parseErr != nil || port == 0 {
			return ports, err
		}
		ports[i] = int(port)
	}
	return ports, nil
}

// splitSlots splits host:N, as MPICH writes the slots. An IPv6 address has colons too, so it needs brackets before :N. The
// name that is returned has none, as ssh expects.
func splitSlots(word string) (name, slots string) {
	at := strings.LastIndexByte(word, '@') + 1
	user := word[:at]
	host := word[at:]

	if withoutBrackets, slots, err := net.SplitHostPort(host); err == nil {
		return user + withoutBrackets, slots
	}
	return user + strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"), ""
}
