package bundle

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"carillon/cluster/pki"
	"carillon/objstore/open"
)

// Host names and store addresses are inserted unquoted into systemd units and into a script that root runs. These
// patterns restrict them to characters that are safe there.
var (
	hostPattern   = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*$`)
	dirPattern    = regexp.MustCompile(`^(/[\w.@+=-]+)+/?$`)
	bucketPattern = regexp.MustCompile(`^[\w.@+=/:?&%\[\]-]+$`)
)

// check returns an error if the bundles of the members cannot be written.
func (c cluster) check(members Members, program string) error {
	if err := checkStore(c.Store); err != nil {
		return err
	}

	coordinators := strings.Join(c.Coordinators, ",")
	n := len(c.Coordinators)
	hasDuplicates := len(union(c.Coordinators)) < n
	if n%2 == 0 || n > 5 || hasDuplicates {
		return fmt.Errorf("coordinators %q: expected 1, 3 or 5 different hosts", coordinators)
	}
	for _, host := range members.Coordinators {
		if !slices.Contains(c.Coordinators, host) {
			return fmt.Errorf("coordinator %q: expected one of %s; give a new machine the address of the old one", host, coordinators)
		}
	}

	hostByName := map[string]string{}
	for _, host := range union(c.Coordinators, c.Nodes) {
		name := machineName(host)
		isAddress := hostPattern.MatchString(host) || net.ParseIP(host) != nil
		if !isAddress || pki.CheckName(name) != nil {
			return fmt.Errorf("host %q: expected a host name or an IP address, without a user or a port", host)
		}
		if other, taken := hostByName[name]; taken {
			return fmt.Errorf("the hosts %s and %s would both be named %s; use the IP address of one", other, host, name)
		}
		hostByName[name] = host
	}

	for _, person := range members.people() {
		if err := pki.CheckUserName(person.Name); err != nil {
			return err
		}
	}

	if _, err := os.Stat(program); err != nil {
		return fmt.Errorf("program: %w", err)
	}
	return nil
}

func checkStore(address string) error {
	if open.IsLocal(address) {
		if !dirPattern.MatchString(address) {
			return fmt.Errorf("store %q: expected a bucket, or an absolute path of letters, digits and / _ . @ + = -", address)
		}
		return nil
	}

	if _, err := open.Absolute(address); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	if !bucketPattern.MatchString(address) {
		return errors.New("the store's address has a space, a quote or another special character; expected it in percent-encoding")
	}
	return nil
}
