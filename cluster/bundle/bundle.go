// Package bundle writes the files for setting up a permanent cluster. Each host and each user gets a bundle: a
// directory with everything that they need to join the cluster.
//
// Init creates this directory on the operator's machine, and Add extends it:
//
//	ca/           the certificate authority, and the cluster's settings; it is never copied
//	hosts/HOST/   the program, systemd units, secrets, and the script that installs them
//	users/NAME/   a certificate, and the coordinators' addresses
//	admins/NAME/  the same for an administrator
//
// Names and addresses are checked before anything is written. A bundle is replaced atomically, and Add can write any bundle again.
package bundle

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"carillon/cluster/pki"
	"carillon/internal/durable"
)

// Members names the hosts and the people that get a bundle. A host is a name or an IP address, and may have both roles.
type Members struct {
	Coordinators []string
	Nodes        []string
	Users        []string
	Admins       []string
}

// Settings are the same for all hosts of a cluster.
type Settings struct {
	Store          string `json:"store"`           // a bucket's address, or the absolute path of a shared directory
	CoordinatorEnv string `json:"coordinator_env"` // lines of NAME=VALUE, as in systemd's EnvironmentFile
	NodeEnv        string `json:"node_env"`        // "": the nodes get CoordinatorEnv
}

// cluster is the state that Init and Add keep in clusterFile, for later calls of Add.
type cluster struct {
	Settings
	Coordinators []string `json:"coordinators"`
	Nodes        []string `json:"nodes"`
}

// The paths in the operator's directory.
const (
	CADir       = "ca" // the certificate authority
	clusterFile = CADir + "/cluster.json"
)

// Init creates a cluster's certificate authority in dir, and the bundles of its members. program is the executable that the hosts
// get. It returns the bundles' directories.
func Init(dir string, settings Settings, members Members, program string) ([]string, error) {
	c := cluster{Settings: settings, Coordinators: members.Coordinators, Nodes: members.Nodes}
	if err := c.check(members, program); err != nil {
		return nil, err
	}

	// pki.Init refuses a CA that is here, but the CA of these bundles may be kept elsewhere.
	if _, err := os.Stat(filepath.Join(dir, clusterFile)); err != nil {
		if err := checkNoBundles(dir, members); err != nil {
			return nil, err
		}
	}
	if err := pki.Init(filepath.Join(dir, CADir)); err != nil {
		return nil, err
	}
	return c.write(dir, members, program)
}

// Add writes the bundles of further members of the cluster in dir, and returns their directories. A member that
// has a bundle gets a new one, with new secrets. The set of coordinators cannot change, because every bundle has
// their addresses. The environments in changes that are not empty replace the cluster's, for these bundles and all later ones.
func Add(dir string, changes Settings, members Members, program string) ([]string, error) {
	path := filepath.Join(dir, clusterFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s holds no cluster; create one with carillon cluster init: %w", dir, err)
	}
	if err != nil {
		return nil, err
	}

	var c cluster
	if err := json.Unmarshal(text, &c); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	c.CoordinatorEnv = cmp.Or(changes.CoordinatorEnv, c.CoordinatorEnv)
	c.NodeEnv = cmp.Or(changes.NodeEnv, c.NodeEnv)
	c.Nodes = union(c.Nodes, members.Nodes)
	if err := c.check(members, program); err != nil {
		return nil, err
	}
	return c.write(dir, members, program)
}

// write stores the cluster, and writes the bundles of the given members.
func (c cluster) write(dir string, members Members, program string) (bundles []string, err error) {
	authority, err := pki.OpenAuthority(filepath.Join(dir, CADir))
	if err != nil {
		return nil, err
	}
	if err := durable.WriteJSON(filepath.Join(dir, clusterFile), c, 0o600); err != nil {
		return nil, err
	}

	for _, host := range union(members.Coordinators, members.Nodes) {
		bundle := hostBundle(dir, host)
		err := replacePrivateDir(bundle, func(tmp string) error {
			if err := addProgram(tmp, program, bundles); err != nil {
				return err
			}
			return c.writeHost(tmp, authority, host)
		})
		if err != nil {
			return nil, fmt.Errorf("write %s: %w", bundle, err)
		}
		bundles = append(bundles, bundle)
	}

	for _, person := range members.people() {
		bundle := personBundle(dir, person)
		err := replacePrivateDir(bundle, func(tmp string) error {
			return c.writeUser(tmp, authority, person)
		})
		if err != nil {
			return nil, fmt.Errorf("write %s: %w", bundle, err)
		}
		bundles = append(bundles, bundle)
	}
	return bundles, nil
}

func hostBundle(dir, host string) string { return filepath.Join(dir, "hosts", host) }

func personBundle(dir string, person pki.Name) string {
	return filepath.Join(dir, string(person.Role)+"s", person.Name)
}

// replacePrivateDir atomically replaces a directory with one that fill writes, and that only its owner can read.
func replacePrivateDir(path string, fill func(tmp string) error) error {
	return durable.ReplaceDir(path, func(tmp string) error {
		if err := os.Chmod(tmp, 0o700); err != nil {
			return err
		}
		if err := copyTrust(path, tmp); err != nil {
			return err
		}
		if err := fill(tmp); err != nil {
			return err
		}
		return checkKeepsAll(path, tmp)
	})
}

// copyTrust copies the CAs of the bundle old to its replacement. While the CA is rotated there are two, and a renewal keeps both.
func copyTrust(old, replacement string) error {
	for _, dir := range []string{".", string(pki.Coordinator)} {
		text, err := os.ReadFile(filepath.Join(old, dir, pki.CAFile))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}

		if err := os.MkdirAll(filepath.Join(replacement, dir), 0o700); err != nil {
			return err
		}
		if err := durable.WriteFile(filepath.Join(replacement, dir, pki.CAFile), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// checkKeepsAll returns an error if the bundle old, which need not exist, has a file that its replacement lacks. Such a file is not
// carried over, because it may be a copy of the old secrets.
func checkKeepsAll(old, replacement string) error {
	if _, err := os.Lstat(old); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	return fs.WalkDir(os.DirFS(old), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if _, err := os.Lstat(filepath.Join(replacement, name)); err != nil {
			return fmt.Errorf("%s is not part of the new bundle; move it away, and repeat the command", filepath.Join(old, name))
		}
		return nil
	})
}

// checkNoBundles returns an error if dir has a bundle of one of the members.
func checkNoBundles(dir string, members Members) error {
	var bundles []string
	for _, host := range union(members.Coordinators, members.Nodes) {
		bundles = append(bundles, hostBundle(dir, host))
	}
	for _, person := range members.people() {
		bundles = append(bundles, personBundle(dir, person))
	}

	for _, bundle := range bundles {
		if _, err := os.Lstat(bundle); err == nil {
			return fmt.Errorf("%s exists; choose another directory for another cluster", bundle)
		}
	}
	return nil
}

// union returns the hosts of all lists, sorted and without duplicates.
func union(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
