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
	Name    string // ssh's destination: host, user@host, or an alias from ssh's configuration
	Slots   int    // number of GPUs, or of node processes on the CPU; 0: as --devices says
	Address string // address at which the other hosts reach this one; "": its name
}

// Addr returns the host's Address, or else its name without a user.
func (h Host) Addr() string {
	withoutUser := h.Name[strings.LastIndexByte(h.Name, '@')+1:]
	return cmp.Or(h.Address, withoutUser)
}

// ReadHosts reads a host file in the form of DeepSpeed and MPI: one host per line, with an
// optional slots=N or :N after it. # starts a comment. If path has commas and cannot be opened, it is read as
// a comma-separated list of hosts.
func ReadHosts(path string) ([]Host, error) {
	f, err := os.Open(path)
	if err != nil {
		if strings.Contains(path, ",") {
			return parseHostList(path)
		}

		isAnyFile := func(string) bool { return true }
		if similar, ok := typo.File(path, isAnyFile); ok && errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w; did you mean %s?", err, similar)
		}
		return nil, fmt.Errorf("%w; expected a host file, or hosts with commas, as in \"gpu1,gpu2\" or \"gpu1,\"", err)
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
		line, _, _ := strings.Cut(lines.Text(), "#")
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
		key, value, ok := strings.Cut(field, "=")
		isKnown := key == "slots" || key == "max_slots" || key == "max-slots"
		if !ok || !isKnown {
			return h, fmt.Errorf("%q: expected slots=N after a host", field)
		}
		if key == "slots" {
			slots = value
		}
	}

	if slots != "" {
		h.Slots, err = strconv.Atoi(slots)
		valid := err == nil && h.Slots >= 1 && h.Slots <= maxSlots
		if !valid {
			return h, fmt.Errorf("slots %q of host %s: expected a number from 1 to %d", slots, h.Name, maxSlots)
		}
	}

	_, notIP := netip.ParseAddr(h.Addr())
	hasStrayColon := strings.Contains(h.Addr(), ":") && notIP != nil
	if h.Addr() == "" || hasStrayColon || strings.HasPrefix(h.Name, "-") || strings.ContainsAny(h.Name, "'\"\\;&|<>$`") {
		return h, fmt.Errorf("%q is not a host name", h.Name)
	}
	return h, nil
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
